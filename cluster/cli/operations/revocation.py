"""Finds out what the revocation of a key means for the other keys.

The registry says which keys end together with a person's. Who has registered the others is in the WAL of ``@cluster``,
which is never pruned. That also shows the invitations and agents from before statechart 9, which the registry does not
tie to their admin.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from cluster.cli.common.formatting import shorten_principal
from cluster.identities import build_agent_idem_key, list_certified_keys, read_identities
from swoosh import delegation
from swoosh.client import Client
from swoosh.principal import normalise
from swoosh.proposal import CLUSTER
from swoosh.state import Identity


class RevocationPlan(NamedTuple):
    """Sorts the principals that a revocation concerns.

    Attributes:
        dependent: The cluster revokes these together with the key.
        untied: These are the person's own too, but each needs a revocation of its own.
        issued: The person has registered or invited these. They keep working.
        of_unknown_issuer: No record says who has registered these. They keep working.
    """

    identities: Mapping[str, Identity]
    dependent: tuple[str, ...] = ()
    untied: tuple[str, ...] = ()
    issued: tuple[str, ...] = ()
    of_unknown_issuer: tuple[str, ...] = ()

    def describe(self) -> Iterator[str]:
        """Yield the lines that tell an admin what ends, and what to check."""
        for title, keys in (
            ("These end together with it:", self.dependent + self.untied),
            ("It has registered or invited these, which keep working. Revoke any that you do not trust:", self.issued),
            (
                "The issuer of these is unknown, as for keys from `swoosh init`. They keep working:",
                self.of_unknown_issuer,
            ),
        ):
            if keys:
                yield title
                yield from sorted(map(self._describe_key, keys))

    def _describe_key(self, key: str) -> str:
        identity = self.identities[key]
        roles = "unused invitation" if identity.expires_ms else ", ".join(identity.roles)
        return f"  {identity.name} ({roles}) {shorten_principal(key)}"


async def fetch_revocation_plan(client: Client, key: str) -> RevocationPlan:
    """Read what the revocation of ``key`` would mean."""
    identities = await read_identities(client)
    if key not in identities or identities[key].revoked:
        return RevocationPlan(identities)  # the cluster refuses, and says why
    return plan_revocation(key, identities, [record async for record in client.wal(CLUSTER)])


def plan_revocation(
    key: str, identities: Mapping[str, Identity], records: Iterable[Mapping[str, Any]]
) -> RevocationPlan:
    """Sort the keys that still work by their relation to ``key``. ``records`` is the WAL of ``@cluster``."""
    registrations: dict[str, list[Mapping[str, Any]]] = {}
    for record in records:
        logged = record.get("logged_inputs", {}).get("principal")
        for subject in [normalise(logged)] if logged else list_certified_keys(record["evidence"]):
            registrations.setdefault(subject, []).append(record)
    dependent = tuple(delegation.list_dependent_keys(identities, key))
    untied = list[str]()
    issued = list[str]()
    unknown = list[str]()
    for other, identity in identities.items():
        if other == key or other in dependent or identity.revoked or identity.used_by:
            continue
        first = other
        while (parent := identities[first].registered_by) and not identities[first].expires_ms:
            first = parent  # a colleague and their agents go back to whoever invited them
        steps = registrations.get(first, [])
        issuers = {step["signer"] for step in steps} | set(filter(None, [identities[first].registered_by]))
        if not issuers:
            unknown.append(other)
        elif key in issuers:
            is_own_agent = bool(steps) and steps[-1]["idem_key"] == build_agent_idem_key(other)
            (untied if identity.expires_ms or is_own_agent else issued).append(other)
    could_register = "admin" in identities[key].roles or issued or untied
    return RevocationPlan(identities, dependent, tuple(untied), tuple(issued), tuple(unknown) if could_register else ())
