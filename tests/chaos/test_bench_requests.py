"""The benchmark sends the same bytes as the SDK, so its figures are those that real callers get."""

import asyncio
import re
from contextlib import suppress
from itertools import count

import pytest

from chaos.bench.connection import connected
from chaos.bench.peer import Project
from chaos.bench.requests import BARE, RequestForm, Requests
from chaos.bench.steps import POLICY
from swoosh import hlc
from swoosh.client import Client, Draft, Key, Rejected
from swoosh.client.stamps import HlcGenerator
from swoosh.client.tasks import Board
from swoosh.hashing import compute_raw_sha256, digest

KEY = Key.from_seed(bytes(32))
HEAD = digest("state", {})
COMMIT = compute_raw_sha256(b"t-0").hex()


@pytest.fixture(autouse=True)
def same_time_and_keys(monkeypatch):
    """With the same stamp and idempotency key, even the signatures are the same."""
    stamp = hlc.compute_next_hlc(1_800_000_000_000, hlc.ZERO_HLC)
    monkeypatch.setattr(hlc, "compute_next_hlc", lambda *_: stamp)
    monkeypatch.setattr(HlcGenerator, "next_hlc", lambda _: stamp)
    monkeypatch.setattr("uuid.uuid4", lambda: "b0573c19-26ef-4542-b142-6f462fceb44d")
    monkeypatch.setattr(Requests, "numbers", count())


@pytest.fixture
async def server():
    """Its address, and the requests that it has received. It answers each with 400, so nobody sends one again."""
    received = []

    async def record(reader, writer):
        head = await reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"Content-Length: (\d+)", head)
        received.append(head + await reader.readexactly(int(length[1]) if length else 0))
        writer.write(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}")
        writer.close()

    async with await asyncio.start_server(record, "127.0.0.1") as listening:
        yield f"127.0.0.1:{listening.sockets[0].getsockname()[1]}", received


async def send_as_benchmark(address, form):
    requests = Requests(KEY, KEY, "cluster", form)
    async with connected([address], 1) as (connection,):
        await requests.propose(connection, Project("atlas", HEAD))
        await requests.compete(connection, Project("atlas", HEAD))
        for _ in range(4):
            await requests.work(connection, Project("atlas", HEAD), 7)
        with suppress(RuntimeError):
            await requests.propose_all(connection, [Project("atlas", HEAD), Project("lyra", HEAD)])
        with suppress(RuntimeError):
            await requests.read(connection, Project("atlas", HEAD))


async def send_as_sdk(address, token):
    async with Client(f"http://{address}", key=KEY, token=token, cluster_id="cluster") as client:
        await client.propose("POLICY_UPDATED", inputs=POLICY, project="atlas", decided_on=HEAD)
        await client.propose("POLICY_UPDATED", inputs=POLICY, project="atlas", on_stale="resubmit")
        board = Board(client, "atlas")
        await board.add([{"id": "t-0", "title": "Measure"}])
        await board.claim("t-0", agent="agent-7", seconds=600)
        await board.done("t-0", commit=COMMIT)
        await board.judge("t-0", COMMIT, "approve")
        await client.batch([Draft("POLICY_UPDATED", POLICY, name, decided_on=HEAD) for name in ("atlas", "lyra")])
        with suppress(Rejected):
            await client.state("atlas")


@pytest.mark.parametrize("token", ["", "sesame"])
async def test_the_benchmark_sends_the_bytes_that_the_sdk_sends(server, token):
    address, received = server
    await send_as_sdk(address, token)
    await send_as_benchmark(address, RequestForm.of_sdk(token=token))
    assert len(received) == 16
    assert received[8:] == received[:8]


async def test_bare_requests_differ_from_the_sdk_s_only_in_their_optional_parts(server):
    address, received = server
    await send_as_sdk(address, "")
    await send_as_benchmark(address, BARE)
    optional = re.compile(rb"(Accept|Accept-Encoding|Prefer|User-Agent): .*\r\n|&consistency=linearizable")
    assert received[8:] == [optional.sub(b"", request) for request in received[:8]]


async def test_each_agent_signs_with_its_own_key(server):
    address, received = server
    requests = Requests(KEY, KEY, "cluster")
    requests.agent_keys = [Key.generate(), Key.generate()]
    async with connected([address], 1) as (connection,):
        for agent, key in enumerate(requests.agent_keys):
            await requests.with_form(BARE).work(connection, Project("atlas", HEAD), agent)
            assert f'"signer":"{key.principal}"'.encode() in received[agent]
