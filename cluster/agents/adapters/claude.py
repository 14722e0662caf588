"""Claude Code: `claude -p` with `--output-format stream-json`.

Without a terminal it refuses whatever it would otherwise ask about. A worker may edit the files of its workspace, and
both roles may run the check. The user's own settings of Claude Code may allow more.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, ClassVar

from cluster.agents.adapters.base import Invocation, McpClient
from cluster.agents.adapters.errors import KnownMessages, service_error
from cluster.agents.adapters.events import Error, Event, Message, Progress, Used
from cluster.agents.adapters.structured import (
    CodingAgent,
    LoginProbe,
    check_commands,
    micros,
    state_folder,
    tool_call,
    total,
)
from cluster.agents.interfaces import Job, Shell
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

    @staticmethod
    def state() -> tuple[Path, ...]:
        """Where it keeps its login and its sessions."""
        return state_folder("CLAUDE_CONFIG_DIR", ".claude"), Path.home() / ".claude.json"

    def shell(self, role: AttemptRole, check: str) -> Shell:
        """Only the check, unless the user's flags allow or forbid the whole shell."""
        mode = self.values("--permission-mode")[-1:]
        tools = " ".join(self.values("--tools"))
        is_left_out = not re.search(r"\b(?:Bash|default)\b", tools) and self.has("--tools", "--restricted")
        if is_left_out or mode == ["plan"] or self._names_shell("--disallowedTools", "--disallowed-tools"):
            return Shell.NONE
        is_allowed = self._names_shell("--allowedTools", "--allowed-tools")
        if is_allowed or self.has(_BYPASS) or mode in (["bypassPermissions"], ["auto"]):
            return Shell.ANY
        return Shell.CHECK if check else Shell.NONE

    def _names_shell(self, *flags: str) -> bool:
        return any(map(_WHOLE_SHELL.search, self.values(*flags)))

    def invocation(self, job: Job, scratch: Path, argument: str) -> Invocation:
        """How to start it."""
        commands, note = check_commands(job.check if self.shell(job.role, job.check) is Shell.CHECK else "", scratch)
        rules = ["Bash({}:*)".format(re.sub(r"[\\()]", r"\\\g<0>", command)) for command in commands]
        mode = "acceptEdits" if job.role is AttemptRole.WORK else "dontAsk"
        words = (
            *(self.program, "-p", "--output-format", "stream-json"),
            *(("--allowedTools", *rules) if rules else ()),
            *(() if self.has("--permission-mode", _BYPASS) else ("--permission-mode", mode)),
            *("--verbose", *self.flags),
        )
        return Invocation(words, writable=self.state(), note=note)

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
            case {"type": "result", **result}:
                yield from _result(result, now_ms)
            case _:
                pass


def _blocks(blocks: list[object]) -> Iterator[Event]:
    for block in blocks:
        match block:
            case {"type": "text", "text": str(said)}:
                yield Message(said)
            case {"type": "tool_use", "name": str(tool), "input": arguments}:
                yield tool_call(tool, arguments)
            case _:
                pass


def _result(result: Mapping[Any, Any], now_ms: int) -> Iterator[Event]:
    """The last event. Its ``modelUsage`` counts delegated tasks too, unlike its ``usage``."""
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
