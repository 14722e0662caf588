"""Simulates the process in which a node runs, from its start to its end.

A process ends when it is killed, when it exits with a fatal error, or when it shuts down gracefully. From that moment
its timers do not fire, its messages are not sent, and its writes raise `ProcessEnded`. So a crash can happen inside any
handler, between any two writes.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from typing import Any, NamedTuple, NoReturn, Protocol

from pysyncobj.transport import Transport

from chaos.simulation.network import Endpoint, Message, Network
from chaos.simulation.virtual_time import NodeClock, VirtualLoop
from cluster.raft.driver import Raft
from cluster.raft.interfaces import MessageReceiver, OutboundFilter, PeerLinkStatus
from cluster.raft.timeouts import AdaptiveTimeouts
from cluster.raft.wire import PeerHello
from cluster.runtime.exits import ExitCode
from cluster.storage.syncer import MemorySyncer

RESTART_SECONDS = 0.1

CURRENT: ContextVar[Process | None] = ContextVar("current process", default=None)
"""Holds the process whose code is running."""


class ProcessEnded(BaseException):
    """Unwinds the code of a process that has ended."""


class Stop(NamedTuple):
    """Says why a process has exited with a fatal error."""

    code: ExitCode
    reason: str
    facts: dict[str, object]


class Observer:
    """Observes what processes do. Subclasses override the methods that they need."""

    def on_send(self, process: Process, message: Message) -> None:
        """Observe a message that is sent to another node."""

    def on_stop(self, process: Process, stop: Stop) -> None:
        """Observe that a process exits with a fatal error."""

    def on_restart(self, process: Process, reason: str, facts: dict[str, object]) -> None:
        """Observe that a process asks to be restarted."""


class Machine(Protocol):
    """Describes what a process needs of the host that it runs on."""

    name: str
    wall_offset_us: int
    get_sync_seconds: Callable[[], float]
    stopped: Stop | None

    def on_process_ended(self, *, crash: bool) -> None:
        """Note that the process has ended."""
        ...

    def start(self) -> None:
        """Start the next process, unless one runs."""
        ...


class Process(Endpoint):
    """Simulates one process. Subclasses set `raft`, and run the code of a node in `main`."""

    raft: Raft

    def __init__(self, machine: Machine, loop: VirtualLoop, network: Network, observer: Observer) -> None:
        self.name = machine.name
        self.machine = machine
        self.loop = loop
        self.network = network
        self.observer = observer
        self.clock = NodeClock(loop, self.run)
        self.clock.wall_offset_us = machine.wall_offset_us
        self.transport = PeerLinks(self)
        self.syncer = MemorySyncer(self.clock, self._sync_seconds)
        self.crash_points_left: int | None = None
        """If this is set, the process crashes when it has reached this many further crash points."""
        self.alive = True
        self.frozen = False
        self._is_waiting_for_processor = False
        self.last_received_at: dict[str, float] = {}
        # This is a dictionary, because the order of a set of objects would differ from run to run.
        self.tasks: dict[asyncio.Task[Any], None] = {}
        self._waiting: list[Callable[[], object]] = []
        self._hellos: dict[str, PeerHello] = {}

    def _sync_seconds(self) -> float:
        return self.machine.get_sync_seconds()  # which a fault may replace at any time

    async def main(self) -> None:
        """Run the program of this process."""
        raise NotImplementedError

    def begin(self) -> None:
        """Start `main`."""
        self.run(lambda: self.loop.create_task(self.main()))

    def end(self, *, crash: bool = True) -> None:
        """End the process now. After a crash, writes that were not synced may be lost."""
        if not self.alive:
            return
        self.alive = False
        self.clock.kill()
        self.network.remove_endpoint(self)
        self.machine.on_process_ended(crash=crash)
        for task in list(self.tasks):
            task.cancel()

    def run(self, callback: Callable[[], Any]) -> None:
        """Call a function as code of this process, unless the process has ended. The function may end the process."""
        if not self.alive:
            return
        before = CURRENT.set(self)
        try:
            callback()
        except ProcessEnded:
            pass
        finally:
            CURRENT.reset(before)

    def pass_crash_point(self) -> None:
        """Crash here if a crash is due. Each write and each send calls this method."""
        if not self.alive:
            raise ProcessEnded
        if self.crash_points_left is not None:
            self.crash_points_left -= 1
            if self.crash_points_left <= 0:
                self.end()
                raise ProcessEnded

    # --- SIGSTOP and SIGCONT ------------------------------------------------------------------------------------------

    def freeze(self, *, asleep: bool = False) -> None:
        """Run nothing until `thaw`; messages wait in the sockets. With ``asleep``, the whole machine is suspended."""
        self.frozen = True
        self.clock.freeze(asleep=asleep)

    def thaw(self) -> None:
        """Continue, and immediately receive everything that has arrived meanwhile, in order."""
        if self.frozen:
            self.frozen = False
            self.clock.thaw()
            waiting = self._waiting
            self._waiting = []
            for arrive in waiting:
                arrive()

    def wait_for_processor(self, seconds: float) -> None:
        """Run nothing for a moment, unless the process is frozen anyway."""
        if not self.frozen:
            self._is_waiting_for_processor = True
            self.freeze()
            self.loop.call_later(seconds, self._get_processor)

    def _get_processor(self) -> None:
        if self._is_waiting_for_processor:
            self._is_waiting_for_processor = False
            self.thaw()

    def run_when_awake(self, callback: Callable[[], Any]) -> None:
        """Call a function like `run`. If the process is frozen, call the function only after `thaw`."""
        if self.frozen:
            self._waiting.append(lambda: self.run(callback))
        else:
            self.run(callback)

    # --- links to the other nodes -------------------------------------------------------------------------------------

    def check_hello(self, peer: Endpoint) -> str | None:
        assert isinstance(peer, Process)
        self._get_processor()  # a simulated handshake takes no time, so both ends must run at once
        peer._get_processor()
        if not (self.transport.started and peer.transport.started) or self.frozen:
            return "not ready"
        if peer.name not in self.transport.peer_ids or self.name not in peer.transport.peer_ids:
            return "no peer"
        answer: list[str | None] = ["ended"]
        hello = self._hellos[peer.name] = peer.raft.build_local_hello()
        self.run(lambda: answer.__setitem__(0, self.raft.on_hello(peer.name, hello)))
        return answer[0]

    def on_connected(self, peer: str) -> None:
        hello = self._hellos[peer]
        self.run_when_awake(lambda: self.raft.on_connected(peer, hello))

    def on_disconnected(self, peer: str) -> None:
        self.run_when_awake(lambda: self.raft.on_disconnected(peer))

    def receive_message(self, peer: str, message: Message) -> None:
        def receive() -> None:
            if self.network.is_up(self.name, peer):
                self.last_received_at[peer] = self.clock.monotonic()
                self.raft.on_message(peer, message)
                self.raft.on_message_batch_end()

        self.run_when_awake(receive)


class PeerLinks(Transport):
    """Sends messages to the other nodes, as `PeerTransport` does in production."""

    receiver: MessageReceiver
    guard: OutboundFilter
    timeouts: AdaptiveTimeouts

    def __init__(self, process: Process) -> None:
        super().__init__(None, None, [])
        self._process = process
        self._network = process.network
        self.started = False
        self.peer_ids: Sequence[str] = [name for name in self._network.names if name != process.name]

    def set_peers(self, peer_ids: Sequence[str]) -> None:
        self.peer_ids = peer_ids
        if self.started:
            self._process.pass_crash_point()
            self._network.remove_endpoint(self._process)
            self._network.add_endpoint(self._process)

    async def start(self) -> None:
        self.started = True
        self._network.add_endpoint(self._process)

    async def stop(self) -> None:
        self.started = False
        self._network.remove_endpoint(self._process)

    def send(self, node: Any, message: Message) -> bool:
        self._process.pass_crash_point()
        if not self._network.is_up(self._process.name, node.id):
            return False
        guarded = self.guard.filter_outbound(node.id, message)
        return guarded is None or self.send_unfiltered(node.id, guarded)

    def send_unfiltered(self, peer_id: str, message: Message) -> bool:
        self._process.pass_crash_point()
        if not self._network.is_up(self._process.name, peer_id):
            return False
        self._process.observer.on_send(self._process, message)
        return self._network.transmit(self._process.name, peer_id, message)

    def close_link(self, peer_id: str) -> None:
        self._process.loop.call_soon(self._network.reset_link, self._process.name, peer_id)

    def get_link_statuses(self) -> dict[str, PeerLinkStatus]:
        process = self._process
        network = self._network
        names = self.peer_ids
        return {
            name: PeerLinkStatus(network.is_up(process.name, name), process.last_received_at.get(name, float("-inf")))
            for name in names
        }


# --- hooks of the interpreter -----------------------------------------------------------------------------------------


def stop_current_process(code: ExitCode, reason: str, facts: dict[str, object]) -> NoReturn:
    """Handle `exits.exit_fatally`: end only the simulated process that has called it."""
    process = CURRENT.get()
    if process is None:
        raise AssertionError(f"a fatal fault outside of every node: {code.name} {reason} {facts}")
    if process.alive:
        process.machine.stopped = Stop(code, reason, facts)
        process.observer.on_stop(process, process.machine.stopped)
        process.end()
    raise ProcessEnded


def restart_current_process(reason: str, facts: dict[str, object]) -> NoReturn:
    """Handle `exits.restart_process`: end the simulated process, so that a new one takes its place."""
    process = CURRENT.get()
    if process is None:
        raise AssertionError(f"a restart outside of every node: {reason} {facts}")
    if process.alive:
        process.observer.on_restart(process, reason, facts)
        process.end()
        process.loop.call_later(RESTART_SECONDS, process.machine.start)
    raise ProcessEnded


def create_process_task(loop: asyncio.AbstractEventLoop, coroutine: Any, **how: Any) -> asyncio.Task[Any]:
    """Create a task that belongs to the current process, and ends with it. This is the event loop's task factory."""
    task: asyncio.Task[Any] = asyncio.Task(coroutine, loop=loop, **how)
    process = CURRENT.get()
    if process is not None:
        process.tasks[task] = None
        task.add_done_callback(lambda done: process.tasks.pop(done, None))
        if not process.alive:
            task.cancel()
    return task
