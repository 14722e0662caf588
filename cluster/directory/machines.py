"""Finds and changes the settings that name a cluster's machines, for a change of members and for a restore."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from cluster.config.editing import set_toml_keys
from cluster.config.reader import read_toml
from cluster.directory.config_text import iter_toml_strings
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms.platform import NewDeployment, NodeLocation, ServiceKind
from cluster.directory.platforms.yaml_files import read_settings, set_yaml_values
from swoosh.text import decode_text_file

_CONSEQUENCES = {ServiceKind.BACKUP: "no backups are made", ServiceKind.HELPER: "no helper merges accepted work"}


def find_vacated_machines(directory: PlatformDirectory, staying: Collection[str]) -> list[str]:
    """List the machines that have one of the directory's nodes, but none of the ``staying`` ones."""
    machines = directory.platform.map_nodes_to_machines(directory.path, directory.nodes)
    used = {machine for node, machine in machines.items() if node in staying}
    return [machine for machine in dict.fromkeys(machines.values()) if machine not in used]


def describe_platform_mentions(
    directory: PlatformDirectory, names: Sequence[str], leaving: Collection[str] = ()
) -> Iterator[str]:
    """Name each of the platform's settings that mentions one of these machines or nodes, and the jobs at stake.

    The entries that place the ``leaving`` nodes are left out, because those nodes must not move while they are members.
    """
    path = directory.settings_path
    placements = {f"machines.{node}" for node in leaving}
    strings = _iter_yaml_strings(read_settings(path, dict[str, Any]))
    yield from _describe_mentions(path, [(key, text) for key, text in strings if key not in placements], names)
    for kind, machines in directory.platform.map_jobs_to_machines(directory.path).items():
        if machines and set(machines) <= set(names):
            listed = " and ".join(machines)
            yield f"WARNING: if you lose or give up {listed}, {_CONSEQUENCES[kind]} until you name another machine."


def describe_config_mentions(directory: PlatformDirectory, machines: Sequence[str]) -> Iterator[str]:
    """Name each key of the shared `swoosh.toml` that mentions one of these machines."""
    path = directory.config_path
    return _describe_mentions(path, list(iter_toml_strings(read_toml(path))), machines)


def _describe_mentions(path: Path, strings: Sequence[tuple[str, str]], names: Sequence[str]) -> Iterator[str]:
    for name in names:
        pattern = re.compile(rf"(?<![\w.-]){re.escape(name)}(?![\w.-])", re.IGNORECASE)
        if keys := dict.fromkeys(key for key, text in strings if pattern.search(text)):
            yield f"{path} still names {name} under: {', '.join(keys)}"


def _iter_yaml_strings(value: object, setting: str = "") -> Iterator[tuple[str, str]]:
    """Yield each key and text of a document, with the name of the setting in which it is."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield setting, str(key)
            name = f"{setting}.{key}".removeprefix(".").removeprefix("all.vars.swoosh.")
            yield from _iter_yaml_strings(inner, name)
    elif isinstance(value, list):
        for inner in value:
            yield from _iter_yaml_strings(inner, setting)
    elif isinstance(value, str):
        yield setting, value


def render_moved_settings(directory: PlatformDirectory, nodes: Sequence[NodeLocation]) -> Mapping[str, bytes]:
    """Return the platform's settings file for ``nodes`` in place of the directory's, unless it needs no change."""
    changes = directory.platform.plan_move(directory.path, directory.nodes, nodes)
    if not changes:
        return {}
    path = directory.settings_path
    return {path.name: set_yaml_values(decode_text_file(path.read_bytes()), changes, path).encode()}


def move_trusted_proxies(directory: PlatformDirectory, text: str, nodes: Sequence[NodeLocation]) -> str:
    """Return the configuration ``text`` with the load balancers beside ``nodes``, in place of the directory's."""
    old, new = (
        directory.platform.list_trusted_proxies(NewDeployment(directory.path, directory.cluster_id, tuple(each), None))
        for each in (directory.nodes, nodes)
    )
    if set(old) == set(new):
        return text
    others = [each for each in directory.read_settings(directory.names[0]).http.trusted_proxies if each not in old]
    return set_toml_keys(text, "http", {"trusted_proxies": list(dict.fromkeys([*others, *new]))})
