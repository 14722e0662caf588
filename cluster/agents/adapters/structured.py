"""Contains the code that the adapters of coding agents share. These agents print their events as lines of JSON."""

import json
import os
import re
import shlex
import shutil
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import ClassVar, NamedTuple

from msgspec.structs import astuple

from cluster.agents.adapters.base import (
    AgentAccessGrant,
    AgentInvocation,
    AgentProjectFiles,
    BillingAccount,
    BuiltInSandbox,
    McpClientSpec,
)
from cluster.agents.adapters.errors import ErrorPatternsByCause, explain_unavailability, find_known_error
from cluster.agents.adapters.events import (
    AgentEvent,
    CommandDenied,
    ErrorEvent,
    MessageEvent,
    PrintedLine,
    ToolCall,
    UsageEvent,
)
from cluster.agents.interfaces import AgentJob, AgentStatePath, SandboxGrant, ShellAccess
from cluster.agents.policy.runs import CommandEndCause, CommandExit, FinishedAgentRun
from cluster.common import text
from cluster.runtime.paths import is_dir, is_symlink
from cluster.runtime.user import get_user_home_folder
from swoosh.state import AttemptCause, Usage

LOGIN_FAILURES_MAX = 3
"""Is the number of consecutive login failures after which an agent's login counts as invalid.

One or two failures may occur while the agent renews its token.
"""
LIMIT_WAIT_MS_MAX = 120_000
"""Limits how long a running agent may wait for a usage limit to reset.

An agent that would wait longer is stopped, so that other agents can take its task.
"""
EXIT_WAIT_MS_MAX = 30_000
"""Limits how long an agent that has reported success may take to exit. A hook or a server can keep it alive."""
REPLY_CHARS_MAX = 256 << 10
_ERROR_CHARS = 400
_PRINTED_LINES = 12
_REPORTED_NUMBER_MAX = 1 << 40
_SESSION_ID_PATTERN = re.compile(r"\w[\w-]{0,127}", re.ASCII)
_SIMPLE_COMMAND_PATTERN = re.compile(
    r"(?!(?:cd|if|for|while|until|case|export|source|exec|eval|set|\.)(?: |$))[\w./-]+( [\w./:@+=-]+)*"
)
"""Matches a program and its arguments, with nothing that a shell would interpret."""


class LoginProbe(NamedTuple):
    """Describes how to detect, without asking a model, that an agent is logged in. Any one of these signs is enough.

    Attributes:
        variables: environment variables with a key.
        files: files in the first folder of the agent's ``list_state_paths``.
        arguments: make the agent's program report its login status.
        answer: a regular expression for what it then prints if it is logged in.
    """

    variables: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    answer: str = ""


class SessionResumeSpec(NamedTuple):
    """Describes how an agent resumes the session of an earlier run.

    Attributes:
        key: the field of its events that contains the session's id.
        word: the flag or subcommand that takes this id.
        counts_earlier_runs: the usage that it reports at its end covers the whole session.
    """

    key: str
    word: str
    counts_earlier_runs: bool = False


class ResumableSession(NamedTuple):
    """Identifies a session that an agent has stored, and holds the total usage of all runs in it."""

    id: str
    usage: Usage


