"""Replaces a running WHOOSH as docs/whoosh.md says, in a few minutes, while callers work and leaders are killed.

Three real nodes stand before the simulated WHOOSH. Each part is compared, switched, sent back and switched again, by
the commands of an operator. No caller may notice anything, and nothing may differ, neither in the comparison nor in
golden captures. WHOOSH's open task becomes part of a plan, and SWOOSH must answer its claim and its completion. At last
WHOOSH loses a change on purpose. The rollout must halt, and stay halted when its leader dies and when all nodes are
restarted, until an admin signs a new plan. tests/system/test_shadow.py compares copies that a proxy makes.
"""

import asyncio
import json
import subprocess
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path
from typing import Any

import aiohttp
import msgspec

from chaos.live import copying_proxy, scripted
from chaos.live.scripted import TOOL, TOOL_VERSION, ScriptedProject
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import ExpectationFailed, find_free_ports, run_swoosh_checked
from cluster.chaos.result import RunVerdict
from cluster.from_whoosh.parts import WHOOSH_PARTS, find_api_part_for_path
from cluster.runtime.children import ChildProcess, ProcessGroupMode, StdioTarget, build_swoosh_command
from swoosh.client import Client
from swoosh.proposal import CLUSTER

PATIENCE_SECONDS = 30.0
PAUSE_SECONDS = 0.2
ROLES = ("agent", "developer", "service")
MOVED, AGENT = scripted.PROJECT, "ada"
"""These name the project whose open task moves from WHOOSH to SWOOSH, and the agent that works on it."""
TASK = f"/tasks/{MOVED}.1"
PLAN = """clean_seconds: 2
events: 3
period_seconds: 60
stop: {difference: {source: differing_parts, limit: 0}}
"""
MASK = Path(__file__).parents[2] / "deploy" / "whoosh-mask.json"
READS = "".join(
    json.dumps({"path": f"/api/v1{path}"}) + "\n"
    for path in (f"/councils/{MOVED}", f"/councils/{MOVED}/artifacts", TASK)
)
"""Both sides have these documents after the switch. Their lists differ, since SWOOSH has only what it was given."""


class Result(msgspec.Struct, frozen=True):
    """What happened.

    Attributes:
        stories: how many projects callers brought from their creation to a completed task.
        golden: how many captured answers of WHOOSH a node gave as well.
        halted_s: how long it took from the lost change to the entry in the log.
        answered: counts the answers by part and side.
    """

    stories: int
    compared: int
    differences: int
    golden: int
    halted_s: float
    answered: dict[str, dict[str, int]]
    violations: tuple[str, ...]

    @property
    def ending(self) -> RunVerdict:
        """Return HELD if no caller has noticed anything, or else VIOLATED."""
        return RunVerdict.VIOLATED if self.violations else RunVerdict.HELD


