"""Finds what keeps a runner from working: its token, the base branch, its tools, its agents' login, or its disk.

A runner that stands by is checked too, so that people learn of its problems before it is needed. It has two checks:

* The quick check looks at the disk, the agents' programs, the token and the base branch. It runs every
  ``CHECK_SECONDS``, and every ``RECHECK_SECONDS`` while it fails. A rate limit is shown, but leaves the runner ready,
  since a takeover would stop its agents and meet the same limit.
* The trial run tries the sandbox, the agents, and the project's setup and check. It runs at the start, and again when
  the target branch begins to fail the check. While it fails, it is repeated every ``TRIAL_RETRY_SECONDS``.

The project's check fails a trial run only if its program is missing. Failing tests are no problem of the runner: its
merger, like any other, runs them again on the target branch after ten minutes (``recorded_checks.RETEST_SECONDS``).
"""

import asyncio
import shlex
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from cluster.agents.forges.backoff import ForgeThrottled
from cluster.agents.local.forge_use import ForgeConnector, is_set_by_forge_option
from cluster.agents.local.remote import explain_why_remote_unreadable
from cluster.agents.local.runner_lease import LEASE_SECONDS, LEAVE_TIMEOUT_SECONDS, RunnerStatus
from cluster.agents.policy.views.source import AgentActivity, LocalAgent
from cluster.agents.workspace.repository import GitRepository
from cluster.git.errors import RepositoryError
from cluster.local_cluster.connecting import open_repository_client
from cluster.local_cluster.files import get_runner_marker_path
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Board, ClientError, Policy, Unavailable
from swoosh.state import AttemptCause
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

CHECK_SECONDS = 60.0
RECHECK_SECONDS = 15.0
TRIAL_RETRY_SECONDS = 60.0
BASE_READ_SECONDS = 300.0
"""A periodic check relies on a read of the base branch that is at most this old. A merger reads it every minute."""
_GIT_THROTTLED_MESSAGE = "returned error: 429"
_CHECK_ERRORS = (RepositoryError, OSError, ValueError)


