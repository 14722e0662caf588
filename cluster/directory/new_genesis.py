"""Turns a cluster's directory into that of the cluster which is restored from an earlier state.

It gets a new genesis, cluster id, certificates and license, so no old node can join. Its configuration, secrets and
keys stay. A genesis registers its keys whatever the state says about them, so it must list none that was revoked.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from cluster.config import packaged_chart
from cluster.config.editing import set_toml_keys
from cluster.directory.addresses import build_node_row, parse_node_row
from cluster.directory.config_text import replace_listen_addresses, replace_members_section
from cluster.directory.files import (
    GENESIS_FILE_NAME,
    IDENTITY_FILE_NAME,
    LICENSE_FILE_NAME,
    SHARED_CONFIG_FILE,
    place_in_folder,
    write_files,
)
from cluster.directory.genesis import GenesisOptions, build_genesis, describe_origin
from cluster.directory.machines import move_trusted_proxies, render_moved_settings
from cluster.directory.platform_creation import ADMIN_KEY, PROVIDER_KEY, STANDARD_KEYS, StandardKey, build_genesis_files
from cluster.directory.platform_directory import PREVIOUS_FOLDER, PlatformDirectory
from cluster.directory.platforms.platform import NodeLocation
from cluster.integrity import stored
from cluster.integrity.restore import CopiedClusterState
from cluster.network.node_list import NODE_LIST_FILE_NAME
from cluster.providers.license import LICENSE_SIGNER_ROLES
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from cluster.runtime.randomness import Entropy
from cluster.security.secret_files import generate_age_identity
from cluster.storage.kv import RocksKeyValue
from swoosh.client import Key
from swoosh.genesis import Genesis, GenesisIdentity, cluster_id
from swoosh.guards import holds
from swoosh.proposal import CLUSTER
from swoosh.state import Identity


class NewGenesis(NamedTuple):
    """Holds the new genesis, and the key files that are new because the old key was missing or had lost its rights."""

    genesis: Genesis
    replaced_keys: tuple[Path, ...]


def give_new_genesis(
    directory: PlatformDirectory,
    earlier: CopiedClusterState,
    clock: Clock,
    entropy: Entropy,
    nodes: Sequence[NodeLocation] = (),
) -> NewGenesis:
    """Make ``directory`` describe a new cluster, which begins with the ``earlier`` state.

    The cluster has these ``nodes``, or else the present members.

    A crash changes either all files or none. The replaced ones are kept in a folder with the old cluster's id.
    """
    registered = _read_identities(earlier)
    usable = {each: load_usable_key(directory.path, each, registered) for each in STANDARD_KEYS}
    keys = {each: key or Key.generate() for each, key in usable.items()}
    identities = []
    for each, key in keys.items():
        known = registered.get(key.principal)
        if known is None:
            identities.append(GenesisIdentity(each.name, key.principal, each.roles))
        elif each is ADMIN_KEY:  # it signs the bootstrap, when the nodes have only the genesis
            identities.append(GenesisIdentity(known.name, key.principal, known.roles, known.projects))
    settings = render_moved_settings(directory, nodes) if nodes else {}
    nodes = nodes or [parse_node_row(row) for row in directory.summary.nodes if not row.joining]
    node_keys = {node.name: Key.generate() for node in nodes}
    for node in node_keys.keys() - set(directory.names):  # these files mean nothing until cluster.json lists the node
        write_files(directory.path, {f"{node}/{IDENTITY_FILE_NAME}": generate_age_identity()[0]})
    genesis = build_genesis(node_keys, identities, GenesisOptions(), earlier, clock, entropy)
    new_keys = {each.file: keys[each].pem() for each in STANDARD_KEYS if usable[each] is None}
    files = build_genesis_files(directory, genesis, node_keys, keys[PROVIDER_KEY], clock) | new_keys
    files |= settings
    if list(node_keys) != directory.names:
        files |= directory.seal_shared_secrets_for(list(node_keys))
    files[SHARED_CONFIG_FILE] = _edit_config(directory, genesis, earlier, nodes).encode()
    paths = {name: directory.path / name for name in (*files, NODE_LIST_FILE_NAME)}
    previous = {name: path.read_bytes() for name, path in paths.items() if exists(path)}
    summary = replace(
        directory.summary,
        cluster_id=cluster_id(genesis),
        nodes=tuple(build_node_row(node, SHARED_CONFIG_FILE) for node in nodes),
        origin=describe_origin(earlier),
        conversion=None,
        earlier_endpoints=(),
    )
    directory.commit(summary, place_in_folder(f"{PREVIOUS_FOLDER}/{directory.cluster_id}", previous) | files)
    return NewGenesis(genesis, tuple(paths[name] for name in new_keys))


def load_usable_key(directory: Path, standard: StandardKey, registered: Mapping[str, Identity]) -> Key | None:
    """Load a key of ``directory``, unless it is missing, revoked, or no longer an admin's or a license provider's."""
    if not exists(directory / standard.file):
        return None
    key = Key.load(directory / standard.file)
    known = registered.get(key.principal)
    has_lost_rights = known is not None and (
        known.revoked
        or (standard is ADMIN_KEY and not holds(known, "admin", CLUSTER))
        or (standard is PROVIDER_KEY and LICENSE_SIGNER_ROLES.isdisjoint(known.roles))
    )
    return None if has_lost_rights else key


def _read_identities(earlier: CopiedClusterState) -> dict[str, Identity]:
    with closing(RocksKeyValue.open(earlier.store)) as database:
        machine = stored.open_store_for_check(database, packaged_chart()).create_machine()
        return dict(machine.registry.cluster.identities.entries.entries())


def _edit_config(
    directory: PlatformDirectory, genesis: Genesis, earlier: CopiedClusterState, nodes: Sequence[NodeLocation]
) -> str:
    provisioner = directory.read_settings(directory.names[0]).environment
    values = {"cluster_id": cluster_id(genesis), "genesis": GENESIS_FILE_NAME, "license": LICENSE_FILE_NAME}
    text = set_toml_keys(directory.read_config_text(), "", values)
    if not directory.read_settings(directory.names[0]).http.readers:  # the state may have an older statechart
        text = set_toml_keys(text, "http", {"readers": "keys"})
    if provisioner.url and not provisioner.cluster_id:  # under a new id, it would create every asset again
        text = set_toml_keys(text, "environment", {"cluster_id": cluster_id(earlier.origin.genesis)})
    text = replace_members_section(text, {node.name: node.peer for node in nodes})
    if nodes[0] != directory.nodes[0]:
        text = replace_listen_addresses(text, nodes[0])
    return move_trusted_proxies(directory, text, nodes)
