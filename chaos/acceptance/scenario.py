"""Runs three real nodes under random transitions and faults, collects the evidence, and prints the verdicts."""

import asyncio
import json
import random
from collections import Counter
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, NamedTuple

from chaos.acceptance import criteria, replay
from chaos.acceptance.moves import TIDE_SECONDS, AllRegionMoves
from chaos.live.moves import AGENTS
from chaos.live.nemesis import Nemesis
from chaos.live.outside import Haproxy
from chaos.live.plans import load
from chaos.live.random_proposers import PROJECTS, RandomProposers
from chaos.live.run import HISTORY, fetch_node_dumps, prepare_cluster
from chaos.live.servers import Authority, Sink
from chaos.live.tools import require
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.local_faults import LOCAL_FAULTS
from cluster.chaos.migration.live import MIGRATION_FAULTS, StageFaults, start_migration_site
from cluster.chaos.migration.story import MigrationOutcome
from cluster.chaos.own_projects import ChaosExperiment
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, Plan, build_default_plan
from cluster.chaos.programs import ExpectationFailed
from cluster.chaos.result import ChaosResult, RunVerdict, judge_chaos_run
from cluster.chaos.run import RunObservations, inject_faults_and_observe, run_callers_in_background
from cluster.chaos.throwaway import start_throwaway_cluster
from cluster.config import packaged_chart
from swoosh.client import ClientError

LOST_SHARE = 0.03
LICENSE_MS = 8_000
PRESENCE_MS = 5_000
SLOW_LICENSE_SECONDS = 10.0
PATIENCE_SECONDS = 420.0
_SIMULATED = (
    "Simulated: all callers, among them WHOOSH's agents and their forge, and WHOOSH, KACHING, BUBBLE, the MCP server "
    "and the provisioner. The nodes, their disks and HAProxy were real."
)


class Workload(NamedTuple):
    """Says how many transitions the nodes must accept at least, and who proposes them.

    The faults take their time however few transitions are wanted, so only pauses make a short run cheap.
    """

    transitions: int
    callers: int = 12
    projects: int = PROJECTS
    pause_seconds: float = 0.0


async def check_acceptance(transitions: int, seed: int, directory: Path) -> RunVerdict:
    """Run the acceptance test, and print its result."""
    print(f"Seed {seed}: three nodes accept {transitions:,} random transitions under faults.", flush=True)
    evidence = await collect_evidence(Workload(transitions), build_default_plan(LOCAL_FAULTS), seed, directory)
    regions = criteria.count_by_region(evidence.replay.steps)
    lines = criteria.check_criteria(evidence)
    print("Transitions by region:", ", ".join(f"{name} {regions[name]:,}" for name in packaged_chart().project.regions))
    print(_SIMULATED, "", f"The hash of the whole state at index {evidence.replay.last_index:,}:", sep="\n")
    for name, found in (*sorted(evidence.hashes.items()), ("replay", evidence.replay.cluster_hash)):
        print(f"  {name}  {found}")
    verdict = RunVerdict.HELD if all(line.has_passed for line in lines) else RunVerdict.VIOLATED
    print("", *lines, f"acceptance: {verdict.name}", sep="\n")
    return verdict


