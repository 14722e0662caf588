"""Runs Codex as `codex exec --json`.

Codex runs any command, inside its own sandbox. The sandbox has no network, and permits writing only to the workspace,
the caches of the project's tools and temporary files. A reviewer gets the same sandbox as a worker, because most checks
write files. Codex reports its tokens only when it ends, and never reports a cost. It emits no event for a command
that its sandbox stops within a fraction of a second.
"""

import json
import os
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import reduce
from pathlib import Path
from typing import Any, ClassVar

from cluster.agents.adapters.base import (
    MCP_START_TIMEOUT_SECONDS,
    AgentAccessGrant,
    AgentInvocation,
    AgentProjectFiles,
    BillingAccount,
    BuiltInSandbox,
    McpClientSpec,
)
from cluster.agents.adapters.errors import ErrorPatternsByCause, classify_service_error
from cluster.agents.adapters.events import (
    AgentEvent,
    CommandDenied,
    MessageEvent,
    ProgressEvent,
    ThinkingEvent,
    ToolCall,
    ToolResult,
    UsageEvent,
)
from cluster.agents.adapters.settings import list_checkout_trust_paths, read_settings_file
from cluster.agents.adapters.structured import (
    CodingAgent,
    LoginProbe,
    SessionResumeSpec,
    ensure_agent_state_folder,
    sum_valid_counts,
)
from cluster.agents.adapters.tools import build_tool_call, extract_content_text
from cluster.agents.interfaces import AgentJob, AgentStatePath, ShellAccess
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS_FLAG, CloudProvider, list_mentioned_clouds
from cluster.agents.policy.lenient_json import LenientJson
from swoosh.state import AttemptCause, AttemptRole, Usage

_SANDBOX_BYPASS_FLAGS = ("--dangerously-bypass-approvals-and-sandbox", "--yolo")
_SANDBOX_FLAGS = ("--sandbox", "-s", "--approve-for-me", "--full-auto", *_SANDBOX_BYPASS_FLAGS)
_WRITING = "workspace-write"
_NO_SANDBOX = "danger-full-access"
_NETWORK_ACCESS_SETTING = "sandbox_workspace_write.network_access"
_NO_LOGIN_SHELL = "allow_login_shell=false"
"""In a login shell, /etc/profile resets the PATH, and our sandbox hides the ~/.profile that would restore it."""
_REJECTED_COMMAND_PATTERN = re.compile(r"(\S+) ERROR codex_core::\S+ .*?Rejected\(\W*?`(.*)` rejected: ")
_PARSED_COMMAND_CHARS_MAX = 20_000
_NO_NETWORK_NOTE = (
    "Your sandbox may forbid the network, even local ports. A test that fails only because of that is no fault of the "
    "work: it is run again outside your sandbox before the merge."
)
_NO_DOWNLOADS_NOTE = (
    "Packages cannot be downloaded. To add or change a dependency, edit the manifest, and leave the lock file alone: "
    "SWOOSH updates it and installs the packages before it checks the work."
)
_CLOSED_NETWORK_ADVICE = (
    f"Codex's sandbox has no network, not even local ports; open it with {ALLOW_COMMANDS_FLAG}, or with "
    f"--agent 'codex -c {_NETWORK_ACCESS_SETTING}=true'"
)
_CLOSED_NETWORK_ADVICE_FOR_OUTSIDERS = "Codex's sandbox has no network, and SWOOSH opens it for no outsider's task"
_OFFLINE_WORKERS_NOTE = "They have no network. They can still add a dependency, by editing the manifest."


def _build_mcp_entry(program: str, words: list[str]) -> dict[str, object]:
    # Codex starts servers without its own variables. These keep an agent that has a task from taking another one,
    # and let the server trust a cluster's private authority, and use a proxy.
    passed = ["SWOOSH_TASK_ID", "SWOOSH_FOLDER", "SSL_CERT_FILE", "SWOOSH_PROXY"]
    passed += ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"]
    return {"command": program, "args": words, "env_vars": passed, "startup_timeout_sec": MCP_START_TIMEOUT_SECONDS}


