"""A caller whose clock is wrong: each kind of signed request gets through, and a useless correction is not repeated."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from email.utils import formatdate
from typing import Any

import pytest

from swoosh.client import Accepted, Client, Draft, FactAccepted, Refused
from swoosh.client.transport import HttpReply
from swoosh.hlc import HLC, parse_timestamp
from tests.helpers.standins.scripted_transport import Asked, LeapClock, Script, accepted, client, refused, reply

SKEW_MS = 500
FRESH_MS = 30_000
NOW_MS = parse_timestamp("2026-03-04T05:06:07.890Z")


class WrongClock(LeapClock):
    """Wrong by so many milliseconds."""

    def __init__(self, off_ms: int) -> None:
        super().__init__()
        self.off_ms = off_ms

    def wall_us(self) -> int:
        return (NOW_MS + self.off_ms) * 1000 + round(self.now * 1_000_000)


def judged(asked: Asked) -> HttpReply:
    """A node's answer, as far as it depends on the time."""
    document = asked.document
    if "observed_at" in document:
        good = -60_000 < document["observed_at"] - NOW_MS <= SKEW_MS
        return dated(reply(200, kind="agent", subject="s", digest="d", index=1) if good else refused("FACT_REFUSED"))
    if "order" in document:
        good = abs(HLC.parse(document["hlc"]).ms - NOW_MS) <= FRESH_MS
        return dated(reply(200, success=True) if good else refused("HLC_SKEW"))
    [proposal] = document.get("proposals", [document])
    good = HLC.parse(proposal["hlc"]).ms - NOW_MS <= SKEW_MS
    answer = accepted(asked) if good else refused("HLC_SKEW")
    if "proposals" in document:
        answer = reply(200, outcomes=[{"status": answer.status, **json.loads(answer.body)}])
    return dated(answer)


def dated(answer: HttpReply, ms: int = NOW_MS) -> HttpReply:
    return HttpReply(answer.status, {**answer.headers, "date": formatdate(ms // 1000, usegmt=True)}, answer.body)


async def batched(caller: Client) -> object:
    [outcome] = await caller.batch([Draft("T")])
    return outcome


CALLS: dict[str, Callable[[Client], Awaitable[Any]]] = {
    "proposal": lambda caller: caller.propose("T"),
    "batch": batched,
    "fact": lambda caller: caller.fact("agent", "s", {}),
    "order": lambda caller: caller.order("snapshot", "n1", "http://n1"),
}


@pytest.mark.parametrize("off_ms", [-3_600_000, -3_000, 0, 700, 3_000, 3_600_000])
@pytest.mark.parametrize("call", CALLS)
async def test_a_caller_with_a_wrong_clock_succeeds(call: str, off_ms: int) -> None:
    script = Script([judged])
    caller = client(script, clock=WrongClock(off_ms))
    for _ in range(3):
        outcome = await CALLS[call](caller)
        assert isinstance(outcome, Accepted | FactAccepted) or outcome == {"success": True}
    assert len(script.posts) <= 4, "the difference is learnt once"


@pytest.mark.parametrize("call", CALLS)
async def test_a_clock_may_be_set_right_while_a_caller_runs(call: str) -> None:
    clock = WrongClock(3_600_000)
    caller = client(Script([judged]), clock=clock)
    for off_ms in (3_600_000, 0, 3_600_000):
        clock.off_ms = off_ms
        outcome = await CALLS[call](caller)
        assert isinstance(outcome, Accepted | FactAccepted) or outcome == {"success": True}


class Far(Script):
    """Other calls are made before this one is answered."""

    async def request(self, *asked: Any, **options: Any) -> HttpReply:
        await asyncio.sleep(0)
        return await super().request(*asked, **options)


@pytest.mark.parametrize("call", CALLS)
async def test_calls_at_the_same_time_are_all_corrected(call: str) -> None:
    caller = client(Far([judged]), clock=WrongClock(3_600_000))
    outcomes = await asyncio.gather(*(CALLS[call](caller) for _ in range(3)))
    assert not [each for each in outcomes if isinstance(each, Refused)]


async def test_stamps_still_follow_what_the_cluster_has_answered() -> None:
    later = "2026-03-04T05:06:08.100+00:00#7"
    script = Script([lambda asked: accepted(asked, hlc=later), judged])
    caller = client(script, clock=WrongClock(3_000))
    for _ in range(2):
        await caller.propose("T")
    assert HLC.parse(script.posts[-1].document["hlc"]) > HLC.parse(later)


async def test_a_date_that_misled_the_caller_has_no_effect_on_later_calls() -> None:
    script = Script([dated(refused("HLC_SKEW"), NOW_MS + 86_400_000), judged])
    caller = client(script, clock=WrongClock(0))
    assert isinstance(await caller.propose("T"), Refused)
    assert isinstance(await caller.propose("T"), Accepted)
