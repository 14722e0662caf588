"""Connects to a repository's own cluster, and never to another program that listens at the recorded address.

While a repository's nodes are stopped, another cluster may use their ports. If that cluster belongs to the original of
a copied folder, it even accepts the same keys. So a request is sent only while a lock file in this repository shows
that its nodes are running, and it goes to the address that they have at that moment.
"""

import os
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

from cluster.local_cluster.copies import raise_if_copy_uses_original_cluster
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.file_locks import is_file_locked_exclusively
from cluster.runtime.paths import exists
from swoosh.client import Client, Key, Policy
from swoosh.client.transport import HttpReply, HttpTransport, RequestNotSent, Transport

RUNNING_LOCK_FILE = "running.lock"
"""Names the file in the nodes' folder that is locked while the nodes are running."""


def open_repository_client(home: RepositoryHome, key: Key | None, policy: Policy | None = None) -> Client:
    """Return a client of the repository's cluster. The caller must close it. Without a key, it can only read.

    Raises:
        OSError, ValueError: the repository belongs to no cluster, or its files cannot be read.
        CopiedRepositoryError: the repository is a copy, and must not use the cluster of its original.
    """
    raise_if_copy_uses_original_cluster(home)
    membership = home.read_membership()
    if not exists(home.nodes_folder):
        return membership.open_client(key, policy)
    return Client(
        membership.endpoints,
        key=key,
        token=membership.load_credential(),
        policy=policy,
        transport=OwnNodesTransport(home, membership.endpoints, HttpTransport()),
    )


def are_own_nodes_stopped(home: RepositoryHome) -> bool:
    """Return whether the repository has its own nodes, and they are not serving at the recorded address."""
    if not exists(home.nodes_folder):
        return False
    # Temporary nodes may start or end at any time, so their file is read both before and after the locks.
    was_temporary = _read_endpoints_file(home)
    # These locks show nodes that a person or version 0.7 has started.
    stores = home.nodes_folder.glob("*/store*/LOCK")
    has_node = is_file_locked_exclusively(home.nodes_folder / RUNNING_LOCK_FILE) or any(map(_is_store_locked, stores))
    return not has_node or bool(was_temporary or _read_endpoints_file(home))


def read_temporary_node_endpoints(home: RepositoryHome) -> Sequence[str]:
    """Return the addresses of the temporary nodes, which run only to serve a few commands while `swoosh up` is stopped.

    Return an empty sequence if no temporary nodes are running.

    See ``cluster.agents.local.temporary_nodes``.
    """
    return _read_endpoints_file(home) if is_file_locked_exclusively(home.temporary_nodes_lock_path) else ()


def _read_endpoints_file(home: RepositoryHome) -> list[str]:
    return home.temporary_nodes_lock_path.read_text().split() if exists(home.temporary_nodes_lock_path) else []


def _is_store_locked(path: Path) -> bool:
    """Return whether another process holds RocksDB's lock file.

    The lock is only tested and never taken, so this cannot keep a node from starting.
    """
    with path.open("rb") as file:
        try:
            os.lockf(file.fileno(), os.F_TEST, 0)
        except BlockingIOError, PermissionError:
            return True
    return False


class OwnNodesTransport:
    """Is an HTTP transport that sends each request to the current address of the repository's own nodes.

    ``endpoints`` are the addresses that the client uses in its URLs, which may be outdated.
    """

    def __init__(self, home: RepositoryHome, endpoints: Sequence[str], inner: Transport) -> None:
        self._home = home
        self._client_endpoints = endpoints
        self._inner = inner

    def endpoints(self) -> Sequence[str]:
        """Return the current addresses of the repository's nodes, or an empty sequence while the nodes are stopped."""
        return () if are_own_nodes_stopped(self._home) else self._home.read_membership().endpoints

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        url = self._redirect_to_current_endpoint(url)
        return await self._inner.request(method, url, headers=headers, body=body, timeout=timeout)

    def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        url = self._redirect_to_current_endpoint(url)
        return self._inner.lines(url, headers=headers, idle=idle)

    async def close(self) -> None:
        await self._inner.close()

    def _redirect_to_current_endpoint(self, url: str) -> str:
        try:
            endpoints = self.endpoints()
        except (OSError, ValueError) as error:  # the folder was moved or deleted meanwhile
            raise RequestNotSent(str(error)) from None
        if not endpoints:
            raise RequestNotSent(f"the nodes of {self._home.top} are not running; `swoosh up` starts them")
        for number, endpoint in enumerate(self._client_endpoints):
            if url.startswith(f"{endpoint}/"):
                url = endpoints[number % len(endpoints)] + url.removeprefix(endpoint)
                break
        return url
