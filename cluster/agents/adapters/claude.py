"""Claude Code: `claude -p` with lines of JSON as its input and output.

Without a terminal it refuses whatever it would otherwise ask about. A worker may edit the files of its workspace, and
both roles may run what SWOOSH offers. The user's and the project's settings may allow more, and what they deny wins.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, ClassVar

from msgspec.structs import replace

from cluster.agents.adapters.base import Access, Account, Invocation, McpClient, OwnSandbox
from cluster.agents.adapters.claude_settings import ClaudeSettings
from cluster.agents.adapters.conversation import Context, Conversation, introduced
from cluster.agents.adapters.errors import KnownMessages, service_error
from cluster.agents.adapters.events import Denied, Error, Event, Message, Progress, Thinking, ToolResult, Used
from cluster.agents.adapters.structured import (
    CodingAgent,
    EventReader,
    LoginProbe,
    Sessions,
    micros,
    state_folder,
    total,
    write_anew,
)
from cluster.agents.adapters.tools import text_of, tool_call
from cluster.agents.interfaces import AgentJob, ShellAccess
from cluster.agents.process import Pipes
from cluster.runtime import system
from swoosh.state import AttemptCause, AttemptRole, Usage

_CAUSES = {
    "authentication_failed": AttemptCause.LOGIN,
    "oauth_org_not_allowed": AttemptCause.LOGIN,
    "billing_error": AttemptCause.LIMIT,
    "rate_limit": AttemptCause.LIMIT,
    "overloaded": AttemptCause.OUTAGE,
    "server_error": AttemptCause.OUTAGE,
}
_BYPASS = "--dangerously-skip-permissions"
_COST = re.compile(r"\w+ cost: +\$([0-9]{1,9}\.[0-9]{1,9})")
_WHOLE_SHELL = re.compile(r"(?:^|[ ,])Bash(?:\(:?\*\))?(?:$|[ ,])")


class Claude(CodingAgent):
    """The adapter for Claude Code."""

    name, title, package = "claude", "Claude Code", "@anthropic-ai/claude-code@2.1.358"
    login = "Run `claude auth login`, or set ANTHROPIC_API_KEY to a valid key."
    login_probe = LoginProbe(arguments=("auth", "status"), answer=r'"loggedIn": *true')
    reserved = ("--output-format", "--input-format", "--worktree", "-w", "--bg", "--background")
    messages: ClassVar[KnownMessages] = {
        AttemptCause.LOGIN: r"(?:Invalid API key|Not logged in)(?: ·|\.?$)|Failed to authenticate\. API Error"
        r"|OAuth token (?:has expired|revoked)|[\w :.]{0,80} · Please run /login|401 \{\"type\":\"error\"",
        AttemptCause.LIMIT: r"You['’]ve (?:hit|reached) your [\w -]{0,30}limit|Credit balance is too low"
        r"|(?:Claude (?:AI )?usage|5-hour|Session|(?:Opus )?weekly) limit reached|You['’]re out of extra usage"
        r"|Request rejected \(429\)|429 \{\"type\":\"error\"",
        AttemptCause.OUTAGE: r"API Error: (?:5\d\d |Repeated 529|Connection error|Unable to connect)",
    }
    mcp = McpClient(name, (name,), ".mcp.json", instructions="CLAUDE.md", edits_outside_its_folder=True)
    sessions = Sessions("session_id", "--resume", counts_earlier_runs=True)

    @staticmethod
    def state() -> tuple[Path, ...]:
        """Where it keeps its login and its sessions."""
        return state_folder("CLAUDE_CONFIG_DIR", ".claude"), Path.home() / ".claude.json"

    def shell(self, offered: ShellAccess) -> ShellAccess:
        """What is offered, unless the user's flags allow or forbid the whole shell."""
        mode = self.values("--permission-mode")[-1:]
        tools = " ".join(self.values("--tools"))
        is_left_out = not re.search(r"\b(?:Bash|default)\b", tools) and self.has("--tools", "--restricted")
        if is_left_out or mode == ["plan"] or self._names_shell("--disallowedTools", "--disallowed-tools"):
            return ShellAccess.NONE
        is_allowed = self._names_shell("--allowedTools", "--allowed-tools")
        if is_allowed or self.has(_BYPASS) or mode in (["bypassPermissions"], ["auto"]):
            return ShellAccess.ANY
        return offered

    def _names_shell(self, *flags: str) -> bool:
        return any(map(_WHOLE_SHELL.search, self.values(*flags)))

    def invocation(self, job: AgentJob, scratch: Path, argument: str, access: Access) -> Invocation:
        """How to start it."""
        commands, note = self.listed_commands(job, scratch, access)
        rules = ["Bash({}:*)".format(re.sub(r"[\\()]", r"\\\g<0>", command)) for command in commands]
        if access.shell is self.shell(access.shell) is ShellAccess.ANY:
            rules.append("Bash")
        settings, project = ClaudeSettings(None if self.has("--setting-sources") else access.checkout), []
        if not job.is_untrusted:
            rules += settings.allowed(access.folder)
            project = [word for folder in settings.further_folders() for word in ("--add-dir", str(folder))]
        elif local := settings.local_without_permissions():
            write_anew(scratch / "settings.json", local)
            project = ["--setting-sources", "user,project", "--settings", str(scratch / "settings.json")]
        denied = settings.denied(access.folder)
        mode = "acceptEdits" if job.role is AttemptRole.WORK else "dontAsk"
        words = (
            *(self.program, "-p", "--output-format", "stream-json", "--input-format", "stream-json"),
            *("--replay-user-messages", *self.resume_words),
            *(("--allowedTools", *rules) if rules else ()),
            *(("--disallowedTools", *denied) if denied else ()),
            *project,
            *(() if self.has("--permission-mode", _BYPASS) else ("--permission-mode", mode)),
            *("--verbose", *self.flags),
        )
        return Invocation(words, writable=self.state(), note=note)

    def account(self, checkout: Path | None) -> Account:
        """Who pays."""
        return ClaudeSettings(checkout).account()

    def own_sandbox(self, checkout: Path | None) -> OwnSandbox | None:
        """It has one if its settings say so. Only a model can make it run a command, so bubblewrap itself is tried."""
        if not (system.IS_LINUX and ClaudeSettings(checkout).has_sandbox):
            return None
        trial = ("bwrap", "--ro-bind", "/", "/", "--unshare-net", "--unshare-pid", "true")
        return OwnSandbox(trial, "set sandbox.enabled to false in .claude/settings.local.json")

    def reader(self) -> ClaudeConversation:
        """A reader for a new run."""
        return ClaudeConversation(self)

    def events(self, record: object, now_ms: int) -> Iterator[Event]:
        """What one line of JSON means."""
        match record:
            case {"type": "system", "subtype": "init"}:
                yield Progress()
            case {"type": "system", "subtype": "api_retry", "error": str(kind), **retry}:
                status, delay = retry.get("error_status"), total(retry.get("retry_delay_ms"))
                cause = _CAUSES.get(kind) or (AttemptCause.OUTAGE if status is None else None)
                until = now_ms + delay if delay and cause is AttemptCause.LIMIT else None
                yield Error(f"{kind} (HTTP {status})" if status else "no connection", cause, until, retrying=True)
            case {"type": "system", "subtype": "permission_denied", "tool_use_id": str(call)}:
                yield Denied(call)
            case {"type": "rate_limit_event", "rate_limit_info": {"status": "rejected", **limit}}:
                if not limit.get("isUsingOverage"):  # else the user pays for more, and it goes on
                    reset = total(limit.get("resetsAt"))
                    yield Error("usage limit reached", AttemptCause.LIMIT, reset * 1_000 if reset else None)
            case {"type": "assistant", "error": str(kind), "message": {"content": [{"text": str(said)}, *_]}, **more}:
                yield service_error(said, now_ms, status=more.get("api_error_status"), cause=_CAUSES.get(kind))
            case {"type": "assistant", "message": {"content": list(blocks), **message}, **more}:
                if not more.get("parent_tool_use_id"):  # else it comes from a task that Claude Code has delegated
                    yield from _blocks(blocks)
                if isinstance(usage := message.get("usage"), dict):  # its count of output tokens is not final yet
                    cached = usage.get("cache_read_input_tokens")
                    read = total(usage.get("input_tokens"), usage.get("cache_creation_input_tokens"), cached)
                    yield Used(Usage(input_tokens=read, cached_tokens=total(cached)), str(message.get("id")))
            case {"type": "user", "message": {"content": list(blocks)}, **more} if not more.get("parent_tool_use_id"):
                yield from (event for event in _blocks(blocks) if isinstance(event, ToolResult))
            case {"type": "result", **result}:
                yield from _result(result, now_ms)
            case _:
                pass


