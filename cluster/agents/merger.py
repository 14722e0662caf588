"""Runs the drivers that deal with accepted work: the merge queue and following, or else pull requests.

Each pass reads the board, lets a driver do the first thing that is due, and starts over. If SWOOSH merges the work
itself, the order is this:

1. make the target branch and its recorded commit agree (``TargetBranchManager``);
2. record the tasks whose merges are on the target (``MergeQueueDriver``);
3. follow the user's branch (``UserBranchFollower``);
4. look for tests if the project has no check, and go no further if it has some (``CheckFinder``);
5. run one check, send a task back, or merge a batch (``MergeQueueDriver``).

If the project uses pull requests, a merger with access to the forge runs the ``PullRequestDriver`` instead, and every
other merger stands by.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from functools import partial

from cluster.agents.following.driver import FOLLOWING_WARNINGS, UserBranchFollower
from cluster.agents.forges.interface import Forge
from cluster.agents.git.push_guard import guard_pushes
from cluster.agents.merge_queue.batches import BatchTester
from cluster.agents.merge_queue.driver import MergeQueueDriver
from cluster.agents.merging.approvals import ApprovalChecker
from cluster.agents.merging.interfaces import REMOTE_POLL_SECONDS, CheckFinder, MergeRepository
from cluster.agents.merging.log import MergerLog, MergerStepNotRecorded, QueueSnapshot
from cluster.agents.merging.messages import MergeMessageWriter
from cluster.agents.merging.notes import BLOCKING_PROBLEMS, MergerReporter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.merging.recorded_checks import CheckRecorder
from cluster.agents.merging.warnings import MergerWarnings
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.startup.found_checks import build_merge_delay
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.pull_requests.base_branch import BaseBranchTracker
from cluster.agents.pull_requests.driver import PULL_REQUEST_WARNINGS, PullRequestDriver
from cluster.agents.pull_requests.rule import DeliveryRuleManager, MergerStandbyReporter
from cluster.agents.target_branch.keeper import TargetBranchManager
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock, WakeupSignal
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Unavailable
from swoosh.client.tasks import PROGRESS_ONLY_TRANSITIONS
from swoosh.state import Delivery, TaskRules, TaskState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

LOCAL_BRANCH_POLL_SECONDS = 5.0
"""Sets how often a merger polls the branches of a local repository.

The board needs no polling, because the merger watches its changes.
"""
_IGNORED_TRANSITIONS = (
    *PROGRESS_ONLY_TRANSITIONS,
    *("TASK_RETURNED", "TASK_ATTEMPT_RECORDED", "TASK_ANSWERED", "TASK_EDITED"),
    *("TASK_STOPPED", "TASK_MESSAGED", "TASK_REQUEST_MADE", "TASK_REQUEST_ANSWERED"),
    *("BUDGETS_SET", "AGENTS_PAUSED", "AGENTS_RESUMED", "TASKS_REVISED"),
    *("TASK_DELAYED", "TASK_MERGED", "TARGET_MOVED", "MERGE_WARNING_RAISED", "MERGE_WARNING_CLEARED"),
    *("BASE_FOLLOWED", "WORK_LOCATED"),
)
"""Lists the transitions that give a merger no new work, and so do not wake it."""


class _MergerRole(Enum):
    """Says what a merger does under the project's current rules: it merges, opens pull requests, or stands by."""

    MERGES = auto()
    DELIVERS = auto()
    STANDS_BY = auto()


_PROBLEMS_THAT_BLOCK_FOLLOWING = (
    *FOLLOWING_WARNINGS,
    ProblemCode.TARGET_AHEAD,
    ProblemCode.TARGET_BEHIND,
    *BLOCKING_PROBLEMS,
)
_OBSOLETE_WARNINGS_BY_ROLE = {_MergerRole.MERGES: PULL_REQUEST_WARNINGS, _MergerRole.DELIVERS: FOLLOWING_WARNINGS}
"""Maps a merger's role to the warnings that no longer apply once the project's rules give mergers that role."""


