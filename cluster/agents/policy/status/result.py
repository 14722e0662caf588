"""Summarizes the merged work that the user has not taken into their branch yet.

The summary says which tasks to read first, and gives the work's size, tests and cost. `swoosh report`, `swoosh review`
and the web page all render it. Only git knows which work is taken; see take/outstanding.py.
"""

from collections.abc import Iterator, Mapping, Sequence

import msgspec

from cluster.agents.policy.status.agent_notes import AgentNote, list_agent_notes
from cluster.agents.policy.status.usage import UsageSummary, get_task_usage_total, summarize_usage
from cluster.agents.policy.submissions import findings
from cluster.agents.policy.tasks import revert
from cluster.common.text import format_count_with_noun, to_one_line, to_short_line
from swoosh import budgets
from swoosh.client.check_status import MergedCheckStatus, get_merged_check_status
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, Finding, FindingKind, RunKind, RunOutcome, TaskState

FOLLOW_UP_SOURCE_PREFIX = "follow-up:"
"""The ``source`` field of a follow-up task consists of this prefix and the id of a merged task.

A person requests such a follow-up after reading the merged task's work.
"""
_OUTCOMES_WITHOUT_RESULT = frozenset[str](
    {RunOutcome.NOT_RUN, RunOutcome.TOO_SLOW, RunOutcome.TIMED_OUT, RunOutcome.UNKNOWN}
)
_REMARK_KIND = "remark"
_WEIGHT_BY_REMARK_PREFIX = {
    **{findings.get_finding_headline(each): findings.get_finding_weight(each) for each in map(Finding, FindingKind)},
    **dict.fromkeys((findings.DELETES_TEST_FILES, findings.REMOVES_TESTS), findings.SERIOUS_FINDING_WEIGHT),
}
"""Maps the first words of a remark by the submission gate to a weight, which is that of the matching finding.

Older workers and statecharts recorded findings only as text remarks.
"""


class ChangeSize(msgspec.Struct, frozen=True):
    """Counts the files that a change touches, and the lines that it adds and removes."""

    files: int
    added: int
    removed: int


class WorkMissingFromUserBranch(msgspec.Struct, frozen=True):
    """Describes the merged ``tasks`` that the user's branch lacks according to git, oldest first.

    ``command`` is the command line that brings these tasks into the user's branch. ``is_outdated`` says that the target
    branch has commits that the user has removed from their branch.
    """

    tasks: tuple[str, ...]
    size: ChangeSize
    command: str
    is_outdated: bool = False


