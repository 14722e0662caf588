"""What has happened on a board, in sentences."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from swoosh.state import BoardTask

SHORT = 10
"""Digits of a commit that are enough to name it."""
LINE_CHARS = 160
MANY = 10


def short_line(text: str, chars: int = LINE_CHARS) -> str:
    """A text in one line. Of a long one, the middle is left out: programs say what is wrong at the end."""
    line = " ".join(text.split())
    return line if len(line) <= chars else f"{line[: chars // 2 - 2]} … {line[1 - chars // 2 :]}"


def news(before: Mapping[str, BoardTask], after: Mapping[str, BoardTask]) -> Iterator[str]:
    """One sentence for each task that is new or has changed its state."""
    new = after.keys() - before.keys()
    if len(new) > MANY:
        yield f"{len(new)} new tasks"
    for name, task in after.items():
        old = before.get(name)
        if old is None and len(new) <= MANY:
            yield f"new task {name}: {task.title}"
        if (
            (old.state, old.claims, old.failures) != (task.state, task.claims, task.failures)
            if old
            else (task.state != "OPEN")
        ):
            yield sentence(name, task)


def sentence(name: str, task: BoardTask) -> str:
    """Where a task stands."""
    why = short_line(task.reasons[-1]) if task.reasons else "no reason was given"
    match task.state:
        case "CLAIMED":
            return f"{task.agent} works on {name}"
        case "DONE":
            return f"{task.agent} has done {name}; somebody else must look at it"
        case "ACCEPTED":
            return f"{name} is accepted" + ("" if task.is_finished else " and waits to be merged")
        case "MERGED":
            return f"{name} is merged as {task.merged[:SHORT]}"
        case "STUCK":
            return f"{name} needs you, it failed {task.failures} times: {why} (`swoosh task show {name}`)"
        case "DROPPED":
            return f"{name} is dropped: {short_line(task.note)}"
        case _:
            return f"{name} is open again: {why}"
