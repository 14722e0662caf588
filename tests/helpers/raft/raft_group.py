"""A few Raft members on the hosts, network and virtual time of the simulation, led step by step by a test.

`Cluster(seed)` runs `Raft` with a state machine that records what it applies. group.py runs whole nodes.
"""

import asyncio
import logging
import random
import struct
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import copy_context
from typing import Any, Self

from chaos.simulation import host as simulated
from chaos.simulation.keyed_random import KeyedRandom
from chaos.simulation.network import Message, Network
from chaos.simulation.process import (
    CURRENT,
    Observer,
    PeerLinks,
    Process,
    ProcessEnded,
    create_process_task,
    restart_current_process,
    stop_current_process,
)
from chaos.simulation.virtual_time import NodeClock, VirtualLoop
from cluster.raft.driver import ClusterIdentity, CommitResult, Raft, RaftTiming, Role
from cluster.raft.elections import CampaignPermission
from cluster.raft.journal import Journal, decode_journal_meta
from cluster.raft.replica import Replica
from cluster.runtime import exits
from cluster.runtime.randomness import SeededEntropy
from cluster.storage.kv import ColumnFamily, KeyValueBatch

logging.getLogger("pysyncobj").setLevel(logging.CRITICAL + 1)


APPLIED = b"applied"
REJOINED = b"rejoined "
"""Begins a body that names a node and the store that is accepted for it from here on."""
STAMP = struct.Struct(">Q")
IDENTITY = ClusterIdentity("c", "g", 1, "m", "chart", "1")
CALM = RaftTiming(election_min=500.0, election_max=600.0)
"""No election happens unless a test asks for one."""
NEVER_SECONDS = 1e6
QUICK = (0.001, 0.002)
"""A latency that lets a test count on what happens when."""


def append(term: int, *entries: tuple[bytes, int, int], after: tuple[int, int] = (1, 0), commit: int = 1) -> Message:
    """The message with which a leader sends entries (command, index, term). `after` is the index and the term of the
    one before them."""
    previous, previous_term = after
    return {
        "type": "append_entries",
        "term": term,
        "commit_index": commit,
        "prevLogIdx": previous,
        "prevLogTerm": previous_term,
        "entries": entries,
    }


class Recorder:
    """The queue of a host, the time of its entries, and its state machine: a list of bodies, kept in the store together
    with the applied index, unsynced."""

    def __init__(self, host: OurHost) -> None:
        self.host = host
        self.kv = host.kv
        self.clock = host.clock
        self.queue: deque[tuple[bytes, Callable[[CommitResult, object], None]]] = deque()
        self.roles: list[tuple[Role, int, str | None]] = []
        raw = self.kv.get(ColumnFamily.META, APPLIED)
        self.applied = int.from_bytes(raw) if raw else 0

    def has_pending_items(self) -> bool:
        return bool(self.queue)

    def build_next_entry(self, term: int, stamp: int) -> tuple[bytes, Callable[[CommitResult, object], None]] | None:
        if not self.queue:
            return None
        body, done = self.queue.popleft()
        return STAMP.pack(stamp) + body, done

    def apply(self, index: int, term: int, payload: bytes | None) -> object:
        body = b"" if payload is None else payload[STAMP.size :]
        if payload is not None:
            self.host.apply_attempts += 1
            self.host.poison(body)
        assert index == self.applied + 1, f"{index} after {self.applied}"
        batch = KeyValueBatch()
        if payload is not None:
            batch.put(ColumnFamily.HEAD, index.to_bytes(8), payload)
        batch.put(ColumnFamily.META, APPLIED, index.to_bytes(8))
        self.kv.write(batch, sync=False)
        self.applied = index
        self.host.cluster.note_applied(self.host.name, index, payload)
        if body.startswith(REJOINED):
            node, incarnation = body.decode().split()[1:]
            self.host.raft.set_accepted_stores({node: incarnation})
        return index

    def read_payload_stamp_us(self, payload: bytes) -> int:
        stamp: int = STAMP.unpack_from(payload)[0]
        return stamp

    def get_last_applied_stamp_us(self) -> int:
        newest = next(self.kv.iterate(ColumnFamily.HEAD, reverse=True), None)
        return self.read_payload_stamp_us(newest[1]) if newest else 0

    def compute_current_stamp_us(self) -> int:
        return max(self.get_last_applied_stamp_us(), self.clock.wall_us())

    def has_admin_accepted_clocks(self) -> bool:
        return False

    def has_accept_clocks_command(self) -> bool:
        return False

    def prepare(self, index: int, term: int, payload: bytes) -> None:
        """This machine needs nothing before an entry."""

    def on_role_changed(self, role: Role, term: int, leader: str | None) -> None:
        self.roles.append((role, term, leader))


