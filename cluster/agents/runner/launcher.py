"""Runs an agent's real program for one job: the prompt goes in, and its adapter reads what comes out."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from cluster.agents import process
from cluster.agents.adapters.base import Adapter, Invocation
from cluster.agents.adapters.events import describe
from cluster.agents.interfaces import Job, Shell, Workspace
from cluster.agents.policy.runs import Run
from cluster.agents.policy.text import clean, one_line
from cluster.agents.runner import transcript
from cluster.runtime.clock import Clock
from swoosh.state import AgentRequest, AttemptRole, Usage

SILENCE_SECONDS = 1_200.0
"""An agent prints nothing while one of its commands runs, and agents allow a command up to ten minutes."""
ARGUMENT_BYTES_MAX = 100_000
"""Linux passes at most 128 KiB in one argument or variable."""
ACTIVITY_CHARS, _SHOWN_CHARS = 200, 4_000
_SETTINGS_BYTES_MAX = 1 << 20


@dataclass(frozen=True, slots=True)
class ProcessLauncher:
    """Starts the program of one adapter, with transcripts in the folder ``logs``.

    A run is stopped after ``seconds``, or after ``silence`` seconds without output. ``show`` receives the agent's name
    and each line about what it does.
    """

    adapter: Adapter
    logs: Path
    clock: Clock
    seconds: float = field(default=3_600.0, kw_only=True)
    silence: float | None = field(default=None, kw_only=True)
    show: Callable[[str, str], None] | None = field(default=None, kw_only=True)

    @property
    def name(self) -> str:
        """What its agents are called, such as ``claude``."""
        return self.adapter.name

    def shell(self, role: AttemptRole, check: str) -> Shell:
        """Which programs the agent can run in this role."""
        return self.adapter.shell(role, check)

    def prepare(self, job: Job, workspace: Workspace) -> ProcessExecution:
        """A run that has not started yet."""
        return ProcessExecution(self, job, workspace)


class ProcessExecution:
    """One run of an agent's program."""

    def __init__(self, launcher: ProcessLauncher, job: Job, workspace: Workspace) -> None:
        self._launcher, self._job, self._workspace = launcher, job, workspace
        self._reader, self._activity = launcher.adapter.reader(), ""
        self.transcript = transcript.path_of(launcher.logs, job.log_name)

    @property
    def activity(self) -> str:
        """What the agent is doing now, in one cleaned line."""
        return one_line(clean(self._activity))[:ACTIVITY_CHARS]

    @property
    def usage(self) -> Usage:
        """What it has used so far."""
        return self._reader.usage

    @property
    def transcript_hash(self) -> str:
        """The hash of the transcript, once the run is over."""
        return transcript.hash_of(self.transcript)

    def tell(self, text: str) -> bool:
        """Pass a person's message to the running program. False if it takes none, or none any more."""
        return False

    @property
    def request(self) -> AgentRequest | None:
        """What the program waits for a person to answer, if anything."""
        return None

    def answer(self, number: int, answer: str) -> None:
        """Pass on the answer to a request."""

    async def run(self) -> Run:
        """Run the program to its end. If this is cancelled, the program and all its processes are stopped.

        Raises:
            OSError: it could not be started, or the disk is full.
        """
        launcher, job, workspace = self._launcher, self._job, self._workspace
        transcript.delete_oldest(launcher.logs, self._now_ms() / 1_000 - launcher.seconds)
        output, prompt = process.Output(self.transcript, self._read), workspace.scratch / "task.md"
        invocation = launcher.adapter.invocation(job, workspace.scratch, _fitting(job.prompt, prompt))
        _write(prompt, f"{job.prompt}\n{invocation.note}\n" if invocation.note else job.prompt)
        for name, content in job.attachments.items():
            _attach(workspace.folder, name, content)
        command = workspace.command(invocation.words, writable=invocation.writable)
        with _undoing(workspace.folder, invocation.insertions):
            ended = await process.run(
                replace(command, environment={**command.environment, **self._variables(invocation, prompt)}),
                output=output,
                seconds=launcher.seconds,
                clock=launcher.clock,
                stdin=prompt if invocation.reads_stdin else None,
                silence=launcher.silence,
                held=() if job.agent.lock is None else (job.agent.lock,),
                is_hopeless=lambda: self._reader.is_hopeless(self._now_ms()),
            )
        return self._reader.conclude(ended, output.raw_tail(), self._now_ms())

    def _variables(self, invocation: Invocation, prompt: Path) -> dict[str, str]:
        job = self._job
        return {
            **invocation.variables,
            "SWOOSH_AGENT": job.agent.public_name,
            "SWOOSH_ROLE": job.role.value,
            "SWOOSH_TASK": _fitting(job.prompt, prompt),
            "SWOOSH_TASK_FILE": str(prompt),
            "SWOOSH_TASK_ID": job.task,
            "SWOOSH_TASK_TITLE": _fitting(job.title, prompt),
        }

    def _read(self, line: str) -> None:
        show = self._launcher.show
        for event in self._reader.read(line, self._now_ms()):
            words = describe(event)
            if words and not words.isspace():
                self._activity = words[:_SHOWN_CHARS]
                if show:
                    for each in clean(self._activity).splitlines():
                        show(self._job.agent.public_name, each)

    def _now_ms(self) -> int:
        return self._launcher.clock.wall_us() // 1_000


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
    _write(folder / last, content)


def _write(path: Path, content: str) -> None:
    """Replace whatever has this name with a new file, and follow no link."""
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    path.unlink(missing_ok=True)
    with path.open("xb") as file:
        file.write(content.encode(errors="replace"))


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