class ClaudeConversation(EventReader, Conversation):
    """Sends the prompt and people's messages, and asks for the cost after each request to the model.

    Claude Code runs until its input ends, so that is closed at its first result. It still answers the messages that
    were sent until then, and it repeats each one when it takes it.
    """

    def __init__(self, agent: Claude) -> None:
        super().__init__(agent)
        self.pipes = Pipes()
        self._started_ms, self._sent, self._takes_messages = 0, 0, False
        self._unread: dict[str, str] = {}
        self._cost: int | None = None
        """The cost of this run so far, rounded. The result has the exact one."""

    async def talk(self, context: Context) -> None:
        """Send the prompt."""
        self._started_ms = context.clock.wall_us() // 1_000
        self._say(context.prompt)

    def tell(self, text: str) -> bool:
        """Send a message, once the program has shown that it takes them. It reads it after its running tool call."""
        if not (self._takes_messages and self.pipes.is_open):
            return False
        self._unread[self._say(introduced(text))] = text
        return True

    @property
    def unread(self) -> list[str]:
        """The messages that the program has not repeated."""
        return list(self._unread.values())

    @property
    def usage(self) -> Usage:
        """What the run has used so far."""
        return replace(super().usage, cost_micros=self._cost) if self._cost else super().usage

    def read(self, line: str, now_ms: int) -> list[Event]:
        """The events in the next line."""
        if '"type":"result"' in line and not (line.startswith("{") and line.endswith("}")):
            self.pipes.close()  # the result was cut off or mixed with a warning
        return super().read(line, now_ms)

    def _notice(self, record: Mapping[str, object], now_ms: int) -> None:
        super()._notice(record, now_ms)
        match record:
            case {"type": "user", "isReplay": True, "uuid": str(message)}:
                self._takes_messages = True
                self._unread.pop(message, None)
            case {"type": "assistant"} if self._takes_messages:
                request = {"subtype": "get_session_cost"}
                self.pipes.send(json.dumps({"type": "control_request", "request_id": self._id(), "request": request}))
            case {"type": "control_response", "response": {"response": {"text": str(said)}}} if self.pipes.is_open:
                if found := _COST.match(said):
                    earlier = self._agent.resumed.usage.cost_micros if self._agent.resumed else None
                    self._cost = max((micros(float(found[1])) or 0) - (earlier or 0), 0)
            case {"type": "result"}:
                self._cost = None
                self.pipes.close()
            case _:
                pass

    def _say(self, text: str) -> str:
        """Send a message, and return its id."""
        name, text = self._id(), text.encode(errors="replace").decode()
        self.pipes.send(json.dumps({"type": "user", "uuid": name, "message": {"role": "user", "content": text}}))
        return name

    def _id(self) -> str:
        """A UUID that is new in the session. Claude Code ignores a message whose id it knows."""
        self._sent += 1
        return f"{self._sent:08x}-0000-4000-8000-{self._started_ms:012x}"


