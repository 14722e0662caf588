"""Runs OpenCode as `opencode run --format json`.

By default, OpenCode edits files and runs any command. Without a terminal, it refuses every action for which it would
otherwise ask permission, such as using a path outside its working folder. OpenCode reads its working folder from
``PWD``, which the workspace sets.
"""

import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar

from cluster.agents.adapters.base import (
    MCP_START_TIMEOUT_SECONDS,
    AgentAccessGrant,
    AgentInvocation,
    AgentProjectFiles,
    BillingAccount,
    McpClientSpec,
)
from cluster.agents.adapters.errors import ErrorPatternsByCause, classify_service_error
from cluster.agents.adapters.events import (
    AgentEvent,
    CommandDenied,
    ErrorEvent,
    MessageEvent,
    ProgressEvent,
    ThinkingEvent,
    ToolResult,
    UsageEvent,
)
from cluster.agents.adapters.settings import read_settings_file
from cluster.agents.adapters.structured import (
    CodingAgent,
    LoginProbe,
    SessionResumeSpec,
    dollars_to_micros,
    ensure_agent_state_folder,
    prepare_allowed_check_commands,
    sum_valid_counts,
)
from cluster.agents.adapters.tools import build_tool_call, extract_content_text
from cluster.agents.interfaces import DISCUSSION_FOLDER, AgentJob, AgentStatePath, ShellAccess
from cluster.agents.policy.attempts.permissions import CloudProvider
from swoosh.state import AttemptCause, Usage

_CONFIG_VARIABLE = "OPENCODE_CONFIG_CONTENT"
_DEFAULT_XDG_FOLDERS = {"DATA": ".local/share", "STATE": ".local/state", "CACHE": ".cache", "CONFIG": ".config"}
_PROJECT_CONFIG_FILES = ("opencode.json", "opencode.jsonc", ".opencode/opencode.json", ".opencode/opencode.jsonc")
_INSERTED_SCHEMA_LINE = '\n  "$schema": "https://opencode.ai/config.json",'
"""OpenCode writes this line into each project configuration file that names no schema."""
_STREAM_ERROR_PATTERN = re.compile(
    r'timestamp=\S+ level=ERROR \S+ message="stream error" .* small=false .*error\.error="(.*)"'
)
"""Matches OpenCode's log line for a failed request to the model.

It excludes requests to the small model, which OpenCode uses only to generate a title.
"""
_PERMISSION_DENIED_PATTERN = re.compile(r"The user (?:rejected permission|has specified a rule which prevents)")
_MODEL_PROVIDER_PATTERN = re.compile(r'(?m)^(?!\s*//).*?"model"\s*:\s*"([\w.-]+/)')
"""Finds the model's provider in OpenCode's settings. They may contain comments, so they are not parsed as JSON."""
_CLOUDS_BY_PROVIDER = {
    "amazon-bedrock": CloudProvider.AWS,
    "google-vertex": CloudProvider.GOOGLE,
    "azure": CloudProvider.AZURE,
}


