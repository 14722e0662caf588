"""Creates the files of the cluster that `swoosh dev` runs. They are the files of `swoosh init`, with these additions:

* ``keys/person.pem`` is the user's key, which has the roles admin, operator, policy and proposer.
* ``<node>/swoosh.toml`` also opens WHOOSH's routes to callers without a token.
* ``<node>/roles.yaml`` has the default council roles, for requests that name no roles.
* ``made-by-swoosh-dev`` marks the folder. `swoosh dev` never changes a non-empty folder without this marker.
"""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

from cluster.agents.councils.roles import DEFAULT_ROLES
from cluster.cli.agents.local_server import PEOPLE, LocalServer
from cluster.cli.common.window_option import DEFAULT_WINDOWS, parse_window_settings
from cluster.directory.licenses import renew_license
from cluster.directory.per_node_creation import KEY_ROLES, Plan, create
from cluster.local_cluster.connecting import RUNNING_LOCK_FILE
from cluster.local_cluster.node_ports import (
    FIRST_PORT,
    PortLock,
    find_free_base_port,
    read_node_ports,
    write_node_ports,
)
from cluster.network.node_list import NODE_LIST_FILE_NAME, NodeList
from cluster.runtime.clock import Clock
from cluster.runtime.durable import sync_tree_to_disk
from cluster.runtime.file_locks import is_file_locked_exclusively
from cluster.runtime.paths import exists
from cluster.runtime.randomness import SystemEntropy

DEV_NODE_COUNT = 3
MARKER_FILE_NAME = "made-by-swoosh-dev"
_DRAFT_FOLDER_NAME = ".swoosh-dev.draft"
_DEV_CLUSTER_SETTINGS = {
    **parse_window_settings(DEFAULT_WINDOWS),
    "council_review": "optional",
    "council_plan": "brief",
}
_DEV_KEY_ROLES = {**KEY_ROLES, "person": PEOPLE["person"]}
_OPEN_ROUTES_CONFIG = """
# Every program on this machine may call WHOOSH's routes without a token. Never use this in production.
[whoosh]
anonymous = ["agent", "developer", "service"]
rate_per_minute = 0
roles = "roles.yaml"
agents = ["127.0.0.1:*", "localhost:*", "[::1]:*"]
"""


def get_user_key_path(folder: Path) -> Path:
    """Return the file of the key with which the user's commands sign."""
    return folder / "keys" / "person.pem"


def get_helper_key_path(folder: Path) -> Path:
    """Return the path of the key that `swoosh helper` uses in the cluster of `swoosh dev`.

    The key lacks the operator role, so the helper cannot decide a council's review alone.
    """
    return folder / "keys" / "proposer.pem"


def get_cluster_folder_of_key(key: Path) -> Path:
    """Return the cluster folder that contains this key file."""
    return key.parents[1]


def prepare_cluster_folder(
    folder: Path, port: int | None, port_lock: PortLock, clock: Clock, say: Callable[[str], None]
) -> None:
    """Create a cluster in ``folder`` if the folder is new or empty, or else prepare the folder's existing cluster to
    start. ``port`` is the port of node 1. Keep ``port_lock`` open until the nodes have stopped.

    Raises:
        OSError: A port is in use, or the folder holds something else, is in use, or cannot be written.
        ValueError: A file of the cluster is damaged.
    """
    if exists(folder / MARKER_FILE_NAME):
        _prepare_existing_cluster(folder, port, port_lock, clock)
        return
    if others := sorted(
        entry.name for entry in _list_folder_entries(folder) if entry.name not in (_DRAFT_FOLDER_NAME, "lost+found")
    ):
        raise FileExistsError(
            f"{folder} holds something else than a cluster of `swoosh dev`, such as {others[0]}. Nothing was changed; "
            "name a new or empty folder with --data"
        )
    base_port = find_free_base_port(port, DEV_NODE_COUNT, LocalServer(), port_lock)
    if port is None and base_port != FIRST_PORT:
        say(f"Another program uses one of the usual ports, so node-1 has port {base_port + 1}, not {FIRST_PORT + 1}.")
    _create_cluster_files(folder, base_port, clock)


def _list_folder_entries(folder: Path) -> list[Path]:
    return list(folder.iterdir()) if exists(folder) else []


def _create_cluster_files(folder: Path, base_port: int, clock: Clock) -> None:
    """Create the files of a new cluster for `swoosh dev` in ``folder``.

    Write them to a draft subfolder first, so that the next start can recognize the leftovers of an interrupted start.
    """
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = folder / _DRAFT_FOLDER_NAME
    shutil.rmtree(draft, ignore_errors=True)
    plan = Plan(DEV_NODE_COUNT, base_port=base_port, settings=_DEV_CLUSTER_SETTINGS, people=_DEV_KEY_ROLES)
    create(draft, plan, clock, SystemEntropy())
    for node in NodeList.read(draft / NODE_LIST_FILE_NAME).nodes:
        node.config.write_text(node.config.read_text() + _OPEN_ROUTES_CONFIG)
        node.config.with_name("roles.yaml").write_text(_format_default_roles_yaml())
    for entry in _list_folder_entries(draft):
        entry.rename(folder / entry.name)
    draft.rmdir()
    (folder / MARKER_FILE_NAME).write_text("`swoosh dev --data THIS-FOLDER` starts this cluster again.\n")
    sync_tree_to_disk(folder)


def _format_default_roles_yaml() -> str:
    fields = "  {0.role}:\n    display_name: {1}\n    description: {2}\n    core: true\n"
    roles = (
        fields.format(each, *map(json.dumps, (each.display_name, each.description))) for each in DEFAULT_ROLES.required
    )
    return "".join(("roles:\n", *roles))


def _prepare_existing_cluster(folder: Path, port: int | None, port_lock: PortLock, clock: Clock) -> None:
    """Prepare the existing cluster in ``folder`` to start again.

    Keep the cluster's ports unless ``port`` names a different port for node 1, since other programs may rely on those
    ports.
    """
    if is_file_locked_exclusively(folder / RUNNING_LOCK_FILE):
        raise OSError(f"another `swoosh dev` is using {folder}; stop it, or name another folder with --data")
    server = LocalServer()
    earlier = read_node_ports(folder)
    base_port = find_free_base_port(port or earlier[0], len(earlier) // 2, server, port_lock)
    if base_port + 1 != earlier[0]:
        write_node_ports(folder, server.list_cluster_ports(base_port, len(earlier) // 2))
    renew_license(folder, NodeList.read(folder / NODE_LIST_FILE_NAME).cluster_id, clock)
