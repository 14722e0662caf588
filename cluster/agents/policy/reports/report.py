"""Builds the report on a run of `swoosh up`. It says what the run has achieved, and what needs the user.

Both the live summary and `swoosh report` show it.
"""

import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from itertools import pairwise

import msgspec

from cluster.agents.policy.attempts.permissions import format_denied_command_warnings
from cluster.agents.policy.merging.forgotten_merges import list_foreign_commits
from cluster.agents.policy.notices import StoredNotice
from cluster.agents.policy.plans.goals import list_uncounted_tasks, map_goals_to_added_tasks
from cluster.agents.policy.scheduling.routing import PresentWorkerPools, build_local_worker_pool
from cluster.agents.policy.status.briefs import (
    BriefStatus,
    format_brief_status,
    format_unmet_command,
    list_brief_statuses,
)
from cluster.agents.policy.status.result import UntakenWorkSummary, WorkMissingFromUserBranch, summarize_untaken_work
from cluster.agents.policy.status.task_status import (
    ApprovedByCouncil,
    AwaitingForgeMerge,
    EndedWithQuestion,
    InReview,
    MergeDelayed,
    PlanProposed,
    QueuedForMerge,
    RetryLimitReached,
    derive_task_status,
    was_change_altered_at_forge,
)
from cluster.agents.policy.status.task_wording import (
    describe_last_return_reason,
    describe_removed_task_count,
    describe_todays_usage,
    explain_wait_from_status,
    format_diff_command,
    format_repeat_count,
    suggest_next_command,
)
from cluster.agents.policy.status.usage import UsageSummary, format_used_amount, summarize_usage
from cluster.agents.policy.submissions.findings import NOT_COVERED_LABEL, list_coverage_findings
from cluster.agents.policy.tasks.revert import is_task_reverted
from cluster.agents.policy.views.council import list_council_wait_reasons, summarize_council
from cluster.agents.policy.views.needs import BoardNeedsCollector, NeedForPerson
from cluster.agents.policy.views.source import AgentActivity, BoardViewInputs, LocalAgent
from cluster.common.text import SHORT_COMMIT_DIGITS, format_count_with_noun, format_name_list, to_one_line
from swoosh.board_council import BoardCouncil
from swoosh.client.check_status import MergedCheckStatus, get_merged_check_status
from swoosh.client.task_index import IndexedTasks, count_board_tasks
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.hlc import duration_text
from swoosh.state import AgentPool, BoardTask, MergeQueue, ProjectHold, ProjectUsage, TaskRules, TaskState
from swoosh.status.problem_codes import ProblemCode

LISTED_TASKS_MAX = 20
"""The text report lists at most this many merged tasks, and as many waiting ones."""
LISTED_MERGES_WITH_FINDINGS_MAX = 8
LISTED_FOREIGN_COMMITS_MAX = 5
_LABEL_BY_TASK_STATE = {
    TaskState.OPEN: "open",
    TaskState.CLAIMED: "in progress",
    TaskState.DONE: "in review",
    TaskState.ACCEPTED: "accepted",
    TaskState.MERGED: "merged",
    TaskState.STUCK: "stuck",
    TaskState.DROPPED: "dropped",
}
AWAIT_REBUILD_WARNING = (
    "do not merge the target with git until `swoosh up` has rebuilt it: it has commits that you have removed"
)


class RunState(StrEnum):
    """Says whether `swoosh up` is still running, or why it has ended."""

    RUNNING = "running"
    STOPPED = "stopped"
    """The user stopped `swoosh up` with Ctrl-C, SIGTERM or `swoosh stop`."""
    DONE = "done"
    """`swoosh up` ran with ``--until-done``, and has ended because the agents can do no more."""
    FAILED = "failed"
    KILLED = "killed"
    """The process of `swoosh up` is gone without having recorded the end of its run."""