class CodexAdapter(CodingAgent):
    """Starts Codex and translates its output into events."""

    name = "codex"
    title = "Codex"
    package = "@openai/codex@0.183.0"
    login = "Run `codex login`, or set CODEX_API_KEY to a valid key."
    login_probe = LoginProbe(variables=("CODEX_API_KEY",), arguments=("login", "status"), answer=r"(?m)^Logged in")
    reserved = ("--cd", "-C", "--worktree", "--cloud")
    messages: ClassVar[ErrorPatternsByCause] = {
        AttemptCause.LOGIN: r"unexpected status 401 Unauthorized|Incorrect API key provided"
        r"|Your access token could not be refreshed|Missing environment variable: `\w+_KEY`",
        AttemptCause.LIMIT: r"You['’]ve hit your usage limit|exceeded retry limit, last status: 429"
        r"|Quota exceeded\. Check your plan|Rate limit reached for ",
        AttemptCause.OUTAGE: r"stream disconnected before completion|unexpected status 5\d\d "
        r"|We['’]re currently experiencing high demand|Selected model is at capacity",
    }
    project_files = AgentProjectFiles(
        permissions=(".codex/config.toml", ".codex/hooks.json", ".codex/rules"),
        folders=(".codex", ".agents"),
        instructions=("AGENTS.md", "AGENTS.override.md"),
    )
    mcp = McpClientSpec(name, (name,), ".codex/config.toml", servers="mcp_servers", entry=_build_mcp_entry)
    sessions = SessionResumeSpec("thread_id", "resume", counts_earlier_runs=True)
    model_variables = ("OPENAI_*", "CODEX_*")

    @staticmethod
    def list_state_paths() -> tuple[AgentStatePath, ...]:
        """Return the folder where Codex keeps its login, its settings and its sessions."""
        folder = ensure_agent_state_folder("CODEX_HOME", ".codex")
        settings = ("*.toml", "*.md", "hooks.json", "agents", "hooks", "plugins", "prompts", "rules", "skills")
        return (AgentStatePath(folder, ("auth.json", ".credentials.json"), settings),)

    def resolve_shell_access(self, offered: ShellAccess) -> ShellAccess:
        """Return ``ANY``, because Codex runs any program within its sandbox."""
        return ShellAccess.ANY

    def build_invocation(
        self, job: AgentJob, scratch: Path, argument: str, access: AgentAccessGrant
    ) -> AgentInvocation:
        """Build the `codex exec` command line, with the sandbox options for this job."""
        mode = self._sandbox_mode
        options = ["-c", _NO_LOGIN_SHELL]
        notes = list[str]()
        advice = None
        if not job.is_untrusted and self._is_checkout_trusted(access.checkout):
            # Otherwise Codex would ignore the workspace's .codex.
            options += ["-c", f'projects={{{_quote_toml_string(str(access.folder))}={{trust_level="trusted"}}}}']
        if mode == _WRITING:
            folders = [*access.caches, *([] if job.is_untrusted else [access.folder / ".git"])]
            options += [word for folder in folders for word in ("--add-dir", str(folder))]
            if access.shell is ShellAccess.ANY:
                options += ["-c", f"{_NETWORK_ACCESS_SETTING}=true"]
            elif self._read_setting(_NETWORK_ACCESS_SETTING, None if job.is_untrusted else access.checkout) not in (
                True,
                "true",
            ):
                for name, value in access.offline.items():
                    options += ["-c", f"shell_environment_policy.set.{name}={_quote_toml_string(value)}"]
                notes = list(_list_no_network_prompt_notes(job))
                advice = _CLOSED_NETWORK_ADVICE_FOR_OUTSIDERS if job.is_untrusted else _CLOSED_NETWORK_ADVICE
        words = (
            *(self.program, "exec", *options, *self.flags),
            *(
                ()
                if self.has_flag(*_SANDBOX_FLAGS) or self._get_config_override("sandbox_mode")
                else ("--sandbox", mode)
            ),
            *(() if self.has_flag("--json") else ("--json",)),
            *(*self.resume_arguments, "-"),
        )
        return AgentInvocation(
            words, grant=self.build_grant(), note=" ".join(notes) or None, closed_network_advice=advice
        )

    def detect_account(self, checkout: Path | None) -> BillingAccount:
        """Return the account that pays for the model, according to Codex's model provider and login."""
        provider = "oss" if self.has_flag("--oss") else str(self._read_setting("model_provider", None) or "openai")
        if "bedrock" in provider:
            return BillingAccount.for_cloud(CloudProvider.AWS)
        if provider != "openai" and not self._read_setting(f"model_providers.{provider}.requires_openai_auth", None):
            key, *about = (
                self._read_setting(f"model_providers.{provider}.{each}", None)
                for each in ("env_key", "base_url", "auth")
            )
            headers = LenientJson(self._read_setting(f"model_providers.{provider}.env_http_headers", None))
            return BillingAccount(
                f"your account at its model provider {provider}",
                list_mentioned_clouds(f"{provider} {key} {about}"),
                is_external=key is None or bool(os.environ.get(str(key))),
                variables=tuple(str(each) for each in (key, *headers.as_dict.values()) if each),
            )
        if os.environ.get("CODEX_API_KEY"):
            return BillingAccount("the API key in CODEX_API_KEY")
        login = read_settings_file(self.list_state_paths()[0].path / "auth.json")
        if login["OPENAI_API_KEY"] and login["auth_mode"].text != "chatgpt":
            return BillingAccount("the API key that you gave to `codex login`")
        return BillingAccount("your ChatGPT plan") if login["tokens"] else BillingAccount()

    def detect_built_in_sandbox(self, checkout: Path | None) -> BuiltInSandbox | None:
        """Return Codex's sandbox, unless the user's flags disable it."""
        if self._sandbox_mode == _NO_SANDBOX:
            return None
        flags = [
            word
            for flag in ("-c", "--config", "--enable")
            for each in self.get_flag_values(flag)
            for word in (flag, each)
        ]
        trial = (self.program, "sandbox", *flags, "--", "true")
        return BuiltInSandbox(trial, f"use --agent 'codex --sandbox {_NO_SANDBOX}'")

    @property
    def _sandbox_mode(self) -> str:
        if self.has_flag(*_SANDBOX_BYPASS_FLAGS):
            return _NO_SANDBOX
        return (
            next(reversed(self.get_flag_values("--sandbox", "-s")), None)
            or self._get_config_override("sandbox_mode")
            or _WRITING
        )

    def _get_config_override(self, key: str) -> str | None:
        """Return the value that the user's flags give to a setting, if any."""
        given = (each.partition("=") for each in reversed(self.get_flag_values("--config", "-c")))
        return next((value.strip(" \"'") for name, _, value in given if name.strip() == key), None)

    def _read_setting(self, key: str, checkout: Path | None) -> object:
        """Return the value of the Codex setting ``key``, or None if it is not set.

        Look in the user's flags, the project's configuration, the chosen profile and the user's configuration file, in
        that order.
        """
        home = self.list_state_paths()[0].path
        files = [checkout / ".codex" / "config.toml"] if checkout and self._is_checkout_trusted(checkout) else []
        files += [
            *(home / f"{name}.config.toml" for name in self.get_flag_values("--profile", "-p")),
            home / "config.toml",
        ]
        values = (reduce(LenientJson.__getitem__, key.split("."), read_settings_file(file)).value for file in files)
        return self._get_config_override(key) or next((each for each in values if each is not None), None)

    def _is_checkout_trusted(self, checkout: Path | None) -> bool:
        projects = read_settings_file(self.list_state_paths()[0].path / "config.toml")["projects"]
        levels = (
            projects[name]["trust_level"].text for name in (list_checkout_trust_paths(checkout) if checkout else ())
        )
        return next(filter(None, levels), None) == "trusted"

    def parse_logged_denial(self, line: str) -> CommandDenied | None:
        """Parse a log line in which Codex reports a command that the user's rules forbid.

        Return None for any other line.

        Codex emits no event for such a command, so the line's timestamp serves as the id of the denial.
        """
        found = _REJECTED_COMMAND_PATTERN.match(line[:4_000])
        return CommandDenied(found[1], _unwrap_shell_command(found[2])) if found else None

    def reports_success(self, record: Mapping[str, object]) -> bool:
        """Return whether the record completes a turn."""
        return record.get("type") == "turn.completed"

    def parse_events(self, record: object, now_ms: int) -> Iterator[AgentEvent]:
        """Translate one JSON record of Codex's output into events. An item of the type ``error`` is only a warning."""
        match record:
            case {"type": "thread.started"}:
                yield ProgressEvent()
            case {"type": "item.started", "item": dict(item)}:
                yield from _parse_started_item(item)
            case {"type": "item.completed", "item": dict(item)}:
                yield from _parse_completed_item(item)
            case {"type": "error", "message": str(said)} | {"type": "turn.failed", "error": {"message": str(said)}}:
                yield classify_service_error(said, now_ms, retrying=said.startswith("Reconnecting"))
            case {"type": "turn.completed", "usage": dict(usage)}:
                yield ProgressEvent()
                yield UsageEvent(
                    Usage(
                        input_tokens=sum_valid_counts(usage.get("input_tokens")),
                        output_tokens=sum_valid_counts(usage.get("output_tokens")),
                        cached_tokens=sum_valid_counts(usage.get("cached_input_tokens")),
                    )
                )
            case _:
                pass


