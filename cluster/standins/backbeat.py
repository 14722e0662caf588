"""Implements ``swoosh simulate backbeat``, which simulates BACKBEAT's services Pulse and Reverb on a NATS server, for
tests and first experiments.

Pulse keeps the time by sending a frame for each phase of a beat. `generate_beat_phases` yields the exact phases. Random
faults from a seed affect only the delivery of frames, never the time. Each frame is sent in the phase that it names,
and its ``deadline_at`` is the end of that phase. A frame may arrive late, twice, after the next frame, or not at all.
Reverb reports each bar at the next downbeat, with the number of agents whose status claims it received.

The tempo changes by at most a tenth at a time, as BACKBEAT's tempo guide requires. No node uses this module.
"""

import asyncio
import heapq
import json
from collections.abc import Callable, Iterable, Iterator
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

import click

from cluster.network.outbound import UnreachableError
from cluster.providers.beats import BEAT_PHASES
from cluster.providers.broker import BrokerConnection, BrokerConnector, BrokerCredentials
from cluster.providers.nats import NatsBroker
from cluster.runtime.clock import Clock, SystemClock
from cluster.runtime.process import run_until_stop_signal
from cluster.runtime.randomness import SeededEntropy
from swoosh.hlc import format_timestamp

TEMPO_CHANGE_RATIO_MAX = 0.1
"""Limits each change of the tempo to this fraction of the current tempo."""
TEMPO_MIN = 0.1
TEMPO_MAX = 1000.0
FRACTION_OPTION_TYPE = click.FloatRange(0, 1)


class BackbeatSimulationSettings(NamedTuple):
    """Holds the settings of a simulation.

    ``loss``, ``twice`` and ``disorder`` are the shares of frames, from 0 to 1, that are never sent, sent again, and
    sent after the next frame. ``jitter`` is the largest delay of a frame, as a share of its phase. The tempo changes
    every ``tempo_every`` beats. At beat ``restart_at``, the beat count starts again. For these two, 0 means never.
    With ``unix_clock``, frames follow BACKBEAT's implementation notes instead of its schema.
    """

    cluster: str = "lab"
    tempo_bpm: float = 60.0
    bar: int = 4
    seed: int = 0
    jitter: float = 0.0
    loss: float = 0.0
    twice: float = 0.0
    disorder: float = 0.0
    tempo_every: int = 0
    restart_at: int = 0
    unix_clock: bool = False


class BeatPhase(NamedTuple):
    """Describes one phase of a beat, which lasts from ``from_ms`` until just before ``to_ms`` (milliseconds since
    1970).
    """

    beat: int
    downbeat: bool
    phase: str
    window: str
    tempo_bpm: float
    from_ms: int
    to_ms: int


class ScheduledMessage(NamedTuple):
    """Holds a BACKBEAT message that is waiting to be sent.

    ``at_ms`` is the time to send it, and ``order`` breaks ties between equal times. ``subject`` is the last word of its
    NATS subject, and ``message`` is its content.
    """

    at_ms: int
    order: int
    subject: str
    message: dict[str, Any]


def generate_beat_phases(score: BackbeatSimulationSettings, start_ms: int) -> Iterator[BeatPhase]:
    """Yield the phases of the simulated beats endlessly, beginning at the time ``start_ms``."""
    entropy = SeededEntropy(f"pulse/{score.seed}")
    tempo = score.tempo_bpm
    at_ms = float(start_ms)
    window = ""
    for number in count():
        restarted = score.restart_at and number >= score.restart_at
        beat = number - score.restart_at if restarted else number
        if score.tempo_every and number and number % score.tempo_every == 0:
            tempo = _vary_tempo(tempo, entropy)
        downbeat = beat % score.bar == 0
        if downbeat:
            window = entropy.generate_token_bytes(16).hex()
        length_ms = 60_000 / tempo
        edges = [round(at_ms + length_ms * third / len(BEAT_PHASES)) for third in range(len(BEAT_PHASES) + 1)]
        for place, phase in enumerate(BEAT_PHASES):
            yield BeatPhase(beat, downbeat, phase, window, tempo, edges[place], edges[place + 1])
        at_ms += length_ms


def _vary_tempo(tempo: float, entropy: SeededEntropy) -> float:
    """Change the tempo at random, in whole tenths of a beat per minute, by at most a tenth of its value."""
    most = int(tempo * TEMPO_CHANGE_RATIO_MAX * 10)
    tenths = round(tempo * 10) + round((2 * entropy.random() - 1) * most)
    return min(max(tenths / 10, TEMPO_MIN), TEMPO_MAX)


