"""Chooses the ports of the nodes that run on this machine, and writes them into the nodes' files.

A list of ports has two entries for each node: the port for callers, and then the port for the other nodes.
"""

import errno
import json
import re
import socket
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from cluster.local_cluster.home import RepositoryHome, get_user_cache_folder
from cluster.network.node_list import NODE_LIST_FILE_NAME, NodeList
from cluster.network.ports import is_port_in_use
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists, is_symlink
from swoosh import canonical

FIRST_PORT = 8100
PORTS_APART = 10
LAST_PORT = 9100


class PortLayout(Protocol):
    """Says which ports a new cluster would use."""

    def list_cluster_ports(self, base_port: int, nodes: int) -> list[int]:
        """Return all ports on which a cluster with this base port and size listens."""
        ...


class PortLock:
    """Keeps other SWOOSH processes from choosing the port of a cluster's first node.

    A port looks free until the node listens on it, and while the node restarts. Without the lock, two clusters that
    start together would choose the same port, and one of them would send its requests to the other.

    The lock is a UDP socket that is bound to the same port number. So it holds across users, and ends with the process.
    """

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def try_acquire(self, port: int) -> bool:
        """Lock ``port`` instead of any earlier port. Return False if another process holds it."""
        if self._socket and self._socket.getsockname()[1] == port:
            return True
        self.close()
        lock = socket.socket(type=socket.SOCK_DGRAM)
        try:
            lock.bind(("127.0.0.1", port))
        except OSError as error:
            lock.close()
            return error.errno != errno.EADDRINUSE  # the node reports any other error, such as a privileged port
        self._socket = lock
        return True

    def close(self) -> None:
        """Release the lock."""
        if self._socket:
            self._socket.close()
            self._socket = None


def choose_base_port(
    home: RepositoryHome,
    wanted: int | None,
    nodes: int,
    layout: PortLayout,
    lock: PortLock,
    avoid: Collection[int] = (),
) -> int:
    """Choose the port just below the first node's port, and lock the first node's port.

    Unless the user has named a port, two repositories never get the same one, even if only one of them is running.

    Raises:
        OSError: no port is free.
    """

    def is_ours(base_port: int) -> bool:
        return {*layout.list_cluster_ports(base_port, nodes)}.isdisjoint(avoid) and reserve_base_port(home, base_port)

    return find_free_base_port(wanted, nodes, layout, lock, is_ours)


def find_free_base_port(
    wanted: int | None, nodes: int, layout: PortLayout, lock: PortLock, may_use: Callable[[int], bool] = lambda _: True
) -> int:
    """Return a free base port, which is the port just below the first node's port, and lock the first node's port.

    If the user has named the port ``wanted``, return the port below it. Otherwise return the first usual base port that
    ``may_use`` accepts.

    Raises:
        OSError: another program uses one of the cluster's ports.
    """
    used: list[int] = []
    for base_port in [wanted - 1] if wanted else range(FIRST_PORT, LAST_PORT, PORTS_APART):
        ports = layout.list_cluster_ports(base_port, nodes)
        used = find_ports_in_use(ports)
        if used or not (wanted or may_use(base_port)):
            continue
        if lock.try_acquire(ports[0]):
            return base_port
        used = [ports[0]]
    why = f"another program uses port {used[0]}" if used else "other repositories have all usual ports"
    raise OSError(f"{why}; choose another one with --port. Each node also needs the port that is 100 higher")


def find_ports_in_use(ports: Sequence[int]) -> list[int]:
    """Return those of the ports on which a program is listening."""
    return [port for port in ports if is_port_in_use(("127.0.0.1", port))]


def reserve_base_port(home: RepositoryHome, base_port: int) -> bool:
    """Reserve ``base_port`` for the repository, and release any base port that the repository reserved earlier.

    Return whether the repository now holds the reservation, which is False if another repository has reserved the port.
    """
    link = get_user_cache_folder() / "ports" / str(base_port)
    link.parent.mkdir(parents=True, exist_ok=True)
    if is_symlink(link) and not exists(link / home.up_lock_path.name):  # its repository is gone
        link.unlink(missing_ok=True)
    for earlier in link.parent.iterdir():
        if earlier != link and earlier.resolve() == home.folder.resolve():
            earlier.unlink()
    with suppress(FileExistsError):
        link.symlink_to(home.folder)
    return link.readlink() == home.folder


def read_node_ports(folder: Path) -> list[int]:
    """Return the ports of the nodes in this folder."""
    nodes = NodeList.read(folder / NODE_LIST_FILE_NAME).nodes
    return [int(address.rpartition(":")[2]) for node in nodes for address in (node.http, node.peer)]


def write_node_ports(folder: Path, ports: Sequence[int], prefix: str = "") -> Path:
    """Write these ports into the files of the nodes in this folder, and keep their other settings.

    Return the file that lists the nodes.

    With a ``prefix``, leave the files unchanged, and write the ports into copies with that prefix.

    Raises:
        ValueError: an address is written in a form that cannot be changed here.
    """
    summary = json.loads((folder / NODE_LIST_FILE_NAME).read_bytes())
    members = {("members", node["id"]): port for node, port in zip(summary["nodes"], ports[1::2], strict=True)}
    for node, http, peer in zip(summary["nodes"], ports[::2], ports[1::2], strict=True):
        config = Path(node["config"])
        text = (folder / config).read_bytes()
        for (table, key), port in {("http", "listen"): http, ("peer", "listen"): peer, **members}.items():
            text = _replace_port_in_toml(text, table, key, port)
            if b":%d" % port not in text:
                raise ValueError(f'{folder / config}: write {table}.{key} as `{key} = "HOST:PORT"` below `[{table}]`')
        node["config"] = str(config.with_name(prefix + config.name))
        node |= {way: f"{node[way].rpartition(':')[0]}:{port}" for way, port in (("http", http), ("peer", peer))}
        _write_if_changed(folder / node["config"], text)
    _write_if_changed(folder / (prefix + NODE_LIST_FILE_NAME), canonical.encode(summary))
    return folder / (prefix + NODE_LIST_FILE_NAME)


def _replace_port_in_toml(toml: bytes, table: str, key: str, port: int) -> bytes:
    """Replace the port in the address that ``key`` has in ``table`` of a TOML file.

    The rest of the file stays byte for byte, since the user may have added settings and comments.
    """
    up_to_port = rf"""^(\[{table}\].*\n(?:(?!\[).*\n)*?[ \t]*{re.escape(key)} *= *["'][^"']*:)\d+"""
    return re.sub(up_to_port.encode(), rb"\g<1>%d" % port, toml, count=1, flags=re.MULTILINE)


def _write_if_changed(path: Path, data: bytes) -> None:
    if not exists(path) or path.read_bytes() != data:
        with replace_file_atomically(path) as draft:
            draft.write_bytes(data)
