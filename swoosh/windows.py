"""Decides which time windows are open, and so when certain transitions may happen (Brief §6, BACKBEAT and tidal
windows).

The setting ``window_source`` chooses one of three sources: the newest committed BACKBEAT frame, a tidal schedule in
whole milliseconds, or always open, with a window name that the caller chooses. A transition of the class ``plan``,
``work`` or ``review`` names the current window. A transition of the class ``reverb`` names the project's active window,
which is the window of the project's last work and must have ended.

These are pure functions of replicated facts, settings and the leader's time stamp, so a verdict is the same on every
node and in every replay. A tidal schedule's amplitude is not used here, because it only changes how long callers are
told to wait.
"""

from typing import Any, NamedTuple, Protocol

from swoosh.facts import StoredFact
from swoosh.hlc import duration_text

BEAT_FACT_SUBJECT = "backbeat"
_MS_PER_BEAT_AT_1_MBPM = 60_000 * 1_000
_OPEN_CLASSES_BY_BEAT_PHASE = {
    "plan": ("plan", "work", "reverb"),
    "execute": ("plan", "work", "reverb"),
    "review": ("review",),
}


class Board(Protocol):
    """Provides the settings and facts that windows depend on. ``catalog.SharedRegistry`` implements it."""

    def setting(self, name: str) -> Any: ...

    def get_newest_fact(self, kind: str, subject: str) -> StoredFact | None: ...


class TimeWindow(NamedTuple):
    """Describes the current time window.

    ``open`` lists the classes of transitions (plan, work, review, reverb) that are allowed now. ``why`` explains why
    the other classes are not.
    """

    id: str
    open: tuple[str, ...]
    why: str
    facts: tuple[str, ...] = ()


class Opening(NamedTuple):
    """Says whether a time window allows a transition now, with the reason and the digests of the facts that were
    used.
    """

    ok: bool
    reason: str
    facts: tuple[str, ...] = ()


def find_current_window(board: Board, now_ms: int) -> TimeWindow | None:
    """Return the time window that is current at ``now_ms``.

    Return None if callers choose the windows, or if windows follow BACKBEAT and its newest frame is outdated.
    """
    match board.setting("window_source"):
        case "backbeat":
            return _build_backbeat_window(board, now_ms)
        case "tidal":
            return _build_tidal_window(board.setting("tidal_schedule"), now_ms)
        case _:
            return None


def verdict(window_class: str, named: str, active: str, board: Board, now_ms: int) -> Opening:
    """Decide whether the time windows allow a transition of the class ``window_class`` at ``now_ms``.

    ``named`` is the window that the proposal names. ``active`` is the window in which the project last worked, and is
    empty if there was none.
    """
    if window_class == "reverb":
        if not active:
            return Opening(False, "the project has not worked in any window yet, so there is nothing to submit")
        if named != active:
            return Opening(
                False, f"the proposal names window {named!r}; set window_id to {active}, where the work was done"
            )
    elif not named:
        chosen = board.setting("window_source") == "always_open"
        which = "a name of your choice, as windows are always open" if chosen else "which GET /windows shows"
        return Opening(False, f"the proposal names no window; add window_id (swoosh: --window ID), {which}")
    if board.setting("window_source") == "always_open":
        return Opening(True, f"windows are always open; the caller names {named}")
    window = find_current_window(board, now_ms)
    if window is None:
        return Opening(False, _describe_unknown_window(board))
    if window_class != "reverb" and named != window.id:
        return Opening(
            False, f"the proposal names window {named}; set window_id to {window.id}, the current one", window.facts
        )
    if window_class not in window.open:
        why = (
            f"{window_class} is closed in window "
            f"{window.id}{_describe_next_opening(window_class, window, board, now_ms)}"
        )
        return Opening(False, why, window.facts)
    if window_class == "reverb":
        return _check_window_ended(active, window, board)
    return Opening(True, f"{window_class} is open in window {window.id}: {window.why}", window.facts)


def check_window_is_new(named: str, active: str, board: Board, now_ms: int) -> Opening:
    """Decide whether the current time window differs from ``active``, the window in which the project last worked.

    If callers choose the windows, ``named`` counts as the current window.
    """
    if board.setting("window_source") == "always_open":
        if named and named != active:
            return Opening(True, f"the caller names window {named}, other than {active or 'none'}")
        return Opening(False, f"set window_id to a new window; the project was last in {active!r}")
    window = find_current_window(board, now_ms)
    if window is None:
        return Opening(False, _describe_unknown_window(board))
    if window.id == active:
        return Opening(False, f"window {active} is still the current one; wait for the next", window.facts)
    return Opening(True, f"window {window.id} follows {active or 'none'}", window.facts)


def beat_index(board: Board) -> int:
    """Return the index of the newest BACKBEAT beat, or 0 if no beat was ever received.

    Even an outdated beat is used, because beat indexes only increase.
    """
    frame = board.get_newest_fact("beat", BEAT_FACT_SUBJECT)
    return 0 if frame is None else max(0, frame.body["beat_index"])


