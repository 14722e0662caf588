"""What the adapters of coding agents have in common. These agents print their events as lines of JSON."""

from __future__ import annotations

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

from cluster.agents.adapters.base import Access, Account, Invocation, McpClient, OwnSandbox
from cluster.agents.adapters.errors import KnownMessages, known_error, unavailability
from cluster.agents.adapters.events import Denied, Error, Event, Message, Printed, ToolCall, Used
from cluster.agents.interfaces import AgentJob, ShellAccess
from cluster.agents.policy import text
from cluster.agents.policy.runs import Exit, Run, Stop
from swoosh.state import AttemptCause, Usage

LOGIN_RETRIES = 3
"""After so many refusals in a row the login is bad. One or two may come while the agent renews its token."""
WAIT_MS_MAX = 120_000
"""An agent that would wait longer for a limit is stopped, so that its task is free for others."""
REPLY_CHARS_MAX = 256 << 10
_ERROR_CHARS, _PRINTED_LINES = 400, 12
_NUMBER_MAX = 1 << 40
_SESSION_ID = re.compile(r"\w[\w-]{0,127}", re.ASCII)
_SIMPLE = re.compile(
    r"(?!(?:cd|if|for|while|until|case|export|source|exec|eval|set|\.)(?: |$))[\w./-]+( [\w./:@+=-]+)*"
)
"""A program and its arguments, with nothing that a shell would interpret."""


class LoginProbe(NamedTuple):
    """How to find out, without asking a model, that an agent has a login. Any one of these signs is enough.

    Attributes:
        variables: environment variables with a key.
        files: files in the first folder of the agent's ``state``.
        arguments: make the agent's program tell about its login.
        answer: a regular expression for what it then prints if it has one.
    """

    variables: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    arguments: tuple[str, ...] = ()
    answer: str = ""


class Sessions(NamedTuple):
    """How an agent continues the session of an earlier run.

    Attributes:
        key: the member of its events that has the session's id.
        word: the flag or subcommand that takes this id.
        counts_earlier_runs: the usage that it reports at its end is that of the whole session.
    """

    key: str
    word: str
    counts_earlier_runs: bool = False


class Session(NamedTuple):
    """An agent's own record of its work, and what all runs in it have used."""

    id: str
    usage: Usage


class CodingAgent(ABC):
    """The adapter of one coding agent. ``flags`` are those that the user has added; they win over the adapter's own.

    With ``resumed``, the agent continues that session.

    Raises:
        ValueError: a flag would keep SWOOSH from reading the agent's events.
    """

    name: ClassVar[str]
    title: ClassVar[str]
    package: ClassVar[str]
    """Its package on npm, with the version that this adapter was tested with."""
    login: ClassVar[str]
    """What the user can do about a login error."""
    login_probe: ClassVar[LoginProbe]
    reserved: ClassVar[tuple[str, ...]]
    """Flags that the user cannot add."""
    messages: ClassVar[KnownMessages]
    """What it prints about logins, limits and outages when it prints no events."""
    mcp: ClassVar[McpClient]
    sessions: ClassVar[Sessions]

    def __init__(self, program: str, flags: Sequence[str] = (), resumed: Session | None = None) -> None:
        self.program, self.flags, self.resumed = program, tuple(flags), resumed
        for flag in self.reserved:
            if self.has(flag):
                raise ValueError(
                    f"{flag} cannot be added to --agent {self.name}, because SWOOSH reads the agent's events and "
                    "chooses its folder; leave it out, or give a whole command after --"
                )

    @staticmethod
    @abstractmethod
    def state() -> tuple[Path, ...]:
        """Where it keeps its login and its sessions. A strict sandbox lets it write there."""

    @abstractmethod
    def shell(self, offered: ShellAccess) -> ShellAccess:
        """Which programs the agent can run if SWOOSH permits those ``offered``."""

    @abstractmethod
    def invocation(self, job: AgentJob, scratch: Path, argument: str, access: Access) -> Invocation:
        """How to start it."""

    @abstractmethod
    def events(self, record: object, now_ms: int) -> Iterator[Event]:
        """What one line of JSON means. An unknown record means nothing."""

    @abstractmethod
    def account(self, checkout: Path | None) -> Account:
        """Who pays when it works on this checkout, as far as its files and variables tell."""

    def own_sandbox(self, checkout: Path | None) -> OwnSandbox | None:
        """The sandbox in which it runs commands, if it has one."""
        return None

    def listed_commands(self, job: AgentJob, scratch: Path, access: Access) -> tuple[list[str], str | None]:
        """How the commands begin that must be permitted one by one, and what to add to the prompt."""
        if self.shell(access.shell) not in (ShellAccess.CHECK, ShellAccess.TOOLS):
            return [], None
        commands, note = check_commands(job.check, scratch)
        if job.acceptance and access.shell is ShellAccess.TOOLS:
            more, how = check_commands(job.acceptance, scratch, "acceptance")
            commands, note = [*commands, *more], " ".join(filter(None, (note, how))) or None
        return list(dict.fromkeys([*commands, *access.tools])), note

    def logged_denial(self, line: str) -> Denied | None:
        """The denied command in a line that is not JSON."""
        return None

    def logged_error(self, line: str, now_ms: int) -> Error | None:
        """The error in a line that is not JSON. Some agents tell only there that they wait to try again."""
        return None

    def reader(self) -> EventReader:
        """A reader for a new run."""
        return EventReader(self)

    @property
    def resume_words(self) -> tuple[str, ...]:
        """The arguments that make it continue the session ``resumed``, if there is one."""
        return (self.sessions.word, self.resumed.id) if self.resumed else ()

    def has(self, *names: str) -> bool:
        """Whether the user has given one of these flags."""
        return any(_inline(word, name) is not None for word in self.flags for name in names)

    def values(self, *names: str) -> list[str]:
        """The values that the user has given to these flags: the words up to the next flag."""
        found, is_wanted = list[str](), False
        for word in self.flags:
            if word.startswith("-"):
                given = [value for name in names if (value := _inline(word, name)) is not None]
                found, is_wanted = [*found, *filter(None, given)], bool(given)
            elif is_wanted:
                found.append(word)
        return found


