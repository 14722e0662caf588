"""What SWOOSH writes at a pull request: its title, its part of the description, and its comments.

The part lies between two hidden markers, and people may write around it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from textwrap import indent
from typing import NamedTuple

from cluster.agents.policy.inert_text import block_quote, code_block, inert, inert_markdown
from cluster.agents.policy.status.result import reasons_to_read
from cluster.agents.policy.status.task_status import Asked, Stuck, awaited_input
from cluster.agents.policy.submissions import findings
from cluster.agents.policy.submissions.approvals import reviews_of
from cluster.agents.policy.tasks.source_issue import own_issue
from cluster.agents.policy.tasks.unmerged_dependencies import has_closed_request
from cluster.agents.policy.text import SHORT, one_line, short_line
from swoosh.state import BoardTask, PullRequest, WaitCause

_TITLE_CHARS, _TASK_CHARS, _REASON_CHARS = 160, 8_000, 1_000
_POINTS_CHARS = 8_000
_PART_CHARS = 60_000
"""GitHub refuses a description of more than 65,536 characters, and people may add to it."""
_BEGIN = "<!-- swoosh:task {name} - SWOOSH rewrites this part. Write above or below it. -->"
_END = "<!-- swoosh:end -->"
_PART = re.compile(rf"<!-- swoosh:task [^>]*-->.*?{_END}", re.DOTALL)
_DROPPED = "dropped"
_DEPENDENCIES = "### Merge these first"
_FEEDBACK = "A review that does not approve, or a comment that begins with `/swoosh`, sends this back to an agent."


class Evidence(NamedTuple):
    """How a submission was checked before its delivery.

    Attributes:
        names: the name of each principal that has approved it.
        base: the commit into which it was merged for the check.
        command: the check, without secrets; None if the project has none.
        receipt: the signed commit message for that merge, which is stored with the receipts.
    """

    names: Mapping[str, str]
    base: str
    command: str | None
    receipt: str


class SignedMerge(NamedTuple):
    """The ``message``, with a receipt, for the merge of a request's commit ``head`` into the commit ``base``."""

    base: str
    head: str
    message: str


class Notice(NamedTuple):
    """A comment of SWOOSH. Its ``marker`` is the same whenever it is written for the same occasion."""

    marker: str
    text: str


def title(task: BoardTask) -> str:
    """The title of a new request. People may change it later."""
    return inert(short_line(task.title, _TITLE_CHARS))


def part(
    name: str, task: BoardTask, evidence: Evidence, dependencies: Mapping[str, BoardTask], merge: SignedMerge | None
) -> str:
    """SWOOSH's part of the description, for the task's accepted submission and its unmerged dependencies."""
    start = [_BEGIN.format(name=name), *_dependencies(dependencies), *_paragraphs(name, task, evidence)]
    whole = "\n\n".join([*start, *_receipt(merge), _FEEDBACK, _END])
    return whole if len(whole) <= _PART_CHARS else "\n\n".join([*start, _FEEDBACK, _END])


def with_part(description: str, own: str) -> str:
    """A description in which SWOOSH's part is ``own``. All that people have written around it stays."""
    if _PART.search(description):
        return _PART.sub(lambda _: own, description, count=1)
    return f"{description.rstrip()}\n\n{own}".lstrip()


def is_about(name: str, description: str) -> bool:
    """Whether SWOOSH has written this description for the task. Earlier releases wrote only trailers."""
    return f"<!-- swoosh:task {name} " in description or f"Task: {name}" in description.splitlines()


def names_dependencies(description: str) -> bool:
    """Whether SWOOSH has written this description for a request that has to wait for others."""
    return _DEPENDENCIES in description.splitlines()


def update_notice(task: BoardTask) -> Notice:
    """For a request that has got a new submission. The summary may answer what people have asked."""
    summary = f"\n\n{block_quote(task.note)}" if task.note.strip() else ""
    return Notice(f"submission {task.commit}", f"{_agent(task)} has submitted {task.commit[:SHORT]}.{summary}")


def folded_notice(commits: Sequence[str], branch: str) -> Notice:
    """For a request that was rebuilt without some commits of people, whose changes the new submission has."""
    text = (
        f"SWOOSH has rebuilt this branch. These commits no longer apply by themselves: {', '.join(commits)}. The agent "
        f"has worked their changes into the newest commit, and the originals are on the branch `{branch}`."
    )
    return Notice(f"folded {commits[-1]}", text)


