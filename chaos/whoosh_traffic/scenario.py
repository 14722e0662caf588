"""Runs the callers against three nodes behind HAProxy, kills leaders meanwhile, and judges the result.

The forge sends its next burst when the agents have nearly caught up. So the first and the last issues meet the same
number of open tasks, and their costs differ only by what the cluster has stored in between.
"""

from __future__ import annotations

import asyncio
import random
import secrets
import time
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import closing
from pathlib import Path

import aiohttp
import msgspec

from chaos.bench.load import cpu
from chaos.live.outside import Haproxy
from chaos.live.tools import require
from chaos.whoosh_traffic import checks
from chaos.whoosh_traffic.api import Api, bearer
from chaos.whoosh_traffic.callers import Agents, Forge
from chaos.whoosh_traffic.checks import Document, Failover, Violation
from chaos.whoosh_traffic.issues import Issue
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import Trouble
from cluster.chaos.result import Ending

BURST_MAX = 100
BACKLOG = 100
"""The forge waits while more issues than this are unfinished."""
CPU_SAMPLE, CPU_GROWTH_MAX = 1_000, 1.5
"""The last so many issues may cost so many times the CPU time of the first."""
HEALTH_CHECK_SECONDS = 1.0
"""How long HAProxy's configuration takes to notice that a node is ready."""
STALLED_SECONDS, LOOK_SECONDS = 60.0, 0.02
PAGE = 500
CONFIGURATION = '[whoosh]\ntokens = "tokens.age"\ngitea_secret = "gitea.age"\nrate_per_minute = 1000000'


class Size(msgspec.Struct, frozen=True):
    """``in_largest`` of the issues belong to one project, and the others are spread over the rest."""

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
    """``cpu_ms`` is the nodes' CPU time for an issue, among the first and the last `CPU_SAMPLE`. It is measured only
    if no kill falls among those."""

    size: Size
    seed: int
    seconds: int
    completed: int
    requests: int
    refusals: dict[str, int]
    cpu_ms: list[float]
    violations: list[str]

    @property
    def ending(self) -> Ending:
        """Whether everything held."""
        return Ending.VIOLATED if self.violations else Ending.HELD


class Stalled(Exception):
    """Accepted issues are unfinished, and agents have stopped completing any."""


async def conduct(size: Size, seed: int, directory: Path) -> Result:
    """Run once in an empty directory.

    Raises:
        Unfit: haproxy is not installed.
    """
    require("haproxy")
    service_token, agent_token, webhook_secret = (secrets.token_hex(16) for _ in range(3))
    cluster = LiveCluster.create(directory / "cluster")
    cluster.seal("tokens.age", f"forge service {service_token}\nswarm agent {agent_token}")
    cluster.seal("gitea.age", webhook_secret)
    cluster.configure(CONFIGURATION)
    with closing(cluster), closing(Haproxy.of_nodes(directory, cluster.endpoints)) as balancer:
        cluster.start()
        await cluster.ready()
        balancer.start()
        async with aiohttp.ClientSession(balancer.url, connector=aiohttp.TCPConnector(limit=0)) as session:
            api = Api(session)
            forge = Forge(api, service_token, webhook_secret, random.Random(f"forge {seed}"))
            agents = Agents(api, agent_token, random.Random(f"agents {seed}"))
            traffic, start = Traffic(size, cluster, forge, agents), time.monotonic()
            await traffic.run(random.Random(seed))
            seconds, requests = round(time.monotonic() - start), api.requests
            await cluster.agreed()
            listed = await _all_tasks(api, service_token)
            logged = Counter([task async for task in _logged_completions(api, traffic.projects)])
    violations = [
        *traffic.violations,
        *checks.refusals(api.refusals, traffic.failovers),
        *checks.malformed_issues(forge.malformed),
        *checks.tasks(forge.accepted, forge.by_webhook, listed, agents.completions),
        *checks.log(listed, logged),
    ]
    refusals = dict(Counter(each.kind for each in api.refusals).most_common())
    completed = len(agents.completions)
    return Result(size, seed, seconds, completed, requests, refusals, traffic.cpu_ms, checks.summary(violations))


