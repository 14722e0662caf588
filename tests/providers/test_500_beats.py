"""500 beats with jitter, loss, repeats, disorder, changes of tempo, a Pulse that forgets its count, and new leaders.

Callers propose the next step of a project at any moment and in any window. Afterwards the log is replayed, and the
guard outcomes in its records are compared with the beats that were really sent (chaos/live/beat_checks.py).
"""

import asyncio
from collections import Counter
from dataclasses import dataclass
from itertools import islice

import msgspec
import pytest

from chaos.live.beat_checks import CLASSES, WindowCheckResult, check_records
from chaos.workload import steer
from chaos.workload.solo import Solo, the_chart
from cluster.providers.beats import BEAT_PHASES
from cluster.runtime.randomness import SeededEntropy
from cluster.standins.backbeat import (
    BackbeatSimulationSettings,
    BeatPhase,
    generate_beat_phases,
    schedule_frames_and_reports,
)
from swoosh.outcome import Refused
from swoosh.wal import WalRecord
from tests.helpers.node.backbeat_node import BEATS, REPORTS, BackbeatNode

BEATS_PLAYED = 500
BAD_LUCK = BackbeatSimulationSettings(jitter=0.6, loss=0.1, twice=0.1, disorder=0.1, tempo_every=8, restart_at=300)
LEADERS = 4
TRIES_A_BEAT = 6
SUBJECTS = {"beat": BEATS, "report": REPORTS}


@dataclass
class Concert:
    """The beats that were sent, the proposals and refusals, and the records of the replayed log."""

    band: BackbeatNode
    played: list[BeatPhase]
    closed: Counter[str]
    records: list[WalRecord]


async def play(score: BackbeatSimulationSettings, beats: int) -> Concert:
    band = BackbeatNode()
    entropy = SeededEntropy(f"callers/{score.seed}")
    played = list(islice(generate_beat_phases(score, band.now_ms), beats * len(BEAT_PHASES)))
    end = played[-1].to_ms
    closed = Counter[str]()
    sent = [(each.at_ms, 0, each) for each in schedule_frames_and_reports(score, played) if each.at_ms < end]
    tries = [
        (round(band.now_ms + entropy.random() * (end - band.now_ms)), 1, None) for _ in range(beats * TRIES_A_BEAT)
    ]
    elections = [(played[len(played) * each // LEADERS].from_ms, 2, None) for each in range(1, LEADERS)]
    await band.start()
    for at_ms, what, message in sorted([*sent, *tries, *elections], key=lambda each: each[:2]):
        await band.pass_ms(at_ms - band.now_ms)
        if message is not None:
            band.say(message.message, SUBJECTS[message.subject])
            await band.turn()
        elif what == 1:
            propose(band.solo, played, entropy, closed)
        else:
            await band.stop()
            await band.start()
    await band.stop()
    return Concert(band, played, closed, replayed(band.solo))


def propose(solo: Solo, played: list[BeatPhase], entropy: SeededEntropy, closed: Counter[str]) -> None:
    """The project's next step, now; one in five names some window of the past or the future."""
    move = steer.next_move(solo)
    row = solo.chart.project.find_transition(move.transition)
    assert row is not None
    for said in move.facts:
        solo.fact(*said)
    window = None
    if row.window and entropy.random() < 0.2:
        window = played[int(entropy.random() * len(played))].window
    outcome = solo.propose(move.transition, move.inputs, signer=move.signer, window=window)
    if isinstance(outcome, Refused):
        assert outcome.failing_guard in ("window_open", "new_window"), outcome
        closed[row.window or "next"] += 1


def replayed(solo: Solo) -> list[WalRecord]:
    """The records that the log gives."""
    again = Solo(the_chart(), settings=solo.genesis.settings)
    records = [record for entry in solo.log for record, _ in again.feed(*entry).records]
    assert again.machine.cluster_hash == solo.machine.cluster_hash
    return records


@pytest.fixture(scope="module")
def concert() -> Concert:
    return asyncio.run(play(BAD_LUCK, BEATS_PLAYED))


@pytest.mark.extended
def test_time_gated_transitions_happen_only_in_their_windows(concert: Concert) -> None:
    kept = check_records(concert.records, concert.played, the_chart())
    assert not kept.violations, "\n".join(kept.violations)
    for window_class in CLASSES:
        assert kept.accepted[window_class] >= 30 and concert.closed[window_class] >= 30, (kept, concert.closed)


@pytest.mark.extended
def test_bad_delivery_of_beats_does_not_fill_the_log(concert: Concert) -> None:
    counts = sum((provider.counts for provider in concert.band.providers), Counter[str]())
    facts = concert.band.facts
    assert min(counts[what] for what in ("late", "repeated", "backward", "missing")) > 0, counts
    tempi = {span.tempo_bpm for span in concert.played}
    assert len(tempi) > 20
    frames = [fact for fact in facts if fact.kind == "beat"]
    assert len(frames) <= len(concert.played), "at most one fact for each frame"
    assert len(frames) > len(concert.played) / 2, "and most of them were heard"
    assert concert.band.broker.said


@pytest.mark.extended
def test_the_checker_finds_a_wrong_record(concert: Concert) -> None:
    """With shifted beats and the same records, the checker must find violations in every class."""
    late = [span._replace(from_ms=span.from_ms + 400, to_ms=span.to_ms + 400) for span in concert.played]
    named = {
        violation.split(", ")[1].split(" in ")[0]
        for violation in check_records(concert.records, late, the_chart()).violations
    }
    assert named >= {"EXECUTION_REVIEW_OPENED", "EXECUTION_APPROVED", "EXECUTION_PLAN_LOCKED", "EXECUTION_TASK_CLAIMED"}
    silent = [msgspec.structs.replace(record, guard_outcomes=()) for record in concert.records]
    kept: WindowCheckResult = check_records(silent, concert.played, the_chart())
    assert len(kept.violations) == kept.accepted.total()
