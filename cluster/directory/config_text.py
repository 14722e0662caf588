"""Reads and edits the parts of a `swoosh.toml` that concern the directory: members, and names of files."""

from collections.abc import Iterator, Mapping
from typing import Any

from cluster.common.addresses import format_address
from cluster.config import Address
from cluster.config.editing import set_toml_keys
from cluster.directory.addresses import derive_listen_address
from cluster.directory.platforms.platform import NodeLocation
from swoosh import text as text_file


def iter_toml_strings(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the full key and the value of every string in a TOML document."""
    for name, value in table.items():
        for each in value if isinstance(value, list) else [value]:
            if isinstance(each, dict):
                yield from iter_toml_strings(each, f"{prefix}{name}.")
            elif isinstance(each, str):
                yield prefix + name, each


def replace_members_section(text: str, members: Mapping[str, Address]) -> str:
    """Return ``text`` with exactly these ``members``."""
    without = set_toml_keys(text, "members", dict.fromkeys(text_file.parse_toml(text)["members"]))
    return set_toml_keys(without, "members", {name: format_address(members[name]) for name in sorted(members)})


def replace_listen_addresses(text: str, node: NodeLocation) -> str:
    """Return ``text`` with the ports of ``node``."""
    for table, address in (("http", node.http), ("peer", node.peer)):
        text = set_toml_keys(text, table, {"listen": format_address(derive_listen_address(address))})
    return text
