"""Runs an agent's real program for one job: it passes in the prompt, and the adapter parses the output."""

import os
import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from cluster.agents import process
from cluster.agents.adapters.base import AgentAdapter, AgentInvocation, BillingAccount
from cluster.agents.adapters.conversation import (
    Conversation,
    ConversationContext,
    format_person_messages,
    open_conversation,
)
from cluster.agents.adapters.events import AgentEvent, AnswerEvent, NoteEvent, PersonMessage, PromptEvent, RequestEvent
from cluster.agents.adapters.plain import PlainCommandAdapter
from cluster.agents.adapters.structured import AgentEventReader, add_usages, replace_with_new_file
from cluster.agents.adapters.tool_calls import ToolCallCollector
from cluster.agents.interfaces import DISCUSSION_FOLDER, AgentJob, PreparedCommand, ShellAccess, Workspace
from cluster.agents.policy.runs import ClosedNetwork, CommandEndCause, FinishedAgentRun
from cluster.agents.policy.status.budget_coverage import explain_ineffective_project_budget
from cluster.agents.transcripts import files
from cluster.agents.transcripts.scrubbing import build_transcript_scrubber
from cluster.agents.transcripts.writer import TranscriptWriter
from cluster.agents.workers.access import (
    build_agent_access,
    choose_granted_shell_access,
    format_access_prompt_paragraphs,
)
from cluster.agents.workers.application_prompt import format_database_paragraphs, format_port_paragraph
from cluster.agents.workers.run_budget import RunBudget
from cluster.agents.workers.supervisor import WorkStopped, await_unless_stopped
from cluster.agents.workspace.agent_runs import AgentRunLock
from cluster.agents.workspace.folders import grant_owner_access
from cluster.agents.workspace.sandbox.agent_state import share_logins
from cluster.agents.workspace.sandbox.clouds import add_cloud_logins
from cluster.common.text import sanitize_text, to_one_line, to_short_line
from cluster.runtime.clock import Clock
from cluster.runtime.paths import is_dir, is_file, is_symlink
from swoosh import limits
from swoosh.state import AgentInputRequest, Choice, TaskRules, Usage

SILENCE_TIMEOUT_SECONDS = 1_200.0
"""An agent's program may be stopped after it has printed nothing for this many seconds.

An agent prints nothing while one of its commands runs, and agents allow a command up to ten minutes.
"""
ARGUMENT_BYTES_MAX = 100_000
"""A prompt is cut to this many bytes when it is passed as an argument or environment variable, because Linux allows
at most 128 KiB in each.
"""
_SETTINGS_FILE_BYTES_MAX = 1 << 20
_PROXY_VARIABLES = ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy")
_TRUNCATION_MARK = " [the rest is cut off]"
_RESTART_NOTE = "You have already worked on this task, and the files in this folder have that work."


@dataclass(frozen=True, slots=True)
class AgentProcessLauncher:
    """Starts the agent program that ``adapter`` describes, and keeps its transcripts in the folder ``logs``.

    A run is stopped after ``seconds``, or after ``silence`` seconds without output. ``show`` receives the agent's name
    and each line about what the agent does. ``checkout`` is the user's checkout, from which the agent's permissions
    come.
    """

    adapter: AgentAdapter
    logs: Path
    clock: Clock
    seconds: float = field(default=3_600.0, kw_only=True)
    silence: float | None = field(default=None, kw_only=True)
    show: Callable[[str, str], None] | None = field(default=None, kw_only=True)
    checkout: Path | None = field(default=None, kw_only=True)
    allows_commands: bool = field(default=False, kw_only=True)
    budget: RunBudget | None = field(default=None, kw_only=True)
    resuming: dict[str, AgentAdapter] = field(default_factory=dict, init=False, compare=False)
    """Maps each agent to the adapter that continues the session of its last run."""

    @property
    def name(self) -> str:
        """This is the name of the agent program, such as ``claude``, after which its agents are named."""
        return self.adapter.name

    @property
    def can_verify(self) -> bool:
        """Return whether the agent can verify a council's brief. A plain command must opt in with a label."""
        return not isinstance(self.adapter, PlainCommandAdapter)

    def explain_ineffective_budget(self, rules: TaskRules) -> str | None:
        """Say why one of the project's budgets cannot limit the agent. A command such as a linter needs no limit."""
        if not isinstance(self.adapter, PlainCommandAdapter):
            return explain_ineffective_project_budget(self.name, rules)
        if self.adapter.answers_with_text:
            return explain_ineffective_project_budget(self.name, rules, is_plain_command=True)
        return None

    def resolve_shell_access(self, check: str, *, is_untrusted: bool) -> ShellAccess:
        """Return the level of shell access that the agent gets for a task.

        It determines which programs the agent can run.
        """
        return self.adapter.resolve_shell_access(
            choose_granted_shell_access(check, is_untrusted=is_untrusted, allows_commands=self.allows_commands)
        )

    def prepare_agent_run(self, job: AgentJob, workspace: Workspace) -> AgentProcessExecution:
        """Create an execution for the job, without starting it."""
        return AgentProcessExecution(self, job, workspace)