class OpenCodeAdapter(CodingAgent):
    """Starts OpenCode and translates its output into events."""

    name = "opencode"
    title = "OpenCode"
    package = "opencode-ai@1.19.6"
    login = "Run `opencode auth login`, or set a valid key of your provider."
    login_probe = LoginProbe(arguments=("auth", "list"), answer=r"\b[1-9]\d* (?:credential|environment variable)")
    reserved = ("--format", "--dir", "--attach", "--interactive", "-i")
    messages: ClassVar[ErrorPatternsByCause] = {
        AttemptCause.LOGIN: r"invalid x-api-key|\w+ API key is missing",
        AttemptCause.LIMIT: r"This request would exceed (?:your|the) [\w' ]{0,30}rate limit",
        AttemptCause.OUTAGE: r"Error: (?:Overloaded$|Cannot connect to API)",
    }
    project_files = AgentProjectFiles(
        permissions=_PROJECT_CONFIG_FILES, folders=(".opencode",), instructions=("AGENTS.md",)
    )
    mcp = McpClientSpec(
        name,
        (name,),
        "opencode.json",
        servers="mcp",
        entry=lambda program, words: {
            "type": "local",
            "command": [program, *words],
            "timeout": MCP_START_TIMEOUT_SECONDS * 1_000,
        },
        edits_outside_its_folder=True,
    )
    sessions = SessionResumeSpec("sessionID", "--session")
    model_variables = (
        *("OPENCODE_*", "ANTHROPIC_*", "OPENAI_*", "GEMINI_API_KEY", "GOOGLE_GENERATIVE_AI_API_KEY", "OPENROUTER_*"),
        *("GROQ_API_KEY", "MISTRAL_API_KEY", "DEEPSEEK_API_KEY", "XAI_API_KEY", "TOGETHER_API_KEY", "CEREBRAS_API_KEY"),
    )

    @staticmethod
    def list_state_paths() -> tuple[AgentStatePath, ...]:
        """Return the folders where OpenCode keeps its login, its settings and its sessions."""
        data, state, cache, config = (
            ensure_agent_state_folder(f"XDG_{kind}_HOME", default, "opencode")
            for kind, default in _DEFAULT_XDG_FOLDERS.items()
        )
        return (
            AgentStatePath(data, logins=("auth.json", "mcp-auth.json")),
            AgentStatePath(state, settings=("model.json",)),
            AgentStatePath(cache, settings=("models.json", "version")),
            AgentStatePath(config, settings=("*",)),
        )

    def resolve_shell_access(self, offered: ShellAccess) -> ShellAccess:
        """Return ``ANY``, because OpenCode runs any program unless the user's settings say otherwise."""
        return ShellAccess.ANY

    def build_invocation(
        self, job: AgentJob, scratch: Path, argument: str, access: AgentAccessGrant
    ) -> AgentInvocation:
        """Build the `opencode run` command line.

        Make OpenCode print its log too, because none of its events reports that it is waiting for a rate limit to
        reset.
        """
        commands, note = prepare_allowed_check_commands(job.check, scratch)
        permission = {"bash": {f"{command} *": "allow" for command in commands}}
        if job.discussion_files:
            permission["external_directory"] = {f"{scratch / DISCUSSION_FOLDER}/*": "allow"}
        settings = {
            "experimental": {"continue_loop_on_deny": True},  # else the first refusal ends the run, as if it were done
            "agent": {"build": {"permission": permission}},
        }
        words = (
            *(self.program, "run", "--format", "json"),
            *(() if self.has_flag("--print-logs") else ("--print-logs",)),
            *(() if self.has_flag("--log-level") else ("--log-level", "ERROR")),
            *(() if self.has_flag("--title") else (f"--title=SWOOSH {job.log_name}",)),  # saves a request for a title
            *(("--auto",) if access.shell is ShellAccess.ANY and not self.has_flag("--auto") else ()),
            *(*self.resume_arguments, *self.flags),
        )
        variables = {_CONFIG_VARIABLE: os.environ.get(_CONFIG_VARIABLE) or json.dumps(settings)}
        return AgentInvocation(
            words,
            variables,
            self.build_grant(),
            note,
            insertions=dict.fromkeys(_PROJECT_CONFIG_FILES, _INSERTED_SCHEMA_LINE),
        )

    def detect_account(self, checkout: Path | None) -> BillingAccount:
        """Return the account that pays for OpenCode's model.

        The account belongs to the provider of the model that the flags or settings name, or else of the most recently
        used model.
        """
        _, state, _, config = (each.path for each in self.list_state_paths())
        settings = os.environ.get(_CONFIG_VARIABLE, "")
        for file in (folder / name for folder in (checkout, config) if folder for name in _PROJECT_CONFIG_FILES):
            with suppress(OSError):
                settings += f"\n{file.read_text(errors='replace')}"
        models = [*self.get_flag_values("--model", "-m")[-1:], *_MODEL_PROVIDER_PATTERN.findall(settings)]
        match read_settings_file(state / "model.json").value:
            case {"recent": [{"providerID": str(last)}, *_]}:
                models.append(last)
            case _:
                pass
        named = tuple(re.findall(r"\{env:(\w+)\}", settings))
        if not models:
            return BillingAccount(variables=named)
        provider = models[0].partition("/")[0]
        clouds = tuple(cloud for name, cloud in _CLOUDS_BY_PROVIDER.items() if provider.startswith(name))
        has_gateway = all(f'"{each}"' in settings for each in (provider, "baseURL", "apiKey"))
        return BillingAccount(
            f"your account at its model provider {provider}",
            clouds,
            is_external=bool(clouds) or has_gateway,
            variables=(*named, f"{provider.upper().replace('-', '_')}_API_KEY"),
        )

    def reports_success(self, record: Mapping[str, object]) -> bool:
        """Return whether the record ends a step in which the model has called no tool."""
        part = record.get("part")
        return record.get("type") == "step_finish" and isinstance(part, dict) and part.get("reason") == "stop"

    def parse_events(self, record: object, now_ms: int) -> Iterator[AgentEvent]:
        """Translate one JSON record of OpenCode's output into events."""
        match record:
            case {"type": "step_start"}:
                yield ProgressEvent()
            case {"type": "text", "part": {"text": str(said)}}:
                yield MessageEvent(said)
            case {"type": "reasoning", "part": {"text": str(said)}}:
                yield ThinkingEvent(said)
            case {"type": "tool_use", "part": {"tool": str(tool), "state": dict(state), **part}}:
                # OpenCode reports a call only at its end.
                call = build_tool_call(tool, state.get("input"), part.get("callID"))
                yield call
                if _PERMISSION_DENIED_PATTERN.match(extract_content_text(state.get("error"))):
                    yield CommandDenied(call.id)
                yield _parse_tool_result(call.id, state)
            case {"type": "step_finish", "part": {"id": str(step), "tokens": dict(tokens), **part}}:
                yield UsageEvent(_parse_token_usage(tokens, part.get("cost")), step)
            case {"type": "error", "error": {"name": str(kind), **error}}:
                yield _parse_error_event(kind, data if isinstance(data := error.get("data"), dict) else {}, now_ms)
            case _:
                pass

    def parse_logged_error(self, line: str, now_ms: int) -> ErrorEvent | None:
        """Parse a log line about a failed model request that OpenCode retries. Return None for any other line.

        OpenCode emits no event for a retry, and does not say how long it waits.
        """
        found = _STREAM_ERROR_PATTERN.match(line[:4_000])
        return (
            classify_service_error(found[1].removeprefix("AI_APICallError: "), now_ms, retrying=True) if found else None
        )


