"""Callers of v1.0.0 and of WHOOSH behind a real HAProxy with the committed configuration, in front of three real nodes.

They know one address and nothing about the cluster (`chaos.live.legacy`). The effects on them when nodes are killed or
restarted are printed: use `pytest -s`, or see the report of a failure. `make failover` shows more.
"""

import asyncio
import json
import time
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from itertools import cycle
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import aiohttp
import pytest

from chaos.bench.connection import connected
from chaos.live import LiveCluster, legacy
from chaos.live.failover import CALLERS, measure_faults_under_load
from chaos.live.legacy import PlainCallers, RequestFactory
from chaos.live.outside import Haproxy
from cluster.network.closing import close_listening_port
from swoosh.client import Accepted, Client
from tests.helpers.needs import needs
from tests.system.conftest import Found, Start

pytestmark = [needs("haproxy"), pytest.mark.usefixtures("each_haproxy")]

DEADLINE = 60.0


@pytest.fixture
async def cluster(found: Found) -> LiveCluster:
    """Three ready nodes that accept unsigned proposals. Their ports are set with the variables of v1.0.0."""
    made = found("--windows", "always_open", "--insecure-signers")
    for node, url in made.nodes.items():
        # All callers come from one address here, and are one signer.
        unlimited = {"SWOOSH_WHOOSH_RATE_PER_MINUTE": "0", "SWOOSH_PROJECTS_PER_SIGNER": "0"}
        made.environment[node] |= {"SWOOSH_LISTEN_ADDR": f":{urlsplit(url).port}"} | unlimited
    made.start()
    await made.wait_until_ready()
    return made


@pytest.fixture
def balancer(cluster: LiveCluster, start: Start, tmp_path: Path) -> Haproxy:
    return start(Haproxy.of_nodes(tmp_path, cluster.endpoints))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("kind", "fault", "times"),
    [
        (legacy.build_proposal_request, "kill", 2),
        (legacy.build_project_request, "kill", 2),
        (legacy.build_proposal_request, "restart", 3),
    ],
    ids=["v1.0.0, leader killed", "WHOOSH, leader killed", "v1.0.0, rolling restart"],
)
async def test_every_request_succeeds_once(
    cluster: LiveCluster, balancer: Haproxy, kind: RequestFactory, fault: str, times: int
) -> None:
    """`make failover` reports the number of 503 answers: few, and none with fast disks."""
    callers = PlainCallers(balancer.url, kind, CALLERS)
    result = await measure_faults_under_load(cluster, callers, fault, times, balancer.count_dropped_requests)
    print(f"nobody was granted anything for {result.gaps} s; {result}")
    assert result.violations == ()


# --- one by one -------------------------------------------------------------------------------------------------------


@pytest.fixture
async def session() -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=legacy.PATIENCE_SECONDS)) as opened:
        yield opened


async def post(
    session: aiohttp.ClientSession, url: str, caller: str, *, pad: int = 0, request_id: str = ""
) -> tuple[int, dict[str, Any], Mapping[str, str]]:
    """The first request of a caller; ``pad`` adds white space to its body."""
    ask = legacy.build_proposal_request(caller, 1)
    headers = {**ask.headers, **({"X-Request-Id": request_id} if request_id else {})}
    async with session.post(url + ask.path, data=ask.body + b" " * pad, headers=headers) as reply:
        return reply.status, await reply.json(), reply.headers


@pytest.mark.extended
async def test_writes_go_to_the_leader(cluster: LiveCluster, balancer: Haproxy, session: aiohttp.ClientSession) -> None:
    callers = (f"direct-{number}" for number in range(10_000))

    async def led() -> str | None:
        """Wait until the leader has answered three requests in a row, so that no other node is asked."""
        answers = [await post(session, balancer.url, next(callers)) for _ in range(3)]
        if {status for status, _, _ in answers} != {200}:
            return None  # an election
        by = {(headers["X-Swoosh-Node"], headers["X-Swoosh-Leader"]) for _, _, headers in answers}
        node, leader = by.pop()
        return node if not by and node == leader else None

    leader = await cluster.wait_for("the balancer to know the leader", led)
    cluster.kill(leader)
    assert (await post(session, balancer.url, "meanwhile"))[0] in (200, 503)
    assert await cluster.wait_for("the balancer to know the next", led) != leader


