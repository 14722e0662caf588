"""Runs the workers that a project with a council needs besides nodes and agents.

`swoosh helper` and `swoosh up` use this module.

It runs the ingestion worker and the execution worker, and provides a default environment: the files of the project's
pinned content version, in a folder on this machine. Several processes may run these workers for one project, and each
step is still taken only once. A council that works on the task board is served by ``cluster.agents.councils.driver``
instead.

This module does not replace an environment or tools that a site provides itself. If the cluster knows an effect
receiver or tools, a new project may need them. So the workers wait until somebody has allocated assets and pinned
tools, or until an operator has said that the project needs neither.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from cluster.agents.councils.driver import CouncilDriver
from cluster.agents.councils.interfaces import CouncilRepository
from cluster.agents.issues.driver import IssueSync
from cluster.config import select_environment_variables
from cluster.helper.common import (
    POLL_INTERVAL_SECONDS,
    StepDecider,
    WorkerDone,
    WorkerGaveUp,
    WorkerStep,
    WorkerWait,
    get_state_or_wait_reason,
    run_worker_loop,
)
from cluster.helper.corpus import ContentMissing, Corpus
from cluster.helper.ingest import IngestionWorker
from cluster.helper.provision import decide_empty_environment_step
from cluster.helper.repository import INHERITED_GIT_VARIABLES, GitRepositoryReader
from cluster.helper.run import ExecutionSettings, ExecutionWorker
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Board, Client, State
from swoosh.client.tasks import HOLD_REGIONS, PROGRESS_ONLY_TRANSITIONS
from swoosh.status.problems import Problem

IDLE_POLL_SECONDS = 10.0
"""Sets how long a worker waits before it checks an unchanged project again.

The check is needed because some steps become possible merely as time passes.
"""
RETRY_AFTER_GIVING_UP_SECONDS = 60.0
"""Sets how long a worker that has given up waits before it tries again."""
CLAIM_TIMEOUT_MS = 24 * 3600 * 1000
"""Sets how long a task of a council's plan may stay claimed before it is reopened.

