"""Judges accepted work again when it is merged or pushed, by the protected paths, policy and keys in force then.

Nodes see neither paths nor content, and a revocation changes no task. So the merger looks, and holds what fails.
It looks at the change that the branch really gets, whose paths a rename may have made differ from the submitted ones.
"""

from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import MergerLog
from cluster.agents.policy.commits.model import CommitChange
from cluster.agents.policy.submissions.new_requirements import ChangeContent, find_new_approval_requirements
from cluster.common.text import get_secret_scanner
from swoosh.approvals import Approvals
from swoosh.state import BoardTask, TaskRules

_CACHED_CHANGES_MAX = 4_096


class ApprovalChecker:
    """Checks approvals for one merger. Its methods raise the errors of ``MergerLog`` and ``MergeRepository``."""

    def __init__(self, repository: MergeRepository, log: MergerLog) -> None:
        self._repository = repository
        self._log = log
        self._contents: dict[tuple[CommitChange, str, bool], ChangeContent] = {}
        """By the change, the policy's hash, and whether any path is protected."""

    async def return_to_review_if_unapproved(
        self, name: str, task: BoardTask, change: CommitChange, rules: TaskRules, approvals: Approvals
    ) -> bool:
        """Send an accepted task back to its review unless its ``change`` may be merged. Return whether it went back."""
        requirements = find_new_approval_requirements(task, await self._read_content(change, rules), rules, approvals)
        is_unapproved = bool(requirements or approvals.explain_missing_approval(task, rules))
        if is_unapproved:
            await self._log.require_approval(name, task, requirements)
        return is_unapproved

    async def flag_if_unapproved(
        self, name: str, task: BoardTask, change: CommitChange, rules: TaskRules, approvals: Approvals
    ) -> None:
        """Call this before recording a merge that git has already made, so that the record says what it has lacked."""
        await self.return_to_review_if_unapproved(name, task, change, rules, approvals)

    async def _read_content(self, change: CommitChange, rules: TaskRules) -> ChangeContent:
        repository = self._repository
        key = (change, get_secret_scanner().policy.hash, bool(rules.protected))
        if content := self._contents.get(key):
            return content
        if change.before is None:
            return ChangeContent()
        paths = await repository.list_changed_files(change.before, change.after) if rules.protected else ()
        content = ChangeContent(paths, await repository.find_added_secrets(change.before, change.after))
        if len(self._contents) >= _CACHED_CHANGES_MAX:
            del self._contents[next(iter(self._contents))]
        self._contents[key] = content
        return content
