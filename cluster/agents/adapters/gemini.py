"""Gemini CLI: `gemini --output-format stream-json`.

Without a terminal it refuses whatever it would otherwise ask about. A worker may edit the files of its workspace, and a
policy file lets both roles run the check. Gemini CLI reports tokens only when it ends, and no cost.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import ClassVar

from cluster.agents.adapters.base import Invocation, McpClient
from cluster.agents.adapters.errors import KnownMessages, service_error
from cluster.agents.adapters.events import Error, Event, Message, Progress, ToolResult, Used
from cluster.agents.adapters.structured import CodingAgent, LoginProbe, Sessions, check_commands, state_folder, total
from cluster.agents.adapters.tools import text_of, tool_call
from cluster.agents.interfaces import Job, Shell
from swoosh.state import AttemptCause, AttemptRole, Usage

_FATAL = "An unexpected critical error occurred: "
_RETRY = re.compile(r"Attempt \d+ failed")
_WHOLE_SHELL = re.compile(r"(?:^|,) ?(?:run_shell_command|ShellTool)(?:$|,)")
_RULE = """\
[[rule]]
toolName = "run_shell_command"
commandPrefix = {commands}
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

    def shell(self, role: AttemptRole, check: str) -> Shell:
        """Only the check, unless the user's flags allow or forbid the whole shell."""
        mode = self.values("--approval-mode")[-1:]
        if mode == ["plan"]:
            return Shell.NONE
        if (
            mode == ["yolo"]
            or self.has("--yolo", "-y")
            or any(map(_WHOLE_SHELL.search, self.values("--allowed-tools")))
        ):
            return Shell.ANY
        return Shell.CHECK if check else Shell.NONE

    def invocation(self, job: Job, scratch: Path, argument: str) -> Invocation:
        """How to start it. A workspace is always new to it, and in a folder it does not trust it would edit nothing."""
        (state,) = self.state()
        commands, note = check_commands(job.check if self.shell(job.role, job.check) is Shell.CHECK else "", scratch)
        words = [self.program, "--output-format", "stream-json"]
        if commands:
            policy = scratch / "check-policy.toml"
            policy.write_text(_RULE.format(commands=json.dumps(commands, ensure_ascii=False)), encoding="utf-8")
            words += ["--policy", str(policy)]
            if not self.has("--policy") and (state / "policies").is_dir():  # --policy replaces the user's own folder
                words += ["--policy", str(state / "policies")]
        if not self.has("--approval-mode", "--yolo", "-y"):
            words += ["--approval-mode", "auto_edit" if job.role is AttemptRole.WORK else "default"]
        return Invocation((*words, "--skip-trust", *self.resume_words, *self.flags), writable=(state,), note=note)

    def events(self, record: object, now_ms: int) -> Iterator[Event]:
        """What one line of JSON means."""
        match record:
            case {"type": "init"}:
                yield Progress()
            case {"type": "message", "role": "assistant", "content": str(said), **more}:
                yield Message(said, fragment=more.get("delta") is True)
            case {"type": "tool_use", "tool_name": str(tool), **more}:
                yield tool_call(tool, more.get("parameters"), more.get("tool_id"))
            case {"type": "tool_result", "tool_id": str(call), "error": {"message": str(said)}}:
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
