"""Performs one simulated run, from the start of the cluster to the last check.

In the first phase, the steps of the plan are performed, and the checks watch for violations. In the second phase, all
faults end, and the cluster must recover: elect a leader, accept a new proposal on every project, remove expired and
erased data, and make all nodes equal. The run helps a node only as an operator would: it starts processes that have
ended.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from itertools import cycle
from typing import Any

import msgspec

from chaos.simulation import plan as plans
from chaos.simulation.checks import CRASH, Checks, Violation
from chaos.simulation.clients import PATIENT_CLIENTS, Clients
from chaos.simulation.cluster_state import (
    are_cleaned_up,
    are_effects_done,
    are_licensed,
    are_ready,
    are_records_delivered,
    describe_host,
    find_leader,
    has_leader_requested_license,
    have_applied_same_log,
)
from chaos.simulation.context import make_context
from chaos.simulation.faults import Faults
from chaos.simulation.log import EventLog
from chaos.simulation.node import NodeHost
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.plan import HttpFaultRates, Plan, SlowPeriod, Step
from chaos.simulation.process import ProcessEnded, create_process_task, restart_current_process, stop_current_process
from chaos.simulation.retention.old_requests import REFUSED_AS_OLD
from chaos.simulation.signals import do_all_report_accepted_work, find_wrong_signals
from chaos.simulation.slow_machines import SlowMachines
from chaos.simulation.steady_load import SteadyLoad
from chaos.simulation.virtual_time import VirtualLoop
from cluster.chaos.checker.history import count_outcomes
from cluster.raft import pysyncobj_internals
from cluster.runtime import exits

ELECTION_SECONDS = 10.0
PROMPT_SECONDS = 10.0
"""A cluster without damaged disks must accept proposals within this time after the faults."""
RECOVERY_SECONDS = 30.0
"""Any other cluster must accept proposals within this time.

