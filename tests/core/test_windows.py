"""The windows of a tide, for any schedule and moment. The other windows are in tests/scenarios/windows_*.txt."""

from functools import cache

from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from chaos.workload.solo import START_MS, Solo, the_chart
from swoosh import windows
from swoosh.catalog import SharedRegistry
from swoosh.hlc import duration_text
from swoosh.settings import WINDOW_CLASSES, tidal_schedule
from swoosh.state import SettingsRegion


@cache
def registry() -> SharedRegistry:
    return Solo(the_chart()).machine.registry


def tide(**schedule: object) -> SharedRegistry:
    settings = SettingsRegion(values={"window_source": "tidal", "tidal_schedule": schedule})
    return registry()._replace(cluster=replace(registry().cluster, settings=settings))


@given(st.integers(min_value=0, max_value=2**50), st.integers(min_value=100, max_value=10**9))
def test_the_standard_period_is_split_between_plan_and_review(now_ms: int, period_ms: int) -> None:
    window = windows.find_current_window(tide(**tidal_schedule(period_ms)), now_ms)
    assert window is not None
    assert window.id == f"tidal:{now_ms // period_ms}"
    assert ("work" in window.open) != ("review" in window.open)
    assert ("plan" in window.open) == ("work" in window.open) == ("reverb" in window.open)


@given(st.integers(min_value=0, max_value=2**50), st.sampled_from(WINDOW_CLASSES))
def test_a_refusal_says_when_the_tide_opens_next(now_ms: int, window_class: str) -> None:
    schedule = tidal_schedule(60_000)
    board = tide(**schedule)
    window = windows.find_current_window(board, now_ms)
    assert window is not None
    active = window.id if window_class == "reverb" else ""
    closed = windows.verdict(window_class, window.id, active, board, now_ms)
    wait = windows.compute_ms_until_tide_opens(schedule, window_class, now_ms)
    assert wait is not None
    if not closed.ok:
        assert closed.reason.endswith(f"opens in {duration_text(wait)}")
        later, before = (windows.find_current_window(board, now_ms + each) for each in (wait, wait - 1))
        assert later is not None and window_class in later.open
        assert before is not None and window_class not in before.open


def test_a_tide_may_begin_at_any_moment() -> None:
    origin = START_MS - 12_345
    board = tide(**{**tidal_schedule(60_000), "origin_ms": origin})
    reviewing = origin + 5 * 60_000 + 50_000
    assert windows.verdict("review", "tidal:5", "tidal:5", board, reviewing).ok
    assert not windows.verdict("reverb", "tidal:5", "tidal:5", board, reviewing).ok
    assert windows.verdict("reverb", "tidal:5", "tidal:5", board, reviewing + 20_000).ok


def test_a_refusal_says_that_a_schedule_never_opens_the_class() -> None:
    board = tide(origin_ms=0, period_ms=1_000, phases=[{"class": "plan", "from_ms": 0, "to_ms": 1_000}])
    never = windows.verdict("work", "tidal:0", "", board, 10)
    assert not never.ok and "never" in never.reason