class RaftProcess(Process):
    """One process of a node of ours. `start` puts it together before it returns, so a test can look at it at once."""

    def __init__(self, host: OurHost) -> None:
        super().__init__(host, host.cluster.loop, host.cluster.network, host.cluster)
        self.host = host

    def begin(self) -> None:
        self.run(self.build)
        if self.alive:
            super().begin()

    def build(self) -> None:
        """Set `raft` here and on the host."""
        host = self.host
        cluster = self.host.cluster
        journal = Journal.open(
            host.kv,
            host.witness,
            cluster_id=host.cluster_id,
            node=self.name,
            memory_entries=64,
            syncer=self.syncer,
        )
        host.machine = Recorder(host)
        self.raft = host.raft = Raft(
            me=self.name,
            members=tuple(cluster.names),
            journal=journal,
            transport=self.transport,
            machine=host.machine,
            make_queue=lambda raft: host.machine,
            log_time=host.machine,
            clock=self.clock,
            entropy=SeededEntropy(f"{cluster.seed}/{self.name}/{host.starts}"),
            timing=cluster.timing,
            identity=IDENTITY,
            applied=host.machine.applied,
        )

    async def main(self) -> None:
        await self.raft.start()


class OurHost(simulated.Host[Process]):
    """One machine of the group, and what a test may do with the node on it."""

    cluster_id = "c"
    latest: Process
    """The process that runs, or ran last."""
    raft: Raft
    machine: Recorder

    def __init__(self, cluster: Hosts[Any], name: str) -> None:
        self.cluster = cluster
        self.apply_attempts = 0
        self.poison: Callable[[bytes], None] = lambda body: None
        """Called with each body before it is applied."""
        super().__init__(name, cluster.rng)

    def new_process(self) -> Process:
        """The next process of this machine."""
        return RaftProcess(self)

    def make_process(self) -> Process:
        self.latest = self.new_process()
        return self.latest

    def initialize_store(self, incarnation: bytes, *, rejoining: bool) -> None:
        Journal.create(
            self.kv,
            self.witness,
            cluster_id=self.cluster_id,
            node=self.name,
            incarnation=incarnation,
            rejoining=rejoining,
        )

    @property
    def alive(self) -> bool:
        return self.process is not None

    @property
    def clock(self) -> NodeClock:
        return self.latest.clock

    @property
    def transport(self) -> PeerLinks:
        return self.latest.transport

    @property
    def journal(self) -> Journal:
        return self.raft._journal

    @property
    def links(self) -> set[str]:
        """The nodes that this one has a link to."""
        return {name for name in self.cluster.names if self.cluster.network.is_up(self.name, name)}

    def run(self, callback: Callable[[], Any]) -> None:
        """Call code of the node. A frozen one runs it when it wakes."""
        self.latest.run_when_awake(callback)

    def check_durable(self, message: Message) -> None:
        """Called with every message that leaves: what it promises must be on the disk of this machine."""
        disk = self.kv.durable_tables
        if message["type"] == "next_node_idx" and message["success"]:
            on_disk = int.from_bytes(disk.get_last_key(ColumnFamily.LOG) or b"\1")
            assert message["next_node_idx"] - 1 <= on_disk, "an acknowledgement left before its entry was durable"
        if message["type"] in ("request_vote", "response_vote"):
            meta = decode_journal_meta(disk.get(ColumnFamily.META, b"raft"))
            assert meta.term == message["term"], "a vote left before it was durable"

    def lose_disk(self) -> None:
        """Go on with a new store in place of the lost one, as `swoosh serve --rejoin` does."""
        self.kill()
        self.new_store(rejoining=True)
        self.start()

    def rejoined(self) -> bytes:
        """The body that accepts the store this node has now."""
        return REJOINED + f"{self.name} {self.journal.incarnation.hex()}".encode()

    def core(self) -> Replica:
        return self.raft._core

    def is_leader(self) -> bool:
        return self.alive and self.core().is_leader()

    def term(self) -> int:
        return self.raft.term

    def propose(self, body: bytes, *, at_once: bool = False) -> None:
        """Queue a proposal; `at_once` appends it past the driver's own reasons to wait."""

        def done(fate: CommitResult, result: object) -> None:
            self.cluster.fates[body] = fate

        if at_once:
            stamped = STAMP.pack(self.clock.wall_us()) + body
            self.run(lambda: self.raft._core.append_entry(stamped, self.raft._register_result_callback(done)))
        else:
            self.machine.queue.append((body, done))
        self.raft.request_tick()

    def campaign(self) -> None:
        self.raft._guard.elections.permission = CampaignPermission.MAJORITY
        self.raft._core.set_election_deadline(0.0)
        self.raft.request_tick()

    def state(self) -> list[bytes]:
        """The bodies that are applied."""
        return [payload[STAMP.size :] for _, payload in self.kv.iterate(ColumnFamily.HEAD)]

    def log(self) -> list[tuple[bytes, int, int]]:
        return [self.journal.get_entry(index) for index in range(self.journal.first_index, self.journal.last_index + 1)]