def _quote_toml_string(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


def _list_no_network_prompt_notes(job: AgentJob) -> Iterator[str]:
    if job.plan_file:
        yield _OFFLINE_WORKERS_NOTE
        return
    if job.verification_file:
        yield "Your sandbox may forbid even local ports. That alone makes no criterion unmet: try it in another way."
    elif job.check:
        yield _NO_NETWORK_NOTE
    if job.role is AttemptRole.WORK and not job.verification_file:
        yield _NO_DOWNLOADS_NOTE


def _parse_started_item(item: Mapping[str, Any]) -> Iterator[AgentEvent]:
    call = str(item.get("id", ""))
    match item:
        case {"type": "command_execution", "command": str(command)}:
            yield ToolCall("shell", _unwrap_shell_command(command), call)
        case {"type": "mcp_tool_call", "tool": str(tool)}:
            yield build_tool_call(tool, item.get("arguments"), call)
        case {"type": "reasoning"}:
            yield ProgressEvent()
        case _:
            pass


def _parse_completed_item(item: Mapping[str, Any]) -> Iterator[AgentEvent]:
    call = str(item.get("id", ""))
    failed = item.get("status") in ("failed", "declined")
    match item:
        case {"type": "agent_message", "text": str(said)}:
            yield MessageEvent(said)
        case {"type": "reasoning"}:
            yield ThinkingEvent(extract_content_text(item.get("text")))
        case {"type": "command_execution"}:
            if item.get("status") == "declined":
                yield CommandDenied(call)
            code = code if type(code := item.get("exit_code")) is int else None
            yield ToolResult(call, extract_content_text(item.get("aggregated_output")), failed or bool(code), code)
        case {"type": "file_change", "changes": list(changes)}:
            paths = [each["path"] for each in changes if isinstance(each, dict) and isinstance(each.get("path"), str)]
            yield ToolCall("edit", ", ".join(paths), call)
            yield ToolResult(call, failed=failed)
        case {"type": "mcp_tool_call", "error": {"message": str(said)}}:
            yield ToolResult(call, said, failed=True)
        case {"type": "mcp_tool_call", "result": {"content": content}}:
            yield ToolResult(call, extract_content_text(content), failed)
        case {"type": "web_search", "query": str(query)}:
            yield ToolCall("search", query, call)
            yield ToolResult(call)
        case _:
            pass


def _unwrap_shell_command(command: str) -> str:
    """Return the command that the model asked for, without the ``bash -c`` that Codex wraps around it."""
    with suppress(ValueError):
        match shlex.split(command) if len(command) <= _PARSED_COMMAND_CHARS_MAX else None:
            case [_, "-c" | "-lc", inner]:
                return inner
            case _:
                pass
    return command
