"""Takes councils of WHOOSH's agents through two cycles, with tidal windows and a real ``swoosh helper``.

Agents and helper reach the nodes through HAProxy. The leader is killed just as an agent sends a result.
"""

import asyncio
import json
import random
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

import msgspec

from chaos.whoosh_traffic import checks, council_checks
from chaos.whoosh_traffic.checks import Document, Violation
from chaos.whoosh_traffic.council_callers import CYCLES, Agents, Owner
from chaos.whoosh_traffic.target import Stalled, TrafficTarget, run_traffic_target, wait_until_reached
from chaos.whoosh_traffic.tide import PARTS, Part, Tide, logged_ms, steps_outside_windows
from cluster.chaos.programs import LOOPBACK, SWOOSH_COMMAND, BackgroundProgram, find_free_port, run_swoosh_checked
from cluster.chaos.result import RunVerdict
from cluster.http.connections import serve_app_on_port

STALLED_PERIODS, STALLED_SECONDS = 3, 120.0
"""The run has stalled if no result or plan is accepted for this many periods of the tide, plus this many seconds."""


class Size(msgspec.Struct, frozen=True):
    """Describes a run's size. Each plan has ``tasks`` tasks, and a task takes up to one period of the tide."""

    councils: int
    agents: int
    tasks: int
    period_seconds: int
    kills: int


SIZES = {
    "small": Size(councils=3, agents=4, tasks=4, period_seconds=6, kills=1),
    "full": Size(councils=20, agents=30, tasks=5, period_seconds=60, kills=3),
}


class Result(msgspec.Struct, frozen=True):
    """Holds a run's figures.

    ``results_in_review_window`` counts the results that were accepted while the window for work was closed.
    ``steps_checked`` counts the logged steps that have a window.
    """

    size: Size
    seed: int
    seconds: int
    results: int
    results_in_review_window: int
    results_repeated: int
    tasks_read: int
    steps_checked: dict[str, int]
    requests: int
    refusals: dict[str, int]
    refusals_for_closed_window: int
    violations: list[str]

    @property
    def ending(self) -> RunVerdict:
        """Return the verdict."""
        return RunVerdict.VIOLATED if self.violations else RunVerdict.HELD


async def run_council_traffic(size: Size, seed: int, directory: Path) -> Result:
    """Run the scenario once in an empty directory.

    Raises:
        UnsupportedOnMachine: haproxy is not installed.
    """
    port = find_free_port()
    names = [f"chorus-{number}" for number in range(size.agents)]
    discover = json.dumps([f"http://{LOOPBACK}:{port}/{name}" for name in names])
    windows = ("--windows", f"tidal:{size.period_seconds}")
    tide = Tide(size.period_seconds * 1000)
    async with run_traffic_target(directory, *windows, whoosh=f"discover = {discover}") as site:
        setting = json.dumps({"name": "council_review", "value": "optional"})
        run_swoosh_checked(
            "propose",
            "SETTING_SET",
            "--project",
            "@cluster",
            "--inputs",
            setting,
            *site.cluster.build_client_options("admin"),
        )
        agents = Agents(site.api, site.agent_token, names, size.period_seconds, random.Random(seed))
        folders = [directory / "repositories" / f"atlas-{number}" for number in range(size.councils)]
        owners = [Owner(site.api, site.service_token, folder, size.tasks) for folder in folders]
        command = (*SWOOSH_COMMAND, "helper", "--key", site.cluster.keys / "proposer.pem", "--endpoint", site.url)
        with closing(BackgroundProgram(directory / "helper.log", *command, cwd=directory)) as helper:
            helper.start()
            async with serve_app_on_port(agents.build_app(), LOOPBACK, port):
                start = time.monotonic()
                violations = await _run_callers(site, size, owners, agents)
        seconds = round(time.monotonic() - start)
        requests = site.api.requests
        refused = list(site.api.refusals)
        await site.cluster.wait_for_equal_states()
        listed = await site.read_all_tasks()
        read = [await site.read_document(f"/api/v1/tasks/{quote(task['id'], safe='')}") for task in listed]
        records: list[Document] = []
        for owner in owners:
            logged = [record async for record in site.read_log(owner.council)]
            violations += council_checks.check_log(owner, logged)
            records += logged
    violations += [
        *council_checks.check_refusals(refused, site.failovers),
        *council_checks.check_waits(refused, tide, time.time() - time.monotonic()),
        *council_checks.check_tasks(owners, agents.sent, listed),
        *council_checks.check_single_reads(listed, read),
        *steps_outside_windows(records, tide),
    ]
    results = [record for record in records if record["transition_name"] in council_checks.RESULTS]
    return Result(
        size=size,
        seed=seed,
        seconds=seconds,
        results=len(results),
        results_in_review_window=sum(tide.part_at(logged_ms(record)) is Part.REVIEW for record in results),
        results_repeated=agents.repeated,
        tasks_read=len(read),
        steps_checked=dict(Counter(step for record in records if (step := record["transition_name"]) in PARTS)),
        requests=requests,
        refusals=dict(Counter(each.kind for each in refused).most_common()),
        refusals_for_closed_window=sum(map(council_checks.is_for_closed_window, refused)),
        violations=checks.summarize_violations(violations),
    )


async def _run_callers(site: TrafficTarget, size: Size, owners: Sequence[Owner], agents: Agents) -> list[Violation]:
    """Let the callers work until every council has submitted twice, or until they stall."""
    results = size.councils * CYCLES * size.tasks
    stalled_seconds = STALLED_PERIODS * size.period_seconds + STALLED_SECONDS

    def count_progress() -> int:
        return agents.answered + sum(owner.submissions for owner in owners)

    async def kill_leaders() -> None:
        for number in range(1, size.kills + 1):
            await wait_until_reached(number * results // (size.kills + 2), lambda: len(agents.sent), stalled_seconds)
            leader = await site.cluster.wait_until_ready()
            if len(agents.sent) < results:
                agents.is_sending.clear()
                await agents.is_sending.wait()
            print(f"  killing the leader, {leader}, at result {len(agents.sent)} of {results}", flush=True)
            await site.kill_and_restart_leader(leader)

    violations = []
    try:
        async with asyncio.TaskGroup() as group:
            working = group.create_task(agents.run())
            group.create_task(kill_leaders())
            for number, owner in enumerate(owners):
                group.create_task(owner.run(edits_early=number % 2 == 0))
            await wait_until_reached(results + size.councils * CYCLES, count_progress, stalled_seconds)
            working.cancel()
    except* Stalled:
        submitted = sum(owner.submissions for owner in owners)
        violations.append(
            Violation("the councils stalled", f"after {len(agents.sent)} results, {submitted} submissions")
        )
    return violations