# --- the group --------------------------------------------------------------------------------------------------------


class Hosts[H: OurHost](Observer):
    """A group of machines. Use it as a context manager; `run(seconds)` lets virtual time pass."""

    def __init__(
        self,
        seed: int,
        *,
        nodes: int = 3,
        timing: RaftTiming | None = None,
        latency: tuple[float, float] = (0.0005, 0.02),
        wall_offsets_us: tuple[int, ...] = (),
    ) -> None:
        print(f"seed {seed}")
        self.seed = seed
        self.latency = latency
        self.timing = timing or RaftTiming()
        self.random = random.Random(seed)
        self.rng = KeyedRandom(seed)
        self.loop = VirtualLoop()
        self.loop.set_exception_handler(self._on_exception)
        self.loop.set_task_factory(create_process_task)
        exits.set_stop_handler(stop_current_process)
        exits.set_restart_handler(restart_current_process)
        self.names = [f"n{number}" for number in range(nodes)]
        self.network = Network(self.names, self.loop, self.rng, latency, idle_seconds=NEVER_SECONDS)
        self.network.on_delivery = self._on_delivery
        self.fates: dict[bytes, CommitResult] = {}
        self.applied: dict[int, tuple[bytes | None, str]] = {}
        self.divergences: list[str] = []
        self.messages = 0
        self._cut: set[frozenset[str]] = set()
        self._errors: list[BaseException] = []
        self.hosts = {name: self.make_host(name) for name in self.names}
        for name, offset in zip(self.names, wall_offsets_us, strict=False):
            self.hosts[name].set_wall_offset(offset)
        for host in self.hosts.values():
            host.start()

    def make_host(self, name: str) -> H:
        """One machine, which may have another kind of node than the other groups."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for host in self.hosts.values():
            host.kill()
        self.wait(asyncio.sleep(0.0))
        exits.set_stop_handler(None)
        exits.set_restart_handler(None)
        self.loop.close()

    # --- time ---------------------------------------------------------------------------------------------------------

    @property
    def now(self) -> float:
        return self.loop.time()

    def run(self, seconds: float) -> None:
        """Let virtual time pass."""
        self.wait(asyncio.sleep(seconds))
        if self._errors:
            raise self._errors[0]

    def wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine to its end, and time with it."""
        return self.loop.run_until_complete(coroutine)

    def run_until(self, condition: Callable[[], bool], seconds: float = 30.0) -> None:
        """Let time pass until something holds; fail if it does not within `seconds`."""
        deadline = self.now + seconds
        while not condition():
            assert self.now < deadline, f"not within {seconds} virtual seconds"
            self.run(0.005)

    def later(self, seconds: float, callback: Callable[[], Any]) -> None:
        self.loop.call_later(seconds, callback)

    def spawn(self, coroutine: Coroutine[Any, Any, None], host: OurHost) -> None:
        """Run a coroutine in the process of a node. It ends with the process."""

        def begin() -> None:
            self.loop.create_task(coroutine).add_done_callback(self._on_end)

        host.run(begin)

    def call[T](self, host: OurHost, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Call a node from outside. The call does not end with the process; it only gets no answer."""
        variables = copy_context()
        variables.run(CURRENT.set, host.process)
        return self.loop.create_task(coroutine, context=variables)

    def _on_end(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled():
            self._note_error(task.exception())

    def _on_exception(self, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        self._note_error(context.get("exception"))

    def _note_error(self, error: BaseException | None) -> None:
        if error is not None and not isinstance(error, ProcessEnded):
            self._errors.append(error)

    # --- nodes --------------------------------------------------------------------------------------------------------

    def leader(self) -> H | None:
        """The live leader of the highest term."""
        return max((host for host in self.hosts.values() if host.is_leader()), key=OurHost.term, default=None)

    def elected(self) -> H:
        """Wait for a leader that has committed its term's first entry."""
        self.run_until(lambda: self.leader() is not None)
        leader = self.leader()
        assert leader is not None
        self.run_until(lambda: leader.core().raftCommitIndex == leader.log()[-1][1])
        return leader

    def settled(self) -> H:
        """As `elected`, and the others know it."""
        leader = self.elected()
        self.run(0.2)
        return leader

    def others(self, *besides: OurHost) -> list[H]:
        return [host for host in self.hosts.values() if host not in besides]

    def highest_term(self) -> int:
        return max(host.term() for host in self.hosts.values())

    def elect(self, host: OurHost) -> None:
        """Make this node campaign, and wait until it leads."""
        host.campaign()
        self.run_until(host.is_leader, 2.0)
        self.run(0.2)

    # --- network ------------------------------------------------------------------------------------------------------

    def cut(self, a: str, b: str) -> None:
        """No link between these two until `mend` or `heal`."""
        pair = frozenset((a, b))
        if pair not in self._cut:
            self._cut.add(pair)
            self.network.start_dropping_packets(a, b)
            self.network.start_dropping_packets(b, a)
        self.network.reset_link(a, b)

    def isolate(self, host: OurHost) -> None:
        for name in self.names:
            if name != host.name:
                self.cut(host.name, name)

    def mend(self, a: str, b: str) -> None:
        pair = frozenset((a, b))
        if pair in self._cut:
            self._cut.discard(pair)
            self.network.stop_dropping_packets(a, b)
            self.network.stop_dropping_packets(b, a)
        self.network.connect(a, b)

    def heal(self) -> None:
        """Every link as it should be, held messages released."""
        self._cut.clear()
        self.network.heal()

    def hold(self, source: str, target: str) -> None:
        """Messages from `source` to `target` stay on the wire until `release`; the link does not break."""
        self.network.start_dropping_packets(source, target)

    def deafen(self, host: OurHost, *peers: OurHost) -> None:
        """Hold all messages to this node, or those from some peers. It is still heard."""
        for peer in peers or self.others(host):
            self.hold(peer.name, host.name)

    def release(self, source: str, target: str) -> None:
        self.network.stop_dropping_packets(source, target)

    def delay(self, source: str, target: str, seconds: float) -> None:
        """Delay all messages from `source` to `target` for the given time. They then arrive in order."""
        self.hold(source, target)
        self.later(seconds, lambda: self.release(source, target))

    # --- what happened ------------------------------------------------------------------------------------------------

    def on_send(self, process: Process, message: Message) -> None:
        self.hosts[process.name].check_durable(message)

    def _on_delivery(self, source: str, target: str, message: Message) -> None:
        self.messages += 1

    def note_applied(self, name: str, index: int, payload: bytes | None) -> None:
        known, by = self.applied.setdefault(index, (payload, name))
        if known != payload:
            self.divergences.append(f"index {index}: {by} applied {known!r}, {name} applied {payload!r}")

    def acknowledged(self) -> set[bytes]:
        return {body for body, fate in self.fates.items() if fate is CommitResult.COMMITTED}

    def lost(self) -> set[bytes]:
        """Acknowledged proposals that the leader does not hold."""
        leader = self.leader()
        assert leader is not None, "no leader at the end"
        logged = {command[1 + STAMP.size :] for command, _, _ in leader.log() if command[:1] == b"\0"}
        return self.acknowledged() - logged - set(leader.state())


class Cluster(Hosts[OurHost]):
    """A group whose nodes only record what they apply."""

    def make_host(self, name: str) -> OurHost:
        return OurHost(self, name)
