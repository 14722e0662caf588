"""Renders the `swoosh.toml` that `swoosh init` writes: one for each node, or one that all nodes share."""

import json
from collections.abc import Mapping, Sequence

from cluster.common.addresses import format_address
from cluster.config.values import Address

NODE_CONFIG_HEADER = """\
# One node of a SWOOSH cluster. docs/reference/configuration.md has all keys with their defaults. A variable overrides a
# key: http.listen is SWOOSH_HTTP_LISTEN.
"""
_CONFIG_TEMPLATE = """\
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
SHARED_CONFIG_HEADER = """\
# The configuration of all nodes. After an edit, run ../apply. docs/reference/configuration.md has all keys with their
# defaults. Files that it names must be in this folder; `swoosh keys seal` puts secrets here.
"""
_SHARED_CONFIG_TEMPLATE = """\
cluster_id = "{cluster_id}"
genesis = "genesis.json"
license = "license.json"
empty_disk = "wait"

[http]
listen = "{http}"
readers = "keys"
trusted_proxies = {proxies}
# SWOOSH's own clients pin this key. For browsers and webhooks, see docs/security.md#tls-for-callers.
tls_certificate = "{certificate}"
tls_key = "{key}"
# plain_http = "nobody"

[peer]
listen = "{peer}"

# `swoosh member change` writes this table.
[members]
{members}

[whoosh]
roles = "{roles}"
"""
ROLE_FILE_NAME = "roles.yaml"
TLS_CERTIFICATE_FILE_NAME = "tls.crt"
TLS_SEALED_KEY_FILE_NAME = "tls.key.age"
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
    readers: str = "keys",
) -> str:
    """Return the text of the `swoosh.toml` for a node whose directory is ``DIR/<node>/``.

    The text expects ``genesis.json`` and ``license.json`` in ``DIR``.

    With ``insecure``, callers of the WHOOSH-compatible routes need no token. ``replaces`` is the URL of a running
    WHOOSH that the cluster will replace. An empty ``readers`` leaves that key out.
    """
    whoosh = (f"legacy_url = {json.dumps(replaces)}\n" if replaces else "") + (
        _INSECURE_WHOOSH_KEYS if insecure else ""
    )
    text = NODE_CONFIG_HEADER + _CONFIG_TEMPLATE.format(
        node=node,
        cluster_id=cluster_id,
        http=format_address(http),
        readers=f'readers = "{readers}"\n' if readers else "",
        peer=format_address(peer),
        members=_render_members(members),
    )
    return f"{text}\n[whoosh]\n{whoosh}" if whoosh else text


def render_shared_config_file(
    *,
    cluster_id: str,
    http: Address,
    peer: Address,
    members: Mapping[str, Address],
    proxies: Sequence[str],
    replaces: str,
) -> str:
    """Return the text of the `swoosh.toml` that all nodes share. ``replaces`` is the URL of a running WHOOSH."""
    text = SHARED_CONFIG_HEADER + _SHARED_CONFIG_TEMPLATE.format(
        cluster_id=cluster_id,
        http=format_address(http),
        proxies=json.dumps(list(proxies)),
        peer=format_address(peer),
        members=_render_members(members),
        roles=ROLE_FILE_NAME,
        certificate=TLS_CERTIFICATE_FILE_NAME,
        key=TLS_SEALED_KEY_FILE_NAME,
    )
    return f"{text}legacy_url = {json.dumps(replaces)}\n" if replaces else text


def _render_members(members: Mapping[str, Address]) -> str:
    return "\n".join(f'{name} = "{format_address(address)}"' for name, address in members.items())