class AgentProcessExecution:
    """Manages one run of an agent's program.

    The program is restarted if it cannot resume its session, or if it exits without reading a person's message that was
    already passed to it. All starts of the program share one time limit.
    """

    def __init__(self, launcher: AgentProcessLauncher, job: AgentJob, workspace: Workspace) -> None:
        self._launcher = launcher
        self._job = job
        self._workspace = workspace
        self.transcript = files.get_raw_output_path(launcher.logs, job.log_name)
        self._scrubber = build_transcript_scrubber(launcher.logs, workspace.application.secrets)
        self._lock = AgentRunLock(launcher.logs.parent, launcher.clock)
        self._writer: TranscriptWriter | None = None
        self._reader = launcher.adapter.create_output_reader()
        self._used, self._seconds = Usage(), 0.0
        """The usage of the earlier starts of the program, and how long those that have ended took."""
        self._request: AgentInputRequest | None = None
        """What the program was waiting for at the last look, in the form for the board."""
        self._requests_before = 0
        """How many requests its earlier starts have made."""
        self._last_number = 0
        self._unread: list[str] = []
        """The accepted messages without which the program has ended by itself."""
        self._tool_calls: list[ToolCallCollector] = []
        """Those of each start of the program."""
        self._closed_network_advice: str | None = None

    @property
    def activity(self) -> str:
        """Return what the agent is doing now, as one line without secrets."""
        if self._writer:
            return self._writer.activity
        return "waits until a failed check has been repeated without agents" if self._lock.are_runs_held_back else ""

    @property
    def usage(self) -> Usage:
        """Return this run's usage so far."""
        return add_usages(self._used, self._reader.usage)

    @property
    def transcript_hash(self) -> str:
        """Return the hash of the program's output, once the run is over."""
        return files.hash_raw_output(self.transcript)

    def send_person_message(self, text: str) -> bool:
        """Pass a person's message to the running program. Return False if it does not accept messages at this time."""
        if not (isinstance(self._reader, Conversation) and self._reader.send_message(text)):
            return False
        self._record_event(PersonMessage(text))
        return True

    @property
    def request(self) -> AgentInputRequest | None:
        """This is the request for which the agent's program awaits a person's answer, or None.

        Its text has no secrets, and fits the board's limits.
        """
        return self._request

    def answer(self, number: int, answer: str) -> None:
        """Pass a person's ``answer`` to request ``number`` on to the agent's program.

        The answer is the id of a choice, or free text.

        Ignore the answer if the program no longer waits for it.
        """
        if isinstance(self._reader, Conversation):
            words = self._reader.answer_request(number - self._requests_before, answer)
            if words is not None:
                self._request = None
                self._record_event(AnswerEvent(words))

    async def run(self) -> FinishedAgentRun:
        """Run the agent's program to its end. If this call is cancelled, the program and all its processes are stopped.

        Raises:
            OSError: The program could not be started, or the disk is full.
            WorkStopped: The ``--run-budget`` of this process is spent.
        """
        if (budget := self._launcher.budget) is None:
            return await self._run_when_allowed()
        if stop := budget.find_reason_to_stop_runs():
            raise WorkStopped(stop)
        with budget.track_execution_usage(self):
            return await await_unless_stopped(
                self._launcher.clock, self._run_when_allowed(), budget.find_reason_to_stop_runs
            )

    async def _run_when_allowed(self) -> FinishedAgentRun:
        async with self._lock.hold_for_run():
            return await self._run_with_transcript()

    async def _run_with_transcript(self) -> FinishedAgentRun:
        launcher = self._launcher
        job = self._job
        files.delete_oldest_transcripts(launcher.logs, self._now_ms() / 1_000 - launcher.seconds)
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
            _write_attachment(self._workspace.folder, name, content)
        _replace_folder(self._workspace.scratch_folder / DISCUSSION_FOLDER, job.discussion_files)
        try:
            run = await self._start_or_resume_session(job.prompt, is_follow_up=job.is_follow_up)
            prompt = job.prompt
            while run.succeeded and self._unread:
                prompt += f"\n\n{_RESTART_NOTE} {format_person_messages(*self._unread)}\n"
                run = await self._start_or_resume_session(prompt, is_follow_up=True)
            if not (run.exit.succeeded or run.unanswered):
                self._record_event(NoteEvent(f"The program {run.exit}."))
            if advice := self._closed_network_advice:
                was_in_the_way = any(each.has_hit_closed_network for each in self._tool_calls)
                run = replace(run, closed_network=ClosedNetwork(advice, was_in_the_way))
            return self._redact_run_secrets(run)
        finally:
            writer.close()
            # Attachments are no part of the work. Those in folders stay, since a folder may be a link by now.
            for name in job.attachments:
                if "/" not in name:
                    self._workspace.unlink(name)

    async def _start_or_resume_session(self, prompt: str, *, is_follow_up: bool) -> FinishedAgentRun:
        """Run the agent's program with ``prompt``, and return the result.

        If ``is_follow_up`` is set, resume the agent's last session if possible, and otherwise start a new session.
        """
        resuming = self._launcher.resuming.pop(self._job.agent.name, None)
        if resuming and is_follow_up:
            run = await self._run_program_once(resuming, prompt, append=True)
            if (
                run.succeeded
                or run.unavailable
                or run.exit.stop is not CommandEndCause.EXITED
                or self._reader.usage.tokens
            ):
                return run
            self._record_event(NoteEvent("The agent could not resume its session, so it begins a new one."))
        return await self._run_program_once(self._launcher.adapter, prompt, append=is_follow_up)

    async def _run_program_once(self, adapter: AgentAdapter, prompt: str, *, append: bool) -> FinishedAgentRun:
        """Start the program once, and wait for it to exit."""
        launcher = self._launcher
        job = self._job
        workspace = self._workspace
        reader = adapter.create_output_reader()
        file = workspace.scratch_folder / "task.md"
        self._used = self.usage
        self._reader = reader
        self._requests_before = self._last_number
        output = process.CommandOutputFile(self.transcript, self._handle_output_line, append=append)
        offered = choose_granted_shell_access(
            job.check, is_untrusted=job.is_untrusted, allows_commands=launcher.allows_commands
        )
        shell = adapter.resolve_shell_access(offered)
        application = workspace.application
        about = (
            *(() if job.plan_file else format_port_paragraph(application, shell)),
            *format_database_paragraphs(application),
        )
        prompt += "".join(f"\n{each}\n" for each in about)
        argument = _make_safe_for_command_argument(prompt, file)
        access = await build_agent_access(offered, launcher.checkout, workspace, job)
        invocation = adapter.build_invocation(job, workspace.scratch_folder, argument, access)
        self._closed_network_advice = invocation.closed_network_advice
        self._tool_calls.append(ToolCallCollector(has_closed_network=bool(self._closed_network_advice)))
        additions = (
            *format_access_prompt_paragraphs(job, shell, access.tools, workspace.replaced_settings),
            invocation.note,
        )
        prompt += "".join(f"\n{each}\n" for each in additions if each)
        replace_with_new_file(file, prompt)
        self._record_event(PromptEvent(prompt))
        command = self._build_sandboxed_command(invocation, _build_job_variables(job, argument, file))
        context = ConversationContext(job, prompt, access, workspace.scratch_folder, launcher.clock, self._record_event)
        try:
            async with share_logins(command.logins, launcher.clock), open_conversation(reader, context) as pipes:
                with _remove_inserted_texts_on_exit(workspace.folder, invocation.insertions):
                    ended = await process.run_command(
                        command,
                        output=output,
                        seconds=launcher.seconds - self._seconds,
                        clock=launcher.clock,
                        stdin=pipes or (file if invocation.reads_stdin else None),
                        silence=launcher.silence,
                        pass_fds=() if job.agent.lock is None else (job.agent.lock,),
                        is_hopeless=lambda: reader.should_stop(self._now_ms()),
                        is_waiting=self._poll_pending_request,
                    )
        finally:
            unanswered = self._request
            self._request = None
        self._seconds += ended.seconds
        self._unread = (
            reader.unread_messages if isinstance(reader, Conversation) and ended.stop is CommandEndCause.EXITED else []
        )
        if isinstance(reader, AgentEventReader) and (resuming := reader.create_resuming_adapter()):
            launcher.resuming[job.agent.name] = resuming
        if unanswered and ended.stop is CommandEndCause.TIMEOUT:
            self._record_event(
                NoteEvent("Nobody answered within the time limit, so the attempt ends with this question.")
            )
            return FinishedAgentRun(
                replace(ended, seconds=self._seconds), "", True, structured=True, unanswered=unanswered
            )
        return reader.build_result(replace(ended, seconds=self._seconds), output.read_raw_tail(), self._now_ms())

    def _build_sandboxed_command(self, invocation: AgentInvocation, variables: Mapping[str, str]) -> PreparedCommand:
        """Build the command that runs the agent's program in its sandbox, with what it needs to reach its model."""
        launcher = self._launcher
        account = launcher.adapter.detect_account(launcher.checkout) or BillingAccount()
        grant = replace(
            invocation.grant,
            variables=(*invocation.grant.variables, *account.variables, *_PROXY_VARIABLES),
            readable=(*invocation.grant.readable, *account.files),
        )
        command = self._workspace.command(invocation.words, grant=add_cloud_logins(grant, account.clouds))
        inherited = {name: value for name, value in command.environment.items() if name not in account.declined}
        # Events must be parsed as they are. The scrubber knows the secrets.
        return replace(command, environment={**inherited, **invocation.variables, **variables}, secrets=())

    def _poll_pending_request(self) -> bool:
        """Update the pending request from the conversation with the agent's program.

        Return whether the program now waits for a person's answer.
        """
        asked = self._reader.pending_request if isinstance(self._reader, Conversation) else None
        if asked is None:
            self._request = None
        elif (number := self._requests_before + asked.number) != self._last_number:
            cut = self._sanitize_request_text
            choices = tuple(
                Choice(each.id, to_one_line(cut(each.label, limits.NAME_CHARS_MAX)) or each.id, each.allows)
                for each in asked.choices
            )
            text = cut(asked.text, limits.TEXT_CHARS_MAX) or "The agent asks, but wrote no question."
            self._request = AgentInputRequest(
                number, asked.kind, text, cut(asked.detail, limits.TEXT_CHARS_MAX), choices
            )
            self._last_number = number
            self._record_event(RequestEvent(self._request))
        return asked is not None

    def _sanitize_request_text(self, text: str, chars: int) -> str:
        """Remove secrets from the ``text`` of an agent's request, and truncate it to ``chars`` characters for the
        board.

        Mark any omission, since a person grants permission based on this text.
        """
        text = text[: 8 * limits.TEXT_CHARS_MAX].replace("\r\n", "\n").replace("\r", "\\r").replace("\x1b", "\\e")
        text, is_cut = sanitize_text(self._scrubber.redact_secrets(text)).strip(), len(text) > chars
        return text[: chars - len(_TRUNCATION_MARK)] + _TRUNCATION_MARK if is_cut or len(text) > chars else text

    def _redact_run_secrets(self, run: FinishedAgentRun) -> FinishedAgentRun:
        """Remove secrets from those texts of the run that may reach the board."""
        scrub = self._scrubber.redact_secrets
        unavailable = run.unavailable
        return replace(
            run,
            denied=tuple(
                to_short_line(scrub(command)) for each in self._tool_calls for command in each.denied_commands
            ),
            denied_tools=tuple(to_short_line(scrub(call)) for each in self._tool_calls for call in each.denied_tools),
            tool_uses=tuple(use for each in self._tool_calls for use in each.list_tool_uses()),
            reply=scrub(run.reply),
            error=run.error and scrub(run.error),
            unavailable=unavailable and replace(unavailable, message=scrub(unavailable.message)),
        )

    def _handle_output_line(self, line: str) -> None:
        for event in self._reader.parse_line(line, self._now_ms()):
            self._record_event(event)

    def _record_event(self, event: AgentEvent) -> None:
        if self._tool_calls:
            self._tool_calls[-1].record_event(event)
        if self._writer:
            self._writer.write(event)

    def _now_ms(self) -> int:
        return self._launcher.clock.wall_us() // 1_000


