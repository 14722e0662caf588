"""Holds what the stages of one run of `swoosh up` share: its preparation, its components and its end."""

import asyncio
import traceback
from dataclasses import dataclass, field

from cluster.agents.interfaces import SandboxMode
from cluster.agents.local.brief_sync import BriefSync
from cluster.agents.local.databases import find_database_problem
from cluster.agents.local.forge_use import ForgeConnector
from cluster.agents.local.monitor import RunDisplay, RunLog
from cluster.agents.local.plan_sync import PlanSync
from cluster.agents.local.server import ServerOperations
from cluster.agents.local.trial import (
    TrialRuns,
)
from cluster.agents.local.unseen import UncommittedFileFinder
from cluster.agents.local.up_options import UpOptions
from cluster.agents.notifications.notifier import Notifier
from cluster.agents.page.context import PageContext
from cluster.agents.policy.startup.start import (
    StartupDecision,
)
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.teardown import Teardowns
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from cluster.local_cluster.nodes import LocalNodeSupervisor
from cluster.local_cluster.supervisor import ServiceFailed
from cluster.runtime.clock import Clock
from swoosh.board_council import BoardCouncil
from swoosh.client import Board, Client, ClientError
from swoosh.client.board_view import BoardCache
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

EXPECTED_ERRORS = (RepositoryError, ServiceFailed, OSError, ValueError)
"""Lists the error types whose messages tell the user what to do, and so need no traceback."""


class StartupLog(RunLog):
    """Logs messages, and also keeps the startup warnings, which the report repeats."""

    warnings: tuple[str, ...] = ()

    def log_and_keep_warning(self, text: str) -> None:
        self.say(text)
        self.warnings += (text,)


@dataclass(slots=True)
class UpContext:
    """Holds the state of one run of `swoosh up` whose cluster is starting or running."""

    request: UpOptions
    forge: ForgeConnector
    client: Client
    server: ServerOperations
    sandbox: SandboxMode
    display: RunDisplay
    log: StartupLog
    clock: Clock
    page: PageContext
    page_port: int
    notifier: Notifier
    plans: PlanSync
    nodes: LocalNodeSupervisor | None
    notices: dict[ProblemCode, Problem] = field(default_factory=dict)
    council: BoardCouncil | None = field(init=False)
    """Holds the project's council as it was when the run started."""
    brief: BriefSync | None = None
    searched_merges: int = 0
    """Counts the merged tasks whose work was searched for tests at the start."""
    unseen: UncommittedFileFinder = field(init=False)
    remote_is_usable: asyncio.Event = field(default_factory=asyncio.Event)
    tools_work: asyncio.Event = field(default_factory=asyncio.Event)
    databases_are_chosen: asyncio.Event = field(default_factory=asyncio.Event)
    """No command may run in a workspace before this is set."""
    _board_cache: BoardCache = field(default_factory=BoardCache, init=False)

    @property
    def home(self) -> RepositoryHome:
        return self.forge.home

    @property
    def board(self) -> Board:
        return PolicyAdoptingBoard(self.client, self.home.read_membership().project, self._board_cache)

    def build_trials(self, start: StartupDecision) -> TrialRuns:
        workspaces = WorkspaceFactory(self.home, self.clock, self.sandbox)
        return TrialRuns(
            workspaces,
            self.request.check_seconds,
            self.log.say,
            self.request.confirm,
            requires_programs=start.serves_as_runner,
        )

    def add_notice(self, code: ProblemCode, text: str) -> None:
        self.notices[code] = Problem(code, text)
        self.log.say(text)

    async def look_for_database_choice(self) -> None:
        """Report a shared database to which the user has not agreed. If there is none, let commands run."""
        if problem := await find_database_problem(self.home):
            if problem != self.notices.get(ProblemCode.SHARED_DATABASE):
                self.log.say(f"{problem.detail}\n{problem.text_with_advice}")
            self.notices[ProblemCode.SHARED_DATABASE] = problem
            return
        self.notices.pop(ProblemCode.SHARED_DATABASE, None)
        await Teardowns(self.home, self.clock).retry_failed()
        self.databases_are_chosen.set()

    def log_and_describe_error(self, error: Exception) -> str:
        """Log an error, and return a message about it for the user."""
        if isinstance(error, (*EXPECTED_ERRORS, ClientError)):
            self.log.write_to_file(str(error))
            return str(error)
        self.log.write_to_file("".join(traceback.format_exception(error)))
        return f"unexpected {error!r}; please report it, with the traceback in {self.log.path}"
