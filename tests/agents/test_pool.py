"""Agents wait for a cluster that is away, and those that begin together do not all try the same task."""

import asyncio
from itertools import count
from types import SimpleNamespace

import pytest

from cluster.agents.interfaces import Identity
from cluster.agents.policy.runs import Unavailability
from cluster.agents.runner.pool import Agent, Options, Pool, Result
from cluster.agents.runner.sleep import SleepDetector
from cluster.agents.runner.status import Activity
from cluster.runtime.clock import ManualClock, SystemClock
from cluster.runtime.together import end_all
from swoosh.client import Accepted, Refused, Unavailable, Unknown
from swoosh.outcome import Code
from swoosh.state import AttemptCause, AttemptRole
from tests.helpers.scripts import until
from tests.helpers.worker_world import PROJECT, World, sdk


class Hasty(SystemClock):
    """A clock on which no pause takes time."""

    def __init__(self):
        self.slept = []

    async def sleep(self, seconds):
        self.slept.append(seconds)
        await super().sleep(0)


class Taker(Agent):
    """Gets whatever it tries first, of twenty tasks."""

    role = AttemptRole.WORK
    got = None

    def wanted(self, board):
        return [f"t{number}" for number in range(20)]

    async def take(self, task, board):
        self.got = task
        return Result.SUBMITTED


def takers(size, said, shortage=None, once=True):
    repository, no_pauses = SimpleNamespace(shortage=lambda: shortage), SimpleNamespace(random=lambda: 0.0)
    pool, world = Pool(None, repository, Options(once=once), Hasty(), no_pauses, said.append), World()
    world.busy = False
    return [Taker(Identity("ada", f"ada-{place}"), sdk(world, "alice"), PROJECT, pool) for place in range(size)]


async def test_agents_that_begin_together_try_different_tasks():
    agents = takers(20, [])
    assert all([await agent.run() for agent in agents])
    assert [agent.got for agent in agents] == [f"t{place}" for place in range(20)]


async def test_an_agent_that_gets_no_task_goes_on_trying():
    (agent,), tries = takers(1, []), count(1)

    async def take(task, board):
        return Result.SUBMITTED if next(tries) > 1_100 else Result.NOT_STARTED

    agent.take = take
    assert await agent.run()


async def test_no_attempt_starts_while_the_disk_is_full():
    said = []
    (agent,) = takers(1, said, "only 3 MB are free")
    assert not await agent.run()
    assert (agent.got, said) == (None, ["ada-0 stops: only 3 MB are free"])


@pytest.mark.parametrize("shortage", [None, "only 3 MB are free"])
async def test_a_pool_says_once_why_it_waits(shortage):
    said, paused = [], {}
    agents = takers(5, said, shortage, once=False)
    pool, now_ms = agents[0].pool, agents[0].connection.now_ms
    pool.observe = lambda status: status.activity is Activity.PAUSED and paused.update({status.agent: status.detail})
    agents[0].settle("t0", now_ms, Unavailability(AttemptCause.LIMIT, "usage limit", now_ms + 7_200_000))
    running = [asyncio.ensure_future(agent.run()) for agent in agents]
    await until(lambda: len(paused) == 5)
    await end_all(running)
    assert len(said) == 1 and said[0].endswith(shortage or "as do the others with its command: usage limit")
    assert paused["ada-4"].startswith(shortage or "until 20")


async def test_a_step_is_repeated_with_its_key_until_the_answer_is_final():
    yes = Accepted("atlas", "TASK_CLAIMED", 1, "", "", "", "")
    late = Refused(Code.GUARD_REJECTED, ("bo has it",), failing_guard="task_ready", retryable=True)
    paused, held = Refused(Code.PAUSED, retryable=True), Refused(Code.QUARANTINED)
    answers, keys = [Unavailable("cannot connect"), Unknown("key", "no answer"), *[paused] * 4, held, yes, late], []

    async def step(key):
        keys.append(key)
        answer = answers.pop(0)
        if isinstance(answer, Unavailable):
            raise answer
        return answer

    said = []
    (agent,) = takers(1, said)
    assert await agent.connection.step(step) == yes
    assert keys == [None, None, *["key"] * 6]
    assert agent.pool.clock.slept == [1, 2, 4, 8, 16, 20, 20], "after a pause of the project, claims last 60 seconds"
    assert said[0] == "ada-0 waits for the cluster: cannot connect"
    assert await agent.connection.step(step) == late, "a rule that refuses is an answer"


async def test_the_end_of_a_project_ends_its_agents():
    said = []
    (agent,) = takers(1, said)

    async def step(key):
        return Refused(Code.TERMINATED, ("the project has ended",))

    agent.take = lambda task, board: agent.connection.step(step)
    assert not await agent.run()
    assert said == ["ada-0 stops: TERMINATED: the project has ended"]


def test_sleep_is_noticed_at_once_and_remembered():
    class Laptop(ManualClock):
        asleep_us = 0

        def uptime_us(self):
            return super().uptime_us() + self.asleep_us

    clock = Laptop()
    with SleepDetector(clock, 20) as detector:
        clock.advance(3_600)
        assert not detector.slept
        clock.asleep_us = 60_000_000
        assert detector.slept
        clock.advance(3_600)
        assert detector.slept
