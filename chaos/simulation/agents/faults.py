"""What the steps of a plan do to pools, machines and accounts. A step `do: kill` is the method `_do_kill`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial

from chaos.simulation.agents.pools import PoolProcess, Terminal
from chaos.simulation.agents.truth import World
from chaos.simulation.plan import Step
from cluster.agents.policy.runs import Unavailability
from swoosh.state import AttemptCause, AttemptRole

CALLS_MAX = 10
"""A fault of a process strikes at once, or within so many of its calls."""


class AgentFaults:
    """The faults of agents in one run."""

    def __init__(self, world: World, terminals: Sequence[Terminal]) -> None:
        self._world, self._terminals, self._context = world, terminals, world.context
        self.counts: Counter[str] = Counter()
        """How often each kind of fault struck."""

    def perform(self, step: Step) -> bool:
        """Do what a step says, to a pool that is at work if there is one. False if it is no fault of agents."""
        fault: Callable[[Terminal, PoolProcess, Step], None] | None = getattr(self, f"_do_{step.do}", None)
        if fault is None:
            return False
        running = [(each, each.process) for each in self._terminals if each.process is not None]
        busy = [
            pair for pair in running if any(run.is_running and run.life is pair[1].life for run in self._world.runs)
        ]
        if running:
            terminal, process = self._context.chance.pick(busy or running, "target", step.do, step.at)

            def strike() -> None:
                self.counts[step.do] += 1
                self._world.note("--", f"{step.do} {terminal.name} {step.seconds:g}")
                self._world.troubled_until = max(self._world.troubled_until, self._world.now + step.seconds)
                fault(terminal, process, step)

            calls = int(self._context.chance.between(-CALLS_MAX, CALLS_MAX + 1, "calls", step.do, step.at))
            if calls > 0:
                process.strike_within(calls, strike)
            else:
                strike()
        return True

    def end(self) -> None:
        """Let no further fault strike. Those that have struck end by ``World.troubled_until``."""
        self._world.habits.clear()
        for terminal in self._terminals:
            if terminal.process is not None:
                terminal.process.spare()

    def _for_a_time(self, step: Step, owner: object, name: str, value: object = True, usual: object = False) -> None:
        setattr(owner, name, value)
        self._context.clock.call_later(step.seconds, partial(setattr, owner, name, usual))

    def _processes_beside(self, terminal: Terminal) -> list[PoolProcess]:
        return [each.process for each in self._terminals if each.machine is terminal.machine and each.process]

    # --- processes ----------------------------------------------------------------------------------------------------

    def _do_kill(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        process.kill(step.seconds)

    def _do_kill_for_good(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        terminal.is_closed = True
        process.kill()

    def _do_stop(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        process.stop(step.seconds)

    def _do_change_role(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        terminal.role = AttemptRole.REVIEW
        process.stop(step.seconds)

    def _do_freeze(self, terminal: Terminal, process: PoolProcess, step: Step, *, asleep: bool = False) -> None:
        if process.clock.held is None:
            process.life.sleeps.append(self._world.now)
            process.clock.freeze(asleep=asleep)
            self._context.clock.call_later(step.seconds, process.clock.thaw)

    # --- machines -----------------------------------------------------------------------------------------------------

    def _do_sleep(self, terminal: Terminal, _: PoolProcess, step: Step) -> None:
        for process in self._processes_beside(terminal):
            self._do_freeze(terminal, process, step, asleep=True)

    def _do_offline(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        self._for_a_time(step, terminal.machine, "is_offline")
        self._do_remote_away(terminal, process, step)

    def _do_remote_away(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        self._for_a_time(step, process.clone, "is_remote_away")

    def _do_low_space(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        self._for_a_time(step, process.clone, "is_disk_low")

    def _do_no_space(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        self._break(terminal, step, process.clone, "is_disk_full")

    def _do_setup_fails(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        self._break(terminal, step, process.clone, "is_setup_broken")

    def _break(self, terminal: Terminal, step: Step, owner: object, name: str) -> None:
        self._world.breakdowns[terminal.machine.number] += 1
        self._for_a_time(step, owner, name)

    # --- accounts -----------------------------------------------------------------------------------------------------

    def _do_break_command(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        self._break(terminal, step, terminal.account, "is_broken")

    def _do_limit(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        reset_ms = self._context.clock.wall_us() // 1000 + round(step.seconds * 1000)
        is_told = self._context.chance.at("tells the reset", step.at) < 0.6
        why = Unavailability(AttemptCause.LIMIT, "You have hit your usage limit", reset_ms if is_told else None)
        self._for_a_time(step, terminal.account, "unavailable", why, None)

    def _do_logout(self, terminal: Terminal, process: PoolProcess, step: Step) -> None:
        why = Unavailability(AttemptCause.LOGIN, "Invalid API key; please log in")
        self._for_a_time(step, terminal.account, "unavailable", why, None)