class ReviewConcern(msgspec.Struct, frozen=True):
    """Describes a finding or a remark about a submission, for a person who reviews it.

    ``serious`` says that the concern casts doubt on the result of the check. ``subjects`` are the first few tests,
    files or commands that it is about, and ``more`` counts the remaining subjects.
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


class TaskWithFindings(msgspec.Struct, frozen=True):
    """Holds a task and its ``findings``, the most important first. ``status`` is None for a task that is simply
    merged.
    """

    task: str
    title: str
    status: str | None
    findings: list[ReviewConcern]


class PassingTestCounts(msgspec.Struct, frozen=True):
    """Counts the tests that pass before and after the merged work of some tasks. A count of None is unknown.

    Each task was tested on its own base commit. ``gained`` and ``lost`` add up the tasks' differences, so for several
    tasks ``after`` is an estimate. ``uncounted`` is the number of tasks without test counts. ``text`` and ``detail``
    describe these figures in words.
    """

    before: int | None
    after: int | None
    gained: int
    lost: int
    uncounted: int
    text: str
    detail: str | None


class UntakenWorkSummary(msgspec.Struct, frozen=True, kw_only=True):
    """Summarizes the merged work that the user has not taken into their branch yet.

    If git cannot tell which work is taken, the summary covers all merged work, and ``size`` and ``command`` are None.

    Attributes:
        read_first: It lists the merged tasks with findings and the unmerged tasks with serious findings, by importance.
        tasks: It lists the merged tasks in reading order. Work that was reverted since is left out.
        untested: It counts the tasks that may lack findings, because a test run was not made or has no result.
        unchecked: It counts the tasks that were merged without a check.
        usage: It is the usage of the tasks' attempts and reviews.
        notes: Agents have written these about the tasks, and about accepted tasks that are not merged.
    """

    read_first: list[TaskWithFindings]
    tasks: list[str]
    untested: int
    unchecked: int
    size: ChangeSize | None
    tests: PassingTestCounts
    usage: UsageSummary
    command: str | None
    notes: list[AgentNote] = []


def summarize_untaken_work(board: BoardSnapshot, outstanding: WorkMissingFromUserBranch | None) -> UntakenWorkSummary:
    """Summarize the merged work that the user has not taken yet."""
    tasks = board.tasks
    merged = (
        outstanding.tasks
        if outstanding
        else sorted(board.in_state(TaskState.MERGED), key=lambda name: tasks[name].since_ms)
    )
    kept = _exclude_tasks_and_their_reverts(merged, tasks)
    reasons = {name: list_review_concerns(tasks[name]) for name in kept}
    for name in board.in_state(TaskState.DONE, TaskState.ACCEPTED):
        if not tasks[name].is_finished and any(each.serious for each in list_review_concerns(tasks[name])):
            reasons[name] = list_review_concerns(tasks[name])
    ranked = sorted(
        reasons,
        key=lambda name: [(each.weight, len(each.subjects) + each.more) for each in reasons[name]],
        reverse=True,
    )
    sources = {task.source for task in tasks.values() if task.state != TaskState.DROPPED and not task.added_by}
    return UntakenWorkSummary(
        read_first=[
            TaskWithFindings(
                name,
                to_short_line(tasks[name].title),
                _describe_merge_status(name, tasks[name], sources),
                reasons[name],
            )
            for name in ranked
            if reasons[name]
        ],
        tasks=[name for name in ranked if name in kept],
        untested=sum(_has_run_without_result(task) for task in kept.values() if not task.removed),
        unchecked=sum(
            get_merged_check_status(task) is MergedCheckStatus.UNCHECKED for task in kept.values() if not task.removed
        ),
        size=outstanding.size if outstanding else None,
        tests=_count_passing_tests(list(kept.values())),
        usage=summarize_usage(budgets.summed([get_task_usage_total(task) for task in kept.values()])),
        command=outstanding.command if outstanding else None,
        notes=list_agent_notes(kept | _select_recent_accepted_tasks(board, merged)),
    )


def _select_recent_accepted_tasks(board: BoardSnapshot, untaken: Sequence[str]) -> dict[str, BoardTask]:
    """Select the accepted tasks. One that needed no change is never taken, so it counts until later work is."""
    taken = set(board.in_state(TaskState.MERGED)).difference(untaken)
    taken_ms = max((board.tasks[name].since_ms for name in taken), default=0)
    accepted = ((name, board.tasks[name]) for name in board.in_state(TaskState.ACCEPTED))
    return {name: task for name, task in accepted if not task.is_finished or task.since_ms >= taken_ms}


def list_review_concerns(task: BoardTask) -> list[ReviewConcern]:
    """List the findings and remarks on a task's submission, the most important first."""
    recorded = list(task.findings or ())
    is_run = findings.get_test_run_of_kind(task.runs or (), RunKind.ACCEPTANCE_AFTER).outcome != RunOutcome.NOT_RUN
    if task.acceptance and not is_run and all(each.kind != FindingKind.ACCEPTANCE_UNKNOWN for each in recorded):
        recorded.append(Finding(FindingKind.ACCEPTANCE_UNKNOWN.value, ("the submitting program has not run it",)))
    found = [
        _build_review_concern(
            each.kind, findings.get_finding_weight(each), findings.get_finding_headline(each), each.subjects, each.more
        )
        for each in recorded
    ]
    for remark in findings.list_nonredundant_remarks(task):
        weight = next((weight for start, weight in _WEIGHT_BY_REMARK_PREFIX.items() if remark.startswith(start)), 1)
        found.append(_build_review_concern(_REMARK_KIND, weight, to_one_line(remark)))
    return sorted(found, key=lambda each: -each.weight)


