"""Decides whether a submission is approved under today's rules, by keys that may still approve it.

A revocation changes only ``@cluster``, so a task keeps its verdicts and its state. The rules of the board, and whoever
merges or pushes, ask here which of them still count.
"""

from collections.abc import Mapping
from typing import NamedTuple

from swoosh import statements
from swoosh.guards import holds
from swoosh.principal import parse_public_key
from swoosh.state import BoardTask, Identity, TaskRules, Verdict

APPROVALS_LOWERED_REASON_HASH = "sha256-aa6b3d7f92227ae58b4b89bf0254d190101a17118a52999313c578d9156b4bca"
"""Identifies the approval that `swoosh up` gives by itself after the required number was lowered, which is no review.
Released receipts contain this hash of its reason, so it never changes."""


class Approvals(NamedTuple):
    """Judges the approvals in one ``project`` by the cluster's ``identities``, which include the revoked ones."""

    project: str
    identities: Mapping[str, Identity]

    def select_valid_verdicts(self, task: BoardTask) -> dict[str, Verdict]:
        """Return the verdicts of real reviews, without those whose key is revoked or has lost its role."""
        return {by: verdict for by, verdict in task.verdicts.items() if self._may_judge(by, verdict, task)}

    def has_operator_approval(self, task: BoardTask) -> bool:
        """Return whether somebody who is still an operator has approved the submission."""
        valid = self.select_valid_verdicts(task)
        return any(each.verdict == "approve" and self.is_operator(by) for by, each in valid.items())

    def is_approved(self, task: BoardTask, rules: TaskRules) -> bool:
        """Return whether the submission has the approvals that it needs."""
        return not self.explain_missing_approval(task, rules)

    def explain_missing_approval(self, task: BoardTask, rules: TaskRules) -> tuple[str, ...]:
        """Return the reasons why the submission still needs an approval."""
        if self.has_operator_approval(task):
            return ()
        count = sum(each.verdict == "approve" for each in self.select_valid_verdicts(task).values())
        if task.holds or count >= rules.approvals:
            return task.holds or ()
        return (f"it has {count} of the {rules.approvals} valid approvals that it needs",)

    def is_push_allowed(self, task: BoardTask) -> bool:
        """Return whether somebody who is still an operator has permitted the push of the unpushed submission."""
        if not (task.unpushed and task.is_push_allowed):
            return False
        by = task.unpushed.allowed_by  # statecharts before 10 did not record it
        return (task.unpushed.allowed and (not by or self.is_operator(by))) or self.has_operator_approval(task)

    def is_operator(self, principal: str) -> bool:
        """Return whether the key is an operator of the project."""
        return holds(self.identities.get(principal), "operator", self.project)

    def _may_judge(self, principal: str, verdict: Verdict, task: BoardTask) -> bool:
        if statements.hash_free_text(verdict.reason) == APPROVALS_LOWERED_REASON_HASH:
            return False
        if self.is_operator(principal):
            return True
        if verdict.by_operator or task.is_written_by(principal):
            return False
        if (identity := self.identities.get(principal)) is None:  # a node has signed for an agent without a key
            return parse_public_key(principal) is None
        return holds(identity, "agent", self.project)
