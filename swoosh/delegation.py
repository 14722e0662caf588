"""Decides which keys an invitation and an invited key may register.

The statechart and the audit of receipts both use it.

An admin registers an invitation, the invitation registers one key, and that key registers its agents. No key in this
chain gets more than the one before it may grant. An invitation lists the roles that it grants as ``grants:ROLE``, which
no transition accepts. So the admin's certificate covers those roles, but the invitation cannot use them itself.
"""

from collections.abc import Iterable, Mapping
from typing import Protocol

from swoosh.proposal import CLUSTER
from swoosh.state import Identity

INVITATION, REGISTRAR = "invitation", "registrar"
"""The roles that may register one invited key, and the keys of one's own agents."""
GRANTABLE_ROLES = ("operator", REGISTRAR)
"""Lists the roles that an invitation can grant.

An invited key may also sign in the project ``@cluster``. The role operator gives it no rights there, because no
transition of ``@cluster`` is open to operators.
"""
_GRANTS_PREFIX = "grants:"


class KeyIdentityFields(Protocol):
    """Exposes a key's name, roles and projects, whether they come from the registry or from a receipt."""

    @property
    def name(self) -> str: ...

    @property
    def roles(self) -> tuple[str, ...]: ...

    @property
    def projects(self) -> tuple[str, ...]: ...


def build_invitation_identity(name: str, roles: Iterable[str], project: str) -> Identity:
    """Build the identity of an invitation that grants these roles in a project."""
    return Identity(name, (*sorted(_GRANTS_PREFIX + role for role in roles), INVITATION), (CLUSTER, project))


def build_invited_identity(issuer: KeyIdentityFields) -> Identity:
    """Build the identity (name, roles and projects) for a key that joins the cluster with an invitation.

    ``issuer`` is that invitation.
    """
    roles = tuple(role for role in GRANTABLE_ROLES if _GRANTS_PREFIX + role in issuer.roles)
    return Identity(issuer.name, roles, issuer.projects)


def build_agent_identity(issuer: KeyIdentityFields, name: str) -> Identity:
    """Build the identity of an agent that the invited key ``issuer`` registers.

    The agent's name ends with the issuer's name, so that the agent cannot pose as another key's agent.
    """
    return Identity(f"{name}-{issuer.name}", ("agent",), tuple(each for each in issuer.projects if each != CLUSTER))


def may_register_key(issuer: KeyIdentityFields, subject: KeyIdentityFields) -> bool:
    """Return whether ``issuer`` may register a new key with exactly the name, roles and projects of ``subject``.

    ``issuer`` is an invitation, or a key that has joined through an invitation.
    """
    if INVITATION in issuer.roles:
        allowed = build_invited_identity(issuer)
    elif REGISTRAR in issuer.roles:
        allowed = build_agent_identity(issuer, subject.name.removesuffix(f"-{issuer.name}"))
    else:
        return False
    is_same = (subject.name, subject.roles, subject.projects) == (allowed.name, allowed.roles, allowed.projects)
    return is_same and bool(subject.projects)  # none would mean all


def list_dependent_keys(identities: Mapping[str, Identity], key: str) -> list[str]:
    """List the working keys that are revoked together with ``key``.

    For a person, these are their own agents and unused invitations. A colleague who has joined does not depend on the
    admin who invited them, but on the used invitation.
    """
    registered: dict[str, list[str]] = {}
    for other, identity in identities.items():
        if identity.registered_by and not identity.used_by and not identity.revoked:
            registered.setdefault(identity.registered_by, []).append(other)
    keys = [key]
    for each in keys:  # the list grows while it is walked
        keys += registered.get(each, ())
    return sorted(keys[1:])
