"""A node that cannot serve closes its callers' connections and streams, so that a balancer can choose again."""

from unittest.mock import AsyncMock

import aiohttp
import pytest

from cluster.node.health import ServingAbility
from swoosh.outcome import Code, build_not_admitted_response
from tests.helpers.node.terminal import listening
from tests.helpers.node.unreplicated_node import UnreplicatedNode


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/state?project=@cluster", "/projects"], ids=["fast path", "aiohttp"])
@pytest.mark.parametrize(
    ("ability", "refusal", "closes"),
    [
        (ServingAbility.ABLE, Code.NO_LEADER, False),
        (ServingAbility.LAGGING, None, False),
        (ServingAbility.LAGGING, Code.OVERLOADED, False),
        (ServingAbility.LAGGING, Code.COLD, True),
        (ServingAbility.UNABLE, None, True),
        (ServingAbility.UNABLE, Code.NO_LEADER, True),
    ],
)
async def test_only_a_caller_that_is_better_off_elsewhere_is_let_go(path, ability, refusal, closes):
    node = UnreplicatedNode(serving_ability=ability)
    node.read = AsyncMock(return_value=refusal and build_not_admitted_response(refusal, "not now"))
    async with listening(node) as url, aiohttp.ClientSession(url) as http:
        async with http.get(path) as answer:
            assert (answer.ok, answer.headers.get("Connection") == "close") == (refusal is None, closes)
        async with http.get("/health/ready") as probe:
            assert "Connection" not in probe.headers


async def test_its_streams_end():
    node = UnreplicatedNode()
    async with listening(node) as url, aiohttp.request("GET", f"{url}/watch?project=*") as stream:
        node.serving_ability = ServingAbility.UNABLE
        for listener in node.on_cannot_serve:
            listener()
        assert b"resume at another" in await stream.read()