def _inline(word: str, name: str) -> str | None:
    """The value in a word such as ``--model=x`` or ``-mx``; empty for the bare flag, and None for another word."""
    is_short = not name.startswith("--")
    if word == name or word.startswith(name if is_short else f"{name}="):
        return word.removeprefix(name).removeprefix("=")
    return None


class EventReader:
    """Gathers from an agent's events its final message, its usage, and the error from which it has not recovered."""

    def __init__(self, agent: CodingAgent) -> None:
        self._agent, self._has_events, self._reply = agent, False, ""
        self._error: Error | None = None
        self._printed: deque[str] = deque(maxlen=_PRINTED_LINES)
        """The last lines since the last event. A program that crashes says there why."""
        self._repeats = 0
        """How often in a row an error of the same cause has come."""
        self._earlier, self._latest = Usage(), Used(Usage())
        self._session_id: str | None = None
        self._session_usage: Usage | None = None
        """What the agent has last reported for its whole run or session."""

    def read(self, line: str, now_ms: int) -> list[Event]:
        """The events in the next line."""
        try:
            record = json.loads(line) if line.startswith("{") else None
        except (ValueError, RecursionError):
            record = None
        if record is None:
            events: list[Event] = [self._agent.logged_error(line, now_ms) or Printed(line)]
            events += filter(None, [self._agent.logged_denial(line)])
        else:
            self._notice(record, now_ms)
            events = list(self._agent.events(record, now_ms))
        for event in events:
            if isinstance(event, Printed):
                self._printed.append(event.text[:_ERROR_CHARS])
            elif not isinstance(event, Denied):
                self._printed.clear()
                self._take(event, now_ms)
        return events

    def _notice(self, record: Mapping[str, object], now_ms: int) -> None:
        """Note what a line of JSON says besides its events."""
        found = record.get(self._agent.sessions.key)
        if self._session_id is None and isinstance(found, str) and _SESSION_ID.fullmatch(found):
            self._session_id = found

    def _take(self, event: Event, now_ms: int) -> None:
        before, self._error, self._has_events = self._error, None, True
        match event:
            case Message(text=said, fragment=fragment):
                self._reply = (self._reply + said if fragment else said)[-REPLY_CHARS_MAX:]
            case ToolCall():
                self._reply = ""
            case Used(request=None, usage=usage):
                self._earlier, self._latest, self._error = Usage(), Used(self._of_this_run(usage)), before
                self._session_usage = usage
            case Used(request=request):
                if request != self._latest.request:
                    self._earlier = added(self._earlier, self._latest.usage)
                self._latest = event
            case Error() if before and before.cause is event.cause:
                # A reset time that an earlier event gave is exact; the final message rounds it or leaves it out.
                is_known = (before.until_ms or 0) > now_ms and not (before.retrying and event.until_ms)
                self._error = replace(event, until_ms=before.until_ms) if is_known else event
                self._repeats += 1
            case Error():
                self._error, self._repeats = event, 1
            case _:
                pass

    @property
    def usage(self) -> Usage:
        """What the run has used so far."""
        return added(self._earlier, self._latest.usage)

    def _of_this_run(self, reported: Usage) -> Usage:
        """Take the earlier runs out of a session's usage, unless it is too low to include them."""
        agent = self._agent
        if not (agent.resumed and agent.sessions.counts_earlier_runs):
            return reported
        if (reported.input_tokens or 0) < (agent.resumed.usage.input_tokens or 0) + (self.usage.input_tokens or 0):
            return reported
        both = zip(astuple(reported), astuple(agent.resumed.usage), strict=True)
        return Usage(*(None if whole is None else max(whole - (earlier or 0), 0) for whole, earlier in both))

    def resuming(self) -> CodingAgent | None:
        """An adapter that continues the session of this run, if the agent has named it."""
        if self._session_id is None:
            return None
        session = Session(self._session_id, self._session_usage or self.usage)
        return type(self._agent)(self._agent.program, self._agent.flags, session)

    def is_hopeless(self, now_ms: int) -> bool:
        """Whether the agent keeps trying a bad login, or waits for a reset that is far away."""
        if self._error is None or not self._error.retrying:
            return False
        if self._error.cause is AttemptCause.LOGIN:
            return self._repeats >= LOGIN_RETRIES
        return (self._error.until_ms or 0) > now_ms + WAIT_MS_MAX

    def conclude(self, ended: Exit, tail: str, now_ms: int) -> Run:
        """What is known about the finished run."""
        agent, error = self._agent, self._error
        if error and error.retrying and ended.succeeded:
            error = None
        if error is None and not (self._has_events and ended.succeeded):
            error = known_error(tail, [agent.messages], now_ms)  # it could not even begin, such as without a login
        if error is None and not self._has_events:
            last = text.tail(tail, 3, _ERROR_CHARS)
            error = Error(
                f"{agent.title} {ended} without an event that SWOOSH can read. Check the flags of --agent and its "
                f"version; SWOOSH knows {agent.package}. " + (f"It printed: {last}" if last else "It printed nothing.")
            )
        if error is None and ended.stop is Stop.EXITED and ended.code and (last := text.tail("\n".join(self._printed))):
            error = Error(f"{agent.title} {ended}: {last}")
        said = text.head(error.message[:REPLY_CHARS_MAX]) or "an error without a message" if error else None
        unavailable = unavailability(error, agent.title, agent.login) if error else None
        return Run(ended, self._reply, True, said, unavailable, structured=self._has_events)


