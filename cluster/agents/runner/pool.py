"""The life of an agent: it looks for something to do, does it, and looks again. work.py and review.py say what it does.

The agents of one process form a crew. They share the news from the board, so that waiting costs next to nothing.

A command that fails may say something about the task, or about itself: a usage limit, a missing login. The second kind
costs no task a try. The agent waits, longer each time. A crew whose command fails with one task after the other stops.
"""

from __future__ import annotations

import asyncio
import os
import signal
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, TypeVar

from cluster.agents import process as program
from cluster.agents.git.branches import Away, Branches
from cluster.agents.git.command import GitError, signing_as
from cluster.agents.home import Home
from cluster.agents.names import Name
from cluster.agents.policy.text import LINES
from cluster.agents.process import Output
from cluster.agents.runner import prompts as orders
from cluster.agents.runner.prompts import Answer
from cluster.agents.steps import with_text
from cluster.runtime.backoff import Backoff
from cluster.runtime.clock import Clock, done_by
from cluster.runtime.randomness import Entropy
from swoosh.client import Accepted, Board, Client, Outcome, Refused, Rejected, Unavailable, Unknown
from swoosh.client.tasks import QUIET, Seen
from swoosh.outcome import Code

IDLE_SECONDS, PAUSE_SECONDS = 60.0, 0.05
RENEW_SECONDS = 20.0
"""How often an agent that has a task is heard from, also during a pause: the end of that leaves it 60 seconds to renew
its claim."""
FAILURES_MAX = 3
STOP_SECONDS = 5.0
ARGUMENT_BYTES_MAX = 100_000
"""Linux passes at most 128 KiB in one argument or variable."""
AT_ONCE_SECONDS = 10.0
"""A command that fails sooner has hardly begun."""
UNABLE_SECONDS, UNABLE_SECONDS_MAX = 10.0, 1_800.0
LOG_BYTES_KEPT, _BLOCK_BYTES = 1 << 30, 4 << 10

T = TypeVar("T")


class Unable(Exception):
    """The agent cannot work now, whatever the task; the text has the last words of its command."""


class Ended(NamedTuple):
    """How a command ended: its exit code, its answer in words, and whether it failed at once and without any."""

    code: int
    answer: Answer | None
    at_once: bool


class Orders(NamedTuple):
    """How the agents of a crew work, as their user wants it."""

    command: Sequence[str]
    seconds: float
    """After which a command is stopped."""
    lease: float
    """Seconds for which a task stays with an agent that is not heard from."""
    once: bool = False
    until_done: bool = False

    @property
    def pause(self) -> float:
        """The longest time between two renewals of a claim."""
        return min(RENEW_SECONDS, self.lease / 3)


