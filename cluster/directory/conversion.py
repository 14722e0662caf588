"""Gives a directory whose nodes each have their own configuration one that they share.

Apart from cluster.json, this only adds files: the nodes may be running from their folders here. The directory cannot be
applied until its settings have been compared with theirs, because people change those on the nodes and forget the copy.
"""

import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from cluster import config
from cluster.common.addresses import format_address
from cluster.config import TLS_KEY_FILE_NAME, Misconfigured, NodeConfig
from cluster.config.editing import set_toml_keys
from cluster.config.template import NODE_CONFIG_HEADER, SHARED_CONFIG_HEADER
from cluster.directory.addresses import build_node_row, parse_node_row
from cluster.directory.checks import NODE_KEYS, check_nodes, map_keys_to_files
from cluster.directory.config_text import replace_listen_addresses, replace_members_section
from cluster.directory.files import (
    CONFIG_FILE_NAME,
    CONFIG_FOLDER,
    IDENTITY_FILE_NAME,
    LICENSE_FILE_NAME,
    NODE_KEY_FILE_NAME,
    RECIPIENTS_FILE_NAME,
    SHARED_CONFIG_FILE,
    place_in_folder,
)
from cluster.directory.licenses import OWN_LICENSE_ID, read_license, sign_license
from cluster.directory.new_genesis import load_usable_key
from cluster.directory.node_folder import list_other_recipients
from cluster.directory.per_node_directory import PerNodeDirectory
from cluster.directory.platform_creation import BACKUP_KEY, HELPER_KEY, PROMETHEUS_KEY, PROVIDER_KEY, StandardKey
from cluster.directory.platform_directory import (
    APPLY_FILE,
    PREVIOUS_FOLDER,
    PlatformDirectory,
    render_offline_recipients,
)
from cluster.directory.platforms.platform import (
    GENERATED_FOLDER,
    NewDeployment,
    NodeLocation,
    PlatformName,
    load_platform,
)
from cluster.directory.summary import Conversion
from cluster.node.settings_report import SettingsReport, build_settings_report
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from cluster.security import certificates, secret_files
from swoosh import text as text_file
from swoosh.client import Key
from swoosh.state import Identity

_KEYS_SET_BY_CONVERSION = (*NODE_KEYS, "genesis", "license", "empty_disk", "http.listen", "peer.listen")
_RELEASED_PATHS = {"data": (".", "/app/data"), "snapshots": ("", "/app/data/snapshots")}
"""Lists where the released files in deploy/ let a node keep its data. A platform finds it only there."""


def begin_conversion(
    old: PerNodeDirectory, name: PlatformName, machines: Sequence[str], image: str | None
) -> PlatformDirectory:
    """Add the shared configuration, from that of the first node, and the platform's settings."""
    platform = load_platform(name)
    nodes = _locate_nodes(old, name, machines)
    for added in (CONFIG_FOLDER, GENERATED_FOLDER, APPLY_FILE, platform.settings_file):
        if exists(old.path / added):
            raise Misconfigured(f"the conversion would overwrite {old.path / added}; put that elsewhere first")
    for home in (old.path / node.name for node in nodes):
        if exists(home) and not os.access(home, os.R_OK | os.X_OK):
            raise Misconfigured(f"{home} has keys that only its node's user may read; run this and apply as root")
    configs = [config.load_config(old.get_config_path(node.name), {}) for node in nodes]
    own = [each.vault.read_age_public_key() for each in configs]
    listed = list_other_recipients(old.path / nodes[0].name / RECIPIENTS_FILE_NAME, own[0])
    offline = [each for each in listed if each not in own]
    deployment = NewDeployment(old.path.absolute(), old.cluster_id, nodes, image, is_converted=True)
    text, shared = _collect_shared_files(old.get_config_path(nodes[0].name), configs[0], [*own, *offline])
    if proxies := platform.list_trusted_proxies(deployment):
        text = _set_key(
            text, "http.trusted_proxies", list(dict.fromkeys((*configs[0].file.http.trusted_proxies, *proxies)))
        )
    text = replace_members_section(replace_listen_addresses(text, nodes[0]), {node.name: node.peer for node in nodes})
    files = place_in_folder(CONFIG_FOLDER, shared | {CONFIG_FILE_NAME: text.encode()})
    files[RECIPIENTS_FILE_NAME] = render_offline_recipients(offline)
    files[platform.settings_file] = platform.render_settings(deployment).encode()
    for each in configs:
        files |= place_in_folder(each.node_id, _collect_relocated_keys(old.path / each.node_id, each))
    rows = tuple(build_node_row(node, SHARED_CONFIG_FILE) for node in nodes)
    directory = PlatformDirectory(old.path, old.summary)
    directory.commit(replace(old.summary, nodes=rows, platform=name, conversion=Conversion.BEGUN), files)
    return directory


def _locate_nodes(old: PerNodeDirectory, name: PlatformName, machines: Sequence[str]) -> tuple[NodeLocation, ...]:
    platform = load_platform(name)
    present = [parse_node_row(row) for row in old.summary.nodes]
    if len(machines) not in (0, len(present)):
        raise Misconfigured(f"give --at once for each of {', '.join(old.urls)}, in this order")
    defaults = [format_address(node.http) if name is PlatformName.SYSTEMD else None for node in present]
    nodes = tuple(
        platform.locate_node(node.name, place) for node, place in zip(present, machines or defaults, strict=True)
    )
    for before, after in zip(present, nodes, strict=True):
        if before.peer != after.peer:
            raise Misconfigured(
                f"the others reach {before.name} at {format_address(before.peer)}, but {name} would run it at "
                f"{format_address(after.peer)}. To change the platform, use `swoosh init --for` and `swoosh restore`"
            )
    check_nodes(platform, nodes)
    return nodes


