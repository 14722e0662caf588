"""Judges the work in open and merged pull requests by the rules that are in force now."""

from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.merging.approvals import ApprovalChecker
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import MergerLog, QueueSnapshot
from cluster.agents.policy.commits.model import CommitChange
from cluster.agents.policy.tasks.unmerged_dependencies import get_pull_request_commit_range
from swoosh.state import BoardTask


class PullApprovalChecker:
    """Checks the approvals of delivered work for one merger."""

    def __init__(self, repository: MergeRepository, log: MergerLog, checker: ApprovalChecker) -> None:
        self._repository = repository
        self._log = log
        self._checker = checker
        self._changes: dict[str, CommitChange] = {}
        """The change in the pull request of each task, once it is fetched."""

    async def return_unapproved_pulls_to_review(self, snapshot: QueueSnapshot) -> bool:
        """Ask for a new approval of an open pull request's work if it needs one. Return whether any did."""
        delivered = {name: task for name, task in snapshot.waiting.items() if task.is_delivered}
        self._changes = {name: change for name, change in self._changes.items() if name in delivered}
        if not delivered:
            return False
        approvals = await self._log.read_approvals()
        for name, task in delivered.items():
            change = await self._fetch_change(name, task)
            if await self._checker.return_to_review_if_unapproved(name, task, change, snapshot.rules, approvals):
                return True
        return False

    async def flag_if_unapproved(self, name: str, task: BoardTask) -> None:
        """Call this before recording that the base branch has the work in the task's pull request."""
        if task.is_delivered:
            change = await self._fetch_change(name, task)
            rules = await self._log.read_rules()
            await self._checker.flag_if_unapproved(name, task, change, rules, await self._log.read_approvals())

    async def _fetch_change(self, name: str, task: BoardTask) -> CommitChange:
        """Return the delivered change. It has no beginning if that is unknown, or if its commits are deleted."""
        work = get_pull_request_commit_range(name, task)
        if name not in self._changes or self._changes[name].after != work.head:
            is_present = await self._repository.fetch_commit_if_missing(work.head, format_task_branch_name(name))
            self._changes[name] = CommitChange(work.base if is_present else None, work.head)
        return self._changes[name]
