"""Counts the verdicts on the tasks of a council's plan. The guards and the views of a project both use it.

An operator's verdict decides a task alone. Otherwise the members decide, except the one that did the task. Revoked keys
have no seat and no verdict.
"""

from swoosh import quorum
from swoosh.catalog import SharedRegistry
from swoosh.settings import REVIEW_OPTIONAL
from swoosh.state import ProjectRegions, Task, Verdict

APPROVE, REJECT = "approve", "reject"


class CouncilReview:
    """Evaluates the verdicts on the tasks of one project's plan, under the current settings."""

    def __init__(self, project_id: str, regions: ProjectRegions, registry: SharedRegistry) -> None:
        self._project_id, self._registry = project_id, registry
        identities = registry.cluster.identities.entries
        self.seats = {
            member.principal: member.role
            for member in regions.council.members
            if member.principal not in identities or not identities[member.principal].revoked
        }
        """The role of each member whose key is not revoked. Members without a key are never revoked."""
        self.is_optional: bool = registry.setting("council_review") == REVIEW_OPTIONAL
        self._threshold: int = registry.setting("approval_threshold")

    def is_approved(self, task: Task) -> bool:
        """Return whether the task has passed the review and may be delivered."""
        if verdict := self.find_operator_verdict(task):
            return verdict.verdict == APPROVE
        return self.count(task, APPROVE) >= self.needed(task) or self.passes_without_review(task)

    def is_rejected(self, task: Task) -> bool:
        """Return whether the task must be reopened.

        If reviews are optional, an unfinished task needs no explicit rejection.
        """
        if verdict := self.find_operator_verdict(task):
            return verdict.verdict == REJECT
        return self.count(task, REJECT) >= self.needed(task) or (self.is_optional and task.state != "DONE")

    def passes_without_review(self, task: Task) -> bool:
        """Return whether a finished task needs no approvals, because reviews are optional and no member has
        rejected it.
        """
        return self.is_optional and task.state == "DONE" and not self.count(task, REJECT)

    def has_verdict(self, task: Task) -> bool:
        """Return whether the task has at least one verdict that counts."""
        return bool(self.find_operator_verdict(task) or self.count(task, APPROVE) or self.count(task, REJECT))

    def has_reviewers_left(self, task: Task) -> bool:
        """Return whether a member other than the task's owner has yet to review it."""
        return any(principal != task.owner and principal not in task.verdicts for principal in self.seats)

    def find_operator_verdict(self, task: Task) -> Verdict | None:
        """Return an operator's verdict on ``task``, or None if there is none.

        Its author must still be an operator of the project.

        Before statechart version 7, operators' verdicts were not marked. Such a verdict is recognised because its
        author is not a member of the council.
        """
        for principal, verdict in sorted(task.verdicts.items()):
            if (verdict.by_operator or principal not in self.seats) and self._is_operator(principal):
                return verdict
        return None

    def needed(self, task: Task) -> int:
        """Return how many members' verdicts are needed to approve or reject ``task``.

        That is the setting ``approval_threshold`` if it is set, and otherwise a majority of the possible reviewers.
        """
        reviewers = max(1, len(self.seats) - (task.owner in self.seats))
        return min(self._threshold or quorum.majority(reviewers), reviewers)

    def count(self, task: Task, kind: str) -> int:
        """Count the council members, other than the task's owner, who have given ``task`` the verdict ``kind``."""
        return sum(
            verdict.verdict == kind and principal != task.owner and principal in self.seats
            for principal, verdict in task.verdicts.items()
        )

    def tally(self, name: str, task: Task, kind: str) -> str:
        """Describe in one sentence how many verdicts of one ``kind`` a task has, and how many it needs.

        ``kind`` is approval or rejection. If an operator has decided the task, say that instead.
        """
        if verdict := self.find_operator_verdict(task):
            return f"an operator has {'approved' if verdict.verdict == APPROVE else 'rejected'} task {name}"
        what = "approvals" if kind == APPROVE else "rejections"
        return f"task {name} has {self.count(task, kind)} of the {self.needed(task)} {what} it needs"

    def _is_operator(self, principal: str) -> bool:
        identity = self._registry.get_active_identity(principal)
        if identity is None or "operator" not in identity.roles:
            return False
        return not identity.projects or self._project_id in identity.projects