class CodingAgent(ABC):
    """Is the base class for the adapters of coding agents.

    ``flags`` are those that the user has added; they override the adapter's own. With ``resumed``, the agent continues
    that session.

    Raises:
        ValueError: a flag would keep SWOOSH from reading the agent's events.
    """

    name: ClassVar[str]
    title: ClassVar[str]
    package: ClassVar[str]
    """Names the agent's npm package, with the version that this adapter was tested with."""
    login: ClassVar[str]
    """Tells the user how to fix a login error."""
    login_probe: ClassVar[LoginProbe]
    reserved: ClassVar[tuple[str, ...]]
    """Lists the agent's command-line flags that the user may not add, because SWOOSH must read the agent's events
    and choose its folder.
    """
    messages: ClassVar[ErrorPatternsByCause]
    """Holds the patterns of the agent's plain-text error messages about logins, limits and outages.

    They are used when the agent prints no events.
    """
    project_files: ClassVar[AgentProjectFiles]
    mcp: ClassVar[McpClientSpec]
    sessions: ClassVar[SessionResumeSpec]
    model_variables: ClassVar[tuple[str, ...]]
    """Lists the variables with which the agent reaches its model. They may have the wildcard ``*``.

    Those of a cloud, such as Bedrock's or Vertex's, are added if ``detect_account`` names that cloud.
    """

    def __init__(self, program: str, flags: Sequence[str] = (), resumed: ResumableSession | None = None) -> None:
        self.program = program
        self.flags = tuple(flags)
        self.resumed = resumed
        for flag in self.reserved:
            if self.has_flag(flag):
                raise ValueError(
                    f"{flag} cannot be added to --agent {self.name}, because SWOOSH reads the agent's events and "
                    "chooses its folder; leave it out, or give a whole command after --"
                )

    @staticmethod
    @abstractmethod
    def list_state_paths() -> tuple[AgentStatePath, ...]:
        """Return the paths where the agent keeps its login, its settings and its sessions."""

    def build_grant(self) -> SandboxGrant:
        """Return what the agent needs in a sandbox, including the files that the user's flags name."""
        return SandboxGrant(self.list_state_paths(), self.model_variables, list_named_files(self.flags))

    @abstractmethod
    def resolve_shell_access(self, offered: ShellAccess) -> ShellAccess:
        """Return the shell access that the agent really has when SWOOSH grants it the access ``offered``."""

    @abstractmethod
    def build_invocation(
        self, job: AgentJob, scratch: Path, argument: str, access: AgentAccessGrant
    ) -> AgentInvocation:
        """Build the command that starts the agent for this job."""

    @abstractmethod
    def parse_events(self, record: object, now_ms: int) -> Iterator[AgentEvent]:
        """Translate one JSON record of the agent's output into events. Yield nothing for an unknown record."""

    @abstractmethod
    def reports_success(self, record: Mapping[str, object]) -> bool:
        """Return whether this JSON record says that the agent has ended its turn without an error."""

    @abstractmethod
    def detect_account(self, checkout: Path | None) -> BillingAccount:
        """Return the account that pays for work on this checkout, as far as the agent's files and variables show."""

    def detect_built_in_sandbox(self, checkout: Path | None) -> BuiltInSandbox | None:
        """Return the built-in sandbox in which the agent runs commands, if it has one."""
        return None

    def list_allowed_commands(
        self, job: AgentJob, scratch: Path, access: AgentAccessGrant
    ) -> tuple[list[str], str | None]:
        """Return the command prefixes for which the agent needs a permission rule, and a note to add to its prompt.

        The prefixes cover the project's check and its tools. The list is empty unless the agent's shell access is
        limited to those commands.
        """
        if self.resolve_shell_access(access.shell) not in (ShellAccess.CHECK, ShellAccess.TOOLS):
            return [], None
        commands, note = prepare_allowed_check_commands(job.check, scratch)
        if job.acceptance and access.shell is ShellAccess.TOOLS:
            more, how = prepare_allowed_check_commands(job.acceptance, scratch, "acceptance")
            commands = [*commands, *more]
            note = " ".join(filter(None, (note, how))) or None
        return list(dict.fromkeys([*commands, *access.command_prefixes])), note

    def parse_logged_denial(self, line: str) -> CommandDenied | None:
        """Return the denied command that a non-JSON line reports, if any."""
        return None

    def parse_logged_error(self, line: str, now_ms: int) -> ErrorEvent | None:
        """Return the error that a non-JSON line of output reports, if any.

        Some agents report only in such log lines that they are waiting to retry.
        """
        return None

    def create_output_reader(self) -> AgentEventReader:
        """Create an output reader for a new run."""
        return AgentEventReader(self)

    @property
    def resume_arguments(self) -> tuple[str, ...]:
        """Return the arguments that make the agent continue the session ``resumed``, if there is one."""
        return (self.sessions.word, self.resumed.id) if self.resumed else ()

    def has_flag(self, *names: str) -> bool:
        """Return whether the user has given one of these flags."""
        return any(_parse_inline_flag_value(word, name) is not None for word in self.flags for name in names)

    def get_flag_values(self, *names: str) -> list[str]:
        """Return the values that the user has given to these flags, which are the words up to the next flag."""
        found = list[str]()
        is_wanted = False
        for word in self.flags:
            if word.startswith("-"):
                given = [value for name in names if (value := _parse_inline_flag_value(word, name)) is not None]
                found = [*found, *filter(None, given)]
                is_wanted = bool(given)
            elif is_wanted:
                found.append(word)
        return found


