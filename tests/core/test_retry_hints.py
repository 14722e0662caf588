"""When a closed window opens, and the pressure of a tide."""

import pytest

from chaos.workload.solo import Solo, the_chart
from swoosh.retry_hints import (
    compute_ms_until_next_window,
    compute_ms_until_window_opens,
    compute_retry_delay_increase_percent,
)
from swoosh.settings import tidal_schedule


def test_pressure_is_highest_in_the_middle_of_a_tide():
    schedule = {**tidal_schedule(60_000), "amplitude": 200}
    board = Solo(the_chart(), settings={"tidal_schedule": schedule}).machine.registry
    assert [compute_retry_delay_increase_percent(board, seconds * 1000) for seconds in (0, 15, 30, 45, 60)] == [
        0,
        100,
        200,
        100,
        0,
    ]
    assert compute_ms_until_next_window(board, 45_000) == 15_000


@pytest.mark.parametrize(
    ("phase", "window_class", "estimate_ms"),
    [("plan", "review", 25_000), ("execute", "review", 5_000), ("review", "work", 5_000), ("review", "review", 0)],
)
def test_the_wait_for_a_beats_window_is_estimated_from_the_last_frame(phase, window_class, estimate_ms):
    solo = Solo(the_chart(), settings={"window_source": "backbeat"})
    assert compute_ms_until_window_opens(window_class, "", solo.machine.registry, solo.now_ms) > 0, (
        "also before the first frame"
    )
    frame = {"cluster_id": "lab", "beat_index": 1, "downbeat": True, "tempo_mbpm": 1_000, "window_id": "bar-1"}
    solo.fact("beat", "backbeat", {**frame, "phase": phase, "deadline_at": solo.now_ms + 5_000})
    assert compute_ms_until_window_opens(window_class, "", solo.machine.registry, solo.now_ms) == estimate_ms