@pytest.mark.extended
async def test_requests_get_an_id_and_may_exceed_the_retry_buffer(
    cluster: LiveCluster, balancer: Haproxy, session: aiohttp.ClientSession
) -> None:
    status, _, headers = await post(session, balancer.url, "named", request_id="mine-1")
    assert (status, headers["X-Request-Id"]) == (200, "mine-1")
    status, _, headers = await post(session, balancer.url, "nameless", pad=150_000)
    assert status == 200
    await cluster.wait_for("its line in the log", lambda: headers["X-Request-Id"] in balancer.read_log())
    async with session.post(f"{balancer.url}/transition", data=b"{", headers={"Content-Type": legacy.JSON}) as refused:
        assert (refused.status, (await refused.json())["code"]) == (400, "MALFORMED")


@pytest.mark.extended
async def test_without_a_majority_or_any_node_the_answer_is_correct(
    cluster: LiveCluster, balancer: Haproxy, session: aiohttp.ClientSession
) -> None:
    leader = await cluster.wait_until_ready()
    left = next(node for node in cluster.nodes if node != leader)
    cluster.kill(*(node for node in cluster.nodes if node != left))
    for dead in (False, True):
        if dead:
            cluster.kill(left)
        status, body, headers = await post(session, balancer.url, "patient")
        assert (status, body["admitted"]) == (503, body["code"] == "OUTCOME_UNKNOWN")
        assert body["code"] in ({"OUTCOME_UNKNOWN"} if dead else {"NO_LEADER", "OUTCOME_UNKNOWN"})
        assert headers["Retry-After"] == "1" and headers["X-Request-Id"]
        async with session.get(f"{balancer.url}/health") as health:
            assert health.status == (503 if dead else 200), "a node that serves says how it is"
    cluster.start()
    await cluster.wait_until_ready()

    async def granted() -> bool:
        status, body, _ = await post(session, balancer.url, "patient")
        assert status in (200, 503), body
        return status == 200

    await cluster.wait_for("the balancer to find the nodes again", granted)


@pytest.mark.extended
async def test_an_idle_event_stream_stays_open_through_the_load_balancer(
    balancer: Haproxy, session: aiohttp.ClientSession
) -> None:
    """A node sends a heartbeat every 5 s, and the load balancer waits 12 s."""
    url = f"{balancer.url}/watch?project=watched-1&from=1"
    assert (await post(session, balancer.url, "watched"))[0] == 200
    seen: list[str] = []
    async with session.get(url, timeout=aiohttp.ClientTimeout(total=DEADLINE)) as stream:
        assert stream.status == 200
        async for line in stream.content:
            seen.append(line.decode().strip())
            if seen.count(": still here") == 3:  # longer than the load balancer waits
                break
    assert any('"transition_name":"PROJECT_CREATED"' in line for line in seen)
    assert seen[-1] == ": still here"


# --- in front of nodes that do not answer as they should --------------------------------------------------------------

NOT_ADMITTED = b'{"code":"NO_LEADER","admitted":false}'
PASSED_ON = b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nContent-Length: %d\r\n\r\n%b" % (
    len(NOT_ADMITTED),
    NOT_ADMITTED,
)


class Nodes:
    """Three ports that look like ready nodes. They answer requests with these bytes, one after the other, and
    disconnect."""

    def __init__(self, *answers: bytes) -> None:
        self._answers = cycle(answers)
        self._servers: list[asyncio.Server] = []
        self._serving: set[asyncio.Task[object]] = set()

    async def __aenter__(self) -> list[str]:
        self._servers = [await asyncio.start_server(self._serve, "127.0.0.1") for _ in range(3)]
        return [f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}" for server in self._servers]

    async def __aexit__(self, *_: object) -> None:
        for server in self._servers:
            await close_listening_port(server)
        for connection in self._serving:
            connection.cancel()
        await asyncio.gather(*self._serving, return_exceptions=True)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = asyncio.current_task()
        assert connection is not None
        self._serving.add(connection)
        try:
            head = await reader.readuntil(b"\r\n\r\n")
            probed = head.startswith((b"GET /health", b"GET /leader"))
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n" if probed else next(self._answers))
            await writer.drain()
        finally:
            writer.close()
            await writer.wait_closed()


