"""Codex: `codex exec --json`.

It runs any command, inside a sandbox of its own that has no network, and lets it write only its workspace, the caches
of the project's tools and temporary files. A reviewer gets the same sandbox, because most checks write files. Codex
reports tokens only when it ends, and no cost.
"""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import reduce
from pathlib import Path
from typing import Any, ClassVar

from cluster.agents.adapters.base import MCP_START_SECONDS, Access, Account, Invocation, McpClient, OwnSandbox
from cluster.agents.adapters.errors import KnownMessages, service_error
from cluster.agents.adapters.events import Denied, Event, Message, Progress, Thinking, ToolCall, ToolResult, Used
from cluster.agents.adapters.settings import Settings, project_names
from cluster.agents.adapters.structured import CodingAgent, LoginProbe, Sessions, state_folder, total
from cluster.agents.adapters.tools import text_of, tool_call
from cluster.agents.interfaces import AgentJob, ShellAccess
from cluster.agents.policy.attempts.permissions import Cloud
from swoosh.state import AttemptCause, AttemptRole, Usage

_BYPASS_FLAGS = ("--dangerously-bypass-approvals-and-sandbox", "--yolo")
_SANDBOX_FLAGS = ("--sandbox", "-s", "--approve-for-me", "--full-auto", *_BYPASS_FLAGS)
_WRITING, _NO_SANDBOX = "workspace-write", "danger-full-access"
_NETWORK = "sandbox_workspace_write.network_access"
_REJECTED = re.compile(r"(\S+) ERROR codex_core::\S+ .*?Rejected\(\W*?`(.*)` rejected: ")
_SPLIT_CHARS_MAX = 20_000
_NO_NETWORK = (
    "Your sandbox may forbid the network, even local ports. A test that fails only because of that is no fault of the "
    "work: it is run again outside your sandbox before the merge."
)
_NO_DOWNLOADS = (
    "Packages cannot be downloaded. To add or change a dependency, edit the manifest, and leave the lock file alone: "
    "SWOOSH updates it and installs the packages before it checks the work."
)
_NO_NETWORK_FOR_WORKERS = "They have no network. They can still add a dependency, by editing the manifest."


def _mcp_entry(program: str, words: list[str]) -> dict[str, object]:
    # Codex starts servers without its own variables. These keep an agent that has a task from taking another one,
    # and let the server trust a cluster's private authority.
    passed = ["SWOOSH_TASK_ID", "SWOOSH_FOLDER", "SSL_CERT_FILE"]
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

    def shell(self, offered: ShellAccess) -> ShellAccess:
        """Any program, within its sandbox."""
        return ShellAccess.ANY

    def invocation(self, job: AgentJob, scratch: Path, argument: str, access: Access) -> Invocation:
        """How to start it."""
        mode, options, notes = self._sandbox_mode, list[str](), list[str]()
        if not job.is_untrusted and self._trusts(access.checkout):  # else it would ignore the workspace's .codex
            options += ["-c", f'projects={{{_toml(str(access.folder))}={{trust_level="trusted"}}}}']
        if mode == _WRITING:
            folders = [*access.caches, *([] if job.is_untrusted else [access.folder / ".git"])]
            options += [word for folder in folders for word in ("--add-dir", str(folder))]
            if access.shell is ShellAccess.ANY:
                options += ["-c", f"{_NETWORK}=true"]
            elif self._setting(_NETWORK, None if job.is_untrusted else access.checkout) not in (True, "true"):
                for name, value in access.offline.items():
                    options += ["-c", f"shell_environment_policy.set.{name}={_toml(value)}"]
                notes = list(_offline_notes(job))
        words = (
            *(self.program, "exec", *options, *self.flags),
            *(() if self.has(*_SANDBOX_FLAGS) or self._override("sandbox_mode") else ("--sandbox", mode)),
            *(() if self.has("--json") else ("--json",)),
            *(*self.resume_words, "-"),
        )
        return Invocation(words, writable=self.state(), note=" ".join(notes) or None)

    def account(self, checkout: Path | None) -> Account:
        """Who pays."""
        provider = "oss" if self.has("--oss") else str(self._setting("model_provider", None) or "openai")
        if "bedrock" in provider:
            return Account.at(Cloud.AWS)
        if provider != "openai" and not self._setting(f"model_providers.{provider}.requires_openai_auth", None):
            return Account(f"your account at its model provider {provider}", (Cloud.AZURE,) * ("azure" in provider))
        if os.environ.get("CODEX_API_KEY"):
            return Account("the API key in CODEX_API_KEY")
        login = Settings.read(self.state()[0] / "auth.json")
        if login["OPENAI_API_KEY"] and login["auth_mode"].text != "chatgpt":
            return Account("the API key that you gave to `codex login`")
        return Account("your ChatGPT plan") if login["tokens"] else Account()

    def own_sandbox(self, checkout: Path | None) -> OwnSandbox | None:
        """It has one, unless the user's flags switch it off."""
        if self._sandbox_mode == _NO_SANDBOX:
            return None
        flags = [word for flag in ("-c", "--config", "--enable") for each in self.values(flag) for word in (flag, each)]
        trial = (self.program, "sandbox", *flags, "--", "true")
        return OwnSandbox(trial, f"use --agent 'codex --sandbox {_NO_SANDBOX}'")

    @property
    def _sandbox_mode(self) -> str:
        if self.has(*_BYPASS_FLAGS):
            return _NO_SANDBOX
        return next(reversed(self.values("--sandbox", "-s")), None) or self._override("sandbox_mode") or _WRITING

    def _override(self, key: str) -> str | None:
        """The value that the user's flags give to a setting."""
        given = (each.partition("=") for each in reversed(self.values("--config", "-c")))
        return next((value.strip(" \"'") for name, _, value in given if name.strip() == key), None)

    def _setting(self, key: str, checkout: Path | None) -> object:
        """The value of a setting: from the flags, the project, the chosen profile, or the user's own file."""
        (home,) = self.state()
        files = [checkout / ".codex" / "config.toml"] if checkout and self._trusts(checkout) else []
        files += [*(home / f"{name}.config.toml" for name in self.values("--profile", "-p")), home / "config.toml"]
        values = (reduce(Settings.__getitem__, key.split("."), Settings.read(file)).value for file in files)
        return self._override(key) or next((each for each in values if each is not None), None)

    def _trusts(self, checkout: Path | None) -> bool:
        projects = Settings.read(self.state()[0] / "config.toml")["projects"]
        levels = (projects[name]["trust_level"].text for name in (project_names(checkout) if checkout else ()))
        return next(filter(None, levels), None) == "trusted"

    def logged_denial(self, line: str) -> Denied | None:
        """A command that one of the user's rules forbids is no event. The time of the line serves as its id."""
        found = _REJECTED.match(line[:4_000])
        return Denied(found[1], _unwrapped(found[2])) if found else None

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


def _toml(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


def _offline_notes(job: AgentJob) -> Iterator[str]:
    if job.plan_file:
        yield _NO_NETWORK_FOR_WORKERS
        return
    if job.check:
        yield _NO_NETWORK
    if job.role is AttemptRole.WORK:
        yield _NO_DOWNLOADS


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
            if item.get("status") == "declined":
                yield Denied(call)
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
