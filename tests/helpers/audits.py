"""Audits the history of a user's real repository, as `swoosh audit` does."""

from chaos.workload.receipts import KEYS
from cluster.agents.receipts.audit import Demands, audit
from cluster.agents.receipts.comparing import compare
from cluster.agents.receipts.history import read_history


async def audited(user, *revisions, **demands):
    history = await read_history(user.top, revisions or ["HEAD~..HEAD"])
    comparison = await compare(user.top, history, all_merges=False)
    return audit(history, {KEYS["admin"].principal: None}, Demands(**demands), comparison)
