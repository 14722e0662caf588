"""Checks one MCP server once, to learn whether it answers, its name and version, and the tools that it lists.

The check supports both generations of the protocol over Streamable HTTP. It first tries the 2026-07-28 revision, in
which every request is independent, beginning with `server/discover`. If the answer shows that the server does not know
that revision, the check uses the older handshake: it calls `initialize`, uses a session if the server gives one, and
ends that session. A missing answer, an overload or a missing token says nothing about the server's generation.

Nothing is kept between checks, so a replaced server is seen as it is now. A server's responses are limited in size and
may be malformed. The result is a `McpServerInfo`, or an error that does not quote the server, because the server's text
might repeat the token that was sent.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from cluster.network.outbound import OutboundBlocked, OutboundCall, OutboundGateway, Reply, UnreachableError
from cluster.runtime.clock import Clock
from swoosh import canonical, limits
from swoosh.errors import Malformed
from swoosh.hashing import digest

STATELESS_REVISION = "2026-07-28"
HANDSHAKE_REVISIONS = ("2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05")
"""Lists the revisions of MCP that begin with a handshake, newest first."""
RESPONSE_BYTES_MAX = 256 << 10
"""Limits the total size of an MCP server's responses in one check, so that parsing them does not block the event
loop.
"""
TOOL_LIST_PAGES_MAX = 100
SESSION_CLOSE_TIMEOUT_SECONDS = 1.0

_CLIENT_INFO = {"name": "swoosh", "version": "1"}
_REQUEST_META = {
    "io.modelcontextprotocol/protocolVersion": STATELESS_REVISION,
    "io.modelcontextprotocol/clientInfo": _CLIENT_INFO,
    "io.modelcontextprotocol/clientCapabilities": {},
}
_SERVER_INFO_KEY = "io.modelcontextprotocol/serverInfo"
_STATELESS_REVISION_ERROR_CODES = (-32020, -32021, -32022)
"""These JSON-RPC error codes mean header mismatch, missing capability and unsupported version.

