"""Runs a plan of bootstraps with the real code of the command.

Each bootstrap begins a history, which is a cluster with its own log. At the end, each history that still has most of
its volumes gets them back in turn. It must then recover, with exactly its own projects.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from msgspec.structs import replace

from chaos.simulation import run as runs
from chaos.simulation.bootstraps.checks import HISTORIES_MIXED, BootstrapChecks
from chaos.simulation.bootstraps.plan import OWN_COPY
from chaos.simulation.bootstraps.volumes import History, VolumeHost
from chaos.simulation.checks import Violation
from chaos.simulation.cluster_state import are_ready, find_leader, have_applied_same_log
from chaos.simulation.context import Context
from chaos.simulation.http import encode_request
from chaos.simulation.http_callers import ClientHttp
from chaos.simulation.plan import HttpFaultRates, Plan, Step
from chaos.simulation.run import RECOVERY_SECONDS, Result, Simulation
from cluster.cli.operations.bootstrapping import Bootstrapper, BootstrapRefused, BootstrapUnfinished
from cluster.node.waiting import BOOTSTRAP_PATH
from cluster.runtime.randomness import SeededEntropy
from cluster.storage.bootstrap import Bootstrap
from swoosh.client import Client, ClientError, Policy
from swoosh.client.transport import HttpReply
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT

INTERRUPTED = "interrupted bootstrap"
RESUMED = "bootstrap that was finished later"
REFUSED = "refused bootstrap"
REPLAYED = "replayed order"
REJOINED = "store that rejoined"
SIDE_BY_SIDE = "run with two histories side by side"
RECOVERED = "recovered history"
EXPECTED = (INTERRUPTED, RESUMED, REFUSED, REPLAYED, REJOINED, SIDE_BY_SIDE, RECOVERED)
COMMAND_TIMEOUT_SECONDS = 3.0


class _Interrupted(Exception):
    """Interrupts the admin's command before it has finished."""


class _InterruptibleHttp(ClientHttp):
    """Keeps each bootstrap order for a later replay, and interrupts the command after ``orders_left`` orders."""

    def __init__(self, context: Context, name: str, sent_orders: list[bytes], orders_left: float) -> None:
        super().__init__(context, name)
        self._sent_orders = sent_orders
        self._orders_left = orders_left

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        if body is not None:
            if self._orders_left <= 0:
                await self._clock.sleep(0.05)  # the orders before this one arrive
                raise _Interrupted
            self._orders_left -= 1
            self._sent_orders.append(body)
        return await super().request(method, url, headers=headers, body=body, timeout=min(timeout, 1.0))


def run_plan(plan: Plan) -> Result:
    """Run a plan, and return its result."""
    return runs.run_plan(plan, BootstrapSimulation)