async def collect_evidence(
    workload: Workload, whoosh_plan: Plan, seed: int, directory: Path, migration_faults: StageFaults = MIGRATION_FAULTS
) -> criteria.Evidence:
    """Run the ``workload`` under faults, and then the callers of `swoosh chaos` on new nodes, by ``whoosh_plan``.

    Then migrate from a simulated WHOOSH on further nodes.
    """
    require("haproxy")
    plan = Plan(steps=(*load("dead-servers").steps, *load("rolled-back-disk").steps), name="acceptance")
    async with prepare_cluster(plan, directory, seed=seed, windows=f"tidal:{TIDE_SECONDS}") as nemesis:
        cluster = nemesis.cluster
        run = _Run(nemesis, workload)
        result = await run.drive(plan, directory)
        survey = await cluster.wait_for_equal_states()
        dumps = await fetch_node_dumps(cluster)
        with suppress(ExpectationFailed):  # the fourth criterion names what is missing
            await run.sink.wait_for_all_records(next(iter(dumps.values())))
        for node in cluster.running:
            cluster.stop(node)
        folders = [*map(cluster.get_node_directory, cluster.nodes)]
        [index] = {report["consensus"]["last_applied"] for report in survey.reports.values()}
        print("Replaying the logs.", flush=True)
        replayed = replay.replay_from_genesis(folders, index)
        snapshot_findings = [each for folder in folders for each in replay.replay_from_newest_snapshot(folder)]
    print("Running WHOOSH's callers through HAProxy, while leaders fail and messages are disturbed.", flush=True)
    records = {node: [*map(json.loads, b"".join(dump.values()).splitlines())] for node, dump in dumps.items()}
    return criteria.Evidence(
        replay=replayed,
        hashes={node: report["cluster_hash"] for node, report in survey.reports.items()},
        post_hashes={
            node: {(it["project"], it["seq"]): it["state_post_hash"] for it in each} for node, each in records.items()
        },
        snapshot_findings=snapshot_findings,
        history_violations=[*result.wrong, *result.accidents, *result.skipped],
        decisions=run.decisions,
        whoosh=await _run_chaos_behind_haproxy(whoosh_plan, seed, directory),
        migration=await _migrate_behind_haproxy(migration_faults, seed, directory),
    )


async def _migrate_behind_haproxy(faults: StageFaults, seed: int, directory: Path) -> MigrationOutcome:
    print("Migrating from a simulated WHOOSH behind HAProxy, while nodes fail.", flush=True)
    async with start_migration_site(seed, faults) as site:
        with closing(Haproxy.of_nodes(directory, site.cluster.endpoints)) as haproxy:
            haproxy.start()
            site.via = haproxy.url
            return await site.migrate()


async def _run_chaos_behind_haproxy(plan: Plan, seed: int, directory: Path) -> RunObservations:
    async with start_throwaway_cluster(plan.nodes, seed) as throwaway:
        cluster = throwaway.faults.cluster
        with closing(Haproxy.of_nodes(directory, cluster.endpoints)) as haproxy:
            haproxy.start()
            command = f"make acceptance SEED={seed}"
            experiment = ChaosExperiment(plan, seed, "chaos-", command, via=haproxy.url, whoosh=throwaway.whoosh)
            return await experiment.run(throwaway.faults, cluster.load_key("operator"), "HAProxy", asyncio.Future())


