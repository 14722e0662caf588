"""The BACKBEAT provider: the frames it records, the claims it sends, and the times when it must send nothing."""

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from chaos.workload import steer
from chaos.workload.solo import Solo, the_chart
from cluster.providers import backbeat
from cluster.providers.backbeat import CLOSE_AHEAD_SECONDS, POLL_SECONDS, RECONNECT_SECONDS
from cluster.providers.beats import BEAT_PHASES, BackbeatStatusMessage
from cluster.standins import backbeat as standin
from cluster.standins.backbeat import BeatPhase
from swoosh import facts, signing, windows
from swoosh.facts import StoredFact
from tests.helpers.node.backbeat_node import CLAIMS, PACE_MS, REPORTS, BackbeatNode

WINDOW = "a" * 32
LATER = "b" * 32
BEAT_MS = 60_000
THIRD_MS = BEAT_MS // 3


@pytest.fixture
async def band() -> AsyncIterator[BackbeatNode]:
    made = BackbeatNode()
    await made.start()
    yield made
    await made.stop()


def frame(
    band: BackbeatNode, beat: int, phase: str = "plan", *, left_ms: int = THIRD_MS, **change: Any
) -> dict[str, Any]:
    """A correct frame for the current time, at 1 BPM. The phase ends in ``left_ms``."""
    now = band.now_ms
    span = BeatPhase(beat, beat % 4 == 0, phase, WINDOW, 1.0, now + left_ms - THIRD_MS, now + left_ms)
    return standin.build_beat_frame("lab", span) | change


def report(first: int, last: int, window: str = WINDOW) -> dict[str, Any]:
    bar = [BeatPhase(beat, False, "plan", window, 1.0, 0, 1) for beat in (first, last)]
    return standin.build_bar_report(bar[0], bar[1])


# --- what is put on record --------------------------------------------------------------------------------------------


async def test_a_frame_becomes_a_fact_that_is_valid_while_its_window_is_known(band: BackbeatNode) -> None:
    assert band.provider.problem is not None and "no fresh beat" in band.provider.problem
    await band.hear(frame(band, 480))
    (fact,) = band.facts
    assert (fact.kind, fact.subject, fact.gathered_term) == ("beat", "backbeat", 1)
    assert fact.expires_at - fact.observed_at == 2 * BEAT_MS, "two beats at its own tempo"
    assert fact.body["tempo_mbpm"] == 1_000 and fact.body["deadline_at"] == fact.observed_at + THIRD_MS
    await band.pass_ms(100)
    assert band.provider.problem is None
    assert windows.find_current_window(band.solo.machine.registry, band.now_ms) is not None


async def test_the_lifetime_of_a_frame_depends_on_the_tempo(band: BackbeatNode) -> None:
    await band.hear(frame(band, 1, tempo_bpm=24.0))
    await band.hear(frame(band, 2, tempo_bpm=0.5))
    assert [fact.expires_at - fact.observed_at for fact in band.facts] == [5_000, 240_000]


async def test_only_later_frames_count(band: BackbeatNode) -> None:
    for beat, phase in ((5, "execute"), (5, "execute"), (5, "plan"), (4, "review"), (5, "review"), (6, "plan")):
        await band.hear(frame(band, beat, phase))
    assert band.recorded() == [(5, "execute"), (5, "review"), (6, "plan")]
    assert band.provider.counts["repeated"] == 1 and band.provider.counts["backward"] == 2


async def test_a_finished_phase_opens_no_window(band: BackbeatNode) -> None:
    await band.hear(frame(band, 5, left_ms=0))
    await band.hear(frame(band, 5, "execute", left_ms=-1))
    assert not band.facts and band.provider.counts["late"] == 2
    await band.pass_ms(200)
    assert band.provider.problem is not None and "2 late" in band.provider.problem


@pytest.mark.slow
async def test_a_restarted_pulse_is_accepted_after_its_old_count_has_expired(band: BackbeatNode) -> None:
    await band.hear(frame(band, 900))
    await band.pass_ms(2 * BEAT_MS - 2 * PACE_MS)
    await band.hear(frame(band, 0))
    assert band.recorded() == [(900, "plan")] and band.provider.counts["backward"] == 1
    await band.hear(frame(band, 0, "execute"))
    assert band.recorded() == [(900, "plan"), (0, "execute")]


