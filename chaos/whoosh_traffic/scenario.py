"""Runs the callers against three nodes behind HAProxy, kills leaders meanwhile, and judges the result.

The forge sends its next burst when the agents have nearly caught up. So the first and the last issues meet the same
number of open tasks, and their costs differ only by what the cluster has stored in between.
"""

import asyncio
import random
import time
from collections import Counter
from pathlib import Path

import msgspec

from chaos.bench.load import cpu
from chaos.whoosh_traffic import checks
from chaos.whoosh_traffic.callers import Agents, Forge
from chaos.whoosh_traffic.checks import Violation
from chaos.whoosh_traffic.issues import Issue
from chaos.whoosh_traffic.target import Stalled, TrafficTarget, run_traffic_target, wait_until_reached
from cluster.chaos.result import RunVerdict

BURST_MAX = 100
BACKLOG = 100
"""The forge waits while more issues than this are unfinished."""
CPU_SAMPLE, CPU_GROWTH_MAX = 1_000, 1.5
"""The last CPU_SAMPLE issues may cost at most CPU_GROWTH_MAX times the CPU time of the first."""
STALLED_SECONDS = 60.0


class Size(msgspec.Struct, frozen=True):
    """Describes a run's size. ``in_largest`` issues belong to one project; the others are spread over the rest."""

    agents: int
    projects: int
    issues: int
    in_largest: int
    kills: int


SIZES = {
    "small": Size(agents=6, projects=5, issues=400, in_largest=300, kills=1),
    "full": Size(agents=30, projects=200, issues=15_000, in_largest=11_000, kills=3),
}


class Result(msgspec.Struct, frozen=True):
    """Holds a run's figures.

    ``cpu_ms`` is the nodes' CPU time for an issue, among the first and among the last `CPU_SAMPLE` issues. It is
    measured only if no leader is killed during those.
    """

    size: Size
    seed: int
    seconds: int
    completed: int
    requests: int
    refusals: dict[str, int]
    cpu_ms: list[float]
    violations: list[str]

    @property
    def ending(self) -> RunVerdict:
        """Return the verdict."""
        return RunVerdict.VIOLATED if self.violations else RunVerdict.HELD


async def run_issue_traffic(size: Size, seed: int, directory: Path) -> Result:
    """Run the scenario once in an empty directory.

    Raises:
        UnsupportedOnMachine: haproxy is not installed.
    """
    async with run_traffic_target(directory) as site:
        api = site.api
        forge = Forge(api, site.service_token, site.webhook_secret, random.Random(f"forge {seed}"))
        agents = Agents(api, site.agent_token, random.Random(f"agents {seed}"))
        traffic = Traffic(size, site, forge, agents)
        start = time.monotonic()
        await traffic.run(random.Random(seed))
        seconds = round(time.monotonic() - start)
        requests = api.requests
        await site.cluster.wait_for_equal_states()
        listed = await site.read_all_tasks()
        completed_in_log = [
            f"{project}.{record['logged_inputs']['task']}"
            for project in traffic.projects
            async for record in site.read_log(project)
            if record["transition_name"] == "TASK_DONE"
        ]
    violations = [
        *traffic.violations,
        *checks.check_refusals(api.refusals, site.failovers),
        *checks.check_malformed_issues(forge.malformed),
        *checks.check_tasks(forge.accepted, forge.by_webhook, listed, agents.completions),
        *checks.check_log(listed, Counter(completed_in_log)),
    ]
    refusals = dict(Counter(each.kind for each in api.refusals).most_common())
    completed = len(agents.completions)
    return Result(
        size, seed, seconds, completed, requests, refusals, traffic.cpu_ms, checks.summarize_violations(violations)
    )


class Traffic:
    """Drives one run. Bursts, kills and measurements follow the number of completed issues, not the time."""

    def __init__(self, size: Size, site: TrafficTarget, forge: Forge, agents: Agents) -> None:
        self._size = size
        self._site = site
        self._forge = forge
        self._agents = agents
        self._between_kills = size.issues // (size.kills + 1)
        self.projects = [f"atlas-{number}" for number in range(size.projects)]
        self.cpu_ms: list[float] = []
        self.violations: list[Violation] = []

    async def run(self, rng: random.Random) -> None:
        """Create the projects, and go on until all issues are completed or the agents make no more progress."""
        for project in self.projects:
            await self._forge.create_project(project)
        try:
            async with asyncio.TaskGroup() as group:
                agents = [group.create_task(self._agents.run(f"chorus-{n}")) for n in range(self._size.agents)]
                group.create_task(self._send_issues(rng))
                group.create_task(self._kill_leaders())
                if self._between_kills > CPU_SAMPLE:
                    group.create_task(self._measure_cpu())
                await self._wait_until_completed(self._size.issues)
                for agent in agents:
                    agent.cancel()
        except* Stalled:
            self.violations.append(Violation("the agents stalled", f"after {len(self._agents.completions)} issues"))

    async def _send_issues(self, rng: random.Random) -> None:
        largest, *others = self.projects
        owners = [largest] * self._size.in_largest
        owners += [others[n % len(others)] for n in range(self._size.issues - len(owners))]
        rng.shuffle(owners)
        numbers: Counter[str] = Counter()
        issues = []
        for project in owners:
            numbers[project] += 1
            issues.append(Issue.draw_random(project, numbers[project], rng))
        count = BURST_MAX  # the first burst meets idle nodes
        while issues:
            await self._wait_until_completed(len(self._forge.accepted) - BACKLOG)
            await self._forge.send_burst(issues[:count])
            issues = issues[count:]
            count = rng.randint(1, BURST_MAX)

    async def _kill_leaders(self) -> None:
        for number in range(1, self._size.kills + 1):
            await self._wait_until_completed(number * self._between_kills)
            leader = await self._site.cluster.wait_until_ready()
            print(f"  killing the leader, {leader}, after {len(self._agents.completions):,} issues", flush=True)
            await self._site.kill_and_restart_leader(leader)

    async def _measure_cpu(self) -> None:
        """Compare the CPU time of the first issues with that of the last.

        The first sample begins once the backlog is built, and the last stops before the backlog runs out. Otherwise the
        first would pay for ingesting issues that the last only has to complete.
        """
        for start in (1, self._size.issues - CPU_SAMPLE - BACKLOG):
            await self._wait_until_completed(start)
            before = cpu(self._site.cluster.pids).servers
            await self._wait_until_completed(start + CPU_SAMPLE)
            self.cpu_ms.append(round((cpu(self._site.cluster.pids).servers - before) / CPU_SAMPLE * 1_000, 1))
        first, last = self.cpu_ms
        if last > CPU_GROWTH_MAX * first:
            self.violations.append(Violation("the last issues cost too much", f"{last / first:.2f} times the first"))

    async def _wait_until_completed(self, count: int) -> None:
        await wait_until_reached(count, lambda: len(self._agents.completions), STALLED_SECONDS)
