"""How an admin accepts the clocks, by the chart in force."""

from chaos.workload.solo import Solo, the_chart
from cluster.config import packaged_chart
from swoosh import log_time
from swoosh.chart import Chart

WALL_MS = 1_767_225_600_000
AHEAD_MS = 60_000


def first_chart() -> Chart:
    return next(chart for chart in packaged_chart().list_all_charts() if chart.version == "1")


def accepted(chart: Chart) -> Solo:
    """A log that is a minute ahead of the clocks, after an admin accepted them."""
    solo = Solo(chart, start_ms=WALL_MS + AHEAD_MS)
    transition, inputs = log_time.build_clock_acceptance_step(chart, WALL_MS, AHEAD_MS)
    assert log_time.is_clock_acceptance_proposal(chart, "@cluster", transition, inputs)
    solo.propose(transition, inputs)
    return solo


def test_a_cluster_on_the_first_chart_accepts_the_clocks_with_the_flag_bypass() -> None:
    solo = accepted(first_chart())
    assert solo.machine.registry.cluster.flags.values["bypass"].value == "on"
    assert log_time.is_clock_acceptance_active(solo.machine, WALL_MS * 1000)


def test_later_charts_keep_the_clocks_and_the_bypass_apart() -> None:
    solo = accepted(the_chart())
    assert "bypass" not in solo.machine.registry.cluster.flags.values
    assert log_time.is_clock_acceptance_active(solo.machine, WALL_MS * 1000)
    assert not log_time.is_clock_acceptance_active(solo.machine, (WALL_MS + 3 * AHEAD_MS) * 1000)

    bypassed = Solo(the_chart(), start_ms=WALL_MS)
    order = {"name": "bypass", "value": "on", "expires_ms": WALL_MS + AHEAD_MS}
    assert not log_time.is_clock_acceptance_proposal(the_chart(), "@cluster", "FLAG_SET", order)
    bypassed.propose("FLAG_SET", order)
    assert not log_time.is_clock_acceptance_active(bypassed.machine, WALL_MS * 1000)


def test_an_order_for_wrong_clocks_does_not_count_once_they_are_right() -> None:
    """Otherwise the log's time would stand still, and nothing would say so."""
    solo = Solo(the_chart(), start_ms=WALL_MS + AHEAD_MS)
    solo.propose(*log_time.build_clock_acceptance_step(the_chart(), WALL_MS + AHEAD_MS, 0))
    assert log_time.is_clock_acceptance_active(solo.machine, (WALL_MS + AHEAD_MS) * 1000)
    assert not log_time.is_clock_acceptance_active(solo.machine, WALL_MS * 1000)