class RunRecord(msgspec.Struct, frozen=True, kw_only=True):
    """Records a run of `swoosh up` and its board as of ``as_of_ms``.

    It is stored, so that a report needs no running node.

    Attributes:
        error: It says why the run has failed.
        options: These options start the same agents again.
        plans: These are the synced plans, as paths from the top of the repository.
        tag: It is the chosen tag of a Task Master file.
        warnings: They describe problems at the start, such as a missing sandbox.
        check_suggestion: These options choose a test command that the project's files name, if the run has no check.
        agents: These are the run's agents. One that was halted when the run ended keeps that status.
        names: It maps each principal in ``pools`` to its registered name.
        halted: 0.7.0 stored this instead of ``agents``. It maps an agent's name to the reason it paused or stopped.
    """

    project: str
    as_of_ms: int
    rules: TaskRules
    tasks: dict[str, BoardTask]
    queue: MergeQueue = MergeQueue()
    usage: ProjectUsage = ProjectUsage()
    pools: dict[str, AgentPool] = {}
    council: BoardCouncil | None = None
    hold: ProjectHold | None = None
    started_ms: int = 0
    state: RunState = RunState.RUNNING
    error: str | None = None
    options: tuple[str, ...] = ()
    plans: tuple[str, ...] = ()
    tag: str | None = None
    warnings: tuple[str, ...] = ()
    check_suggestion: str | None = None
    notices: tuple[StoredNotice, ...] = ()
    agents: tuple[LocalAgent, ...] = ()
    names: dict[str, str] = {}
    halted: dict[str, str] = {}

    @property
    def board(self) -> BoardSnapshot:
        """This is the recorded board, with its rules and tasks."""
        return BoardSnapshot(self.rules, self.tasks, self.council, self.hold)

    @property
    def restart_command(self) -> str:
        """This command line starts the same agents again and syncs the same plans."""
        plans = [word for plan in self.plans for word in ("--tasks", plan)]
        return shlex.join(("swoosh", "up", *self.options, *plans, *(("--tag", self.tag) if self.tag else ())))

    def build_view_source(self, now_ms: int) -> BoardViewInputs:
        """Build the data from which the views of this run's board are made.

        If the run has ended, the workers that were present during the run are still treated as present.
        """
        has_ended = self.state is not RunState.RUNNING
        workers = []
        if has_ended:
            labels = [word for option, word in pairwise(self.options) if option == "--label"]
            local_pools = [build_local_worker_pool(labels)] if self.options else []
            workers = list(PresentWorkerPools.from_announced_pools(self.pools, self.as_of_ms, *local_pools).pools)
        halted = (
            LocalAgent(name, AgentActivity.STOPPED, self.as_of_ms, detail=why) for name, why in self.halted.items()
        )
        snapshot = FullBoardSnapshot(self.board, self.queue, self.usage, self.pools)
        agents = (*self.agents, *halted)
        notices = [each.to_problem() for each in self.notices]
        return BoardViewInputs(self.project, snapshot, now_ms, agents, self.names, notices, has_ended, workers)


class NeedsYouEntry(msgspec.Struct, frozen=True):
    """Holds one entry of the "Needs you" list for the terminal.

    ``subject`` names the task or other thing that waits for the user. ``why`` is the reason, and ``kind`` is its code.
    ``commands`` lists the commands that help.
    """

    kind: str
    subject: str
    why: str
    commands: tuple[str, ...] = ()
    detail: str | None = None

    def __str__(self) -> str:
        return to_one_line(f"{self.subject}: {self.why}")


class MergedTaskSummary(msgspec.Struct, frozen=True):
    """Describes a merged task for the report.

    It holds the merge commit, says whether that commit was checked, and says whether people have altered the work.
    ``not_covered`` says that the check is known not to read some of the changed source files. ``unapproved`` says why
    the work needed an approval that it did not have when its merge was recorded.
    """

    task: str
    title: str
    commit: str
    check: MergedCheckStatus
    altered: bool = False
    not_covered: bool = False
    unapproved: tuple[str, ...] = ()


class CouncilReport(msgspec.Struct, frozen=True):
    """Describes a council's current cycle for the run's report.

    It holds the cycle's phase and what the cycle waits for. ``approved`` lists the approved tasks, which wait for the
    phase REVERB.
    """

    cycle: int
    phase: str
    summary: str
    waiting_for: tuple[str, ...]
    approved: tuple[str, ...]


