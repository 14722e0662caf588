"""Makes parts of the texts that reach an agent through the board, so that they count also without a forge's token."""

from collections.abc import Iterator

from cluster.agents.forges.policy.material import Part, PartKind, TextTrust, has_outside_text
from cluster.agents.workers.background import find_readable_goal
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask


def list_stored_parts(name: str, board: BoardSnapshot) -> Iterator[Part]:
    """Yield a part for each text of the task ``name``, and of its brief, that may have come from a forge."""
    task = board.tasks[name]
    for each in filter(None, (task, find_readable_goal(task, board))):
        yield _make_part(PartKind.ISSUE, "the task's text", each.text, is_outside=each.outside)
        for text in _list_messages(each):
            yield _make_part(PartKind.MESSAGE, "a message", text, is_outside=False)
    for answer in board.rules.answers or ():
        yield _make_part(PartKind.MESSAGE, "an answer for the project", answer.answer, is_outside=False)


def _list_messages(task: BoardTask) -> Iterator[str]:
    yield from task.reasons
    yield from (each.text for each in task.messages or ())
    yield from (each.answer for each in task.answers or ())
    for verdict in task.past_verdicts or ():
        yield from (each.text for each in verdict.comments)


def _make_part(kind: PartKind, name: str, text: str, *, is_outside: bool) -> Part:
    trust = TextTrust.PASSED_ON if is_outside or has_outside_text(text) else TextTrust.COLLABORATORS
    return Part(kind, name, "somebody", trust, text, is_task_text=kind is PartKind.ISSUE)
