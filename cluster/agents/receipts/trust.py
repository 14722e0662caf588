"""Decides which of the keys in a receipt an audit trusts, and with which roles. This module is pure.

Trust starts only from the keys that the user names. An admin passes trust on to the keys that it has certified. A
merger that is an admin passes it on to every key in its receipt. An invitation and an invited key pass it on only as
far as swoosh/delegation.py allows. No key is trusted just because the audited history says so.
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache

from cluster.agents.receipts.format import ReceiptIdentity
from cluster.common.roles import ADMIN, MERGING_ROLES
from swoosh import delegation, principal, statements
from swoosh.proposal import CLUSTER

Trust = Mapping[str, frozenset[str] | None]
"""Maps each trusted principal to the roles for which it is trusted. None means that it is trusted as an admin."""


def parse_trusted_keys(texts: Sequence[str]) -> Trust:
    """Parse the keys that the user trusts, each written as ``KEY`` or ``KEY=ROLE,ROLE``.

    A key may be just its 64 hex digits.

    Raises:
        ValueError: One of ``texts`` is not a public key.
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
    """Find the roles that can be proven for each of a receipt's ``identities``.

    The result maps an identity's index to its roles. It includes only identities with a chain of trust to a key in
    ``trust``. The first identity is the merger. A key that the user trusts as an admin gets the roles of an admin and
    of a merger, even if the cluster gave it neither role.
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
            if admin == 0 or _has_valid_certificate_from_issuer(each, admin, identities[admin].principal):
                proven[index] = proven.get(index, frozenset()) | {*each.roles}
                if is_admin(each) and index not in admins:
                    admins.append(index)
    issuers = list(proven)
    for issuer in issuers:  # this list grows too
        for index, each in enumerate(identities):
            if _is_certified_by_delegate(each, issuer, identities[issuer], proven[issuer]):
                proven[index] = proven.get(index, frozenset()) | {*each.roles}
                if index not in issuers:
                    issuers.append(index)
    return proven


def _is_certified_by_delegate(
    identity: ReceiptIdentity, index: int, issuer: ReceiptIdentity, proven: frozenset[str]
) -> bool:
    """Return whether ``issuer``, an invitation or an invited key, has certified ``identity`` and was allowed to do so.

    ``index`` is the issuer's position in the receipt, and ``proven`` holds the issuer's proven roles.
    """
    may_register = proven.issuperset(issuer.roles) and delegation.may_register_key(issuer, identity)
    return may_register and _has_valid_certificate_from_issuer(identity, index, issuer.principal)


def map_keys_to_invitations(identities: Sequence[ReceiptIdentity]) -> dict[str, str]:
    """Map each invited key among a receipt's ``identities`` to the invitation that has certified the key."""
    return {
        each.principal: issuer.principal
        for index, issuer in enumerate(identities)
        if delegation.INVITATION in issuer.roles
        for each in identities
        if _has_valid_certificate_from_issuer(each, index, issuer.principal)
    }


def is_admin(identity: ReceiptIdentity) -> bool:
    """Return whether an identity is an admin of the cluster, and so may register keys."""
    return ADMIN in identity.roles and do_roles_apply_in_project(identity, CLUSTER)


def do_roles_apply_in_project(identity: ReceiptIdentity, project: str) -> bool:
    """Return whether an identity's roles apply in a project."""
    return not identity.projects or project in identity.projects


def _has_valid_certificate_from_issuer(identity: ReceiptIdentity, issuer: int, issuer_key: str) -> bool:
    return any(
        each.issuer == issuer and _is_certificate_valid(identity, issuer_key, each.signature)
        for each in identity.certificates
    )


@lru_cache(maxsize=4_096)  # the same few certificates are in every receipt
def _is_certificate_valid(identity: ReceiptIdentity, issuer_key: str, signature: bytes) -> bool:
    statement = statements.build_identity_statement(
        identity.principal, identity.name, identity.roles, identity.projects
    )
    return statements.is_statement_signed_by(issuer_key, statement, signature.hex())