def added(one: Usage, other: Usage) -> Usage:
    """The sum of two usages. A figure that neither has stays unknown."""
    return Usage(*map(total, astuple(one), astuple(other)))


def total(*numbers: object) -> int | None:
    """The sum of those values from an event that are counts; None if there is none."""
    known = [each for each in numbers if type(each) is int and 0 <= each < _NUMBER_MAX]
    return sum(known) if known else None


def micros(dollars: object) -> int | None:
    """A price from an event, in millionths of a dollar."""
    if isinstance(dollars, int | float) and 0 <= dollars < _NUMBER_MAX:
        return total(round(dollars * 1_000_000))
    return None


def state_folder(variable: str, default: str, below: str = "") -> Path:
    """A folder in which an agent keeps its state: the one that ``variable`` names, or else ``default`` in the home
    folder. It is made here, because the agent could not do that in a strict sandbox."""
    folder = Path(os.environ.get(variable) or Path.home() / default).absolute() / below
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return folder


def write_anew(path: Path, content: str) -> None:
    """Replace whatever has this name with a new file, and follow no link."""
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    path.unlink(missing_ok=True)
    with path.open("xb") as file:
        file.write(content.encode(errors="replace"))


def check_commands(check: str, scratch: Path, name: str = "check") -> tuple[list[str], str | None]:
    """The commands that an agent must be allowed to run for the check, and what to add to its prompt.

    Agents grant permission for one simple command at a time, and refuse what they cannot take apart. So a check with
    variables, quotes or redirections is put into a script, and the prompt names that.
    """
    if not check:
        return [], None
    parts = [part.strip() for part in re.split(r"&&|\|\||[;|]", check)]
    if all(_SIMPLE.fullmatch(part) for part in parts):
        return list(dict.fromkeys(parts)), None
    script = scratch / f"{name}.sh"
    write_anew(script, f"{check}\n")
    command = shlex.join(["sh", str(script)])
    return [command], f"If you are not permitted to run the {name} command, run `{command}`, which does the same."
