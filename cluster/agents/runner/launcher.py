"""Runs an agent's real program for one job: the prompt goes in, and its adapter reads what comes out."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from cluster.agents import process
from cluster.agents.adapters.base import Account, Adapter, Invocation
from cluster.agents.adapters.conversation import Context, Conversation, introduced, talking
from cluster.agents.adapters.denials import Denials
from cluster.agents.adapters.events import Answered, Asked, Event, Note, PersonMessage, Prompt
from cluster.agents.adapters.structured import EventReader, added, write_anew
from cluster.agents.interfaces import AgentJob, PreparedCommand, ShellAccess, Workspace
from cluster.agents.policy.runs import Run, Stop
from cluster.agents.policy.text import clean, one_line, short_line
from cluster.agents.runner.access import access_for, notes, offered_shell
from cluster.agents.runner.run_budget import RunBudget
from cluster.agents.runner.supervisor import Stopped, supervise
from cluster.agents.transcripts import files
from cluster.agents.transcripts.scrubbing import scrubber_for
from cluster.agents.transcripts.writer import TranscriptWriter
from cluster.agents.workspace import cloud_credentials
from cluster.runtime.clock import Clock
from swoosh import limits
from swoosh.state import AgentRequest, Choice, Usage

SILENCE_SECONDS = 1_200.0
"""An agent prints nothing while one of its commands runs, and agents allow a command up to ten minutes."""
ARGUMENT_BYTES_MAX = 100_000
"""Linux passes at most 128 KiB in one argument or variable."""
_SETTINGS_BYTES_MAX = 1 << 20
_CUT = " [the rest is cut off]"
_STARTED_AGAIN = "You have already worked on this task, and the files in this folder have that work."


@dataclass(frozen=True, slots=True)
class ProcessLauncher:
    """Starts the program of one adapter, with transcripts in the folder ``logs``.

    A run is stopped after ``seconds``, or after ``silence`` seconds without output. ``show`` receives the agent's name
    and each line about what it does. ``checkout`` is the user's, from which the agent's permissions come.
    """

    adapter: Adapter
    logs: Path
    clock: Clock
    seconds: float = field(default=3_600.0, kw_only=True)
    silence: float | None = field(default=None, kw_only=True)
    show: Callable[[str, str], None] | None = field(default=None, kw_only=True)
    checkout: Path | None = field(default=None, kw_only=True)
    allows_commands: bool = field(default=False, kw_only=True)
    budget: RunBudget | None = field(default=None, kw_only=True)
    resuming: dict[str, Adapter] = field(default_factory=dict, init=False, compare=False)
    """For each agent, the adapter that continues the session of its last run."""

    @property
    def name(self) -> str:
        """What its agents are called, such as ``claude``."""
        return self.adapter.name

    def shell(self, check: str, *, is_untrusted: bool) -> ShellAccess:
        """Which programs the agent can run for a task."""
        return self.adapter.shell(offered_shell(check, is_untrusted=is_untrusted, allows_commands=self.allows_commands))

    def prepare(self, job: AgentJob, workspace: Workspace) -> ProcessExecution:
        """A run that has not started yet."""
        return ProcessExecution(self, job, workspace)


class ProcessExecution:
    """One run of an agent's program.

    The program is started again if it cannot resume its session, or if it ends without taking a message that ``tell``
    has accepted. All of that shares one time limit.
    """

    def __init__(self, launcher: ProcessLauncher, job: AgentJob, workspace: Workspace) -> None:
        self._launcher, self._job, self._workspace = launcher, job, workspace
        self.transcript = files.path_of(launcher.logs, job.log_name)
        self._scrubber = scrubber_for(launcher.logs)
        self._writer: TranscriptWriter | None = None
        self._reader = launcher.adapter.reader()
        self._used, self._seconds = Usage(), 0.0
        """The usage of the earlier starts of the program, and how long those that have ended took."""
        self._request: AgentRequest | None = None
        """What the program was waiting for at the last look, in the form for the board."""
        self._requests_before = 0
        """How many requests its earlier starts have made."""
        self._last_number = 0
        self._unread: list[str] = []
        """The accepted messages without which the program has ended by itself."""
        self._denials: list[Denials] = []
        """Those of each start of the program."""

    @property
    def activity(self) -> str:
        """What the agent is doing now, in one scrubbed line."""
        return self._writer.activity if self._writer else ""

    @property
    def usage(self) -> Usage:
        """What this run has used so far."""
        return added(self._used, self._reader.usage)

    @property
    def transcript_hash(self) -> str:
        """The hash of the program's output, once the run is over."""
        return files.hash_of(self.transcript)

    def tell(self, text: str) -> bool:
        """Pass a person's message to the running program. False if it takes none, none yet, or none any more."""
        if not (isinstance(self._reader, Conversation) and self._reader.tell(text)):
            return False
        self._emit(PersonMessage(text))
        return True

    @property
    def request(self) -> AgentRequest | None:
        """What the program waits for a person to answer, if anything. It is scrubbed, and the board accepts it."""
        return self._request

    def answer(self, number: int, answer: str) -> None:
        """Pass on the answer to a request: the id of a choice, or text. One that comes too late is ignored."""
        if isinstance(self._reader, Conversation):
            words = self._reader.answer(number - self._requests_before, answer)
            if words is not None:
                self._request = None
                self._emit(Answered(words))

    async def run(self) -> Run:
        """Run the program to its end. If this is cancelled, the program and all its processes are stopped.

        Raises:
            OSError: it could not be started, or the disk is full.
            Stopped: the budget of all runs is spent.
        """
        if (budget := self._launcher.budget) is None:
            return await self._run()
        if stop := budget.stop():
            raise Stopped(stop)
        with budget.counting(self):
            return await supervise(self._launcher.clock, self._run(), budget.stop)

    async def _run(self) -> Run:
        launcher, job = self._launcher, self._job
        files.delete_oldest(launcher.logs, self._now_ms() / 1_000 - launcher.seconds)
        show = partial(launcher.show, job.agent.public_name) if launcher.show else None
        writer = TranscriptWriter(
            self.transcript,
            self._scrubber,
            launcher.clock,
            append=job.is_follow_up,
            show=show,
            workspace=self._workspace.folder,
        )
        self._writer = writer
        for name, content in job.attachments.items():
            _attach(self._workspace.folder, name, content)
        try:
            run, prompt = await self._resume(job.prompt, is_follow_up=job.is_follow_up), job.prompt
            while run.succeeded and self._unread:
                prompt += f"\n\n{_STARTED_AGAIN} {introduced(*self._unread)}\n"
                run = await self._resume(prompt, is_follow_up=True)
            if not (run.exit.succeeded or run.unanswered):
                self._emit(Note(f"The program {run.exit}."))
            return self._scrubbed(run)
        finally:
            writer.close()

    async def _resume(self, prompt: str, *, is_follow_up: bool) -> Run:
        """Start the program. A follow-up continues the agent's last session, if it can."""
        resuming = self._launcher.resuming.pop(self._job.agent.name, None)
        if resuming and is_follow_up:
            run = await self._start(resuming, prompt, append=True)
            if run.succeeded or run.unavailable or run.exit.stop is not Stop.EXITED or self._reader.usage.tokens:
                return run
            self._emit(Note("The agent could not resume its session, so it begins a new one."))
        return await self._start(self._launcher.adapter, prompt, append=is_follow_up)

    async def _start(self, adapter: Adapter, prompt: str, *, append: bool) -> Run:
        """Start the program once, and wait for its end."""
        launcher, job, workspace = self._launcher, self._job, self._workspace
        reader, file = adapter.reader(), workspace.scratch / "task.md"
        self._used, self._reader, self._requests_before = self.usage, reader, self._last_number
        output = process.OutputFile(self.transcript, self._read, append=append)
        argument = _fitting(prompt, file)
        self._denials.append(Denials())
        offered = offered_shell(job.check, is_untrusted=job.is_untrusted, allows_commands=launcher.allows_commands)
        access = await access_for(offered, launcher.checkout, workspace)
        invocation = adapter.invocation(job, workspace.scratch, argument, access)
        additions = (*notes(job, adapter.shell(offered), access.tools, workspace.replaced_settings), invocation.note)
        prompt += "".join(f"\n{each}\n" for each in additions if each)
        write_anew(file, prompt)
        self._emit(Prompt(prompt))
        command = self._command(invocation, _variables(job, argument, file))
        context = Context(job, prompt, access, workspace.scratch, launcher.clock, self._emit)
        try:
            async with talking(reader, context) as pipes:
                with _undoing(workspace.folder, invocation.insertions):
                    ended = await process.run_command(
                        command,
                        output=output,
                        seconds=launcher.seconds - self._seconds,
                        clock=launcher.clock,
                        stdin=pipes or (file if invocation.reads_stdin else None),
                        silence=launcher.silence,
                        pass_fds=() if job.agent.lock is None else (job.agent.lock,),
                        is_hopeless=lambda: reader.is_hopeless(self._now_ms()),
                        is_waiting=self._look_for_request,
                    )
        finally:
            unanswered, self._request = self._request, None
        self._seconds += ended.seconds
        self._unread = reader.unread if isinstance(reader, Conversation) and ended.stop is Stop.EXITED else []
        if isinstance(reader, EventReader) and (resuming := reader.resuming()):
            launcher.resuming[job.agent.name] = resuming
        if unanswered and ended.stop is Stop.TIMEOUT:
            self._emit(Note("Nobody answered within the time limit, so the attempt ends with this question."))
            return Run(replace(ended, seconds=self._seconds), "", True, structured=True, unanswered=unanswered)
        return reader.conclude(replace(ended, seconds=self._seconds), output.raw_tail(), self._now_ms())

    def _command(self, invocation: Invocation, variables: Mapping[str, str]) -> PreparedCommand:
        """The program in its sandbox, without the credentials that it must not have."""
        launcher = self._launcher
        account = launcher.adapter.account(launcher.checkout) or Account()
        hidden, removed = list[Path](), set(account.declined)
        if launcher.allows_commands:
            hidden += cloud_credentials.paths(account.clouds)
            removed.update(cloud_credentials.variables(account.clouds))
        command = self._workspace.command(invocation.words, writable=invocation.writable, hidden=hidden)
        inherited = {name: value for name, value in command.environment.items() if name not in removed}
        return replace(command, environment={**inherited, **invocation.variables, **variables})

    def _look_for_request(self) -> bool:
        """Bring ``request`` up to date. Returns whether there is one."""
        asked = self._reader.request if isinstance(self._reader, Conversation) else None
        if asked is None:
            self._request = None
        elif (number := self._requests_before + asked.number) != self._last_number:
            cut = self._cut
            choices = tuple(
                Choice(each.id, one_line(cut(each.label, limits.NAME_CHARS_MAX)) or each.id, each.allows)
                for each in asked.choices
            )
            text = cut(asked.text, limits.TEXT_CHARS_MAX) or "The agent asks, but wrote no question."
            self._request = AgentRequest(number, asked.kind, text, cut(asked.detail, limits.TEXT_CHARS_MAX), choices)
            self._last_number = number
            self._emit(Asked(self._request))
        return asked is not None

    def _cut(self, text: str, chars: int) -> str:
        """A request's text for the board. Nothing is left out without a mark, since a person permits what it says."""
        text = text[: 8 * limits.TEXT_CHARS_MAX].replace("\r\n", "\n").replace("\r", "\\r").replace("\x1b", "\\e")
        text, is_cut = clean(self._scrubber.scrub(text)).strip(), len(text) > chars
        return text[: chars - len(_CUT)] + _CUT if is_cut or len(text) > chars else text

    def _scrubbed(self, run: Run) -> Run:
        """The run without secrets in the texts that may reach the board."""
        scrub, unavailable = self._scrubber.scrub, run.unavailable
        return replace(
            run,
            denied=tuple(short_line(scrub(command)) for each in self._denials for command in each.commands),
            reply=scrub(run.reply),
            error=run.error and scrub(run.error),
            unavailable=unavailable and replace(unavailable, message=scrub(unavailable.message)),
        )

    def _read(self, line: str) -> None:
        for event in self._reader.read(line, self._now_ms()):
            self._emit(event)

    def _emit(self, event: Event) -> None:
        if self._denials:
            self._denials[-1].take(event)
        if self._writer:
            self._writer.write(event)

    def _now_ms(self) -> int:
        return self._launcher.clock.wall_us() // 1_000