class RunReport(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the content of `swoosh report`. Its JSON output has these fields.

    Attributes:
        age_ms: It is the age of the board data, or 0 if that was just read from the cluster.
        counts: It counts the tasks in each state, without those ``removed`` after the retention period.
        planned: It maps each goal with an accepted plan to the tasks that it added. Such a goal counts as ACCEPTED.
        merged: It lists the merged tasks, oldest first. Reverted tasks are in ``reverted`` instead.
        unchanged: These tasks are finished because they needed no change.
        result: It describes the work that the user has not taken yet, and what to read first.
        waiting: It maps open tasks to the reason they are not done. Those that only await their turn are left out.
        flaky_checks: It counts how often the check has failed and then passed on the same tree.
        foreign_commits: These are the latest commits that others have put on the target without check or approval.
        usage: It is the usage of all attempts and reviews of the project.
        today: It describes today's usage in UTC, and the day's budget.
        commits: It counts the target's commits that the base branch lacks. It is None if git could not tell.
        take_over: This command brings those commits into the base branch.
        target_outdated: That command would bring back commits that the user has removed from their branch.
        start_first: This command lets the agents go on, if the cluster is not running.
        council: It describes the life of the project, if a council works on its board.
        briefs: They say how far the council's newest brief is met, and any earlier one that has not ended.
        has_check: The project has a check.
        check_suggestion: These options of `swoosh up` choose a test command that the project's files name.
    """

    project: str
    state: RunState
    error: str | None
    age_ms: int
    finished: bool
    counts: dict[str, int]
    removed: int = 0
    planned: dict[str, tuple[str, ...]]
    merged: tuple[MergedTaskSummary, ...]
    reverted: tuple[MergedTaskSummary, ...]
    unchanged: tuple[str, ...]
    result: UntakenWorkSummary
    needs_you: tuple[NeedsYouEntry, ...]
    waiting: dict[str, str]
    warnings: tuple[str, ...]
    flaky_checks: int
    foreign_commits: tuple[str, ...]
    usage: UsageSummary
    today: str | None
    commits: int | None
    take_over: str | None
    target_outdated: bool = False
    start_first: str | None
    log: str
    council: CouncilReport | None = None
    briefs: tuple[BriefStatus, ...] = ()
    has_check: bool = True
    check_suggestion: str | None = None


def build_run_report(
    record: RunRecord,
    *,
    now_ms: int,
    cluster_answers: bool,
    commits: int | None,
    take_over: str | None,
    log: str,
    outstanding: WorkMissingFromUserBranch | None = None,
) -> RunReport:
    """Build the report on a run."""
    record = msgspec.structs.replace(record, tasks=IndexedTasks.from_tasks(record.tasks))  # a stored one has no index
    merged = sorted(record.board.in_state(TaskState.MERGED), key=lambda name: record.tasks[name].since_ms)
    reverted = dict.fromkeys(name for name in merged if is_task_reverted(name, record.tasks))
    source = record.build_view_source(now_ms)
    needs = BoardNeedsCollector(source)
    return RunReport(
        project=record.project,
        state=record.state,
        error=record.error,
        age_ms=max(0, now_ms - record.as_of_ms),
        finished=not record.board.unfinished,
        counts=count_tasks_by_state(record.tasks),
        removed=record.board.totals.removed,
        planned=map_goals_to_added_tasks(record.board),
        merged=tuple(_summarize_merged_task(name, record.board) for name in merged if name not in reverted),
        reverted=tuple(_summarize_merged_task(name, record.board) for name in reverted),
        unchanged=list_tasks_needing_no_change(record.board),
        result=summarize_untaken_work(record.board, outstanding),
        needs_you=tuple(build_needs_you_entries(needs, source)),
        waiting={
            name: why
            for name in source.get_tasks_in_state(TaskState.OPEN)
            if (why := explain_wait_from_status(source.get_task_status(name)))
        },
        warnings=(
            *record.warnings,
            *_collect_problem_warnings(source, record.started_ms),
            *format_denied_command_warnings(
                (each for each in record.tasks.values() if each.since_ms >= record.started_ms), record.tasks
            ),
            *map(str, build_needs_you_entries(needs.transient, source)),
        ),
        flaky_checks=record.queue.flaky,
        foreign_commits=list_foreign_commits(record.queue, record.board),
        usage=summarize_usage(
            record.usage.total, (record.tasks[name] for name in record.board.in_state(TaskState.CLAIMED))
        ),
        today=describe_todays_usage(record.board, record.usage, now_ms),
        commits=commits,
        take_over=take_over,
        target_outdated=bool(outstanding and outstanding.is_outdated),
        start_first=None if cluster_answers or not source.has_ended else record.restart_command,
        log=log,
        council=_build_council_report(source),
        briefs=list_brief_statuses(record.board),
        has_check=bool(record.rules.check),
        check_suggestion=record.check_suggestion,
    )


def _build_council_report(source: BoardViewInputs) -> CouncilReport | None:
    """Build the report's section about the board's council, or return None if the board has no council.

    If the run has ended, the section lists no waits, because the council then waits only for the next run.
    """
    council = source.board.council
    if council is None:
        return None
    waits = () if source.has_ended else tuple(to_one_line(each.what) for each in list_council_wait_reasons(source))
    return CouncilReport(
        council.cycle, council.phase, summarize_council(council), waits, list_council_approved_tasks(source.board)
    )


def list_council_approved_tasks(board: BoardSnapshot) -> tuple[str, ...]:
    """List the submitted tasks that have enough approvals, and that the board's council will accept in its phase
    REVERB.
    """
    submitted = board.in_state(TaskState.DONE) if board.council else ()
    return tuple(name for name in submitted if isinstance(derive_task_status(name, board), ApprovedByCouncil))


def _collect_problem_warnings(source: BoardViewInputs, started_ms: int) -> Iterator[str]:
    """Yield the problems that need no person as warnings for the run's report.

    Skip one-time events from before ``started_ms``.
    """
    for problem in source.all_problems:
        is_past = problem.traits.is_event and (problem.since_ms or 0) < started_ms
        if problem.heading is None and not is_past:
            yield "\n".join(filter(None, (to_one_line(problem.text_with_advice), problem.detail)))


def _summarize_merged_task(name: str, board: BoardSnapshot) -> MergedTaskSummary:
    task = board.tasks[name]
    return MergedTaskSummary(
        name,
        task.title,
        task.merged,
        get_merged_check_status(task),
        was_change_altered_at_forge(task),
        bool(list_coverage_findings(task)),
        task.unapproved or (),
    )


def count_tasks_by_state(tasks: Mapping[str, BoardTask]) -> dict[str, int]:
    """Count the tasks in each state. Leave out states without a task."""
    counts = Counter(count_board_tasks(tasks).counts)
    counts.subtract(each.state for each in list_uncounted_tasks(tasks))
    return {state.value: counts[state] for state in TaskState if counts.get(state)}


def list_tasks_needing_no_change(board: BoardSnapshot) -> tuple[str, ...]:
    """List the tasks that are finished because they needed no change."""
    from cluster.agents.policy.attempts.replies import UNCHANGED_EVIDENCE_PREFIX

    return tuple(
        each
        for each in board.in_state(TaskState.ACCEPTED)
        if board.tasks[each].evidence.startswith(UNCHANGED_EVIDENCE_PREFIX)
    )


def format_task_counts_by_state(counts: Mapping[str, int], planned: int, unchanged: int, approved: int = 0) -> str:
    """Format the numbers of tasks in each state.

    ``planned`` goals and ``unchanged`` tasks are accepted but await no merge, so they are counted separately.
    Submissions that a council has ``approved`` are counted separately too, since they await no review.
    """
    work = {_LABEL_BY_TASK_STATE[TaskState(state)]: count for state, count in counts.items()}
    work[_LABEL_BY_TASK_STATE[TaskState.ACCEPTED]] = counts.get(TaskState.ACCEPTED, 0) - planned - unchanged
    work[_LABEL_BY_TASK_STATE[TaskState.DONE]] = counts.get(TaskState.DONE, 0) - approved
    work["approved and waiting for REVERB"] = approved
    work["finished without a change"] = unchanged
    summary = ", ".join(f"{count} {words}" for words, count in work.items() if count) or "none"
    return f"{summary}; {format_count_with_noun(planned, 'goal')} planned" if planned else summary


def build_needs_you_entries(needs: Iterable[NeedForPerson], source: BoardViewInputs) -> Iterator[NeedsYouEntry]:
    """Convert ``needs``, the things on a board that wait for the user, to entries of the "Needs you" list.

    A terminal has no links, so a need that covers several tasks gets one entry per task.
    """
    for need in needs:
        if need.subject:
            commands = (need.command,) if need.command else ()
            yield NeedsYouEntry(need.kind, need.subject, need.sentence, commands, need.detail)
        else:
            yield from (_build_needs_you_entry_for_task(need, name, source) for name in need.tasks)


def _build_needs_you_entry_for_task(need: NeedForPerson, name: str, source: BoardViewInputs) -> NeedsYouEntry:
    board = source.board
    status = derive_task_status(name, source.board)
    why = explain_wait_from_status(status)
    look = [f"swoosh task show {name}"]
    match status:
        case EndedWithQuestion(question):
            why = f"the agent asks: {to_one_line(question)}"
            look = []
        case RetryLimitReached(failures, last=last):
            why = (
                f"failed {format_repeat_count(failures)}, and waits for you to retry it: "
                f"{describe_last_return_reason(last)}"
            )
        case InReview() | PlanProposed():
            why = why or "awaits a review"
            look = [format_diff_command(name)] if board.tasks[name].commit else []
        case MergeDelayed():
            why = f"waits to be merged: {why}"
        case QueuedForMerge():
            then = "gets its pull request" if board.rules.delivery else "is merged"
            why = f"{then} when `swoosh up` runs again"
            look = []
        case AwaitingForgeMerge():
            look = []
        case _:
            pass
    return NeedsYouEntry(
        need.kind,
        name,
        why or need.sentence,
        tuple(filter(None, (*look, suggest_next_command(name, board.tasks[name], status)))),
    )


def format_needs_you_section(entries: Iterable[NeedsYouEntry]) -> Iterator[str]:
    """Yield the lines of the "Needs you" section."""
    for entry in entries:
        yield f"  {entry}"
        yield from (f"    | {to_one_line(line)}" for line in (entry.detail or "").splitlines())
        yield from (f"      {command}" for command in entry.commands)


def format_run_report(report: RunReport, columns: int | None = None) -> Iterator[str]:
    """Yield the lines of the text report. ``columns`` is the width of the terminal, if there is one."""
    from cluster.agents.policy.reports.result_text import (
        describe_untested_work,
        format_agent_notes,
        format_read_first_section,
    )

    for brief in report.briefs:
        yield from format_brief_status(brief)
        if brief.commit:
            yield f"If you disagree: {format_unmet_command(brief.task)}"
        yield ""
    age = f" This is the board as it was {duration_text(report.age_ms)} ago." if report.age_ms >= 1_000 else ""
    untested = describe_untested_work(report.result, has_check=report.has_check)
    yield " ".join(filter(None, (f"{report.project}: {_describe_run_state(report)}", untested))) + age
    if any(report.counts.values()) or not report.removed:
        approved = len(report.council.approved) if report.council else 0
        yield (
            "Tasks: "
            f"{format_task_counts_by_state(report.counts, len(report.planned), len(report.unchanged), approved)}."
        )
    if report.council:
        yield report.council.summary
        yield from (f"It waits for {what}." for what in report.council.waiting_for)
    if report.removed:
        yield describe_removed_task_count(report.removed)
    yield from format_read_first_section(report.result, columns)
    if figures := list(_format_result_summary(report)):
        yield from ("", *figures)
    if report.needs_you:
        yield "\nNeeds you:"
        yield from format_needs_you_section(report.needs_you)
    yield from format_agent_notes(report.result.notes)
    yield from _format_finished_tasks(report)
    if report.waiting:
        more = len(report.waiting) - LISTED_TASKS_MAX
        yield "\nStill open:" if more <= 0 else f"\nStill open, besides {more} more (`swoosh tasks`):"
        yield from (f"  {name}: {why}" for name, why in list(report.waiting.items())[:LISTED_TASKS_MAX])
    yield from _format_queue_warnings(report)
    if report.warnings:
        yield "\nWarnings:"
        yield from ("  " + warning.replace("\n", "\n    ") for warning in report.warnings)
    yield ""
    if report.start_first and not report.finished:
        yield f"Continue:  {report.start_first}"
    yield f"Log:       {report.log}"
    if untested and not report.has_check:
        yield f"{untested} To test work, start with " + (report.check_suggestion or "--check 'COMMAND'")


def _format_result_summary(report: RunReport) -> Iterator[str]:
    """Yield the report's lines about the merged work: its size, its tests and its cost, and the commands to review
    and take it.
    """
    from cluster.agents.policy.reports.result_text import REVIEW_MERGED_COMMAND, format_size_and_test_results

    result = report.result
    is_reported = report.usage.tokens is not None or report.usage.cost_micros is not None
    if result.tasks:
        yield from format_size_and_test_results(result)
    if result.tasks and (result.usage.text != report.usage.text or not is_reported):
        yield f"Its cost:  {result.usage.text}"
    if is_reported:
        yield f"Used:      {format_used_amount(report.usage)}   (`swoosh usage` says more)"
    if report.today and report.today != report.usage.text:
        yield f"Today:     {report.today}"
    if result.tasks:
        yield f"Read it:   {REVIEW_MERGED_COMMAND}"
    is_unsafe = any(each.kind in (ProblemCode.BASE_REWRITTEN, ProblemCode.WORK_IN_DOUBT) for each in report.needs_you)
    has_nothing_to_merge = report.commits == 0 or (not result.tasks and result.size and not result.size.files)
    if result.tasks and result.command not in (None, report.take_over):
        yield f"Take it:   {result.command}   (one commit for each task)"
    elif has_nothing_to_merge:
        yield "There is no merged work to take."
    elif report.take_over and report.commits and not (is_unsafe or report.target_outdated):
        yield f"Take it:   {report.take_over}   ({format_count_with_noun(report.commits, 'commit')})"
    if has_nothing_to_merge:
        return
    if is_unsafe:
        yield 'Warning:   do not merge the target with git yet: it could bring back what you removed; see "Needs you"'
    elif report.target_outdated:
        yield f"Warning:   {AWAIT_REBUILD_WARNING}"


def _format_finished_tasks(report: RunReport) -> Iterator[str]:
    """Yield the report's lines that list the merged, reverted and unchanged tasks.

    Leave out a long list of merged tasks if it would push the "Read first" findings off the screen.
    """
    earlier = len(report.merged) - LISTED_TASKS_MAX
    to_read = {each.task for each in report.result.read_first}
    if report.merged and (len(report.merged) <= LISTED_MERGES_WITH_FINDINGS_MAX or not to_read):
        yield "\nMerged:" if earlier <= 0 else f"\nMerged, after {earlier} earlier ones (`swoosh tasks --all`):"
        for each in report.merged[-LISTED_TASKS_MAX:]:
            if each.altered:
                how = "altered at the forge"
            elif each.not_covered:
                how = NOT_COVERED_LABEL
            else:
                how = each.check
            suffix = ", with findings" if each.task in to_read else ""
            yield f"  {each.task}: {to_one_line(each.title)} ({how}){suffix}"
    if report.reverted:
        yield (
            "\nMerged, and then reverted: "
            f"{format_name_list([each.task for each in report.reverted], LISTED_TASKS_MAX)}"
        )
    if report.unchanged:
        yield f"\nFinished without a change: {format_name_list(report.unchanged[::-1], LISTED_TASKS_MAX)}"


def _format_queue_warnings(report: RunReport) -> Iterator[str]:
    if unapproved := [each for each in report.merged if each.unapproved]:
        yield "\nMerged without the approval that the rules ask for (`swoosh task revert TASK` undoes one):"
        yield from (f"  {each.task}: {to_one_line('; '.join(each.unapproved))}" for each in unapproved)
    if report.flaky_checks:
        often = format_repeat_count(report.flaky_checks)
        yield f"\nThe check is flaky: {often} it failed and then passed on the same files. No task was blamed for that."
    if report.foreign_commits:
        latest = ", ".join(
            commit[:SHORT_COMMIT_DIGITS] for commit in report.foreign_commits[-LISTED_FOREIGN_COMMITS_MAX:]
        )
        yield f"\nThe target has commits that did not come through the merge queue. The latest: {latest}"
        yield "They are kept, but count as neither checked nor approved. `swoosh audit` lists them all."


def _describe_run_state(report: RunReport) -> str:
    match report.state:
        case RunState.RUNNING:
            return "`swoosh up` is running."
        case RunState.STOPPED:
            return "`swoosh up` was stopped."
        case RunState.DONE if report.finished and any(each.is_unmet for each in report.briefs):
            return "all tasks are finished, but the brief is not met."
        case RunState.DONE if report.finished and report.needs_you:
            return "all tasks are finished, but something needs you."
        case RunState.DONE:
            return "all tasks are finished." if report.finished else "the agents could do no more without you."
        case RunState.FAILED:
            return f"`swoosh up` ended with an error: {to_one_line(report.error or '').rstrip('.')}."
        case RunState.KILLED:
            return "`swoosh up` was killed, or the machine went down. Its next start saves what the agents had written."
