"""The leader's queue: what enters the log, when answers are sent, and the outcomes when leadership is lost.

Consensus is simulated: a test decides when an entry is built, committed or lost, and when a read is confirmed. The
machine is the real one.
"""

import asyncio
from collections.abc import Callable
from typing import Any, cast

import pytest

from chaos.workload import steer
from chaos.workload.solo import TERM, Solo, next_build, next_chart, the_chart
from cluster.proposals.pacing import (
    ENTRY_EVALUATION_SECONDS_MAX,
    ENTRY_FILL_SECONDS_MAX,
    EVALUATED_PER_ENTRY_MAX,
    LIGHT_CALLER_SECONDS,
    RETURN_WAIT_SECONDS,
    RETURNING_CALLERS_MIN,
    SHORT_ENTRY_PROPOSALS_MAX,
)
from cluster.proposals.project_quota import ProjectQuota
from cluster.proposals.queue import EXPECTED_SECONDS_PER_ITEM, PAUSE_SECONDS, QUEUE_ITEMS_MAX, ProposalQueue
from cluster.proposals.ranks import extract_item_signer
from cluster.proposals.wait_estimate import WAIT_SECONDS_MAX
from cluster.raft.driver import CommitResult, NoQuorum, NotLeader
from cluster.raft.wire import COMMAND_BYTES_MAX
from cluster.runtime.clock import ManualClock
from swoosh import catalog, log_time, proposal
from swoosh.entry import Item, OutboxDeliveredItem, ProposalItem, decode_entry
from swoosh.errors import InvariantBroken
from swoosh.hashing import digest
from swoosh.machine import Applied
from swoosh.outcome import Accepted, Answer, Code, FactAccepted, FieldChange, Refused, Unavailable
from swoosh.proposal import CLUSTER
from tests.helpers.common.running import turns

Done = Callable[[CommitResult, object], None]
DECIDED_SECONDS = 20.0


class Raft:
    """Consensus as the queue sees it."""

    me = "n1"

    def __init__(self, solo: Solo) -> None:
        self.solo = solo
        self.term = TERM
        self.kicks = 0
        self.clock_problem: str | None = None
        self.reads = self
        self.flight: list[tuple[int, bytes, Done]] = []
        self.rounds: list[asyncio.Future[int]] = []
        self.waits: list[tuple[int, asyncio.Future[None]]] = []

    @property
    def last_index(self) -> int:
        return self.solo.machine.position.index + len(self.flight)

    def request_tick(self) -> None:
        self.kicks += 1

    async def confirm_leadership(self, deadline: float) -> int:
        self.rounds.append(asyncio.get_running_loop().create_future())
        return await self.rounds[-1]

    async def wait_until_applied(self, index: int, deadline: float) -> None:
        if self.solo.machine.position.index < index:
            self.waits.append((index, asyncio.get_running_loop().create_future()))
            await self.waits[-1][1]


