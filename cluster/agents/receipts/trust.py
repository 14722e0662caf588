"""Decides which of the keys in a receipt an audit trusts, and with which roles. This module is pure.

Trust starts only from the keys that the user names. It passes from an admin to the keys that the admin has certified,
and from a merger that is an admin to every key in its receipt. An invitation and an invited key pass it on only as far
as swoosh/delegation.py allows. No key is trusted just because the history says so.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache

from cluster.agents.receipts.format import ReceiptIdentity
from swoosh import delegation, principal, statements
from swoosh.proposal import CLUSTER

ADMIN, OPERATOR, AGENT = "admin", "operator", "agent"
MERGING_ROLES = ("proposer:execution", "proposer:*", OPERATOR)
"""The roles with which the statechart lets a key report a merge."""
RECEIPT_ROLES = (ADMIN, AGENT, *MERGING_ROLES)
"""The roles that matter in a receipt."""

Trust = Mapping[str, frozenset[str] | None]
"""Maps each trusted principal to the only roles with which it is trusted, or to None if it is trusted as an admin."""


def parse_trust(texts: Sequence[str]) -> Trust:
    """Parse the keys that the user trusts, each ``KEY`` or ``KEY=ROLE,ROLE``. A key may be just its 64 hex digits.

    Raises:
        ValueError: one of them is not a public key.
    """
    trust: dict[str, frozenset[str] | None] = {}
    for text in texts:
        name, limited, roles = text.partition("=")
        key = principal.parse_public_key(name) or principal.parse_public_key(principal.PRINCIPAL_PREFIX + name)
        if key is None:
            raise ValueError(
                f"{name[:100]!r} is not a public key; expected {principal.CANONICAL_PREFIX} and 64 hex digits, as "
                "`swoosh keys show FILE` prints them"
            )
        earlier = trust.get(principal.format_principal(key), frozenset())
        trust[principal.format_principal(key)] = (
            earlier | set(roles.split(",")) if limited and earlier is not None else None
        )
    return trust


def find_proven_roles(identities: Sequence[ReceiptIdentity], trust: Trust) -> dict[int, frozenset[str]]:
    """Return {index: roles} for each of a receipt's identities that has a chain of trust to a trusted key.

    The first identity is the merger. A key that is trusted as an admin gets the roles of an admin and of a merger, even
    if the cluster gave it neither.
    """
    proven: dict[int, frozenset[str]] = {}
    admins: list[int] = []
    for index, each in enumerate(identities):
        if each.key and each.principal in trust:
            limit = trust[each.principal]
            proven[index] = (
                frozenset((*each.roles, ADMIN, MERGING_ROLES[0])) if limit is None else limit & {*each.roles}
            )
            if limit is None or (ADMIN in limit and is_admin(each)):
                admins.append(index)
    for admin in admins:  # the list grows while it is walked
        for index, each in enumerate(identities):
            if admin == 0 or _has_certificate(each, admin, identities[admin].principal):
                proven[index] = proven.get(index, frozenset()) | {*each.roles}
                if is_admin(each) and index not in admins:
                    admins.append(index)
    issuers = list(proven)
    for issuer in issuers:  # this list grows too
        for index, each in enumerate(identities):
            if _is_delegated(each, issuer, identities[issuer], proven[issuer]):
                proven[index] = proven.get(index, frozenset()) | {*each.roles}
                if index not in issuers:
                    issuers.append(index)
    return proven


def _is_delegated(identity: ReceiptIdentity, index: int, issuer: ReceiptIdentity, proven: frozenset[str]) -> bool:
    """Return whether ``issuer``, an invitation or invited key with proven roles, has validly certified an identity."""
    may_register = proven.issuperset(issuer.roles) and delegation.may_register(issuer, identity)
    return may_register and _has_certificate(identity, index, issuer.principal)


def find_invitations(identities: Sequence[ReceiptIdentity]) -> dict[str, str]:
    """Return {key: the invitation that has certified it} for the invited keys among a receipt's identities."""
    return {
        each.principal: issuer.principal
        for index, issuer in enumerate(identities)
        if delegation.INVITATION in issuer.roles
        for each in identities
        if _has_certificate(each, index, issuer.principal)
    }


def is_admin(identity: ReceiptIdentity) -> bool:
    """Return whether an identity is an admin of the cluster, and so may register keys."""
    return ADMIN in identity.roles and has_roles_in(identity, CLUSTER)


def has_roles_in(identity: ReceiptIdentity, project: str) -> bool:
    """Return whether an identity's roles apply in a project."""
    return not identity.projects or project in identity.projects


def _has_certificate(identity: ReceiptIdentity, issuer: int, issuer_key: str) -> bool:
    return any(
        each.issuer == issuer and _is_certificate_valid(identity, issuer_key, each.signature)
        for each in identity.certificates
    )


@lru_cache(maxsize=4_096)  # the same few certificates are in every receipt
def _is_certificate_valid(identity: ReceiptIdentity, issuer_key: str, signature: bytes) -> bool:
    statement = statements.build_identity_statement(
        identity.principal, identity.name, identity.roles, identity.projects
    )
    return statements.verify(issuer_key, statement, signature.hex())