def schedule_frames_and_reports(
    score: BackbeatSimulationSettings, played: Iterable[BeatPhase]
) -> Iterator[ScheduledMessage]:
    """Yield the beat frames and bar reports for the phases in ``played``, in the order in which they are to be sent."""
    entropy = SeededEntropy(f"line/{score.seed}")
    numbers = count()
    waiting: list[ScheduledMessage] = []
    first: BeatPhase | None = None
    last: BeatPhase | None = None
    for span in played:
        while waiting and waiting[0].at_ms <= span.from_ms:
            yield heapq.heappop(waiting)
        if first is None or span.window != first.window:
            if first is not None and last is not None:
                heapq.heappush(
                    waiting, ScheduledMessage(span.from_ms, next(numbers), "report", build_bar_report(first, last))
                )
            first = span
        last = span
        for at_ms in _pick_random_send_times(score, span, entropy):
            heapq.heappush(
                waiting,
                ScheduledMessage(
                    at_ms, next(numbers), "beat", build_beat_frame(score.cluster, span, unix_clock=score.unix_clock)
                ),
            )
    while waiting:
        yield heapq.heappop(waiting)


def _pick_random_send_times(score: BackbeatSimulationSettings, span: BeatPhase, entropy: SeededEntropy) -> list[int]:
    """Choose at random when the frame of the phase ``span`` is sent.

    Return one time normally, no time for a lost frame, and an extra time for a duplicated frame.

    Always draw five random numbers, so that changing one fault setting does not change the effects of the other
    settings.
    """
    lost, again, disordered, late, gap = (entropy.random() for _ in range(5))
    length_ms = span.to_ms - span.from_ms
    at_ms = span.from_ms + int(late * score.jitter * length_ms)
    if disordered < score.disorder:
        at_ms += length_ms
    times = [] if lost < score.loss else [at_ms]
    return [*times, at_ms + int(gap * 2 * length_ms)] if again < score.twice else times


def build_beat_frame(cluster: str, span: BeatPhase, *, unix_clock: bool = False) -> dict[str, Any]:
    """Build the BACKBEAT beat frame (message type INT-A) that announces the phase ``span``."""
    wall = span.from_ms if unix_clock else span.from_ms // 1000 & 0xFFFF
    return {
        "type": "backbeat.beatframe.v1",
        "cluster_id": cluster,
        "beat_index": span.beat,
        "downbeat": span.downbeat,
        "phase": "work" if unix_clock and span.phase == "execute" else span.phase,
        "hlc": f"{wall:04x}:{BEAT_PHASES.index(span.phase):04x}:0001",
        "deadline_at": format_timestamp(span.to_ms),
        "tempo_bpm": span.tempo_bpm,
        "window_id": span.window,
    }


def build_bar_report(first: BeatPhase, last: BeatPhase) -> dict[str, Any]:
    """Build the BACKBEAT bar report (message type INT-C) for the bar that lasts from the phase ``first`` to the
    phase ``last``.
    """
    return {
        "type": "backbeat.barreport.v1",
        "window_id": first.window,
        "from_beat": first.beat,
        "to_beat": last.beat,
        "agents_reporting": 0,
        "on_time_reviews": 0,
        "help_promises_fulfilled": 0,
        "secret_rotations_ok": True,
        "tempo_drift_ms": 0.0,
        "issues": [],
    }


# --- playing ----------------------------------------------------------------------------------------------------------


class ReverbSimulator:
    """Simulates BACKBEAT's Reverb service, which counts the agents that sent a status claim during the current bar."""

    def __init__(self) -> None:
        self._agents: set[str] = set()

    def record_status_claim(self, data: bytes) -> None:
        """Record the sending agent if ``data`` is a BACKBEAT status claim. Ignore any other message."""
        try:
            claim = json.loads(data)
        except ValueError:
            return
        if isinstance(claim, dict) and claim.get("type") == "backbeat.statusclaim.v1":
            self._agents.add(str(claim.get("agent_id")))

    def add_and_reset_agent_count(self, report: dict[str, Any]) -> dict[str, Any]:
        """Return a copy of the bar ``report`` with the number of agents that sent a status claim, and reset that
        number for the next bar.
        """
        agents = self._agents
        self._agents = set()
        return {**report, "agents_reporting": len(agents)}


def _print_error(text: str) -> None:
    click.echo(text, err=True)


