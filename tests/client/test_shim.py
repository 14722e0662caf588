"""The shim for old producers gives correct answers, and all attempts of a call are the same operation.

The general rules are tested on a model of a cluster behind a bad network; the middleware with a real server and
aiohttp's client.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from io import BytesIO
from itertools import pairwise

import aiohttp
import pytest
from aiohttp import web
from hypothesis import given, settings
from hypothesis import strategies as st

from cluster.chaos.programs import find_free_port
from cluster.runtime.randomness import SeededEntropy
from swoosh.client.additions import AmendedRequest, OriginalRequest
from swoosh.client.retry import Policy
from swoosh.client.shim import WINDOW_CACHE_SECONDS, OutcomeUnknown, Shim
from swoosh.client.standalone import WHOOSH_MEMORY_SECONDS
from swoosh.client.transport import HttpReply, RequestNotSent, ResponseLost
from swoosh.hlc import HLC
from tests.helpers.common.web import served
from tests.helpers.standins.scripted_transport import (
    HLC_LAST,
    LeapClock,
    Network,
    accepted,
    refused,
    reply,
    unavailable,
)

CLAIM = "/api/v1/councils/atlas/claims"
PROPOSAL = {"current_state_hash": "genesis", "transition": "T", "inputs_hash": "a" * 64, "signer": "s"}


# --- laws -------------------------------------------------------------------------------------------------------------

STEPS = st.sampled_from([*Network.STEPS, "late", "bad gateway"])


@dataclass
class Heard:
    """An answer as the shim looks at it."""

    said: HttpReply

    @property
    def status(self) -> int:
        return self.said.status

    @property
    def headers(self) -> Mapping[str, str]:
        return self.said.headers

    async def read(self) -> bytes:
        return self.said.body


class Model:
    """It applies a key once, if a guard that comes and goes is open."""

    def __init__(self, steps: list[str], events: list[str]) -> None:
        self.network = Network(self.judge, steps, events)
        self.applied, self.attempts = list[str](), list[AmendedRequest]()

    async def send(self, amended: AmendedRequest, seconds: float) -> Heard:
        self.attempts.append(amended)
        self.network.happens()
        return Heard(self.network.carry(self.key(amended)))

    @staticmethod
    def key(amended: AmendedRequest) -> str:
        return amended.headers.get("X-Swoosh-Idem-Key") or str(json.loads(amended.body)["idem_key"])

    @staticmethod
    def hlc(amended: AmendedRequest) -> HLC:
        return HLC.parse(amended.headers.get("X-Swoosh-HLC") or str(json.loads(amended.body)["hlc"]))

    def judge(self, key: str) -> HttpReply:
        if key in self.applied:
            return accepted(duplicate=True)
        if not self.network.guard_open:
            return refused("GUARD_REJECTED")
        self.applied.append(key)
        return accepted()


async def no_window() -> str:
    return ""


async def standalone() -> int:
    return 200


def shim(clock: LeapClock | None = None, *, budget: float = 8.0, endpoints: tuple[str, ...] = ()) -> Shim:
    return Shim(endpoints, policy=Policy(budget=budget), clock=clock or LeapClock(), entropy=SeededEntropy(7))


@pytest.mark.extended
@settings(max_examples=300, deadline=None)
@given(
    st.lists(STEPS, max_size=8),
    st.lists(st.sampled_from(Network.EVENTS), max_size=12),
    st.sampled_from([CLAIM, "/transition"]),
)
async def test_the_answer_to_a_caller_is_always_correct(steps: list[str], events: list[str], path: str) -> None:
    model = Model(steps, events)
    told: HttpReply | Exception
    try:
        told = (
            await shim().carry(
                OriginalRequest(path, {}, json.dumps(PROPOSAL).encode()), model.send, no_window, standalone
            )
        ).said
    except (RequestNotSent, ResponseLost, OutcomeUnknown) as error:
        told = error
    model.network.settle()
    assert len({model.key(attempt) for attempt in model.attempts}) == 1
    assert len(model.applied) <= 1
    stamps = [model.hlc(attempt) for attempt in model.attempts]
    assert all(earlier < later for earlier, later in pairwise(stamps))
    match told:
        case HttpReply(status=200):
            assert len(model.applied) == 1
        case HttpReply(status=400) | RequestNotSent():
            assert model.applied == []
        case HttpReply(status=503, body=body) if json.loads(body).get("admitted") is False:
            assert model.applied == []
        case _:
            pass


async def test_not_applied_is_not_returned_while_an_earlier_attempt_is_unknown() -> None:
    model = Model(["delay", *["no leader"] * 99], [])
    with pytest.raises(OutcomeUnknown, match="last: NO_LEADER"):
        await shim().carry(OriginalRequest(CLAIM, {}, b"{}"), model.send, no_window, standalone)


async def test_a_load_balancers_404_is_an_outage_for_proposals_but_whooshs_404_is_passed_on() -> None:
    from_node = accepted()._replace(headers={"X-Swoosh-Node": "n1"})
    not_found = HttpReply(404, {}, b"404 page not found")
    replies = [from_node, not_found, from_node]

    async def send(amended: AmendedRequest, seconds: float) -> Heard:
        return Heard(replies.pop(0) if replies else not_found)

    connected = shim()
    proposal = OriginalRequest("/transition", {}, json.dumps(PROPOSAL).encode())
    for _ in range(2):
        assert (await connected.carry(proposal, send, no_window, standalone)).status == 200
    with pytest.raises(OutcomeUnknown, match="HTTP 404"):
        await connected.carry(proposal, send, no_window, standalone)
    assert (await connected.carry(OriginalRequest(CLAIM, {}, b"{}"), send, no_window, standalone)).status == 404


async def test_a_request_without_a_key_is_not_repeated_after_an_unknown_outcome() -> None:
    order = OriginalRequest("/admin/transfer-leadership", {}, b"{}")
    model = Model(["lose request"], [])
    model.key = lambda amended: "order"  # type: ignore[method-assign]
    with pytest.raises(ResponseLost):
        await shim().carry(order, model.send, no_window, standalone)
    assert model.attempts == [AmendedRequest({}, b"{}", {})]
    model.network.steps = ["not sent", "no leader", "answer"]
    assert (await shim().carry(order, model.send, no_window, standalone)).status == 200, (
        "but what certainly did nothing is"
    )


# --- the middleware ---------------------------------------------------------------------------------------------------


class Server:
    """A real server with prepared answers. It repeats the last one, and records all requests."""

    def __init__(self) -> None:
        self.answers: list[HttpReply | Exception] = [accepted()]
        self.window: str | None = "W-1"
        self.asked: list[tuple[str, Mapping[str, str], bytes]] = []
        self.looks = 0
        self.probes = [200]
        """The statuses of the next probes for a WHOOSH. The last one stays."""
        self.url = ""

    @property
    def keys(self) -> list[str | None]:
        return [headers.get("X-Swoosh-Idem-Key") for _, headers, _ in self.asked]

    @property
    def windows(self) -> list[str | None]:
        return [headers.get("X-Swoosh-Window-Id") for _, headers, _ in self.asked]

    async def handle(self, request: web.Request) -> web.StreamResponse:
        if request.path.endswith("/health/standalone"):
            return web.Response(status=self.probes.pop(0) if len(self.probes) > 1 else self.probes[0])
        if request.path.endswith("/windows"):
            self.looks += 1
            if request.headers.get("Authorization") == "Bearer stranger":
                return web.Response(status=401, text="{}")
            return web.json_response({"window_id": self.window})
        self.asked.append((request.path, request.headers.copy(), await request.read()))
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if isinstance(answer, TimeoutError):
            await asyncio.Event().wait()
        if isinstance(answer, Exception):
            assert request.transport is not None
            request.transport.abort()
            raise answer
        return web.Response(status=answer.status, body=answer.body, headers=dict(answer.headers))


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    made = Server()
    app = web.Application(client_max_size=8 << 20)
    app.router.add_route("*", "/{path:.*}", made.handle)
    async with served(app) as made.url:
        yield made


@pytest.fixture
async def clock() -> LeapClock:
    return LeapClock()


@pytest.fixture
async def session(server: Server, clock: LeapClock) -> AsyncIterator[aiohttp.ClientSession]:
    found = shim(clock, endpoints=(server.url,))
    async with aiohttp.ClientSession(server.url, middlewares=[found.middleware]) as made:
        yield made


async def test_all_attempts_of_a_call_have_the_same_key(
    server: Server, session: aiohttp.ClientSession, clock: LeapClock
) -> None:
    server.answers = [unavailable("NO_QUORUM", admitted=False), ConnectionError(), reply(502), accepted()]
    async with session.post(CLAIM, json={"agent_id": "ada"}) as answer:
        assert answer.status == 200 and (await answer.json())["success"] is True
    assert len(server.keys) == 4 and len(set(server.keys)) == 1 and server.keys[0] is not None
    assert {body for _, _, body in server.asked} == {b'{"agent_id": "ada"}'}
    assert clock.naps[0] >= 3, "no sooner than a condition that all nodes share asks for"
    async with session.post(CLAIM, json={"agent_id": "ada"}):
        assert len(set(server.keys)) == 2, "another call is another operation"


@pytest.mark.parametrize("doubt", [reply(500), reply(502), unavailable("OUTCOME_UNKNOWN", admitted=True)])
@pytest.mark.parametrize("probes", [[404], [503, 503, 404], [503]])
async def test_a_write_that_whoosh_may_have_applied_is_not_repeated(server, session, doubt, probes):
    server.probes = list(probes)
    server.answers = [reply(429), unavailable("OVERLOADED", admitted=False), doubt, accepted()]
    async with session.post(CLAIM, json={}) as answer:
        assert (answer.status, len(server.asked)) == (doubt.status, 3)


async def test_a_write_is_repeated_once_a_node_says_that_there_is_no_whoosh(server, session):
    server.probes = [503, 503, 200]
    server.answers = [ConnectionError(), accepted()]
    async with session.post(CLAIM, json={}) as answer:
        assert (answer.status, len(server.asked)) == (200, 2)


async def test_writes_are_repeated_again_a_while_after_whoosh_is_retired(server, session, clock):
    server.probes = [404, 200]
    for seconds, status in ((0, 502), (2, 502), (WHOOSH_MEMORY_SECONDS, 200)):
        await clock.sleep(seconds)
        server.answers = [reply(502), accepted()]
        async with session.post(CLAIM, json={}) as answer:
            assert answer.status == status


async def test_whoosh_gets_longer_than_one_attempt_for_its_response() -> None:
    async def send(amended: AmendedRequest, seconds: float) -> Heard:
        await asyncio.sleep(3 * seconds)
        return Heard(reply(201))

    async def has_whoosh() -> int:
        return 404

    impatient = Shim([], policy=Policy(budget=0.01, attempt=0.01))
    assert (await impatient.carry(OriginalRequest(CLAIM, {}, b"{}"), send, no_window, has_whoosh)).status == 201


async def test_a_proposal_is_completed_in_its_body(server: Server, session: aiohttp.ClientSession) -> None:
    server.answers = [unavailable("NO_LEADER", admitted=False), accepted()]
    async with session.post("/transition", json=PROPOSAL) as answer:
        assert answer.status == 200
    bodies = [json.loads(body) for _, _, body in server.asked]
    assert len({body["idem_key"] for body in bodies}) == 1
    assert [body["window_id"] for body in bodies] == ["W-1", "W-1"]
    assert HLC.parse(bodies[0]["hlc"]) < HLC.parse(bodies[1]["hlc"])
    assert server.keys == [None, None], "a header may only repeat what the body says"
    assert {headers["Content-Type"] for _, headers, _ in server.asked} == {"application/json"}


@pytest.mark.slow
async def test_a_large_batch_is_completed_and_sent_again(server: Server, session: aiohttp.ClientSession) -> None:
    server.answers = [unavailable("NO_LEADER", admitted=False), accepted()]
    batch = [{**PROPOSAL, "evidence": [f"ucxl://{number}/{'x' * 4_000}"]} for number in range(500)]
    async with session.post(
        "/transitions", data=BytesIO(json.dumps(batch).encode()), headers={"Content-Type": "application/json"}
    ):
        pass
    found = [json.loads(body) for _, _, body in server.asked]
    assert len(found) == 2 and len({each["idem_key"] for each in found[1]}) == 500
    assert [each["idem_key"] for each in found[0]] == [each["idem_key"] for each in found[1]]


async def test_items_that_were_not_admitted_do_not_settle_a_batch(
    server: Server, session: aiohttp.ClientSession
) -> None:
    item = json.loads(unavailable("NO_LEADER", admitted=False).body) | {"status": 503}
    server.answers = [reply(502), reply(200, outcomes=[item])]
    with pytest.raises(OutcomeUnknown):
        await session.post("/transitions", json=[PROPOSAL])


async def test_other_requests_pass_unchanged(server: Server, session: aiohttp.ClientSession) -> None:
    server.answers = [unavailable("COLD", admitted=False)]
    async with session.get("/api/v1/tasks") as answer:
        assert answer.status == 503
    elsewhere = server.url.replace("127.0.0.1", "localhost")
    async with session.post(elsewhere + CLAIM, json={}) as answer:
        assert answer.status == 503
    assert len(server.asked) == 2 and server.keys == [None, None] and server.looks == 0


async def test_an_endpoint_may_have_a_path(server: Server) -> None:
    found = shim(endpoints=(f"{server.url}/swoosh/",))
    async with aiohttp.ClientSession(middlewares=[found.middleware]) as session:
        for path in (f"/swoosh{CLAIM}", f"/swooshed{CLAIM}", CLAIM):
            async with session.post(server.url + path, json={}):
                pass
    assert [key is not None for key in server.keys] == [True, False, False]


async def test_a_stream_is_sent_only_once(server: Server, session: aiohttp.ClientSession) -> None:
    async def stream() -> AsyncIterator[bytes]:
        yield b"{}"

    server.answers = [unavailable("NO_LEADER", admitted=False)]
    async with session.post(CLAIM, data=stream()) as answer:
        assert answer.status == 503
    assert len(server.asked) == 1


async def test_a_refusal_is_returned_with_a_readable_body(server: Server, session: aiohttp.ClientSession) -> None:
    server.answers = [reply(409, code="GUARD_REJECTED", reasons=["taken"])]
    async with session.post(CLAIM, json={}) as answer:
        assert (answer.status, (await answer.json())["reasons"]) == (409, ["taken"])
    assert len(server.asked) == 1


async def test_a_503_of_a_node_is_returned_when_time_is_up(server: Server, session: aiohttp.ClientSession) -> None:
    server.answers = [unavailable("NO_LEADER", admitted=False)]
    async with session.post(CLAIM, json={}) as answer:
        assert (answer.status, (await answer.json())["admitted"], answer.headers["Retry-After"]) == (503, False, "3")
    assert len(server.asked) > 3


async def test_errors_are_subclasses_of_those_of_aiohttp(clock: LeapClock) -> None:
    url = f"http://127.0.0.1:{find_free_port()}"
    async with aiohttp.ClientSession(middlewares=[shim(clock, endpoints=(url,)).middleware]) as session:
        with pytest.raises(aiohttp.ClientConnectorError):
            await session.post(url + CLAIM, json={})
    assert len(clock.naps) > 3


async def test_an_attempt_without_an_answer_times_out_and_is_repeated(server: Server) -> None:
    """A hanging node makes one attempt fail, not the whole call."""
    server.answers = [TimeoutError(), accepted()]
    found = Shim([server.url], policy=Policy(budget=60.0, attempt=0.2), clock=LeapClock())
    async with (
        aiohttp.ClientSession(server.url, middlewares=[found.middleware]) as session,
        session.post(CLAIM, json={}) as answer,
    ):
        assert answer.status == 200
    assert len(server.keys) == 2 and len(set(server.keys)) == 1


# --- its own stamps ---------------------------------------------------------------------------------------------------


async def test_the_window_is_read_at_intervals(
    server: Server, session: aiohttp.ClientSession, clock: LeapClock
) -> None:
    for _ in range(3):
        async with session.post(CLAIM, json={}):
            pass
    assert server.looks == 1 and server.windows == ["W-1"] * 3
    server.window = "W-2"
    clock.now += WINDOW_CACHE_SECONDS
    async with session.post(CLAIM, json={}):
        assert server.windows[-1] == "W-2"


async def test_concurrent_calls_share_one_request_for_the_window(
    server: Server, session: aiohttp.ClientSession
) -> None:
    answers = await asyncio.gather(*(session.post(CLAIM, json={}) for _ in range(8)))
    assert {answer.status for answer in answers} == {200}
    assert server.looks == 1 and server.windows == ["W-1"] * 8


async def test_without_a_known_window_none_is_sent(server: Server, session: aiohttp.ClientSession) -> None:
    server.window = None
    async with session.post(CLAIM, json={}):
        pass
    async with session.post("/transition", json=PROPOSAL):
        pass
    assert server.windows == [None, None] and "window_id" not in json.loads(server.asked[1][2])


async def test_the_window_is_read_with_the_credentials_of_the_caller(
    server: Server, session: aiohttp.ClientSession
) -> None:
    async with session.post(CLAIM, json={}, headers={"Authorization": "Bearer stranger"}):
        pass
    assert server.windows == [None]


async def test_a_request_with_an_ended_window_is_repeated_with_the_new_one(
    server: Server, session: aiohttp.ClientSession
) -> None:
    async with session.post(CLAIM, json={}):
        pass
    server.window = "W-2"
    server.answers = [refused("GUARD_REJECTED", failing_guard="window_open"), accepted()]
    async with session.post("/transition", json=PROPOSAL) as answer:
        assert answer.status == 200
    assert [json.loads(body).get("window_id") for _, _, body in server.asked[1:]] == ["W-1", "W-2"]


async def test_an_unsuitable_window_is_left_out_so_that_the_node_chooses(
    server: Server, session: aiohttp.ClientSession
) -> None:
    """A submission belongs to the window that has ended, and the node knows which one that is."""
    server.answers = [refused("GUARD_REJECTED", failing_guard="window_open"), accepted()]
    async with session.post("/api/v1/teams/atlas/submissions", json={}) as answer:
        assert answer.status == 200
    assert server.windows == ["W-1", None] and len(set(server.keys)) == 1


async def test_a_wrong_window_set_by_the_caller_is_refused(server: Server, session: aiohttp.ClientSession) -> None:
    server.answers = [refused("GUARD_REJECTED", failing_guard="window_open"), accepted()]
    async with session.post(CLAIM, json={}, headers={"window_id": "W-0"}) as answer:
        assert answer.status == 400
    assert len(server.asked) == 1


async def test_a_stamp_is_later_than_every_value_seen_from_the_cluster(
    server: Server, session: aiohttp.ClientSession
) -> None:
    later = "2099-01-01T00:00:00.000+00:00#7"
    server.answers = [refused("HLC_REGRESSION", hlc_last=later), accepted()]
    async with session.post("/transition", json=PROPOSAL) as answer:
        assert answer.status == 200
    stamps = [HLC.parse(json.loads(body)["hlc"]) for _, _, body in server.asked]
    assert stamps[0] < HLC.parse(later) < stamps[1]
    async with session.post("/transition", json={**PROPOSAL, "hlc": HLC_LAST}) as answer:
        assert json.loads(server.asked[-1][2])["hlc"] == HLC_LAST


async def test_with_a_fast_clock_the_node_sets_the_stamp(server: Server, session: aiohttp.ClientSession) -> None:
    server.answers = [refused("HLC_SKEW"), accepted()]
    async with session.post(CLAIM, json={}) as answer:
        assert answer.status == 200
    assert ["X-Swoosh-HLC" in headers for _, headers, _ in server.asked] == [True, False]
    server.answers = [refused("HLC_SKEW")]
    async with session.post("/transition", json=PROPOSAL) as answer:
        assert answer.status == 400, "a proposal has to have one"
    server.answers = [refused("HLC_SKEW"), accepted()]
    async with session.post("/transition", json=PROPOSAL) as answer:
        assert answer.status == 200, "it takes the time from the Date of the refusal"
