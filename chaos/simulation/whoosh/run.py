"""Runs plans with WHOOSH's callers. Their history is checked once every copy of a request has arrived."""

import asyncio
from collections import Counter
from dataclasses import replace as replace_fields
from ipaddress import ip_network
from random import Random

from msgspec.structs import replace

from chaos.simulation import run as runs
from chaos.simulation.checks import Violation
from chaos.simulation.cluster_state import are_ready, find_leader, have_applied_same_log
from chaos.simulation.http import CALLER_ADDRESS
from chaos.simulation.node import NodeHost
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.plan import Plan, Step
from chaos.simulation.run import RECOVERY_SECONDS, Result, Simulation
from chaos.simulation.whoosh import balancer
from chaos.simulation.whoosh.plan import CALLERS_STEP, Callers, read_callers
from cluster.chaos.whoosh.callers import WhooshCaller
from cluster.chaos.whoosh.checker import find_violations, read_final_state
from cluster.chaos.whoosh.stories import WhooshStories
from cluster.config import NodeConfig
from cluster.http.whoosh.stated_times import TRUST_MS
from cluster.providers.issue_settings import IssueSettings
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.security.bearer_tokens import BearerAccessConfig
from cluster.security.secret_files import SecretString
from swoosh.wal import decode_wal_record

EXPECTED = (
    *(balancer.ABANDONED, balancer.HELD, *balancer.DISTURBANCES),
    *(balancer.NAMED_LATE, balancer.NAMED_LATE_WITH_WRONG_CLOCK, balancer.NAMED_REFUSED),
)
SECRET = SecretString("between the forge and the nodes")
WRONG_CLOCK_SECONDS = 6.0
"""Each of three nodes may believe a wrong clock at first: that of the caller, and that of the load balancer."""
BURST_CLAIMS = 5


def run_plan(plan: Plan) -> Result:
    """Run a plan, and return its result."""
    return runs.run_plan(plan, WhooshSimulation)


def _compute_refusal_seconds(plan: Plan, callers: Callers) -> float:
    """Return for how long wrong clocks may cost a caller its claims."""
    if any(step.do == "clock" for step in plan.steps):  # to a node whose clock jumps, all others seem set back
        return TRUST_MS / 1000 + WRONG_CLOCK_SECONDS
    return WRONG_CLOCK_SECONDS if callers.behind_ms or callers.balancer_behind_ms or plan.wall_offsets_us else 0.0


class WhooshHost(NodeHost):
    """Simulates a node that serves WHOOSH's callers and Gitea's webhooks, behind a trusted proxy."""

    def build_config(self) -> NodeConfig:
        return replace_fields(
            super().build_config(),
            whoosh=WhooshSettings(access=BearerAccessConfig(anonymous=frozenset({"admin"})), rate_per_minute=0),
            issues=IssueSettings(gitea_secret=SECRET),
            trusted_proxies=(ip_network(CALLER_ADDRESS),),
        )


class LastingLicenses(OutsideSystems):
    """Gives licenses that outlast every fault, so that no project is put on hold."""

    def restore_license_behaviour(self) -> None:
        self.authority.update_behaviour({"status": "active", "retry_after_s": 0, "life_ms": 3_600_000})


class WhooshSimulation(Simulation):
    """Performs one run with WHOOSH's callers."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan, systems=LastingLicenses, host=WhooshHost)
        callers = read_callers(plan)
        for host in self._hosts.values():
            host.has_tcp_info = callers.has_tcp_info
        self._balancer = balancer.SimulatedBalancer(self._context, self._clients, callers)
        self._caller = WhooshCaller(self._balancer, self._context.clock, callers.headers, callers.behind_ms)
        self._stories = WhooshStories(
            self._caller,
            Random(plan.seed),
            "w",
            refusal_seconds=_compute_refusal_seconds(plan, callers),
            rival_claims=BURST_CLAIMS if callers.has_bursts else 1,
            names_attempts=callers.names_attempts,
        )
        self._jobs: list[asyncio.Task[object]] = []

    def _perform_step(self, step: Step) -> None:
        if step.do != CALLERS_STEP:
            super()._perform_step(step)
            return
        stories = self._stories
        told = (
            *(stories.work_on_tasks(f"tasks-{number}") for number in range(3)),
            *(stories.form_councils(f"council-{number}") for number in range(2)),
            *(stories.change_issues(f"issues-{number}", SECRET) for number in range(2)),
            stories.report_statuses("agent"),
        )
        self._jobs = [self._loop.create_task(stories.tell(story)) for story in told]

    def _require_recovery(self) -> None:
        hosts = list(self._hosts.values())
        self._stories.stop()
        self._run_until(lambda: are_ready(hosts), RECOVERY_SECONDS, "not ready")
        deadline = self._loop.time() + 4 * RECOVERY_SECONDS
        while not all(job.done() for job in self._jobs) and self._loop.time() < deadline:
            self._run_for(0.5)
        self._run_for(max(balancer.DELAY_SECONDS) + 1.0)
        self._run_until(lambda: have_applied_same_log(hosts), RECOVERY_SECONDS, "not equal")
        self._check_history()
        self._run_until(lambda: all(job.done() for job in self._jobs), 0, "a story never ended")
        for job in self._jobs:
            job.result()
        self._run_until(lambda: have_applied_same_log(hosts), RECOVERY_SECONDS, "not equal")

    def _check_history(self) -> None:
        leader = find_leader(self._hosts.values())
        assert leader is not None, "all nodes are ready"
        store = leader.node.store
        records = [decode_wal_record(data) for name, _ in store.projects() for data in store.wal(name, 0, 1 << 30)]
        history = self._stories.history
        reading = self._loop.create_task(read_final_state(history, self._caller))
        self._run_until(reading.done, RECOVERY_SECONDS, "the final state cannot be read")
        if found := find_violations(history, records, reading.result()):
            for each in found:
                self._log.add_event("--", f"{each.kind}: {each.text}")
            raise Violation(*found[0])

    def build_result(self, violation: Violation | None, took: float) -> Result:
        result = super().build_result(violation, took)
        return replace(result, counts=dict(Counter(result.counts) + self._balancer.counts))

    def close(self) -> None:
        for job in self._jobs:
            job.cancel()
        super().close()
