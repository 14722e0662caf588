"""Plants bugs in how holds, changed rules and revoked keys are obeyed. Each function's docstring describes its bug."""

from chaos.simulation.patching import substitute
from cluster.agents.git import remote
from cluster.agents.merging import approvals
from cluster.agents.policy.attempts import pool
from cluster.agents.workers import discussion, worker
from cluster.shhh.process_scanner import ProcessScanner
from swoosh.approvals import Approvals


async def _do_nothing(*_: object) -> None:
    return None


def judge_only_at_submission() -> None:
    """A merger finds no new approval requirement."""
    substitute(approvals, "find_new_approval_requirements", lambda *_: ())


def count_revoked_approvals() -> None:
    """Every verdict stays valid."""
    substitute(Approvals, "select_valid_verdicts", lambda _, task: task.verdicts)


def count_revoked_permissions() -> None:
    """A permission to push outlives its key."""
    substitute(Approvals, "is_push_allowed", lambda _, task: task.is_push_allowed)


def keep_the_built_in_policy() -> None:
    """No process fetches the cluster's policy."""
    substitute(ProcessScanner, "adopt_cluster_policy", _do_nothing)


def push_in_a_quarantine() -> None:
    """A push does not ask the cluster."""
    substitute(remote, "explain_push_ban", _do_nothing)


def flag_no_merge() -> None:
    """A merge is recorded without checking its approvals."""
    substitute(approvals.ApprovalChecker, "flag_if_unapproved", _do_nothing)


def trust_outsiders() -> None:
    """A worker treats an outsider's task like any other."""
    substitute(worker, "is_untrusted_task", lambda *_: False)
    substitute(discussion.AttemptDiscussion, "decide_limited_permissions", lambda *_: False)


def miss_a_hold() -> None:
    """Running agents are not told when a hold begins."""
    substitute(pool, "_HOLD_PREFIXES", ())