Only a server with a stateless revision of MCP sends them.
"""
_STATUSES_OF_ANY_REVISION = (401, 403, 408, 429)
_HASHED_TOOL_FIELDS = ("name", "description", "inputSchema", "outputSchema")


class ToolServerProbeSettings(NamedTuple):
    """Holds the address of an MCP server and the settings for probing it.

    `token` is a bearer token or empty. `interval` is the seconds between two probes, and `timeout` is the seconds that
    one probe may take.
    """

    name: str
    url: str
    token: str = ""
    interval: float = 5.0
    timeout: float = 5.0


class McpServerInfo(NamedTuple):
    """Holds the name and versions that an MCP server reports, and the hash of the tools that it lists."""

    name: str
    version: str
    protocol_version: str
    tools_hash: str


class McpProtocolError(Exception):
    """Signals that a server has responded, but not as MCP requires. The message says what was wrong."""


async def probe_tool_server(server: ToolServerProbeSettings, outside: OutboundGateway, clock: Clock) -> McpServerInfo:
    """Ask an MCP server for its name, its version and its tools.

    Raises:
        OutboundBlocked: nothing may be sent to this server now.
        UnreachableError: the server did not respond.
        McpProtocolError: the server responded, but not as MCP requires.
    """
    deadline = clock.monotonic() + server.timeout
    modern = _StatelessClient(server, outside, clock, deadline)
    identity = await modern.discover_server_info()
    if identity is not None:
        return identity._replace(tools_hash=await modern.fetch_tools_hash())
    legacy = _HandshakeClient(server, outside, clock, deadline)
    try:
        identity = await legacy.perform_handshake()
        server_info = identity._replace(tools_hash=await legacy.fetch_tools_hash())
    except OutboundBlocked, UnreachableError, McpProtocolError:
        await legacy.close()
        raise
    await legacy.close()
    return server_info


def tools_hash(tools: list[dict[str, Any]]) -> str:
    """Return a hash over the name, description and schemas of each tool, in the order of the tools' names.

    Each number in a schema must be an integer, or else be kept as the text in which it was sent, as `_parse_json` does.
    """
    listed = [{member: tool.get(member) for member in _HASHED_TOOL_FIELDS} for tool in tools]
    return digest("tools", sorted(listed, key=lambda tool: (tool["name"], canonical.encode(tool))))


# --- the two generations of the protocol ------------------------------------------------------------------------------


class _RpcResponse(NamedTuple):
    """Holds the response to a JSON-RPC request. It has a result or an error, or neither if the body was not
    JSON-RPC.
    """

    status: int
    headers: Mapping[str, str]
    result: dict[str, Any] | None = None
    error: dict[str, Any] | None = None

    @property
    def failure_reason(self) -> str:
        """Return a description of what went wrong, for a response that has no result."""
        if self.status in (401, 403):
            return f"HTTP {self.status}: its token is missing or not accepted"
        if self.error is not None:
            return f"HTTP {self.status} with error {self.error['code']}"
        return f"HTTP {self.status} without a JSON-RPC answer"


class _McpClient:
    """Sends requests to one MCP server under one deadline. Subclasses add what their protocol revision requires."""

    def __init__(
        self, server: ToolServerProbeSettings, outside: OutboundGateway, clock: Clock, deadline: float
    ) -> None:
        self._server = server
        self._outside = outside
        self._clock = clock
        self._deadline = deadline
        self._request_id = self._received_bytes = 0
        self.headers = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
        if server.token:
            self.headers["Authorization"] = f"Bearer {server.token}"

    def prepare_request(self, method: str, params: dict[str, Any]) -> tuple[dict[str, str], dict[str, Any]]:
        """Return the headers and params of a request, as this revision of the protocol requires them."""
        return self.headers, params

    async def call_method(self, method: str, params: dict[str, Any]) -> _RpcResponse:
        self._request_id += 1
        headers, full_params = self.prepare_request(method, params)
        message = {"jsonrpc": "2.0", "id": self._request_id, "method": method, "params": full_params}
        reply = await self.post_message(message, headers, complete=partial(_contains_response, self._request_id))
        for text in _split_json_rpc_messages(reply):
            response = _parse_json(text)
            if not isinstance(response, dict) or response.get("jsonrpc") != "2.0":
                continue
            result = response.get("result")
            error = response.get("error")
            if response.get("id") == self._request_id and isinstance(result, dict):
                return _RpcResponse(reply.status, reply.headers, result=result)
            if isinstance(error, dict) and type(error.get("code")) is int:  # whatever its id
                return _RpcResponse(reply.status, reply.headers, error=error)
        return _RpcResponse(reply.status, reply.headers)

    async def post_message(
        self, message: dict[str, Any], headers: Mapping[str, str], *, complete: Callable[[Reply], bool] | None = None
    ) -> Reply:
        left = self._deadline - self._clock.monotonic()
        if left <= 0:
            raise McpProtocolError(f"its answers took more than {self._server.timeout:g} s")
        body = json.dumps(message).encode()
        reply = await self._outside.send_request(
            OutboundCall(
                "mcp", "POST", self._server.url, body=body, headers=dict(headers), timeout=left, complete=complete
            )
        )
        self._received_bytes += len(reply.body)
        if self._received_bytes > RESPONSE_BYTES_MAX:
            raise McpProtocolError(f"its answers are longer than {RESPONSE_BYTES_MAX} bytes")
        return reply

    async def fetch_tools_hash(self) -> str:
        """Fetch all pages of the server's list of tools, and return the hash of the list."""
        tools: list[dict[str, Any]] = []
        cursor: dict[str, Any] = {}
        for _ in range(TOOL_LIST_PAGES_MAX):
            answer = await self.call_method("tools/list", cursor)
            if answer.result is None:
                raise McpProtocolError(f"tools/list: {answer.failure_reason}")
            page = answer.result.get("tools")
            next_cursor = answer.result.get("nextCursor")
            if not isinstance(page, list) or not all(map(_is_tool_definition, page)):
                raise McpProtocolError("tools/list: its answer is not a list of tools with names")
            tools += page
            if not isinstance(next_cursor, str):  # an empty string is a valid cursor
                return _hash_received_tools(tools)
            cursor = {"cursor": next_cursor}
        raise McpProtocolError(f"tools/list: it has more than {TOOL_LIST_PAGES_MAX} pages")


class _StatelessClient(_McpClient):
    """Talks to a server with MCP revision 2026-07-28, in which each request carries its own version and metadata."""

    def prepare_request(self, method: str, params: dict[str, Any]) -> tuple[dict[str, str], dict[str, Any]]:
        return {**self.headers, "MCP-Protocol-Version": STATELESS_REVISION, "Mcp-Method": method}, {
            **params,
            "_meta": _REQUEST_META,
        }

    async def discover_server_info(self) -> McpServerInfo | None:
        """Fetch the server's name and version. Return None if the server speaks only an older revision."""
        answer = await self.call_method("server/discover", {})
        if answer.result is None:
            if _indicates_older_revision(answer):
                return None
            raise McpProtocolError(f"server/discover: {answer.failure_reason}")
        versions = answer.result.get("supportedVersions")
        meta = answer.result.get("_meta")
        if not isinstance(versions, list) or STATELESS_REVISION not in versions:
            return None
        return _parse_server_info(meta.get(_SERVER_INFO_KEY) if isinstance(meta, dict) else None, STATELESS_REVISION)


