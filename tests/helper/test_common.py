"""The loop of a worker: read the committed state, propose one step, and read again."""

import pytest

from cluster.helper.common import WorkerDone, WorkerGaveUp, WorkerStep, WorkerWait, run_worker_loop
from swoosh.client import State, Unavailable
from swoosh.client.transport import HttpReply, ResponseLost
from swoosh.outcome import ADVICE, Code
from tests.helpers.standins.scripted_transport import (
    HEAD,
    LATER,
    Answer,
    Asked,
    LeapClock,
    Script,
    accepted,
    client,
    refused,
)


class World:
    """A project that is at its goal once its state is LATER, and a worker that does not know it yet."""

    regions: tuple[str, ...] = ()
    step = WorkerStep("INGESTION_FETCHED", {"content_hash": HEAD}, advice="ask ivy")

    def __init__(self, *answers: Answer) -> None:
        self.script = Script(answers)
        self.clock = LeapClock()
        self.said: list[str] = []
        self.looks = 0

    async def decide(self, seen: State | None) -> WorkerStep | WorkerWait | WorkerDone:
        assert seen is not None
        self.looks += 1
        return WorkerDone("there") if seen.state_hash == LATER else self.step

    async def run(self) -> WorkerDone:
        return await run_worker_loop(
            client(self.script, clock=self.clock), "atlas", self, clock=self.clock, say=self.said.append
        )

    def moves(self, reply: HttpReply) -> Answer:
        """An answer after which the state is LATER."""

        def answer(_: Asked) -> HttpReply:
            self.script.head = LATER
            return reply

        return answer

    def keys(self) -> list[str]:
        return [asked.document["idem_key"] for asked in self.script.posts]


async def test_a_worker_decides_on_the_state_it_read_and_stops_at_its_goal() -> None:
    world = World()
    world.script.answers = [world.moves(accepted())]
    assert await world.run() == WorkerDone("there")
    (sent,) = world.script.posts
    assert sent.document["current_state_hash"] == HEAD
    assert world.said == ["INGESTION_FETCHED accepted at index 9"]


async def test_the_same_step_from_the_same_state_is_the_same_operation() -> None:
    """A worker that was killed before it got its answer sends the same proposal again."""
    first, second = World(), World()
    for world in (first, second):
        world.script.answers = [world.moves(accepted())]
        await world.run()
    assert first.keys() == second.keys()
    later = World()
    later.script.head = "sha256-" + "c" * 64
    later.script.answers = [later.moves(accepted())]
    await later.run()
    assert later.keys() != first.keys()


@pytest.mark.parametrize("code", [Code.STALE_STATE, Code.IDEM_KEY_REUSED])
async def test_after_a_stale_proposal_a_worker_reads_again_at_once(code: Code) -> None:
    world = World()
    world.script.answers = [world.moves(refused(code))]
    await world.run()
    assert (world.looks, world.clock.naps, world.said) == (2, [], [])


async def test_a_worker_waits_for_a_temporary_refusal_and_reports_it_once() -> None:
    world = World()
    no = refused(Code.GUARD_REJECTED, retryable=ADVICE[Code.GUARD_REJECTED].retryable)
    world.script.answers = [no, no, no, world.moves(accepted())]
    await world.run()
    assert len(world.script.posts) == 4 and world.said[0].endswith("; ask ivy")
    assert [line.partition(":")[0] for line in world.said] == [
        "INGESTION_FETCHED is refused",
        "INGESTION_FETCHED accepted at index 9",
    ]


async def test_a_permanent_refusal_ends_the_worker() -> None:
    world = World(refused(Code.NOT_AUTHORISED, retryable=ADVICE[Code.NOT_AUTHORISED].retryable))
    with pytest.raises(WorkerGaveUp, match="because NOT_AUTHORISED"):
        await world.run()


async def test_a_worker_that_has_never_reached_a_node_ends_if_another_server_answers() -> None:
    world = World()
    world.script._state = lambda _: HttpReply(404, {}, b"404 page not found")
    with pytest.raises(Unavailable, match="not a response from a SWOOSH node"):
        await world.run()


async def test_after_an_unknown_outcome_a_worker_reads_the_state() -> None:
    world = World()

    def lost(_: Asked) -> HttpReply:
        world.script.head = LATER  # it was applied anyway
        raise ResponseLost("gone")

    world.script.answers = [lost]
    assert await world.run() == WorkerDone("there")
    assert len(set(world.keys())) == 1


@pytest.mark.parametrize(
    ("answer", "seconds"),
    [(refused("NO_QUORUM", 503), 0), (HttpReply(429, {"retry-after": "600"}, b""), 600)],
    ids=["unreachable", "busy"],
)
async def test_a_worker_waits_for_the_cluster_as_long_as_it_asks(answer: HttpReply, seconds: int) -> None:
    world = World()
    world.script.answers = [world.moves(accepted())]
    state = world.script._state
    away = iter([True])

    def first_away(asked: Asked) -> HttpReply:
        return answer if "/state" in asked.url and next(away, False) else state(asked)

    world.script._state = first_away  # type: ignore[method-assign]
    began = world.clock.monotonic()
    assert await world.run() == WorkerDone("there")
    assert world.clock.monotonic() - began >= seconds
