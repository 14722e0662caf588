"""Connects to a repository's cluster, and never to whatever else listens at its recorded address.

While a repository's own nodes are stopped, another cluster may have their ports. If that is the original of a copied
folder, it even accepts the same keys. So a request is sent only while a lock in this very folder shows that its nodes
run, and it goes to the address that they have at that moment.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path

from cluster.agents.copies import refuse_copy
from cluster.agents.home import Home
from cluster.agents.names import is_held
from swoosh.client import Client, Key, Policy
from swoosh.client.transport import HttpTransport, NotSent, Reply, Transport

RUNNING_LOCK = "running.lock"
"""The file in the folder of the nodes that is held while they are run."""


def client_of(home: Home, key: Key, policy: Policy | None = None) -> Client:
    """A client of the repository's cluster. The caller must close it.

    Raises:
        OSError, ValueError: the repository belongs to no cluster, or its files cannot be read.
        IsACopy: it must not use that cluster.
    """
    refuse_copy(home)
    member = home.membership()
    if not home.nodes_folder.exists():
        return member.client(key, policy)
    return Client(member.endpoints, key=key, policy=policy, transport=OwnNodes(home, member.endpoints, HttpTransport()))


def is_stopped(home: Home) -> bool:
    """Whether the repository has nodes of its own, and they do not serve at its recorded address."""
    if not home.nodes_folder.exists():
        return False
    was_temporary = _temporary_endpoints(home)  # read before and after, since those nodes may start or end meanwhile
    stores = home.nodes_folder.glob("*/store*/LOCK")  # of nodes that a person or version 0.7 has started
    has_node = is_held(home.nodes_folder / RUNNING_LOCK) or any(map(_is_locked, stores))
    return not has_node or bool(was_temporary or _temporary_endpoints(home))


def temporary_endpoints(home: Home) -> Sequence[str]:
    """Where the nodes are, if they run only for some commands. See ``cluster.agents.local.temporary_nodes``."""
    return _temporary_endpoints(home) if is_held(home.temporary_lock) else ()


def _temporary_endpoints(home: Home) -> list[str]:
    return home.temporary_lock.read_text().split() if home.temporary_lock.exists() else []


def _is_locked(path: Path) -> bool:
    """Whether another process has RocksDB's lock. This only asks, so it keeps no node from starting."""
    with path.open("rb") as file:
        try:
            os.lockf(file.fileno(), os.F_TEST, 0)
        except (BlockingIOError, PermissionError):
            return True
    return False


class OwnNodes:
    """The transport to a repository's own nodes. The client knows them as ``endpoints``, which may be outdated."""

    def __init__(self, home: Home, endpoints: Sequence[str], inner: Transport, token: str | None = None) -> None:
        self._home, self._known, self._inner, self._token = home, endpoints, inner, token

    def endpoints(self) -> Sequence[str]:
        """Where requests go now. It is empty while the nodes are stopped."""
        return () if is_stopped(self._home) else self._home.membership().endpoints

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> Reply:
        url, headers = self._redirected(url, headers)
        return await self._inner.request(method, url, headers=headers, body=body, timeout=timeout)

    def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        url, headers = self._redirected(url, headers)
        return self._inner.lines(url, headers=headers, idle=idle)

    async def close(self) -> None:
        await self._inner.close()

    def _redirected(self, url: str, headers: Mapping[str, str]) -> tuple[str, Mapping[str, str]]:
        try:
            endpoints, token = self.endpoints(), self._token or self._home.membership().token()
        except (OSError, ValueError) as error:  # the folder was moved or deleted meanwhile
            raise NotSent(str(error)) from None
        if not endpoints:
            raise NotSent(f"the nodes of {self._home.top} are not running; `swoosh up` starts them")
        for number, known in enumerate(self._known):
            if url.startswith(f"{known}/"):
                url = endpoints[number % len(endpoints)] + url.removeprefix(known)
                break
        return url, {**headers, "Authorization": f"Bearer {token}"} if token else headers