@dataclass(slots=True)
class RunnerChecker:
    """Implements ``RunnerHealth``.

    Attributes:
        require_programs: raises an error if an agent is not installed.
        try_tools: raises an error unless the sandbox and the project's setup work. It may take minutes.
        tools_work: is set once ``try_tools`` has passed.
    """

    board: Board
    forge: ForgeConnector
    repository: GitRepository
    require_programs: Callable[[], None]
    try_tools: Callable[[], Awaitable[None]]
    list_agents: Callable[[], Iterable[LocalAgent]]
    list_notices: Callable[[], Iterable[Problem]]
    clock: Clock
    say: Callable[[str], None]
    tools_work: asyncio.Event
    start_command: str
    _failed_check: Problem | None = field(default=None, init=False)
    _throttled: Problem | None = field(default=None, init=False)
    _failed_trial: Problem | None = field(default=None, init=False)
    _needs_trial: asyncio.Event = field(default_factory=asyncio.Event, init=False)
    _is_base_failing: bool = field(default=False, init=False)
    _has_just_failed: bool = field(default=False, init=False)
    _halted: dict[ProblemCode, tuple[Problem, float]] = field(default_factory=dict, init=False)
    """Holds the agents' problems, and when each was last seen. Agents keep retrying, and look well meanwhile."""

    @property
    def is_ready(self) -> bool:
        return not (self._failed_check or self._failed_trial or ProblemCode.RUNNER_LOGIN in self._halted)

    @property
    def forge_user(self) -> str | None:
        return self.forge.user

    def list_problems(self) -> list[Problem]:
        if cause := self._failed_check or self._failed_trial:
            return [cause]
        if self._throttled:
            return [*self._list_agent_problems(), self._throttled]
        now_ms = self.clock.wall_us() // 1000
        issues = [
            build_problem(self.forge.home, ProblemCode.ISSUES, each.text)
            for each in self.list_notices()
            if each.code == ProblemCode.ISSUES and not each.is_in_grace_period(now_ms)
        ]
        return [*self._list_agent_problems(), *issues[:1]]

    async def run(self) -> None:
        """Repeat the checks until this is cancelled."""
        await run_until_first_ends(self._check_periodically(), self._try_tools_when_in_doubt())

    async def check_now(self, read_within_seconds: float = 0.0) -> bool:
        """Run the quick checks. A failure counts once it has happened twice in a row."""
        problem = await self._find_problem(read_within_seconds)
        if problem and problem.code == ProblemCode.RUNNER_THROTTLED:
            self._throttled = problem
            self._has_just_failed = False
            return False
        self._throttled = None
        if problem is None or self._has_just_failed:
            if problem != self._failed_check:
                self.say(f"This runner cannot work: {problem.text}" if problem else "This runner can work again.")
            self._failed_check = problem
        self._has_just_failed = problem is not None
        return problem is None

    async def _check_periodically(self) -> None:
        while True:
            with suppress(Unavailable):
                await self.check_now(BASE_READ_SECONDS)
            await self.clock.sleep(RECHECK_SECONDS if self._has_just_failed or self._throttled else CHECK_SECONDS)

    async def _try_tools_when_in_doubt(self) -> None:
        if not self.tools_work.is_set():
            self._needs_trial.set()
        while await self._needs_trial.wait():
            try:
                await self.try_tools()
            except Unavailable:
                await self.clock.sleep(RECHECK_SECONDS)
            except _CHECK_ERRORS as error:
                self.say(f"This runner cannot work: {error}")
                self._failed_trial = build_problem(self.forge.home, ProblemCode.RUNNER_TOOLS, str(error))
                await self.clock.sleep(TRIAL_RETRY_SECONDS)
            else:
                self._failed_trial = None
                self._needs_trial.clear()
                self.tools_work.set()

    async def _find_problem(self, read_within_seconds: float) -> Problem | None:
        home = self.forge.home
        seen = await self.board.excerpt()
        if seen.queue.target_failure and not self._is_base_failing:  # perhaps only because a tool has gone
            self._needs_trial.set()
        rules = seen.board.rules
        self._is_base_failing = bool(seen.queue.target_failure)
        if shortage := self.repository.shortage():
            return build_problem(home, ProblemCode.RUNNER_DISK, shortage)
        try:
            self.require_programs()
        except ValueError as error:
            return build_problem(home, ProblemCode.RUNNER_TOOLS, str(error))
        try:
            if is_set_by_forge_option(rules.delivery or None):
                await self.forge.recheck_forge_access(rules.base, read_within_seconds)
            elif why := await explain_why_remote_unreadable(home, self.clock):
                return _build_remote_problem(home, why)
        except ForgeThrottled as error:
            return Problem(ProblemCode.RUNNER_THROTTLED, str(error))
        except _CHECK_ERRORS as error:
            return _build_remote_problem(home, str(error))
        return None

    def _list_agent_problems(self) -> list[Problem]:
        now = self.clock.monotonic()
        agents = list(self.list_agents())
        if not agents and ProblemCode.RUNNER_LOGIN in self._halted:  # it stands by now, so no agent tries again
            text = "the agent was not logged in. Log in there with its own program, and start the runner again"
            return [Problem(ProblemCode.RUNNER_LOGIN, text, command=self.start_command)]
        for agent in (each for each in agents if each.is_halted):
            if agent.cause is AttemptCause.LOGIN:
                code = ProblemCode.RUNNER_LOGIN
                text = f"the agent is not logged in. Log in there with its own program. Its error: {agent.detail}"
            elif agent.activity is AgentActivity.STOPPED or agent.cause is AttemptCause.MACHINE:
                code = ProblemCode.RUNNER_AGENTS
                text = f"agents cannot work: {agent.detail}"
            else:
                continue
            first = self._halted[code][0] if code in self._halted else build_problem(self.forge.home, code, text)
            self._halted[code] = first, now
        self._halted = {code: each for code, each in self._halted.items() if now - each[1] < CHECK_SECONDS}
        return [problem for problem, _ in self._halted.values()]


def _build_remote_problem(home: RepositoryHome, text: str) -> Problem:
    if _GIT_THROTTLED_MESSAGE in text:
        return Problem(ProblemCode.RUNNER_THROTTLED, text)
    return build_problem(home, ProblemCode.RUNNER_FORGE, text)


def build_problem(home: RepositoryHome, code: ProblemCode, text: str) -> Problem:
    """Describe a problem, with the command that frees space or finds out more, in any folder of the runner."""
    command = "clean" if code is ProblemCode.RUNNER_DISK else "doctor"
    return Problem(code, text, command=shlex.join(("swoosh", command, str(home.top))))


async def report_failure_if_runner(repository: Path, error: str) -> None:
    """Tell the cluster, if it responds, why this machine's runner has ended or could not start."""
    with suppress(ClientError, *_CHECK_ERRORS):
        home = await find_repository_home(repository)
        if not exists(get_runner_marker_path(home)) or home.is_swoosh_up_running:
            return
        policy = Policy(budget=LEAVE_TIMEOUT_SECONDS)
        async with open_repository_client(home, home.load_signing_key(), policy) as client:
            board = Board(client, home.read_membership().project)
            runners = (await board.excerpt()).queue.runners
            own = runners.machines.get(client.principal) if runners else None
            problem = build_problem(home, ProblemCode.RUNNER_ENDED, f"`swoosh up` has ended: {error}")
            command = own.start_command if own else ""
            await RunnerStatus(command, ready=False, problems=(problem,)).report(board, LEASE_SECONDS)
