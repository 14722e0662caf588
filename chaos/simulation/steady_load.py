"""Checks that snapshots, erasures and catching up finish while the leader's disk is always busy."""

import asyncio
from collections.abc import Callable

from chaos.simulation.checks import Checks, Violation
from chaos.simulation.clients import PATIENT_CLIENTS, Clients
from chaos.simulation.cluster_state import are_cleaned_up, find_leader
from chaos.simulation.context import Context
from chaos.simulation.node import NodeHost, NodeProcess
from chaos.simulation.plan import Step

LEADER_SYNC_SECONDS = 0.06
RETURNING_SYNC_SECONDS = 1.3
CALL_INTERVAL_SECONDS = 0.025
SNAPSHOT_SECONDS = 3.0
JOB_SECONDS = 20.0
SHORT_LOG_ENTRIES = 20
"""A stopped follower soon needs a snapshot only if the log keeps at most this many entries."""
ERASED_PROJECT = "e9"

RunUntil = Callable[[Callable[[], bool], float, str], None]


class SteadyLoad:
    """Keeps a healthy cluster busy. ``run_until`` lets time pass until a condition holds, or raises Violation."""

    def __init__(
        self, context: Context, hosts: list[NodeHost], clients: Clients, checks: Checks, run_until: RunUntil
    ) -> None:
        self._context = context
        self._hosts = hosts
        self._clients = clients
        self._checks = checks
        self._run_until = run_until
        self._next_call: asyncio.Handle = context.loop.call_soon(self._keep_calling)

    def require_background_work(self, leader: NodeProcess) -> None:
        """Require each kind of background work to finish, and then end the load."""
        leader.host.get_sync_seconds = lambda: LEADER_SYNC_SECONDS
        try:
            self._wait_for_entries(leader, 10)
            self._require_snapshot(leader)
            self._require_erasure(leader)
            if len(self._hosts) > 1 and self._context.plan.keep_entries <= SHORT_LOG_ENTRIES:
                self._require_catching_up(find_leader(self._hosts) or leader)
        finally:
            self._next_call.cancel()
        for host in self._hosts:
            host.get_sync_seconds = lambda: 0.0
        self._run_until(lambda: not self._clients.pending_calls, 3 * JOB_SECONDS, "a call never ended")

    def _keep_calling(self) -> None:
        if leader := find_leader(self._hosts):  # forwarded calls arrive in bursts, with pauses between them
            caller = f"c{self._context.names.index(leader.name)}"
            self._clients.start_step(Step(0.0, "load", caller, with_={"project": ""}))
        self._next_call = self._context.loop.call_later(CALL_INTERVAL_SECONDS, self._keep_calling)

    def _wait_for_entries(self, process: NodeProcess, count: int) -> None:
        wanted = process.raft.applied_index + count
        self._run_until(lambda: process.raft.applied_index >= wanted, JOB_SECONDS, "no entries under load")

    def _require_snapshot(self, process: NodeProcess) -> None:
        index = process.raft.applied_index
        process.node.snapshots.request_urgent_snapshot()
        self._run_until(lambda: process.node.snapshots.verified >= index, SNAPSHOT_SECONDS, "no snapshot under load")

    def _require_erasure(self, leader: NodeProcess) -> None:
        earlier = leader.node.store.erased_at
        for action in ("plant", "erase"):
            self._clients.start_step(Step(0.0, action, PATIENT_CLIENTS[1], with_={"project": ERASED_PROJECT}))
            self._run_until(next(reversed(self._clients.pending_calls)).done, JOB_SECONDS, "a call never ended")
        self._run_until(
            lambda: are_cleaned_up(self._hosts) and all(host.kv.cleaned > earlier for host in self._hosts),
            JOB_SECONDS,
            "no cleanup after an erasure under load",
        )

    def _require_catching_up(self, leader: NodeProcess) -> None:
        follower = next(host for host in self._hosts if host is not leader.host)
        follower.switch_off()
        last = leader.raft.last_index

        def order_snapshots_until(condition: Callable[[], bool], failure_text: str) -> None:
            def order_and_check() -> bool:
                leader.node.snapshots.request_urgent_snapshot()
                return condition()

            self._run_until(order_and_check, JOB_SECONDS, failure_text)

        order_snapshots_until(lambda: leader.raft.first_index > last + 1, "no cut of the log under load")
        installs = self._checks.installs
        follower.get_sync_seconds = lambda: RETURNING_SYNC_SECONDS
        follower.switch_on()

        def has_caught_up() -> bool:
            if self._checks.installs > installs + 1:
                raise Violation("repeated download", f"{follower.name} had to install a second snapshot")
            process = follower.process
            return process is not None and process.listening and process.node.health.has_caught_up

        order_snapshots_until(has_caught_up, "no catching up under load")
        settled_at = self._context.loop.time() + 2 * RETURNING_SYNC_SECONDS
        order_snapshots_until(lambda: has_caught_up() and self._context.loop.time() > settled_at, "behind again")