async def test_missing_beats_are_counted(band: BackbeatNode) -> None:
    for beat in (1, 2, 5):
        await band.hear(frame(band, beat))
    assert band.provider.counts["missing"] == 2


async def test_only_the_newest_frame_of_a_burst_is_proposed(band: BackbeatNode) -> None:
    band.stuck = asyncio.Event()
    await band.hear(frame(band, 1))
    for beat in (2, 4, 3):
        await band.hear(frame(band, beat))
    await band.hear(report(0, 3), REPORTS)
    assert not band.facts
    band.stuck.set()
    await band.turn()
    await band.pass_ms(PACE_MS)
    assert band.recorded() == [(1, "plan"), (4, "plan")] and band.recorded("bar_report") == [3]
    assert band.provider.counts["collapsed"] == 2


async def test_a_flood_of_frames_does_not_fill_the_log(band: BackbeatNode) -> None:
    for beat in range(500):
        band.say(frame(band, beat))
        await band.pass_ms(1)
    assert 20 <= len(band.facts) <= 26, "one in 20 ms at most"
    await band.pass_ms(20)
    assert band.recorded()[-1] == (499, "plan")


async def test_facts_of_another_provider_are_treated_like_our_own(band: BackbeatNode) -> None:
    strange = facts.BeatFact("lab", 5, False, "coda", band.now_ms + 1, 0, WINDOW)
    band.solo.fact("beat", "backbeat", msgspec.to_builtins(strange), by="probe")
    await band.hear(frame(band, 4))
    await band.hear(report(0, 3), REPORTS)
    await band.hear(frame(band, 5))
    assert band.recorded() == [(5, "plan")] and band.recorded("bar_report") == [3]


async def test_frames_for_another_cluster_are_ignored(band: BackbeatNode) -> None:
    await band.hear(frame(band, 1, cluster_id="attic"))
    assert not band.facts and band.provider.counts["foreign"] == 1


async def test_malformed_frames_are_counted_and_reported_once(
    band: BackbeatNode, capsys: pytest.CaptureFixture[str]
) -> None:
    for _ in range(3):
        await band.hear({"bar": 1, "beat": 2})
        await band.hear(b"noise")
    await band.hear(frame(band, 1))
    assert band.recorded() == [(1, "plan")]
    assert band.provider.counts["legacy"] == band.provider.counts["malformed"] == 3
    assert capsys.readouterr().out.count("messages are ignored") == 2


async def test_the_newest_report_is_recorded(band: BackbeatNode) -> None:
    await band.hear(report(0, 3), REPORTS)
    await band.hear(report(0, 3), REPORTS)
    await band.hear(report(4, 7, LATER), REPORTS)
    await band.hear(report(0, 3), REPORTS)
    assert band.recorded("bar_report") == [3, 7]
    held = band.held("bar_report")
    assert held is not None and held["window_id"] == LATER
    assert len({fact.subject for fact in band.facts}) == 1, "reports replace each other: the board does not grow"


async def test_a_new_leader_treats_frames_like_the_old_one(band: BackbeatNode) -> None:
    await band.hear(frame(band, 7))
    await band.stop()
    await band.start()
    for beat, phase in ((7, "plan"), (6, "review"), (7, "execute")):
        await band.hear(frame(band, beat, phase))
    assert band.recorded() == [(7, "plan"), (7, "execute")]


async def test_a_fact_that_is_refused_is_tried_with_the_next_frame(band: BackbeatNode) -> None:
    probe = band.solo.principals["probe"]
    assert band.solo.propose("IDENTITY_REVOKED", {"principal": probe, "reason": "a story"})
    await band.hear(frame(band, 1))
    await band.hear(frame(band, 2))
    assert band.provider.counts["refused"] == 2 and band.held() is None


# --- laws of the rule -------------------------------------------------------------------------------------------------

NOW = 10**12
BODIES = st.builds(
    lambda beat, phase, left: facts.BeatFact("lab", beat, False, phase, NOW + left, 1_000, WINDOW),
    st.integers(0, 6),
    st.sampled_from(BEAT_PHASES),
    st.integers(-2, 2),
)