class Callers:
    """Calls WHOOSH's routes to take one new project after the other from its creation to a completed task.

    As a load balancer would, it tries the next node if one is down or not ready.
    """

    def __init__(self, endpoints: list[str], session: aiohttp.ClientSession) -> None:
        self._endpoints = endpoints
        self._session = session
        self.stories = 0
        self.noticed: list[str] = []
        self.answered = {part: Counter[str]() for part in WHOOSH_PARTS}

    async def run(self) -> None:
        """Work on new projects until cancelled."""
        for number in count(1):
            await self._take_project_through_work(f"story-{number}")
            self.stories += 1
            await asyncio.sleep(PAUSE_SECONDS)

    async def create_open_task(self) -> None:
        """Create a project with an agent and an open task."""
        issue = {"number": 1, "title": "Draw the map"}
        await self._post("/agents/register", agent_id=AGENT, capabilities=["maps"])
        await self._post("/projects", project_id=MOVED, project_brief="b", core_roles=["lead"])
        await self._post(f"/councils/{MOVED}/claims", agent_id=AGENT, role_name="lead")
        await self._post("/tasks/ingest", project_id=MOVED, issue=issue)

    async def work_on_moved_task(self, step: str) -> None:
        """Claim or complete the task that moved. SWOOSH has to answer."""
        side = await self._post(f"{TASK}/{step}", agent_id=AGENT, artifacts=["ucxl://any:any@any:map/*^/"])
        if side != "swoosh":
            self.noticed.append(f"POST {TASK}/{step} was not answered by SWOOSH")

    async def _take_project_through_work(self, name: str) -> None:
        agent = f"agent-{name}"
        where = f"https://git.example/{name}"
        issue = {"number": 7, "title": "Write it", "url": f"{where}/issues/7"}
        await self._post(f"/agents/{AGENT}/status", status="ready")
        await self._post("/agents/register", agent_id=agent, capabilities=["writing"])
        await self._post("/projects", project_id=name, project_brief="b", repository=where, core_roles=["lead"])
        await self._post(f"/councils/{name}/claims", agent_id=agent, role_name="lead")
        await self._post("/tasks/ingest", project_id=name, repository=where, issue=issue)
        await self._post(f"/tasks/{name}.7/claim", agent_id=agent)
        await self._post(f"/tasks/{name}.7/complete", agent_id=agent, artifacts=["ucxl://any:any@any:done/*^/"])

    async def _post(self, path: str, **said: Any) -> str:
        """Send a request until it succeeds, and return which side has responded.

        Agents know the status 409, which means that the role is not offered yet.
        """
        last = ""
        for turn in range(int(PATIENCE_SECONDS / PAUSE_SECONDS)):
            url = f"{self._endpoints[turn % len(self._endpoints)]}/api/v1{path}"
            try:
                async with self._session.post(url, json=said) as reply:
                    last = f"{reply.status} {(await reply.text())[:300]}"
                    if reply.status < 300:
                        side = "swoosh" if "X-Swoosh-Node" in reply.headers else "whoosh"
                        self.answered[find_api_part_for_path(f"/api/v1{path}") or "council"][side] += 1
                        return side
                    if reply.status not in (404, 409, 502, 503):
                        break
            except (aiohttp.ClientError, TimeoutError) as error:
                last = f"{type(error).__name__} {error}"
            await asyncio.sleep(PAUSE_SECONDS)
        self.noticed.append(f"POST {path}: {last}")
        return ""


