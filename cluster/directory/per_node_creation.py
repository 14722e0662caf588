"""Creates a directory in which each node has its own configuration and a ready store.

    DIR/cluster.json genesis.json license.json     names and addresses; the first state; the license
    DIR/ca.crt ca.key                              the cluster's own authority; keep the key off the nodes
    DIR/<node>/swoosh.toml age.key recipients.txt  one node: configuration, the identity that decrypts its secrets,
    DIR/<node>/*.age *.crt                         its signing key and certificate key, encrypted; certificates
    DIR/<node>/store/ witness                      its store, with only the genesis state
    DIR/keys/*.pem                                 keys of people and programs
    DIR/offline.key                                decrypts every secret too: move it off the machine to a safe place

With ``--from-snapshot`` or ``--from-store``, the stores hold the state of an earlier cluster (cluster/integrity/
restore.py). Its people and programs keep their keys; DIR/keys has only a new admin's, and the one that signed the
license.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cluster import config
from cluster.config import Address
from cluster.directory.addresses import PEER_PORT_OFFSET, build_node_row
from cluster.directory.authority import create_authority
from cluster.directory.files import (
    CONFIG_FILE_NAME,
    GENESIS_FILE_NAME,
    LICENSE_FILE_NAME,
    OFFLINE_KEY_FILE,
    fill_new_directory,
    write_new_file,
)
from cluster.directory.genesis import GenesisOptions, build_genesis, describe_origin
from cluster.directory.licenses import sign_license
from cluster.directory.node_folder import write_node_keys
from cluster.directory.platforms.platform import NodeLocation
from cluster.directory.summary import ClusterSummary
from cluster.integrity import restore, store_files
from cluster.integrity.restore import StateLoader
from cluster.network.node_list import NODE_LIST_FILE_NAME
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy
from cluster.security import certificates, secret_files
from cluster.security.secret_files import write_private_file
from cluster.security.tls import PeerName
from swoosh import genesis as genesis_document
from swoosh.client import Key
from swoosh.genesis import GenesisIdentity

KEY_ROLES: dict[str, tuple[str, ...]] = {
    "admin": ("admin",),
    "operator": ("operator",),
    "policy": ("policy",),
    "proposer": ("proposer:*",),
    **{f"agent-{number}": ("agent", "provider:agent") for number in (1, 2, 3)},
    **{f"elector-{number}": ("elector",) for number in (1, 2, 3)},
    "provider": ("provider:*",),
}
KEYS_REGENERATED_ON_RESTORE = ("admin", "provider")
"""Names the keys that are newly generated when a cluster is restored from the state of an earlier cluster."""


@dataclass(frozen=True, slots=True)
class Plan:
    """Describes the cluster that `swoosh init` creates.

    Node i, counting from 1, serves callers on port ``base_port`` + i, and serves the other nodes on a port that is 100
    higher. If ``at`` gives the address of each node, the nodes use those addresses instead, and listen on all their
    interfaces.
    """

    nodes: int
    host: str = "127.0.0.1"
    base_port: int = 8100
    at: tuple[Address, ...] = ()
    settings: Mapping[str, Any] = field(default_factory=dict)
    insecure: bool = False
    replaces: str = ""
    """Holds the URL of the running WHOOSH that the new cluster will replace.

    That WHOOSH keeps serving its callers at first.
    """
    people: Mapping[str, tuple[str, ...]] = field(default_factory=lambda: KEY_ROLES)
    """Maps the name of each person or program that gets a signing key to the roles of that key."""
    readers: str = "keys"
    """Is written as `http.readers`, so that a restored cluster is closed under an older statechart too."""

    def compute_node_addresses(self) -> dict[str, tuple[Address, Address]]:
        """Map each node's id to the HTTP address and the peer address at which others reach it."""
        numbers = range(1, self.nodes + 1)
        places = self.at or tuple((self.host, self.base_port + number) for number in numbers)
        return {
            f"node-{number}": ((host, port), (host, port + PEER_PORT_OFFSET))
            for number, (host, port) in zip(numbers, places, strict=True)
        }

    def get_listen_address(self, address: Address) -> Address:
        """Return the address on which a node must listen so that others can reach it at ``address``."""
        return ("", address[1]) if self.at else address


