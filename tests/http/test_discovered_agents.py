"""An agent that never registers may name its endpoint in a claim, so that the leader can check its health."""

import pytest

from cluster.providers.whoosh_settings import WhooshSettings
from cluster.security.bearer_tokens import BearerAccessConfig
from tests.helpers.common.secrets import CANARY
from tests.helpers.node.unreplicated_node import UnreplicatedNode

AT = "http://127.0.1.1:9000"


@pytest.mark.parametrize(
    ("discover", "endpoint", "stored"),
    [
        (("tasks.chorus:9000",), f"{AT}/", AT),
        ((), AT, None),
    ],
    ids=["usable", "discovery is off"],
)
async def test_a_claim_records_the_agent_with_its_endpoint_if_that_is_usable(serve, discover, endpoint, stored):
    ask = await serve(
        UnreplicatedNode(
            whoosh=WhooshSettings(access=BearerAccessConfig(anonymous=frozenset({"agent"})), discover=discover)
        )
    )
    await ask.post("/api/v1/councils/atlas/claims", {"agent_id": "ada", "role_name": "lead", "endpoint": endpoint})
    [agent] = (await ask.get("/api/v1/agents")).body["agents"]
    assert (agent["agent_id"], agent["endpoint"]) == ("ada", stored)


@pytest.mark.parametrize(
    "endpoint", ["nonsense", f"{AT}/{'x' * 600}", f"{AT}/{CANARY}"], ids=["no URL", "long", "secret"]
)
async def test_a_claim_with_an_endpoint_that_nodes_cannot_use_is_refused(serve, endpoint):
    access = BearerAccessConfig(anonymous=frozenset({"agent"}))
    ask = await serve(UnreplicatedNode(whoosh=WhooshSettings(access=access, discover=("tasks.chorus:9000",))))
    claim = {"agent_id": "ada", "role_name": "lead", "endpoint": endpoint}
    reply = await ask.post("/api/v1/councils/atlas/claims", claim)
    assert reply.status == 400 and "endpoint: expected" in reply.text and CANARY not in reply.text
    assert (await ask.get("/api/v1/agents")).body["agents"] == []
