"""Gemini CLI: `gemini --output-format stream-json`.

Without a terminal it refuses whatever it would otherwise ask about. A worker may edit the files of its workspace, and a
policy file lets both roles run what SWOOSH offers. Gemini CLI reports tokens only when it ends, and no cost.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import ClassVar

from cluster.agents.adapters.base import Access, Account, Invocation, McpClient
from cluster.agents.adapters.errors import KnownMessages, service_error
from cluster.agents.adapters.events import Denied, Error, Event, Message, Progress, ToolResult, Used
from cluster.agents.adapters.settings import Settings
from cluster.agents.adapters.structured import (
    CodingAgent,
    LoginProbe,
    Sessions,
    state_folder,
    total,
    write_anew,
)
from cluster.agents.adapters.tools import text_of, tool_call
from cluster.agents.interfaces import AgentJob, ShellAccess
from cluster.agents.policy.attempts.permissions import Cloud
from swoosh.state import AttemptCause, AttemptRole, Usage

_FATAL = "An unexpected critical error occurred: "
_RETRY = re.compile(r"Attempt \d+ failed")
_WHOLE_SHELL = re.compile(r"(?:^|,) ?(?:run_shell_command|ShellTool)(?:$|,)")
_RULE = """\
[[rule]]
toolName = "run_shell_command"
decision = "allow"
priority = 100
allowRedirection = true
"""


class Gemini(CodingAgent):
    """The adapter for Gemini CLI."""

    name, title, package = "gemini", "Gemini CLI", "@google/gemini-cli@0.72.0"
    login = "Run `gemini` and sign in, or set GEMINI_API_KEY to a valid key."
    login_probe = LoginProbe(
        variables=("GEMINI_API_KEY", "GOOGLE_API_KEY", "GOOGLE_GENAI_USE_VERTEXAI"),
        files=("oauth_creds.json", "gemini-credentials.json"),
    )
    reserved = ("--output-format", "-o", "--prompt-interactive", "-i", "--worktree", "-w", "--acp")
    messages: ClassVar[KnownMessages] = {
        AttemptCause.LOGIN: r"Please set an Auth method|When using (?:Gemini API|Vertex AI), you must specify"
        r"|Manual authorization is required|Error authenticating: |Invalid auth method selected"
        rf"|{_FATAL}(?:API key not valid|.*\(Status: 40[13]\))",
        AttemptCause.LIMIT: rf"{_FATAL}.*\(Status: 429\)|You exceeded your current quota"
        r"|You have exhausted your (?:capacity|daily quota)",
        AttemptCause.OUTAGE: rf"{_FATAL}.*(?:\(Status: 5\d\d\)|fetch failed)",
    }
    mcp = McpClient(name, (name,), ".gemini/settings.json", instructions="GEMINI.md")
    sessions = Sessions("session_id", "--resume")

    @staticmethod
    def state() -> tuple[Path, ...]:
        """Where it keeps its login and its sessions."""
        return (state_folder("GEMINI_CLI_HOME", "", ".gemini"),)

    def shell(self, offered: ShellAccess) -> ShellAccess:
        """What is offered, unless the user's flags allow or forbid the whole shell."""
        mode = self.values("--approval-mode")[-1:]
        if mode == ["plan"]:
            return ShellAccess.NONE
        if (
            mode == ["yolo"]
            or self.has("--yolo", "-y")
            or any(map(_WHOLE_SHELL.search, self.values("--allowed-tools")))
        ):
            return ShellAccess.ANY
        return offered

    def invocation(self, job: AgentJob, scratch: Path, argument: str, access: Access) -> Invocation:
        """How to start it. A workspace is always new to it, and in a folder it does not trust it would edit nothing."""
        (state,) = self.state()
        commands, note = self.listed_commands(job, scratch, access)
        words = [self.program, "--output-format", "stream-json"]
        if commands or access.shell is self.shell(access.shell) is ShellAccess.ANY:
            policy = scratch / "policy.toml"
            only = f"commandPrefix = {json.dumps(commands, ensure_ascii=False)}\n" if commands else ""
            write_anew(policy, _RULE + only)
            words += ["--policy", str(policy)]
            if not self.has("--policy") and (state / "policies").is_dir():  # --policy replaces the user's own folder
                words += ["--policy", str(state / "policies")]
        if not self.has("--approval-mode", "--yolo", "-y"):
            words += ["--approval-mode", "auto_edit" if job.role is AttemptRole.WORK else "default"]
        # With --skip-trust alone, it would ignore the project's settings.
        is_trusted = access.checkout and not job.is_untrusted and self._trusts(access.checkout)
        variables = {"GEMINI_CLI_TRUST_WORKSPACE": "true"} if is_trusted else {}
        return Invocation((*words, "--skip-trust", *self.resume_words, *self.flags), variables, (state,), note)

    def _trusts(self, checkout: Path) -> bool:
        """The user's answer for the nearest folder decides."""
        file = os.environ.get("GEMINI_CLI_TRUSTED_FOLDERS_PATH") or self.state()[0] / "trustedFolders.json"
        answers = Settings.read(Path(file)).table.items()
        levels = {Path(name).parent if level == "TRUST_PARENT" else Path(name): level for name, level in answers}
        nearest = next((levels[each] for each in (checkout, *checkout.parents) if each in levels), None)
        return nearest in ("TRUST_FOLDER", "TRUST_PARENT")

    def account(self, checkout: Path | None) -> Account:
        """Who pays. What the user has chosen in its settings wins over its variables."""
        folders = [*([checkout / ".gemini"] if checkout else []), *self.state()]
        choices = (Settings.read(each / "settings.json")["security"]["auth"]["selectedType"].text for each in folders)
        chosen = next(filter(None, choices), None)
        if chosen == "oauth-personal":
            return Account("your Google login")
        if chosen != "gemini-api-key" and (chosen or os.environ.get("GOOGLE_GENAI_USE_VERTEXAI") == "true"):
            return Account.at(Cloud.GOOGLE)
        if os.environ.get("GEMINI_API_KEY"):
            return Account("the API key in GEMINI_API_KEY")
        return Account("the API key that it has stored") if chosen else Account()

    def events(self, record: object, now_ms: int) -> Iterator[Event]:
        """What one line of JSON means."""
        match record:
            case {"type": "init"}:
                yield Progress()
            case {"type": "message", "role": "assistant", "content": str(said), **more}:
                yield Message(said, fragment=more.get("delta") is True)
            case {"type": "tool_use", "tool_name": str(tool), **more}:
                yield tool_call(tool, more.get("parameters"), more.get("tool_id"))
            case {"type": "tool_result", "tool_id": str(call), "error": {"message": str(said), **error}}:
                if error.get("type") in ("policy_violation", "tool_not_registered"):
                    yield Denied(call)
                yield ToolResult(call, said, failed=True)
            case {"type": "tool_result", "tool_id": str(call), **more}:
                yield ToolResult(call, text_of(more.get("output")), failed=more.get("status") == "error")
            case {"type": "error", "severity": "error", "message": str(said)}:
                yield service_error(said, now_ms)
            case {"type": "result", **result}:
                if isinstance(stats := result.get("stats"), dict):
                    yield Used(_usage(stats))
                match result:
                    case {"error": {"message": str(said)}}:
                        yield service_error(said, now_ms)
                    case _:
                        pass
            case _:
                pass

    def logged_error(self, line: str, now_ms: int) -> Error | None:
        """Its retries are no events."""
        return service_error(line, now_ms, retrying=True) if _RETRY.match(line) else None


def _usage(stats: dict[str, object]) -> Usage:
    """Its ``output_tokens`` leave out the model's thinking, which is paid for as output and is part of the total."""
    read, written, both = (total(stats.get(f"{kind}_tokens")) for kind in ("input", "output", "total"))
    if read is not None and both is not None:
        written = max(written or 0, both - read)
    return Usage(input_tokens=read, output_tokens=written, cached_tokens=total(stats.get("cached")))
