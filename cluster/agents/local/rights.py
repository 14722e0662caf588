"""What a key may do in a project, as far as `swoosh up` and `swoosh invite` tell keys apart."""

from __future__ import annotations

from enum import StrEnum

from cluster.agents.receipts.registry import read_identities
from cluster.agents.receipts.trust import MERGING_ROLES, OPERATOR
from swoosh.client import Client
from swoosh.delegation import REGISTRAR
from swoosh.guards import holds


class Rights(StrEnum):
    """The levels that an invitation offers."""

    COLLEAGUE = "colleague"
    AGENTS = "agents"

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles that an invitation with these rights gives."""
        return (OPERATOR, REGISTRAR) if self.may_merge else (REGISTRAR,)

    @property
    def may_merge(self) -> bool:
        """Whether `swoosh up` also stores rules and tasks, merges and serves councils, besides running agents."""
        return self is Rights.COLLEAGUE

    @property
    def text(self) -> str:
        """What the key may do, to follow "may"."""
        return "run agents, add tasks, review, steer, merge and change the rules" if self.may_merge else "run agents"


async def rights_of(client: Client, project: str) -> Rights:
    """The rights of the client's key. A key that was not invited counts as a colleague's; the cluster refuses what it
    may not do."""
    identity = (await read_identities(client)).get(client.principal)
    only_agents = holds(identity, REGISTRAR, project) and not any(
        holds(identity, role, project) for role in MERGING_ROLES
    )
    return Rights.AGENTS if only_agents else Rights.COLLEAGUE
