"""Connects agents to the simulated nodes, and suspends those nodes while they are idle.

Agents wait for minutes, and simulating three idle nodes for two minutes costs a second of processor time. So while
there is no request and no lease is about to expire, the nodes' machines sleep. The next request wakes them.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping

from chaos.simulation.agents.world import PROJECT, World
from chaos.simulation.cluster_state import find_leader, have_applied_same_log
from chaos.simulation.http_callers import ClientHttp
from chaos.simulation.node import NodeHost, NodeProcess
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.virtual_time import EPOCH_US
from cluster.providers.system import OutsideSystemSettings
from cluster.runtime.clock import Clock, TimerHandle
from cluster.runtime.randomness import SeededEntropy
from swoosh.client import Client, Key
from swoosh.client.transport import HttpReply
from swoosh.heartbeats import list_expired_leases
from swoosh.state import TaskState, as_project

AWAKE_SECONDS = 0.1
"""Nodes stay awake this long after a request."""
LICENSE_LIFE_MS = 86_400_000


class LicenseOnly(OutsideSystems):
    """Gives the nodes only one outside system: a license authority, whose license lasts for the whole run."""

    def build_settings(self) -> tuple[OutsideSystemSettings, ...]:
        return super().build_settings()[:1]

    def restore_license_behaviour(self) -> None:
        self.authority.update_behaviour({"status": "active", "retry_after_s": 0, "life_ms": LICENSE_LIFE_MS})


class Nodes:
    """Creates the agents' clients, and suspends and wakes the cluster's nodes."""

    def __init__(self, world: World, hosts: Mapping[str, NodeHost]) -> None:
        self._world = world
        self._hosts = hosts.values()
        self._awake_until = 0.0
        self._is_asleep = False
        self._timer: TimerHandle | None = None

    def create_client(
        self, name: str, key: Key, clock: Clock | None = None, before: Callable[[], Awaitable[None]] | None = None
    ) -> Client:
        """Return a client of the real SDK.

        ``name`` keys its random draws; ``before`` is awaited before each request.
        """
        context = self._world.context
        first = int(context.rng.draw_fraction("first node", name) * len(context.names))
        return Client(
            [f"http://{node}" for node in (*context.names[first:], *context.names[:first])],
            key=key,
            cluster_id=context.cluster_id,
            clock=clock or context.clock,
            entropy=SeededEntropy(f"{context.plan.seed}/{name}"),
            transport=_WakingHttp(self, ClientHttp(context, name, clock), before),
        )

    def keep_awake(self, seconds: float = AWAKE_SECONDS) -> None:
        """Wake the nodes, and keep them awake for at least these seconds."""
        self._awake_until = max(self._awake_until, self._world.now + seconds)
        if self._is_asleep:
            self._is_asleep = False
            processes = [host.process for host in self._hosts if host.process is not None]
            for process in processes:  # all clocks first, so that they stay equal
                process.clock.thaw()
                process.host.slept = process.clock.slept
            for process in processes:
                process.thaw()
        self._set_timer(self._awake_until - self._world.now, self._sleep_if_idle)

    def _sleep_if_idle(self) -> None:
        claims = (task for task in self._world.board.tasks.values() if task.state == TaskState.CLAIMED)
        lease_ends = min((task.expires_ms / 1e3 - EPOCH_US / 1e6 for task in claims), default=None)
        is_due = lease_ends is not None and lease_ends < self._world.now + AWAKE_SECONDS
        leader = find_leader(self._hosts)
        if is_due or leader is None or not have_applied_same_log(self._hosts) or self._is_heartbeat_overdue(leader):
            self._set_timer(AWAKE_SECONDS, self._sleep_if_idle)
            return
        self._is_asleep = True
        for host in self._hosts:
            if host.process is not None:
                host.process.freeze(asleep=True)
        if lease_ends is not None:
            self._set_timer(lease_ends - self._world.now, self.keep_awake)

    def _is_heartbeat_overdue(self, leader: NodeProcess) -> bool:
        """Return whether a pool's lease must end. After each sleep, the leader first waits a minute for heartbeats."""
        machine = leader.node.machine
        project = machine.read_outline(PROJECT) if self._world.pools else None
        if project is None:
            return False
        return bool(list_expired_leases(PROJECT, as_project(project.regions), machine.registry, self._world.now_ms))

    def _set_timer(self, seconds: float, callback: Callable[[], None]) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._world.context.clock.call_later(seconds, callback)


class _WakingHttp:
    """Wraps a client's transport, and wakes the nodes before each request."""

    def __init__(self, nodes: Nodes, http: ClientHttp, before: Callable[[], Awaitable[None]] | None) -> None:
        self._nodes = nodes
        self._http = http
        self._before = before

    async def _before_request(self) -> None:
        if self._before is not None:
            await self._before()
        self._nodes.keep_awake()

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        await self._before_request()
        return await self._http.request(method, url, headers=headers, body=body, timeout=timeout)

    async def lines(self, url: str, *, headers: Mapping[str, str], idle: float) -> AsyncIterator[bytes]:
        await self._before_request()
        async for line in self._http.lines(url, headers=headers, idle=idle):
            yield line

    async def close(self) -> None: ...
