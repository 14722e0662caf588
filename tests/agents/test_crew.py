"""Agents wait for a cluster that is away, and those that begin together do not all try the same task."""

from __future__ import annotations

from itertools import count
from pathlib import Path

from cluster.agents.git.branches import Branches
from cluster.agents.home import Home
from cluster.agents.names import Name
from cluster.agents.runner.pool import Agent, Crew, Orders
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Accepted, Outcome, Refused, Unavailable, Unknown
from swoosh.client.tasks import Seen
from swoosh.outcome import Code
from swoosh.state import TaskRules
from tests.helpers.worker_world import World, sdk


class Hasty(SystemClock):
    """A clock on which no pause takes time."""

    def __init__(self) -> None:
        self.slept = list[float]()

    async def sleep(self, seconds: float) -> None:
        self.slept.append(seconds)
        await super().sleep(0)


class Hurried(SystemEntropy):
    """Chooses the shortest pause."""

    def random(self) -> float:
        return 0.0


class Taker(Agent):
    """Gets whatever it tries first, of twenty tasks."""

    role = "work"
    got = ""

    def wanted(self, seen: Seen) -> list[str]:
        return [f"t{number}" for number in range(20)]

    async def read(self) -> Seen:
        return Seen(TaskRules(), {})

    async def take(self, task: str, seen: Seen) -> bool:
        self.got = task
        return True


async def taker(place: int, clock: SystemClock, said: list[str]) -> Taker:
    orders = Orders(("true",), 1, 60, once=True)
    crew = Crew(orders, 1, Home(Path(), Path()), Branches(Path()), clock, SystemEntropy())
    return Taker(Name(f"ada-{place}", place, 0), sdk(World(), "alice"), "atlas", crew, said.append)


async def test_agents_that_begin_together_try_different_tasks() -> None:
    agents = [await taker(place, SystemClock(), []) for place in range(20)]
    assert all([await agent.run() for agent in agents])
    assert [agent.got for agent in agents] == [f"t{place}" for place in range(20)]


async def test_an_agent_that_may_take_nothing_goes_on_trying() -> None:
    agent, tries = await taker(0, SystemClock(), []), count(1)
    agent.crew.entropy = Hurried()

    async def take(task: str, seen: Seen) -> bool | None:
        return True if next(tries) > 1_100 else None

    agent.take = take  # type: ignore[assignment,method-assign]
    assert await agent.run()


async def test_a_step_is_taken_until_the_answer_is_final() -> None:
    yes = Accepted("atlas", "TASK_CLAIMED", 1, "", "", "", "")
    late = Refused(Code.GUARD_REJECTED, ("bo has it",), failing_guard="task_ready", retryable=True)
    paused, held = Refused(Code.PAUSED, retryable=True), Refused(Code.QUARANTINED)
    answers: list[Outcome | Unavailable] = [
        Unavailable("cannot connect"), Unknown("key", "no answer"), *[paused] * 4, held, yes, late,
    ]  # fmt: skip

    async def step() -> Outcome:
        answer = answers.pop(0)
        if isinstance(answer, Unavailable):
            raise answer
        return answer

    clock, said = Hasty(), list[str]()
    agent = await taker(0, clock, said)
    assert await agent.ask(step) == yes
    assert clock.slept == [1, 2, 4, 8, 16, 20, 20], "after a pause of the project, claims last 60 seconds"
    assert said[0] == "ada-0 waits for the cluster: cannot connect"
    assert await agent.ask(step) == late, "a rule that refuses is an answer"


async def test_the_end_of_a_project_ends_its_agents() -> None:
    said = list[str]()
    agent = await taker(0, Hasty(), said)

    async def step() -> Outcome:
        return Refused(Code.TERMINATED, ("the project has ended",))

    async def take(task: str, seen: Seen) -> bool:
        return bool(await agent.ask(step))

    agent.take = take  # type: ignore[method-assign]
    assert not await agent.run()
    assert said == ["ada-0 stops: TERMINATED: the project has ended"]
