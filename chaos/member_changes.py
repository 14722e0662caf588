"""Measures what callers behind a load balancer notice when the members change.

One real node grows to three and to five, and then the first two are removed while the first leads. Callers work through
HAProxy meanwhile, and the history checker checks their responses. The pause of a change is the longest time without an
acknowledged write, from the start of `swoosh member change` until the removed nodes have stopped.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from itertools import pairwise
from pathlib import Path
from typing import Any

import aiohttp
import msgspec

from chaos.live.outside import Haproxy
from chaos.live.run import fetch_node_dumps
from chaos.live.tools import require
from chaos.whoosh_traffic.api import Api, encode
from cluster.chaos.checker.agreement import check_consistency
from cluster.chaos.checker.history import Attempt, ProposalResponseKind, count_outcomes
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import Plan
from cluster.chaos.programs import LOOPBACK, ExpectationFailed, find_free_base_port, run_swoosh_checked
from cluster.chaos.result import RunVerdict, list_unanswered_calls
from cluster.chaos.traffic import TrafficGenerator, list_project_names
from swoosh.client.tasks import Board

CHANGES = ((1, 2, 3), (1, 2, 3, 4, 5), (3, 4, 5))
CALLERS = Plan(steps=(), callers=8, pause=0.05, answered=True)
CALM_SECONDS = 2.0
PAUSE_SECONDS_MAX = 5.0
COUNCILS = ("formed", "forming")


class Result(msgspec.Struct, frozen=True):
    """Holds one run. ``pauses`` has the seconds of each change, and ``outcomes`` counts the callers' outcomes."""

    pauses: tuple[float, ...]
    outcomes: dict[str, int]
    violations: tuple[str, ...]

    @property
    def ending(self) -> RunVerdict:
        """Return HELD if nothing was lost and no pause was too long, or else VIOLATED."""
        return RunVerdict.VIOLATED if self.violations or max(self.pauses) > PAUSE_SECONDS_MAX else RunVerdict.HELD


async def change_members(cluster: LiveCluster, wanted: Mapping[str, str], seconds: int = 50) -> str:
    """Change to these members, {name: base URL}, as the manual says. Return what the command has printed."""
    new = [name for name in wanted if name not in cluster.nodes]
    words = [f"{name}={url.removeprefix('http://')}" if name in new else name for name, url in wanted.items()]
    command = asyncio.create_task(
        asyncio.to_thread(
            cluster.swoosh, "member", "change", cluster.directory, *words, "--wait", seconds, timeout=seconds + 60
        )
    )
    for name in new:
        cluster.register_node(name, wanted[name])
    await cluster.wait_for(
        "the new directories", lambda: command.done() or all(cluster.get_node_directory(n).exists() for n in new)
    )
    for name in new:
        cluster.start(name)
    done = await command
    if done.returncode:
        raise ExpectationFailed(f"swoosh member change has failed: {done.stderr}{cluster.format_log_tails()}")
    for name in sorted(cluster.nodes.keys() - wanted.keys()):
        await asyncio.to_thread(cluster.stop_and_forget_node, name)
    await cluster.wait_until_ready()
    return done.stderr


async def measure_member_changes(directory: Path) -> Result:
    """Run the scenario once in an empty directory.

    Raises:
        UnsupportedOnMachine: haproxy is not installed.
    """
    require("haproxy")
    base = find_free_base_port(5)
    home = directory / "cluster"
    urls = {number: f"http://{LOOPBACK}:{base + number}" for number in range(1, 6)}
    run_swoosh_checked(
        "init", home, "--nodes", 1, "--base-port", base, "--windows", "always_open", "--insecure-signers"
    )
    cluster = LiveCluster(home)
    cluster.set_readers("anybody")
    balancer = Haproxy.of_nodes(directory, list(urls.values()))
    journal = HistoryJournal(directory / "history.jsonl")
    try:
        cluster.start()
        await cluster.wait_until_ready()
        balancer.start()
        async with aiohttp.ClientSession(balancer.url) as session:
            await _begin_work(cluster, Api(session))
            spans = await _change_under_load(cluster, urls, balancer.url, journal)
            lost = [each async for each in _find_lost_work(cluster, Api(session))]
        projects = list_project_names(CALLERS, "")
        dumps = {
            node: {name: dump[name] for name in projects} for node, dump in (await fetch_node_dumps(cluster)).items()
        }
    finally:
        journal.close()
        balancer.close()
        cluster.close()
    run_swoosh_checked("verify", cluster.get_node_directory("node-5"), "--replay")
    events = journal.events
    written = sorted(
        each.end for each in events if isinstance(each, Attempt) and each.verdict is ProposalResponseKind.ACCEPTED
    )
    pauses = [
        max(b - a for a, b in pairwise([*written, spans[-1][1]]) if a < end and b > start) for start, end in spans
    ]
    return Result(
        pauses=tuple(round(pause, 2) for pause in pauses),
        outcomes={str(name): count for name, count in count_outcomes(events).items()},
        violations=(
            *map(str, check_consistency(events, dumps, converged=True).violations),
            *list_unanswered_calls(events),
            *lost,
        ),
    )