class _Run:
    """Injects each fault until it has had its effect. The Decision Records at the sink show how far the run is."""

    def __init__(self, nemesis: Nemesis, workload: Workload) -> None:
        self._nemesis = nemesis
        self._cluster = nemesis.cluster
        self._workload = workload
        sink, kaching = (nemesis.tools.servers[each] for each in (FaultKind.STOP_SINK, FaultKind.STOP_AUTHORITY))
        assert isinstance(sink, Sink)
        assert isinstance(kaching, Authority)
        self.sink = sink
        self._kaching = kaching
        sink.on_record = self._receive_decision
        self.decisions: dict[tuple[str, int], dict[str, Any]] = {}
        self._projects: set[str] = set()
        self._accepted: Counter[str] = Counter()
        self._are_members_present = True
        self._capacity_changes = 0

    def _receive_decision(self, decision: dict[str, Any]) -> None:
        key = decision["project"], decision["delivery"]["seq"]
        self._accepted[decision["transition"]] += key not in self.decisions
        self.decisions[key] = decision
        if decision["transition"] == "PROJECT_CREATED":
            self._projects.add(decision["project"])

    async def drive(self, plan: Plan, directory: Path) -> ChaosResult:
        """Start the nodes, run callers and faults, and check the callers' history."""
        cluster = self._cluster
        journal = HistoryJournal(directory / HISTORY)
        self._kaching.authority.update_behaviour({"life_ms": LICENSE_MS})
        cluster.append_config_section("[log]\nkeep_entries = 1000000")
        cluster.start()
        await cluster.wait_until_ready()
        crowd = RandomProposers(
            cluster,
            journal,
            self._workload.callers,
            self._nemesis.seed,
            moves=AllRegionMoves(cluster),
            lost_share=LOST_SHARE,
            projects=self._workload.projects,
            pause_seconds=self._workload.pause_seconds,
        )
        observed = await inject_faults_and_observe(
            plan,
            self._nemesis,
            callers=run_callers_in_background(journal, crowd.run, self._report_facts),
            faults=lambda _: self._inject_faults(),
            records=lambda _: fetch_node_dumps(cluster),
            network="loopback",
            command=f"make acceptance SEED={self._nemesis.seed}",
        )
        print(
            f"Of {crowd.sent:,} proposals, {crowd.duplicated:,} were duplicates, {crowd.reordered:,} were reordered, "
            f"{crowd.dropped:,} dropped. The free capacity was reported {self._capacity_changes:,} times, at random."
        )
        return judge_chaos_run(*observed)

    async def _inject_faults(self) -> None:
        await self._await_next("EXECUTION_NEXT_WINDOW")
        await self._nemesis.run_steps(
            [FaultStep(do=FaultKind.KILL, to=FaultTarget.LEADER), *load("rolled-back-disk").steps]
        )
        print("  the license server is slow, and then denies the license", flush=True)
        self._kaching.delay_seconds = SLOW_LICENSE_SECONDS
        await self._await_license_phase("GRACE")
        self._kaching.delay_seconds = 0.0
        self._kaching.authority.update_behaviour({"status": "denied"})
        await self._await_license_phase("EXPIRED")
        self._kaching.authority.update_behaviour({"status": "active", "life_ms": 3_600_000})
        await self._await_license_phase("ACTIVE")
        print("  the councils' members are absent", flush=True)
        self._are_members_present = False
        await self._await_next("EXECUTION_QUORUM_LOST")
        self._are_members_present = True
        await self._await_next("CONTROL_RECOVERED")
        await self._nemesis.run_steps([FaultStep(do=FaultKind.STOP_TOOL_SERVER, to=FaultTarget.LEADER)])
        wanted = self._workload.transitions
        for count in range(self._accepted.total(), wanted, 2_000):
            await self._wait_until(lambda: self._accepted.total() >= count)  # noqa: B023
            await self._nemesis.run_steps([FaultStep(do=FaultKind.KILL, to=FaultTarget.ANY)])
        await self._wait_until(lambda: self._accepted.total() >= wanted and self._has_covered_all_regions())

    def _has_covered_all_regions(self) -> bool:
        chart = packaged_chart().project
        taken = (each for name, each in chart.transitions.items() if self._accepted[name])
        return chart.regions.keys() <= {region for each in taken for region in (each.region, *each.also)}

    async def _wait_until(self, holds: Callable[[], bool]) -> None:
        await self._cluster.wait_for("further transitions", holds, PATIENCE_SECONDS)

    async def _await_next(self, transition: str) -> None:
        before = self._accepted[transition]
        await self._cluster.wait_for(transition, lambda: self._accepted[transition] > before, PATIENCE_SECONDS)

    async def _await_license_phase(self, phase: str) -> None:
        """Ask the nodes, since they deliver no records without a license."""
        async with self._cluster.open_client() as client:

            async def has_phase() -> bool:
                state = await client.state("p-00", projection=["License"])
                return state is not None and state.projection["License"]["Phase"] == phase

            await self._cluster.wait_for(f"a license in {phase}", has_phase, PATIENCE_SECONDS)

    async def _report_facts(self, until: asyncio.Event) -> None:
        """Report the members' presence and a random capacity, and repair the environments that the crowd finds ill."""
        chance = random.Random(self._nemesis.seed)
        members = [self._cluster.load_key(each) for each in AGENTS]
        async with self._cluster.open_client("provider") as client:
            while not until.is_set():
                facts = [client.fact("health", each, {"status": "green"}) for each in self._projects]
                facts.append(client.fact("capacity", "default", {"units_free": chance.randrange(12)}))
                for each in members if self._are_members_present else ():
                    facts.append(client.fact("agent", each.principal, {"name": "member"}, valid_ms=PRESENCE_MS))
                with suppress(ClientError):
                    await asyncio.gather(*facts, asyncio.sleep(1))
                    self._capacity_changes += 1