class Traffic:
    """The course of one run. Bursts, kills and measurements follow the number of completed issues, not the time."""

    def __init__(self, size: Size, cluster: LiveCluster, forge: Forge, agents: Agents) -> None:
        self._size, self._cluster, self._forge, self._agents = size, cluster, forge, agents
        self._between_kills = size.issues // (size.kills + 1)
        self.projects = [f"atlas-{number}" for number in range(size.projects)]
        self.failovers: list[Failover] = []
        self.cpu_ms: list[float] = []
        self.violations: list[Violation] = []

    async def run(self, chance: random.Random) -> None:
        """Create the projects, and go on until all issues are completed or the agents make no more progress."""
        for project in self.projects:
            await self._forge.create(project)
        try:
            async with asyncio.TaskGroup() as group:
                agents = [group.create_task(self._agents.run(f"chorus-{n}")) for n in range(self._size.agents)]
                group.create_task(self._send_issues(chance))
                group.create_task(self._kill_leaders())
                if self._between_kills > CPU_SAMPLE:
                    group.create_task(self._measure_cpu())
                await self._until_completed(self._size.issues)
                for agent in agents:
                    agent.cancel()
        except* Stalled:
            self.violations.append(Violation("the agents stalled", f"after {len(self._agents.completions)} issues"))

    async def _send_issues(self, chance: random.Random) -> None:
        largest, *others = self.projects
        owners = [largest] * self._size.in_largest
        owners += [others[n % len(others)] for n in range(self._size.issues - len(owners))]
        chance.shuffle(owners)
        numbers: Counter[str] = Counter()
        issues = []
        for project in owners:
            numbers[project] += 1
            issues.append(Issue.draw(project, numbers[project], chance))
        count = BURST_MAX  # the first burst meets idle nodes
        while issues:
            await self._until_completed(len(self._forge.accepted) - BACKLOG)
            await self._forge.send_burst(issues[:count])
            issues, count = issues[count:], chance.randint(1, BURST_MAX)

    async def _kill_leaders(self) -> None:
        for number in range(1, self._size.kills + 1):
            await self._until_completed(number * self._between_kills)
            leader, start = await self._cluster.ready(), time.monotonic()
            self._cluster.kill(leader)
            print(f"  killed the leader, {leader}, after {len(self._agents.completions):,} issues", flush=True)
            await self._cluster.ready()
            self.failovers.append(Failover(start, time.monotonic() + HEALTH_CHECK_SECONDS))
            self._cluster.start(leader)

    async def _measure_cpu(self) -> None:
        """The sample at the end stops before the backlog runs out, and the one at the start begins once it is built.
        Otherwise the first would pay for ingesting issues that the last only has to complete."""
        for start in (1, self._size.issues - CPU_SAMPLE - BACKLOG):
            await self._until_completed(start)
            before = cpu(self._cluster.pids).servers
            await self._until_completed(start + CPU_SAMPLE)
            self.cpu_ms.append(round((cpu(self._cluster.pids).servers - before) / CPU_SAMPLE * 1_000, 1))
        first, last = self.cpu_ms
        if last > CPU_GROWTH_MAX * first:
            self.violations.append(Violation("the last issues cost too much", f"{last / first:.2f} times the first"))

    async def _until_completed(self, count: int) -> None:
        seen, seen_at = 0, time.monotonic()
        while (completed := len(self._agents.completions)) < count:
            if completed > seen:
                seen, seen_at = completed, time.monotonic()
            elif time.monotonic() - seen_at > STALLED_SECONDS:
                raise Stalled
            await asyncio.sleep(LOOK_SECONDS)


async def _all_tasks(api: Api, token: str) -> list[Document]:
    tasks: list[Document] = []
    while page := (await _read(api, f"/api/v1/tasks?limit={PAGE}&offset={len(tasks)}", bearer(token)))["tasks"]:
        tasks += page
    return tasks


async def _logged_completions(api: Api, projects: Sequence[str]) -> AsyncIterator[str]:
    """The task's id for each completion in the projects' write-ahead logs."""
    for project in projects:
        start = 1
        while start is not None:
            page = await _read(api, f"/wal?project={project}&from={start}&limit={PAGE}", {})
            for record in page["records"]:
                if record["transition_name"] == "TASK_DONE":
                    yield f"{project}.{record['logged_inputs']['task']}"
            start = page["next"]


async def _read(api: Api, path: str, headers: dict[str, str]) -> Document:
    response = await api.call("read", path, headers)
    if not response.ok:
        raise Trouble(f"GET {path} got {response.status}: {response.body}")
    return response.body