class Operator:
    """Uses the commands of docs/whoosh.md."""

    def __init__(self, cluster: LiveCluster, say: Callable[[str], object]) -> None:
        self._cluster = cluster
        self._say = say

    async def switch_part(self, part: str, route: str) -> None:
        """Switch a part as soon as it may be switched, and wait until every running node has the new route."""
        if route == "swoosh":
            await self._cluster.wait_for(f"the gate of {part} to open", lambda: self._may_switch(part))
        await self._run_rollout_command("switch", part, route, "--key", str(self._cluster.keys / "admin.pem"))
        for node in self._cluster.running:
            async with Client([self._cluster.nodes[node]]) as client:
                latest = await client.state(CLUSTER, projection=["Flags"])
                assert latest is not None
                await client.state(CLUSTER, projection=["Flags"], consistency="local", min_index=latest.index)

    async def sign_plan(self, number: int) -> None:
        """Put a plan into force."""
        plan = self._cluster.directory / f"rollout-{number}.yaml"
        plan.write_text(f"number: {number}\n{PLAN}")
        await self._run_rollout_command("resume", str(plan), "--key", str(self._cluster.keys / "admin.pem"))

    async def fetch_status(self) -> dict[str, Any]:
        """Return what `swoosh rollout status` reports."""
        found: dict[str, Any] = json.loads((await self._run_swoosh("rollout", "status", "-o", "json")).stdout or "{}")
        return found

    @property
    def node(self) -> str:
        """Return the address of a running node."""
        return self._cluster.nodes[self._cluster.running[-1]]

    async def compare_golden(self, one: str, other: str, *options: str, requests: str = "") -> int:
        """Capture the responses of one side, and compare those of the other. Return how many there are."""
        asked = self._cluster.directory / "requests.jsonl"
        captured = self._cluster.directory / "whoosh.jsonl"
        asked.write_text(requests)
        self._say(f"swoosh golden capture {one}")
        chosen = ("--requests", str(asked)) if requests else ()
        await asyncio.to_thread(run_swoosh_checked, "golden", "capture", one, str(captured), *chosen)
        self._say(f"swoosh golden compare {other}")
        await asyncio.to_thread(run_swoosh_checked, "golden", "compare", str(captured), other, *options)
        return len(captured.read_text().splitlines())

    async def take_over(self, whoosh: str, briefs: Path) -> None:
        """Import what WHOOSH holds. Roles can be claimed once the leader has begun the council."""

        async def try_to_import() -> bool | None:
            done = await self._run_swoosh("whoosh", "import", whoosh, "--briefs", str(briefs))
            return done.returncode == 0 or None

        self._say(f"swoosh whoosh import {whoosh}")
        await self._cluster.wait_for("the import", try_to_import)

    async def _may_switch(self, part: str) -> bool | None:
        checked = await self._run_swoosh("rollout", "check", part)
        if "halted" in checked.stdout:
            raise ExpectationFailed(f"the rollout is halted: {json.dumps(await self.fetch_status(), indent=1)}")
        return checked.returncode == 0 or None

    async def _run_rollout_command(self, *arguments: str) -> None:
        self._say(f"swoosh rollout {' '.join(arguments[: arguments.index('--key')])}")
        await asyncio.to_thread(run_swoosh_checked, "rollout", *arguments, *self._endpoints)

    async def _run_swoosh(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return await asyncio.to_thread(self._cluster.swoosh, *arguments, *self._endpoints)

    @property
    def _endpoints(self) -> list[str]:
        return [part for node in self._cluster.running for part in ("--endpoint", self._cluster.nodes[node])]


async def rehearse_replacement(directory: Path, *, say: Callable[[str], object] = str) -> Result:
    """Replace the simulated WHOOSH. Each command is reported to ``say``."""
    [port] = find_free_ports(1)
    url = f"http://127.0.0.1:{port}"
    cluster = LiveCluster.create_on_free_ports(directory / "cluster", "--windows", "always_open", "--replaces", url)
    for node in cluster.nodes:
        config = cluster.get_node_directory(node) / "swoosh.toml"
        allowed = f"[whoosh]\nanonymous = {json.dumps(ROLES)}\nrate_per_minute = 0"
        config.write_text(config.read_text().replace("[whoosh]", allowed, 1))
    simulated = copying_proxy.create_simulated_whoosh(directory, port)
    simulated.start()
    try:
        cluster.start()
        await cluster.wait_until_ready()
        return await _replace_whoosh(cluster, Operator(cluster, say), url)
    finally:
        cluster.close()
        simulated.close()


async def _replace_whoosh(cluster: LiveCluster, operator: Operator, whoosh: str) -> Result:
    await operator.switch_part("all", "shadow")
    await operator.sign_plan(1)
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=PATIENCE_SECONDS)) as session:
        callers = Callers(cluster.endpoints, session)
        await callers.create_open_task()
        await _import_and_plan(cluster, operator, whoosh)
        golden = await operator.compare_golden(operator.node, whoosh)
        async with _run_callers(callers):
            for part in WHOOSH_PARTS:
                await operator.switch_part(part, "swoosh")
                await _kill_leader(cluster)
            await callers.work_on_moved_task("claim")
            await operator.switch_part("all", "shadow")
            await _kill_leader(cluster)
            for part in WHOOSH_PARTS:
                await operator.switch_part(part, "swoosh")
            await callers.work_on_moved_task("complete")
            told = callers.stories
            while callers.stories < told + 2:
                await asyncio.sleep(PAUSE_SECONDS)
        golden += await operator.compare_golden(whoosh, operator.node, "--mask", f"@{MASK}", requests=READS)
    said = await operator.fetch_status()
    compared = sum(part["compared"] for part in said["comparison"].values())
    differences = sum(part["differences"] for part in said["comparison"].values())
    violations = list(callers.noticed)
    if differences or said["halted"]:
        violations.append(f"{differences} differences, halted: {said['halted']}")
    halted_s = await _check_halt(cluster, operator, whoosh)
    return Result(
        stories=callers.stories,
        compared=compared,
        differences=differences,
        golden=golden,
        halted_s=halted_s,
        answered={str(part): dict(sides) for part, sides in callers.answered.items()},
        violations=tuple(violations),
    )