class BootstrapSimulation(Simulation):
    """Performs one run, in which all disks are empty at first."""

    _checks: BootstrapChecks

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan, checks=BootstrapChecks, host=VolumeHost)
        self._machines = self._checks.hosts
        self._directories: dict[str, Bootstrap] = {}
        """Holds what each copy of the cluster's directory has recorded."""
        self._bootstraps: list[Bootstrap] = []
        self._orders: list[bytes] = []
        self._tasks: list[asyncio.Task[None]] = []
        self._counts: Counter[str] = Counter()

    def run_all_phases(self) -> Violation | None:
        try:
            self._loop.run_until_complete(self._systems.start_servers())
            for host in self._machines.values():
                host.start()
            self._log.reset_start_time()
            self._run_plan_steps(self._context.plan)
            self._context.http_fault_rates = HttpFaultRates()
            self._loop.run_until_complete(self._end_faults())
            self._finish_commands()
            for bootstrap in self._bootstraps:
                self._recover_history(bootstrap)
        except Violation as violation:
            return violation
        return self._checks.violation

    def _perform_step(self, step: Step) -> None:
        running = [host for host in self._machines.values() if host.running_process]
        if len({host.volume.history for host in running}) > 1:
            self._counts[SIDE_BY_SIDE] = 1
        match step.do:
            case "bootstrap":
                self._start_command(self._run_bootstrap_command(step.to, step.with_.get("orders", math.inf)))
            case "replay":
                self._replay_orders()
            case "write":
                self._start_command(
                    self._propose_at_node(step.to, "proposer", "PROJECT_CREATED", f"p{len(self._tasks)}", brief="b")
                )
            case "replace":
                self._accept_store(self._machines[step.to])
            case "unmount" | "remount":
                host = self._machines[step.to]
                first = next(each for each in host.volumes if not each.is_destroyed)
                host.restart_with(host.add_volume() if step.do == "unmount" else first)
                self._faults.counts[step.do] += 1
            case _ if step.to != "leader":
                self._faults.perform_step(step)
            case _:
                if leader := find_leader(running):
                    self._faults.perform_step(replace(step, to=leader.name))

    def _on_delivery(self, source: str, target: str, message: dict[str, Any]) -> None:
        super()._on_delivery(source, target, message)
        self._checks.on_contact(source, target, message["type"])

    # --- what people do -----------------------------------------------------------------------------------------------

    def _start_command(self, command: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(self._loop.create_task(command))

    def _finish_commands(self) -> None:
        self._run_until(lambda: all(task.done() for task in self._tasks), RECOVERY_SECONDS, "a command never ended")
        for task in self._tasks:
            task.result()

    async def _run_bootstrap_command(self, copy: str, orders: float) -> None:
        context = self._context
        recorded = self._directories.get(copy)
        command = Bootstrapper(
            genesis=context.genesis,
            key=context.client_keys["admin"],
            recorded=recorded,
            record=partial(self._record_bootstrap, copy),
            backup=None,
            endpoints=[f"http://{name}" for name in context.names],
            transport=_InterruptibleHttp(context, f"admin-{len(self._tasks)}", self._orders, orders),
            clock=context.clock,
            patience=COMMAND_TIMEOUT_SECONDS,
            report=lambda _text: None,
        )
        try:
            begun = await command.run()
        except _Interrupted, BootstrapUnfinished:
            self._counts[INTERRUPTED] += 1
        except BootstrapRefused:
            self._counts[REFUSED] += 1
        else:
            self._counts[RESUMED] += bool(begun and recorded)

    def _record_bootstrap(self, copy: str, bootstrap: Bootstrap) -> None:
        self._directories[copy] = bootstrap
        self._checks.voters[History(bootstrap.stores.values())].update(bootstrap.stores.values())
        if bootstrap not in self._bootstraps:
            self._bootstraps.append(bootstrap)

    def _replay_orders(self) -> None:
        def send_to_all_nodes(body: bytes) -> None:
            for server in list(self._context.servers.values()):
                _ = server.send_request(
                    encode_request("POST", BOOTSTRAP_PATH, {"Content-Type": "application/json"}, body)
                )

        for number, body in enumerate(dict.fromkeys(self._orders)):
            self._loop.call_later(0.4 * number, send_to_all_nodes, body)
            self._counts[REPLAYED] += 1

    def _accept_store(self, host: VolumeHost) -> None:
        """Do as `swoosh member replace` asks: make sure that the old store never runs again, and accept the new one."""
        volume = host.volume
        leader = find_leader(
            each for each in self._machines.values() if each.running_process and each.volume.history == volume.history
        )
        if leader is None or host.running_process is None or not host.running_process.raft.is_rejoining:
            return
        voters = self._checks.voters[volume.history]
        for old in host.volumes:
            old.is_destroyed |= old is not volume and old.store_id in voters
        self._counts[REJOINED] += volume.store_id not in voters
        voters.add(volume.store_id)
        self._start_command(
            self._propose_at_node(
                leader.name, "admin", "MEMBER_REJOINED", CLUSTER, node=host.name, incarnation=volume.store_id
            )
        )

    async def _propose_at_node(self, at: str, role: str, transition: str, project: str, **inputs: str) -> None:
        context = self._context
        name = f"{role}-{self._loop.time()}-{sorted(inputs.values())}"
        client = Client(
            [f"http://{at}"],
            key=context.client_keys[role],
            cluster_id=context.cluster_id,
            policy=Policy(budget=2.0, attempt=1.0),
            transport=ClientHttp(context, name),
            clock=context.clock,
            entropy=SeededEntropy(f"{context.plan.seed}/{name}"),
        )
        with suppress(ClientError):
            await client.propose(transition, inputs=inputs, project=project)

    # --- at the end ---------------------------------------------------------------------------------------------------

    def _recover_history(self, bootstrap: Bootstrap) -> None:
        history = History(bootstrap.stores.values())
        hosts = list(self._machines.values())
        kept = {
            host.name: each
            for host in hosts
            for each in host.volumes
            if each.store_id in history and each.history in (history, None) and not each.is_destroyed
        }
        has_begun = any(each.history for each in kept.values())
        if 2 * len(kept) <= len(hosts) or not (has_begun or len(kept) == len(hosts)):
            return
        for host in hosts:
            host.kill()
        for host in hosts:
            host.restart_with(kept.get(host.name) or host.add_volume())
        self._directories[OWN_COPY] = bootstrap
        self._start_command(self._run_bootstrap_command(OWN_COPY, math.inf))
        self._run_until(self._is_whole_or_accept_stores, RECOVERY_SECONDS, "the cluster is not whole")
        for process in filter(None, (host.running_process for host in hosts)):
            differing = self._checks.projects[history].symmetric_difference(process.node.machine.project_ids())
            if differing := differing - {CLUSTER, DEFAULT_PROJECT}:
                raise Violation(HISTORIES_MIXED, f"{process.name} lacks, or has from elsewhere: {sorted(differing)}")
        self._counts[RECOVERED] += 1

    def _is_whole_or_accept_stores(self) -> bool:
        hosts = list(self._machines.values())
        for host in hosts:
            self._accept_store(host)
            self._finish_commands()
        return all(host.running_process for host in hosts) and are_ready(hosts) and have_applied_same_log(hosts)

    def build_result(self, violation: Violation | None, took: float) -> Result:
        return replace(super().build_result(violation, took), counts=dict(sorted(self._counts.items())))

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        super().close()
