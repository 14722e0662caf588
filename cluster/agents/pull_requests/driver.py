"""Delivers accepted submissions as pull requests and watches them, in a project whose forge merges."""

from typing import NamedTuple

from cluster.agents.forges.interface import Forge
from cluster.agents.merge_queue.batches import BatchTester
from cluster.agents.merging.approvals import ApprovalChecker
from cluster.agents.merging.interfaces import REMOTE_POLL_SECONDS, MergeRepository
from cluster.agents.merging.log import MergerLog, QueueSnapshot
from cluster.agents.merging.messages import MergeMessageWriter
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.merging.recorded_checks import CheckRecorder
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.pull_requests.approvals import PullApprovalChecker
from cluster.agents.pull_requests.base_branch import BaseBranchTracker
from cluster.agents.pull_requests.deliveries import PullRequestPublisher
from cluster.agents.pull_requests.log import PullEventRecorder
from cluster.agents.pull_requests.policy import blockers
from cluster.agents.pull_requests.watcher import PullWatcher
from cluster.runtime.clock import Clock
from swoosh.state import TaskState
from swoosh.status.problem_codes import ProblemCode

PULL_REQUEST_WARNINGS = (
    *(
        ProblemCode.TARGET_AHEAD,
        ProblemCode.TARGET_BEHIND,
        ProblemCode.FORGE_UNAVAILABLE,
        ProblemCode.PULL_REQUEST_ERROR,
    ),
    *blockers.BLOCKER_WARNING_CODES,
    *(ProblemCode.NOT_REBUILT, ProblemCode.REBUILD_REFUSED, ProblemCode.DEPENDENCY_UNMERGED),
)
"""These merger warnings apply only while the project delivers its work as pull requests."""


class _CachedBaseBranch(NamedTuple):
    """Caches the state of the base branch as it was last read from the remote.

    ``merges`` is the number of merged tasks at that time, and ``at`` is the time of the read.
    """

    base: TargetBranchState
    merges: int
    at: float


class PullRequestDriver:
    """Opens and updates pull requests for one merger.

    The caller must also run its ``watcher`` concurrently, which follows the open pull requests.
    """

    def __init__(
        self,
        board: PolicyAdoptingBoard,
        forge: Forge,
        repository: MergeRepository,
        base_branch: BaseBranchTracker,
        log: MergerLog,
        batches: BatchTester,
        checks: CheckRecorder,
        messages: MergeMessageWriter,
        approvals: ApprovalChecker,
        notes: MergerReporter,
        clock: Clock,
    ) -> None:
        self._base_branch = base_branch
        self._notes = notes
        self._clock = clock
        self._approvals = PullApprovalChecker(repository, log, approvals)
        pulls = PullEventRecorder(board, self._approvals, clock)
        self._deliveries = PullRequestPublisher(
            forge, repository, log, pulls, batches, checks, messages, approvals, notes, clock
        )
        self.watcher = PullWatcher(board, forge, repository, base_branch, pulls, messages, notes, clock)
        self._last_read: _CachedBaseBranch | None = None

    def clear_base_branch_cache(self) -> None:
        """Discard the cached state of the base branch.

        The next call of ``run_delivery_step`` then reads it from the remote again.
        """
        self._last_read = None

    async def run_delivery_step(self, snapshot: QueueSnapshot) -> MergerPassOutcome:
        """Take the next step in turning accepted submissions into pull requests.

        Read the base branch from the remote only if a pull request must be opened or rebuilt, after a merge, and
        otherwise once a minute.
        """
        merges = snapshot.board.count_in(TaskState.MERGED)
        now = self._clock.monotonic()
        last = self._last_read
        is_current = (
            last and (last.base.rules, last.merges) == (snapshot.rules, merges) and now < last.at + REMOTE_POLL_SECONDS
        )
        if not (last and is_current) or self._deliveries.has_due_deliveries(snapshot):
            last = self._last_read = _CachedBaseBranch(await self._base_branch.sync_target_with_base(), merges, now)
        if last.base.rules != snapshot.rules or await self._approvals.return_unapproved_pulls_to_review(snapshot):
            return MergerPassOutcome.CHANGED
        progress = await self._deliveries.deliver_next_submission(snapshot, last.base)
        if progress is MergerPassOutcome.NOTHING and not self._deliveries.has_due_deliveries(snapshot):
            self._notes.forget_printed_delays()
        return progress
