"""Runs Claude Code as `claude -p`, with lines of JSON as its input and output.

Without a terminal, Claude Code refuses every action for which it would otherwise ask permission. A worker may edit the
files of its workspace, and both workers and reviewers may run the commands that SWOOSH allows. The user's and the
project's settings may allow more, and their deny rules take precedence.
"""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, ClassVar

from msgspec.structs import replace

from cluster.agents.adapters.base import (
    AgentAccessGrant,
    AgentInvocation,
    AgentProjectFiles,
    BillingAccount,
    BuiltInSandbox,
    McpClientSpec,
)
from cluster.agents.adapters.claude_settings import ClaudeSettings
from cluster.agents.adapters.conversation import Conversation, ConversationContext, format_person_messages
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
from cluster.agents.adapters.structured import (
    AgentEventReader,
    CodingAgent,
    LoginProbe,
    SessionResumeSpec,
    dollars_to_micros,
    ensure_agent_state_folder,
    replace_with_new_file,
    sum_valid_counts,
)
from cluster.agents.adapters.tools import build_tool_call, extract_content_text
from cluster.agents.interfaces import DISCUSSION_FOLDER, AgentJob, AgentStatePath, ShellAccess
from cluster.agents.policy.lenient_json import LenientJson
from cluster.agents.process import CommandPipes
from cluster.runtime import system
from cluster.runtime.paths import is_file
from cluster.runtime.user import get_user_home_folder
from swoosh.state import AttemptCause, AttemptRole, Usage

_CAUSES_BY_ERROR_KIND = {
    "authentication_failed": AttemptCause.LOGIN,
    "oauth_org_not_allowed": AttemptCause.LOGIN,
    "cloud_credential_error": AttemptCause.LOGIN,
    "billing_error": AttemptCause.LIMIT,
    "rate_limit": AttemptCause.LIMIT,
    "overloaded": AttemptCause.OUTAGE,
    "server_error": AttemptCause.OUTAGE,
}
_SETTINGS_IN_STATE_FOLDER = (
    *("settings*.json", ".claude.json", "*.md", "*.sh", "*.py"),
    *("agents", "commands", "hooks", "output-styles", "plugins", "rules", "scripts", "skills"),
)
_SKIP_PERMISSIONS_FLAG = "--dangerously-skip-permissions"
_SESSION_COST_PATTERN = re.compile(r"\w+ cost: +\$([0-9]{1,9}\.[0-9]{1,9})")
_UNRESTRICTED_BASH_PATTERN = re.compile(r"(?:^|[ ,])Bash(?:\(:?\*\))?(?:$|[ ,])")