def create(
    directory: Path, plan: Plan, clock: Clock, entropy: Entropy, source: StateLoader | None = None
) -> dict[str, Any]:
    """Create all files of a cluster in ``directory``, and return the content of ``cluster.json``.

    If ``source`` is given, the cluster starts with the earlier state that ``source`` loads.

    After an error, the files written so far are deleted.

    Raises:
        FileExistsError: The directory is not empty.
        OSError: A file cannot be written.
        CorruptDataError: The state cannot be restored.
    """
    with fill_new_directory(directory):
        return _write_cluster_files(directory, plan, clock, entropy, source).to_document()


def _write_cluster_files(
    directory: Path, plan: Plan, clock: Clock, entropy: Entropy, source: StateLoader | None
) -> ClusterSummary:
    chart = config.packaged_chart()
    addresses = plan.compute_node_addresses()
    earlier = None if source is None else source(directory / "restoring", chart)
    node_keys = {node: Key.generate() for node in addresses}
    keys = {name: Key.generate() for name in (plan.people if earlier is None else KEYS_REGENERATED_ON_RESTORE)}
    identities = (GenesisIdentity(name, key.principal, plan.people[name]) for name, key in keys.items())
    options = GenesisOptions(plan.settings, plan.insecure, plan.replaces)
    genesis = build_genesis(node_keys, identities, options, earlier or chart, clock, entropy)
    cluster_id = genesis_document.cluster_id(genesis)
    write_new_file(directory / GENESIS_FILE_NAME, genesis_document.encode(genesis))
    write_new_file(directory / LICENSE_FILE_NAME, sign_license(keys["provider"], cluster_id, clock))
    (directory / "keys").mkdir(mode=0o700)
    for name, key in keys.items():
        write_private_file(directory / "keys" / f"{name}.pem", key.pem())
    _write_node_directories(directory, cluster_id, plan, node_keys, clock)
    homes = [config.load_config(directory / node / CONFIG_FILE_NAME, {}) for node in addresses]
    if earlier is None:
        for settings in homes:
            store_files.create_store(settings, genesis, chart, entropy)
    else:
        restore.create_restored_stores(homes, earlier, genesis, chart, entropy, clock.wall_us())
    rows = (build_node_row(NodeLocation(node, *both), f"{node}/{CONFIG_FILE_NAME}") for node, both in addresses.items())
    summary = ClusterSummary(cluster_id, tuple(rows), None if earlier is None else describe_origin(earlier))
    write_new_file(directory / NODE_LIST_FILE_NAME, summary.encode())
    return summary


def _write_node_directories(
    directory: Path, cluster_id: str, plan: Plan, node_keys: Mapping[str, Key], clock: Clock
) -> None:
    addresses = plan.compute_node_addresses()
    authority = create_authority(cluster_id, clock)
    certificates.write_authority_files(directory, authority)
    members = {node: peer for node, (_, peer) in addresses.items()}
    identity, offline = secret_files.generate_age_identity()
    write_private_file(directory / OFFLINE_KEY_FILE, identity)
    for node, (http, peer) in addresses.items():
        home = directory / node
        home.mkdir(mode=0o700)
        write_node_keys(home, PeerName(node, cluster_id), node_keys[node], authority, [offline], clock)
        text = config.render_config_file(
            node=node,
            cluster_id=cluster_id,
            http=plan.get_listen_address(http),
            peer=plan.get_listen_address(peer),
            members=members,
            insecure=plan.insecure,
            replaces=plan.replaces,
            readers=plan.readers,
        )
        write_new_file(home / CONFIG_FILE_NAME, text.encode())
