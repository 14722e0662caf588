"""Agents wait for a cluster that is away, do not race for a task, and wake only if there is work."""

import asyncio
import re
from functools import partial
from itertools import count

import pytest

from cluster.agents.interfaces import AgentIdentity
from cluster.agents.policy.attempts.availability import ERRORS_BEFORE_BLAMING_TASK
from cluster.agents.policy.runs import AgentUnavailability
from cluster.agents.policy.status.budget_coverage import explain_ineffective_project_budget
from cluster.agents.policy.views.agents import build_agent_rows
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.agents.policy.views.task import build_task_view
from cluster.agents.workers.idle import IDLE_POLL_SECONDS, IdleAgentQueue
from cluster.agents.workers.memory import MemoryTracker
from cluster.agents.workers.pool import AgentTurnOutcome, SharedPoolState
from cluster.agents.workers.presence import keep_agents_announced
from cluster.agents.workers.sleep import MachineSleepDetector
from cluster.agents.workers.status import AgentActivity
from cluster.common.slices import run_without_pauses
from cluster.runtime.clock import ManualClock
from cluster.runtime.randomness import SystemEntropy
from cluster.runtime.together import cancel_and_wait
from swoosh.budgets import compute_next_day_start_ms
from swoosh.client import Accepted, Board, Refused, Unavailable, Unknown
from swoosh.outcome import Code
from swoosh.state import AttemptCause, AttemptRole, Budget, Usage
from tests.agents.workers.pools import Taker, add, idle, new_world, running, takers
from tests.helpers.agents.scripts import until
from tests.helpers.agents.worker_world import PROJECT, sdk


async def test_the_agents_of_a_process_take_different_tasks():
    world = new_world(20)
    shared = SharedPoolState()
    agents = [*takers(10, [], world=world, shared=shared), *takers(10, [], world=world, shared=shared)]
    async with running(agents):
        await until(lambda: all(agent.got for agent in agents))
    assert {agent.got for agent in agents} == {f"t{place}" for place in range(20)}


async def test_agents_wait_for_memory_and_a_review_goes_first(tmp_path):
    said = []
    shared = SharedPoolState(MemoryTracker(1, (), tmp_path / "memory.json"))
    first, second = takers(2, said, once=False, shared=shared)

    class Judge(Taker):
        role = AttemptRole.REVIEW

    judge = Judge(AgentIdentity("bob", "bob"), first.connection.board.client, PROJECT, first.pool)
    async with running([first]):
        await until(lambda: first.got)
        async with running([second, judge]):
            await until(lambda: first.pool.queued == set(AttemptRole))
            assert len(said) == 1 and "waits for memory: an attempt may take 2.0 GB, 1 is running" in said[0]
            first.got = None
            first.release.set()
            first.release.clear()  # otherwise it would finish its next task at once, again and again
            await until(lambda: judge.got and len(idle(first.pool)) == 2)
            assert (first.got, second.got) == (None, None)


async def test_only_as_many_agents_wake_as_there_are_tasks():
    world = new_world(0)
    agents = takers(100, [], world=world)
    pool = agents[0].pool

    async with running(agents):
        await until(lambda: len(idle(pool)) == 100)
        add(world, "a", "b", "c")
        for _ in range(50):
            pool.shared.handle_transition("TASKS_ADDED")
        await until(lambda: {agent.got for agent in agents} == {"a", "b", "c", None})
        assert len(idle(pool)) == 97
        assert sum(agent.reads for agent in agents) == 100 + 3


async def test_work_that_only_one_agent_may_do_wakes_that_agent():
    world = new_world(1)
    *others, able = agents = takers(5, [], world=world)
    for agent in agents:
        agent.list_candidate_tasks = lambda board: []
    async with running(agents):
        await until(lambda: len(idle(able.pool)) == 5)
        del able.list_candidate_tasks
        able.pool.idle[AttemptRole.WORK].wake_longest_idle_agent()
        await until(lambda: able.got)
        assert sum(agent.reads for agent in others) <= 4 + 1


async def test_another_pool_gets_a_task_that_an_agent_has_let_go():
    world = new_world(1)
    shared = SharedPoolState()
    (first,), (second,) = takers(1, [], world=world, shared=shared), takers(1, [], world=world, shared=shared)
    async with running([first, second]):
        await until(lambda: first.got and idle(second.pool))
        first.release.set()
        await until(lambda: second.got)


