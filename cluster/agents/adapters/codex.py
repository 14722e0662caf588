"""Codex: `codex exec --json`.

It runs any command, inside a sandbox of its own that lets it write only its workspace and temporary files, and has no
network. A reviewer gets the same sandbox, because most checks write files. Codex reports tokens only when it ends, and
no cost.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar

from cluster.agents.adapters.base import MCP_START_SECONDS, Invocation, McpClient
from cluster.agents.adapters.errors import KnownMessages, service_error
from cluster.agents.adapters.events import Event, Message, Progress, Thinking, ToolCall, ToolResult, Used
from cluster.agents.adapters.structured import CodingAgent, LoginProbe, Sessions, state_folder, total
from cluster.agents.adapters.tools import text_of, tool_call
from cluster.agents.interfaces import Job, Shell
from swoosh.state import AttemptCause, AttemptRole, Usage

_SANDBOX_FLAGS = (
    *("--sandbox", "-s", "--approve-for-me", "--full-auto"),
    *("--dangerously-bypass-approvals-and-sandbox", "--yolo"),
)
_SPLIT_CHARS_MAX = 20_000
_NO_NETWORK = (
    "Your sandbox may forbid the network, even local ports. A test that fails only because of that is no fault of the "
    "work: it is run again outside your sandbox before the merge."
)


def _mcp_entry(program: str, words: list[str]) -> dict[str, object]:
    # Codex starts servers without its own variables. These keep an agent that has a task from taking another one.
    passed = ["SWOOSH_TASK_ID", "SWOOSH_FOLDER"]
    return {"command": program, "args": words, "env_vars": passed, "startup_timeout_sec": MCP_START_SECONDS}


class Codex(CodingAgent):
    """The adapter for Codex."""

    name, title, package = "codex", "Codex", "@openai/codex@0.177.3"
    login = "Run `codex login`, or set CODEX_API_KEY to a valid key."
    login_probe = LoginProbe(variables=("CODEX_API_KEY",), arguments=("login", "status"), answer=r"(?m)^Logged in")
    reserved = ("--cd", "-C", "--worktree", "--cloud")
    messages: ClassVar[KnownMessages] = {
        AttemptCause.LOGIN: r"unexpected status 401 Unauthorized|Incorrect API key provided"
        r"|Your access token could not be refreshed|Missing environment variable: `\w+_KEY`",
        AttemptCause.LIMIT: r"You['’]ve hit your usage limit|exceeded retry limit, last status: 429"
        r"|Quota exceeded\. Check your plan|Rate limit reached for ",
        AttemptCause.OUTAGE: r"stream disconnected before completion|unexpected status 5\d\d "
        r"|We['’]re currently experiencing high demand|Selected model is at capacity",
    }
    mcp = McpClient(name, (name,), ".codex/config.toml", servers="mcp_servers", entry=_mcp_entry)
    sessions = Sessions("thread_id", "resume", counts_earlier_runs=True)

    @staticmethod
    def state() -> tuple[Path, ...]:
        """Where it keeps its login and its sessions."""
        return (state_folder("CODEX_HOME", ".codex"),)

    def shell(self, role: AttemptRole, check: str) -> Shell:
        """Any program, within its sandbox."""
        return Shell.ANY

    def invocation(self, job: Job, scratch: Path, argument: str) -> Invocation:
        """How to start it."""
        settings = self.values("--config", "-c")
        has_sandbox = self.has(*_SANDBOX_FLAGS) or any(each.startswith("sandbox_mode") for each in settings)
        words = (
            *(self.program, "exec", *self.flags),
            *(() if has_sandbox else ("--sandbox", "workspace-write")),
            *(() if self.has("--json") else ("--json",)),
            *(*self.resume_words, "-"),
        )
        is_confined = not has_sandbox and not any("network_access" in each for each in settings)
        return Invocation(words, writable=self.state(), note=_NO_NETWORK if job.check and is_confined else None)

    def events(self, record: object, now_ms: int) -> Iterator[Event]:
        """What one line of JSON means. An item of the type ``error`` is only a warning."""
        match record:
            case {"type": "thread.started"}:
                yield Progress()
            case {"type": "item.started", "item": dict(item)}:
                yield from _started(item)
            case {"type": "item.completed", "item": dict(item)}:
                yield from _completed(item)
            case {"type": "error", "message": str(said)} | {"type": "turn.failed", "error": {"message": str(said)}}:
                yield service_error(said, now_ms, retrying=said.startswith("Reconnecting"))
            case {"type": "turn.completed", "usage": dict(usage)}:
                yield Progress()
                yield Used(
                    Usage(
                        input_tokens=total(usage.get("input_tokens")),
                        output_tokens=total(usage.get("output_tokens")),
                        cached_tokens=total(usage.get("cached_input_tokens")),
                    )
                )
            case _:
                pass


def _started(item: Mapping[str, Any]) -> Iterator[Event]:
    call = str(item.get("id", ""))
    match item:
        case {"type": "command_execution", "command": str(command)}:
            yield ToolCall("shell", _unwrapped(command), call)
        case {"type": "mcp_tool_call", "tool": str(tool)}:
            yield tool_call(tool, item.get("arguments"), call)
        case {"type": "reasoning"}:
            yield Progress()
        case _:
            pass


def _completed(item: Mapping[str, Any]) -> Iterator[Event]:
    call, failed = str(item.get("id", "")), item.get("status") in ("failed", "declined")
    match item:
        case {"type": "agent_message", "text": str(said)}:
            yield Message(said)
        case {"type": "reasoning"}:
            yield Thinking(text_of(item.get("text")))
        case {"type": "command_execution"}:
            code = code if type(code := item.get("exit_code")) is int else None
            yield ToolResult(call, text_of(item.get("aggregated_output")), failed or bool(code), code)
        case {"type": "file_change", "changes": list(changes)}:
            paths = [each["path"] for each in changes if isinstance(each, dict) and isinstance(each.get("path"), str)]
            yield ToolCall("edit", ", ".join(paths), call)
            yield ToolResult(call, failed=failed)
        case {"type": "mcp_tool_call", "error": {"message": str(said)}}:
            yield ToolResult(call, said, failed=True)
        case {"type": "mcp_tool_call", "result": {"content": content}}:
            yield ToolResult(call, text_of(content), failed)
        case {"type": "web_search", "query": str(query)}:
            yield ToolCall("search", query, call)
            yield ToolResult(call)
        case _:
            pass


def _unwrapped(command: str) -> str:
    """The command that the model asked for, without the ``bash -lc`` that Codex puts around each."""
    with suppress(ValueError):
        match shlex.split(command) if len(command) <= _SPLIT_CHARS_MAX else None:
            case [_, "-lc", inner]:
                return inner
            case _:
                pass
    return command