class Merger:
    """Merges accepted work, or opens pull requests for it, for one project and one repository.

    Args:
        notify: receives a message for each new reason why work has to wait, and for each event at the target.
        check_seconds: how long a check may take.
        forge: the forge at which it opens pull requests, if the project's rules ask for them.
        delivery: the rule for pull requests that it records at its start, unless the project has one. It needs a
            ``forge``.
        reports_events: whether ``notify`` also receives the events at pull requests, and the reason why this merger
            stands by. `swoosh up` shows both by itself.
        check_finder: looks for tests before and after each merge, while the project has no check.
    """

    def __init__(
        self,
        board: PolicyAdoptingBoard,
        repository: MergeRepository,
        clock: Clock,
        notify: Callable[[str], None],
        *,
        check_seconds: float = CHECK_SECONDS,
        forge: Forge | None = None,
        delivery: Delivery | None = None,
        reports_events: bool = True,
        check_finder: CheckFinder | None = None,
    ) -> None:
        self._board = board
        self._repository = repository
        self._clock = clock
        self._warnings = MergerWarnings(board, notify)
        notes = self._notes = MergerReporter(self._warnings, notify, reports_events=reports_events)
        log = self._log = MergerLog(board, notes, repository.machine)
        messages = MergeMessageWriter(board, self._warnings)
        checks = CheckRecorder(repository, log, notes, clock, check_seconds)
        approvals = ApprovalChecker(repository, log)
        self._batches = BatchTester(repository, log, checks, notes, clock)
        self._target = TargetBranchManager(repository, log, checks, notes, clock)
        self._queue = MergeQueueDriver(repository, log, self._target, self._batches, messages, approvals)
        self._following = UserBranchFollower(repository, log, self._target, messages, notes)
        self._rule = DeliveryRuleManager(board, repository, forge, delivery)
        self._standby = MergerStandbyReporter(self._rule, log, notes, clock)
        self.base_branch = BaseBranchTracker(board, repository, self._warnings)
        self._pull_requests: PullRequestDriver | None = None
        if forge:
            self._pull_requests = PullRequestDriver(
                board,
                forge,
                repository,
                self.base_branch,
                log,
                self._batches,
                checks,
                messages,
                approvals,
                notes,
                clock,
            )
        self._role = _MergerRole.STANDS_BY
        self._check_finder = check_finder
        self._searched_merges = check_finder.known_merges if check_finder else 0
        self._searched_tip: str | None = None
        self._unused_tests: Problem | None = None
        """The warning from the last search, if it has found tests that are not the check."""
        self._bell = WakeupSignal()
        self._idle_at: TargetBranchState | None = None
        """The state of the target when the merger last ran out of work, or None while some work is waiting."""

    @property
    def is_following_blocked(self) -> bool:
        """Return whether something keeps the user's newest commits from reaching the target branch, so that waiting
        for them is pointless.
        """
        warned = (self._warnings.is_active(code) for code in _PROBLEMS_THAT_BLOCK_FOLLOWING)
        return self._notes.global_delay_reason is not None or self._standby.reason is not None or any(warned)

    async def run(self) -> None:
        """Merge accepted work or open pull requests for it, until cancelled.

        On each machine, only one merger at a time works in a repository.

        Raises:
            Rejected: the cluster does not let this caller watch the project.
        """
        while True:
            # A merger that stands by does not reserve the repository, because another merger may need it.
            if await self._update_role() is _MergerRole.STANDS_BY:
                await self._run_passes_on_each_change()
                continue
            async with self._repository.try_hold_merger_lock() as is_alone:
                if is_alone:
                    await self._run_passes_on_each_change()
                    continue
            why = f"another helper merges in {self._repository.branch_location}; this one goes on when it ends"
            self._notes.add_delay(Problem(ProblemCode.OTHER_MERGER, why))
            await self._clock.sleep(LOCAL_BRANCH_POLL_SECONDS)

    async def process_pending_work(self) -> None:
        """Do all merging and pull request work that is possible now, and then return."""
        await self._update_role()
        if self._active_pull_request_driver:
            await self._active_pull_request_driver.watcher.poll_and_handle_due_actions()
        if self._pull_requests:
            self._pull_requests.clear_base_branch_cache()
        await self._run_passes_until_idle()
        if self._active_pull_request_driver:  # Updating a pull request may have shown that it is merged or closed.
            await self._active_pull_request_driver.watcher.poll_and_handle_due_actions()

    async def _run_passes_on_each_change(self) -> None:
        """Run merger passes whenever the board or a branch changes, until the project's rules give this merger a
        different role.
        """
        role = self._role
        changed = asyncio.Event()
        seconds = REMOTE_POLL_SECONDS if self._repository.is_remote else LOCAL_BRANCH_POLL_SECONDS
        background = [asyncio.ensure_future(self._watch_board(changed))]
        if self._active_pull_request_driver:
            background.append(
                asyncio.ensure_future(self._active_pull_request_driver.watcher.run(on_recovery=self._bell.wake))
            )
        try:
            while True:
                if changed.is_set() or not await self._is_idle():
                    changed.clear()
                    await self._run_passes_until_idle()
                if self._role is not role:
                    return
                if not changed.is_set():
                    await self._bell.wait_for_wakeup(self._clock, seconds)
                for each in background:
                    if each.done():
                        each.result()
        finally:
            await cancel_and_wait(background)

    async def _watch_board(self, changed: asyncio.Event) -> None:
        """Set the event ``changed`` whenever the board changes.

        However many changes arrive during a running check, they cause only one more pass.
        """
        pull_requests = self._active_pull_request_driver
        try:
            async for _ in self._board.changes(*(PROGRESS_ONLY_TRANSITIONS if pull_requests else _IGNORED_TRANSITIONS)):
                changed.set()
                self._bell.wake()
                if pull_requests:
                    pull_requests.watcher.schedule_early_poll()
        finally:
            changed.set()
            self._bell.wake()

    async def _is_idle(self) -> bool:
        with suppress(RepositoryError, OSError):
            return self._idle_at is not None and await self._target.read(self._idle_at.rules) == self._idle_at
        return False

    async def _run_passes_until_idle(self) -> None:
        """Run passes until nothing is due, and then record on the board why tasks are waiting."""
        self._idle_at = None
        role = self._role
        self._batches.forget_git_errors()
        try:
            with guard_pushes(self._board):
                while await self._run_pass() is MergerPassOutcome.CHANGED:
                    pass
        except (MergerStepNotRecorded, Unavailable) as error:
            self._notes.add_delay(Problem(ProblemCode.CLUSTER_ERROR, str(error)))
        except (RepositoryError, OSError) as error:
            self._notes.add_delay(Problem(ProblemCode.REPOSITORY_ERROR, str(error)))
        if self._role is role and role is not _MergerRole.STANDS_BY:
            with suppress(MergerStepNotRecorded, Unavailable):
                await self._log.record_warnings_and_delays()
            if not self._warnings.are_all_changes_recorded:
                self._idle_at = None

    async def _run_pass(self) -> MergerPassOutcome:
        """Read the board, and do the next piece of work that is due."""
        self._notes.begin_pass()
        if hold := await self._board.hold():
            self._notes.add_delay(Problem(ProblemCode.PROJECT_HELD, f"nothing is merged now, because {hold}"))
            return MergerPassOutcome.BLOCKED
        snapshot = await self._log.read()
        if await self._rule.record_configured_rule_if_missing(snapshot.rules):
            return MergerPassOutcome.CHANGED
        if (role := self._choose_role(snapshot.rules)) is not self._role:
            self._role = role
            self._standby.clear_standby_reason()
            return MergerPassOutcome.BLOCKED
        if role is _MergerRole.STANDS_BY:
            return await self._standby.report_standby_reason(snapshot)
        for each in snapshot.queue.warnings or ():
            if each.code in _OBSOLETE_WARNINGS_BY_ROLE[role]:
                self._warnings.clear(ProblemCode(each.code), each.task)
        if (pull_requests := self._active_pull_request_driver) is None:
            return await self._run_merge_pass(snapshot)
        if await self._look_for_check_if_due(snapshot):
            return MergerPassOutcome.CHANGED
        return await pull_requests.run_delivery_step(snapshot)

    async def _look_for_check_if_due(self, snapshot: QueueSnapshot, *, is_tip_new: bool = False) -> bool:
        """Search work that was merged without a check for tests. Return whether the rules may have changed."""
        if snapshot.rules.check or not self._check_finder:
            self._warnings.clear(ProblemCode.TESTS_UNUSED)
            self._searched_tip = None
            self._unused_tests = None
            return False
        merges = snapshot.board.count_in(TaskState.MERGED)
        if merges == self._searched_merges and not is_tip_new:
            return False
        self._unused_tests = await self._check_finder.look_for_check(snapshot.board)
        if self._unused_tests:
            self._warnings.raise_warning_once(self._unused_tests, about=self._unused_tests.advice)
        else:
            self._warnings.clear(ProblemCode.TESTS_UNUSED)
        self._searched_merges = merges
        return True

    async def _advance_merge_queue(self, snapshot: QueueSnapshot, target: TargetBranchState) -> MergerPassOutcome:
        """Without a check, merge tasks one by one, since each may bring the tests, and merge none once it has."""
        finder = None if snapshot.rules.check else self._check_finder
        must_wait_for_check = bool(finder and snapshot.waiting and not finder.allows_untested_work)
        is_tip_new = must_wait_for_check and target.tip != self._searched_tip
        if await self._look_for_check_if_due(snapshot, is_tip_new=is_tip_new):
            self._searched_tip = target.tip
            return MergerPassOutcome.CHANGED
        if must_wait_for_check and self._unused_tests:
            self._notes.add_delay(build_merge_delay(self._unused_tests))
            return MergerPassOutcome.BLOCKED
        return await self._queue.advance_merge_queue(snapshot, target, one_by_one=finder is not None)

    async def _run_merge_pass(self, snapshot: QueueSnapshot) -> MergerPassOutcome:
        """Do the next piece of work that is due in a project without pull requests."""
        target = await self._target.read(snapshot.rules)
        reconcile = partial(
            self._target.reconcile_target_with_log, rebuild=self._following.rebuild_after_history_rewrite
        )
        for part in (
            reconcile,
            self._queue.record_merges_found_on_target,
            self._following.follow_user_branch,
            self._advance_merge_queue,
        ):
            if (progress := await part(snapshot, target)) is not MergerPassOutcome.NOTHING:
                return progress
        if not snapshot.waiting:
            self._idle_at = target
            self._notes.forget_printed_delays()
        return MergerPassOutcome.NOTHING

    # --- the role -----------------------------------------------------------------------------------------------------

    @property
    def _active_pull_request_driver(self) -> PullRequestDriver | None:
        """Return the pull request driver if this merger's current role is to deliver pull requests, and otherwise
        None.
        """
        return self._pull_requests if self._role is _MergerRole.DELIVERS else None

    async def _update_role(self) -> _MergerRole:
        """Update this merger's role from the project's rules, and return it.

        If the board cannot be read, the role stays as it is, and the next pass reports the error.
        """
        with suppress(MergerStepNotRecorded, Unavailable):
            rules = (await self._board.read()).rules
            if not await self._board.hold() and await self._rule.record_configured_rule_if_missing(rules):
                rules = (await self._board.read()).rules
            self._role = self._choose_role(rules)
        return self._role

    def _choose_role(self, rules: TaskRules) -> _MergerRole:
        if (rule := self._rule.get_effective_rule(rules)) is None:
            return _MergerRole.MERGES
        return _MergerRole.STANDS_BY if self._rule.explain_why_cannot_open_pulls(rule) else _MergerRole.DELIVERS
