"""What a run of `swoosh up` has achieved, and what needs the user: for its live summary and for `swoosh report`."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from itertools import pairwise

import msgspec

from cluster.agents.policy.attempts.permissions import denial_warnings
from cluster.agents.policy.attempts.replies import UNCHANGED
from cluster.agents.policy.merging.problems import EVENTS, Problem
from cluster.agents.policy.notices import Notice, NoticeKind
from cluster.agents.policy.plans.goals import planned_goals
from cluster.agents.policy.reports.result_text import REVIEW_COMMAND, figure_lines, read_first_lines
from cluster.agents.policy.scheduling.routing import Workers, worker_pool
from cluster.agents.policy.status.result import Outstanding, Result, result_of
from cluster.agents.policy.status.task_status import (
    Asked,
    Delayed,
    Delivered,
    InReview,
    OutOfTries,
    PlanProposed,
    Queued,
    is_altered,
    status_of,
)
from cluster.agents.policy.status.task_wording import (
    cause_text,
    diff_command,
    next_step,
    removed_text,
    return_text,
    times,
    today_text,
)
from cluster.agents.policy.status.usage import Used, used
from cluster.agents.policy.tasks.revert import is_reverted
from cluster.agents.policy.text import SHORT, counted, listed, one_line
from cluster.agents.policy.views.needs import NOTICE_HEADINGS, Need, Needs
from cluster.agents.policy.views.source import Activity, LocalAgent, Source
from swoosh.client.check_status import CheckStatus, check_status
from swoosh.client.task_index import IndexedTasks, totals_of
from swoosh.client.tasks import Seen, Snapshot
from swoosh.hlc import duration_text
from swoosh.state import AgentPool, BoardTask, MergeQueue, ProjectUsage, TaskRules, TaskState

LISTED_MAX = 20
"""How many merged tasks, and how many waiting ones, the report lists for a person."""
LISTED_BELOW_FINDINGS = 8
FOREIGN_LISTED_MAX = 5
_STATE_WORDS = {
    TaskState.OPEN: "open",
    TaskState.CLAIMED: "in progress",
    TaskState.DONE: "in review",
    TaskState.ACCEPTED: "accepted",
    TaskState.MERGED: "merged",
    TaskState.STUCK: "stuck",
    TaskState.DROPPED: "dropped",
}
NOT_BEFORE_REBUILD = "do not merge yet: the target has commits that you have removed, until `swoosh up` has rebuilt it"


class RunState(StrEnum):
    """Whether `swoosh up` still runs, or why it has ended."""

    RUNNING = "running"
    STOPPED = "stopped"
    """By Ctrl-C, SIGTERM or `swoosh stop`."""
    DONE = "done"
    """With ``--until-done``: the agents can do no more."""
    FAILED = "failed"
    KILLED = "killed"
    """Its process is gone, and has not recorded an end."""


class RunRecord(msgspec.Struct, frozen=True, kw_only=True):
    """A run of `swoosh up` and its board, as of ``as_of_ms``. It is stored, so that a report needs no running node.

    Attributes:
        error: why it has failed.
        options: the options that start the same agents again.
        plans: the plans that the board has followed, by their paths from the top of the repository.
        tag: the one that was chosen of a Task Master file.
        warnings: what was wrong at the start, such as a missing sandbox.
        agents: those of the run. One that was halted when the run ended is kept as it was.
        names: the registered name of each principal in ``pools``.
        halted: what 0.7.0 stored instead of ``agents``: why each had paused or stopped, by its name.
    """

    project: str
    as_of_ms: int
    rules: TaskRules
    tasks: dict[str, BoardTask]
    queue: MergeQueue = MergeQueue()
    usage: ProjectUsage = ProjectUsage()
    pools: dict[str, AgentPool] = {}
    started_ms: int = 0
    state: RunState = RunState.RUNNING
    error: str | None = None
    options: tuple[str, ...] = ()
    plans: tuple[str, ...] = ()
    tag: str | None = None
    warnings: tuple[str, ...] = ()
    notices: tuple[Notice, ...] = ()
    agents: tuple[LocalAgent, ...] = ()
    names: dict[str, str] = {}
    halted: dict[str, str] = {}

    @property
    def board(self) -> Seen:
        """The rules and tasks."""
        return Seen(self.rules, self.tasks)

    @property
    def command(self) -> str:
        """What starts the same agents again, and follows the same plans."""
        plans = [word for plan in self.plans for word in ("--tasks", plan)]
        return shlex.join(("swoosh", "up", *self.options, *plans, *(("--tag", self.tag) if self.tag else ())))

    def source(self, now_ms: int) -> Source:
        """What the views are made from. After the end, the workers that were present still count."""
        has_ended, workers = self.state is not RunState.RUNNING, []
        if has_ended:
            labels = [word for option, word in pairwise(self.options) if option == "--label"]
            workers = list(Workers.of(self.pools, self.as_of_ms, *[worker_pool(labels)] * bool(self.options)).pools)
        halted = (LocalAgent(name, Activity.STOPPED, self.as_of_ms, detail=why) for name, why in self.halted.items())
        snapshot, agents = Snapshot(self.board, self.queue, self.usage, self.pools), (*self.agents, *halted)
        return Source(self.project, snapshot, now_ms, agents, self.names, self.notices, has_ended, workers)


class NeedEntry(msgspec.Struct, frozen=True):
    """A need as the terminal shows it: what waits, why, and the commands that help. ``kind`` is its reason code."""

    kind: str
    subject: str
    why: str
    commands: tuple[str, ...] = ()
    detail: str | None = None

    def __str__(self) -> str:
        return one_line(f"{self.subject}: {self.why}")


class MergedTask(msgspec.Struct, frozen=True):
    """A task, the commit that merged it, whether that was checked, and whether people have altered its work."""

    task: str
    title: str
    commit: str
    check: CheckStatus
    altered: bool = False


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """What `swoosh report` says. Its JSON output has these fields.

    Attributes:
        age_ms: how old the facts about the board are. 0 if they were just read from the cluster.
        counts: how many tasks are in each state, without those that were ``removed`` after the retention period.
        planned: the tasks that each accepted plan has added, by its goal. Such a goal counts as ACCEPTED.
        merged: oldest first. Tasks whose work a revert has taken back are in ``reverted`` instead.
        unchanged: the tasks that are finished because they needed no change.
        result: the work that the user has not taken yet, and what to read first.
        waiting: why open tasks have not been done, by their ids. Those that only await their turn are left out.
        flaky_checks: how often the check has failed and then passed on the same tree.
        foreign_commits: the latest commits that others have put on the target, without check or approval.
        usage: what all attempts and reviews of the project have used.
        today: what was used today in UTC, and the day's budget, in words.
        commits: how many commits of the target the base branch lacks; None if git could not tell.
        take_over: the command that brings them there.
        target_outdated: that command would bring back commits that the user has removed from their branch.
        start_first: the command that lets the agents go on, if the cluster is not running.
    """

    project: str
    state: RunState
    error: str | None
    age_ms: int
    finished: bool
    counts: dict[str, int]
    removed: int = 0
    planned: dict[str, tuple[str, ...]]
    merged: tuple[MergedTask, ...]
    reverted: tuple[MergedTask, ...]
    unchanged: tuple[str, ...]
    result: Result
    needs_you: tuple[NeedEntry, ...]
    waiting: dict[str, str]
    warnings: tuple[str, ...]
    flaky_checks: int
    foreign_commits: tuple[str, ...]
    usage: Used
    today: str | None
    commits: int | None
    take_over: str | None
    target_outdated: bool = False
    start_first: str | None
    log: str


def report_of(
    record: RunRecord,
    *,
    now_ms: int,
    cluster_answers: bool,
    commits: int | None,
    take_over: str | None,
    log: str,
    outstanding: Outstanding | None = None,
) -> Report:
    """The report on a run."""
    record = msgspec.structs.replace(record, tasks=IndexedTasks.of(record.tasks))  # a stored one has no index
    merged = sorted(record.board.in_state(TaskState.MERGED), key=lambda name: record.tasks[name].since_ms)
    reverted = dict.fromkeys(name for name in merged if is_reverted(name, record.tasks))
    source = record.source(now_ms)
    needs = Needs(source)
    return Report(
        project=record.project,
        state=record.state,
        error=record.error,
        age_ms=max(0, now_ms - record.as_of_ms),
        finished=not record.board.unfinished,
        counts=counts_of(record.tasks),
        removed=record.board.totals.removed,
        planned=planned_goals(record.board),
        merged=tuple(_merged(name, record.board) for name in merged if name not in reverted),
        reverted=tuple(_merged(name, record.board) for name in reverted),
        unchanged=unchanged_tasks(record.board),
        result=result_of(record.board, outstanding),
        needs_you=tuple(need_entries(needs, source)),
        waiting={name: why for name in source.in_state(TaskState.OPEN) if (why := cause_text(source.status(name)))},
        warnings=(
            *record.warnings,
            *_warnings(source, record.started_ms),
            *denial_warnings(
                (each for each in record.tasks.values() if each.since_ms >= record.started_ms), record.tasks
            ),
            *map(str, need_entries(needs.transient, source)),
        ),
        flaky_checks=record.queue.flaky,
        foreign_commits=record.queue.foreign,
        usage=used(record.usage.total, (record.tasks[name] for name in record.board.in_state(TaskState.CLAIMED))),
        today=today_text(record.board, record.usage, now_ms),
        commits=commits,
        take_over=take_over,
        target_outdated=bool(outstanding and outstanding.is_outdated),
        start_first=None if cluster_answers or not source.has_ended else record.command,
        log=log,
    )


def _warnings(source: Source, started_ms: int) -> Iterator[str]:
    """The notices that are no needs, without the events of earlier runs.

    A plan that was not followed at the end is a warning as well as a need, since programs for 0.7.0 look for it here.
    """
    for notice in source.all_notices:
        is_past = notice.kind in EVENTS and (notice.since_ms or 0) < started_ms
        is_plan = source.has_ended and notice.kind == NoticeKind.PLAN_FILE and not notice.task
        if is_plan or (notice.kind not in NOTICE_HEADINGS and not is_past):
            yield "\n".join(filter(None, (one_line(notice.text), notice.detail)))


def _merged(name: str, board: Seen) -> MergedTask:
    task = board.tasks[name]
    return MergedTask(name, task.title, task.merged, check_status(task), is_altered(task))


def counts_of(tasks: Mapping[str, BoardTask]) -> dict[str, int]:
    """How many tasks are in each state. States without a task are left out."""
    counts = totals_of(tasks).counts
    return {state.value: counts[state] for state in TaskState if counts.get(state)}


def unchanged_tasks(board: Seen) -> tuple[str, ...]:
    """The tasks that are finished because they needed no change."""
    return tuple(
        each for each in board.in_state(TaskState.ACCEPTED) if board.tasks[each].evidence.startswith(UNCHANGED)
    )


def counts_text(counts: Mapping[str, int], planned: int, unchanged: int) -> str:
    """Those numbers in words. Of the accepted tasks, ``planned`` goals and ``unchanged`` ones wait for no merge."""
    work = {_STATE_WORDS[TaskState(state)]: count for state, count in counts.items()}
    work[_STATE_WORDS[TaskState.ACCEPTED]] = counts.get(TaskState.ACCEPTED, 0) - planned - unchanged
    work["finished without a change"] = unchanged
    told = ", ".join(f"{count} {words}" for words, count in work.items() if count) or "none"
    return f"{told}; {counted(planned, 'goal')} planned" if planned else told


def need_entries(needs: Iterable[Need], source: Source) -> Iterator[NeedEntry]:
    """The needs for a terminal, which has no links: where one stands for several tasks, each gets its own entry."""
    for need in needs:
        if need.subject:
            commands = (need.command,) if need.command else ()
            yield NeedEntry(need.kind, need.subject, need.sentence, commands, need.detail)
        else:
            yield from (_task_entry(need, name, source) for name in need.tasks)


def _task_entry(need: Need, name: str, source: Source) -> NeedEntry:
    board, status = source.board, status_of(name, source.board)
    why, look = cause_text(status), [f"swoosh task show {name}"]
    match status:
        case Asked(question):
            why, look = f"the agent asks: {one_line(question)}", []
        case OutOfTries(failures, last=last):
            why = f"failed {times(failures)}, and waits for you to retry it: {return_text(last)}"
        case InReview() | PlanProposed():
            why, look = why or "awaits a review", [diff_command(name)] if board.tasks[name].commit else []
        case Delayed():
            why = f"waits to be merged: {why}"
        case Queued():
            then = "gets its pull request" if board.rules.delivery else "is merged"
            why, look = f"{then} when `swoosh up` runs again", []
        case Delivered():
            look = []
        case _:
            pass
    return NeedEntry(
        need.kind, name, why or need.sentence, tuple(filter(None, (*look, next_step(name, board.tasks[name], status))))
    )


def need_lines(entries: Iterable[NeedEntry]) -> Iterator[str]:
    """The lines below "Needs you"."""
    for entry in entries:
        yield f"  {entry}"
        yield from (f"    | {one_line(line)}" for line in (entry.detail or "").splitlines())
        yield from (f"      {command}" for command in entry.commands)


def report_lines(report: Report, columns: int | None = None) -> Iterator[str]:
    """The report for a person to read, perhaps on a terminal with so many ``columns``."""
    age = f" This is the board as it was {duration_text(report.age_ms)} ago." if report.age_ms >= 1_000 else ""
    yield f"{report.project}: {_state_text(report)}{age}"
    if any(report.counts.values()) or not report.removed:
        yield f"Tasks: {counts_text(report.counts, len(report.planned), len(report.unchanged))}."
    if report.removed:
        yield removed_text(report.removed)
    yield from read_first_lines(report.result, columns)
    if figures := list(_figures(report)):
        yield from ("", *figures)
    if report.needs_you:
        yield "\nNeeds you:"
        yield from need_lines(report.needs_you)
    yield from _finished_lines(report)
    if report.waiting:
        more = len(report.waiting) - LISTED_MAX
        yield "\nStill open:" if more <= 0 else f"\nStill open, besides {more} more (`swoosh tasks`):"
        yield from (f"  {name}: {why}" for name, why in list(report.waiting.items())[:LISTED_MAX])
    yield from _queue_lines(report)
    if report.warnings:
        yield "\nWarnings:"
        yield from ("  " + warning.replace("\n", "\n    ") for warning in report.warnings)
    yield ""
    if report.start_first and not report.finished:
        yield f"Go on:     {report.start_first}"
    yield f"Log:       {report.log}"


def _figures(report: Report) -> Iterator[str]:
    """The size, tests and cost of the result, and the commands that lead on."""
    result, is_reported = report.result, report.usage.tokens is not None or report.usage.cost_micros is not None
    if result.tasks:
        yield from figure_lines(result)
    if result.tasks and (result.usage.text != report.usage.text or not is_reported):
        yield f"Its cost:  {result.usage.text}"
    if is_reported:
        yield f"Used:      {report.usage.text}   (`swoosh usage` says more)"
    if report.today and report.today != report.usage.text:
        yield f"Today:     {report.today}"
    if result.tasks:
        yield f"Read it:   {REVIEW_COMMAND}"
    is_unsafe = any(each.kind in (Problem.BASE_REWRITTEN, Problem.WORK_IN_DOUBT) for each in report.needs_you)
    if result.tasks and result.command not in (None, report.take_over):
        or_merge = "" if is_unsafe or report.target_outdated else "; or merge it, as below"
        yield f"Take it:   {result.command}   (one commit for each task{or_merge})"
    if report.commits == 0 or (not result.tasks and result.size and not result.size.files):
        yield "Take over: nothing waits"
    elif is_unsafe:
        yield 'Take over: do not merge yet, since that could bring back what you have removed; see "Needs you"'
    elif report.target_outdated:
        yield f"Take over: {NOT_BEFORE_REBUILD}"
    elif report.take_over:
        waiting = "1 commit waits" if report.commits == 1 else f"{report.commits} commits wait"
        yield f"Take over: {report.take_over}   ({waiting})"


def _finished_lines(report: Report) -> Iterator[str]:
    """A long list of merges is left out if it would push findings off the screen."""
    earlier, to_read = len(report.merged) - LISTED_MAX, {each.task for each in report.result.read_first}
    if report.merged and (len(report.merged) <= LISTED_BELOW_FINDINGS or not to_read):
        yield "\nMerged:" if earlier <= 0 else f"\nMerged, after {earlier} earlier ones (`swoosh tasks --all`):"
        for each in report.merged[-LISTED_MAX:]:
            how = "altered at the forge" if each.altered else each.check
            yield f"  {each.task}: {one_line(each.title)} ({how})" + ", with findings" * (each.task in to_read)
    if report.reverted:
        yield f"\nMerged, and then reverted: {listed([each.task for each in report.reverted], LISTED_MAX)}"
    if report.unchanged:
        yield f"\nFinished without a change: {listed(report.unchanged[::-1], LISTED_MAX)}"


def _queue_lines(report: Report) -> Iterator[str]:
    if report.flaky_checks:
        often = times(report.flaky_checks)
        yield f"\nThe check is flaky: {often} it failed and then passed on the same files. No task was blamed for that."
    if report.foreign_commits:
        latest = ", ".join(commit[:SHORT] for commit in report.foreign_commits[-FOREIGN_LISTED_MAX:])
        yield f"\nThe target has commits that did not come through the merge queue. The latest: {latest}"
        yield "They are kept, but count as neither checked nor approved. `swoosh audit` lists them all."


def _state_text(report: Report) -> str:
    match report.state:
        case RunState.RUNNING:
            return "`swoosh up` is running."
        case RunState.STOPPED:
            return "`swoosh up` was stopped."
        case RunState.DONE if report.finished and report.needs_you:
            return "all tasks are finished, but something needs you."
        case RunState.DONE:
            return "all tasks are finished." if report.finished else "the agents could do no more without you."
        case RunState.FAILED:
            return f"`swoosh up` ended with an error: {one_line(report.error or '').rstrip('.')}."
        case RunState.KILLED:
            return "`swoosh up` was killed, or the machine went down. Its next start saves what the agents had written."