async def test_all_idle_agents_end_when_their_command_turns_out_to_be_wrong():
    agents = takers(5, [], world=new_world(0))
    pool = agents[0].pool
    async with running(agents):
        await until(lambda: len(idle(pool)) == 5)
        for number in range(20):
            agents[0].availability.record_available_run(f"t{number}", 0, failed=True)
        pool.idle[AttemptRole.WORK].wake_longest_idle_agent()
        await until(lambda: not pool.shared.running)


async def test_idle_agents_share_one_timer():
    clock = ManualClock()
    agents = IdleAgentQueue(clock)
    resting = [
        asyncio.ensure_future(agents.wait_until_woken(name, seconds))
        for name, seconds in (("a", 999), ("b", 5), ("c", 999))
    ]
    await until(lambda: len(agents.agents) == 3)
    clock.advance(5)
    assert agents.agents == ["b", "c"]
    agents.mark_board_read_started()
    clock.advance(IDLE_POLL_SECONDS)
    assert agents.agents == ["c"]
    await cancel_and_wait(resting)


async def test_news_that_finds_no_idle_agent_is_not_lost():
    agents = IdleAgentQueue(ManualClock())
    agents.wake_longest_idle_agent()
    resting = asyncio.ensure_future(agents.wait_until_woken("a", IDLE_POLL_SECONDS))
    await until(lambda: resting.done() or agents.agents)
    assert resting.done()


@pytest.mark.parametrize("role", AttemptRole)
async def test_a_full_disk_is_blamed_on_no_task(role, monkeypatch):
    monkeypatch.setattr(Taker, "role", role)
    (agent,), full = takers(1, [], "only 3 MB are free"), AgentUnavailability(AttemptCause.MACHINE, "No space left")
    agent.availability.record_available_run("t1", 0, succeeded=True)
    assert {
        agent.record_run_and_decide_ending("t0", 0, full).outcome for _ in range(2 * ERRORS_BEFORE_BLAMING_TASK)
    } == {"unavailable"}


@pytest.mark.parametrize(("cause", "is_shared"), [(AttemptCause.LIMIT, True), (AttemptCause.UNKNOWN, False)])
async def test_a_limit_of_the_workers_holds_for_reviewers_with_the_same_command(cause, is_shared):
    (agent,) = takers(1, [])
    agent.record_run_and_decide_ending("t0", 0, AgentUnavailability(cause, "why"))
    assert (agent.pool.availability[AttemptRole.REVIEW].cooldown is not None) == is_shared


@pytest.mark.slow
async def test_an_agent_that_gets_no_task_goes_on_trying():
    (agent,), tries = takers(1, []), count(1)

    async def take(task, board):
        return AgentTurnOutcome.SUBMITTED if next(tries) > 1_100 else AgentTurnOutcome.NOT_STARTED

    agent.attempt_task = take
    assert await agent.run()


async def test_no_attempt_starts_while_the_disk_is_full():
    said = []
    (agent,) = takers(1, said, "only 3 MB are free")
    assert not await agent.run()
    assert (agent.got, said) == (None, ["ada-0 stops: only 3 MB are free"])


@pytest.mark.parametrize("shortage", [None, "only 3 MB are free"])
async def test_a_pool_says_once_why_it_waits(shortage):
    said = []
    paused = {}
    agents = takers(5, said, shortage, once=False)
    pool = agents[0].pool
    now_ms = agents[0].connection.now_ms
    pool.observe = lambda status: (
        status.activity is AgentActivity.PAUSED and paused.update({status.agent: status.detail})
    )
    agents[0].record_run_and_decide_ending(
        "t0", now_ms, AgentUnavailability(AttemptCause.LIMIT, "usage limit", now_ms + 7_200_000)
    )
    async with running(agents):
        await until(lambda: len(paused) == 5)
    assert len(said) == 1 and said[0].endswith(shortage or "as do the others with its command: usage limit")
    assert paused["ada-4"].startswith(shortage or "until 20")


async def test_idle_agents_go_on_when_a_new_day_begins():
    world = new_world(2)
    said = []
    person = Board(sdk(world, "op", SystemEntropy()), PROJECT)
    await person.set_budgets(day=Budget(100))
    await person.claim("t0", agent="op", seconds=60)
    await person.renew("t0", seconds=60, usage=Usage(100))
    (agent,), clock = takers(1, said, once=False, world=world), ManualClock()
    last_second_us = (compute_next_day_start_ms(world.solo.now_ms) - 1_000) * 1_000
    clock.wall_us = lambda: last_second_us + round((clock.monotonic() - began) * 1e6)
    began = clock.monotonic()
    agent.connection.clock = clock
    agent._idle._clock = clock
    async with running([agent]):
        await until(lambda: idle(agent.pool))
        assert agent.got is None and "00:00 UTC" in said[0]
        clock.advance(1)
        await until(lambda: agent.got == "t1")