def _variables(job: AgentJob, prompt: str, file: Path) -> dict[str, str]:
    return {
        "SWOOSH_AGENT": job.agent.public_name,
        "SWOOSH_PLAN_FILE": str(job.plan_file or ""),
        "SWOOSH_ROLE": job.role.value,
        "SWOOSH_TASK": prompt,
        "SWOOSH_TASK_FILE": str(file),
        "SWOOSH_TASK_ID": job.task,
        "SWOOSH_TASK_TITLE": _fitting(job.title, file),
    }


def _fitting(text: str, file: Path) -> str:
    """A text as an argument or a variable, which has no zero bytes and is not too long."""
    data = text.replace("\0", "").encode(errors="replace")
    if len(data) <= ARGUMENT_BYTES_MAX:
        return data.decode()
    return data[:ARGUMENT_BYTES_MAX].decode(errors="ignore") + f"\n\nThe whole text is in {file}\n"


def _attach(folder: Path, name: str, content: str) -> None:
    """Put a file into a workspace. A submission may have anything in its way, such as a link to the user's files."""
    *parents, last = Path(name).parts
    for part in parents:
        folder /= part
        if folder.is_symlink() or not folder.is_dir():
            folder.unlink(missing_ok=True)
            folder.mkdir()
    write_anew(folder / last, content)


@contextmanager
def _undoing(folder: Path, insertions: Mapping[str, str]) -> Iterator[None]:
    """Afterwards, take these texts out of those files of a workspace that do not have them now."""

    def read(name: str) -> bytes | None:
        path = Path(os.path.realpath(folder / name))
        with suppress(OSError):
            if path.is_relative_to(folder.resolve()) and path.is_file() and path.stat().st_size < _SETTINGS_BYTES_MAX:
                return path.read_bytes()
        return None

    lacking = {
        name: text.encode() for name, text in insertions.items() if (held := read(name)) and text.encode() not in held
    }
    try:
        yield
    finally:
        for name, text in lacking.items():
            if (held := read(name)) and text in held:
                (folder / name).write_bytes(held.replace(text, b"", 1))
