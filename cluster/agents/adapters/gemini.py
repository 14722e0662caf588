"""Runs Gemini CLI as `gemini --output-format stream-json`.

Without a terminal, Gemini CLI refuses every action for which it would otherwise ask permission. A worker may edit the
files of its workspace, and a policy file lets both workers and reviewers run the commands that SWOOSH allows. Gemini
CLI reports its tokens only when it ends, and never reports a cost.
"""

import json
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import ClassVar

from cluster.agents.adapters.base import (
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
    ToolResult,
    UsageEvent,
)
from cluster.agents.adapters.settings import read_settings_file
from cluster.agents.adapters.structured import (
    CodingAgent,
    LoginProbe,
    SessionResumeSpec,
    ensure_agent_state_folder,
    replace_with_new_file,
    sum_valid_counts,
)
from cluster.agents.adapters.tools import build_tool_call, extract_content_text
from cluster.agents.interfaces import DISCUSSION_FOLDER, AgentJob, AgentStatePath, ShellAccess
from cluster.agents.policy.attempts.permissions import CloudProvider
from cluster.runtime.paths import is_dir
from swoosh.state import AttemptCause, AttemptRole, Usage

_FATAL_ERROR_PREFIX = "An unexpected critical error occurred: "
_RETRY_LINE_PATTERN = re.compile(r"Attempt \d+ failed")
_UNRESTRICTED_SHELL_PATTERN = re.compile(r"(?:^|,) ?(?:run_shell_command|ShellTool)(?:$|,)")
_ALLOW_SHELL_RULE = """\
[[rule]]
toolName = "run_shell_command"
decision = "allow"
priority = 100
allowRedirection = true
"""


