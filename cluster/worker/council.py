"""All that a project with a council needs beside nodes and agents: `swoosh helper` and `swoosh up` run it.

It is the ingestion and the execution worker, with an environment that nobody has to ask for: the files of the pinned
version as a folder on this machine. Several may run for one project; each step is taken once.

What a site provides itself stays as it is. Where an effect receiver or tools are known, a new project may need them.
So this waits until somebody has allocated assets and pinned tools, or an operator has said that it needs none.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

from cluster.config import inherited
from cluster.runtime.clock import Clock, done_by
from cluster.runtime.together import until_one_ends
from cluster.worker.common import LOOK_SECONDS, Decider, Done, GaveUp, Step, Wait, unless_held, work
from cluster.worker.corpus import Corpus, Missing
from cluster.worker.ingest import Ingest
from cluster.worker.provision import without_assets
from cluster.worker.repository import INHERITED, Git
from cluster.worker.run import Orders, Run
from swoosh.client import Board, Client, State
from swoosh.client.tasks import HOLDS, QUIET

QUIET_SECONDS = 10.0
"""How long to rest while nothing happens in the project. Some things become possible by time alone."""
AGAIN_SECONDS = 60.0
"""When to try again after the goal seemed out of reach."""
CLAIM_MS = 24 * 3600 * 1000
"""After this time, a task of the plan is open for others again. Agents that the cluster misses lose theirs before."""


class Environment:
    """Provides the environment of a project that has allocated no assets."""

    regions: tuple[str, ...] = ("Ingestion", "Environment", *HOLDS)

    def __init__(self, project: str, corpus: Corpus, folder: Path) -> None:
        self._project, self._corpus, self._folder = project, corpus, folder

    async def decide(self, seen: State | None) -> Step | Wait:
        project = unless_held(seen)
        if isinstance(project, Wait):
            return project
        if project.projection["Environment"]["Assets"]:
            return Wait("the assets, which somebody else has allocated")
        ingestion = project.projection["Ingestion"]
        try:
            if ingestion["Phase"] == "READY":
                self._corpus.lay(ingestion["ContentHash"], self._folder)
        except Missing as error:
            return Wait(f"the content to be fetched: {error}")
        due = without_assets(self._project, project)
        return Wait(f"another version; this one is in {self._folder}") if isinstance(due, Done) else due


class Council:
    """Serves the project of ``board`` once it has a council.

    ``folder`` is for its content and submissions, and for the files of the pinned version.
    """

    def __init__(self, client: Client, board: Board, folder: Path, clock: Clock, say: Callable[[str], None]) -> None:
        self._client, self._board, self._clock, self._say = client, board, clock, say
        corpus, orders = Corpus(folder), Orders(terms={"claim_ms": CLAIM_MS}, follow=True)
        self._parts: tuple[Decider, ...] = (
            Ingest(Git(clock, inherited(*INHERITED)), corpus, follow=True),
            Environment(board.project, corpus, folder / "files"),
            Run(client, board.project, corpus, orders, clock),
        )
        self._news: list[asyncio.Event] = []

    async def run(self) -> None:
        """Do what is due, for ever.

        Raises:
            Rejected: the cluster does not let this caller watch the project.
        """
        await until_one_ends(self._listen(), self._serve())

    async def _listen(self) -> None:
        async for _ in self._board.changes(*QUIET):
            for each in self._news:
                each.set()

    async def _serve(self) -> None:
        await self._work(_Awaited(), lambda _: None)
        await until_one_ends(*map(self._keep, self._parts))

    async def _keep(self, part: Decider) -> None:
        """Let one part do its work. If it gives up, something must change first."""
        said = ""
        while True:
            try:
                await self._work(part, self._say)
            except (GaveUp, OSError) as error:
                if str(error) != said:
                    self._say(str(error))
                said = str(error)
            await self._clock.sleep(AGAIN_SECONDS)

    async def _work(self, part: Decider, say: Callable[[str], None]) -> None:
        news = asyncio.Event()
        self._news.append(news)

        async def rest(seconds: float | None) -> None:
            await self._clock.sleep(LOOK_SECONDS if seconds is None else seconds)
            if seconds is None:
                heard = asyncio.ensure_future(news.wait())
                await done_by(self._clock, self._clock.monotonic() + QUIET_SECONDS, heard)
                heard.cancel()
                news.clear()

        try:
            await work(self._client, self._board.project, part, clock=self._clock, say=say, rest=rest)
        finally:
            self._news.remove(news)


class _Awaited:
    """Is done once the project has a council, or is about to elect one."""

    regions: tuple[str, ...] = ("Council",)

    async def decide(self, seen: State | None) -> Wait | Done:
        is_there = seen is not None and seen.projection["Council"]["Phase"] != "PLAN_ROLES"
        return Done("there is a council") if is_there else Wait("a council")