def known(body: facts.BeatFact, left_ms: int) -> StoredFact:
    return StoredFact("beat", "backbeat", NOW - 5, 0, NOW + left_ms, msgspec.to_builtins(body), "p", "d")


@pytest.mark.slow
@given(BODIES, BODIES, st.integers(-2, 2))
def test_an_accepted_frame_is_later_or_follows_an_expired_one(
    body: facts.BeatFact, on_record: facts.BeatFact, left_ms: int
) -> None:
    reason = backbeat.explain_why_message_is_dropped(body, known(on_record, left_ms), NOW)
    later = (body.beat_index, BEAT_PHASES.index(body.phase)) > (
        on_record.beat_index,
        BEAT_PHASES.index(on_record.phase),
    )
    assert (reason is None) == (body.deadline_at > NOW and (later or left_ms <= 0))


@pytest.mark.slow
@given(st.lists(BODIES, max_size=30))
def test_the_beat_index_only_increases_in_any_order_of_frames(heard: list[facts.BeatFact]) -> None:
    held: StoredFact | None = None
    positions = []
    for body in heard:
        if backbeat.explain_why_message_is_dropped(body, held, NOW) is None:
            held = known(body, 1)
            positions.append(backbeat.compute_beat_sort_key(body))
    assert positions == sorted(set(positions))
    assert {*positions[-1:]} == {*sorted(backbeat.compute_beat_sort_key(b) for b in heard if b.deadline_at > NOW)[-1:]}


# --- laws of the windows ----------------------------------------------------------------------------------------------

CLASSES = ("plan", "work", "review", "reverb")


@pytest.mark.slow
@settings(max_examples=60)
@given(
    st.sampled_from(BEAT_PHASES),
    st.integers(1, 1000),
    st.integers(1, 10_000),
    st.integers(0, 5_000),
    st.sampled_from([None, WINDOW, LATER]),
    st.sampled_from(["", WINDOW, LATER]),
    st.sampled_from([WINDOW, LATER]),
)
def test_a_frame_opens_windows_exactly_as_the_contract_says(
    phase: str, left_ms: int, tenths: int, age_ms: int, reported: str | None, active: str, named: str
) -> None:
    """Compares the verdict with the rules of the contract, for any frame, report, project and time."""
    solo = Solo(the_chart(), settings={"window_source": "backbeat"})
    deadline = solo.now_ms + left_ms
    body = facts.BeatFact("lab", 9, False, phase, deadline, tenths * 100, WINDOW)
    solo.fact("beat", "backbeat", msgspec.to_builtins(body), expires_at=solo.now_ms + 10**9)
    if reported is not None:
        said = facts.BarReportFact(reported, 0, 8)
        solo.fact("bar_report", "backbeat", msgspec.to_builtins(said))
    now = solo.now_ms + age_ms
    fresh = age_ms < 2 * 600_000 // tenths
    running = fresh and now < deadline
    ended = active != WINDOW or reported == active
    expected = {
        "plan": running and phase != "review" and named == WINDOW,
        "work": running and phase != "review" and named == WINDOW,
        "review": running and phase == "review" and named == WINDOW,
        "reverb": running and phase != "review" and bool(active) and named == active and ended,
    }
    registry = solo.machine.registry
    assert {each: windows.verdict(each, named, active, registry, now).ok for each in CLASSES} == expected
    assert windows.check_window_is_new(named, active, registry, now).ok == (fresh and active != WINDOW)


# --- what is claimed --------------------------------------------------------------------------------------------------


async def test_the_cluster_sends_one_claim_per_beat_signed_by_the_node(band: BackbeatNode) -> None:
    for beat, phase in ((1, "plan"), (1, "execute"), (1, "review"), (2, "plan"), (2, "plan")):
        await band.hear(frame(band, beat, phase, hlc="ffff:ffff:0007"))
    claims = [msgspec.json.decode(said.data, type=BackbeatStatusMessage) for said in band.broker.said]
    assert [claim.beat_index for claim in claims] == [1, 2]
    first = claims[0]
    said = band.broker.said[0]
    assert said.subject == CLAIMS and said.headers["X-Key"] == band.solo.principals["probe"]
    public = band.solo.keys["probe"].public_key().public_bytes_raw()
    assert signing.is_signature_valid(public, said.data, said.headers["X-Signature"])
    assert not signing.is_signature_valid(public, said.data + b" ", said.headers["X-Signature"])
    assert (first.agent_id, first.state, first.notes) == ("swoosh", "idle", "1 idle")
    assert first.hlc == f"ffff:0000:{band.solo.principals['probe'][-4:]}", "the counter wraps"
    assert set(json.loads(said.data)) == {"type", "agent_id", "beat_index", "state", "notes", "hlc"}


