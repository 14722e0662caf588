"""The user of a simulated board, and a stand-in for the merger. Both act through the SDK."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from itertools import count

from chaos.simulation.agents.git import lines
from chaos.simulation.agents.nodes import Nodes
from chaos.simulation.agents.programs import ANSWER
from chaos.simulation.agents.truth import BUG, HOPELESS, PROJECT, TARGET, World, key_of
from cluster.agents.policy.status import question
from cluster.runtime.clock import Bell
from swoosh.client import Accepted, Board, Outcome, Refused
from swoosh.regions.tasks import APPROVE
from swoosh.state import BoardTask, TaskState

MERGER = "merger"
PERSON_KEYS = "person:"
"""How the idempotency keys of the person's steps begin. Nobody else may sign with the person's key."""
CHECK_SECONDS = 3.0


class Person:
    """Adds tasks, and helps those that wait for a person."""

    def __init__(self, world: World, nodes: Nodes) -> None:
        self._world, self._steps = world, count()
        self.client = nodes.client("person", world.context.client_keys["operator"])
        self.board = Board(self.client, PROJECT)

    async def step(self, take: Callable[..., Awaitable[Outcome]], *arguments: object, **more: object) -> None:
        """Take a step, and repeat it until it is accepted or refused for good."""
        key = f"{PERSON_KEYS}{next(self._steps)}"
        while True:
            outcome = await take(*arguments, **more, idem_key=key)
            if isinstance(outcome, Accepted) or (isinstance(outcome, Refused) and outcome.failing_guard):
                return
            await self._world.context.clock.sleep(1.0)

    async def help(self, name: str) -> None:
        """Answer the task's question, approve its submission, give it more tries, or drop it if nobody can do it."""
        task = self._world.board.tasks[name]
        self._world.note("user", f"helps {name}")
        if question(task) is not None:
            await self.step(self.board.answer, name, ANSWER)
        elif task.state == TaskState.DONE:
            await self.step(self.board.judge, name, task.commit, APPROVE)
        elif self._world.natures[name].trait in HOPELESS:
            await self.step(self.board.drop, name, "nobody can do it")
        elif task.state == TaskState.STUCK:
            await self.step(self.board.reopen, name, "try again")


class Merger:
    """Merges one accepted submission after the other. The check fails if the result has a bug."""

    def __init__(self, world: World, nodes: Nodes) -> None:
        self._world, self._bell = world, Bell()
        self._board = Board(nodes.client(MERGER, key_of(MERGER)), PROJECT)
        world.on_board.append(self._bell.ring)

    async def run(self) -> None:
        """Merge, until this is cancelled."""
        world, clock = self._world, self._world.context.clock
        while True:
            for name in world.board.in_state(TaskState.ACCEPTED)[:1]:
                await clock.sleep(CHECK_SECONDS)
                if (task := world.board.tasks[name]).state == TaskState.ACCEPTED:
                    await self._merge(name, task)
            if not world.board.in_state(TaskState.ACCEPTED):
                await self._bell.rest(clock, 3_600.0)

    async def _merge(self, name: str, task: BoardTask) -> Outcome:
        world, objects = self._world, self._world.objects
        tip = world.clones[0].tip(world.board.rules)
        if not objects.contains(tip, task.commit):
            files, conflicts = objects.merge(tip, task.commit)
            if conflicts:
                reason = f"it conflicts in {', '.join(conflicts)}"
                return await self._board.reopen(name, reason, commit=task.commit, conflict=True)
            if any(BUG in line for content in files.values() for line in lines(content)):
                world.failed_checks.add(task.commit)
                return await self._board.reopen(name, "the check failed", commit=task.commit, failed=True)
            tip = world.branches[TARGET] = objects.commit(files, [tip, task.commit], MERGER, f"Merge {name}")
        return await self._board.merged(name, task.commit, tip)
