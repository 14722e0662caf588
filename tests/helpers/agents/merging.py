"""A repository in which tasks were done, its board, and mergers. The board is a real one, on one machine without a
network; the repositories are real, too.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

from chaos.workload import steer
from cluster.agents.interfaces import SandboxMode
from cluster.agents.merger import Merger
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.policy_board import PolicyAdoptingBoard
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Client, Outcome
from swoosh.client.transport import SystemClientEntropy
from swoosh.state import BoardTask, MergeQueue, TaskRules
from tests.helpers.agents.worker_world import PROJECT, World, sdk
from tests.helpers.common.gits import Repository


class Later(SystemClock):
    """The machine's clock, set forward by hand."""

    ahead = 0.0

    def monotonic(self) -> float:
        return super().monotonic() + self.ahead


class Told(PolicyAdoptingBoard):
    """A board whose news come from the test."""

    def __init__(self, client: Client) -> None:
        super().__init__(client, PROJECT)
        self.news: asyncio.Queue[None] = asyncio.Queue()

    async def changes(self, *but: str) -> AsyncIterator[None]:
        while True:
            await self.news.get()
            yield


class MergeProject:
    """A repository in which Ada and Bo have done tasks, and its board."""

    def __init__(self, folder: Path) -> None:
        self.atlas = Repository(folder / "atlas")
        self.base = self.atlas.commit({"readme": "one\ntwo\nthree\n", "check": "true\n"})
        self.world = World()
        self.clock = Later()
        self.said = list[str]()
        steer.drive(self.world.solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
        self.world.busy = False

    def say(self, text: str) -> None:
        """Keep what a merger says, except that nobody has certified the keys of this cluster."""
        if "swoosh identity certify" not in text:
            self.said.append(text)

    def board(self, signer: str = "op") -> Told:
        return Told(sdk(self.world, signer, SystemClientEntropy()))

    async def rules(self, check: str = "", *, target: str = "", tries: int = 3, setup: str = "") -> None:
        sure(await self.board("op").configure(TaskRules("main", target, check, approvals=1, tries=tries)))
        if setup:
            sure(await self.board("op").change_rules(setup=setup))

    async def work(self, name: str, files: dict[str, str], *, after: str = "", title: str = "", note: str = "") -> str:
        """A task that Ada has done and Bo has approved; the commit."""
        self.atlas.git("worktree", "add", "-q", "-B", f"swoosh/tasks/{name}", f"../{name}", after or self.base)
        for file, text in files.items():
            (self.atlas.path.parent / name / file).write_text(text)
        self.atlas.git("-C", f"../{name}", "add", ".")
        self.atlas.git("-C", f"../{name}", "-c", "user.email=ada@swoosh.invalid", "commit", "-qm", name)
        self.atlas.git("worktree", "remove", f"../{name}")
        commit = self.atlas.git("rev-parse", f"swoosh/tasks/{name}")
        await self.accept(name, commit, title=title, note=note)
        return commit

    async def accept(self, name: str, commit: str, *, title: str = "", note: str = "") -> None:
        """Let Ada hand in a commit, and Bo approve it."""
        if name not in await self.tasks():
            sure(await self.board("alice").add([{"id": name, "title": title or f"Write {name}"}]))
        sure(await self.board("alice").claim(name, agent="ada", seconds=60))
        sure(await self.board("alice").done(name, commit=commit, branch=f"swoosh/tasks/{name}", note=note))
        sure(await self.board("bob").judge(name, commit, "approve"))

    async def merger(self, where: Path | None = None, sandbox: SandboxMode = SandboxMode.OFF) -> Merger:
        home = await find_repository_home(where or self.atlas.path)
        return Merger(self.board("pam"), GitMergeRepository(home, self.clock, sandbox), self.clock, self.say)

    def clone(self, name: str, how: str = "--bare") -> Path:
        """A repository on another machine, where agents and mergers share the branches of the first one."""
        place = self.atlas.path.parent / name
        self.atlas.git("clone", "--quiet", how, str(self.atlas.path), str(place))
        self.atlas.git("-C", str(place), "config", "swoosh.remote", "origin")
        return place

    async def merge(self) -> None:
        await (await self.merger()).process_pending_work()

    async def tasks(self) -> dict[str, BoardTask]:
        return (await self.board("alice").read()).tasks

    async def queue(self) -> MergeQueue:
        return (await self.board("alice").read_with_queue())[1]

    async def states(self) -> dict[str, str]:
        return {name: task.state for name, task in (await self.tasks()).items()}

    def merges(self) -> list[str]:
        """The tasks that were merged, in order."""
        text = self.atlas.git(
            "log", "--reverse", "--merges", "--format=%(trailers:key=Task,valueonly)", DEFAULT_TARGET_BRANCH
        )
        return text.split()

    def text(self, file: str) -> str:
        return self.atlas.git("show", f"{DEFAULT_TARGET_BRANCH}:{file}")


def sure(outcome: Outcome) -> None:
    assert isinstance(outcome, Accepted), outcome