async def test_a_step_is_repeated_with_its_key_until_the_answer_is_final():
    yes = Accepted("atlas", "TASK_CLAIMED", 1, "", "", "", "")
    late = Refused(Code.GUARD_REJECTED, ("bo has it",), failing_guard="task_ready", retryable=True)
    paused = Refused(Code.PAUSED, retryable=True)
    held = Refused(Code.QUARANTINED)
    answers = [Unavailable("cannot connect"), Unknown("key", "no answer"), *[paused] * 4, held, yes, late]
    keys = []

    async def step(key):
        keys.append(key)
        answer = answers.pop(0)
        if isinstance(answer, Unavailable):
            raise answer
        return answer

    said = []
    (agent,) = takers(1, said)
    assert await agent.connection.propose_step(step) == yes
    assert keys == [None, None, *["key"] * 6]
    assert agent.pool.clock.slept == [1, 2, 4, 8, 16, 20, 20], "after a pause of the project, claims last 60 seconds"
    assert said[0] == "ada-0 waits for the cluster: cannot connect"
    assert await agent.connection.propose_step(step) == late, "a rule that refuses is an answer"


async def test_the_end_of_a_project_ends_its_agents():
    said = []
    (agent,) = takers(1, said)

    async def step(key):
        return Refused(Code.TERMINATED, ("the project has ended",))

    agent.attempt_task = lambda task, board: agent.connection.propose_step(step)
    assert not await agent.run()
    assert said == ["ada-0 stops: TERMINATED: the project has ended"]


def test_sleep_is_noticed_at_once_and_remembered():
    class Laptop(ManualClock):
        asleep_us = 0

        def uptime_us(self):
            return super().uptime_us() + self.asleep_us

    clock = Laptop()
    with MachineSleepDetector(clock, 20) as detector:
        clock.advance(3_600)
        assert not detector.has_slept
        clock.asleep_us = 60_000_000
        assert detector.has_slept
        clock.advance(3_600)
        assert detector.has_slept


async def test_an_agent_takes_no_task_while_a_budget_cannot_limit_it():
    world = new_world(1)
    said = []
    person = Board(sdk(world, "op", SystemEntropy()), PROJECT)
    await person.set_budgets(day=Budget(cost_micros=1))
    (agent,) = takers(1, said, once=True, world=world)
    agent.pool.explain_ineffective_budget = partial(explain_ineffective_project_budget, "codex")
    assert not await agent.run()
    assert agent.got is None and "cannot limit codex" in said[0]


async def test_a_task_that_crashes_the_command_holds_up_no_other():
    world = new_world(1)
    said = []
    (agent,) = takers(1, said, once=False, world=world)
    for _ in range(5):
        agent.record_run_and_decide_ending(
            "t0", agent.connection.now_ms, AgentUnavailability(AttemptCause.UNKNOWN, "x")
        )
    async with running([agent]):
        await until(lambda: idle(agent.pool))
        assert agent.got is None and said[0].endswith("only for t0: x")
        add(world, "healthy")
        agent.pool.shared.handle_transition("TASKS_ADDED")
        await until(lambda: agent.got == "healthy")


async def test_a_pause_shows_its_reason_and_its_end_everywhere_and_a_person_can_end_it():
    world = new_world(1)
    (agent,) = takers(1, [], once=False, world=world)
    agent.connection.board.client = sdk(world, "alice", SystemEntropy())
    now_ms = agent.connection.now_ms
    agent.record_run_and_decide_ending(
        "t0", now_ms, AgentUnavailability(AttemptCause.LIMIT, "no credit", now_ms + 10**7)
    )
    async with running([agent]), keep_agents_announced([agent]):
        await until(lambda: idle(agent.pool) and world.regions.tasks.pools)
        elsewhere = BoardViewInputs(PROJECT, await agent.connection.board.snapshot(), world.solo.now_ms)
        [row], _ = build_agent_rows(elsewhere, 10)
        assert re.fullmatch(r"Until 20.* UTC: no credit", row.detail) and row.can_resume
        assert "no credit" in run_without_pauses(build_task_view(elsewhere, "t0")).cause
        agent.pool.shared.handle_transition("AGENTS_RESUMED")
        await until(lambda: agent.got and not any(pool.pause for pool in world.regions.tasks.pools.values()))
