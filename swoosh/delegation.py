"""Which keys an invitation and an invited key may register. The statechart and the audit of receipts both judge by it.

An admin registers an invitation, the invitation registers one key, and that key registers its agents. No key in this
chain gets more than the one before it may give. An invitation lists the roles that it gives as ``grants:ROLE``, which
no step accepts, so the admin's certificate covers them and the invitation cannot use them.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from swoosh.proposal import CLUSTER
from swoosh.state import Identity

INVITATION, REGISTRAR = "invitation", "registrar"
"""The roles that may register one invited key, and the keys of one's own agents."""
GRANTABLE = ("operator", REGISTRAR)
"""The roles that an invitation can give. An invited key also signs in ``@cluster``, where no step is an operator's."""
_GRANTS = "grants:"


class Holder(Protocol):
    """A key's name, roles and projects, from the registry or from a receipt."""

    @property
    def name(self) -> str: ...

    @property
    def roles(self) -> tuple[str, ...]: ...

    @property
    def projects(self) -> tuple[str, ...]: ...


def invitation(name: str, roles: Iterable[str], project: str) -> Identity:
    """The identity of an invitation that gives these roles in a project."""
    return Identity(name, (*sorted(_GRANTS + role for role in roles), INVITATION), (CLUSTER, project))


def invited_by(issuer: Holder) -> Identity:
    """The identity of the key that joins with this invitation."""
    roles = tuple(role for role in GRANTABLE if _GRANTS + role in issuer.roles)
    return Identity(issuer.name, roles, issuer.projects)


def agent_of(issuer: Holder, name: str) -> Identity:
    """The identity of an invited key's agent. Its name ends with that of the key, so it cannot pass for another's."""
    return Identity(f"{name}-{issuer.name}", ("agent",), tuple(each for each in issuer.projects if each != CLUSTER))


def may_register(issuer: Holder, subject: Holder) -> bool:
    """Whether an invitation or an invited key may give another key exactly this name, these roles and projects."""
    if INVITATION in issuer.roles:
        allowed = invited_by(issuer)
    elif REGISTRAR in issuer.roles:
        allowed = agent_of(issuer, subject.name.removesuffix(f"-{issuer.name}"))
    else:
        return False
    is_same = (subject.name, subject.roles, subject.projects) == (allowed.name, allowed.roles, allowed.projects)
    return is_same and bool(subject.projects)  # none would mean all