An agent that the cluster reports as missing loses its tasks earlier.
"""


class FolderEnvironmentWorker:
    """Provides the default environment for a project that has allocated no assets, by checking out the ingested
    content into a local folder.
    """

    regions: tuple[str, ...] = ("Ingestion", "Environment", *HOLD_REGIONS)

    def __init__(self, project: str, corpus: Corpus, folder: Path) -> None:
        self._project = project
        self._corpus = corpus
        self._folder = folder

    async def decide(self, seen: State | None) -> WorkerStep | WorkerWait:
        project = get_state_or_wait_reason(seen)
        if isinstance(project, WorkerWait):
            return project
        if project.projection["Environment"]["Assets"]:
            return WorkerWait("the assets, which somebody else has allocated")
        ingestion = project.projection["Ingestion"]
        try:
            if ingestion["Phase"] == "READY":
                self._corpus.check_out_tree(ingestion["ContentHash"], self._folder)
        except ContentMissing as error:
            return WorkerWait(f"the content to be fetched: {error}")
        due = decide_empty_environment_step(self._project, project)
        return WorkerWait(f"another version; this one is in {self._folder}") if isinstance(due, WorkerDone) else due


class CouncilService:
    """Runs the council's workers for the project of ``board``, once that project has a council.

    ``folder`` stores the project's ingested content and submissions, and a checkout of the pinned content version. A
    council that works on the task board does not use ``folder``, but the repository that ``open_content`` returns.
    It also follows the issue with its brief, if ``open_issue`` finds one.
    """

    def __init__(
        self,
        client: Client,
        board: Board,
        folder: Path,
        clock: Clock,
        say: Callable[[str], None],
        open_content: Callable[[], Awaitable[CouncilRepository]],
        open_issue: Callable[[], Awaitable[IssueSync | None]] | None = None,
    ) -> None:
        self._client = client
        self._board = board
        self._clock = clock
        self._say = say
        self._open_content = open_content
        self._open_issue = open_issue
        corpus = Corpus(folder)
        orders = ExecutionSettings(terms={"claim_ms": CLAIM_TIMEOUT_MS}, follow=True)
        self._parts: tuple[StepDecider, ...] = (
            IngestionWorker(
                client,
                GitRepositoryReader(clock, select_environment_variables(*INHERITED_GIT_VARIABLES)),
                corpus,
                follow=True,
            ),
            FolderEnvironmentWorker(board.project, corpus, folder / "files"),
            ExecutionWorker(client, board.project, corpus, orders, clock),
        )
        self._news: list[asyncio.Event] = []
        self._issue: IssueSync | None = None

    def list_notices(self) -> list[Problem]:
        """Return the reasons why the brief's issue is not followed now."""
        return self._issue.list_notices() if self._issue else []

    async def run(self) -> None:
        """Run the workers forever.

        Raises:
            Rejected: The cluster does not let this caller watch the project.
        """
        await run_until_first_ends(self._wake_workers_on_changes(), self._run_workers_once_council_exists())

    async def _wake_workers_on_changes(self) -> None:
        async for _ in self._board.changes(*PROGRESS_ONLY_TRANSITIONS):
            for each in self._news:
                each.set()

    async def _run_workers_once_council_exists(self) -> None:
        while True:
            awaited = _CouncilConditionWaiter(_has_or_is_electing_council)
            await self._run_worker(awaited, lambda _: None)
            if not awaited.is_on_board:
                await run_until_first_ends(
                    self._run_worker(_CouncilConditionWaiter(_is_council_on_board), lambda _: None),
                    *map(self._keep_worker_running, self._parts),
                )
            driver = partial(CouncilDriver, self._board, await self._open_content(), self._clock, self._say)
            issue = self._issue = await self._open_issue() if self._open_issue else None
            if issue:
                await run_until_first_ends(driver(issue.add_project_brief).run(), issue.run())
            else:
                await driver().run()

    async def _keep_worker_running(self, part: StepDecider) -> None:
        """Run the worker ``part`` forever.

        If the worker gives up, report the reason, and run it again only after a pause, because it cannot succeed until
        something has changed.
        """
        last_error = ""
        while True:
            try:
                await self._run_worker(part, self._say)
            except (WorkerGaveUp, OSError) as error:
                if str(error) != last_error:
                    self._say(str(error))
                last_error = str(error)
            await self._clock.sleep(RETRY_AFTER_GIVING_UP_SECONDS)

    async def _run_worker(self, part: StepDecider, say: Callable[[str], None]) -> None:
        news = asyncio.Event()
        self._news.append(news)

        async def rest(seconds: float | None) -> None:
            await self._clock.sleep(POLL_INTERVAL_SECONDS if seconds is None else seconds)
            if seconds is None:
                heard = asyncio.ensure_future(news.wait())
                await wait_for_future_or_deadline(self._clock, self._clock.monotonic() + IDLE_POLL_SECONDS, heard)
                heard.cancel()
                news.clear()

        try:
            await run_worker_loop(self._client, self._board.project, part, clock=self._clock, say=say, rest=rest)
        finally:
            self._news.remove(news)


class _CouncilConditionWaiter:
    """Acts as a worker that only waits until a condition holds for the project's state.

    Afterwards, ``is_on_board`` says whether the project's council works on the task board.
    """

    regions: tuple[str, ...] = ("Council", "Environment")

    def __init__(self, condition: Callable[[State], bool]) -> None:
        self._condition = condition
        self.is_on_board = False

    async def decide(self, seen: State | None) -> WorkerWait | WorkerDone:
        if seen is None or not self._condition(seen):
            return WorkerWait("a council")
        self.is_on_board = _is_council_on_board(seen)
        return WorkerDone("there is a council")


def _is_council_on_board(state: State) -> bool:
    return "Board" in state.projection["Council"]


def _has_or_is_electing_council(state: State) -> bool:
    """Return whether a project has a council or is electing one.

    Return False if the council used to work on the task board and has stopped doing so.
    """
    has_left = "Trial" in state.projection["Environment"] and not _is_council_on_board(state)
    return state.projection["Council"]["Phase"] != "PLAN_ROLES" and not has_left
