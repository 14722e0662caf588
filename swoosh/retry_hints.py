"""Computes how long a refused caller should wait before retrying.

A caller may have to wait until a time window opens. A tidal schedule, which opens windows by the clock, also makes
retry delays longer in the middle of its period. These are only hints for callers. No guard reads them, so they never
decide what is valid (Brief §6).
"""

from swoosh import windows
from swoosh.facts import StoredFact

_BEAT_PHASES = ("plan", "execute", "review")
_MS_PER_BEAT_AT_1_MBPM = 60_000 * 1_000
_WAIT_WITHOUT_BEATS_MS = 10_000
"""Holds the estimated wait for a time window if no BACKBEAT beat has ever arrived."""


def compute_ms_until_window_opens(window_class: str, active: str, board: windows.Board, now_ms: int) -> int | None:
    """Return the milliseconds until the time window of ``window_class`` opens: 0 if it is open now, and None if waiting
    will not open it.

    ``active`` is the id of the window in which the project last worked. The result is exact for a tidal schedule, and
    an estimate for BACKBEAT.
    """
    source, current = board.setting("window_source"), windows.find_current_window(board, now_ms)
    if window_class == "reverb" and not active:
        return None
    named = active if window_class == "reverb" else current.id if current else "any"
    if windows.verdict(window_class, named, active, board, now_ms).ok:
        return 0
    if source == "tidal":
        return windows.compute_ms_until_tide_opens(board.setting("tidal_schedule"), window_class, now_ms)
    return _estimate_ms_until_beat_phase(
        window_class == "review", board.get_newest_fact("beat", windows.BEAT_FACT_SUBJECT), now_ms
    )


def compute_ms_until_next_window(board: windows.Board, now_ms: int) -> int | None:
    """Return the milliseconds until the next time window begins, or None if callers choose the windows.

    With BACKBEAT, return the time until the next beat, because a beat frame does not say when its window ends.
    """
    match board.setting("window_source"):
        case "tidal":
            schedule = board.setting("tidal_schedule")
            return int(schedule["period_ms"] - (now_ms - schedule["origin_ms"]) % schedule["period_ms"])
        case "backbeat":
            return _estimate_ms_until_beat_phase(
                False, board.get_newest_fact("beat", windows.BEAT_FACT_SUBJECT), now_ms
            )
        case _:
            return None


def compute_retry_delay_increase_percent(board: windows.Board, now_ms: int) -> int:
    """Return the percentage by which callers' retry delays are lengthened at ``now_ms``.

    The percentage follows the tidal schedule, which repeats with a fixed period. It rises evenly from 0 at the start of
    the period to the schedule's ``amplitude`` in the middle, and then falls again. It is 0 without a tidal schedule.
    """
    schedule = board.setting("tidal_schedule")
    if board.setting("window_source") != "tidal" or "amplitude" not in schedule:
        return 0
    period = schedule["period_ms"]
    offset = (now_ms - schedule["origin_ms"]) % period
    return int(schedule["amplitude"] * 2 * min(offset, period - offset) // period)


def _estimate_ms_until_beat_phase(wants_review: bool, frame: StoredFact | None, now_ms: int) -> int:
    """Estimate the milliseconds until the next BACKBEAT beat begins.

    If ``wants_review`` is true, estimate the time until a beat's phase ``review`` begins instead.

    ``frame`` is the newest BACKBEAT frame. A beat has three phases of equal length.
    """
    if frame is None or frame.body["tempo_mbpm"] <= 0:
        return _WAIT_WITHOUT_BEATS_MS
    phase_ms: int = _MS_PER_BEAT_AT_1_MBPM // frame.body["tempo_mbpm"] // len(_BEAT_PHASES)
    phase, left_ms = frame.body["phase"], frame.body["deadline_at"] - now_ms
    if left_ms <= 0 or phase not in _BEAT_PHASES:  # the next frame is late, and may arrive at any moment
        return max(1, phase_ms)
    later = _BEAT_PHASES[_BEAT_PHASES.index(phase) + 1 :]
    return int(left_ms + phase_ms * max(0, len(later) - wants_review))
