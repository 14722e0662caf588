"""The work that the user has not taken yet: what to read first, and what it amounts to.

`swoosh report`, `swoosh review` and the page all render this. Only git knows what is taken; see take/outstanding.py.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import msgspec

from cluster.agents.policy.status.usage import Used, total_of, used
from cluster.agents.policy.submissions import findings
from cluster.agents.policy.tasks import revert
from cluster.agents.policy.text import counted, one_line, short_line
from swoosh import budgets
from swoosh.client.check_status import CheckStatus, check_status
from swoosh.client.tasks import Seen
from swoosh.state import BoardTask, Finding, FindingKind, RunKind, RunOutcome, TaskState

FOLLOW_UP = "follow-up:"
"""Begins the ``source`` of a task that a person has asked for after reading merged work. That work's id follows."""
_NO_RESULT = frozenset[str]({RunOutcome.NOT_RUN, RunOutcome.TOO_SLOW, RunOutcome.TIMED_OUT, RunOutcome.UNKNOWN})
_REMARK = "remark"
_REMARK_WEIGHTS = {
    **{findings.headline(each): findings.weight(each) for each in map(Finding, FindingKind)},
    **dict.fromkeys((findings.DELETES_TEST_FILES, findings.REMOVES_TESTS), findings.READ_FIRST),
}
"""By how a remark begins. Older workers and statecharts have recorded findings only as such text."""


class Size(msgspec.Struct, frozen=True):
    """How many files a change touches, and how many lines it adds and removes."""

    files: int
    added: int
    removed: int


class Outstanding(msgspec.Struct, frozen=True):
    """What git says about the merged ``tasks`` that the user's branch lacks, oldest first. ``command`` takes them.

    If the target ``is_outdated``, it has commits that the user has removed from their branch.
    """

    tasks: tuple[str, ...]
    size: Size
    command: str
    is_outdated: bool = False


class Reason(msgspec.Struct, frozen=True):
    """A finding or a remark in words. A ``serious`` one casts doubt on the result of the check.

    ``subjects`` are the first tests, files or commands that it is about, and ``more`` counts the others.
    """

    kind: str
    weight: int
    serious: bool
    headline: str
    subjects: tuple[str, ...] = ()
    more: int = 0

    def __str__(self) -> str:
        more = f" and {self.more:,} more" if self.more else ""
        return f"{self.headline}: {', '.join(self.subjects)}{more}" if self.subjects else self.headline


class ToRead(msgspec.Struct, frozen=True):
    """A task with its ``findings``, the heaviest first. ``status`` is None for one that is simply merged."""

    task: str
    title: str
    status: str | None
    findings: list[Reason]


class PassingTests(msgspec.Struct, frozen=True):
    """How many tests pass without and with the work. None is unknown.

    Each task was tested on its own base. ``gained`` and ``lost`` add up their differences, so for several tasks
    ``after`` is an estimate. ``uncounted`` tasks have no such numbers. ``text`` and ``detail`` say all this.
    """

    before: int | None
    after: int | None
    gained: int
    lost: int
    uncounted: int
    text: str
    detail: str | None


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """The work that is not taken yet. If git cannot tell, that is all merged work, without ``size`` and ``command``.

    Attributes:
        read_first: the tasks with findings, the heaviest first. Submissions with a serious one are among them.
        tasks: the merged ones, in the order in which to read them. Work that was reverted since is left out.
        untested: how many of them may lack findings, because a run was not made or has no result.
        unchecked: how many were merged without a check.
        usage: what their attempts and reviews have used.
    """

    read_first: list[ToRead]
    tasks: list[str]
    untested: int
    unchecked: int
    size: Size | None
    tests: PassingTests
    usage: Used
    command: str | None


def result_of(board: Seen, outstanding: Outstanding | None) -> Result:
    """The result that waits for the user."""
    tasks = board.tasks
    merged = (
        outstanding.tasks
        if outstanding
        else sorted(board.in_state(TaskState.MERGED), key=lambda name: tasks[name].since_ms)
    )
    kept = _without_reverted(merged, tasks)
    reasons = {name: reasons_to_read(tasks[name]) for name in kept}
    for name in board.in_state(TaskState.DONE, TaskState.ACCEPTED):
        if not tasks[name].is_finished and any(each.serious for each in reasons_to_read(tasks[name])):
            reasons[name] = reasons_to_read(tasks[name])
    ranked = sorted(
        reasons,
        key=lambda name: [(each.weight, len(each.subjects) + each.more) for each in reasons[name]],
        reverse=True,
    )
    sources = {task.source for task in tasks.values() if task.state != TaskState.DROPPED and not task.added_by}
    return Result(
        read_first=[
            ToRead(name, short_line(tasks[name].title), _status(name, tasks[name], sources), reasons[name])
            for name in ranked
            if reasons[name]
        ],
        tasks=[name for name in ranked if name in kept],
        untested=sum(_lacks_a_result(task) for task in kept.values() if not task.removed),
        unchecked=sum(check_status(task) is CheckStatus.UNCHECKED for task in kept.values() if not task.removed),
        size=outstanding.size if outstanding else None,
        tests=_passing_tests(list(kept.values())),
        usage=used(budgets.summed([total_of(task) for task in kept.values()])),
        command=outstanding.command if outstanding else None,
    )