async def test_answers_of_the_load_balancer_itself_close_the_connection(
    start: Start, tmp_path: Path, session: aiohttp.ClientSession
) -> None:
    """Without the header, a client would send its next request on a connection that is being closed."""
    async with Nodes(b"") as urls:
        balancer = start(Haproxy.of_nodes(tmp_path, urls))
        for number in range(10):
            status, body, headers = await post(session, balancer.url, f"again-{number}")
            assert (status, body["code"], headers["Connection"]) == (503, "OUTCOME_UNKNOWN", "close")


async def test_a_lost_attempt_is_never_answered_as_not_admitted(
    start: Start, tmp_path: Path, session: aiohttp.ClientSession
) -> None:
    """The second node does not know that the first one may have forwarded the request before it died."""
    async with Nodes(b"", PASSED_ON) as urls:
        balancer = start(Haproxy.of_nodes(tmp_path, urls))
        status, body, _ = await post(session, balancer.url, "unsure")
        assert (status, body["code"], body["admitted"]) == (503, "OUTCOME_UNKNOWN", True)
        async with session.get(f"{balancer.url}/state") as read:
            assert (read.status, await read.json(content_type=None)) == (503, json.loads(NOT_ADMITTED))
        await asyncio.to_thread(balancer.wait_for_log_pattern, "POST /transition")
        (logged,) = (line for line in balancer.read_log().splitlines() if "POST /transition" in line)
        assert " 503 " in logged, "the log has the status that the caller got"


# --- the limit for each address ---------------------------------------------------------------------------------------

SERVED = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}"
LIMIT = 5
FLOOD = 200


async def statuses(url: str, address: str, count: int, method: str = "GET", headers: str = "") -> Counter[int]:
    """The answers to so many requests that come at once from this address of the machine."""
    async with connected([urlsplit(url).netloc], count, address) as connections:
        answers = await asyncio.gather(*(each.ask(method, "/state", headers=headers) for each in connections))
    return Counter(answer.status for answer in answers)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("method", "headers"),
    [("GET", ""), ("POST", "Prefer: wait=0\r\n"), ("GET", "X-Forwarded-For: 127.0.0.3\r\n")],
    ids=["reads", "waits for no answer", "names another address"],
)
async def test_an_address_that_floods_gets_its_share_and_others_keep_theirs(
    start: Start, tmp_path: Path, method: str, headers: str
) -> None:
    async with Nodes(SERVED) as urls:
        balancer = start(Haproxy.of_nodes(tmp_path, urls, SWOOSH_LB_RATE_PER_IP=str(LIMIT)))
        began = time.monotonic()
        flood, at_leader, other = await asyncio.gather(
            statuses(balancer.url, "127.0.0.2", FLOOD, method, headers),
            statuses(balancer.leader_url, "127.0.0.2", FLOOD, method, headers),
            statuses(balancer.url, "127.0.0.3", LIMIT),
        )
        seconds = time.monotonic() - began
    assert other == {200: LIMIT}
    assert set(flood + at_leader) == {200, 429}
    assert LIMIT <= (flood + at_leader)[200] <= LIMIT * (seconds + 1)
    assert seconds > 0.9, "refusals are held back"


@pytest.mark.extended
async def test_no_address_is_limited_by_default(start: Start, tmp_path: Path) -> None:
    async with Nodes(SERVED) as urls:
        assert await statuses(start(Haproxy.of_nodes(tmp_path, urls)).url, "127.0.0.2", FLOOD) == {200: FLOOD}


@pytest.mark.extended
async def test_the_sdk_waits_for_its_share(cluster: LiveCluster, start: Start, tmp_path: Path) -> None:
    balancer = start(Haproxy.of_nodes(tmp_path, cluster.endpoints, SWOOSH_LB_RATE_PER_IP=str(LIMIT)))
    brief = {"brief": "x", "repository": "", "planned_roles": []}
    async with Client([balancer.url], key=cluster.load_key("operator")) as client:
        answers = await asyncio.gather(
            *(client.propose("PROJECT_CREATED", inputs=brief, project=f"p{number}") for number in range(3 * LIMIT))
        )
    assert all(isinstance(answer, Accepted) for answer in answers), answers
    assert " 429 " in balancer.read_log()
