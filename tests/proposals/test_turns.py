"""Turns at a project's HEAD: who learns the newest one, and when."""

import asyncio
from collections.abc import Sequence

import pytest

from chaos.workload.solo import Solo, the_chart
from cluster.node.forwarder import SUBMIT_OR_DEFER_CALL, LeaderChannel
from cluster.proposals.turns import TURN_TIMEOUT_SECONDS, TurnScheduler, may_need_turn
from cluster.runtime.clock import ManualClock
from swoosh.entry import Item
from swoosh.outcome import Accepted, Answer, Refused
from tests.helpers.common.running import turns
from tests.helpers.raft.group import Group, NodeHost

AGENTS = 12
FAR = 1_000.0


@pytest.mark.slow
def test_callers_of_one_project_are_accepted_equally_often_through_all_nodes(group: Group, leader: NodeHost) -> None:
    """Each asks again at once, as the SDK does, with the HEAD that its last answer named."""
    head = leader.node.machine.project("default").state_hash  # type: ignore[union-attr]
    accepted = [0] * AGENTS
    heads = [head] * AGENTS

    def ask(agent: int) -> asyncio.Task[list[Answer]]:
        inputs = {"policy_version": f"{agent}.{accepted[agent]}", "policy": "x", "quarantines": []}
        key = f"{agent}:{accepted[agent]}"
        sent = group.people.document("POLICY_UPDATED", inputs, head=heads[agent], key=key)
        node = group.node(group.names[agent % 3])
        until = node.clock.monotonic() + 4
        item = group.people.item(group._now(sent))
        return group.call(group.host(group.names[agent % 3]), node.submitter.submit([item], until, in_turn=True))

    asked = [ask(agent) for agent in range(AGENTS)]
    late = 0
    while sum(accepted) < 5 * AGENTS:
        group.run_until(lambda: any(each.done() for each in asked))
        for agent in [number for number, each in enumerate(asked) if each.done()]:
            [answer] = asked[agent].result()
            if isinstance(answer, Accepted):
                accepted[agent], heads[agent] = accepted[agent] + 1, answer.state_post_hash
            else:
                assert isinstance(answer, Refused), answer
                late = late + 1
                heads[agent] = answer.head
            asked[agent] = ask(agent)
    assert max(accepted) - min(accepted) <= 1, accepted
    assert late <= sum(accepted) + AGENTS, "each step may cost one late attempt"


def test_steps_that_name_no_state_share_ordinary_messages_which_any_release_reads(group, leader, monkeypatch):
    messages = []
    start = LeaderChannel._start_message

    def record(channel, queue, calls):
        messages.append((queue.peer_call, len(calls)))
        start(channel, queue, calls)

    monkeypatch.setattr(LeaderChannel, "_start_message", record)
    follower = next(group.host(name) for name in group.names if group.host(name) is not leader)
    inputs = {"policy_version": "1", "policy": "x", "quarantines": []}
    until = follower.node.clock.monotonic() + 4
    sent = [group.people.document("POLICY_UPDATED", inputs, head="genesis", key=f"k{each}") for each in range(AGENTS)]
    items = [group.people.item(group._now(each)) for each in sent]
    asked = [group.call(follower, follower.node.submitter.submit([item], until, in_turn=True)) for item in items]
    group.run_until(lambda: all(each.done() for each in asked))
    assert all(isinstance(each.result()[0], Accepted) for each in asked)
    # The first comes from a caller that is not busy yet.
    assert messages == [(SUBMIT_OR_DEFER_CALL, 1), (SUBMIT_OR_DEFER_CALL, AGENTS - 1)]


def test_a_step_that_can_be_stale_keeps_its_claim_to_a_turn():
    solo = Solo(chart := the_chart())
    needs_state = next(each.name for each in chart.project.transitions.values() if not each.unseen)
    steps = [("POLICY_UPDATED", "genesis"), ("POLICY_UPDATED", solo.head()), (needs_state, "genesis")]
    items = [solo.item(solo.document(name, {}, head=head)) for name, head in steps]
    assert [may_need_turn(item, chart) for item in items] == [False, True, True]