def reasons_to_read(task: BoardTask) -> list[Reason]:
    """The findings and remarks on a task's submission, the heaviest first."""
    recorded = list(task.findings or ())
    is_run = findings.run_of(task.runs or (), RunKind.ACCEPTANCE_AFTER).outcome != RunOutcome.NOT_RUN
    if task.acceptance and not is_run and all(each.kind != FindingKind.ACCEPTANCE_UNKNOWN for each in recorded):
        recorded.append(Finding(FindingKind.ACCEPTANCE_UNKNOWN.value, ("the submitting program has not run it",)))
    found = [
        _reason(each.kind, findings.weight(each), findings.headline(each), each.subjects, each.more)
        for each in recorded
    ]
    for remark in findings.other_remarks(task):
        weight = next((weight for start, weight in _REMARK_WEIGHTS.items() if remark.startswith(start)), 1)
        found.append(_reason(_REMARK, weight, one_line(remark)))
    return sorted(found, key=lambda each: -each.weight)


def evidence_lines(task: BoardTask) -> Iterator[str]:
    """The findings and runs of a task's submission, for a terminal."""
    yield from (f"Look at this: {each}" for each in reasons_to_read(task))
    if task.runs:
        yield "Tested before the review:"
        yield from (f"  {each}" for each in findings.run_sentences(task.runs))


def _reason(kind: str, weight: int, headline: str, subjects: Sequence[str] = (), more: int = 0) -> Reason:
    return Reason(kind, weight, weight >= findings.READ_FIRST, headline, tuple(map(one_line, subjects)), more)


def _without_reverted(names: Sequence[str], tasks: Mapping[str, BoardTask]) -> dict[str, BoardTask]:
    """A task and its revert cancel each other out. An agent's revert may have done more, so it stays. So does one
    that is removed, of which that is not known."""
    kept = {name: tasks[name] for name in names if name in tasks}
    for name in reversed(list(kept)):
        undoing = kept.get(other := revert.revert_id(name, tasks))
        if (
            name in kept
            and undoing
            and not (undoing.removed or undoing.added_by or undoing.runs or reasons_to_read(undoing))
        ):
            del kept[name], kept[other]
    return kept


def _status(name: str, task: BoardTask, sources: set[str]) -> str | None:
    if task.state != TaskState.MERGED:
        return "opened again" if task.merged else "not merged"
    if revert.source_for(name, task) in sources:
        return "has a revert"
    return "has a follow-up" if FOLLOW_UP + name in sources else None


def _own_run(task: BoardTask) -> str:
    return findings.run_of(task.runs or (), RunKind.SUBMISSION).outcome


def _lacks_a_result(task: BoardTask) -> bool:
    return not _NO_RESULT.isdisjoint((_own_run(task), *(each.outcome for each in task.runs or ())))


def _passing_tests(tasks: Sequence[BoardTask]) -> PassingTests:
    counts = [
        findings.passing_before_and_after(task.runs or ()) for task in tasks if _own_run(task) != RunOutcome.NOT_NEEDED
    ]
    changes = [new - old for old, new in counts if old is not None and new is not None]
    gained, lost = sum(each for each in changes if each > 0), -sum(each for each in changes if each < 0)
    before, uncounted = counts[0][0] if counts else None, len(counts) - len(changes)
    after = None if before is None or uncounted else max(0, before + gained - lost)
    if before is None:
        text = "unknown" if counts else "not affected"
    else:
        text = f"{before:,} before, {'unknown' if after is None else 'about ' * (len(counts) > 1) + f'{after:,}'} after"
    details = [f"{gained:,} gained, {lost:,} lost"] * bool(changes)
    details += [f"not counted for {counted(uncounted, 'task')}"] * bool(uncounted)
    return PassingTests(before, after, gained, lost, uncounted, text, "; ".join(details) or None)