class Leader:
    """One node's queue, with methods that control consensus."""

    def __init__(self, solo: Solo | None = None, *, most: int = 0) -> None:
        self.solo = solo or Solo(the_chart())
        self.clock = ManualClock(self.solo.now_ms * 1000)
        self.raft = Raft(self.solo)
        self.tasks: set[asyncio.Future[Any]] = set()
        self.creators = ProjectQuota(self.solo.chart, (), most)
        self.proposals = ProposalQueue(cast(Any, self.raft), self.solo.machine, self.creators, self.clock, self._spawn)

    def _spawn(self, work: Any) -> None:
        task = asyncio.ensure_future(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def ask(self, *items: Item, within: float = 60.0, dry_run: bool = False) -> asyncio.Task[list[Answer]]:
        """Submit items. The result of the task is their answers."""
        asked = asyncio.ensure_future(self.proposals.submit(items, self.clock.monotonic() + within, dry_run=dry_run))
        await turns(10)
        return asked

    async def gather(self) -> bytes | None:
        """Run a tick. Returns the appended entry, or None."""
        stamp = max(self.solo.machine.position.stamp_us + 1 + len(self.raft.flight), self.clock.wall_us())
        gathered = self.proposals.build_next_entry(self.raft.term, stamp)
        if gathered is not None:
            data, done = gathered
            self.raft.flight.append((self.raft.last_index + 1, data, done))
        await turns(10)
        return None if gathered is None else gathered[0]

    async def commit(self) -> Applied:
        """Commit the oldest entry in flight."""
        index, data, done = self.raft.flight.pop(0)
        applied = self.solo.feed(index, self.raft.term, data)
        self.creators.on_applied(applied)
        done(CommitResult.COMMITTED, applied)
        for wanted, waiting in self.raft.waits:
            if wanted <= index and not waiting.done():
                waiting.set_result(None)
        await turns(10)
        return applied

    async def lose(self, fate: CommitResult) -> None:
        """End the oldest entry in flight with this outcome."""
        _, _, done = self.raft.flight.pop(0)
        done(fate, None)
        await turns(10)

    async def confirm(self, refusal: Exception | None = None) -> None:
        """End the open read rounds."""
        for asked in self.raft.rounds:
            if not asked.done() and refusal is None:
                asked.set_result(0)
            elif not asked.done() and refusal is not None:
                asked.set_exception(refusal)
        await turns(10)

    def paused(self, **how: Any) -> ProposalItem:
        return self.solo.item(self.solo.document("CONTROL_PAUSED", {"reason": "a story"}, **how))

    def stale(self, **how: Any) -> ProposalItem:
        return self.paused(head=digest("solo", "long ago"), **how)

    def created(self, project: str, brief: str = "a story") -> ProposalItem:
        return self.solo.item(self.solo.document("PROJECT_CREATED", {"brief": brief}, project=project))


async def one(asked: asyncio.Task[list[Answer]]) -> Answer:
    async with asyncio.timeout(DECIDED_SECONDS):
        (answer,) = await asked
    return answer


def unavailable(answer: Answer) -> tuple[Code, bool]:
    assert isinstance(answer, Unavailable), answer
    return answer.code, answer.admitted


def refused(answer: Answer) -> Code:
    assert isinstance(answer, Refused), answer
    return answer.code


def accepted(answer: Answer) -> Accepted:
    assert isinstance(answer, Accepted), answer
    return answer


@pytest.fixture
def leader() -> Leader:
    solo = Solo(the_chart())
    steer.drive(solo, lambda regions: regions.boot.phase == "LICENSED", seats=3)
    return Leader(solo)


# --- accepted ---------------------------------------------------------------------------------------------------------


async def test_an_accepted_proposal_is_answered_after_its_entry_has_committed(leader: Leader) -> None:
    asked = await leader.ask(leader.paused())
    assert leader.raft.kicks == 1
    assert await leader.gather() is not None
    assert not asked.done(), "on its way is not applied"
    applied = await leader.commit()
    assert (await one(asked)) == applied.outcomes[0]
    assert leader.solo.regions().pause.phase == "PAUSED"


async def test_waiting_proposals_share_an_entry_and_are_answered_in_order(leader: Leader) -> None:
    first = await leader.ask(leader.created("a"), leader.stale(), leader.created("b"))
    second = await leader.ask(leader.created("c"))
    data = await leader.gather()
    assert data is not None and len(decode_entry(data).items) == 3
    assert await leader.gather() is None
    await leader.commit()
    a, stale, b = await first
    assert [accepted(a).project, refused(stale), accepted(b).project] == ["a", Code.STALE_STATE, "b"]
    assert accepted(await one(second)).project == "c"


async def test_an_entry_is_judged_on_top_of_those_in_flight(leader: Leader) -> None:
    first = await leader.ask(leader.paused())
    await leader.gather()
    second = await leader.ask(leader.paused())
    assert await leader.gather() is None
    await leader.confirm()
    assert not second.done(), "the state it was judged on is not committed"
    await leader.commit()
    assert accepted(await one(first))
    verdict = await one(second)
    assert isinstance(verdict, Refused) and verdict.code is Code.STALE_STATE and verdict.head == leader.solo.head()


# --- refused ----------------------------------------------------------------------------------------------------------


async def test_a_refusal_is_sent_after_the_entry_of_the_same_batch_has_committed(leader: Leader) -> None:
    stale = await leader.ask(leader.stale())
    _ = await leader.ask(leader.created("a"))
    await leader.gather()
    assert not stale.done()
    await leader.commit()
    assert refused(await one(stale)) is Code.STALE_STATE
    assert not leader.raft.rounds, "the commit confirmed it"


@pytest.mark.parametrize("refusal", [NotLeader("deposed"), NoQuorum("alone")])
async def test_a_refusal_alone_is_sent_only_after_a_read_round(leader: Leader, refusal: Exception) -> None:
    stale = await leader.ask(leader.stale())
    assert await leader.gather() is None
    assert not stale.done()
    await leader.confirm()
    assert refused(await one(stale)) is Code.STALE_STATE
    again = await leader.ask(leader.stale())
    await leader.gather()
    await leader.confirm(refusal)
    assert unavailable(await one(again)) == (Code.NO_LEADER, False)


async def test_a_refusal_from_an_earlier_term_is_not_sent(leader: Leader) -> None:
    stale = await leader.ask(leader.stale())
    await leader.gather()
    leader.raft.term += 1
    await leader.confirm()
    assert unavailable(await one(stale)) == (Code.NO_LEADER, False)


@pytest.mark.parametrize("fate", [CommitResult.REFUSED, CommitResult.UNKNOWN])
async def test_a_refusal_is_not_sent_if_the_entry_of_the_same_batch_is_lost(leader: Leader, fate: CommitResult) -> None:
    stale = await leader.ask(leader.stale())
    _ = await leader.ask(leader.created("a"))
    await leader.gather()
    await leader.lose(fate)
    assert unavailable(await one(stale)) == (Code.NO_LEADER, False)


async def test_a_proposal_that_breaks_a_law_gives_internal_and_does_not_enter_the_log(
    leader: Leader, monkeypatch: pytest.MonkeyPatch
) -> None:
    def breaks(context: object) -> Any:
        raise InvariantBroken("a law")

    monkeypatch.setitem(catalog.EFFECTS, the_chart().project.transitions["CONTROL_PAUSED"].effect or "", breaks)
    asked = await leader.ask(leader.paused())
    assert await leader.gather() is None
    await leader.confirm()
    assert refused(await one(asked)) is Code.INTERNAL


async def test_open_verdicts_are_answered_when_the_node_stops(leader: Leader) -> None:
    stale = await leader.ask(leader.stale())
    await leader.gather()
    for task in leader.tasks:
        task.cancel()
    assert unavailable(await one(stale)) == (Code.NO_LEADER, False)


# --- leadership, deadlines, load --------------------------------------------------------------------------------------


async def test_waiting_proposals_are_not_admitted_when_leadership_is_lost(leader: Leader) -> None:
    asked = await leader.ask(leader.paused())
    leader.proposals.refuse_queued_items("deposed")
    assert unavailable(await one(asked)) == (Code.NO_LEADER, False)
    assert await leader.gather() is None


@pytest.mark.parametrize(
    "fate, answered",
    [(CommitResult.REFUSED, (Code.NO_LEADER, False)), (CommitResult.UNKNOWN, (Code.OUTCOME_UNKNOWN, True))],
)
async def test_proposals_in_flight_are_answered_with_what_is_known_about_them(
    leader: Leader, fate: CommitResult, answered: tuple[Code, bool]
) -> None:
    asked = await leader.ask(leader.paused())
    await leader.gather()
    leader.proposals.refuse_queued_items("deposed")
    assert not asked.done()
    await leader.lose(fate)
    assert unavailable(await one(asked)) == answered


async def test_a_proposal_that_expires_in_the_queue_is_not_admitted(leader: Leader) -> None:
    asked = await leader.ask(leader.paused(), within=1.0)
    leader.clock.advance(1.0)
    assert unavailable(await one(asked)) == (Code.OVERLOADED, False)
    assert await leader.gather() is None, "taken out before it was answered"


async def test_a_proposal_that_expires_in_flight_is_unknown(leader: Leader) -> None:
    asked = await leader.ask(leader.paused(), within=1.0)
    await leader.gather()
    leader.clock.advance(1.0)
    assert unavailable(await one(asked)) == (Code.OUTCOME_UNKNOWN, True)
    await leader.commit()
    assert leader.solo.regions().pause.phase == "PAUSED"


async def test_a_leader_that_cannot_write_stamps_accepts_nothing(leader: Leader) -> None:
    leader.raft.clock_problem = "an hour off"
    asked = await leader.ask(leader.paused(), leader.stale())
    assert [unavailable(answer) for answer in await asked] == [(Code.CLOCK, False)] * 2


async def test_an_order_to_accept_the_clocks_waits_while_others_are_refused(leader: Leader) -> None:
    leader.raft.clock_problem = "all clocks jumped"
    transition, inputs = log_time.build_clock_acceptance_step(leader.solo.chart, leader.solo.now_ms, 0)
    accepting = leader.solo.document(transition, inputs, project=CLUSTER, signer="admin")
    order = await leader.ask(leader.solo.item(accepting))
    assert unavailable(await one(await leader.ask(leader.paused()))) == (Code.CLOCK, False)
    assert not order.done() and leader.proposals.has_accept_clocks_command()


@pytest.mark.slow
async def test_a_full_queue_refuses_proposals_and_drops_expired_ones(leader: Leader) -> None:
    item = leader.stale()
    crowd = await leader.ask(*[item] * QUEUE_ITEMS_MAX, within=1.0)
    late = await leader.ask(leader.paused())
    assert unavailable(await one(late)) == (Code.OVERLOADED, False)
    leader.clock.advance(1.0)
    assert {unavailable(answer) for answer in await settled(crowd, leader)} == {(Code.OVERLOADED, False)}
    again = await leader.ask(leader.paused())
    await leader.gather()
    await leader.commit()
    assert accepted(await one(again))


async def test_new_proposals_are_refused_at_once_while_old_ones_wait_too_long(leader: Leader) -> None:
    first = await leader.ask(leader.paused(), within=10.0)
    leader.clock.advance(WAIT_SECONDS_MAX + 0.1)
    assert unavailable(await one(await leader.ask(leader.stale()))) == (Code.OVERLOADED, False)
    await leader.gather()
    await leader.commit()
    assert accepted(await one(first)), "those that wait are still judged"


async def test_new_proposals_are_refused_at_once_if_they_would_wait_too_long(leader: Leader) -> None:
    allowed = int(WAIT_SECONDS_MAX / EXPECTED_SECONDS_PER_ITEM)
    asked = [await leader.ask(*[leader.stale()] * allowed)]
    assert leader.proposals.find_overload_refusal(extract_item_signer(leader.stale())) is None
    asked.append(await leader.ask(leader.stale()))
    refusal = leader.proposals.find_overload_refusal(extract_item_signer(leader.stale()))
    assert refusal is not None and (refusal.code, refusal.admitted) == (Code.OVERLOADED, False)
    assert f"{allowed + 1} proposals wait already" in refusal.reason
    await leader.gather()
    assert leader.proposals.find_overload_refusal(extract_item_signer(leader.stale())) is None
    assert not any(each.done() for each in asked)


async def test_callers_are_served_in_turn_and_each_in_order(leader: Leader) -> None:
    flood = [leader.created(f"pam-{number}") for number in range(2 * EVALUATED_PER_ENTRY_MAX)]
    _ = await leader.ask(*flood)
    _ = await leader.ask(*(by(leader, "ivy", f"ivy-{number}") for number in range(3)))
    served = await projects(leader)
    assert served[:6] == ["pam-0", "ivy-0", "pam-1", "ivy-1", "pam-2", "ivy-2"]
    assert served[6:] == [f"pam-{number}" for number in range(3, len(served) - 3)]


async def test_what_comes_in_one_request_stays_in_order_whoever_signed_it(leader: Leader) -> None:
    """A later step may build on an earlier one."""
    _ = await leader.ask(*(leader.created(f"pam-{number}") for number in range(3)))
    _ = await leader.ask(leader.created("first"), by(leader, "ivy", "second"))
    assert (await projects(leader))[-2:] == ["first", "second"]


@pytest.mark.slow
async def test_a_flood_makes_short_entries_only_while_there_are_light_callers(leader: Leader) -> None:
    _ = await leader.ask(*(leader.created(f"pam-{number}") for number in range(4 * EVALUATED_PER_ENTRY_MAX)))
    assert len(await projects(leader)) == EVALUATED_PER_ENTRY_MAX
    _ = await leader.ask(by(leader, "ivy", "ivy"))
    served = await projects(leader)
    assert "ivy" in served[:2] and len(served) == SHORT_ENTRY_PROPOSALS_MAX
    assert len(await projects(leader)) == SHORT_ENTRY_PROPOSALS_MAX
    leader.clock.advance(LIGHT_CALLER_SECONDS)
    assert len(await projects(leader)) == EVALUATED_PER_ENTRY_MAX


async def filling(leader):
    """Let a busy caller queue two proposals while four requests are unread."""
    _ = await leader.ask(leader.created("earlier-0"), leader.created("earlier-1"))
    await projects(leader)
    leader.proposals.set_unread_request_count(4)
    _ = await leader.ask(leader.created("pam-0"), leader.created("pam-1"))
    assert await leader.gather() is None
    leader.raft.kicks = 0


async def test_an_entry_is_put_off_until_it_has_four_fifths_of_the_requests(leader):
    await filling(leader)
    leader.proposals.set_unread_request_count(1)
    _ = await leader.ask(leader.created("pam-2"))
    assert not leader.raft.kicks
    _ = await leader.ask(leader.created("pam-3"))
    assert leader.raft.kicks
    assert await projects(leader) == ["pam-0", "pam-1", "pam-2", "pam-3"]


@pytest.mark.parametrize(("ending", "size"), [("all return", RETURNING_CALLERS_MIN), ("time is up", 1), ("light", 2)])
async def test_an_entry_waits_briefly_for_the_callers_of_the_last(leader, ending, size):
    _ = await leader.ask(*(leader.created(f"earlier-{number}") for number in range(RETURNING_CALLERS_MIN)))
    await leader.gather()
    await leader.commit()
    _ = await leader.ask(leader.created("pam-0"))
    assert await leader.gather() is None
    leader.raft.kicks = 0
    if ending == "all return":
        _ = await leader.ask(*(leader.created(f"pam-{number}") for number in range(1, size)))
    elif ending == "light":
        _ = await leader.ask(by(leader, "ivy", "ivy"))
    else:
        leader.clock.advance(RETURN_WAIT_SECONDS)
    assert leader.raft.kicks and len(await projects(leader)) == size


@pytest.mark.parametrize(("ending", "size"), [("ivy returns", 2), ("time is up", 1), ("another comes", 2)])
async def test_prompt_callers_wait_for_each_other_while_some_are_at_other_nodes(leader, ending, size):
    for number in range(2):
        leader.proposals.note_forwarded_items()
        for signer in ("pam", "ivy"):
            _ = await leader.ask(by(leader, signer, f"{signer}-{number}"))
        assert await leader.gather()
        leader.clock.advance(0.005)
        await leader.commit()
    _ = await leader.ask(by(leader, "pam", "pam-2"))
    leader.clock.advance(0.009)
    assert await leader.gather() is None
    leader.raft.kicks = 0
    if ending == "time is up":
        leader.clock.advance(0.002)
    else:
        _ = await leader.ask(by(leader, "ivy" if ending == "ivy returns" else "op", "last"))
    assert leader.raft.kicks and len(await projects(leader)) == size


async def test_an_entry_is_made_once_the_expected_requests_were_refused(leader):
    await filling(leader)
    leader.proposals.set_unread_request_count(0)
    assert leader.raft.kicks and await projects(leader) == ["pam-0", "pam-1"]


async def test_requests_that_bring_nothing_delay_an_entry_only_briefly(leader):
    await filling(leader)
    leader.clock.advance(ENTRY_FILL_SECONDS_MAX + 0.001)
    assert await projects(leader) == ["pam-0", "pam-1"]
    _ = await leader.ask(leader.created("alone"))
    assert await projects(leader) == ["alone"]


async def test_a_light_caller_does_not_wait_for_unread_requests(leader):
    await filling(leader)
    _ = await leader.ask(by(leader, "ivy", "ivy"))
    assert await projects(leader) == ["ivy", "pam-0", "pam-1"]


async def test_a_light_caller_overtakes_the_first_batch_of_another(leader: Leader) -> None:
    names = [f"batch-{number}" for number in range(SHORT_ENTRY_PROPOSALS_MAX)]
    documents = [leader.solo.document("PROJECT_CREATED", {"brief": "b"}, project=name, signer="op") for name in names]
    batch = await leader.ask(leader.solo.batch(documents, "op"))
    _ = await leader.ask(by(leader, "ivy", "ivy"))
    assert await projects(leader) == ["ivy"] and not batch.done()
    await projects(leader)
    assert [answer.project for answer in await batch if accepted(answer)] == names


@pytest.fixture
def short_slices(monkeypatch):
    monkeypatch.setattr("cluster.common.slices.STEPS_PER_SLICE_MAX", 2)


def three_creations(leader):
    documents = [leader.solo.document("PROJECT_CREATED", {"brief": "b"}, project=name, signer="op") for name in "abc"]
    return leader.solo.batch(documents, "op")


async def test_a_long_batch_is_evaluated_over_several_ticks_and_keeps_its_first_stamp(leader, short_slices):
    batch = await leader.ask(three_creations(leader))
    began_us = max(leader.clock.wall_us(), leader.solo.machine.position.stamp_us + 1)
    kicks = leader.raft.kicks
    assert await leader.gather() is None
    assert await leader.gather() is None, "a second tick in the same turn must not end the pause"
    leader.clock.advance(1)
    assert leader.proposals.has_pending_items() and leader.raft.kicks > kicks
    late = await leader.ask(leader.created("late"))
    assert decode_entry(await leader.gather()).stamp_us == began_us
    await leader.commit()
    assert [accepted(answer).project for answer in await batch] == ["a", "b", "c"]
    assert await projects(leader) == ["late"] and accepted(await one(late))


@pytest.mark.parametrize("cause", ["refusal", "deadline", "new term"])
async def test_a_batch_that_is_given_up_in_a_pause_is_never_appended(leader, short_slices, cause):
    batch = await leader.ask(three_creations(leader), within=5)
    assert await leader.gather() is None
    if cause == "refusal":
        leader.proposals.refuse_queued_items("n1 does not lead")
    elif cause == "deadline":
        leader.clock.advance(6)
    else:
        leader.raft.term += 1
    leader.clock.advance(PAUSE_SECONDS)
    assert await leader.gather() is None
    assert [unavailable(answer)[1] for answer in await batch] == [False] * 3
    assert not leader.proposals.has_pending_items()


async def test_what_shares_a_discarded_entry_is_told_so(leader, short_slices):
    noted = []
    leader.proposals.enqueue_note(OutboxDeliveredItem("slurp", ()), noted.append)
    others = await leader.ask(leader.created("first"), leader.stale(), three_creations(leader))
    assert await leader.gather() is None
    leader.proposals.refuse_queued_items("n1 does not lead")
    assert [unavailable(answer) for answer in await others] == [(Code.NO_LEADER, False)] * 5
    assert noted == [False]


async def test_an_entry_takes_no_more_items_once_they_have_been_slow(leader):
    leader.proposals._objection = lambda item: leader.clock.advance(0.6 * ENTRY_EVALUATION_SECONDS_MAX)
    _ = await leader.ask(*map(leader.created, "abc"))
    assert await projects(leader) == ["a", "b"]


async def test_only_those_who_have_much_waiting_are_refused(leader: Leader) -> None:
    _ = await leader.ask(*[leader.stale()] * (int(WAIT_SECONDS_MAX / EXPECTED_SECONDS_PER_ITEM) + 1))
    assert unavailable(await one(await leader.ask(leader.stale()))) == (Code.OVERLOADED, False)
    other = await leader.ask(by(leader, "ivy", "a"))
    assert await projects(leader) == ["a"]
    assert accepted(await one(other))


async def test_a_full_queue_turns_away_whoever_stands_last(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.proposals.queue.QUEUE_ITEMS_MAX", 3)
    flood = [await leader.ask(leader.created(f"pam-{number}")) for number in range(3)]
    _ = await leader.ask(by(leader, "ivy", "ivy"))
    assert unavailable(await one(flood[2])) == (Code.OVERLOADED, False)
    assert unavailable(await one(await leader.ask(leader.created("late")))) == (Code.OVERLOADED, False)
    assert await projects(leader) == ["pam-0", "ivy", "pam-1"]


async def test_what_was_turned_away_does_not_count_as_a_turn(leader: Leader) -> None:
    flood = await leader.ask(*(leader.created(f"pam-{number}") for number in range(EVALUATED_PER_ENTRY_MAX)))
    leader.proposals.refuse_queued_items("n1 does not lead")
    _ = await flood
    _ = await leader.ask(*(by(leader, "ivy", f"ivy-{number}") for number in range(5)))
    _ = await leader.ask(leader.created("pam"))
    assert "pam" in (await projects(leader))[:4]


def by(leader: Leader, signer: str, project: str) -> ProposalItem:
    """A new project of this signer."""
    return leader.solo.item(leader.solo.document("PROJECT_CREATED", {"brief": "b"}, project=project, signer=signer))


async def projects(leader: Leader) -> list[str]:
    """The projects that the next entry is about, in order."""
    data = await leader.gather()
    assert data is not None
    await leader.commit()
    leader.clock.advance(RETURN_WAIT_SECONDS)
    return [
        proposal.decode_proposal(item.sent).project
        for item in decode_entry(data).items
        if isinstance(item, ProposalItem)
    ]


async def settled(asked: asyncio.Task[list[Answer]], leader: Leader) -> list[Answer]:
    """The answers of many that fall due one after another."""
    async with asyncio.timeout(DECIDED_SECONDS):
        while not asked.done():
            await asyncio.sleep(0)
            leader.clock.advance(0)
    return asked.result()


async def test_the_size_of_the_queue_in_bytes_is_limited(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.proposals.queue.QUEUE_BYTES_MAX", 5_000)
    held = await leader.ask(leader.created("a", "x" * 4_000))
    late = await leader.ask(leader.created("b", "x" * 4_000))
    assert unavailable(await one(late)) == (Code.OVERLOADED, False)
    await leader.gather()
    after = await leader.ask(leader.created("c", "x" * 4_000))
    await leader.gather()
    await leader.commit()
    await leader.commit()
    assert accepted(await one(held)) and accepted(await one(after))


async def test_many_refusals_are_judged_in_slices(leader: Leader) -> None:
    flood = await leader.ask(*[leader.stale(key=f"flood{number}") for number in range(2 * EVALUATED_PER_ENTRY_MAX)])
    paused = await leader.ask(leader.paused())
    kicks = leader.raft.kicks
    assert await leader.gather() is None
    assert len(leader.raft.rounds) == 1 and leader.raft.kicks == kicks + 1, "more waits: another tick, soon"
    await leader.gather()
    assert await leader.gather() is not None, "whoever came last has his turn"
    await leader.confirm()
    await leader.commit()
    assert accepted(await one(paused))
    assert {refused(answer) for answer in await flood} == {Code.STALE_STATE}


async def test_an_entry_never_exceeds_the_size_limit_of_consensus(leader: Leader) -> None:
    """The size includes data that is added to an item, such as the names of all voters."""
    voters = tuple(f"{number:064x}" for number in range(1_000))
    items = [leader.created(f"p{number}", "x" * 60_000)._replace(voters=voters) for number in range(8)]
    asked = await leader.ask(*items)
    sizes = []
    while (data := await leader.gather()) is not None:
        sizes.append(len(data))
        await leader.commit()
    assert len(sizes) > 1 and max(sizes) < COMMAND_BYTES_MAX
    assert all(accepted(answer) for answer in await asked)


async def test_an_entry_with_notes_does_not_exceed_it_either(leader: Leader) -> None:
    voters = tuple(f"{number:064x}" for number in range(6_500))
    asked = await leader.ask(leader.created("p", "x" * 60_000)._replace(voters=voters))
    note = OutboxDeliveredItem("bubble", tuple((f"{number:064}", number) for number in range(1_000)))
    leader.proposals.enqueue_note(note, lambda committed: None)
    noted = await leader.gather()
    proposed = await leader.gather()
    assert noted is not None and proposed is not None and len(noted) + len(proposed) > COMMAND_BYTES_MAX
    await leader.commit()
    await leader.commit()
    assert accepted(await one(asked))


# --- duplicates -------------------------------------------------------------------------------------------------------


async def test_a_duplicate_of_a_committed_record_is_answered_at_once(leader: Leader) -> None:
    item = leader.paused()
    first = await leader.ask(item)
    await leader.gather()
    await leader.commit()
    again = await leader.ask(item)
    assert await leader.gather() is None
    recorded = accepted(await one(first))
    repeated = accepted(await one(again))
    assert repeated.duplicate and repeated.record_hash == recorded.record_hash
    assert not leader.raft.rounds, "a record stays true whoever leads"


@pytest.mark.parametrize("gathered_together", [True, False])
async def test_a_duplicate_of_a_proposal_in_flight_is_answered_together_with_it(
    leader: Leader, gathered_together: bool
) -> None:
    item = leader.paused()
    first = await leader.ask(item)
    if not gathered_together:
        await leader.gather()
    again = await leader.ask(item)
    await leader.gather()
    await leader.confirm()
    assert not first.done() and not again.done(), "nothing is durable yet"
    await leader.commit()
    recorded = accepted(await one(first))
    repeated = accepted(await one(again))
    assert repeated.duplicate and not recorded.duplicate
    assert repeated.record_hash == recorded.record_hash


@pytest.mark.parametrize("gathered_together", [True, False])
async def test_a_duplicate_of_a_proposal_in_flight_is_never_answered_as_not_admitted(
    leader: Leader, gathered_together: bool
) -> None:
    """The earlier attempt may be applied, and it is the same operation."""
    item = leader.paused()
    _ = await leader.ask(item)
    if not gathered_together:
        await leader.gather()
    late = await leader.ask(item, within=1.0)
    lost = await leader.ask(item)
    await leader.gather()
    leader.clock.advance(1.0)
    assert unavailable(await one(late)) == (Code.OUTCOME_UNKNOWN, True)
    if gathered_together:
        await leader.lose(CommitResult.UNKNOWN)
    await leader.confirm(NotLeader("deposed"))
    assert unavailable(await one(lost)) == (Code.OUTCOME_UNKNOWN, True)


async def test_another_operation_with_a_key_in_flight_is_refused_after_the_commit(leader: Leader) -> None:
    _ = await leader.ask(leader.paused(key="k"))
    other = await leader.ask(leader.solo.item(leader.solo.document("CONTROL_RESUMED", {"reason": "x"}, key="k")))
    await leader.gather()
    assert not other.done()
    await leader.commit()
    assert refused(await one(other)) is Code.IDEM_KEY_REUSED


# --- dry runs, batches, what travels with the entry -------------------------------------------------------------------


async def test_a_dry_run_gets_a_confirmed_verdict_and_changes_nothing(leader: Leader) -> None:
    head = leader.solo.head()
    wet = leader.paused()
    dry = leader.paused()
    asked = await leader.ask(dry, dry_run=True)
    assert await leader.gather() is None
    assert not asked.done()
    await leader.confirm()
    verdict = accepted(await one(asked))
    assert verdict.state_pre_hash == head
    assert FieldChange("Pause.Phase", "RUNNING", "PAUSED") in (verdict.changes or ())
    again = await leader.ask(wet)
    await leader.gather()
    await leader.commit()
    verdict = accepted(await one(again))
    assert (verdict.state_pre_hash, verdict.changes) == (head, None), "the dry run changed nothing"


async def test_a_dry_run_sees_earlier_proposals_and_does_not_affect_later_ones(leader: Leader) -> None:
    _ = await leader.ask(leader.paused())
    dry = await leader.ask(leader.paused(), dry_run=True)
    data = await leader.gather()
    assert data is not None and len(decode_entry(data).items) == 1
    await leader.commit()
    assert refused(await one(dry)) is Code.STALE_STATE


def chain(leader: Leader) -> Item:
    """Pause and resume, the second on what the first produces."""
    first = leader.solo.document("CONTROL_PAUSED", {"reason": "one"}, signer="op")
    second = leader.solo.document("CONTROL_RESUMED", {"reason": "two"}, signer="op", head="@prev")
    return leader.solo.batch([first, {**second, "hlc": str(leader.solo.next_hlc("default")._replace(counter=9))}], "op")


async def test_a_batch_is_judged_in_order_and_repeated_as_a_whole(leader: Leader) -> None:
    batch = chain(leader)
    dry = await leader.ask(batch, dry_run=True)
    await leader.gather()
    await leader.confirm()
    async with asyncio.timeout(DECIDED_SECONDS):
        first, second = await dry
    assert accepted(first).state_post_hash == accepted(second).state_pre_hash
    wet = await leader.ask(batch)
    await leader.gather()
    again = await leader.ask(batch)
    await leader.gather()
    await leader.commit()
    await leader.confirm()
    async with asyncio.timeout(DECIDED_SECONDS):
        records = [accepted(answer).record_hash for answer in await wet]
        repeated = [accepted(answer) for answer in await again]
    assert [answer.record_hash for answer in repeated] == records and all(answer.duplicate for answer in repeated)


async def test_an_entry_names_the_chart_that_will_be_in_force_when_it_is_applied(leader: Leader) -> None:
    """Otherwise the leader, which judges early, would accept a proposal that every follower refuses."""
    leader.solo.machine.build = next_build()
    follower = leader.solo.fork()
    inputs = {"chart_hash": next_chart().hash, "version": next_chart().version, "supported_by": ["n1", "n2", "n3"]}
    _ = await leader.ask(leader.solo.item(leader.solo.document("CHART_ACTIVATED", inputs)))
    await leader.gather()
    asked = await leader.ask(leader.created("a"))
    await leader.gather()
    for index, data, _ in list(leader.raft.flight):
        assert await leader.commit() == follower.feed(index, TERM, data)
    assert accepted(await one(asked))
    assert follower.machine.cluster_hash == leader.solo.machine.cluster_hash


async def test_facts_are_answered_after_their_commit(leader: Leader) -> None:
    body = {"units_free": 4}
    asked = await leader.ask(leader.solo.fact_item("capacity", "default", body))
    old = await leader.ask(leader.solo.fact_item("capacity", "default", body, observed_at=leader.solo.now_ms - 1))
    await leader.gather()
    assert not asked.done() and not old.done()
    await leader.commit()
    assert type(await one(asked)).__name__ == "FactAccepted"
    assert refused(await one(old)) is Code.FACT_REFUSED


# --- what one signer may create ---------------------------------------------------------------------------------------


def bounded(most: int, *created: str) -> Leader:
    """A leader with this quota of projects per signer. pam has created the given ones."""
    leader = Leader(most=most)
    for project in created:
        leader.creators.on_applied(leader.solo.apply(leader.created(project)))
    return leader


@pytest.mark.parametrize("dry_run", [False, True])
async def test_a_signer_over_its_quota_cannot_create_projects_and_gets_the_numbers(dry_run: bool) -> None:
    leader = bounded(2, "a", "b")
    asked = await leader.ask(leader.created("c"), dry_run=dry_run)
    assert await leader.gather() is None, "a refusal needs no log"
    assert not asked.done(), "it is a verdict on state that may not be the newest"
    await leader.confirm()
    answer = await one(asked)
    assert isinstance(answer, Refused) and answer.code is Code.TOO_MANY_PROJECTS
    assert (answer.project, answer.transition, answer.head) == ("c", "PROJECT_CREATED", leader.solo.head("c"))
    (reason,) = answer.reasons
    assert "has created 2 projects and would create 1 more; one signer may create 2" in reason
    assert leader.solo.principals["pam"] in reason
    assert leader.solo.machine.project("c") is None


async def test_projects_in_flight_and_in_the_same_entry_count_towards_the_quota() -> None:
    leader = bounded(3, "a")
    first = await leader.ask(leader.created("b"))
    await leader.gather()
    third = await leader.ask(leader.created("c"))
    fourth = await leader.ask(leader.created("d"))
    data = await leader.gather()
    assert data is not None and len(decode_entry(data).items) == 1
    await leader.commit()
    await leader.commit()
    assert accepted(await one(first)) and accepted(await one(third))
    assert refused(await one(fourth)) is Code.TOO_MANY_PROJECTS


async def test_lost_projects_do_not_count_towards_the_quota() -> None:
    leader = bounded(1)
    lost = await leader.ask(leader.created("a"))
    await leader.gather()
    await leader.lose(CommitResult.REFUSED)
    leader.solo.machine.pending.clear()  # as the node does when leadership moves
    again = await leader.ask(leader.created("b"))
    assert await leader.gather() is not None
    await leader.commit()
    assert unavailable(await one(lost)) == (Code.NO_LEADER, False)
    assert accepted(await one(again))


async def test_a_signer_over_its_quota_can_do_everything_except_create_projects() -> None:
    leader = bounded(1, "a")
    again = leader.solo.item(leader.solo.document("CONTROL_PAUSED", {"reason": "x"}, project="a", signer="op"))
    other = leader.solo.item(leader.solo.document("PROJECT_CREATED", {"brief": "b"}, project="b", signer="ivy"))
    asked = await leader.ask(again, other)
    assert await leader.gather() is not None
    await leader.commit()
    assert all(map(accepted, await asked)), "each signer has a share of its own"


@pytest.mark.parametrize("most", [0, 1])
async def test_the_quota_does_not_apply_to_nodes_and_the_default_project_and_0_means_none(most: int) -> None:
    leader = bounded(most)
    leader.creators.on_applied(leader.solo.apply(leader.paused(signer="op")))
    items = [
        leader.solo.item(leader.solo.document("PROJECT_CREATED", {"brief": "b"}, project=name, signer=who))
        for name, who in (("a", "n1"), ("b", "n1"), ("c", "op"))
    ]
    asked = await leader.ask(*items)
    assert await leader.gather() is not None
    await leader.commit()
    assert all(map(accepted, await asked)), "op has touched default first, and created nothing yet"


async def test_a_signed_batch_over_the_quota_is_refused_except_for_duplicates() -> None:
    leader = bounded(2, "a")
    solo = leader.solo
    before = solo.document("PROJECT_CREATED", {"brief": "b"}, project="b", signer="pam")
    leader.creators.on_applied(solo.apply(solo.item(before)))
    sent = [
        before,
        solo.document("PROJECT_CREATED", {"brief": "c"}, project="c", signer="pam"),
        solo.document("BOOT_CONFIGURED", {"chart_hash": solo.chart.hash}, project="a", signer="pam"),
    ]
    asked = await leader.ask(solo.batch(sent, "pam"))
    assert await leader.gather() is None
    await leader.confirm()
    recorded, new, beside = await asked
    assert accepted(recorded).duplicate
    assert [refused(new), refused(beside)] == [Code.TOO_MANY_PROJECTS] * 2


async def test_a_heartbeat_is_judged_after_the_entries_in_flight():
    leader = Leader()
    solo = leader.solo
    steer.drive(solo, lambda regions: regions.lifecycle.phase == "PROJECT_LIFECYCLE")
    pool = {"kind": "sh", "role": "work", "lease_ms": 1_000, "heartbeats": True}
    subject = f"pool/default/{solo.principals['alice']}"

    async def send_heartbeat_behind(transition, inputs, signer):
        leader.clock.set_wall_time_us(solo.now_ms * 1000)
        step = await leader.ask(solo.item(solo.document(transition, inputs, signer=signer)))
        await leader.gather()
        heartbeat = await leader.ask(
            solo.fact_item("heartbeat", subject, {}, by="alice", expires_at=solo.now_ms + 1_000)
        )
        await leader.gather()
        while leader.raft.flight:
            await leader.commit()
        await leader.confirm()
        accepted(await one(step))
        return await one(heartbeat)

    assert isinstance(await send_heartbeat_behind("AGENTS_PRESENT", pool, "alice"), FactAccepted)
    solo.now_ms += 5_000
    assert refused(await send_heartbeat_behind("LEASES_EXPIRED", {}, "n1")) is Code.FACT_REFUSED