def _parse_tool_result(call: str, state: Mapping[str, Any]) -> ToolResult:
    match state:
        case {"status": "error"}:
            return ToolResult(call, extract_content_text(state.get("error")), failed=True)
        case {"metadata": {"exit": int(code)}}:
            return ToolResult(call, extract_content_text(state.get("output")), code != 0, int(code))
        case _:
            return ToolResult(call, extract_content_text(state.get("output")))


def _parse_token_usage(tokens: Mapping[str, Any], cost: object) -> Usage:
    cache = found if isinstance(found := tokens.get("cache"), dict) else {}
    return Usage(
        input_tokens=sum_valid_counts(tokens.get("input"), cache.get("read"), cache.get("write")),
        output_tokens=sum_valid_counts(tokens.get("output"), tokens.get("reasoning")),
        cached_tokens=sum_valid_counts(cache.get("read")),
        cost_micros=dollars_to_micros(cost) or None,  # it reports 0 for a model whose price it does not know
    )


def _parse_error_event(kind: str, data: Mapping[str, Any], now_ms: int) -> ErrorEvent:
    cause = AttemptCause.LOGIN if kind == "ProviderAuthError" else None
    error = classify_service_error(str(data.get("message") or kind), now_ms, status=data.get("statusCode"), cause=cause)
    match data:
        case {"responseHeaders": {"retry-after": str(seconds)}} if re.fullmatch(r"[0-9]{1,6}", seconds):
            return ErrorEvent(error.message, error.cause, now_ms + int(seconds) * 1_000)
        case _:
            return error