def _collect_shared_files(path: Path, node: NodeConfig, recipients: Sequence[str]) -> tuple[str, dict[str, bytes]]:
    """Return the configuration at ``path`` as all nodes can use it, and the files that it then names."""
    text = text_file.decode_text_file(path.read_bytes())
    files = {}
    sources = dict[str, Path]()
    text = text.removeprefix(NODE_CONFIG_HEADER)
    for key, value in {"license": LICENSE_FILE_NAME, "empty_disk": "wait", **dict.fromkeys(NODE_KEYS)}.items():
        text = _set_key(text, key, value)
    for key, value in map_keys_to_files(path, node).items():
        source = path.parent / value
        name = LICENSE_FILE_NAME if key == "license" else source.name
        content = source.read_bytes()
        if secret_files.is_encrypted_file(source):
            content = secret_files.encrypt_for_recipients(node.vault.decrypt_file(source), recipients)
        elif key == "http.tls_key":
            name = name + secret_files.AGE_FILE_SUFFIX
            content = secret_files.encrypt_for_recipients(content, recipients)
        if sources.setdefault(name, source) != source:
            raise Misconfigured(f"{key}: {source} and {sources[name]} must go into one folder; rename one of them")
        files[name] = content
        text = text if name == value else _set_key(text, key, name)
    return SHARED_CONFIG_HEADER + text, files


def _set_key(text: str, key: str, value: str | list[str] | None) -> str:
    table, _, name = key.rpartition(".")
    return set_toml_keys(text, table, {name: value})


def _collect_relocated_keys(home: Path, node: NodeConfig) -> dict[str, bytes]:
    """Return those of a node's own files that its configuration keeps elsewhere than at their usual names."""
    sources = {
        name: node.certificates / name for name in (certificates.AUTHORITY, certificates.NODE, TLS_KEY_FILE_NAME)
    }
    sources |= {IDENTITY_FILE_NAME: node.vault.path, NODE_KEY_FILE_NAME: node.key_path}
    return {name: path.read_bytes() for name, path in sources.items() if path.resolve() != (home / name).resolve()}


def find_differences(directory: PlatformDirectory, node: str, running: SettingsReport) -> dict[str, str]:
    """Say for each setting how what ``node`` will get differs from what it is ``running`` with."""
    settings = directory.load_node_config(node)
    planned = build_settings_report(settings)
    files = map_keys_to_files(directory.config_path, settings)
    deployment = NewDeployment(
        directory.path.absolute(), directory.cluster_id, directory.nodes, None, is_converted=True
    )
    proxies = set(directory.platform.list_trusted_proxies(deployment))

    def is_equal(key: str, before: Any, after: Any) -> bool:
        if key in _RELEASED_PATHS:
            return before in (after, *_RELEASED_PATHS[key])
        if key == "http.trusted_proxies":
            return {*before, *proxies} == {*after, *proxies}
        if key.startswith("members.") and None in (before, after):  # the log says who the members are
            return True
        return key in _KEYS_SET_BY_CONVERSION or before == after or (key in files and bool(before))

    differences = {
        key: "has another content on the node"
        for key, digest in planned.digests.items()
        if running.digests.get(key, digest) != digest
    }
    for key in running.values.keys() | planned.values.keys():
        before, after = running.values.get(key), planned.values.get(key)
        if not is_equal(key, before, after):
            differences.pop(key.partition(".")[0], None)  # the digest of its whole table says less
            future = "the platform's usual place" if key == "data" else json.dumps(after)
            differences[key] = f"is {json.dumps(before)} on the node, and would become {future}"
    return dict(sorted(differences.items()))


def provide_keys(directory: PlatformDirectory, registered: Mapping[str, Identity]) -> dict[StandardKey, Key]:
    """Make the keys that the directory lacks, or that were revoked. Return those that are not ``registered`` yet."""
    keys = {}
    files = {}
    for each in (HELPER_KEY, BACKUP_KEY, PROMETHEUS_KEY, *([PROVIDER_KEY] if has_own_license(directory) else ())):
        if (key := load_usable_key(directory.path, each, registered)) is None:
            if exists(directory.path / each.file):
                files[f"{PREVIOUS_FOLDER}/{each.file}"] = (directory.path / each.file).read_bytes()
            key = Key.generate()
            files[each.file] = key.pem()
        if key.principal not in registered:
            keys[each] = key
    directory.commit(directory.summary, files)
    return keys


def has_own_license(directory: PlatformDirectory) -> bool:
    """Return whether the cluster runs with a license that its owner has issued."""
    has_authority = directory.read_settings(directory.names[0]).kaching.url
    return not has_authority and read_license(directory.license_path).body["license_id"] == OWN_LICENSE_ID


def finish_conversion(directory: PlatformDirectory, clock: Clock) -> None:
    """Replace a self-issued license by one without an end, and allow the directory to be applied."""
    files = {}
    if has_own_license(directory):
        license = sign_license(Key.load(directory.path / PROVIDER_KEY.file), directory.cluster_id, clock)
        files[str(directory.license_path.relative_to(directory.path))] = license
    directory.commit(replace(directory.summary, conversion=Conversion.FINISHED), files)
