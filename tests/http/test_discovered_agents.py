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
        (("tasks.chorus:9000",), "nonsense", None),
        (("tasks.chorus:9000",), f"{AT}/{'x' * 600}", None),
        (("tasks.chorus:9000",), f"{AT}/{CANARY}", None),
        ((), AT, None),
    ],
    ids=["usable", "no URL", "too long", "secret", "discovery is off"],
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