What needs an outside system may take twice as long, because the circuit breaker of a failed system stays open for
thirty seconds.
"""
SYNC_SECONDS = 0.04
"""A sync takes this long while the transfer of leadership is tested."""
SLOW_SETTLING_SECONDS, SLOW_STEP_SECONDS, SLOW_STEPS, SLOW_FAILOVER_SECONDS = 10.0, 8.0, 4, 15.0
"""While all nodes are slow, these limit the time to settle on a leader, each pause of writes, and a failover."""
CHECK_SECONDS = 0.05
"""The run looks for a violation at this interval."""


class Result(msgspec.Struct, frozen=True):
    """Holds the result of a run.

    ``faults`` and ``counts`` say how often each fault and each other event has occurred.
    """

    seed: int
    nodes: int
    violation: str | None
    kind: str | None
    simulated_s: float
    took_s: float
    acknowledged: int
    transitions: int
    leaderships: int
    faults: dict[str, int]
    counts: dict[str, int]
    trace: str
    """This digest is equal for two runs of one plan.

    It covers the time and type of every message, every record that was applied, and the hashes of the nodes at the end.
    """
    events: tuple[str, ...] = ()
    """Holds the last events, if there is a violation."""


def run_plan(plan: Plan, simulation_class: type[Simulation] | None = None) -> Result:
    """Run a plan, and return its result."""
    began = time.perf_counter()
    simulation = (simulation_class or Simulation)(plan)
    try:
        violation = simulation.run_all_phases()
        return simulation.build_result(violation, time.perf_counter() - began)
    finally:
        simulation.close()


class Simulation:
    """Owns the event loop, the hosts, the clients, the faults and the checks of one run."""

    def __init__(
        self,
        plan: Plan,
        systems: type[OutsideSystems] = OutsideSystems,
        checks: type[Checks] = Checks,
        host: type[NodeHost] = NodeHost,
    ) -> None:
        self._loop = loop = VirtualLoop()
        asyncio.set_event_loop(loop)
        loop.set_task_factory(create_process_task)
        loop.set_exception_handler(self._on_exception)
        exits.set_stop_handler(stop_current_process)
        exits.set_restart_handler(restart_current_process)
        self._log = EventLog(loop)
        self._log.capture_logging()
        self._context = context = make_context(plan, loop, self._log)
        pysyncobj_internals.patch_pysyncobj(context.clock)
        context.network.on_delivery = self._on_delivery
        self._hosts: dict[str, NodeHost] = {}
        self._systems = systems(loop, context.clock)
        self._checks = checks(context, self._hosts, self._systems)
        self._clients = Clients(context)
        for name in plan.names:
            self._hosts[name] = host(context, self._systems, name, self._checks)
        for name, offset in zip(plan.names, plan.wall_offsets_us, strict=False):
            self._hosts[name].set_wall_offset(offset)
        self._faults = Faults(context, self._hosts, self._systems, self._checks)
        self._have_faults_ended = False

    def schedule_inspection(self, moment: float, inspect: Callable[[Mapping[str, NodeHost]], None]) -> None:
        """Call ``inspect`` with the hosts, ``moment`` seconds after they were first started."""
        self._loop.call_at(moment, inspect, self._hosts)

    # --- both phases --------------------------------------------------------------------------------------------------

    def run_all_phases(self) -> Violation | None:
        """Run the plan, the recovery and the final checks. Return the first violation, which ends the run."""
        plan = self._context.plan
        loop = self._loop
        try:
            loop.run_until_complete(self._systems.start_servers())
            for host in self._hosts.values():
                host.start()
            self._run_until(lambda: find_leader(self._hosts.values()) is not None, ELECTION_SECONDS, "no first leader")
            self._log.reset_start_time()
            self._run_plan_steps(plan)
            self._have_faults_ended, self._context.http_fault_rates = True, HttpFaultRates()
            loop.run_until_complete(self._end_faults())
            self._require_recovery()
            self._checks.check_final_state(self._clients.history)
            self._check_signals()
        except Violation as violation:
            return violation
        return self._checks.violation

    def _check_signals(self) -> None:
        """Check the nodes' events, but only in this simulation. The others have faults that their plans do not list."""
        if type(self) is Simulation:
            for wrong in find_wrong_signals(self._hosts.values(), self._faults.injected):
                self._checks.report_violation("wrong signal", wrong)

    def _run_plan_steps(self, plan: Plan) -> None:
        began = self._loop.time()
        for step in plan.steps:
            self._loop.call_at(began + step.at, self._perform_step, step)
        self._run_for(plan.seconds)

    async def _end_faults(self) -> None:
        """End every fault.

        This runs on the event loop, because a delayed message may at once make a node the leader.
        """
        self._faults.end_all_faults()

    def _perform_step(self, step: Step) -> None:
        if not self._faults.perform_step(step):
            self._clients.start_step(step)

    def _require_recovery(self) -> None:
        """Wait until the cluster has fully recovered. Raise Violation if that takes too long."""
        hosts = [self._hosts[name] for name in self._context.members]
        healed_ms = self._context.clock.wall_us() // 1000
        is_whole = not any(host.damaged or host.has_had_disk_fault for host in hosts)
        timeout = PROMPT_SECONDS if is_whole else RECOVERY_SECONDS
        self._run_until(lambda: are_ready(hosts), timeout, "not ready")
        for task in list(self._clients.pending_calls):
            self._run_until(task.done, RECOVERY_SECONDS, "a call never ended")
        for number in range(plans.PROJECTS):
            self._run_until(
                partial(self._is_proposal_accepted, f"c{number}", f"p{number}"), timeout, "nothing is accepted"
            )
        self._run_until(lambda: has_leader_requested_license(hosts), timeout, "no license was asked for")
        if len(hosts) > 1:
            self._require_leadership_transfer()
        if spell := self._context.plan.slow_spell:
            self._require_progress(spell, hosts)
        self._run_until(lambda: are_licensed(hosts), 2 * RECOVERY_SECONDS, "no license")
        self._run_until(lambda: do_all_report_accepted_work(hosts), RECOVERY_SECONDS, "a verdict that refuses work")
        if self._context.plan.steady_load and (leader := find_leader(hosts)):
            SteadyLoad(self._context, hosts, self._clients, self._checks, self._run_until).require_background_work(
                leader
            )
        self._run_until(lambda: are_effects_done(hosts), 2 * RECOVERY_SECONDS, "an effect in flight")
        self._run_until(
            lambda: are_records_delivered(hosts, self._systems), 2 * RECOVERY_SECONDS, "undelivered records"
        )
        self._run_until(
            lambda: not self._checks.retention.is_anything_overdue(healed_ms), RECOVERY_SECONDS, "old records"
        )
        self._run_until(lambda: have_applied_same_log(hosts), RECOVERY_SECONDS, "not equal")
        self._run_until(
            lambda: have_applied_same_log(hosts) and are_cleaned_up(hosts),
            RECOVERY_SECONDS,
            "no cleanup after an erasure",
        )

    def _require_leadership_transfer(self) -> None:
        """Ask the leader to transfer its leadership during a sync. Raise Violation if it does not."""
        hosts = [self._hosts[name] for name in self._context.members]
        for host in hosts:
            host.get_sync_seconds = lambda: SYNC_SECONDS
        for number in range(plans.PROJECTS):
            step = Step(0.0, "move", f"c{number}", with_={"project": f"p{number}"})
            self._loop.call_soon(self._perform_step, step)
        self._run_for(SYNC_SECONDS / 2)
        leader = find_leader(hosts)
        self._loop.call_soon(self._faults.request_leadership_transfer)
        self._run_until(
            lambda: find_leader(hosts) not in (None, leader), PROMPT_SECONDS, "leadership was not handed over"
        )
        for host in hosts:
            host.get_sync_seconds = lambda: 0.0

    def _require_progress(self, spell: SlowPeriod, hosts: list[NodeHost]) -> None:
        """Raise Violation unless slow nodes stay ready, keep their leader, accept steps, and replace a dead leader."""
        self._run_until(lambda: are_licensed(hosts) and are_ready(hosts), 2 * RECOVERY_SECONDS, "no license")
        slow = SlowMachines(spell, hosts, self._context.network, self._loop)
        settled_at = self._loop.time() + SLOW_SETTLING_SECONDS
        while self._loop.time() < settled_at:
            self._require_step(SLOW_SETTLING_SECONDS + SLOW_STEP_SECONDS)
        leaderships = self._checks.leaderships
        for _ in range(SLOW_STEPS):
            self._require_step(SLOW_STEP_SECONDS)
            self._run_until(
                lambda: are_ready(hosts) and self._checks.leaderships == leaderships, 0, "no calm when slow"
            )
        if len(hosts) > 1 and (leader := find_leader(hosts)):
            leader.host.switch_off()
            self._run_until(lambda: find_leader(hosts) is not None, SLOW_FAILOVER_SECONDS, "no new leader when slow")
            self._require_step(SLOW_FAILOVER_SECONDS)
            leader.host.switch_on()
            self._run_until(lambda: are_ready(hosts), RECOVERY_SECONDS, "not ready when slow")
        slow.end()
        self._run_until(lambda: not self._clients.pending_calls, RECOVERY_SECONDS, "a call never ended")

    def _require_step(self, seconds: float) -> None:
        """Let clients propose until a proposal is acknowledged.

        Raise Violation if that takes more than these seconds.
        """
        before = self._checks.acknowledged
        callers = cycle(enumerate(PATIENT_CLIENTS))

        def propose_and_wait() -> bool:
            number, client = next(callers)
            self._loop.call_soon(self._perform_step, Step(0.0, "rules", client, with_={"project": f"p{number}"}))
            self._run_for(1.0)
            return self._checks.acknowledged > before

        self._run_until(propose_and_wait, seconds, "nothing is accepted when slow")

    def _is_proposal_accepted(self, client: str, project: str) -> bool:
        """Let a client propose a transition on a project. Return whether any proposal was acknowledged meanwhile."""
        accepted = self._checks.acknowledged
        self._loop.call_soon(self._perform_step, Step(0.0, "move", client, with_={"project": project}))
        self._run_for(CHECK_SECONDS)
        for task in list(self._clients.pending_calls):
            self._run_until(task.done, RECOVERY_SECONDS, "a call on the healed cluster never ended")
        return self._checks.acknowledged > accepted

    # --- time ---------------------------------------------------------------------------------------------------------

    def _run_for(self, seconds: float) -> None:
        """Let virtual time pass in small steps. Raise the first Violation that a check reports."""
        until = self._loop.time() + seconds
        while self._loop.time() < until:
            self._loop.run_until_complete(asyncio.sleep(min(CHECK_SECONDS, until - self._loop.time())))
            if self._checks.violation is not None:
                raise self._checks.violation

    def _run_until(self, condition: Callable[[], bool], seconds: float, failure_text: str) -> None:
        """Let virtual time pass until a condition holds. Raise Violation if that takes more than these seconds."""
        deadline = self._loop.time() + seconds
        while not condition():
            if self._have_faults_ended:
                for host in self._hosts.values():
                    host.start()  # a sync that hung ends its process only now
            if self._loop.time() >= deadline:
                states = "; ".join(map(describe_host, self._hosts.values()))
                raise Violation("liveness", f"{failure_text} within {seconds:g} s: {states}")
            self._run_for(0.02)

    # --- what happens -------------------------------------------------------------------------------------------------

    def _on_delivery(self, source: str, target: str, message: dict[str, Any]) -> None:
        self._log.add_to_trace(f"{self._loop.time():.6f} {source}>{target} {message['type']}".encode())

    def _on_exception(self, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if error is not None and not isinstance(error, ProcessEnded):
            self._checks.report_violation(CRASH, f"{context.get('message')}: {error!r}")

    def build_result(self, violation: Violation | None, took: float) -> Result:
        """Return the result of the run, which has ended."""
        plan = self._context.plan
        faults = self._faults.counts + Counter(install=self._checks.installs)
        counts = count_outcomes(self._clients.history) + self._checks.retention.counts
        counts += Counter({REFUSED_AS_OLD: self._clients.old_requests.refused_as_old})
        return Result(
            seed=plan.seed,
            nodes=plan.nodes,
            violation=None if violation is None else str(violation),
            kind=None if violation is None else violation.kind,
            simulated_s=round(self._loop.time(), 3),
            took_s=round(took, 3),
            acknowledged=self._checks.acknowledged,
            transitions=self._checks.transitions,
            leaderships=self._checks.leaderships,
            faults=dict(sorted(faults.items())),
            counts=dict(sorted(counts.items())),
            trace=self._log.compute_trace_digest(),
            events=self._log.list_events() if violation is not None else (),
        )

    def close(self) -> None:
        """End every process, and remove the global handlers that the run has installed."""
        self._loop.set_exception_handler(lambda loop, context: None)
        for task in self._clients.pending_calls:
            task.cancel()
        for host in self._hosts.values():
            host.is_disk_lost = True  # a pending restart must not start a process in a loop that is about to close
            host.kill()
        self._loop.run_until_complete(asyncio.sleep(0.0))
        exits.disarm_failpoints()
        exits.set_stop_handler(None)
        exits.set_restart_handler(None)
        self._log.release_logging()
        asyncio.set_event_loop(None)
        self._loop.close()