class _HandshakeClient(_McpClient):
    """Talks to a server with an MCP revision up to 2025-11-25.

    These revisions start with a handshake and may use a session.
    """

    async def perform_handshake(self) -> McpServerInfo:
        """Perform the MCP handshake, and return the server's name and versions."""
        hello = {"protocolVersion": HANDSHAKE_REVISIONS[0], "capabilities": {}, "clientInfo": _CLIENT_INFO}
        answer = await self.call_method("initialize", hello)
        if answer.result is None:
            raise McpProtocolError(f"initialize: {answer.failure_reason}")
        if session := answer.headers.get("mcp-session-id"):
            self.headers["Mcp-Session-Id"] = session
        version = answer.result.get("protocolVersion")
        if version not in HANDSHAKE_REVISIONS:
            raise McpProtocolError("initialize: it answers with a revision of the protocol that has no handshake")
        self.headers["MCP-Protocol-Version"] = version
        server_info = _parse_server_info(answer.result.get("serverInfo"), version)
        reply = await self.post_message({"jsonrpc": "2.0", "method": "notifications/initialized"}, self.headers)
        if reply.status >= 300:
            raise McpProtocolError(f"notifications/initialized: HTTP {reply.status}")
        return server_info

    async def close(self) -> None:
        """End the MCP session, if the server has opened a session. A failure to end it is ignored."""
        if "Mcp-Session-Id" not in self.headers:
            return
        call = OutboundCall(
            "mcp", "DELETE", self._server.url, headers=self.headers, timeout=SESSION_CLOSE_TIMEOUT_SECONDS
        )
        with suppress(OutboundBlocked, UnreachableError):  # the server will end the session by itself
            await self._outside.send_request(call)


def _indicates_older_revision(answer: _RpcResponse) -> bool:
    """Return whether a response to `server/discover` shows that the server speaks only older revisions of MCP.

    According to the specification (2026-07-28, Streamable HTTP, Backward Compatibility), a 4xx response shows this
    unless its body is an error of the stateless revision. Any other JSON-RPC error shows it too, and so does an error
    of the stateless revision that offers a revision with a handshake.
    """
    if answer.status in _STATUSES_OF_ANY_REVISION or answer.status >= 500:
        return False
    if answer.error is None:
        return answer.status >= 400
    if answer.error["code"] not in _STATELESS_REVISION_ERROR_CODES:
        return True
    data = answer.error.get("data")
    supported = data.get("supported") if isinstance(data, dict) else None
    return isinstance(supported, list) and any(version in HANDSHAKE_REVISIONS for version in supported)


# --- reading answers --------------------------------------------------------------------------------------------------


def _split_json_rpc_messages(reply: Reply) -> Iterator[bytes]:
    """Yield the JSON texts in a response: its body, or the data of each event in a stream (WHATWG HTML §9.2)."""
    kind = reply.headers.get("content-type", "").partition(";")[0].strip().lower()
    if kind == "application/json":
        yield reply.body
    elif kind == "text/event-stream":
        data: list[bytes] = []
        for line in [*reply.body.splitlines(), b""]:
            field, _, value = line.partition(b":")
            if field == b"data":
                data.append(value)
            elif not line and data:
                yield b"\n".join(data)
                data = []


def _contains_response(request_id: int, reply: Reply) -> bool:
    """Return whether the event stream in ``reply`` already holds the response to the request ``request_id``.

    The check is needed because the server may keep the stream open.
    """
    if not reply.body.endswith((b"\n\n", b"\r\n\r\n", b"\r\r")):
        return False
    messages = map(_parse_json, _split_json_rpc_messages(reply))
    return any(
        isinstance(response, dict) and response.get("id") == request_id and "method" not in response
        for response in messages
    )


def _parse_json(text: bytes) -> Any:
    """Parse JSON, or return None if it is invalid. Numbers that canonical JSON cannot hold are kept as text."""
    try:
        return json.loads(text, parse_float=str, parse_int=_parse_integer_or_keep_text, parse_constant=str)
    except ValueError, RecursionError:
        return None


def _parse_integer_or_keep_text(text: str) -> int | str:
    fits = len(text) <= limits.INTEGER_DIGITS_MAX and abs(int(text)) <= limits.INTEGER_MAX
    return int(text) if fits else text


def _is_tool_definition(tool: Any) -> bool:
    return isinstance(tool, dict) and isinstance(tool.get("name"), str)


def _hash_received_tools(tools: list[dict[str, Any]]) -> str:
    try:
        return tools_hash(tools)
    except ValueError, RecursionError:
        raise McpProtocolError(
            "tools/list: its answer holds text that is not Unicode, or is nested too deeply"
        ) from None


def _parse_server_info(info: Any, protocol_version: str) -> McpServerInfo:
    """Validate and return the name and version that a server reports. Missing values become empty strings."""
    named = info if isinstance(info, dict) else {}
    name = named.get("name", "")
    version = named.get("version", "")
    for text in (name, version):
        if not isinstance(text, str) or len(text) > limits.NAME_CHARS_MAX:
            raise McpProtocolError(f"its name or version is not text of at most {limits.NAME_CHARS_MAX} characters")
        try:
            canonical.check(text)
        except Malformed:
            raise McpProtocolError("its name or version is not text in Unicode normal form C") from None
    return McpServerInfo(name, version, protocol_version, "")
