"""Records as facts which MCP tool servers are reachable (Brief §4, §6). A council may pin only stable servers.

One provider watches one MCP server. The fact `tool` becomes ``reachable`` once the server has given the same response
for the whole dwell time (setting ``tool_dwell_ms``). The fact becomes unreachable at the first probe that fails,
because the server does not respond, is not a tool server, or is a different server than before. So an unstable server
never counts as reachable. It causes at most two facts per dwell time, besides the renewal at two thirds of the age at
which guards stop accepting a fact.

The next leader continues from the recorded fact: a reachable server stays reachable while it gives the same response.
Any other server starts its dwell time again, so a change of leader can only lengthen the wait. If nothing may be sent
(no license, an open circuit breaker), nothing is recorded, and the fact expires.
"""

from collections.abc import Iterator
from typing import Any

import msgspec
import structlog
from msgspec import field

from cluster.common import lenient
from cluster.network.outbound import OutboundBlocked, OutboundGateway, UnreachableError
from cluster.providers.mcp_probe import McpProtocolError, McpServerInfo, ToolServerProbeSettings, probe_tool_server
from cluster.providers.provider import LeaderTermContext, Provider, describe_fact_refusal
from cluster.providers.system import OutsideSystemSettings, ProviderContext, is_http_url
from cluster.runtime.section import ConfigSection, PositiveInt, SealedFile
from swoosh import limits, windows
from swoosh.facts import StoredFact, Tool
from swoosh.outcome import FactAccepted

PAUSE_SECONDS_MIN = 1.0
_log = structlog.get_logger(__name__)


class McpServerSettings(ConfigSection, frozen=True):
    """Configures one MCP tool server. Replace `*` with a name of your choice."""

    url: str
    """URL of this tool server."""
    token: SealedFile = ""
    """Sealed file with the bearer token for this tool server."""


class McpSettings(OutsideSystemSettings, frozen=True):
    """Lists the MCP tool servers whose health and versions the leader probes."""

    interval_ms: PositiveInt = 5_000
    """Time between two probes of a tool server."""
    timeout_ms: PositiveInt = 5_000
    """Longest time one probe may take."""
    servers: dict[str, McpServerSettings] = field(default_factory=dict)

    def faults(self) -> Iterator[str]:
        for name, server in self.servers.items():
            if not lenient.is_valid_name(name):
                longest = limits.NAME_CHARS_MAX
                yield f"mcp.servers: {name[:80]!r}: expected 1 to {longest} printable characters, no space"
            if not is_http_url(server.url):
                yield f"mcp.servers.{name}.url: expected http(s)://host/path; put a password into the file of token"

    @property
    def urls(self) -> tuple[str, ...]:
        return tuple(server.url for server in self.servers.values())

    def create_providers(self, host: ProviderContext) -> Iterator[Provider]:
        """Yield a provider for each MCP tool server. Their first probes are spread over the probe interval."""
        every = self.interval_ms / 1000
        timeout = self.timeout_ms / 1000
        for number, (name, server) in enumerate(sorted(self.servers.items())):
            tool_server = ToolServerProbeSettings(name, server.url, server.token, every, timeout)
            yield ToolServerMonitor(tool_server, host.outside, delay=every * number / len(self.servers))


class ToolServerMonitor:
    """Probes one MCP tool server regularly, and records the result as a fact. It runs as a provider on the leader."""

    def __init__(self, server: ToolServerProbeSettings, outside: OutboundGateway, *, delay: float = 0.0) -> None:
        """Create the provider. It waits ``delay`` seconds before its first probe."""
        self.name = f"mcp:{server.name}"
        self.problem: str | None = None
        self._server = server
        self._outside = outside
        self._delay = delay
        self._server_info: McpServerInfo | None = None
        self._stable_since = 0.0

    async def run(self, leadership: LeaderTermContext) -> None:
        """Probe the MCP tool server regularly and record the results, until cancelled."""
        self._server_info = None
        await leadership.clock.sleep(self._delay)
        while True:
            tool = await self._probe_server(leadership)
            life_ms = windows.age_limit_ms(leadership.registry, "tool", leadership.now_ms)
            if tool is not None:
                await self._record_result(leadership, tool, life_ms)
            await leadership.clock.sleep(max(PAUSE_SECONDS_MIN, min(self._server.interval, life_ms / 3_000)))

    async def _probe_server(self, leadership: LeaderTermContext) -> Tool | None:
        """Probe the MCP tool server once, and return the body of the fact that describes it.

        Return None if the outbound rules did not permit the request.
        """
        try:
            server_info = await probe_tool_server(self._server, self._outside, leadership.clock)
        except OutboundBlocked as error:
            self._server_info = None
            self.problem = str(error)
            return None
        except (UnreachableError, McpProtocolError) as error:
            self._server_info = None
            return _build_unreachable_tool_fact(str(error))
        if server_info != self._server_info:
            self._server_info = server_info
            self._stable_since = leadership.clock.monotonic()
        reachable = Tool(
            True, server_info.version, server_info.tools_hash, server_info.name, server_info.protocol_version
        )
        dwell_ms: int = leadership.registry.setting("tool_dwell_ms")
        is_stable = (leadership.clock.monotonic() - self._stable_since) * 1000 >= dwell_ms
        if is_stable or _is_tool_fact_current(leadership, self._server.name, reachable):
            return reachable
        return _build_unreachable_tool_fact(f"it counts once it has answered the same for {dwell_ms} ms")

    async def _record_result(self, leadership: LeaderTermContext, tool: Tool, life_ms: int) -> None:
        """Record a probe's result if it differs from the recorded fact, or if that fact is due for renewal."""
        self.problem = tool.detail or None
        name = self._server.name
        body = msgspec.to_builtins(tool)
        if not _should_record_probe_result(
            leadership.registry.get_newest_fact("tool", name), body, leadership.now_ms, life_ms
        ):
            return
        [answer] = await leadership.submit([leadership.sign_fact("tool", name, body, lives_ms=life_ms)])
        if isinstance(answer, FactAccepted):
            _log.info("tool server", tool=name, **{key: value for key, value in body.items() if key != "name"})
        self.problem = describe_fact_refusal("tool", answer) or self.problem


def _build_unreachable_tool_fact(reason: str) -> Tool:
    return Tool(False, "", detail=reason.encode("ascii", "replace").decode())


def _is_tool_fact_current(leadership: LeaderTermContext, name: str, reachable: Tool) -> bool:
    """Return whether the recorded fact about a tool server equals ``reachable``, and guards still accept it."""
    recorded = leadership.registry.get_newest_fact("tool", name)
    now_ms = leadership.now_ms
    if recorded is None or recorded.body != msgspec.to_builtins(reachable):
        return False
    limit_ms = windows.age_limit_ms(leadership.registry, "tool", now_ms)
    return now_ms < min(recorded.expires_at, recorded.observed_at + limit_ms)


def _should_record_probe_result(recorded: StoredFact | None, body: dict[str, Any], now_ms: int, life_ms: int) -> bool:
    """Return whether a probe's result ``body`` must be recorded.

    It must be recorded if it differs from the ``recorded`` fact, or if that fact is due for renewal. A mere change in
    the reason why a server is unreachable waits for the renewal.
    """
    if (
        recorded is None
        or now_ms >= recorded.observed_at + min(life_ms, recorded.expires_at - recorded.observed_at) * 2 // 3
    ):
        return True
    return recorded.body != body and (recorded.body["reachable"] or body["reachable"])