async def _change_under_load(
    cluster: LiveCluster, urls: Mapping[int, str], balancer: str, journal: HistoryJournal
) -> list[tuple[float, float]]:
    """Make all changes while callers work. Return when each change began and ended."""
    done = asyncio.Event()
    spans = []
    traffic = TrafficGenerator(
        ObservedCluster(cluster.cluster_id, {"haproxy": balancer}), cluster.load_key("operator"), journal, CALLERS
    )
    working = asyncio.create_task(traffic.run(done))
    try:
        for numbers in CHANGES:
            if await cluster.wait_until_ready() != "node-1":
                await asyncio.to_thread(
                    run_swoosh_checked, "leader", "transfer", "--to", "node-1", *cluster.build_client_options("admin")
                )
            await asyncio.sleep(CALM_SECONDS)
            began = time.monotonic()
            await change_members(cluster, {f"node-{number}": urls[number] for number in numbers})
            await asyncio.sleep(CALM_SECONDS)
            spans.append((began, time.monotonic()))
    finally:
        done.set()
        await working
    return spans


async def _begin_work(cluster: LiveCluster, api: Api) -> None:
    """Create state that only the first node's key vouches for: a formed council and an incomplete one. Claim a task."""
    roles = [{"role_name": "architect"}, {"role_name": "developer"}]
    for name in COUNCILS:
        await _call_api(api, "opportunities/council", council_id=name, project_brief="A parser.", core_roles=roles)
        await _call_api(api, f"councils/{name}/claims", agent_id="ada", role_name="architect")
    await _fill_last_seat(cluster, api, "formed")
    async with cluster.open_client("operator") as operator, cluster.open_client("agent-1") as agent:
        await Board(operator, "formed").add([{"id": "parser", "title": "Write it"}])
        await Board(agent, "formed").claim("parser", agent="agent-1", seconds=900)


async def _find_lost_work(cluster: LiveCluster, api: Api) -> AsyncIterator[str]:
    await _fill_last_seat(cluster, api, "forming")
    async with cluster.open_client("agent-1") as client:
        for name in COUNCILS:
            council = await _call_api(api, f"councils/{name}")
            if (council["election"], [each["agent_id"] for each in council["members"]]) != (1, ["ada", "bob"]):
                yield f"the council {name} did not survive: {council}"
            async for record in client.wal(name):
                if record["transition_name"] in ("LICENSE_GRACE", "LICENSE_EXPIRED"):
                    yield f"{name} has lost its license at index {record['index']}"
        state = await client.state("formed", projection=["Tasks"])
        if state is None or state.projection["Tasks"]["Entries"]["parser"]["State"] != "CLAIMED":
            yield "the claim of a task did not survive"


async def _fill_last_seat(cluster: LiveCluster, api: Api, council: str) -> None:
    async def is_seated() -> bool:
        return bool((await _call_api(api, f"councils/{council}"))["members"])

    await _call_api(api, f"councils/{council}/claims", agent_id="bob", role_name="developer")
    await cluster.wait_for(f"the council {council} to be seated", is_seated)


async def _call_api(api: Api, path: str, **body: Any) -> dict[str, Any]:
    response = await api.call(path, f"/api/v1/{path}", {}, encode(body) if body else None)
    if not response.ok:
        raise ExpectationFailed(f"{path}: {response.status} {response.body}")
    return response.body
