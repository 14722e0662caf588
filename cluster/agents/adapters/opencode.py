"""OpenCode: `opencode run --format json`.

By its own defaults it edits files and runs any command. Without a terminal it refuses what it would otherwise ask
about, such as a path outside its folder. It takes that folder from ``PWD``, which the workspace sets.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar

from cluster.agents.adapters.base import MCP_START_SECONDS, Access, Account, Invocation, McpClient
from cluster.agents.adapters.errors import KnownMessages, service_error
from cluster.agents.adapters.events import Denied, Error, Event, Message, Progress, Thinking, ToolResult, Used
from cluster.agents.adapters.settings import Settings
from cluster.agents.adapters.structured import (
    CodingAgent,
    LoginProbe,
    Sessions,
    check_commands,
    micros,
    state_folder,
    total,
)
from cluster.agents.adapters.tools import text_of, tool_call
from cluster.agents.interfaces import AgentJob, ShellAccess
from cluster.agents.policy.attempts.permissions import Cloud
from swoosh.state import AttemptCause, Usage

_SETTINGS = "OPENCODE_CONFIG_CONTENT"
_FOLDERS = {"DATA": ".local/share", "STATE": ".local/state", "CACHE": ".cache", "CONFIG": ".config"}
_PROJECT_FILES = ("opencode.json", "opencode.jsonc", ".opencode/opencode.json", ".opencode/opencode.jsonc")
_SCHEMA = '\n  "$schema": "https://opencode.ai/config.json",'
"""OpenCode writes this into each of those files that names no schema."""
_STREAM_ERROR = re.compile(r'timestamp=\S+ level=ERROR \S+ message="stream error" .* small=false .*error\.error="(.*)"')
"""A request for the task has failed. Those to the small model only make a title."""
_DENIED = re.compile(r"The user (?:rejected permission|has specified a rule which prevents)")
_MODEL = re.compile(r'(?m)^(?!\s*//).*?"model"\s*:\s*"([\w.-]+/)')
"""Its settings may have comments, so they are not read as JSON."""
_CLOUDS = {"amazon-bedrock": Cloud.AWS, "google-vertex": Cloud.GOOGLE, "azure": Cloud.AZURE}


class OpenCode(CodingAgent):
    """The adapter for OpenCode."""

    name, title, package = "opencode", "OpenCode", "opencode-ai@1.19.5"
    login = "Run `opencode auth login`, or set a valid key of your provider."
    login_probe = LoginProbe(arguments=("auth", "list"), answer=r"\b[1-9]\d* (?:credential|environment variable)")
    reserved = ("--format", "--dir", "--attach", "--interactive", "-i")
    messages: ClassVar[KnownMessages] = {
        AttemptCause.LOGIN: r"invalid x-api-key|\w+ API key is missing",
        AttemptCause.LIMIT: r"This request would exceed (?:your|the) [\w' ]{0,30}rate limit",
        AttemptCause.OUTAGE: r"Error: (?:Overloaded$|Cannot connect to API)",
    }
    mcp = McpClient(
        name,
        (name,),
        "opencode.json",
        servers="mcp",
        entry=lambda program, words: {
            "type": "local",
            "command": [program, *words],
            "timeout": MCP_START_SECONDS * 1_000,
        },
        edits_outside_its_folder=True,
    )
    sessions = Sessions("sessionID", "--session")

    @staticmethod
    def state() -> tuple[Path, ...]:
        """Where it keeps its login and its sessions."""
        return tuple(state_folder(f"XDG_{kind}_HOME", default, "opencode") for kind, default in _FOLDERS.items())

    def shell(self, offered: ShellAccess) -> ShellAccess:
        """Any program, unless the user's settings of OpenCode say otherwise."""
        return ShellAccess.ANY

    def invocation(self, job: AgentJob, scratch: Path, argument: str, access: Access) -> Invocation:
        """How to start it. Its log is printed too, because no event tells that it waits for a limit."""
        commands, note = check_commands(job.check, scratch)
        settings = {
            "experimental": {"continue_loop_on_deny": True},  # else the first refusal ends the run, as if it were done
            "agent": {"build": {"permission": {"bash": {f"{command} *": "allow" for command in commands}}}},
        }
        words = (
            *(self.program, "run", "--format", "json"),
            *(() if self.has("--print-logs") else ("--print-logs",)),
            *(() if self.has("--log-level") else ("--log-level", "ERROR")),
            *(() if self.has("--title") else (f"--title=SWOOSH {job.log_name}",)),  # saves a request for a title
            *(("--auto",) if access.shell is ShellAccess.ANY and not self.has("--auto") else ()),
            *(*self.resume_words, *self.flags),
        )
        variables = {_SETTINGS: os.environ.get(_SETTINGS) or json.dumps(settings)}
        return Invocation(words, variables, self.state(), note, insertions=dict.fromkeys(_PROJECT_FILES, _SCHEMA))

    def account(self, checkout: Path | None) -> Account:
        """The provider of the model that its flags or settings name, or else of the one that it has used last."""
        _, state, _, config = self.state()
        models = [*self.values("--model", "-m")[-1:], *_MODEL.findall(os.environ.get(_SETTINGS, ""))]
        for file in (folder / name for folder in (checkout, config) if folder for name in _PROJECT_FILES):
            with suppress(OSError):
                models += _MODEL.findall(file.read_text(errors="replace"))
        match Settings.read(state / "model.json").value:
            case {"recent": [{"providerID": str(last)}, *_]}:
                models.append(last)
            case _:
                pass
        if not models:
            return Account()
        provider = models[0].partition("/")[0]
        clouds = tuple(cloud for name, cloud in _CLOUDS.items() if provider.startswith(name))
        return Account(f"your account at its model provider {provider}", clouds)

    def events(self, record: object, now_ms: int) -> Iterator[Event]:
        """What one line of JSON means."""
        match record:
            case {"type": "step_start"}:
                yield Progress()
            case {"type": "text", "part": {"text": str(said)}}:
                yield Message(said)
            case {"type": "reasoning", "part": {"text": str(said)}}:
                yield Thinking(said)
            case {"type": "tool_use", "part": {"tool": str(tool), "state": dict(state), **part}}:
                call = tool_call(tool, state.get("input"), part.get("callID"))  # it tells of a call only at its end
                yield call
                if _DENIED.match(text_of(state.get("error"))):
                    yield Denied(call.id)
                yield _result(call.id, state)
            case {"type": "step_finish", "part": {"id": str(step), "tokens": dict(tokens), **part}}:
                yield Used(_usage(tokens, part.get("cost")), step)
            case {"type": "error", "error": {"name": str(kind), **error}}:
                yield _error(kind, data if isinstance(data := error.get("data"), dict) else {}, now_ms)
            case _:
                pass

    def logged_error(self, line: str, now_ms: int) -> Error | None:
        """Its retries are no events, and it does not say how long it waits."""
        found = _STREAM_ERROR.match(line[:4_000])
        return service_error(found[1].removeprefix("AI_APICallError: "), now_ms, retrying=True) if found else None