def format_submission_evidence(task: BoardTask) -> Iterator[str]:
    """Yield lines with the findings and test runs of a task's submission, for a terminal."""
    yield from (f"Look at this: {each}" for each in list_review_concerns(task))
    if task.runs:
        yield "Tested before the review:"
        yield from (f"  {each}" for each in findings.format_test_runs(task.runs))


def _build_review_concern(
    kind: str, weight: int, headline: str, subjects: Sequence[str] = (), more: int = 0
) -> ReviewConcern:
    return ReviewConcern(
        kind, weight, weight >= findings.SERIOUS_FINDING_WEIGHT, headline, tuple(map(to_one_line, subjects)), more
    )


def _exclude_tasks_and_their_reverts(names: Sequence[str], tasks: Mapping[str, BoardTask]) -> dict[str, BoardTask]:
    """Return the tasks in ``names``, leaving out each pair of a task and its revert, since the two cancel each other
    out.

    Keep a pair if an agent made the revert, since the agent may have changed more. Also keep it if the revert was
    removed after the retention period, since its author is then unknown.
    """
    kept = {name: tasks[name] for name in names if name in tasks}
    for name in reversed(list(kept)):
        undoing = kept.get(other := revert.find_or_choose_revert_task_id(name, tasks))
        if (
            name in kept
            and undoing
            and not (undoing.removed or undoing.added_by or undoing.runs or list_review_concerns(undoing))
        ):
            del kept[name], kept[other]
    return kept


def _describe_merge_status(name: str, task: BoardTask, sources: set[str]) -> str | None:
    if task.state != TaskState.MERGED:
        return "opened again" if task.merged else "not merged"
    if revert.build_revert_source_field(name, task) in sources:
        return "has a revert"
    return "has a follow-up" if FOLLOW_UP_SOURCE_PREFIX + name in sources else None


def _get_submission_run_outcome(task: BoardTask) -> str:
    return findings.get_test_run_of_kind(task.runs or (), RunKind.SUBMISSION).outcome


def _has_run_without_result(task: BoardTask) -> bool:
    return not _OUTCOMES_WITHOUT_RESULT.isdisjoint(
        (_get_submission_run_outcome(task), *(each.outcome for each in task.runs or ()))
    )


def _count_passing_tests(tasks: Sequence[BoardTask]) -> PassingTestCounts:
    counts = [
        findings.get_passing_test_counts(task.runs or ())
        for task in tasks
        if _get_submission_run_outcome(task) != RunOutcome.NOT_NEEDED
    ]
    changes = [new - old for old, new in counts if old is not None and new is not None]
    gained = sum(each for each in changes if each > 0)
    lost = -sum(each for each in changes if each < 0)
    before = counts[0][0] if counts else None
    uncounted = len(counts) - len(changes)
    after = None if before is None or uncounted else max(0, before + gained - lost)
    if before is None:
        text = "number unknown" if counts else "not affected"
    else:
        if after is None:
            count_after = "unknown"
        elif len(counts) > 1:
            count_after = f"about {after:,}"
        else:
            count_after = f"{after:,}"
        text = f"{before:,} before, {count_after} after"
    details = [f"{gained:,} gained, {lost:,} lost"] if changes else []
    if uncounted:
        details.append(f"not counted for {format_count_with_noun(uncounted, 'task')}")
    return PassingTestCounts(before, after, gained, lost, uncounted, text, "; ".join(details) or None)