class Crew:
    """What the agents of one process share."""

    def __init__(
        self, orders: Orders, size: int, home: Home, branches: Branches, clock: Clock, entropy: Entropy
    ) -> None:
        self.orders, self.home, self.branches, self.clock, self.entropy = orders, home, branches, clock, entropy
        self.news: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Done when the board has changed; then there is a new one."""
        self.failures, self._failures_max = 0, FAILURES_MAX + size - 1
        """How many tasks in a row have failed."""

    async def listen(self, client: Client, project: str) -> None:
        """Hear of changes, until this is cancelled."""
        async for event in client.watch(project):
            if event.transition not in QUIET:
                told, self.news = self.news, asyncio.get_running_loop().create_future()
                told.set_result(None)

    @property
    def only_fails(self) -> bool:
        """Whether the command has failed so often in a row that the reason is hardly the tasks."""
        return self.failures >= self._failures_max


class Agent(ABC):
    """One agent. ``say`` tells its user what happens; if ``verbose``, also what its command prints."""

    role: str

    def __init__(
        self,
        name: Name,
        client: Client,
        project: str,
        crew: Crew,
        say: Callable[[str], None],
        *,
        verbose: bool = False,
    ) -> None:
        self.name, self.crew = name.shown or name.text, crew
        self.branches = Branches(crew.branches.repository, crew.branches.remote, self.ask)
        """As those of the crew, but for a remote that is away it waits."""
        self.principal, self.board = client.principal, Board(client, project)
        self.failed: dict[str, float] = {}
        """{task: when this agent last failed with it}"""
        self._name, self._say, self._said, self._verbose = name, say, "", verbose
        self._unable = Backoff(UNABLE_SECONDS, UNABLE_SECONDS_MAX)

    @abstractmethod
    def wanted(self, seen: Seen) -> list[str]:
        """The tasks that this agent could take now, the best first."""

    @abstractmethod
    async def take(self, task: str, seen: Seen) -> bool | None:
        """Take a task and see it through. Returns whether that went well; None if somebody else has it.

        Raises:
            Unable: the agent cannot work now.
        """

    async def run(self) -> bool:
        """Take one task after the other. Returns whether all went well, if it ends by itself."""
        try:
            return await self._run()
        except (GitError, OSError, Rejected) as error:
            self.say(f"stops: {error}")
            return False

    async def _run(self) -> bool:
        clock, how = self.crew.clock, self.crew.orders
        turn, missed = self._name.place, 0
        while not self.crew.only_fails:
            news, seen = self.crew.news, await self.read()
            tasks = self.wanted(seen)
            if not tasks and how.until_done and _is_over(seen):
                return True
            task = tasks[turn % len(tasks)] if tasks else ""
            try:
                went_well = await self.take(task, seen) if task else None
            except Unable as error:
                pause = self._unable.failed()
                self.say(f"cannot work{'' if how.once else f' and tries again in {pause:g} s'}: {error}")
                if how.once:
                    return False
                await clock.sleep(pause)
                continue
            if went_well is not None:
                self._unable.succeeded()
                self.crew.failures = 0 if went_well else self.crew.failures + 1
                if not went_well:
                    self.failed[task] = clock.monotonic()
                if how.once:
                    return went_well
                turn, missed = 0, 0
            elif task:  # many may want the same one: each tries another, at another time
                missed += 1
                turn = int(self.crew.entropy.random() * len(tasks))
                pause = self.crew.entropy.random() * min(PAUSE_SECONDS * 2 ** min(missed, 20), IDLE_SECONDS)
                await done_by(clock, clock.monotonic() + pause, news)
            else:
                turn, missed = self._name.place, 0
                await done_by(clock, clock.monotonic() + IDLE_SECONDS, news)
        self.say("stops, because one task after the other failed; mend the command, or see `swoosh tasks`")
        return False

    def say(self, text: str) -> None:
        """Tell the user, but nothing twice in a row."""
        if text != self._said:
            self._say(f"{self.name} {text}")
        self._said = text

    async def ask(self, call: Callable[[], Awaitable[T]]) -> T:
        """The final answer of the cluster or of the remote, however long it is away.

        A step whose outcome is unknown is taken again. So a refusal may be about the repetition: the board knows.

        Raises:
            Rejected: the project has ended.
        """
        pauses = Backoff(1.0, self.crew.orders.pause)
        while True:
            try:
                answer = await call()
                if isinstance(answer, Refused) and answer.code == Code.TERMINATED:
                    raise Rejected(answer.code, answer.reasons)
                if not isinstance(answer, Unknown | Refused) or _is_final(answer):
                    return answer
                why = f"the cluster: {answer.reason if isinstance(answer, Unknown) else answer}"
            except Unavailable as error:
                why = f"the cluster: {error}"
            except Away as error:
                why = f"the remote: {error}"
            self.say(f"waits for {why}")
            await self.crew.clock.sleep(pauses.failed())

    async def show(self, step: Callable[[str], Awaitable[Outcome]], text: str) -> Outcome:
        """As ``ask``, for a step that puts on the board what the command has printed."""
        return await with_text(lambda each: self.ask(lambda: step(each)), text)

    async def read(self) -> Seen:
        """The board."""
        return await self.ask(self.board.read)

    async def soon(self, call: Callable[[], Awaitable[Outcome]]) -> bool:
        """Whether a step is accepted within seconds, for when there is no time to wait for the cluster."""
        asked = asyncio.ensure_future(call())
        clock = self.crew.clock
        try:
            in_time = await done_by(clock, clock.monotonic() + STOP_SECONDS, asked)
            return in_time and isinstance(asked.result(), Accepted)
        except Unavailable:
            return False
        finally:
            asked.cancel()

    @property
    def folder(self) -> Path:
        """The folder for its worktrees."""
        return self.crew.home.worktrees / "agents" / self._name.text

    def output(self, name: str) -> Output:
        """A new file for what the command prints. If there is too much, the oldest go that nobody can still use. Others
        may clear them away at the same time."""
        folder, size, found = self.crew.home.folder / "logs", 0, list[tuple[float, int, Path]]()
        for path in folder.glob("*.log"):
            with suppress(FileNotFoundError):
                about = path.stat()
                found.append((about.st_mtime, max(about.st_size, _BLOCK_BYTES), path))
        for changed, its_size, path in sorted(found, reverse=True):
            size += its_size
            if size > LOG_BYTES_KEPT and changed < self.crew.clock.wall_us() / 1e6 - self.crew.orders.seconds:
                path.unlink(missing_ok=True)
        return Output(
            folder / f"{name}.log", (lambda line: self._say(f"{self.name} | {line}")) if self._verbose else None
        )

    async def command(self, text: str, task: str, title: str, folder: Path, output: Output) -> Ended:
        """Run the command in ``folder``.

        Raises:
            Failed: it took too long.
        """
        how, file, began = self.crew.orders, self.folder / "task.md", self.crew.clock.monotonic()
        file.write_text(text)
        told = _fitting(text, file)
        variables = {
            **signing_as(self.name),
            "SWOOSH_AGENT": self.name,
            "SWOOSH_ROLE": self.role,
            "SWOOSH_TASK": told,
            "SWOOSH_TASK_ID": task,
            "SWOOSH_TASK_TITLE": title,
            "SWOOSH_TASK_FILE": str(file),
        }
        code = await program.run(
            [told if word == "{}" else word for word in how.command],
            folder,
            text=Path(os.devnull) if "{}" in how.command else file,
            variables=variables,
            output=output,
            seconds=how.seconds,
            clock=self.crew.clock,
            held=(self._name.lock,),
        )
        answer, took = orders.answer(output.tail), self.crew.clock.monotonic() - began
        return Ended(code, answer, at_once=code > 0 and answer is None and took < AT_ONCE_SECONDS)


def reason(code: int, output: Output) -> str:
    """Why a command failed, in its own last words if it has any."""
    if code < 0:
        name = next((each.name for each in signal.Signals if each == -code), f"signal {-code}")
        return f"it was ended by {name}; {output.ending}"
    return output.last(LINES) or f"it ended with exit code {code} and printed nothing"


def _is_over(seen: Seen) -> bool:
    """Whether agents can do nothing more: what is open, if anything, waits for a task that is stuck."""
    return not seen.ready and not seen.in_state("CLAIMED", "DONE", "ACCEPTED")


def _is_final(answer: Outcome) -> bool:
    """Whether this is a refusal that holds until somebody changes the request or the board. A quarantine ends."""
    if not isinstance(answer, Refused) or (answer.code == Code.QUARANTINED and not answer.findings):
        return False
    return not answer.retryable or answer.code == Code.GUARD_REJECTED


def refused_by(guard: str, outcome: Outcome) -> bool:
    """Whether this guard has refused a step. Other refusals say nothing about who has a task."""
    return isinstance(outcome, Refused) and outcome.failing_guard == guard


def _fitting(text: str, file: Path) -> str:
    """A text as an argument, which has no zero bytes and is not too long."""
    data = text.replace("\0", "").encode()
    if len(data) <= ARGUMENT_BYTES_MAX:
        return data.decode()
    return data[:ARGUMENT_BYTES_MAX].decode(errors="ignore") + f"\n\nThe whole text is in {file}\n"