class ClaudeAdapter(CodingAgent):
    """Starts Claude Code and translates its output into events."""

    name = "claude"
    title = "Claude Code"
    package = "@anthropic-ai/claude-code@2.1.361"
    login = "Run `claude auth login`, or set ANTHROPIC_API_KEY to a valid key."
    login_probe = LoginProbe(arguments=("auth", "status"), answer=r'"loggedIn": *true')
    reserved = ("--output-format", "--input-format", "--worktree", "-w", "--bg", "--background")
    messages: ClassVar[ErrorPatternsByCause] = {
        AttemptCause.LOGIN: r"(?:Invalid API key|Not logged in)(?: ·|\.?$)|Failed to authenticate\. API Error"
        r"|Could not load (?:AWS|Google Cloud|Azure|the default) credentials"
        r"|OAuth token (?:has expired|revoked)|[\w :.]{0,80} · Please run /login|401 \{\"type\":\"error\"",
        AttemptCause.LIMIT: r"You['’]ve (?:hit|reached) your [\w -]{0,30}limit|Credit balance is too low"
        r"|(?:Claude (?:AI )?usage|5-hour|Session|(?:Opus )?weekly) limit reached|You['’]re out of extra usage"
        r"|Request rejected \(429\)|429 \{\"type\":\"error\"",
        AttemptCause.OUTAGE: r"API Error: (?:5\d\d |Repeated 529|Connection error|Unable to connect)",
    }
    project_files = AgentProjectFiles(
        permissions=(".claude/settings.json", ".claude/settings.local.json", ".claude/hooks", ".mcp.json"),
        folders=(".claude",),
        instructions=("CLAUDE.md", "CLAUDE.local.md"),
    )
    mcp = McpClientSpec(name, (name,), ".mcp.json", instructions="CLAUDE.md", edits_outside_its_folder=True)
    sessions = SessionResumeSpec("session_id", "--resume", counts_earlier_runs=True)
    model_variables = ("ANTHROPIC_*", "CLAUDE_*")

    @staticmethod
    def list_state_paths() -> tuple[AgentStatePath, ...]:
        """Return the paths where Claude Code keeps its login, its settings and its sessions."""
        folder = ensure_agent_state_folder("CLAUDE_CONFIG_DIR", ".claude")
        state = AgentStatePath(folder, (".credentials.json",), _SETTINGS_IN_STATE_FOLDER)
        account = get_user_home_folder() / ".claude.json"
        return (state, AgentStatePath(account)) if is_file(account) else (state,)

    def resolve_shell_access(self, offered: ShellAccess) -> ShellAccess:
        """Return the ``offered`` shell access, unless the user's flags for Claude Code allow or forbid all shell
        commands.
        """
        mode = self.get_flag_values("--permission-mode")[-1:]
        tools = " ".join(self.get_flag_values("--tools"))
        is_left_out = not re.search(r"\b(?:Bash|default)\b", tools) and self.has_flag("--tools", "--restricted")
        if (
            is_left_out
            or mode == ["plan"]
            or self._is_unrestricted_bash_in_flags("--disallowedTools", "--disallowed-tools")
        ):
            return ShellAccess.NONE
        is_allowed = self._is_unrestricted_bash_in_flags("--allowedTools", "--allowed-tools")
        if is_allowed or self.has_flag(_SKIP_PERMISSIONS_FLAG) or mode in (["bypassPermissions"], ["auto"]):
            return ShellAccess.ANY
        return offered

    def _is_unrestricted_bash_in_flags(self, *flags: str) -> bool:
        return any(map(_UNRESTRICTED_BASH_PATTERN.search, self.get_flag_values(*flags)))

    def build_invocation(
        self, job: AgentJob, scratch: Path, argument: str, access: AgentAccessGrant
    ) -> AgentInvocation:
        """Build the `claude -p` command line, with the permission rules for this job."""
        commands, note = self.list_allowed_commands(job, scratch, access)
        rules = ["Bash({}:*)".format(re.sub(r"[\\()]", r"\\\g<0>", command)) for command in commands]
        if access.shell is self.resolve_shell_access(access.shell) is ShellAccess.ANY:
            rules.append("Bash")
        settings = ClaudeSettings(None if self.has_flag("--setting-sources") else access.checkout)
        project = []
        if not job.is_untrusted:
            rules += settings.list_allow_rules(access.folder)
            project = [word for folder in settings.list_additional_folders() for word in ("--add-dir", str(folder))]
        elif local := settings.dump_local_settings_without_permissions():
            replace_with_new_file(scratch / "settings.json", local)
            project = ["--setting-sources", "user,project", "--settings", str(scratch / "settings.json")]
        denied = settings.list_deny_rules(access.folder)
        mode = "acceptEdits" if job.role is AttemptRole.WORK else "dontAsk"
        words = (
            *(self.program, "-p", "--output-format", "stream-json", "--input-format", "stream-json"),
            *("--replay-user-messages", *self.resume_arguments),
            *(("--allowedTools", *rules) if rules else ()),
            *(("--disallowedTools", *denied) if denied else ()),
            *project,
            *(("--add-dir", str(scratch / DISCUSSION_FOLDER)) if job.discussion_files else ()),
            *(() if self.has_flag("--permission-mode", _SKIP_PERMISSIONS_FLAG) else ("--permission-mode", mode)),
            *("--verbose", *self.flags),
        )
        return AgentInvocation(words, grant=self.build_grant(), note=note)

    def detect_account(self, checkout: Path | None) -> BillingAccount:
        """Return the account that pays for the model, according to Claude Code's settings."""
        return ClaudeSettings(checkout, self.get_flag_values("--settings")).detect_account()

    def detect_built_in_sandbox(self, checkout: Path | None) -> BuiltInSandbox | None:
        """Describe Claude Code's built-in sandbox, or return None unless its settings enable the sandbox on Linux.

        The command that tests the sandbox runs bubblewrap directly, because only a model can make Claude Code run a
        command.
        """
        if not (system.IS_LINUX and ClaudeSettings(checkout, self.get_flag_values("--settings")).has_sandbox):
            return None
        trial = ("bwrap", "--ro-bind", "/", "/", "--unshare-net", "--unshare-pid", "true")
        return BuiltInSandbox(trial, "set sandbox.enabled to false in .claude/settings.local.json")

    def create_output_reader(self) -> ClaudeConversation:
        """Create the conversation for a new run."""
        return ClaudeConversation(self)

    def reports_success(self, record: Mapping[str, object]) -> bool:
        """Return whether the record is a result without an error."""
        return record.get("type") == "result" and record.get("is_error") is False

    def parse_events(self, record: object, now_ms: int) -> Iterator[AgentEvent]:
        """Translate one JSON record of Claude Code's output into events."""
        match record:
            case {"type": "system", "subtype": "init"}:
                yield ProgressEvent()
            case {"type": "system", "subtype": "api_retry", "error": str(kind), **retry}:
                status = retry.get("error_status")
                delay = sum_valid_counts(retry.get("retry_delay_ms"))
                cause = _CAUSES_BY_ERROR_KIND.get(kind) or (AttemptCause.OUTAGE if status is None else None)
                until = now_ms + delay if delay and cause is AttemptCause.LIMIT else None
                yield ErrorEvent(f"{kind} (HTTP {status})" if status else "no connection", cause, until, retrying=True)
            case {"type": "system", "subtype": "permission_denied", "tool_use_id": str(call)}:
                yield CommandDenied(call)
            case {"type": "rate_limit_event", "rate_limit_info": {"status": "rejected", **limit}}:
                if not limit.get("isUsingOverage"):  # else the user pays for more, and it goes on
                    reset = sum_valid_counts(limit.get("resetsAt"))
                    yield ErrorEvent("usage limit reached", AttemptCause.LIMIT, reset * 1_000 if reset else None)
            case {"type": "assistant", "error": str(kind), "message": {"content": [{"text": str(said)}, *_]}, **more}:
                yield classify_service_error(
                    said, now_ms, status=more.get("api_error_status"), cause=_CAUSES_BY_ERROR_KIND.get(kind)
                )
            case {"type": "assistant", "message": {"content": list(blocks), **message}, **more}:
                if not more.get("parent_tool_use_id"):  # else it comes from a task that Claude Code has delegated
                    yield from _parse_content_blocks(blocks)
                if isinstance(usage := message.get("usage"), dict):  # its count of output tokens is not final yet
                    cached = usage.get("cache_read_input_tokens")
                    read = sum_valid_counts(usage.get("input_tokens"), usage.get("cache_creation_input_tokens"), cached)
                    yield UsageEvent(
                        Usage(input_tokens=read, cached_tokens=sum_valid_counts(cached)), str(message.get("id"))
                    )
            case {"type": "user", "message": {"content": list(blocks)}, **more} if not more.get("parent_tool_use_id"):
                yield from (event for event in _parse_content_blocks(blocks) if isinstance(event, ToolResult))
            case {"type": "result", **result}:
                yield from _parse_result_record(result, now_ms)
            case _:
                pass


