"""Injects faults into the agents' processes, machines and accounts. The method `_do_kill` performs `do: kill`."""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial

from chaos.simulation.agents.mergers import MergerProcess, MergerTerminal
from chaos.simulation.agents.pools import PoolProcess
from chaos.simulation.agents.processes import Process, Terminal
from chaos.simulation.agents.world import BASE, TARGET, World
from chaos.simulation.plan import Step
from cluster.agents.policy.runs import AgentUnavailability
from swoosh.state import AttemptCause, AttemptRole

CALLS_MAX = 10
"""A pool's fault occurs at once, or within this many of its calls."""
WAIT_FOR_CALL_SECONDS = 60.0


class AgentFaults:
    """Injects the faults of pools and mergers in one run."""

    def __init__(self, world: World, terminals: Sequence[Terminal]) -> None:
        self._world = world
        self._terminals = terminals
        self._context = world.context
        self.counts: Counter[str] = Counter()
        """Counts the injected faults by kind."""

    def schedule_at_merger_call(self, step: Step, perform: Callable[[Step, Process], None]) -> None:
        """Perform a step at a merger's next call with the name `at_call`, or the given number of `calls` after that.

        If no such call comes soon, the merger's next read of the branches counts instead.
        """

        def count_down(process: MergerProcess) -> None:
            process.inject_fault_within(1 + step.with_["calls"], partial(perform, step, process))

        mergers = [each for each in self._terminals if isinstance(each, MergerTerminal)]
        terminal = self._context.rng.pick_one(mergers, "merger", step.do, step.at)
        waiting_faults = terminal.waiting_faults
        waiting_fault = (step.with_["at_call"], count_down)

        def give_up_waiting() -> None:
            if waiting_fault in waiting_faults:
                waiting_faults[waiting_faults.index(waiting_fault)] = "tips", count_down

        waiting_faults.append(waiting_fault)
        self._context.clock.call_later(WAIT_FOR_CALL_SECONDS, give_up_waiting)

    def perform_step(self, step: Step, victim: Process | None = None) -> bool:
        """Inject a step's fault into ``victim``, or else into a pool, preferably a busy one.

        Return False if the step is not a fault of this class.
        """
        if not hasattr(self, f"_do_{step.do}"):
            return False
        running = [each.process for each in self._terminals if isinstance(each.process, PoolProcess)]
        busy = [
            each
            for each in running
            if any(run.is_running and run.instance is each.instance for run in self._world.runs)
        ]
        if victim is not None:
            self._inject_fault(victim, step)
        elif running:
            process = self._context.rng.pick_one(busy or running, "target", step.do, step.at)
            calls = int(self._context.rng.draw_between(-CALLS_MAX, CALLS_MAX + 1, "calls", step.do, step.at))
            if calls > 0:
                process.inject_fault_within(calls, partial(self._inject_fault, process, step))
            else:
                self._inject_fault(process, step)
        return True

    def _inject_fault(self, process: Process, step: Step) -> None:
        suffix = " of a merger" if isinstance(process, MergerProcess) else ""
        self.counts[step.do + suffix] += 1
        self._world.log_event("--", f"{step.do} {process.terminal.name} {step.seconds:g}")
        self._world.faults_end_at = max(self._world.faults_end_at, self._world.now + step.seconds)
        getattr(self, f"_do_{step.do}")(process, step)

    def end_all_faults(self) -> None:
        """Cancel all faults that are still to come. The injected ones are over by ``World.faults_end_at``."""
        self._world.action_probabilities.clear()
        self._world.permission_request_probability = 0.0
        for terminal in self._terminals:
            if isinstance(terminal, MergerTerminal):
                terminal.waiting_faults.clear()
            if terminal.process is not None:
                terminal.process.cancel_pending_faults()

    def _set_temporarily(
        self, step: Step, owner: object, name: str, value: object = True, usual: object = False
    ) -> None:
        setattr(owner, name, value)
        self._context.clock.call_later(step.seconds, partial(setattr, owner, name, usual))

    # --- processes ----------------------------------------------------------------------------------------------------

    def _do_kill(self, process: Process, step: Step) -> None:
        process.kill(step.seconds)

    def _do_kill_for_good(self, process: Process, step: Step) -> None:
        process.terminal.is_closed = True
        process.kill()

    def _do_stop(self, process: Process, step: Step) -> None:
        process.stop(step.seconds)

    def _do_change_role(self, process: PoolProcess, step: Step) -> None:
        process.terminal.role = AttemptRole.REVIEW
        process.stop(step.seconds)

    def _do_freeze(self, process: Process, step: Step, *, asleep: bool = False) -> None:
        if process.clock.held is None:
            process.instance.sleeps.append(self._world.now)
            process.clock.freeze(asleep=asleep)
            self._context.clock.call_later(step.seconds, process.clock.thaw)

    def _do_lose_answer(self, process: MergerProcess, step: Step) -> None:
        process.loses_answer = True

    # --- machines -----------------------------------------------------------------------------------------------------

    def _do_sleep(self, process: Process, step: Step) -> None:
        for terminal in self._terminals:
            if terminal.machine is process.terminal.machine and terminal.process:
                self._do_freeze(terminal.process, step, asleep=True)

    def _do_offline(self, process: Process, step: Step) -> None:
        self._set_temporarily(step, process.terminal.machine, "is_offline")
        self._do_remote_away(process, step)

    def _do_remote_away(self, process: Process, step: Step) -> None:
        self._set_temporarily(step, process.clone, "is_remote_away")

    def _do_low_space(self, process: Process, step: Step) -> None:
        self._set_temporarily(step, process.clone, "is_disk_low")

    def _do_no_space(self, process: Process, step: Step) -> None:
        self._cause_breakdown(process, step, process.clone, "is_disk_full")

    def _do_setup_fails(self, process: Process, step: Step) -> None:
        self._cause_breakdown(process, step, process.clone, "is_setup_broken")

    def _do_outage(self, process: Process, step: Step) -> None:
        self._set_temporarily(step, self._world, "outage", f"the outage of {self._world.now:.1f} s", None)

    def _do_check_out_target(self, process: Process, step: Step) -> None:
        self._set_temporarily(step, process.clone, "checked_out", TARGET, BASE)

    def _cause_breakdown(self, process: Process, step: Step, owner: object, name: str) -> None:
        self._world.breakdowns[process.instance.machine] += 1
        self._set_temporarily(step, owner, name)

    # --- accounts -----------------------------------------------------------------------------------------------------

    def _do_break_command(self, process: PoolProcess, step: Step) -> None:
        self._cause_breakdown(process, step, process.terminal.account, "is_broken")

    def _do_limit(self, process: PoolProcess, step: Step) -> None:
        reset_ms = self._context.clock.wall_us() // 1000 + round(step.seconds * 1000)
        is_told = self._context.rng.draw_fraction("tells the reset", step.at) < 0.6
        why = AgentUnavailability(AttemptCause.LIMIT, "You have hit your usage limit", reset_ms if is_told else None)
        self._set_temporarily(step, process.terminal.account, "unavailable", why, None)

    def _do_logout(self, process: PoolProcess, step: Step) -> None:
        why = AgentUnavailability(AttemptCause.LOGIN, "Invalid API key; please log in")
        self._set_temporarily(step, process.terminal.account, "unavailable", why, None)
