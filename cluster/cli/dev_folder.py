"""The files of the cluster that `swoosh dev` runs: what `swoosh init` makes, and three additions.

keys/person.pem       the user's key, which has the roles of admin, operator, policy and proposer
<node>/swoosh.toml    also opens WHOOSH's routes to callers without a token
made-by-swoosh-dev    tells this folder from all others, which `swoosh dev` never changes
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

from cluster.agents.connecting import RUNNING_LOCK
from cluster.agents.local.node_ports import FIRST_PORT, free_base_port, ports_of, write_ports
from cluster.agents.names import is_locked
from cluster.cli.init import KEY_ROLES, WINDOWS, Plan, create, renew_license, window_settings
from cluster.cli.local_cluster import PEOPLE, LocalServer
from cluster.network.node_list import SUMMARY, NodeList
from cluster.runtime.clock import Clock
from cluster.runtime.durable import sync_tree
from cluster.runtime.randomness import SystemEntropy

NODES = 3
MARK = "made-by-swoosh-dev"
_DRAFT = ".swoosh-dev.draft"
_SETTINGS = {**window_settings(WINDOWS), "council_review": "optional"}
_ROLES = {**KEY_ROLES, "person": PEOPLE["person"]}
_OPEN_ROUTES = """
# Every program on this machine may call WHOOSH's routes without a token. Never use this in production.
[whoosh]
anonymous = ["agent", "developer", "service"]
rate_per_minute = 0
agents = ["127.0.0.1:*", "localhost:*", "[::1]:*"]
"""


def users_key(folder: Path) -> Path:
    """Return the file of the key with which the user's commands sign."""
    return folder / "keys" / "person.pem"


def helpers_key(folder: Path) -> Path:
    """Return the file of the helper's key. It is no operator's, so the helper cannot decide a review alone."""
    return folder / "keys" / "proposer.pem"


def folder_of(key: Path) -> Path:
    """Return the folder that has this key."""
    return key.parents[1]


def prepare(folder: Path, port: int | None, clock: Clock, say: Callable[[str], None]) -> None:
    """Make a cluster in a new or empty folder, or get the one in it ready to start. ``port`` is that of node 1.

    Raises:
        OSError: a port is in use, or the folder holds something else, is in use, or cannot be written.
        ValueError: a file of the cluster is damaged.
    """
    if (folder / MARK).exists():
        _reopen(folder, port, clock)
        return
    if others := sorted(entry.name for entry in _entries(folder) if entry.name not in (_DRAFT, "lost+found")):
        raise FileExistsError(
            f"{folder} holds something else than a cluster of `swoosh dev`, such as {others[0]}. Nothing was changed; "
            "name a new or empty folder with --data"
        )
    base_port = free_base_port(port, NODES, LocalServer())
    if port is None and base_port != FIRST_PORT:
        say(f"Another program uses one of the usual ports, so node-1 has port {base_port + 1}, not {FIRST_PORT + 1}.")
    _make(folder, base_port, clock)


def _entries(folder: Path) -> list[Path]:
    return list(folder.iterdir()) if folder.exists() else []


def _make(folder: Path, base_port: int, clock: Clock) -> None:
    """Make the files in a subfolder first, so that the next start can tell what an interrupted one has left."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = folder / _DRAFT
    shutil.rmtree(draft, ignore_errors=True)
    plan = Plan(NODES, base_port=base_port, settings=_SETTINGS, people=_ROLES)
    create(draft, plan, clock, SystemEntropy())
    for node in NodeList.read(draft / SUMMARY).nodes:
        node.config.write_text(node.config.read_text() + _OPEN_ROUTES)
    for entry in _entries(draft):
        entry.rename(folder / entry.name)
    draft.rmdir()
    (folder / MARK).write_text("`swoosh dev --data THIS-FOLDER` starts this cluster again.\n")
    sync_tree(folder)


def _reopen(folder: Path, port: int | None, clock: Clock) -> None:
    """The cluster keeps its ports unless the user names another, since programs may know them."""
    if is_locked(folder / RUNNING_LOCK):
        raise OSError(f"another `swoosh dev` is using {folder}; stop it, or name another folder with --data")
    server, earlier = LocalServer(), ports_of(folder)
    base_port = free_base_port(port or earlier[0], len(earlier) // 2, server)
    if base_port + 1 != earlier[0]:
        write_ports(folder, server.ports(base_port, len(earlier) // 2))
    renew_license(folder, NodeList.read(folder / SUMMARY).cluster_id, clock)
