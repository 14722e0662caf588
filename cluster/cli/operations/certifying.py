"""Certifies registered keys with an admin's signature, so that `swoosh audit` trusts what they sign."""

from functools import partial

from cluster.cli.common.connection import CommandConnection
from cluster.cli.common.submitting import submit_proposal
from cluster.common.roles import RECEIPT_ROLES
from cluster.identities import IdentityCache, register_identity
from swoosh.client import Client, Key, Outcome
from swoosh.state import Identity


def find_uncertified_keys(connection: CommandConnection, admin: Key) -> tuple[dict[str, Identity], str]:
    """Return the keys that need a certificate of ``admin``, and the hash of the state that says so."""

    async def read(client: Client) -> IdentityCache:
        registry = IdentityCache(client)
        await registry.refresh_if_changed()
        return registry

    registry = connection.run_with_client(read)
    due = {
        principal: each
        for principal, each in sorted(registry.identities.items(), key=lambda entry: entry[1].name)
        if not each.revoked
        and "node" not in each.roles
        and not each.registered_by  # the key that it belongs to has certified it
        and not {*each.roles}.isdisjoint(RECEIPT_ROLES)
        and admin.principal not in (principal, *registry.get_valid_certificates(principal))
    }
    return due, registry.state_hash


def certify_key(
    connection: CommandConnection, admin: Key, principal: str, identity: Identity, state_hash: str
) -> Outcome:
    """Certify the key ``principal`` by registering it again with its unchanged ``identity``.

    The cluster refuses that if its state, such as the key's roles, has changed since ``state_hash``.
    """

    async def register(client: Client) -> Outcome:
        propose = partial(submit_proposal, client, decided_on=state_hash)
        return await register_identity(client, principal, identity, propose)

    return connection.run_with_client(register, admin)
