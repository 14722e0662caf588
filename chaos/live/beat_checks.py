"""Checks that transitions kept to their windows, by comparing the records with the beats that were really sent.

The check is independent of the product: it uses the phases as Pulse kept them (`BeatPhase`), not the frames that
arrived, the facts made of them, or the code that judged by them. Jitter, loss, disorder and elections may close an open
window, but nothing may open a closed one. Every record must show that its window guard ran, and which facts it used.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from cluster.standins.backbeat import BeatPhase
from swoosh.chart import Chart
from swoosh.wal import WalRecord

CLASSES = ("plan", "work", "review", "reverb")
_PHASES = {"plan": ("plan", "execute"), "work": ("plan", "execute"), "review": ("review",)}


class WindowCheckResult(NamedTuple):
    """Holds the number of accepted transitions by class, and a text for every record that should not exist."""

    accepted: Counter[str]
    violations: tuple[str, ...]


def check_records(records: Iterable[WalRecord], played: Sequence[BeatPhase], chart: Chart) -> WindowCheckResult:
    """Compare a project's records with ``played``, which lists the phases of all beats in order, without gaps."""
    accepted: Counter[str] = Counter()
    violations: list[str] = []
    for record in records:
        row = chart.get_statechart(record.project).transitions[record.transition_name]
        if row.window is not None:
            accepted[row.window] += 1
            violations += [
                f"{_describe_record(record)}: {fault}" for fault in _find_window_errors(row.window, record, played)
            ]
    return WindowCheckResult(accepted, tuple(violations))


def _describe_record(record: WalRecord) -> str:
    return f"{record.project} seq {record.seq}, {record.transition_name} in {record.window_id}"


def _find_window_errors(window_class: str, record: WalRecord, played: Sequence[BeatPhase]) -> Iterator[str]:
    outcomes = [outcome for outcome in record.guard_outcomes if outcome.name == "window_open"]
    if len(outcomes) != 1 or not outcomes[0].ok or not outcomes[0].facts:
        yield f"its window guard says {outcomes}"
    now_ms = record.timestamp // 1000
    named = record.window_id.removeprefix("backbeat:")
    at = bisect_right(played, now_ms, key=lambda span: span.from_ms) - 1
    if at < 0 or now_ms >= played[at].to_ms:
        yield "nothing was played then"
        return
    span = played[at]
    if window_class == "reverb":
        if span.phase == "review":
            yield f"beat {span.beat} was in review"
        if named not in {each.window for each in played[:at]} or span.window == named:
            yield f"window {named} was not over"
    else:
        if span.phase not in _PHASES[window_class]:
            yield f"beat {span.beat} was in {span.phase}"
        if span.window != named:
            yield f"the window was {span.window}"
