"""Audits the history of a user's real repository, as `swoosh audit` does."""

from chaos.workload.receipts import KEYS
from cluster.agents.receipts.audit import AuditRequirements, audit_history
from cluster.agents.receipts.comparing import read_repository_facts
from cluster.agents.receipts.history import read_audited_history


async def audited(user, *revisions, **demands):
    history = await read_audited_history(user.top, revisions or ["HEAD~..HEAD"])
    comparison = await read_repository_facts(user.top, history, all_merges=False)
    return audit_history(history, {KEYS["admin"].principal: None}, AuditRequirements(**demands), comparison)