def _result(call: str, state: Mapping[str, Any]) -> ToolResult:
    match state:
        case {"status": "error"}:
            return ToolResult(call, text_of(state.get("error")), failed=True)
        case {"metadata": {"exit": int(code)}}:
            return ToolResult(call, text_of(state.get("output")), code != 0, int(code))
        case _:
            return ToolResult(call, text_of(state.get("output")))


def _usage(tokens: Mapping[str, Any], cost: object) -> Usage:
    cache = found if isinstance(found := tokens.get("cache"), dict) else {}
    return Usage(
        input_tokens=total(tokens.get("input"), cache.get("read"), cache.get("write")),
        output_tokens=total(tokens.get("output"), tokens.get("reasoning")),
        cached_tokens=total(cache.get("read")),
        cost_micros=micros(cost) or None,  # it reports 0 for a model whose price it does not know
    )


def _error(kind: str, data: Mapping[str, Any], now_ms: int) -> Error:
    cause = AttemptCause.LOGIN if kind == "ProviderAuthError" else None
    error = service_error(str(data.get("message") or kind), now_ms, status=data.get("statusCode"), cause=cause)
    match data:
        case {"responseHeaders": {"retry-after": str(seconds)}} if re.fullmatch(r"[0-9]{1,6}", seconds):
            return Error(error.message, error.cause, now_ms + int(seconds) * 1_000)
        case _:
            return error