class ClaudeConversation(AgentEventReader, Conversation):
    """Sends the prompt and people's messages to Claude Code.

    It also asks for the session's cost after each request to the model.

    Claude Code runs until its input ends, so this class closes the input when the first result record arrives. Claude
    Code still answers the messages that were sent earlier. It echoes each message when it reads it.
    """

    def __init__(self, agent: ClaudeAdapter) -> None:
        super().__init__(agent)
        self.pipes = CommandPipes()
        self._started_ms = 0
        self._sent = 0
        self._takes_messages = False
        self._unread: dict[str, str] = {}
        self._has_delegated_tasks = False
        self._cost: int | None = None
        """The cost of this run so far, rounded. The result has the exact one."""

    async def exchange_messages(self, context: ConversationContext) -> None:
        """Send the prompt."""
        self._started_ms = context.clock.wall_us() // 1_000
        self._send_user_message(context.prompt)

    def send_message(self, text: str) -> bool:
        """Send a person's message to Claude Code, which reads it after the current tool call.

        Return False if Claude Code has not yet shown that it accepts messages, or if its input is closed.
        """
        if not (self._takes_messages and self.pipes.is_open):
            return False
        self._unread[self._send_user_message(format_person_messages(text))] = text
        return True

    @property
    def unread_messages(self) -> list[str]:
        """Return the messages from people that Claude Code has not yet confirmed reading by echoing them."""
        return list(self._unread.values())

    @property
    def usage(self) -> Usage:
        """Return the run's usage so far."""
        return replace(super().usage, cost_micros=self._cost) if self._cost else super().usage

    @property
    def _has_pending_work(self) -> bool:
        return self._has_delegated_tasks or bool(self._unread)

    def parse_line(self, line: str, now_ms: int) -> list[AgentEvent]:
        """Return the events in the next line of output."""
        if '"type":"result"' in line and not (line.startswith("{") and line.endswith("}")):
            self.pipes.close()  # the result was cut off or mixed with a warning
        return super().parse_line(line, now_ms)

    def _track_session_state(self, record: Mapping[str, object], now_ms: int) -> None:
        super()._track_session_state(record, now_ms)
        match record:
            case {"type": "user", "isReplay": True, "uuid": str(message)}:
                self._takes_messages = True
                self._unread.pop(message, None)
            case {"type": "assistant"} if self._takes_messages:
                request = {"subtype": "get_session_cost"}
                self.pipes.send(
                    json.dumps(
                        {"type": "control_request", "request_id": self._generate_message_id(), "request": request}
                    )
                )
            case {"type": "control_response", "response": {"response": {"text": str(said)}}} if self.pipes.is_open:
                if cost_match := _SESSION_COST_PATTERN.match(said):
                    earlier = self._agent.resumed.usage.cost_micros if self._agent.resumed else None
                    self._cost = max((dollars_to_micros(float(cost_match[1])) or 0) - (earlier or 0), 0)
            case {"type": "system", "subtype": "background_tasks_changed", "tasks": list(tasks)}:
                # A delegated agent ends by itself, whereas a shell command may be a server.
                self._has_delegated_tasks = any(LenientJson(each)["task_type"].value != "local_bash" for each in tasks)
            case {"type": "result"}:
                self._cost = None
                self.pipes.close()
            case _:
                pass

    def _send_user_message(self, text: str) -> str:
        """Send a message, and return its id."""
        name = self._generate_message_id()
        text = text.encode(errors="replace").decode()
        self.pipes.send(json.dumps({"type": "user", "uuid": name, "message": {"role": "user", "content": text}}))
        return name

    def _generate_message_id(self) -> str:
        """Return a UUID that is new in the session. Claude Code ignores a message whose id it has already seen."""
        self._sent += 1
        return f"{self._sent:08x}-0000-4000-8000-{self._started_ms:012x}"


