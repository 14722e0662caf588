"""Counts the verdicts on the tasks of a council's plan. The guards and the views of a project both use it.

An operator's verdict decides a task alone. Otherwise the members decide, except the one that did the task. Revoked keys
have no seat and no verdict.
"""

from __future__ import annotations

from swoosh import quorum
from swoosh.catalog import Registry
from swoosh.settings import REVIEW_OPTIONAL
from swoosh.state import ProjectRegions, Task, Verdict

APPROVE, REJECT = "approve", "reject"


class CouncilReview:
    """The review of one project's plan, under the settings in force."""

    def __init__(self, project_id: str, regions: ProjectRegions, registry: Registry) -> None:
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
        """Whether the task may be delivered."""
        if verdict := self.operators_verdict(task):
            return verdict.verdict == APPROVE
        return self.count(task, APPROVE) >= self.needed(task) or self.passes_unreviewed(task)

    def is_rejected(self, task: Task) -> bool:
        """Whether the task must be opened again. If reviews are optional, nobody has to reject an unfinished task."""
        if verdict := self.operators_verdict(task):
            return verdict.verdict == REJECT
        return self.count(task, REJECT) >= self.needed(task) or (self.is_optional and task.state != "DONE")

    def passes_unreviewed(self, task: Task) -> bool:
        """Whether a finished task needs no approvals, because reviews are optional and no member has rejected it."""
        return self.is_optional and task.state == "DONE" and not self.count(task, REJECT)

    def has_verdict(self, task: Task) -> bool:
        """Whether anybody whose verdict counts has judged the task."""
        return bool(self.operators_verdict(task) or self.count(task, APPROVE) or self.count(task, REJECT))

    def has_reviewers_left(self, task: Task) -> bool:
        """Whether a member other than its owner has yet to judge the task."""
        return any(principal != task.owner and principal not in task.verdicts for principal in self.seats)

    def operators_verdict(self, task: Task) -> Verdict | None:
        """The verdict of somebody who is still an operator of the project, if there is one.

        Before statechart 7, such a verdict had no mark. It is recognised by coming from somebody without a seat.
        """
        for principal, verdict in sorted(task.verdicts.items()):
            if (verdict.by_operator or principal not in self.seats) and self._is_operator(principal):
                return verdict
        return None

    def needed(self, task: Task) -> int:
        """How many members' verdicts decide the task: the setting approval_threshold, or else a majority."""
        reviewers = max(1, len(self.seats) - (task.owner in self.seats))
        return min(self._threshold or quorum.majority(reviewers), reviewers)

    def count(self, task: Task, kind: str) -> int:
        """How many members other than its owner have given the task this kind of verdict."""
        return sum(
            verdict.verdict == kind and principal != task.owner and principal in self.seats
            for principal, verdict in task.verdicts.items()
        )

    def tally(self, name: str, task: Task, kind: str) -> str:
        """Say how many of the needed verdicts of this kind a task has."""
        if verdict := self.operators_verdict(task):
            return f"an operator has {'approved' if verdict.verdict == APPROVE else 'rejected'} task {name}"
        what = "approvals" if kind == APPROVE else "rejections"
        return f"task {name} has {self.count(task, kind)} of the {self.needed(task)} {what} it needs"

    def _is_operator(self, principal: str) -> bool:
        identity = self._registry.identity(principal)
        if identity is None or "operator" not in identity.roles:
            return False
        return not identity.projects or self._project_id in identity.projects
