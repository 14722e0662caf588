"""Renders the `swoosh.toml` that `swoosh init` writes for each node. It contains only keys without a default."""

from __future__ import annotations

import json
from collections.abc import Mapping

from cluster.config.values import Address, format_address

_CONFIG_TEMPLATE = """\
# One node of a SWOOSH cluster. docs/reference/configuration.md has all keys with their defaults. A variable overrides a
# key: http.listen is SWOOSH_HTTP_LISTEN.
node = "{node}"
cluster_id = "{cluster_id}"
genesis = "../genesis.json"
license = "../license.json"

[http]
listen = "{http}"
{readers}
[peer]
listen = "{peer}"

# The addresses of the members. This table cannot add or remove one; `swoosh member change` does that.
[members]
{members}
"""
_INSECURE_WHOOSH_KEYS = """\
# Made with --insecure-signers: callers without a token have these roles. Never use this in production.
anonymous = ["agent", "developer", "service"]
agents = ["127.0.0.1:9100"]  # where `swoosh simulate agent` listens
"""


def render_config_file(
    *,
    node: str,
    cluster_id: str,
    http: Address,
    peer: Address,
    members: Mapping[str, Address],
    insecure: bool = False,
    replaces: str = "",
    private: bool = False,
) -> str:
    """Return the text of the `swoosh.toml` for a node whose directory is ``DIR/<node>/``.

    The text expects ``genesis.json`` and ``license.json`` in ``DIR``.

    With ``insecure``, callers of the WHOOSH-compatible routes need no token. ``replaces`` is the URL of a running
    WHOOSH that the cluster will replace. With ``private``, only admins and invited keys may read from the node.
    """
    whoosh = (f"legacy_url = {json.dumps(replaces)}\n" if replaces else "") + (
        _INSECURE_WHOOSH_KEYS if insecure else ""
    )
    text = _CONFIG_TEMPLATE.format(
        node=node,
        cluster_id=cluster_id,
        http=format_address(http),
        readers='readers = "keys"\n' if private else "",
        peer=format_address(peer),
        members="\n".join(f'{name} = "{format_address(address)}"' for name, address in members.items()),
    )
    return f"{text}\n[whoosh]\n{whoosh}" if whoosh else text
