"""Simulates a user who sets goals and edits the plan file, while the process that follows that file has faults."""

from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from functools import partial
from typing import Any

from msgspec.structs import replace

from chaos.simulation.agents.faults import AgentFaults
from chaos.simulation.agents.people import Person
from chaos.simulation.agents.plan_file import SyncTerminal
from chaos.simulation.agents.world import TaskProfile, TaskTrait, World
from chaos.simulation.plan import Step
from swoosh.state import TaskState

REACTION_SECONDS = 5.0
"""The user reacts within this time to the message that an agent has the old version of an item."""


@dataclass
class Planning:
    """Performs the user's planning steps. The method `_do_edit_plan` performs a step `do: edit_plan`, and so on."""

    world: World
    person: Person
    terminal: SyncTerminal
    faults: AgentFaults
    start: Callable[[Coroutine[Any, Any, object]], None]

    def perform_step(self, step: Step) -> bool:
        """Start to perform a step. Return False if it is not a step of this class."""
        action = getattr(self, f"_do_{step.do}", None)
        if action is not None:
            self.world.log_event("user", f"{step.do} {step.to} {step.with_}")
            self.start(action(step))
        return action is not None

    async def _do_goal(self, step: Step) -> None:
        self.world.task_profiles[step.to] = TaskProfile(
            TaskTrait.PLAIN, faulty_proposals=step.with_["faulty_proposals"]
        )
        goal = {"id": step.to, "title": f"Reach {step.to}", "goal": True, "auto_accept": step.with_["auto_accept"]}
        await self.person.take_step(self.person.board.add, [goal])

    async def _do_add_items(self, step: Step) -> None:
        self.terminal.file.add_items(step.with_["count"])
        self.terminal.file.is_saved_while_read = step.with_["saved_twice"]
        self.terminal.start()

    async def _do_edit_plan(self, step: Step) -> None:
        """Edit an item. A tick is undone after the step's seconds, if it has any."""
        file = self.terminal.file
        if file.items:
            name = self.world.context.rng.pick_one(list(file.items), "item", step.at)
            file.edit_item(step.to, name)
            await self.world.context.clock.sleep(step.seconds)
            if step.to == "tick" and step.seconds and name in file.items:
                file.edit_item("tick", name)

    async def _do_reword_running(self, step: Step) -> None:
        """Reword an item that an agent works on, and release its task. An agent is then faster than the sync."""
        world = self.world
        file = self.terminal.file
        deadline = self.world.now + step.seconds
        while not (names := [name for name in world.board.in_state(TaskState.CLAIMED) if name in file.items]):
            if world.now > deadline:
                return
            await world.context.clock.sleep(1.0)
        file.edit_item("reword", names[0])
        await world.context.clock.sleep(REACTION_SECONDS)
        self._inject_fault(replace(step, do="freeze", seconds=2.0))
        await self.person.take_step(self.person.board.give_back, names[0], "the plan has changed")
        if step.with_["kills"]:
            world.on_board.append(listener := partial(self._kill_if_stopped, names[0], step))
            await world.context.clock.sleep(REACTION_SECONDS)
            world.on_board.remove(listener)

    def _kill_if_stopped(self, name: str, step: Step) -> None:
        if self.world.board.tasks[name].state == TaskState.STUCK:
            self._inject_fault(replace(step, do="kill", seconds=REACTION_SECONDS))

    async def _do_rebase(self, step: Step) -> None:
        self.terminal.file.rebase_until = max(self.terminal.file.rebase_until, self.world.now + step.seconds)
        await self.world.context.clock.sleep(step.seconds)

    async def _do_disturb_sync(self, step: Step) -> None:
        if process := self.terminal.process:
            process.inject_fault_within(step.with_["calls"], partial(self._inject_fault, replace(step, do=step.to)))

    def _inject_fault(self, fault: Step) -> None:
        if process := self.terminal.process:
            self.faults.perform_step(fault, process)
