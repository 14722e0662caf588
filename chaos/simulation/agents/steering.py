"""Simulates a user who steers the agents: they stop, retry, pause, send messages, answer, comment and set budgets."""

import asyncio
from collections.abc import Callable, Coroutine
from itertools import count
from typing import Any

from chaos.simulation.agents.people import Person
from chaos.simulation.agents.world import World
from chaos.simulation.plan import Step
from swoosh.regions.board.verdicts import REJECT
from swoosh.state import AgentInputRequest, BoardTask, Budget, LineComment, TaskState

WAIT_FOR_TASK_SECONDS = 40.0
"""The user waits this long for a task to act on."""
ANSWER_SECONDS = (0.5, 30.0)


class Steering:
    """Performs the user's steering steps. The method `_do_stop_task` performs a step `do: stop_task`, and so on."""

    def __init__(self, world: World, person: Person, start: Callable[[Coroutine[Any, Any, object]], None]) -> None:
        self._world = world
        self._person = person
        self._board = person.board
        self._start_in_background = start
        self._rng = world.context.rng
        self._sleep = world.context.clock.sleep
        self._texts = count(1)
        self._noticed: set[str] = set()
        self._old_views: dict[str, BoardTask] = {}
        world.on_board += [self._notice_requests, self._act_on_old_views]

    def perform_step(self, step: Step) -> bool:
        """Start to perform a step. Return False if it is not a step of this class."""
        action = getattr(self, f"_do_{step.do}", None)
        if action is not None:
            self._start_in_background(action(step))
        return action is not None

    async def lift_budgets(self) -> None:
        """Remove both budgets."""
        await self._person.take_step(self._board.set_budgets, task=Budget(), day=Budget())

    async def _wait_for_task_in(self, step: Step, state: TaskState) -> str | None:
        """Return a task in this state as soon as there is one, or None if none comes in time."""
        deadline = self._world.now + WAIT_FOR_TASK_SECONDS
        while not (names := self._world.board.in_state(state)) and self._world.now < deadline:
            await self._sleep(1.0)
        name = self._rng.pick_one(sorted(names), "task", step.do, step.at) if names else None
        self._world.log_event("user", f"{step.do} {name}")
        return name

    async def _do_stop_task(self, step: Step) -> None:
        """Stop a task, and retry it after the step's seconds."""
        name = await self._wait_for_task_in(step, TaskState.CLAIMED)
        if name and await self._person.take_step(self._board.stop, name, "that is the wrong way"):
            await self._sleep(step.seconds)
            if self._world.board.tasks[name].state == TaskState.STUCK:
                await self._person.take_step(self._board.reopen, name, "try another way")

    async def _do_pause_agents(self, step: Step) -> None:
        self._world.log_event("user", f"pauses the agents {step.with_}")
        await self._person.take_step(self._board.pause, now=step.with_["now"])
        await self._sleep(step.seconds)
        await self._person.take_step(self._board.resume)

    async def _do_message(self, step: Step) -> None:
        """Send a message at once, or just when a program has ended, so that it races with the submission."""
        name = await self._wait_for_task_in(step, TaskState.CLAIMED)
        while step.with_["late"] and any(run.is_running and run.task == name for run in self._world.runs):
            await asyncio.sleep(0.25)
        if name:
            await self._person.take_step(self._board.message, name, f"Mind point {next(self._texts)}.")

    async def _do_comment(self, step: Step) -> None:
        if name := await self._wait_for_task_in(step, TaskState.DONE):
            comments = [LineComment(name, 1, f"Rename thing {next(self._texts)}.", "line 1")]
            task = self._world.board.tasks[name]
            commit = task.commit or task.evidence
            await self._person.take_step(self._board.judge, name, commit, REJECT, "see my comment", comments=comments)

    async def _do_budget(self, step: Step) -> None:
        self._world.log_event("user", f"sets the budget of a {step.to}: {step.with_}")
        await self._person.take_step(self._board.set_budgets, **{step.to: Budget(**step.with_)})

    def _act_on_old_views(self) -> None:
        """Keep a view of each stuck task, and act on it once the task is merged, or stuck after another attempt."""
        for name, task in self._world.board.tasks.items():
            old = self._old_views.get(name)
            if old and task.claims > old.claims and task.state in (TaskState.STUCK, TaskState.MERGED):
                self._start_in_background(self._person.act_on_old_view(name, self._old_views.pop(name)))
            if task.state == TaskState.STUCK:
                self._old_views.setdefault(name, task)

    def _notice_requests(self) -> None:
        for name, task in self._world.board.tasks.items():
            if (request := task.open_request) and request.text not in self._noticed:
                self._noticed.add(request.text)
                self._start_in_background(self._answer_request_later(name, task.claims, request))

    async def _answer_request_later(self, name: str, attempt: int, request: AgentInputRequest) -> None:
        await self._sleep(self._rng.draw_between(*ANSWER_SECONDS, "answer after", request.text))
        answer = self._world.answers[request.text] = self._rng.pick_one(request.choices, "answer", request.text).id
        await self._person.take_step(self._board.answer_request, name, attempt, request.number, answer)