def _build_job_variables(job: AgentJob, prompt: str, file: Path) -> dict[str, str]:
    return {
        "SWOOSH_AGENT": job.agent.public_name,
        "SWOOSH_PLAN_FILE": str(job.plan_file or ""),
        "SWOOSH_ROLE": job.role.value,
        "SWOOSH_TASK": prompt,
        "SWOOSH_TASK_FILE": str(file),
        "SWOOSH_TASK_ID": job.task,
        "SWOOSH_TASK_TITLE": _make_safe_for_command_argument(job.title, file),
        "SWOOSH_VERIFICATION_FILE": str(job.verification_file or ""),
    }


def _make_safe_for_command_argument(text: str, file: Path) -> str:
    """Make a text usable as an argument or an environment variable: remove zero bytes, and truncate it if it is too
    long.
    """
    data = text.replace("\0", "").encode(errors="replace")
    if len(data) <= ARGUMENT_BYTES_MAX:
        return data.decode()
    return data[:ARGUMENT_BYTES_MAX].decode(errors="ignore") + f"\n\nThe whole text is in {file}\n"


def _write_attachment(folder: Path, name: str, content: str) -> None:
    """Write the file ``name`` with ``content`` into the workspace ``folder``.

    Replace anything that the reviewed submission has put at that path, such as a link to the user's files.
    """
    *parents, last = Path(name).parts
    for part in parents:
        folder /= part
        if is_symlink(folder) or not is_dir(folder):
            folder.unlink(missing_ok=True)
            folder.mkdir()
    replace_with_new_file(folder / last, content)


def _replace_folder(folder: Path, contents: Mapping[str, bytes]) -> None:
    """Give ``folder`` only these files. An earlier run may have changed it, or replaced it with a link."""
    if is_dir(folder) and not is_symlink(folder):
        grant_owner_access(folder)
        shutil.rmtree(folder)
    folder.unlink(missing_ok=True)
    for name, content in contents.items():
        folder.mkdir(exist_ok=True)
        with (folder / name).open("xb") as file:
            file.write(content)


@contextmanager
def _remove_inserted_texts_on_exit(folder: Path, insertions: Mapping[str, str]) -> Iterator[None]:
    """Remove texts that the agent's program inserts into files of the workspace ``folder``, once the ``with`` block
    ends.

    ``insertions`` maps each file name to its text. A file that already contained the text before the block is left
    alone.
    """

    def read(name: str) -> bytes | None:
        path = Path(os.path.realpath(folder / name))
        with suppress(OSError):
            if (
                path.is_relative_to(folder.resolve())
                and is_file(path)
                and path.stat().st_size < _SETTINGS_FILE_BYTES_MAX
            ):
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