def _parse_inline_flag_value(word: str, name: str) -> str | None:
    """Return the value in a word such as ``--model=x`` or ``-mx``.

    Return an empty string for the bare flag, and None for any other word.
    """
    is_short = not name.startswith("--")
    if word == name or word.startswith(name if is_short else f"{name}="):
        return word.removeprefix(name).removeprefix("=")
    return None


class AgentEventReader:
    """Reads an agent's events, and keeps its final message, its usage, and any error from which it has not
    recovered.
    """

    def __init__(self, agent: CodingAgent) -> None:
        self._agent = agent
        self._has_events = False
        self._reply = ""
        self._error: ErrorEvent | None = None
        self._printed: deque[str] = deque(maxlen=_PRINTED_LINES)
        """The last lines since the last event. A program that crashes says there why."""
        self._repeats = 0
        """How often in a row an error of the same cause has come."""
        self._earlier = Usage()
        self._latest = UsageEvent(Usage())
        self._session_id: str | None = None
        self._session_usage: Usage | None = None
        """What the agent has last reported for its whole run or session."""
        self._idle_since_ms: int | None = None
        """Since when the agent has had nothing left to do, if it has reported success."""

    def parse_line(self, line: str, now_ms: int) -> list[AgentEvent]:
        """Return the events in the next line of output."""
        try:
            record = json.loads(line) if line.startswith("{") else None
        except ValueError, RecursionError:
            record = None
        if record is None:
            events: list[AgentEvent] = [self._agent.parse_logged_error(line, now_ms) or PrintedLine(line)]
            events += filter(None, [self._agent.parse_logged_denial(line)])
        else:
            had_pending_work = self._has_pending_work
            self._track_session_state(record, now_ms)
            events = list(self._agent.parse_events(record, now_ms))
            if self._agent.reports_success(record):
                self._idle_since_ms = now_ms
            elif events:
                self._idle_since_ms = None
            elif had_pending_work and self._idle_since_ms is not None:
                self._idle_since_ms = now_ms
        for event in events:
            if isinstance(event, PrintedLine):
                self._printed.append(event.text[:_ERROR_CHARS])
            elif not isinstance(event, CommandDenied):
                self._printed.clear()
                self._update_state_from_event(event, now_ms)
        return events

    def _track_session_state(self, record: Mapping[str, object], now_ms: int) -> None:
        """Update the reader from the parts of a JSON record that are not events, such as the session's id."""
        found = record.get(self._agent.sessions.key)
        if self._session_id is None and isinstance(found, str) and _SESSION_ID_PATTERN.fullmatch(found):
            self._session_id = found

    def _update_state_from_event(self, event: AgentEvent, now_ms: int) -> None:
        before = self._error
        self._error = None
        self._has_events = True
        match event:
            case MessageEvent(text=said, fragment=fragment):
                self._reply = (self._reply + said if fragment else said)[-REPLY_CHARS_MAX:]
            case ToolCall():
                self._reply = ""
            case UsageEvent(request=None, usage=usage):
                self._earlier, self._latest, self._error = (
                    Usage(),
                    UsageEvent(self._subtract_earlier_runs(usage)),
                    before,
                )
                self._session_usage = usage
            case UsageEvent(request=request):
                if request != self._latest.request:
                    self._earlier = add_usages(self._earlier, self._latest.usage)
                self._latest = event
            case ErrorEvent(cause=None) if before and before.cause and before.message == event.message:
                self._error = replace(before, retrying=event.retrying)  # a result repeats the text without its kind
            case ErrorEvent() if before and before.cause is event.cause:
                # A reset time that an earlier event gave is exact; the final message rounds it or leaves it out.
                is_known = (before.until_ms or 0) > now_ms and not (before.retrying and event.until_ms)
                self._error = replace(event, until_ms=before.until_ms) if is_known else event
                self._repeats += 1
            case ErrorEvent():
                self._error = event
                self._repeats = 1
            case _:
                pass

    @property
    def usage(self) -> Usage:
        """Return the run's usage so far."""
        return add_usages(self._earlier, self._latest.usage)

    def _subtract_earlier_runs(self, reported: Usage) -> Usage:
        """Subtract the usage of a resumed session's earlier runs from the ``reported`` usage.

        Return ``reported`` unchanged if it does not include earlier runs, or is too low to include them.
        """
        agent = self._agent
        if not (agent.resumed and agent.sessions.counts_earlier_runs):
            return reported
        if (reported.input_tokens or 0) < (agent.resumed.usage.input_tokens or 0) + (self.usage.input_tokens or 0):
            return reported
        both = zip(astuple(reported), astuple(agent.resumed.usage), strict=True)
        return Usage(*(None if whole is None else max(whole - (earlier or 0), 0) for whole, earlier in both))

    def create_resuming_adapter(self) -> CodingAgent | None:
        """Create an adapter that continues this run's session. Return None if the agent has not reported a session
        id.
        """
        if self._session_id is None:
            return None
        session = ResumableSession(self._session_id, self._session_usage or self.usage)
        return type(self._agent)(self._agent.program, self._agent.flags, session)

    @property
    def _has_pending_work(self) -> bool:
        """Return whether the agent may begin another turn by itself."""
        return False

    def _has_been_finished_for(self, wait_ms: int, now_ms: int) -> bool:
        since_ms = self._idle_since_ms
        return since_ms is not None and now_ms - since_ms >= wait_ms and not self._has_pending_work

    def should_stop(self, now_ms: int) -> bool:
        """Return whether the agent should be stopped.

        That is so if it has finished but does not exit, keeps retrying an invalid login, or is waiting too long for a
        usage limit to reset.
        """
        if self._has_been_finished_for(EXIT_WAIT_MS_MAX, now_ms):
            return True
        if self._error is None or not self._error.retrying:
            return False
        if self._error.cause is AttemptCause.LOGIN:
            return self._repeats >= LOGIN_FAILURES_MAX
        return (self._error.until_ms or 0) > now_ms + LIMIT_WAIT_MS_MAX

    def build_result(self, ended: CommandExit, tail: str, now_ms: int) -> FinishedAgentRun:
        """Build the result of the finished run from its exit, reply and last error."""
        agent = self._agent
        error = self._error
        is_out_of_time = ended.stop in (CommandEndCause.TIMEOUT, CommandEndCause.SILENCE)
        if self._has_been_finished_for(0 if is_out_of_time else EXIT_WAIT_MS_MAX, now_ms):
            ended = CommandExit(CommandEndCause.EXITED, 0, ended.seconds)
        if error and error.retrying and ended.succeeded:
            error = None
        if error is None and not (self._has_events and ended.succeeded):
            error = find_known_error(tail, [agent.messages], now_ms)  # it could not even begin, such as without a login
        if error is None and not self._has_events:
            last = text.sanitize_last_lines(tail, 3, _ERROR_CHARS)
            error = ErrorEvent(
                f"{agent.title} {ended} without an event that SWOOSH can read. Check the flags of --agent and its "
                f"version; SWOOSH knows {agent.package}. " + (f"It printed: {last}" if last else "It printed nothing.")
            )
        if (
            error is None
            and ended.stop is CommandEndCause.EXITED
            and ended.code
            and (last := text.sanitize_last_lines("\n".join(self._printed)))
        ):
            error = ErrorEvent(f"{agent.title} {ended}: {last}")
        error_message = (
            text.sanitize_text_beginning(error.message[:REPLY_CHARS_MAX]) or "an error without a message"
            if error
            else None
        )
        unavailable = explain_unavailability(error, agent.title, agent.login) if error else None
        return FinishedAgentRun(ended, self._reply, True, error_message, unavailable, structured=self._has_events)


