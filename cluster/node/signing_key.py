"""Checks that the cluster accepts signatures made with a node's signing key."""

from shlex import quote

from cluster.config import NodeConfig
from swoosh.catalog import SharedRegistry
from swoosh.principal import NODE_ROLES


def find_signing_key_problem(principal: str, registry: SharedRegistry, config: NodeConfig) -> str | None:
    """Return why the cluster would refuse this node's signatures as ``principal``, with advice on how to fix the
    problem. Return None if the cluster accepts them.
    """
    identity = registry.cluster.identities.entries.get(principal)
    if identity is not None and not identity.revoked and "node" in identity.roles:
        return None
    roles = " ".join(f"--role {quote(role)}" for role in NODE_ROLES)
    add = f"swoosh identity add {config.node_id} {{}} {roles}"
    if identity is not None and identity.revoked:
        new = f"make one with `swoosh keys new node.pem`, let it sign with `{add.format('PRINCIPAL')}`"
        return f"its signing key was revoked: {new}, and seal it in place of {config.key_path}"
    return f"its signing key has no role node yet: {add.format(principal)}"
