"""A client with several endpoints leaves a silent one early, stays away from it, and skips other clusters."""

import asyncio

import pytest

from swoosh.client import Accepted, Client, Refused, endpoints
from swoosh.client.transport import RequestNotSent, ResponseLost
from tests.helpers.script import CLUSTER_ID, KEY, LeapClock, Script, accepted, refused, reply, unavailable

URLS = ["http://a", "http://b", "http://c"]


@pytest.fixture(autouse=True)
def quick_probes(monkeypatch):
    monkeypatch.setattr(endpoints, "PROBE_INTERVAL_SECONDS", 0.001)
    monkeypatch.setattr(endpoints, "PROBE_TIMEOUT_SECONDS", 0.001)


class SlowFirstNode(Script):
    """Node a responds to a request once it has got three probes."""

    def __init__(self, silent, refusing):
        super().__init__()
        self.silent, self.refusing, self.probes = silent, refusing, asyncio.Semaphore(0)

    async def request(self, method, url, **_):
        node = url.split("/")[2]
        if url.endswith("/health/live"):
            if node == "a":
                self.probes.release()
            if node in self.silent:
                await asyncio.Event().wait()
            if node in self.refusing:
                raise RequestNotSent("refused")
        elif node == "a":
            for _probe in range(3):
                await self.probes.acquire()
        return reply(200, node=node)


@pytest.mark.parametrize(
    ("silent", "refusing", "responder"),
    [("a", "", "b"), ("", "", "a"), ("abc", "", "a"), ("", "a", "a"), ("a", "bc", "a")],
    ids=["silent", "only slow", "all silent", "shutting down", "the others are down"],
)
async def test_a_request_is_abandoned_only_at_a_silent_node_and_for_a_running_one(silent, refusing, responder):
    client = Client(URLS, transport=SlowFirstNode(silent, refusing))
    assert await client.get("/projects") == {"node": responder}


async def test_a_node_that_is_asked_by_name_is_waited_for():
    transport = SlowFirstNode("a", "")
    asking = asyncio.create_task(Client(URLS, transport=transport).health("http://a"))
    await asyncio.sleep(20 * endpoints.PROBE_INTERVAL_SECONDS)
    for _ in range(3):
        transport.probes.release()
    assert await asking == {"node": "a"}


async def test_concurrent_failures_do_not_lead_back_to_the_same_node():
    class LostFirstNode(Script):
        async def request(self, method, url, **_):
            await asyncio.sleep(0)
            if url == "http://a/projects":
                lost.append(url)
                raise ResponseLost("timeout")
            return reply(200)

    lost: list[str] = []
    client = Client(URLS, transport=LostFirstNode())
    await asyncio.gather(*(client.get("/projects") for _ in URLS))
    assert len(lost) == len(URLS)


def from_cluster(cluster_id, answer):
    return answer._replace(headers={"x-swoosh-cluster": cluster_id})


STRANGER = from_cluster("other", refused("UNKNOWN_SIGNER", 403))
ELECTION = from_cluster(CLUSTER_ID, unavailable("NO_LEADER", admitted=False))


async def test_a_node_of_another_cluster_is_skipped_also_during_an_election():
    script = Script([STRANGER, ELECTION, ELECTION, STRANGER, accepted])
    assert isinstance(await Client(URLS, key=KEY, transport=script, clock=LeapClock()).propose("T"), Accepted)


async def test_a_restored_cluster_is_believed_once_no_node_has_the_old_id():
    script = Script([STRANGER, RequestNotSent("down"), STRANGER])
    outcome = await Client(URLS, key=KEY, transport=script, clock=LeapClock()).propose("T")
    assert isinstance(outcome, Refused) and outcome.code == "UNKNOWN_SIGNER"