def _parse_content_blocks(blocks: list[object]) -> Iterator[AgentEvent]:
    for block in blocks:
        match block:
            case {"type": "text", "text": str(said)}:
                yield MessageEvent(said)
            case {"type": "tool_use", "name": str(tool), "input": arguments, **more}:
                yield build_tool_call(tool, arguments, more.get("id"))
            case {"type": "tool_result", "tool_use_id": str(call), **more}:
                yield ToolResult(call, extract_content_text(more.get("content")), failed=more.get("is_error") is True)
            case {"type": "thinking", "thinking": str(said)} if said:
                yield ThinkingEvent(said)
            case _:
                pass


def _parse_result_record(result: Mapping[Any, Any], now_ms: int) -> Iterator[AgentEvent]:
    """Translate the result record that ends a turn of Claude Code into events.

    Tokens are read from the record's ``modelUsage`` field, which includes delegated tasks, unlike its ``usage`` field.
    """
    for denial in denials if isinstance(denials := result.get("permission_denials"), list) else ():
        match denial:
            case {"tool_use_id": str(call), "tool_input": {"command": str(command)}}:
                yield CommandDenied(call, command)
            case {"tool_use_id": str(call)}:
                yield CommandDenied(call)
            case _:
                pass
    if isinstance(by_model := result.get("modelUsage"), dict):
        models = [each for each in by_model.values() if isinstance(each, dict)]

        def tokens(*kinds: str) -> int | None:
            return sum_valid_counts(*(model.get(kind) for model in models for kind in kinds))

        yield UsageEvent(
            Usage(
                input_tokens=tokens("inputTokens", "cacheCreationInputTokens", "cacheReadInputTokens"),
                output_tokens=tokens("outputTokens"),
                cached_tokens=tokens("cacheReadInputTokens"),
                cost_micros=dollars_to_micros(result.get("total_cost_usd")),
            )
        )
    match result:
        case {"is_error": True, "result": str(said)}:
            yield classify_service_error(said, now_ms, status=result.get("api_error_status"))
        case {"is_error": True, "errors": [str(said), *_]} | {"is_error": True, "subtype": str(said)}:
            yield ErrorEvent(said)  # such as a limit of turns or money that the user has set
        case {"result": str(said)}:
            yield MessageEvent(said)
        case _:
            pass