def age_limit_ms(board: Board, kind: str, now_ms: int) -> int:
    """Return the age in milliseconds at which a fact of this ``kind`` becomes outdated.

    If there is a recent BACKBEAT beat at ``now_ms``, the age is the setting ``<kind>_age_beats`` at the current tempo.
    Otherwise it is the setting ``<kind>_age_ms``.
    """
    frame = _get_fresh_beat_frame(board, now_ms)
    if frame is None:
        return int(board.setting(f"{kind}_age_ms"))
    return _convert_beats_to_ms(board.setting(f"{kind}_age_beats"), frame.body["tempo_mbpm"])


def compute_ms_until_tide_opens(schedule: dict[str, Any], window_class: str, now_ms: int) -> int | None:
    """Return the milliseconds until ``schedule`` next opens the time window of ``window_class``.

    Return None if it never does.

    ``schedule`` is a tidal schedule, which opens windows by the clock. Call this only while the window is closed.
    """
    offset, period = _compute_ms_into_tide_period(schedule, now_ms), schedule["period_ms"]
    waits = [(span["from_ms"] - offset) % period for span in schedule["phases"] if span["class"] == window_class]
    return min(waits, default=None)


def _get_fresh_beat_frame(board: Board, now_ms: int) -> StoredFact | None:
    """Return the newest BACKBEAT frame, or None if it is outdated or none was ever received."""
    frame = board.get_newest_fact("beat", BEAT_FACT_SUBJECT)
    return (
        None
        if frame is None or now_ms >= _compute_frame_expiry_ms(frame, board.setting("beat_stale_after_beats"))
        else frame
    )


def _build_backbeat_window(board: Board, now_ms: int) -> TimeWindow | None:
    frame = _get_fresh_beat_frame(board, now_ms)
    if frame is None:
        return None
    phase, deadline = frame.body["phase"], frame.body["deadline_at"]
    if now_ms >= deadline:
        why = f"beat phase {phase} ended {duration_text(now_ms - deadline)} ago, and the next frame has not arrived yet"
        return TimeWindow(frame.body["window_id"], (), why, (frame.digest,))
    why = f"beat {frame.body['beat_index']} is in phase {phase} for {deadline - now_ms} ms"
    return TimeWindow(frame.body["window_id"], _OPEN_CLASSES_BY_BEAT_PHASE.get(phase, ()), why, (frame.digest,))


def _compute_frame_expiry_ms(frame: StoredFact, beats: int) -> int:
    tempo: int = frame.body["tempo_mbpm"]
    if tempo <= 0:
        return 0
    return min(frame.expires_at, frame.observed_at + _convert_beats_to_ms(beats, tempo))


def _convert_beats_to_ms(beats: int, tempo_mbpm: int) -> int:
    return beats * _MS_PER_BEAT_AT_1_MBPM // tempo_mbpm


def _build_tidal_window(schedule: dict[str, Any], now_ms: int) -> TimeWindow:
    number, offset = (
        (now_ms - schedule["origin_ms"]) // schedule["period_ms"],
        _compute_ms_into_tide_period(schedule, now_ms),
    )
    listed = {span["class"] for span in schedule["phases"] if span["from_ms"] <= offset < span["to_ms"]}
    return TimeWindow(f"tidal:{number}", tuple(sorted(listed)), f"{offset} of {schedule['period_ms']} ms into the tide")


def _compute_ms_into_tide_period(schedule: dict[str, Any], now_ms: int) -> int:
    return int((now_ms - schedule["origin_ms"]) % schedule["period_ms"])


def _check_window_ended(active: str, window: TimeWindow, board: Board) -> Opening:
    """Decide whether the time window ``active``, in which the project last worked, has ended.

    The phase REVERB must wait for that.

    With BACKBEAT, the window has ended if there is a bar report on it, or if the newest frame belongs to another
    window. Only the newest bar report is needed, because an older report implies a frame of a later window. A tidal
    schedule needs no such check, because it says itself when reverb is open.
    """
    if board.setting("window_source") == "tidal" or window.id != active:
        return Opening(True, f"reverb of window {active} is open: {window.why}", window.facts)
    report = board.get_newest_fact("bar_report", BEAT_FACT_SUBJECT)
    if report is not None and report.body["window_id"] == active:
        return Opening(True, f"window {active} has its bar report", (*window.facts, report.digest))
    why = f"window {active} has not ended yet; wait for its bar report or for the next window"
    return Opening(False, why, window.facts)


def _describe_next_opening(window_class: str, window: TimeWindow, board: Board, now_ms: int) -> str:
    """Describe when the closed time window of ``window_class`` opens next.

    The text completes the sentence of a refusal.

    Only a tidal schedule can predict that, so with BACKBEAT the text describes the current beat instead.
    """
    if board.setting("window_source") != "tidal":
        return f": {window.why}"
    wait = compute_ms_until_tide_opens(board.setting("tidal_schedule"), window_class, now_ms)
    return "; tidal_schedule never opens it" if wait is None else f"; it opens in {duration_text(wait)}"


def _describe_unknown_window(board: Board) -> str:
    beats = board.setting("beat_stale_after_beats")
    return f"the current window is unknown: no BACKBEAT frame arrived within the last {beats} beats"