class GeminiAdapter(CodingAgent):
    """Starts Gemini CLI and translates its output into events."""

    name = "gemini"
    title = "Gemini CLI"
    package = "@google/gemini-cli@0.72.0"
    login = "Run `gemini` and sign in, or set GEMINI_API_KEY to a valid key."
    login_probe = LoginProbe(
        variables=("GEMINI_API_KEY", "GOOGLE_API_KEY", "GOOGLE_GENAI_USE_VERTEXAI"),
        files=("oauth_creds.json", "gemini-credentials.json"),
    )
    reserved = ("--output-format", "-o", "--prompt-interactive", "-i", "--worktree", "-w", "--acp")
    messages: ClassVar[ErrorPatternsByCause] = {
        AttemptCause.LOGIN: r"Please set an Auth method|When using (?:Gemini API|Vertex AI), you must specify"
        r"|Manual authorization is required|Error authenticating: |Invalid auth method selected"
        rf"|{_FATAL_ERROR_PREFIX}(?:API key not valid|.*\(Status: 40[13]\))",
        AttemptCause.LIMIT: rf"{_FATAL_ERROR_PREFIX}.*\(Status: 429\)|You exceeded your current quota"
        r"|You have exhausted your (?:capacity|daily quota)",
        AttemptCause.OUTAGE: rf"{_FATAL_ERROR_PREFIX}.*(?:\(Status: 5\d\d\)|fetch failed)",
    }
    project_files = AgentProjectFiles(
        permissions=(".gemini/settings.json", ".gemini/policies"),
        folders=(".gemini",),
        instructions=("GEMINI.md", ".geminiignore"),
    )
    mcp = McpClientSpec(name, (name,), ".gemini/settings.json", instructions="GEMINI.md")
    sessions = SessionResumeSpec("session_id", "--resume")
    model_variables = ("GEMINI_*", "GOOGLE_API_KEY", "GOOGLE_GENAI_*", "GOOGLE_CLOUD_ACCESS_TOKEN")

    @staticmethod
    def list_state_paths() -> tuple[AgentStatePath, ...]:
        """Return the folder where Gemini CLI keeps its login, its settings and its sessions."""
        folder = ensure_agent_state_folder("GEMINI_CLI_HOME", "", ".gemini")
        logins = ("oauth_creds.json", "gemini-credentials.json", "mcp-oauth-tokens.json")
        files = ("settings.json", "trustedFolders.json", "google_accounts.json", "installation_id", ".env", "*.md")
        folders = ("agents", "commands", "extensions", "hooks", "policies", "skills")
        return (AgentStatePath(folder, logins, (*files, *folders)),)

    def resolve_shell_access(self, offered: ShellAccess) -> ShellAccess:
        """Return the ``offered`` shell access, unless the user's flags for Gemini CLI allow or forbid all shell
        commands.
        """
        mode = self.get_flag_values("--approval-mode")[-1:]
        if mode == ["plan"]:
            return ShellAccess.NONE
        if (
            mode == ["yolo"]
            or self.has_flag("--yolo", "-y")
            or any(map(_UNRESTRICTED_SHELL_PATTERN.search, self.get_flag_values("--allowed-tools")))
        ):
            return ShellAccess.ANY
        return offered

    def build_invocation(
        self, job: AgentJob, scratch: Path, argument: str, access: AgentAccessGrant
    ) -> AgentInvocation:
        """Build Gemini CLI's command line, and write the policy file that allows shell commands.

        The command line skips Gemini CLI's check for a trusted folder, because every workspace is a new folder, and
        Gemini CLI edits nothing in an untrusted folder.
        """
        state = self.list_state_paths()[0].path
        commands, note = self.list_allowed_commands(job, scratch, access)
        words = [self.program, "--output-format", "stream-json"]
        if commands or access.shell is self.resolve_shell_access(access.shell) is ShellAccess.ANY:
            policy = scratch / "policy.toml"
            only = f"commandPrefix = {json.dumps(commands, ensure_ascii=False)}\n" if commands else ""
            replace_with_new_file(policy, _ALLOW_SHELL_RULE + only)
            words += ["--policy", str(policy)]
            if not self.has_flag("--policy") and is_dir(state / "policies"):
                # --policy replaces the user's own folder.
                words += ["--policy", str(state / "policies")]
        if job.discussion_files:
            words += ["--include-directories", str(scratch / DISCUSSION_FOLDER)]
        if not self.has_flag("--approval-mode", "--yolo", "-y"):
            words += ["--approval-mode", "auto_edit" if job.role is AttemptRole.WORK else "default"]
        # With --skip-trust alone, it would ignore the project's settings.
        is_trusted = access.checkout and not job.is_untrusted and self._is_checkout_trusted(access.checkout)
        variables = {"GEMINI_CLI_TRUST_WORKSPACE": "true"} if is_trusted else {}
        return AgentInvocation(
            (*words, "--skip-trust", *self.resume_arguments, *self.flags), variables, self.build_grant(), note
        )

    def _is_checkout_trusted(self, checkout: Path) -> bool:
        """Return whether the user trusts the checkout. The setting for the nearest enclosing folder decides."""
        file = (
            os.environ.get("GEMINI_CLI_TRUSTED_FOLDERS_PATH") or self.list_state_paths()[0].path / "trustedFolders.json"
        )
        answers = read_settings_file(Path(file)).as_dict.items()
        levels = {Path(name).parent if level == "TRUST_PARENT" else Path(name): level for name, level in answers}
        nearest = next((levels[each] for each in (checkout, *checkout.parents) if each in levels), None)
        return nearest in ("TRUST_FOLDER", "TRUST_PARENT")

    def detect_account(self, checkout: Path | None) -> BillingAccount:
        """Return the account that pays for Gemini CLI's requests to the model.

        The login method that the user has chosen in Gemini CLI's settings takes precedence over environment variables.
        """
        folders = [*([checkout / ".gemini"] if checkout else []), self.list_state_paths()[0].path]
        choices = (
            read_settings_file(each / "settings.json")["security"]["auth"]["selectedType"].text for each in folders
        )
        chosen = next(filter(None, choices), None)
        if chosen == "oauth-personal":
            return BillingAccount("your Google login")
        if chosen != "gemini-api-key" and (chosen or os.environ.get("GOOGLE_GENAI_USE_VERTEXAI") == "true"):
            return BillingAccount.for_cloud(CloudProvider.GOOGLE)
        if os.environ.get("GEMINI_API_KEY"):
            return BillingAccount("the API key in GEMINI_API_KEY")
        return BillingAccount("the API key that it has stored") if chosen else BillingAccount()

    def reports_success(self, record: Mapping[str, object]) -> bool:
        """Return whether the record is a successful result."""
        return (record.get("type"), record.get("status")) == ("result", "success")

    def parse_events(self, record: object, now_ms: int) -> Iterator[AgentEvent]:
        """Translate one JSON record of Gemini CLI's output into events."""
        match record:
            case {"type": "init"}:
                yield ProgressEvent()
            case {"type": "message", "role": "assistant", "content": str(said), **more}:
                yield MessageEvent(said, fragment=more.get("delta") is True)
            case {"type": "tool_use", "tool_name": str(tool), **more}:
                yield build_tool_call(tool, more.get("parameters"), more.get("tool_id"))
            case {"type": "tool_result", "tool_id": str(call), "error": {"message": str(said), **error}}:
                if error.get("type") in ("policy_violation", "tool_not_registered"):
                    yield CommandDenied(call)
                yield ToolResult(call, said, failed=True)
            case {"type": "tool_result", "tool_id": str(call), **more}:
                yield ToolResult(call, extract_content_text(more.get("output")), failed=more.get("status") == "error")
            case {"type": "error", "severity": "error", "message": str(said)}:
                yield classify_service_error(said, now_ms)
            case {"type": "result", **result}:
                if isinstance(stats := result.get("stats"), dict):
                    yield UsageEvent(_parse_token_usage(stats))
                match result:
                    case {"error": {"message": str(said)}}:
                        yield classify_service_error(said, now_ms)
                    case _:
                        pass
            case _:
                pass

    def parse_logged_error(self, line: str, now_ms: int) -> ErrorEvent | None:
        """Parse a log line about a retry, for which Gemini CLI emits no event."""
        return classify_service_error(line, now_ms, retrying=True) if _RETRY_LINE_PATTERN.match(line) else None


def _parse_token_usage(stats: dict[str, object]) -> Usage:
    """Convert Gemini CLI's statistics to a ``Usage``.

    Its ``output_tokens`` omit the model's thinking, which is billed as output and is part of the total.
    """
    read, written, both = (sum_valid_counts(stats.get(f"{kind}_tokens")) for kind in ("input", "output", "total"))
    if read is not None and both is not None:
        written = max(written or 0, both - read)
    return Usage(input_tokens=read, output_tokens=written, cached_tokens=sum_valid_counts(stats.get("cached")))