def add_usages(one: Usage, other: Usage) -> Usage:
    """Return the sum of two usages. A token count or cost that is unknown in both usages stays unknown."""
    return Usage(*map(sum_valid_counts, astuple(one), astuple(other), strict=True))


def sum_valid_counts(*numbers: object) -> int | None:
    """Add up those of ``numbers`` that are valid counts: integers that are neither negative nor implausibly large.

    Return None if no value is valid.
    """
    known = [each for each in numbers if type(each) is int and 0 <= each < _REPORTED_NUMBER_MAX]
    return sum(known) if known else None


def dollars_to_micros(dollars: object) -> int | None:
    """Convert a price from an event to millionths of a dollar. Return None if it is not a valid price."""
    if isinstance(dollars, int | float) and 0 <= dollars < _REPORTED_NUMBER_MAX:
        return sum_valid_counts(round(dollars * 1_000_000))
    return None


def ensure_agent_state_folder(variable: str, default: str, below: str = "") -> Path:
    """Create and return an agent's state folder: the one that ``variable`` names, or else ``default`` in the home
    folder.

    It is created here because the agent needs a place for its own folder in a sandbox.
    """
    folder = Path(os.environ.get(variable) or get_user_home_folder() / default).absolute() / below
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return folder


def list_named_files(words: Sequence[str]) -> tuple[Path, ...]:
    """Return the existing files that a command line of the user's names by their full paths."""
    parts = (part for word in words for part in (word, word.partition("=")[2]))
    paths = (os.path.expanduser(part) for part in parts)
    return tuple(Path(path) for path in paths if os.path.isabs(path) and os.path.isfile(path))


def replace_with_new_file(path: Path, content: str) -> None:
    """Replace whatever is at this path with a new file, without following a symbolic link."""
    if is_dir(path) and not is_symlink(path):
        shutil.rmtree(path)
    path.unlink(missing_ok=True)
    with path.open("xb") as file:
        file.write(content.encode(errors="replace"))


def prepare_allowed_check_commands(check: str, scratch: Path, name: str = "check") -> tuple[list[str], str | None]:
    """Return the commands that an agent needs permission for to run the project's ``check``.

    Also return a note for its prompt.

    Agents permit one simple command at a time, and refuse commands that they cannot parse. So a check with variables,
    quotes or redirections is written to a script, and the note tells the agent to run that script.
    """
    if not check:
        return [], None
    parts = [part.strip() for part in re.split(r"&&|\|\||[;|]", check)]
    if all(_SIMPLE_COMMAND_PATTERN.fullmatch(part) for part in parts):
        return list(dict.fromkeys(parts)), None
    script = scratch / f"{name}.sh"
    replace_with_new_file(script, f"{check}\n")
    command = shlex.join(["sh", str(script)])
    return [command], f"If you are not permitted to run the {name} command, run `{command}`, which does the same."
