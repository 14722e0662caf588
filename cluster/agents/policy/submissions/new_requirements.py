"""Decides whether protected paths or a policy that came after a submission require a person to approve it."""

from collections.abc import Collection
from typing import NamedTuple

from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.policy.submissions.pushes import format_approval_requirements
from cluster.agents.policy.submissions.secret_requirements import SecretApprovalRequirement
from swoosh.approvals import Approvals
from swoosh.state import BoardTask, TaskRules


class ChangeContent(NamedTuple):
    """Holds the ``paths`` that a change touches, and the place and the scanner's rule of each secret that it adds."""

    paths: Collection[str] = ()
    secrets: Collection[tuple[str, str]] = ()


def find_new_approval_requirements(
    task: BoardTask, content: ChangeContent, rules: TaskRules, approvals: Approvals
) -> tuple[str, ...]:
    """Return the reasons why a person must now approve the task's submission.

    A person's approval covers every path, whenever that became protected. It covers only those kinds of secrets of
    which the person was told.
    """
    told = {
        rule for each in filter(None, map(SecretApprovalRequirement.parse, task.holds or ())) for rule in each.rules
    }
    secrets = [(place, rule) for place, rule in content.secrets if rule not in told]
    if approvals.has_operator_approval(task) and not secrets:
        return ()
    paths = [path for path in content.paths if matches_path_patterns(rules.protected or (), path)]
    return format_approval_requirements(secrets, protected_files=paths)