def _blocks(blocks: list[object]) -> Iterator[Event]:
    for block in blocks:
        match block:
            case {"type": "text", "text": str(said)}:
                yield Message(said)
            case {"type": "tool_use", "name": str(tool), "input": arguments, **more}:
                yield tool_call(tool, arguments, more.get("id"))
            case {"type": "tool_result", "tool_use_id": str(call), **more}:
                yield ToolResult(call, text_of(more.get("content")), failed=more.get("is_error") is True)
            case {"type": "thinking", "thinking": str(said)} if said:
                yield Thinking(said)
            case _:
                pass


def _result(result: Mapping[Any, Any], now_ms: int) -> Iterator[Event]:
    """The last event of a turn. Its ``modelUsage`` counts delegated tasks too, unlike its ``usage``."""
    for denial in denials if isinstance(denials := result.get("permission_denials"), list) else ():
        match denial:
            case {"tool_use_id": str(call), "tool_input": {"command": str(command)}}:
                yield Denied(call, command)
            case _:
                pass
    if isinstance(by_model := result.get("modelUsage"), dict):
        models = [each for each in by_model.values() if isinstance(each, dict)]

        def tokens(*kinds: str) -> int | None:
            return total(*(model.get(kind) for model in models for kind in kinds))

        yield Used(
            Usage(
                input_tokens=tokens("inputTokens", "cacheCreationInputTokens", "cacheReadInputTokens"),
                output_tokens=tokens("outputTokens"),
                cached_tokens=tokens("cacheReadInputTokens"),
                cost_micros=micros(result.get("total_cost_usd")),
            )
        )
    match result:
        case {"is_error": True, "result": str(said)}:
            yield service_error(said, now_ms, status=result.get("api_error_status"))
        case {"is_error": True, "errors": [str(said), *_]} | {"is_error": True, "subtype": str(said)}:
            yield Error(said)  # such as a limit of turns or money that the user has set
        case {"result": str(said)}:
            yield Message(said)
        case _:
            pass
