"""The measured servers really carry out the requests of the load program."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import aiohttp
import psutil
import pytest

from chaos.bench import cpu_time, etcd, forwarding, ratios, request_paths, restate, scaling, secured, warm_servers
from chaos.bench.load import Figures, Unavailable
from chaos.bench.nodes import Nodes
from chaos.bench.workloads import WORKLOADS
from chaos.live import UnsupportedOnMachine
from tests.helpers.needs import needs

pytestmark = pytest.mark.extended

needs_restate = pytest.mark.skipif(bool(restate.missing()), reason=restate.missing())


async def done(request: Callable[[], Awaitable[int]]) -> int:
    """Repeat a request until it completes something."""
    while True:
        try:
            if operations := await request():
                return operations
        except Unavailable:
            continue


@pytest.mark.parametrize(
    "servers",
    [Nodes, pytest.param(restate.Restate, marks=needs_restate), pytest.param(etcd.Etcd, marks=needs("etcd"))],
)
async def test_each_system_accepts_the_requests_of_the_load_program(
    servers: Callable[[Path], Nodes | restate.Restate | etcd.Etcd], tmp_path: Path
) -> None:
    with closing(servers(tmp_path / "servers")) as peer:
        connection = await peer.connection_type.open(await peer.leader())
        try:
            first, second = await peer.create(connection, 2)
            late = replace(first)
            assert await done(lambda: peer.propose(connection, first)) == 1
            assert await peer.propose(connection, late) == 0
            assert late.head == first.head
            assert await done(lambda: peer.propose_all(connection, [first, second])) == 2
            assert await done(lambda: peer.read(connection, first)) == 1
            assert await done(lambda: peer.compete(connection, first)) == 1
            assert [await done(lambda: peer.work(connection, first, 0)) for _ in range(5)] == [1] * 5
        finally:
            connection.close()


@needs("haproxy")
async def test_requests_succeed_on_every_path(tmp_path, monkeypatch):
    async def four_requests_of_one_caller(requests, seconds):  # an agent's whole task
        return ratios.Turn(sum([await done(requests[0]) for _ in range(4)]))

    monkeypatch.setattr(ratios, "_measure_turn", four_requests_of_one_caller)
    found = await request_paths.paths_against_leader(1, tmp_path)
    assert [ratio.rate for ratio in found.values()] == [4] * 12


@needs("haproxy")
async def test_writes_reach_one_node_at_the_usual_address_and_all_at_the_other(tmp_path):
    async def count_nodes(address):
        names = set()
        for _ in range(6):
            async with aiohttp.request("POST", f"http://{address}/transition", json={}) as response:
                names.add(response.headers.get("X-Swoosh-Node"))
        return len(names)

    with closing(Nodes(tmp_path / "nodes")) as nodes:
        await nodes.leader()
        with closing(nodes.start_haproxy()) as balancer:
            async with asyncio.timeout(30):
                while (await count_nodes(balancer.address), await count_nodes(balancer.any_node_address)) != (1, 3):
                    await asyncio.sleep(0.1)


@needs("haproxy")
@pytest.mark.timeout(900)
async def test_every_row_of_cpu_time_is_measured_on_new_servers_of_each_system(tmp_path, monkeypatch):
    measured = []

    async def one_request(requests, servers, seconds):
        measured.extend(map(psutil.Process, servers))  # a bare ID may be used again during the test
        return Figures(await done(requests[0]), 1.0, 1.0, cpu_us=len(servers), background=0.0, others=0.0)

    monkeypatch.setattr(cpu_time, "measure_until_answered", one_request)
    monkeypatch.setattr(warm_servers, "WARM_UP_SECONDS", 0.1)
    try:
        found = await cpu_time.run(1, 0.0, tmp_path / "cpu")
    except UnsupportedOnMachine as error:
        pytest.skip(str(error))
    assert {title: [each[-1].rate for each in systems.values()] for title, systems in found.items()} == {
        title: [64 if title.startswith("64 ") else 1] * (2 if etcd.missing() else 3)
        for title, *_ in (*WORKLOADS, cpu_time.BALANCED_AGENTS, cpu_time.SPREAD_AGENTS, [cpu_time.IDLE_TITLE])
    }
    assert len(set(measured)) == len(measured)


@pytest.mark.extended
@pytest.mark.timeout(900)
async def test_forwarding_is_measured_both_ways_beside_the_release(tmp_path, monkeypatch):
    monkeypatch.setattr(forwarding, "AGENT_COUNTS", (3,))
    try:
        found = await forwarding.run(1, 0.5, tmp_path / "forwarding")
    except UnsupportedOnMachine as error:
        pytest.skip(str(error))
    assert [each.rate > 0 for ways in found.values() for [each] in ways.values()] == [True] * 4
    assert "3 agents, SWOOSH" in "".join(forwarding.format_table(found)) and not list(
        forwarding.list_missed_limits(found)
    )


@needs("haproxy")
@pytest.mark.timeout(900)
async def test_a_secured_cluster_answers_steps_and_reads_beside_the_open_ones(tmp_path, monkeypatch):
    async def one_request(requests, servers, seconds):
        return Figures(await done(requests[0]), 1.0, 1.0, cpu_us=len(servers), background=0.0, others=0.0)

    monkeypatch.setattr(cpu_time, "measure_until_answered", one_request)
    monkeypatch.setattr(warm_servers, "WARM_UP_SECONDS", 0.1)
    try:
        found = await secured.run(1, 0.0, tmp_path / "secured")
    except UnsupportedOnMachine as error:
        pytest.skip(str(error))
    assert [[each[-1].rate for each in systems.values()] for systems in found.values()] == [[1, 1, 1]] * 2
    assert "secured ÷ open" in secured.format_table(found)[0] and not list(secured.list_missed_limits(found))


async def test_both_sizes_of_a_poll_answer_with_a_full_page(tmp_path, monkeypatch):
    monkeypatch.setattr(scaling, "PROJECTS", scaling.PAGE + 1)
    found = await scaling.more_projects(1, tmp_path)
    assert found[scaling.POLLS_TITLE].rate > 0
