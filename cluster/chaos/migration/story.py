"""Takes a site through a migration as its operator would: all modes, the bypass, back to WHOOSH and forward again.

Callers work and faults happen in each stage. In the end, differences are planted, which the comparison must find.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any, NamedTuple

from cluster.chaos.migration import checker
from cluster.chaos.migration.callers import (
    BUSY_PROJECT,
    INGEST_PATH,
    MigrationCallers,
    build_issue_body,
    build_project_body,
)
from cluster.chaos.migration.checker import JsonRows, MigrationViolation
from cluster.chaos.migration.site import MigrationSite, Stage, call_whoosh
from cluster.cli.common.applied_everywhere import wait_until_members_have_applied

PARTS = ("council", "ingestion", "execution")
FIRST_BUSY_TASKS = 8
STEP_SECONDS_MAX = 120.0
COPY_ATTEMPTS_MAX = 10
CALM_SECONDS = 35.0
"""For 30 seconds after a node's start, the comparison skips mismatches."""
PLANTING_ATTEMPTS_MAX = 3
ROWS_PER_PAGE = 500
ROLLOUT_PLAN = {
    "number": 1,
    "clean_seconds": 0,
    "events": 1,
    "period_seconds": 3_600,
    "stop": {"difference": {"source": "differing_parts", "limit": 0}},
}
PLANTED_DIFFERENCES = tuple(
    (fault, request) for request in ("project", "role", "issue", "claim", "result") for fault in ("lost", "changed")
)


class WhooshSize(NamedTuple):
    """Says how many projects and tasks WHOOSH has at the start, besides those that the callers work on."""

    projects: int = 3
    tasks: int = 12


SMALL_WHOOSH = WhooshSize()


@dataclass
class MigrationOutcome:
    """Holds what a migration under faults has shown."""

    violations: list[MigrationViolation] = field(default_factory=list)
    calls: int = 0
    failed_calls: int = 0
    writes_at_whoosh: int = 0
    duplicates: int = 0
    compared: int = 0
    skipped: int = 0
    found_differences: int = 0
    elections_without_fault: int = 0


class _RolloutStuckError(Exception):
    """Signals that a step of the operator fails again and again."""