async def publish_beats(
    broker: BrokerConnector,
    url: str,
    score: BackbeatSimulationSettings,
    clock: Clock,
    *,
    beats: int = 0,
    span: Callable[[BeatPhase], None] | None = None,
    complain: Callable[[str], object] = _print_error,
) -> None:
    """Send the messages of `beats` simulated beats to the broker. If `beats` is 0, never stop.

    While the broker is unreachable, messages are lost, and ``complain`` is called with the error. The callback ``span``
    is called with each phase before that phase's messages are sent.
    """
    reverb = ReverbSimulator()
    line = None
    phases = _report_phases_to_callback(
        _take_first_beats(generate_beat_phases(score, clock.wall_us() // 1000), beats), span
    )
    try:
        for sent in schedule_frames_and_reports(score, phases):
            await clock.sleep(max(0.0, sent.at_ms / 1000 - clock.wall_us() / 1_000_000))
            message = reverb.add_and_reset_agent_count(sent.message) if sent.subject == "report" else sent.message
            subject = f"backbeat.{score.cluster}.{sent.subject}"
            line = await _connect_and_publish_message(broker, url, line, reverb, subject, message, complain)
    finally:
        if line is not None:
            await line.close()


async def _connect_and_publish_message(
    broker: BrokerConnector,
    url: str,
    line: BrokerConnection | None,
    reverb: ReverbSimulator,
    subject: str,
    message: dict[str, Any],
    complain: Callable[[str], object],
) -> BrokerConnection | None:
    try:
        if line is None or line.disconnect_reason is not None:
            line = await broker.connect(url, ("backbeat.status.>",), reverb.record_status_claim)
        await line.publish(subject, json.dumps(message).encode(), {})
    except UnreachableError as error:
        complain(f"not sent: {error}")
    return line


def _take_first_beats(played: Iterator[BeatPhase], beats: int) -> Iterator[BeatPhase]:
    for number, span in enumerate(played):
        if beats and number >= beats * len(BEAT_PHASES):
            return
        yield span


def _report_phases_to_callback(
    played: Iterator[BeatPhase], tell: Callable[[BeatPhase], None] | None
) -> Iterator[BeatPhase]:
    for span in played:
        if tell is not None:
            tell(span)
        yield span


@click.command(epilog="Example: swoosh simulate backbeat")
@click.option(
    "--url", default="nats://127.0.0.1:4222", show_default=True, help="The NATS server's URL, nats:// or tls://."
)
@click.option(
    "--login",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A file with the user name and password for the NATS server.",
)
@click.option(
    "--authorities",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Trusted authorities for tls://.",
)
@click.option("--cluster", default="lab", show_default=True, help="The cluster_id of the frames.")
@click.option(
    "--tempo", default=60.0, show_default=True, type=click.FloatRange(TEMPO_MIN, TEMPO_MAX), help="Beats per minute."
)
@click.option("--bar", default=4, show_default=True, type=click.IntRange(1), help="Beats per bar.")
@click.option("--beats", default=0, show_default=True, help="How many beats; 0 means until stopped.")
@click.option("--seed", default=0, show_default=True, help="The seed of all random faults.")
@click.option(
    "--jitter", default=0.0, show_default=True, type=FRACTION_OPTION_TYPE, help="Largest delay, as a share of a phase."
)
@click.option("--loss", default=0.0, show_default=True, type=FRACTION_OPTION_TYPE, help="Share of frames never sent.")
@click.option("--twice", default=0.0, show_default=True, type=FRACTION_OPTION_TYPE, help="Share of frames sent again.")
@click.option(
    "--disorder", default=0.0, show_default=True, type=FRACTION_OPTION_TYPE, help="Share of frames sent after the next."
)
@click.option(
    "--tempo-every", default=0, show_default=True, help="Beats from one change of tempo to the next; 0: none."
)
@click.option("--restart-at", default=0, show_default=True, help="The beat at which the count starts again; 0: none.")
@click.option(
    "--unix-clock",
    is_flag=True,
    help="Follow BACKBEAT's implementation notes instead of its schema: the clock is in Unix time, and the phase "
    "`execute` is called `work`.",
)
def main(
    url: str, login: Path | None, authorities: Path | None, cluster: str, tempo: float, beats: int, **how: Any
) -> None:
    """Send simulated BACKBEAT beats to a NATS server.

    It sends a frame for each phase of a beat, and a report for each bar.
    """
    access = BrokerCredentials(login.read_text(encoding="utf-8-sig") if login else "", str(authorities or ""))
    score = BackbeatSimulationSettings(cluster=cluster, tempo_bpm=round(tempo, 1), **how)
    asyncio.run(run_until_stop_signal(publish_beats(NatsBroker(access), url, score, SystemClock(), beats=beats)))
