"""Simulates the processes in which the real drivers run, and the terminals from which a user starts them.

Every wait of a process ends with a timer of its own clock. So stopping that clock freezes the process wherever it is,
and a killed process never gets to clean up.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field

from chaos.simulation.agents.nodes import Nodes
from chaos.simulation.agents.world import ProcessInstance, World, derive_key
from chaos.simulation.virtual_time import NodeClock
from swoosh.client import Client
from swoosh.client.transport import RequestNotSent

RESTART_SECONDS = 10.0
"""After this time, the user restarts a process that has crashed or stopped by itself."""


@dataclass
class Machine:
    """Represents a computer that runs pools and mergers.

    ``reviews`` lists the tasks that its reviewers have reserved.
    """

    number: int
    is_offline: bool = False
    reviews: list[tuple[str, ProcessInstance]] = field(default_factory=list)


@dataclass(eq=False)
class Terminal(ABC):
    """Simulates a terminal in which a user runs one command, and restarts it with the same names and keys."""

    world: World
    nodes: Nodes
    name: str
    machine: Machine
    process: Process | None = field(default=None, kw_only=True)
    starts: int = field(default=0, kw_only=True)
    is_closed: bool = field(default=False, kw_only=True)

    def start(self) -> None:
        """Start a process, unless one runs."""
        if self.process is None and not self.is_closed:
            self.starts += 1
            self.process = self._create_process()

    @abstractmethod
    def _create_process(self) -> Process: ...


class Process(ABC):
    """Simulates one process. A fault can occur at each of its calls to git or to the cluster."""

    def __init__(self, terminal: Terminal, *, has_adapter: bool = False) -> None:
        self.terminal = terminal
        self._world = terminal.world
        self._context = terminal.world.context
        self._name = f"{terminal.name}/{terminal.starts}"
        self.clone = self._world.clones[terminal.machine.number]
        self.clock = NodeClock(self._context.loop, lambda callback: callback())
        self.instance = ProcessInstance(terminal.machine.number, has_adapter)
        self._calls = 0
        self._pending_faults: list[tuple[int, Callable[[], None]]] = []
        self._restart_seconds = RESTART_SECONDS
        self._is_stopping = False
        self._main = self._context.loop.create_task(self._run_main())
        self._main.add_done_callback(self._on_end)

    @abstractmethod
    async def _run_main(self) -> None: ...

    @abstractmethod
    def _release_resources(self) -> None:
        """Free what the operating system frees when a process dies."""

    def _create_client(self, identity: str, purpose: str = "") -> Client:
        name = f"{self._name}/{identity}/{purpose}"
        return self.terminal.nodes.create_client(name, derive_key(identity), self.clock, self._before_request)

    # --- calls, at each of which a fault may occur --------------------------------------------------------------------

    def inject_fault_within(self, calls: int, fault: Callable[[], None]) -> None:
        """Inject a fault just before the process makes the last of its next ``calls`` calls."""
        self._pending_faults.append((self._calls + calls, fault))

    def cancel_pending_faults(self) -> None:
        """Cancel the faults that have not been injected yet."""
        self._pending_faults.clear()

    async def _simulate_call(self, seconds: float) -> None:
        self._calls += 1
        for fault in [fault for call, fault in self._pending_faults if call == self._calls]:
            fault()
        await self.clock.sleep(seconds)

    async def _before_request(self) -> None:
        await self._simulate_call(0.0)
        if self.terminal.machine.is_offline:
            raise RequestNotSent("the network is unreachable")

    # --- the end of the process ---------------------------------------------------------------------------------------

    def stop(self, restart_seconds: float) -> None:
        """Press Ctrl-C, once."""
        if not self._is_stopping:
            self._is_stopping = True
            self._restart_seconds = restart_seconds
            self.clock.call_later(0.0, self._cancel_main_task)

    def _cancel_main_task(self) -> None:
        self._main.cancel()

    def kill(self, restart_seconds: float = RESTART_SECONDS) -> None:
        """End the process now. Its workspaces stay as they are."""
        if self.instance.is_alive:
            self._world.log_event(self.terminal.name, "has ended")
            self.instance.is_alive = False
            self.terminal.process = None
            self.clock.kill()
            self._release_resources()
            self._context.clock.call_later(restart_seconds, self.terminal.start)

    def _on_end(self, main: asyncio.Task[None]) -> None:
        self.kill(self._restart_seconds)
        if not main.cancelled():
            main.result()  # an exception in a driver is a violation