async def _import_and_plan(cluster: LiveCluster, operator: Operator, whoosh: str) -> None:
    """Import WHOOSH's open task, and let a worker make a plan of it."""
    briefs = cluster.directory / "briefs"
    pins = json.dumps({TOOL: TOOL_VERSION})
    await operator.take_over(whoosh, briefs)
    project = ScriptedProject(cluster)
    try:
        await project.connect_to_followers()
        await project.wait_for_phase("Boot", "LICENSED")
        await scripted.ingest(project)
        await project.report_fact("tool", TOOL, {"reachable": True, "version": TOOL_VERSION})
        await scripted.provision(project)
        command = build_swoosh_command(
            *("worker", "run", "--project", MOVED, "--pins", pins),
            *("--brief-file", str(briefs / f"{MOVED}.md"), "--work", str(cluster.directory / "work")),
            *("--key", str(cluster.keys / "proposer.pem"), "--endpoint", cluster.endpoints[0]),
        )
        worker = ChildProcess(
            command, stderr=StdioTarget.INHERITED, group=ProcessGroupMode.INHERITED
        ).start_without_event_loop()
        try:
            await project.wait_for_phase("Execution", "WORK")
        finally:
            worker.terminate()
            worker.wait()
    finally:
        await project.close()


async def _check_halt(cluster: LiveCluster, operator: Operator, whoosh: str) -> float:
    """Let WHOOSH lose a change. The halt must outlive its leader and a restart of all nodes, and only a new plan may
    end it."""

    async def is_halted() -> bool | None:
        return bool((await operator.fetch_status()).get("halted")) or None

    async with aiohttp.ClientSession(raise_for_status=True) as session:
        async with session.patch(f"{whoosh}/control", json={"plant": ["lost"]}):
            began = time.time()
        lost = {"project_id": "lost", "project_brief": "b", "core_roles": ["lead"]}
        async with session.post(f"{cluster.endpoints[0]}/api/v1/projects", json=lost):
            pass
    await cluster.wait_for("the rollout to halt", is_halted)
    async with cluster.open_client() as client:
        commands = [record async for record in client.wal("@cluster")]
    stamp_us = next(each["timestamp"] for each in commands if each["transition_name"] == "ROLLOUT_HALTED")
    halted_s: float = round(stamp_us / 1e6 - began, 1)
    await _kill_leader(cluster)
    await _check_still_halted(operator)
    cluster.kill(*cluster.running)
    cluster.start()
    await cluster.wait_until_ready()
    await _check_still_halted(operator)
    await operator.sign_plan(2)
    if await is_halted():
        raise ExpectationFailed("a new plan did not let the rollout go on")
    return halted_s


async def _check_still_halted(operator: Operator) -> None:
    """Check that the plan which was in force cannot end the halt."""
    try:
        await operator.sign_plan(1)
    except ExpectationFailed as refused:
        if "a new plan needs a higher number" in str(refused) and (await operator.fetch_status())["halted"]:
            return
        raise
    raise ExpectationFailed("a plan that was signed before let a halted rollout go on")


async def _kill_leader(cluster: LiveCluster) -> None:
    leader = await cluster.wait_until_ready()
    cluster.kill(leader)
    await cluster.wait_until_ready()
    cluster.start(leader)
    await cluster.wait_until_ready()


@asynccontextmanager
async def _run_callers(callers: Callers) -> AsyncIterator[None]:
    """Keep the callers working during the block."""
    working = asyncio.create_task(callers.run())
    try:
        yield
    finally:
        working.cancel()
        await asyncio.wait([working])
