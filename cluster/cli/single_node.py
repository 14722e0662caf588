"""A cluster of one node, configured only by the variables of v1.0.0: what `swoosh serve` runs without a configuration
file.

    SWOOSH_WAL_DIR/group-of-one/          the result of `swoosh init --nodes 1`: one node and its store, keys, a license
    SWOOSH_WAL_DIR/group-of-one.making/   the same while the first start creates it
    SWOOSH_SNAPSHOT_DIR/                  its snapshots, and `group-of-one.id`, the cluster they belong to

It is created once, at the first start, when both directories are empty. A lost store is never created again: if
anything else is found there, the node does not start, and leaves it untouched. The directory gets its final name in one
step, so an interrupted first start leaves nothing in use.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from cluster import config
from cluster.cli.init import WINDOWS, Plan, create, window_settings
from cluster.config import Address, Config, SingleNode
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy
from cluster.storage.kv import sync_directory, sync_file

HOME = "group-of-one"
MAKING = "group-of-one.making"
MARK = "group-of-one.id"
_NODE = "node-1"
_OF_THE_DISK = frozenset({"lost+found"})


class NotMade(Exception):
    """The node does not exist here, but it may have existed before. The text says what was found."""


class _OfOne(Plan):
    """The peer port can be any free one, since there are no other members."""

    def addresses(self) -> dict[str, tuple[Address, Address]]:
        return {node: (http, (http[0], 0)) for node, (http, _) in super().addresses().items()}


def settings(clock: Clock, entropy: Entropy) -> Config:
    """The configuration of the single node. At the first start, the node is created.

    Raises:
        Misconfigured: variables are missing or not valid.
        NotMade: the node does not exist but other files do, or it cannot be written.
    """
    asked = config.single_node()
    home = asked.data / HOME
    try:
        made_now = not home.exists()
        if made_now:
            _check_first_start(asked)
            _make(asked, clock, entropy)
        found = config.load_single_node(home / _NODE / "swoosh.toml", asked)
        _mark(asked, found.cluster_id)
    except OSError as error:
        raise NotMade(f"the single node cannot be created: {error}") from None
    return replace(found, notices=(*found.notices, *_notices(asked, home, found, made_now=made_now)))


def _notices(asked: SingleNode, home: Path, found: Config, *, made_now: bool) -> Iterator[str]:
    made = "made now" if made_now else "as it was made"
    yield (
        f"a cluster of one node, {made} in {home}: its data is only on this disk; keys are in {home / 'keys'}; "
        "for three nodes, see docs/members.md#grow-a-single-node"
    )
    if asked.insecure and not found.genesis().insecure:
        yield "SWOOSH_INSECURE_SIGNERS=1 is ignored: this cluster was made without it, and takes signed proposals only"


def _check_first_start(asked: SingleNode) -> None:
    """Check that the directories contain nothing that a node may have left behind.

    Raises:
        NotMade: they do.
        OSError: a directory cannot be read.
    """
    known = {asked.data / MAKING, asked.data, asked.snapshots}
    found = [entry for place in (asked.data, asked.snapshots) for entry in _entries(place)]
    strange = [entry for entry in found if entry not in known and entry.name not in _OF_THE_DISK]
    if strange:
        raise NotMade(
            f"{asked.data / HOME} is not there, but {strange[0]} is. If a node ran here, its store is lost: bring the "
            "volume back, or keep what is left and give two empty directories. If this is the directory of a node that "
            "swoosh init made, give its --config"
        )


def _entries(directory: Path) -> list[Path]:
    return sorted(directory.iterdir()) if directory.exists() else []


def _make(asked: SingleNode, clock: Clock, entropy: Entropy) -> None:
    """Create the node as `swoosh init --nodes 1` does."""
    making = asked.data / MAKING
    if making.exists():  # left by an interrupted first start, and never used
        shutil.rmtree(making)
    plan = _OfOne(1, base_port=asked.listen[1] - 1, settings=window_settings(WINDOWS), insecure=asked.insecure)
    create(making, plan, clock, entropy)
    making.rename(asked.data / HOME)
    sync_directory(asked.data)


def _mark(asked: SingleNode, cluster_id: str) -> None:
    """Write the cluster id next to the snapshots. If the data directory is ever empty at a start, this file shows that
    a store was lost.
    """
    mark = asked.snapshots / MARK
    if not mark.exists():
        asked.snapshots.mkdir(parents=True, exist_ok=True)
        mark.write_text(cluster_id + "\n", encoding="utf-8")
        sync_file(mark)
        sync_directory(asked.snapshots)
