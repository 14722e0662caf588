"""Formats a summary of the merged work that the user has not taken into their branch yet.

The text is short, so that it fits on one screen of a terminal.
"""

from collections.abc import Iterator, Sequence

from cluster.agents.policy.status.agent_notes import AgentNote, AgentNoteKind
from cluster.agents.policy.status.result import TaskWithFindings, UntakenWorkSummary
from cluster.agents.policy.submissions.findings import COVERAGE_FINDING_KINDS
from cluster.common.text import format_count_with_noun, format_name_list, to_short_line
from swoosh.state import FindingKind

REVIEW_MERGED_COMMAND = "swoosh review --merged"
LISTED, SERIOUS_LISTED = 10, 30
"""So many tasks are listed, and more only for their serious findings."""
_ID_COLUMN_CHARS_MAX = 28
_SUBJECT_CHARS_MIN = 8
_COMMENT_CHARS_MAX = 400


def format_read_first_section(result: UntakenWorkSummary, columns: int | None) -> Iterator[str]:
    """Yield the report's "Read first" section, with one line for each task that has findings.

    What the check does not cover is always named, if need be on further lines. Shorten each finding to fit
    a terminal that is ``columns`` characters wide.
    """
    serious = sum(each.findings[0].serious for each in result.read_first)
    shown = result.read_first[: max(LISTED, min(serious, SERIOUS_LISTED))]
    if not shown:
        return
    legend = " (! means that the check may be unreliable)" if serious else ""
    yield f"\nRead first:{legend}"
    width = min(max(len(each.task) for each in shown), _ID_COLUMN_CHARS_MAX)
    for entry in shown:
        yield _format_read_first_line(entry, width, columns)
        gaps = (f"{'':{width + 4}}{each}" for each in entry.findings[1:] if each.kind in COVERAGE_FINDING_KINDS)
        yield from (line if columns is None or len(line) <= columns else f"{line[: columns - 1]}…" for line in gaps)
    if more := len(result.read_first) - len(shown):
        which = f", {serious - len(shown):,} of them with !" if serious > len(shown) else " with minor findings"
        yield f"  and {format_count_with_noun(more, 'more task')}{which}"


def _format_read_first_line(entry: TaskWithFindings, width: int, columns: int | None) -> str:
    first = entry.findings[0]
    others = [each for each in entry.findings[1:] if each.kind not in COVERAGE_FINDING_KINDS]
    start = f"{'!' if first.serious else ' '} {entry.task:<{width}}  "
    notes = "; ".join(
        filter(None, (entry.status, f"+{format_count_with_noun(len(others), 'finding')}" if others else None))
    )
    why = str(first)
    end = f" ({notes})" if notes else ""
    if columns is not None and len(why) > (room := columns - len(start) - len(end)):
        why = f"{why[: room - 1]}…" if room >= len(first.headline) + _SUBJECT_CHARS_MIN else first.headline
    return start + why + end


def format_agent_notes(notes: Sequence[AgentNote]) -> Iterator[str]:
    """Yield the report's section with what agents have written for the user. Only comments are shortened."""
    important = sum(each.kind is not AgentNoteKind.COMMENT for each in notes)
    shown = notes[: max(LISTED, min(important, SERIOUS_LISTED))]
    if shown:
        yield "\nNotes from the agents:"
    for each in shown:
        text = to_short_line(each.text, _COMMENT_CHARS_MAX) if each.kind is AgentNoteKind.COMMENT else each.text
        yield f"  {each.task}: {each.label}: {text}"
    if more := len(notes) - len(shown):
        yield f"  and {more:,} more, on the page and in `swoosh report -o json`"


def describe_untested_work(result: UntakenWorkSummary, *, has_check: bool) -> str | None:
    """Return the sentence that warns of work on which no check has run, or None if there is no such work."""
    if not has_check and result.unchecked == len(result.tasks):
        return "Nothing was tested."
    return f"{format_count_with_noun(result.unchecked, 'task')} merged untested." if result.unchecked else None


def format_size_and_test_results(result: UntakenWorkSummary) -> Iterator[str]:
    """Yield lines with the total size and the test results of the merged work that the user has not taken yet."""
    tasks = format_count_with_noun(len(result.tasks), "task")
    tests = result.tests
    if size := result.size:
        lines = f"+{size.added:,} -{size.removed:,} lines"
        yield f"Change:    {tasks}, {format_count_with_noun(size.files, 'file')}, {lines}   (`swoosh report --diff`)"
    else:
        yield f"Change:    {tasks}; git could not tell their size, or which of them you have taken"
    migrating = (
        each.task for each in result.read_first if any(x.kind == FindingKind.MIGRATIONS for x in each.findings)
    )
    if names := [name for name in migrating if name in result.tasks]:
        yield f"           with database migrations in {format_name_list(names)}; apply them once you have the work"
    yield f"Tests:     {tests.text}" + (f"   ({tests.detail})" if tests.detail else "")
    if result.unchecked:
        yield f"           {format_count_with_noun(result.unchecked, 'task')} merged without a check"
    if result.untested > result.unchecked:
        yield (
            f"           {format_count_with_noun(result.untested, 'task')} not fully tested before the review, "
            "so findings may be missing; see docs/review.md#read-the-result"
        )