def stuck_notice(task: BoardTask) -> Notice:
    """For an open request whose task waits for a person."""
    marker, status = f"stuck {task.since_ms}", awaited_input(task)
    if isinstance(status, Asked):
        how = "To answer, begin a comment with `/swoosh`."
        return Notice(marker, f"The agent has a question:\n\n{block_quote(status.question)}\n\n{how}")
    why = f"It has used up its tries. The last reason: {''.join(task.reasons[-1:])}"
    how = "For another attempt, comment `/swoosh retry`. The agent gets any text after that."
    if isinstance(status, Stuck):
        why = status.reason
        if status.code == WaitCause.BUDGET:
            how = "An operator can give it a new budget with `swoosh task retry`."
    return Notice(marker, f"No agent works on this for now.\n\n{block_quote(_cut(why, _REASON_CHARS))}\n\n{how}")


def drop_notice(task: BoardTask) -> Notice:
    """For a request that is about to be closed."""
    why = f"\n\n{block_quote(_cut(task.note, _REASON_CHARS))}" if task.note.strip() else ""
    return Notice(f"{_DROPPED} {task.since_ms}", f"SWOOSH closes this request, because its task was dropped.{why}")


def merge_notice(task: BoardTask) -> Notice:
    """For a request that is about to be closed, because the base branch has got its change in another way."""
    text = (
        f"SWOOSH closes this request, because the base branch already has its change, as of {task.merged[:SHORT]}. "
        "That happens when a later request that includes it is merged first. The task counts as merged."
    )
    return Notice(f"merged {task.merged}", text)


def duplicate_notice(recorded: PullRequest) -> Notice:
    """For a second request of one task."""
    return Notice("duplicate", f"SWOOSH has closed this request, because it duplicates {recorded.url}")


def stranger_notice() -> Notice:
    """For a request from a task's branch that somebody without rights has opened."""
    return Notice("stranger", "SWOOSH has closed this request, because it opens the one for this branch itself.")


def is_drop_notice(marker: str | None) -> bool:
    """Whether this is the marker of a ``drop_notice``."""
    return marker is not None and marker.startswith(_DROPPED)


def _dependencies(tasks: Mapping[str, BoardTask]) -> Iterator[str]:
    if not tasks:
        return
    yield _DEPENDENCIES
    yield "\n".join(f"- `{name}`: {_dependency(task)}" for name, task in tasks.items())
    yield "This request is a draft until then. SWOOSH rebuilds it whenever one of them is merged, changed or closed."


def _dependency(task: BoardTask) -> str:
    if record := task.open_pull_request:
        return f"{inert_markdown(record.url)}, included here as a commit"
    if task.pull_request and has_closed_request(task):
        url = inert_markdown(task.pull_request.url)
        return f"{url} was closed without a merge, and is left out here. Reopen it, or retry or drop that task."
    return "no open request, left out here"


def _paragraphs(name: str, task: BoardTask, evidence: Evidence) -> Iterator[str]:
    if task.note.strip():
        yield from ("### Summary", block_quote(task.note))
    yield f"### Task `{name}`"
    yield block_quote(_cut(f"{one_line(task.title)}\n\n{task.text}", _TASK_CHARS))
    if own_issue(task):
        yield f"Closes {task.source}"
    yield "### Review and check"
    yield f"{_agent(task)} has submitted {task.commit[:SHORT]}."
    verdicts = reviews_of(task)
    for who, verdict in verdicts.items():
        yield f"{_name(evidence.names[who])} has approved it{':' if verdict.reason.strip() else '.'}"
        if verdict.reason.strip():
            yield block_quote(_cut(verdict.reason, _REASON_CHARS))
    if not verdicts:
        yield "Nobody has reviewed it in SWOOSH."
    if points := list(map(str, reasons_to_read(task))):
        yield "Look at these points with care:"
        yield block_quote(_cut("\n".join(f"- {one_line(each)}" for each in points), _POINTS_CHARS))
    if task.runs:
        yield "These runs were made before the review:"
        yield block_quote("\n".join(f"- {each}" for each in findings.run_sentences(task.runs)))
    if evidence.command is None:
        yield "The project has no check in SWOOSH."
    else:
        yield from (f"Merged into {evidence.base[:SHORT]}, it has passed the check:", code_block(evidence.command))
    yield "To verify this in a clone, before or after the merge, type `swoosh receipts fetch` and `swoosh audit`."


def _receipt(merge: SignedMerge | None) -> Iterator[str]:
    """Programs read this. It is indented, so that a squash whose message is the description has no receipt line."""
    if merge:
        yield "<details><summary>Receipt</summary>"
        yield f"This message is signed for the merge of {merge.head} into {merge.base}."
        yield from (indent(merge.message.rstrip("\n"), "    "), "</details>")


def _agent(task: BoardTask) -> str:
    return _name(task.agent or "An agent")


def _name(name: str) -> str:
    return inert_markdown(short_line(name.replace("`", "'").replace("~", "-"), 80))  # they could begin a code block


def _cut(text: str, chars: int) -> str:
    return text if len(text) <= chars else f"{text[:chars]}…"
