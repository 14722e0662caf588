"""Lets a command use the board of a repository whose `swoosh up` is stopped.

Reads of boards, states and records are answered from the nodes' store. For anything else, the command starts a process
that runs the nodes temporarily, and shares that process with other commands.
``cluster.agents.local.temporary_nodes`` describes the process.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import TYPE_CHECKING

from cluster.cli.common.messages import print_message
from cluster.local_cluster.connecting import OwnNodesTransport, are_own_nodes_stopped, read_temporary_node_endpoints
from cluster.local_cluster.files import get_commands_lock_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.children import PACKAGE_ROOT, BlockingProcess, ChildProcess, StdioTarget, build_python_command
from cluster.runtime.clock import Clock, SystemClock
from cluster.runtime.file_locks import (
    describe_kept_lock,
    has_shared_lock,
    is_file_locked_exclusively,
    iter_lock_polls,
    try_lock_file,
    wait_for_file_lock,
)
from swoosh.client import ClientError
from swoosh.client.transport import NODE_HEADER, HttpReply, HttpTransport

if TYPE_CHECKING:
    from cluster.cli.common.stopped_cluster import StoppedCluster
    from cluster.cli.common.stored_reads import StoredReads

SLOW_START_SECONDS = 10.0
"""A command says that it waits for temporary nodes once they have not served it for this long."""


class OnDemandRepositoryNodes:
    """Starts the repository's own nodes temporarily when a command needs them and `swoosh up` is stopped.

    ``endpoints`` are the nodes' usual addresses, which the command uses. The command must call ``close`` when it is
    done.
    """

    def __init__(self, home: RepositoryHome, endpoints: Sequence[str]) -> None:
        self.home = home
        self.endpoints = endpoints
        self._lock: int | None = None
        self._process: BlockingProcess | None = None
        self._stored: tuple[StoppedCluster, StoredReads] | None = None

    @property
    def are_temporary_nodes_in_use(self) -> bool:
        """Return whether the command uses temporary nodes."""
        return self._lock is not None

    def read_from_store(self, url: str) -> bytes | None:
        """Answer a GET request without a node. Return None if the nodes are running, or must run to answer it."""
        if not self._are_nodes_unused():
            return None
        from cluster.cli.common.stopped_cluster import NodesNeeded, StoppedCluster
        from cluster.cli.common.stored_reads import StoredReads

        with suppress(NodesNeeded, OSError):
            if self._stored and self._stored[0].is_outdated:
                self._close_store()
            if self._stored is None and (lock := self._keep_nodes_from_starting()) is not None:
                try:
                    cluster = StoppedCluster(self.home.nodes_folder)
                finally:
                    os.close(lock)
                self._stored = cluster, StoredReads(cluster.store, cluster.cluster_id, cluster.node, SystemClock())
            if self._stored:
                return self._stored[1].get(url)
        return None

    def _are_nodes_unused(self) -> bool:
        home = self.home
        is_wanted = home.is_swoosh_up_running or has_shared_lock(get_commands_lock_path(home))
        return not is_wanted and are_own_nodes_stopped(home) and not read_temporary_node_endpoints(home)

    def _keep_nodes_from_starting(self) -> int | None:
        """Return the lock for which both `swoosh up` and temporary nodes wait, or None if one of them came first.

        Raises:
            ClientError: Another command keeps the lock.
        """
        path = self.home.temporary_nodes_lock_path
        for _ in iter_lock_polls():  # another command may be opening the store
            if (lock := try_lock_file(path)) is not None:
                os.ftruncate(lock, 0)  # temporary nodes that were killed have left their endpoints
                if self._are_nodes_unused():
                    return lock
                os.close(lock)
                return None
            if not self._are_nodes_unused():
                return None
        raise ClientError(f"the board of {self.home.top} cannot be opened: {describe_kept_lock(path)}")

    def _close_store(self) -> None:
        if self._stored:
            self._stored[0].close()
            self._stored = None

    def start(self) -> Sequence[str]:
        """Start the repository's nodes on temporary ports if necessary, and keep them running until ``close`` is
        called. Do nothing if `swoosh up` is running.

        Return the temporary endpoints, or an empty sequence if they are not known yet or `swoosh up` is running.

        Raises:
            ClientError: The nodes have failed.
        """
        self._close_store()
        if self.home.is_swoosh_up_running:
            return ()
        if self._lock is None:
            self._lock = wait_for_file_lock(get_commands_lock_path(self.home), shared=True)
        if self._process and self._process.poll() is not None:
            ended = self._process
            self._process = None
            why = ended.communicate()[1].decode(errors="replace").strip()
            if not are_own_nodes_stopped(self.home):  # a person has started a node meanwhile, which has the store
                return ()
            if why and ended.returncode:
                raise ClientError(f"the board of {self.home.top} cannot be opened: {why}")
        if not self._process and (lock := try_lock_file(self.home.temporary_nodes_lock_path)) is not None:
            try:
                os.ftruncate(lock, 0)
                self._process = ChildProcess(
                    build_python_command("cluster.cli.agents.local_server", self.home.top, self.home.folder, str(lock)),
                    folder=PACKAGE_ROOT,  # it may outlive this command, so it must not keep the user's folder in use
                    stderr=StdioTarget.PIPE,
                    pass_fds=[lock],
                ).start_without_event_loop()
            finally:
                os.close(lock)
        return read_temporary_node_endpoints(self.home)

    def close(self) -> None:
        """Stop using the temporary nodes.

        If no other command uses them, wait until they have exited, so that the repository's folder can then be copied
        or moved.
        """
        self._close_store()
        if self._lock is None:
            return
        os.close(self._lock)
        self._lock = None
        path = self.home.temporary_nodes_lock_path
        for _ in iter_lock_polls():
            if not is_file_locked_exclusively(path):
                break
            if has_shared_lock(get_commands_lock_path(self.home)):
                return
        else:
            print_message(f"The repository's temporary nodes have not ended: {describe_kept_lock(path)}.")
            return
        if self._process:
            self._process.communicate()
            self._process = None


class AutoStartingNodesTransport(OwnNodesTransport):
    """Sends a command's requests to the repository's own nodes, or serves them otherwise if those are stopped.

    Once the transport has reached the nodes of a running `swoosh up`, it never starts nodes. Otherwise a long-running
    command such as `swoosh log --follow` would undo `swoosh stop`.
    """

    def __init__(self, nodes: OnDemandRepositoryNodes, clock: Clock, *, may_start: bool) -> None:
        super().__init__(nodes.home, nodes.endpoints, HttpTransport())
        self._nodes = nodes
        self._may_start = may_start
        self._clock = clock
        self._notice_at: float | None = clock.monotonic() + SLOW_START_SECONDS
        """When the user is told of the wait. It is None once they were told, or the nodes have served a request."""

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        if method == "GET" and self._may_start and (stored := self._nodes.read_from_store(url)) is not None:
            return HttpReply(200, {"content-type": "application/json", NODE_HEADER: ""}, stored)
        self._tell_if_start_is_slow()
        reply = await super().request(method, url, headers=headers, body=body, timeout=timeout)
        if reply.status != HTTPStatus.SERVICE_UNAVAILABLE:
            self._notice_at = None
        return reply

    def _tell_if_start_is_slow(self) -> None:
        if self._notice_at is None:
            return
        if not self._nodes.are_temporary_nodes_in_use:
            self._notice_at = self._clock.monotonic() + SLOW_START_SECONDS
        elif self._clock.monotonic() >= self._notice_at:
            self._notice_at = None
            print_message(f"Waiting for the repository's nodes to start. Their logs are in {self._home.nodes_folder}.")

    def endpoints(self) -> Sequence[str]:
        if usual := super().endpoints():
            self._may_start = False
            self._nodes.close()  # or it would keep the temporary nodes of later commands running
        return self._nodes.start() if self._may_start else usual
