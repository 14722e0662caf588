"""Sets up the one-node cluster that `swoosh serve` runs without a configuration file, from the environment variables of
v1.0.0.

* ``SWOOSH_WAL_DIR/group-of-one/`` holds the result of `swoosh init --nodes 1`: one node, its store, keys and a license.
* ``SWOOSH_WAL_DIR/group-of-one.making/`` holds those files while the first start creates them.
* ``SWOOSH_SNAPSHOT_DIR/`` holds the node's snapshots, and `group-of-one.id`, which names their cluster.

The node is created once, at the first start, when both directories are empty. A lost store is never created again: if
the directories contain other files, the node does not start, and leaves those files untouched. The node's directory
gets its final name atomically, so an interrupted first start leaves no half-made node in use.
"""

import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from cluster import config
from cluster.cli.common.window_option import DEFAULT_WINDOWS, parse_window_settings
from cluster.config import Address, NodeConfig, SingleNodeOptions
from cluster.directory.per_node_creation import Plan, create
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from cluster.runtime.randomness import Entropy
from cluster.storage.kv import sync_directory, sync_file

CLUSTER_FOLDER_NAME = "group-of-one"
DRAFT_FOLDER_NAME = "group-of-one.making"
CLUSTER_ID_FILE_NAME = "group-of-one.id"
_NODE_NAME = "node-1"
_IGNORED_DIRECTORY_ENTRIES = frozenset({"lost+found"})


class SingleNodeNotCreated(Exception):
    """Signals that `swoosh serve` could not create its single node.

    The node's directories hold other files, or cannot be written. The message says what was found.
    """


class _SingleNodePlan(Plan):
    """Describes how to create a one-node cluster.

    The node's peer port can be any free port, since there are no other members.
    """

    def compute_node_addresses(self) -> dict[str, tuple[Address, Address]]:
        return {node: (http, (http[0], 0)) for node, (http, _) in super().compute_node_addresses().items()}


def load_or_create_single_node_config(clock: Clock, entropy: Entropy) -> NodeConfig:
    """Return the configuration of the single node, creating the node at the first start.

    Raises:
        Misconfigured: Variables are missing or not valid.
        SingleNodeNotCreated: The node does not exist but other files do, or it cannot be written.
    """
    asked = config.read_single_node_options()
    home = asked.data / CLUSTER_FOLDER_NAME
    try:
        made_now = not exists(home)
        if made_now:
            _require_empty_directories(asked)
            _create_single_node(asked, clock, entropy)
        found = load_existing_config(asked)
        _write_cluster_id_file(asked, found.cluster_id)
    except OSError as error:
        raise SingleNodeNotCreated(f"the single node cannot be created: {error}") from None
    return replace(found, notices=(*found.notices, *_iter_startup_notices(asked, home, found, made_now=made_now)))


def load_existing_config(asked: SingleNodeOptions) -> NodeConfig:
    """Return the configuration of a single node that was created earlier. Raise Misconfigured."""
    return config.load_single_node_config(asked.data / CLUSTER_FOLDER_NAME / _NODE_NAME / "swoosh.toml", asked)


def _iter_startup_notices(asked: SingleNodeOptions, home: Path, found: NodeConfig, *, made_now: bool) -> Iterator[str]:
    made = "made now" if made_now else "as it was made"
    yield (
        f"a cluster of one node, {made} in {home}: its data is only on this disk; keys are in {home / 'keys'}; "
        "for three nodes, see docs/operations.md#grow-a-single-node"
    )
    if asked.insecure and not found.load_genesis().insecure:
        yield "SWOOSH_INSECURE_SIGNERS=1 is ignored: this cluster was made without it, and takes signed proposals only"


def _require_empty_directories(asked: SingleNodeOptions) -> None:
    """Check that the data and snapshot directories contain no file that an earlier node may have left behind.

    Raises:
        SingleNodeNotCreated: A directory contains such a file.
        OSError: A directory cannot be read.
    """
    known = {asked.data / DRAFT_FOLDER_NAME, asked.data, asked.snapshots}
    found = [entry for place in (asked.data, asked.snapshots) for entry in _list_directory_entries(place)]
    strange = [entry for entry in found if entry not in known and entry.name not in _IGNORED_DIRECTORY_ENTRIES]
    if strange:
        raise SingleNodeNotCreated(
            f"{asked.data / CLUSTER_FOLDER_NAME} is not there, but {strange[0]} is. If a node ran here, "
            "its store is lost: bring the "
            "volume back, or keep what is left and give two empty directories. If this is the directory of a node that "
            "swoosh init made, give its --config"
        )


def _list_directory_entries(directory: Path) -> list[Path]:
    return sorted(directory.iterdir()) if exists(directory) else []


def _create_single_node(asked: SingleNodeOptions, clock: Clock, entropy: Entropy) -> None:
    """Create the node as `swoosh init --nodes 1` does."""
    making = asked.data / DRAFT_FOLDER_NAME
    if exists(making):  # left by an interrupted first start, and never used
        shutil.rmtree(making)
    plan = _SingleNodePlan(
        1,
        base_port=asked.listen[1] - 1,
        settings=parse_window_settings(DEFAULT_WINDOWS),
        insecure=asked.insecure,
        readers="",
    )
    create(making, plan, clock, entropy)
    making.rename(asked.data / CLUSTER_FOLDER_NAME)
    sync_directory(asked.data)


def _write_cluster_id_file(asked: SingleNodeOptions, cluster_id: str) -> None:
    """Write ``cluster_id`` to a file in the snapshot directory, unless that file exists.

    If the data directory is empty at a later start, the file shows that a store was lost.
    """
    mark = asked.snapshots / CLUSTER_ID_FILE_NAME
    if not exists(mark):
        asked.snapshots.mkdir(parents=True, exist_ok=True)
        mark.write_text(cluster_id + "\n", encoding="utf-8")
        sync_file(mark)
        sync_directory(asked.snapshots)
