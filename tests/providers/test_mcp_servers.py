"""The probe with servers of the official SDK on loopback: modern and older ones, streams, sessions, and tokens."""

import pytest

from cluster.network.outbound import OutboundClient, OutboundHttpTransport, OutboundRules, extract_host_and_port
from cluster.providers.mcp_probe import (
    HANDSHAKE_REVISIONS,
    STATELESS_REVISION,
    McpProtocolError,
    McpServerInfo,
    ToolServerProbeSettings,
    probe_tool_server,
)
from cluster.runtime.clock import SystemClock
from tests.helpers.standins.toolserver import of_era, search_server, serving

CLOCK = SystemClock()


async def look(url: str, token: str = "") -> McpServerInfo:
    """One look, the way a node takes it."""
    rules = OutboundRules(CLOCK, [extract_host_and_port(url)])
    rules.closed = lambda project: None
    sockets = OutboundHttpTransport()
    try:
        return await probe_tool_server(
            ToolServerProbeSettings("search", url, token, timeout=10.0), OutboundClient(rules, sockets.send), CLOCK
        )
    finally:
        await sockets.close()


@pytest.mark.slow
@pytest.mark.parametrize("as_json", [True, False], ids=["json", "sse"])
@pytest.mark.parametrize("stateless", [True, False], ids=["stateless", "stateful"])
async def test_modern_and_older_servers_give_their_name_version_and_tools(stateless: bool, as_json: bool) -> None:
    found = {}
    for era in ("both", "modern", "legacy", "strict"):
        app = search_server().streamable_http_app(json_response=as_json, stateless_http=stateless)
        async with serving(of_era(app, era)) as url:
            found[era] = await look(url)
    assert [seen.protocol_version for seen in found.values()] == [
        STATELESS_REVISION,
        STATELESS_REVISION,
        HANDSHAKE_REVISIONS[0],
        HANDSHAKE_REVISIONS[0],
    ]
    [known] = {seen._replace(protocol_version="") for seen in found.values()}
    assert (known.name, known.version) == ("search", "1.4.2"), "and the tools hash to the same in both eras"


@pytest.mark.parametrize("era", ["both", "legacy"])
async def test_a_server_that_needs_a_token_is_reachable_only_with_it(era: str) -> None:
    async with serving(of_era(search_server(token="open sesame").streamable_http_app(), era)) as url:
        assert (await look(url, "open sesame")).name == "search"
        for wrong in ("", "guess"):
            with pytest.raises(McpProtocolError, match="401: its token is missing or not accepted"):
                await look(url, wrong)