async def test_a_claim_reports_the_phase_of_most_projects() -> None:
    band = BackbeatNode(window_source="always_open")
    solo = band.solo
    steer.drive(solo, lambda r: r.execution.phase == "WORK")
    await band.start()
    await band.hear(frame(band, 1))
    solo.project = "atlas"
    steer.drive(solo, lambda r: r.execution.phase == "REVIEW")
    solo.project = "borea"
    steer.drive(solo, lambda r: r.execution.phase == "REVIEW")
    await band.hear(frame(band, 2))
    solo.propose("CONTROL_PAUSED", {"reason": "a story"}, project="default")
    await band.hear(frame(band, 3))
    claims = [msgspec.json.decode(said.data, type=BackbeatStatusMessage) for said in band.broker.said]
    assert [(claim.state, claim.notes) for claim in claims] == [
        ("executing", "1 executing"),
        ("reviewing", "1 executing, 2 reviewing"),
        ("reviewing", "2 reviewing, 1 blocked"),
    ]
    await band.stop()


# --- when nothing may leave -------------------------------------------------------------------------------------------


async def test_the_connection_follows_the_license_gate(band: BackbeatNode) -> None:
    assert len(band.broker.lines) == 1
    band.gate.closed = "the license of this cluster is denied"
    await band.pass_ms(round(POLL_SECONDS * 1000))
    assert not band.broker.lines and band.provider.problem == band.gate.closed
    await band.pass_ms(10_000)
    assert not band.broker.lines
    band.gate.closed = None
    await band.pass_ms(round(RECONNECT_SECONDS * 1500))
    assert len(band.broker.lines) == 1


async def test_the_connection_closes_shortly_before_grace_ends() -> None:
    """An open connection answers pings, and closing it sends a packet too."""
    band = BackbeatNode(license_grace_ms=60_000)
    band.grant_license(lasts_ms=60_000)
    await band.start()
    over = band.now_ms + 120_000
    while band.broker.lines:
        await band.pass_ms(50)
    assert over - CLOSE_AHEAD_SECONDS * 1000 <= band.now_ms < over
    await band.pass_ms(60_000)
    assert not band.broker.lines, "nor is a new one begun"
    band.grant_license(lasts_ms=10**9)
    await band.pass_ms(round(RECONNECT_SECONDS * 1500))
    assert band.broker.lines
    await band.stop()


async def test_nothing_is_published_after_the_gate_has_closed(band: BackbeatNode) -> None:
    band.stuck = asyncio.Event()
    await band.hear(frame(band, 1))
    band.gate.closed = "over"
    band.stuck.set()
    await band.turn()
    assert band.recorded() == [(1, "plan")] and not band.broker.said


async def test_a_blocked_entry_does_not_keep_the_connection_open(band: BackbeatNode) -> None:
    band.stuck = asyncio.Event()
    await band.hear(frame(band, 1))
    band.gate.closed = "over"
    await band.pass_ms(round(POLL_SECONDS * 1000))
    assert not band.broker.lines


# --- when the broker is away ------------------------------------------------------------------------------------------


async def test_the_provider_reconnects_to_a_restarted_broker(band: BackbeatNode) -> None:
    await band.hear(frame(band, 1))
    band.broker.stop()
    await band.pass_ms(5_000)
    assert band.provider.problem is not None and "refused" in band.provider.problem
    band.broker.start()
    await band.pass_ms(round(RECONNECT_SECONDS * 1500))
    await band.hear(frame(band, 2))
    assert band.recorded() == [(1, "plan"), (2, "plan")]


async def test_a_replaced_leader_closes_its_connection(band: BackbeatNode) -> None:
    await band.stop()
    assert not band.broker.lines
    await band.hear(frame(band, 1))
    assert not band.facts
    await band.start()
