"""The work that is not taken yet, for a terminal. It is short, so that it fits on one screen."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.agents.policy.status.result import Result, ToRead
from cluster.agents.policy.text import counted

REVIEW_COMMAND = "swoosh review --merged"
LISTED, SERIOUS_LISTED = 10, 30
"""So many tasks are listed, and more only for their serious findings."""
_ID_COLUMN_MAX = 28
_SUBJECT_CHARS_MIN = 8


def read_first_lines(result: Result, columns: int | None) -> Iterator[str]:
    """A line for each task. The names in a finding are shortened to fit into a terminal with so many ``columns``."""
    serious = sum(each.findings[0].serious for each in result.read_first)
    shown = result.read_first[: max(LISTED, min(serious, SERIOUS_LISTED))]
    if not shown:
        return
    yield "\nRead first:" + " (! casts doubt on the check)" * bool(serious)
    width = min(max(len(each.task) for each in shown), _ID_COLUMN_MAX)
    yield from (_line(each, width, columns) for each in shown)
    if more := len(result.read_first) - len(shown):
        which = f", {serious - len(shown):,} of them with !" if serious > len(shown) else " with lighter findings"
        yield f"  and {counted(more, 'more task')}{which}"


def _line(entry: ToRead, width: int, columns: int | None) -> str:
    first, *others = entry.findings
    start = f"{'!' if first.serious else ' '} {entry.task:<{width}}  "
    notes = "; ".join(filter(None, (entry.status, f"+{counted(len(others), 'finding')}" if others else None)))
    why, end = str(first), f" ({notes})" if notes else ""
    if columns is not None and len(why) > (room := columns - len(start) - len(end)):
        why = f"{why[: room - 1]}…" if room >= len(first.headline) + _SUBJECT_CHARS_MIN else first.headline
    return start + why + end


def figure_lines(result: Result) -> Iterator[str]:
    """The size of the whole change, and its tests."""
    tasks, tests = counted(len(result.tasks), "task"), result.tests
    if size := result.size:
        lines = f"+{size.added:,} -{size.removed:,} lines"
        yield f"Change:    {tasks}, {counted(size.files, 'file')}, {lines}   (`swoosh report --diff`)"
    else:
        yield f"Change:    {tasks}; git could not tell their size, or which of them you have taken"
    yield f"Tests:     {tests.text}" + (f"   ({tests.detail})" if tests.detail else "")
    if result.unchecked:
        yield f"           {counted(result.unchecked, 'task')} merged without a check"
    if result.untested > result.unchecked:
        yield f"           {counted(result.untested, 'task')} not fully tested, so findings may be missing"
