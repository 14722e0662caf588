"""Records as facts which tool servers are reachable (Brief §4, §6). A council may pin only servers that answer
steadily.

One provider watches one MCP server. The fact `tool` is *green* (``reachable``) once the server has given the same
answer for the whole dwell time (setting ``tool_dwell_ms``). It turns red at the first check that fails: the server is
unreachable, not a tool server, or another one than before. So an unstable server stays red and causes at most two facts
per dwell time, besides the renewal at two thirds of the age at which guards stop accepting a fact.

The next leader continues from the recorded fact: a green server stays green while it gives the same answer. Any other
starts its dwell time again, so it can only be longer than promised. If nothing may be sent (no license, an open circuit
breaker), nothing is learnt or recorded, and the fact expires.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec
import structlog
from msgspec import field

from cluster.network.outbound import Blocked, Outside, Unreachable
from cluster.providers import lenient
from cluster.providers.mcp_probe import ServerInfo, ToolServer, Unusable, probe
from cluster.providers.provider import Leadership, Provider, fact_refused
from cluster.providers.system import Host, System, is_http_url
from cluster.runtime.section import AtLeastOne, SealedFile, Section
from swoosh import limits, windows
from swoosh.facts import Known, Tool
from swoosh.outcome import FactAccepted

PAUSE_SECONDS_MIN = 1.0
_log = structlog.get_logger(__name__)


class Server(Section, frozen=True):
    """One tool server. Replace `*` with a name of your choice."""

    url: str
    """URL of this tool server."""
    token: SealedFile = ""
    """Sealed file with the bearer token for this tool server."""


class Servers(System, frozen=True):
    """The MCP tool servers whose health and versions the leader probes."""

    interval_ms: AtLeastOne = 5_000
    """Time between two probes of a tool server."""
    timeout_ms: AtLeastOne = 5_000
    """Longest time one probe may take."""
    servers: dict[str, Server] = field(default_factory=dict)

    def faults(self) -> Iterator[str]:
        for name, server in self.servers.items():
            if not lenient.is_name(name):
                longest = limits.NAME_CHARS_MAX
                yield f"mcp.servers: {name[:80]!r}: expected 1 to {longest} printable characters, no space"
            if not is_http_url(server.url):
                yield f"mcp.servers.{name}.url: expected http(s)://host/path; put a password into the file of token"

    @property
    def urls(self) -> tuple[str, ...]:
        return tuple(server.url for server in self.servers.values())

    def providers(self, host: Host) -> Iterator[Provider]:
        """One for each server. Their first checks are spread over the interval, so that not all are asked at once."""
        every, timeout = self.interval_ms / 1000, self.timeout_ms / 1000
        for number, (name, server) in enumerate(sorted(self.servers.items())):
            found = ToolServer(name, server.url, server.token, every, timeout)
            yield ToolProbe(found, host.outside, delay=every * number / len(self.servers))


class ToolProbe:
    """Watches one server."""

    def __init__(self, server: ToolServer, outside: Outside, *, delay: float = 0.0) -> None:
        """``delay`` is the seconds before the first check."""
        self.name = f"mcp:{server.name}"
        self.trouble: str | None = None
        self._server, self._outside, self._delay = server, outside, delay
        self._server_info: ServerInfo | None = None
        self._seen_since = 0.0

    async def run(self, leadership: Leadership) -> None:
        """Check the server regularly, until cancelled."""
        self._server_info = None
        await leadership.clock.sleep(self._delay)
        while True:
            tool = await self._look(leadership)
            life_ms = windows.age_limit_ms(leadership.registry, "tool", leadership.now_ms)
            if tool is not None:
                await self._say(leadership, tool, life_ms)
            await leadership.clock.sleep(max(PAUSE_SECONDS_MIN, min(self._server.interval, life_ms / 3_000)))

    async def _look(self, leadership: Leadership) -> Tool | None:
        """The result of one check, or None if nothing was learnt."""
        try:
            seen = await probe(self._server, self._outside, leadership.clock)
        except Blocked as error:
            self._server_info, self.trouble = None, str(error)
            return None
        except (Unreachable, Unusable) as error:
            self._server_info = None
            return _red(str(error))
        if seen != self._server_info:
            self._server_info, self._seen_since = seen, leadership.clock.monotonic()
        green = Tool(True, seen.version, seen.tools_hash, seen.name, seen.protocol_version)
        dwell_ms: int = leadership.registry.setting("tool_dwell_ms")
        has_dwelt = (leadership.clock.monotonic() - self._seen_since) * 1000 >= dwell_ms
        if has_dwelt or _stands(leadership, self._server.name, green):
            return green
        return _red(f"it counts once it has answered the same for {dwell_ms} ms")

    async def _say(self, leadership: Leadership, tool: Tool, life_ms: int) -> None:
        """Record the result if it differs from the recorded fact, or if that fact is older than two thirds of
        ``life_ms``."""
        self.trouble = tool.detail or None
        name, body = self._server.name, msgspec.to_builtins(tool)
        if not _is_news(leadership.registry.fact("tool", name), body, leadership.now_ms, life_ms):
            return
        [answer] = await leadership.submit([leadership.fact("tool", name, body, lives_ms=life_ms)])
        if isinstance(answer, FactAccepted):
            _log.info("tool server", tool=name, **{key: value for key, value in body.items() if key != "name"})
        self.trouble = fact_refused("tool", answer) or self.trouble


def _red(reason: str) -> Tool:
    return Tool(False, "", detail=reason.encode("ascii", "replace").decode())


def _stands(leadership: Leadership, name: str, green: Tool) -> bool:
    """Whether the recorded fact says the same, and guards still accept it."""
    held, now_ms = leadership.registry.fact("tool", name), leadership.now_ms
    if held is None or held.body != msgspec.to_builtins(green):
        return False
    limit_ms = windows.age_limit_ms(leadership.registry, "tool", now_ms)
    return now_ms < min(held.expires_at, held.observed_at + limit_ms)


def _is_news(held: Known | None, body: dict[str, Any], now_ms: int, life_ms: int) -> bool:
    """Whether the result must be recorded. A new reason for red alone is recorded only when the fact is renewed."""
    if held is None or now_ms >= held.observed_at + min(life_ms, held.expires_at - held.observed_at) * 2 // 3:
        return True
    return held.body != body and (held.body["reachable"] or body["reachable"])