async def fill_whoosh(post: Callable[[str, object], Awaitable[Any]], size: WhooshSize) -> None:
    """Give WHOOSH its old data. Half of the tasks are in one project, and a tenth are completed.

    No node may run yet, since the comparison would rightly report changes of which it has seen no request.
    """
    names = [f"old-{number}" for number in range(size.projects)]
    for name in (BUSY_PROJECT, *names):
        await post("/api/v1/projects", build_project_body(name))
    for number in range(1, FIRST_BUSY_TASKS + 1):
        await post(INGEST_PATH, build_issue_body(BUSY_PROJECT, number))
    for number in range(1, size.tasks + 1):
        name = names[number // 2 % len(names) if number % 2 else 0]
        task = (await post(INGEST_PATH, build_issue_body(name, number)))["task_id"]
        for step in ("claim", "complete") if number % 10 == 0 else ():
            await post(f"/api/v1/tasks/{task}/{step}", {"agent_id": "veteran", "result": "Done."})


class MigrationStory:
    """Performs one migration, after `fill_whoosh`. ``tell`` gets a line for each stage."""

    def __init__(self, site: MigrationSite, seed: int, tell: Callable[[str], None]) -> None:
        self._site = site
        self._tell = tell
        self._callers = MigrationCallers(site, Random(seed), FIRST_BUSY_TASKS + 1)
        self._outcome = MigrationOutcome()
        self._last_step_index = 0

    async def run(self) -> MigrationOutcome:
        """Migrate, and return what has happened."""
        outcome = self._outcome
        try:
            await self._migrate()
            await self._check_systems()
            await self._plant_differences()
        except _RolloutStuckError as error:
            outcome.violations += checker.check_no_differences(await self._site.read_cluster("/shadow/report"))
            outcome.violations.append(MigrationViolation(checker.ROLLOUT_STUCK, str(error)))
        arrivals = (await call_whoosh(self._site, "GET", "/control/requests"))["requests"]
        outcome.violations[:0] = checker.check_arrivals(self._callers.writes, arrivals, self._site.freezes)
        outcome.violations = list(dict.fromkeys(outcome.violations))
        outcome.calls = self._callers.calls.total()
        outcome.failed_calls = self._callers.calls["failed"]
        outcome.writes_at_whoosh = len(arrivals)
        outcome.duplicates = sum(each.is_duplicate for each in self._callers.writes)
        return outcome

    async def _migrate(self) -> None:
        await self._switch("legacy")
        async with self._callers.run():
            await self._live_through(Stage.LEGACY)
            await self._switch("shadow")
            await self._propose("ROLLOUT_PLANNED", ROLLOUT_PLAN)
            await self._live_through(Stage.SHADOW)
            await self._copy_data(to_whoosh=False)
            await self._switch("swoosh")
            await self._live_through(Stage.SWOOSH)
            expires_ms = self._site.clock.wall_us() // 1000 + 3_600_000
            await self._propose("FLAG_SET", {"name": "bypass", "value": "on", "expires_ms": expires_ms})
            await self._live_through(Stage.BYPASS)
            await self._propose("FLAG_SET", {"name": "bypass", "value": "off"})
            await self._copy_data(to_whoosh=True)
            await self._switch("shadow")
            await self._live_through(Stage.BACK)
        await self._copy_data(to_whoosh=False)
        await self._switch("swoosh")
        await self._wait_for_all_nodes()
        async with self._callers.run():
            await self._live_through(Stage.SWOOSH_AGAIN)

    async def _live_through(self, stage: Stage) -> None:
        self._tell(f"Stage: {stage}")
        await self._site.cause_faults(stage)

    async def _switch(self, mode: str) -> None:
        for part in PARTS:
            await self._propose("FLAG_SET", {"name": f"route.{part}", "value": mode})

    async def _wait_for_all_nodes(self) -> None:
        """Wait as `swoosh rollout switch` does, but also through a fault. Other switches happen while callers work."""
        site = self._site
        index = self._last_step_index
        if behind := await wait_until_members_have_applied(site.read_cluster, index, site.clock, STEP_SECONDS_MAX):
            raise _RolloutStuckError(f"the switch does not reach {', '.join(behind)}")

    async def _propose(self, transition: str, inputs: Mapping[str, Any]) -> None:
        clock = self._site.clock
        deadline = clock.monotonic() + STEP_SECONDS_MAX
        while isinstance(outcome := await self._site.propose(transition, inputs), str):
            rollout = await self._site.read_cluster("/rollout")
            if transition == "ROLLOUT_PLANNED" and rollout["plan"]:  # an earlier attempt was applied
                return
            if rollout["halted"] or clock.monotonic() > deadline:
                raise _RolloutStuckError(f"{transition} {dict(inputs)}: {outcome}")
            await clock.sleep(1.0)
        self._last_step_index = outcome.index

    async def _copy_data(self, *, to_whoosh: bool) -> None:
        """Import or hand back until that succeeds. A step may be refused because a caller was quicker."""
        self._tell("Handing back" if to_whoosh else "Importing")
        problem = None
        for _ in range(COPY_ATTEMPTS_MAX):
            if (problem := await self._site.copy_data(to_whoosh=to_whoosh)) is None:
                return
            await self._site.clock.sleep(1.0)
        raise _RolloutStuckError(f"the {'hand-back' if to_whoosh else 'import'} fails: {problem}")

    async def _check_systems(self) -> None:
        site = self._site
        calm_at = site.clock.monotonic() + CALM_SECONDS
        await self._copy_data(to_whoosh=True)
        ours = await _read_lists(site.read_cluster)
        self._outcome.violations += checker.check_agreement(ours, await _read_lists(partial(call_whoosh, site, "GET")))
        await self._switch("shadow")
        await site.clock.sleep(max(0.0, calm_at - site.clock.monotonic()))
        report = await site.read_cluster("/shadow/report")
        self._outcome.violations += checker.check_no_differences(report)
        self._outcome.compared = sum(part["compared"] for part in report["summary"].values())
        self._outcome.skipped = report.get("skipped", 0)
        if halted := (await site.read_cluster("/rollout"))["halted"]:
            raise _RolloutStuckError(f"the rollout has halted: {halted['sign']}")

    async def _plant_differences(self) -> None:
        """Plant each difference in a project of its own. Start again after an election, which takes WHOOSH as it is."""
        self._tell("Planting differences")
        missed: list[str] = []
        for attempt in range(PLANTING_ATTEMPTS_MAX):
            term = await self._read_term()
            names = [f"planted-{attempt}-{fault}-{request}" for fault, request in PLANTED_DIFFERENCES]
            for name, (fault, request) in zip(names, PLANTED_DIFFERENCES, strict=True):
                await self._plant_difference(name, fault, request)
            missed = await self._wait_for_differences(names)
            if not missed or term == await self._read_term():
                break
        self._outcome.found_differences = len(PLANTED_DIFFERENCES) - len(missed)
        self._outcome.violations += [MigrationViolation(checker.MISSED_DIFFERENCE, each) for each in missed]
        report = await self._site.read_cluster("/shadow/report")
        self._outcome.violations += checker.check_no_differences(report, ["planted-"])

    async def _read_term(self) -> object:
        return (await self._site.read_cluster("/health"))["consensus"]["term"]

    async def _plant_difference(self, name: str, fault: str, request: str) -> None:
        agent = {"agent_id": "planter"}
        requests = {
            "project": ("/api/v1/projects", build_project_body(name)),
            "role": (f"/api/v1/councils/{name}/claims", {**agent, "role_name": "lead"}),
            "issue": (INGEST_PATH, build_issue_body(name, 7)),
            "claim": (f"/api/v1/tasks/{name}.7/claim", agent),
            "result": (f"/api/v1/tasks/{name}.7/complete", {**agent, "result": "Done."}),
        }
        for kind, (path, body) in requests.items():
            if kind == request:
                await call_whoosh(self._site, "PATCH", "/control", {"plant": [fault]})
            await self._callers.write_until_decided("planter", path, body)
            if kind == request:
                return

    async def _wait_for_differences(self, projects: Sequence[str]) -> list[str]:
        """Return the projects in which the comparison does not find a difference in time."""
        clock = self._site.clock
        deadline = clock.monotonic() + STEP_SECONDS_MAX
        while True:
            found = {each["project"] for each in (await self._site.read_cluster("/shadow/report"))["examples"]}
            missed = [each for each in projects if each not in found]
            if not missed or clock.monotonic() > deadline:
                return missed
            await clock.sleep(1.0)


async def _read_lists(read: Callable[[str], Awaitable[Any]]) -> dict[str, JsonRows]:
    lists: dict[str, JsonRows] = {}
    for name in ("projects", "tasks"):
        rows: list[Mapping[str, Any]] = []
        while page := (await read(f"/api/v1/{name}?limit={ROWS_PER_PAGE}&offset={len(rows)}"))[name]:
            rows += page
        lists[name] = rows
    return lists
