"""A client makes its read token from its key once a node asks for one, and renews it unnoticed."""

import asyncio
from contextlib import aclosing
from email.utils import formatdate

import pytest

from cluster.runtime.clock import ManualClock
from swoosh.client import Client, Policy, Rejected, Unavailable
from swoosh.client.transport import HttpTransport, StreamRefused, SystemClientClock
from swoosh.read_tokens import TOKEN_SECONDS, parse_key_token
from tests.helpers.node.invited import ADMIN
from tests.helpers.node.terminal import listening
from tests.helpers.node.two_teams import OTHER, OWN, TwoTeams


class Recorder(HttpTransport):
    """Notes each request's token and status. Responses carry the node's time, as a real node's carry its own."""

    def __init__(self, node, extra_headers=None):
        super().__init__()
        self.node, self.extra_headers, self.seen, self.is_streaming = node, extra_headers or {}, [], asyncio.Event()

    def dated(self, reply):
        return reply._replace(headers={**reply.headers, "date": formatdate(self.node.now_s, usegmt=True)})

    async def request(self, method, url, *, headers, **more):
        reply = await super().request(method, url, headers={**headers, **self.extra_headers}, **more)
        self.seen.append((parse_key_token(headers.get("Authorization", "").removeprefix("Bearer ")), reply.status))
        return self.dated(reply)

    async def lines(self, url, **more):
        try:
            async for line in super().lines(url, **more):
                yield line
                self.is_streaming.set()
        except StreamRefused as error:
            raise StreamRefused(url, self.dated(error.reply)) from None


@pytest.fixture
async def node():
    node = TwoTeams(clock=ManualClock(), hosts=frozenset({"localhost"}))
    async with listening(node) as node.url:
        yield node


async def test_an_open_cluster_gets_no_token(node):
    node.config.read_tokens, recorder = (), Recorder(node)
    async with Client(node.url, key=ADMIN, transport=recorder) as client:
        await client.state(OWN)
    assert recorder.seen == [(None, 200)]


@pytest.mark.parametrize("wrong_by_s", [0, -86_400, 86_400])
async def test_a_token_follows_the_nodes_clock_and_is_renewed_before_it_ends(node, wrong_by_s):
    clock = SystemClientClock()
    recorder = Recorder(node)
    clock.wall_us = lambda: node.clock.wall_us() + wrong_by_s * 1_000_000
    async with Client(node.url, key=node.caller("limited agent").key, clock=clock, transport=recorder) as client:
        for _ in range(8):
            await client.state(OWN)
            assert 0 < recorder.seen[-1][0].expires_at - node.now_s <= TOKEN_SECONDS
            node.clock.advance(100)
    assert [status for _, status in recorder.seen] == [401, *[200] * 8]
    assert len({token for token, _ in recorder.seen if token}) == 4


async def test_a_stream_misses_nothing_while_its_token_is_renewed_and_ends_with_its_key(node):
    caller = node.caller("limited agent")
    recorder = Recorder(node)
    async with Client(node.url, key=caller.key, transport=recorder) as client, aclosing(client.watch(OWN)) as events:
        first = asyncio.ensure_future(anext(events))
        await recorder.is_streaming.wait()
        node.clock.advance(TOKEN_SECONDS + 5)
        node.does(OWN, "CONTROL_PAUSED", {"reason": "between two streams"})
        assert (await asyncio.wait_for(first, 20)).transition == "CONTROL_PAUSED"
        node.revoke(caller)
        with pytest.raises(Rejected, match="surveyor was revoked"):
            await anext(events)


async def test_a_refusal_names_its_cause_and_no_token_without_an_end_is_sent(node):
    for kind, cause in (("limited agent", f"only read {OWN}"), ("unregistered key", "not registered")):
        async with Client(node.url, key=node.caller(kind).key, transport=(recorder := Recorder(node))) as client:
            with pytest.raises(Rejected, match=cause):
                await client.state(OTHER)
        assert [token and token.expires_at is not None for token, _ in recorder.seen] == [None, True]


async def test_a_given_token_is_not_replaced_by_the_keys(node):
    async with Client(node.url, key=ADMIN, token=node.caller("expired token").token) as client:
        with pytest.raises(Rejected, match="expired"):
            await client.state(OWN)


async def test_a_key_reads_under_a_host_name_that_needs_a_token(node):
    async with Client(node.url, key=ADMIN, transport=Recorder(node, {"Host": "tunnel.example"})) as client:
        assert (await client.health())["cluster_id"] == node.cluster_id


async def test_another_cluster_than_the_given_one_gets_no_token(node):
    recorder = Recorder(node)
    async with Client(node.url, key=ADMIN, cluster_id="mine", transport=recorder, policy=Policy(0.2)) as client:
        with pytest.raises((Rejected, Unavailable)):
            await client.state(OWN)
    assert not any(token for token, _ in recorder.seen)