class SchedulingLeader:
    """A leader that judges and applies each proposal at once."""

    def __init__(self) -> None:
        self.solo = Solo(the_chart())
        self.clock = ManualClock()
        self.turns = TurnScheduler(self.solo.machine, self.clock, self._judge)
        self.old = self.solo.head()

    async def _judge(self, items: Sequence[Item], deadline: float) -> list[Answer]:
        return list(self.solo.apply(*items).outcomes)

    def ask(self, key: str, head: str = "", until: float = FAR) -> asyncio.Task[Answer]:
        inputs = {"policy_version": key, "policy": "x", "quarantines": []}
        item = self.solo.item(self.solo.document("POLICY_UPDATED", inputs, head=head or self.solo.head(), key=key))
        return asyncio.ensure_future(self.turns.submit(item, until))


async def waiting(leader: SchedulingLeader, *keys: str) -> list[asyncio.Task[Answer]]:
    """Callers that are late, in this order. The first one has its turn."""
    asked = []
    for key in keys:
        asked.append(leader.ask(key, leader.old))
        await turns(10)
    assert [each.done() for each in asked] == [True] + [False] * (len(keys) - 1)
    return asked


def newest(asked: asyncio.Task[Answer]) -> str:
    answer = asked.result()
    assert isinstance(answer, Refused)
    return answer.head


async def test_the_next_caller_learns_head_when_the_first_has_its_answer() -> None:
    leader = SchedulingLeader()
    assert isinstance(await leader.ask("other"), Accepted)
    first, second, third = await waiting(leader, "a", "b", "c")
    assert newest(first) == leader.solo.head()
    assert isinstance(await leader.ask("a", newest(first)), Accepted)
    await turns(10)
    assert newest(second) == leader.solo.head() and not third.done()


async def test_a_caller_that_does_not_use_its_turn_delays_the_others_only_briefly() -> None:
    leader = SchedulingLeader()
    await leader.ask("other")
    _, second, third = await waiting(leader, "a", "b", "c")
    leader.clock.advance(TURN_TIMEOUT_SECONDS)
    await turns(10)
    assert newest(second) == leader.solo.head() and not third.done()
    assert isinstance(await leader.ask("a"), Accepted), "it may still be the faster one"
    back = leader.ask("b", newest(second))
    await turns(10)
    assert newest(back) == leader.solo.head() and not third.done(), "who lost against it keeps its place"


async def test_a_newcomer_with_the_newest_head_does_not_overtake() -> None:
    leader = SchedulingLeader()
    await leader.ask("other")
    first, second = await waiting(leader, "a", "b")
    newcomer = leader.ask("new")
    await turns(10)
    assert not newcomer.done()
    assert isinstance(await leader.ask("a", newest(first)), Accepted)
    await turns(10)
    assert newest(second) == leader.solo.head() and not newcomer.done()


async def test_a_caller_whose_time_ran_out_keeps_its_place() -> None:
    leader = SchedulingLeader()
    await leader.ask("other")
    first = leader.ask("a", leader.old)
    second = leader.ask("b", leader.old, until=TURN_TIMEOUT_SECONDS / 2)
    third = leader.ask("c", leader.old)
    await turns(10)
    leader.clock.advance(TURN_TIMEOUT_SECONDS / 2)
    await turns(10)
    assert second.done() and not third.done()
    again = leader.ask("b", leader.old)
    await turns(10)
    assert isinstance(await leader.ask("a", newest(first)), Accepted)
    await turns(10)
    assert newest(again) == leader.solo.head() and not third.done()


async def test_everyone_is_answered_when_the_leader_steps_down() -> None:
    leader = SchedulingLeader()
    await leader.ask("other")
    asked = await waiting(leader, "a", "b", "c")
    leader.turns.wake_all_waiting_callers()
    await turns(10)
    assert [newest(each) for each in asked] == [leader.solo.head()] * 3
