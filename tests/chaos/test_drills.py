"""The table of faults and signals is complete, and a wrong signal fails a drill."""

import re
from dataclasses import replace

from chaos.drills.comparison import Observations, find_false_signals, find_missing_signals
from chaos.drills.page_truth import ShownCluster, derive_truth, find_untruths
from chaos.drills.table import ALERTS_WITHOUT_DRILL, DRILLS, Signals
from chaos.live.outside import ALERTS
from cluster.chaos.faults import InjectedFault
from cluster.chaos.local_faults import LOCAL_FAULTS
from cluster.chaos.plan import FaultKind, FaultStep
from cluster.chaos.reported_events import ReportedEvents, assign_events_to_faults
from cluster.cli.operations.health_survey import ClusterHealth
from cluster.events.event import Event, EventKind


def alert(name, severity="warning", **labels):
    return {"alertname": f"Swoosh{name}", "severity": severity, **labels}


def unreachable(node, at_ms=0):
    return Event(kind=EventKind.PROBLEM, code="unreachable", node=node, text="is gone", at_ms=at_ms)


def test_every_alert_has_a_drill_or_a_reason_and_every_fault_of_the_command_has_a_drill():
    drilled = {name for each in DRILLS.values() for name in each.signals.alerts}
    assert sorted([*drilled, *ALERTS_WITHOUT_DRILL]) == sorted(re.findall(r"alert: Swoosh(\w+)", ALERTS.read_text()))
    assert {each.fault.do for each in DRILLS.values() if isinstance(each.fault, FaultStep)} >= LOCAL_FAULTS


def test_missing_and_false_signals_are_found():
    expected = Signals(ClusterHealth.DEGRADED, ("unreachable",), ("NodeDown",))
    right = Observations(["a"], {ClusterHealth.DEGRADED}, [alert("NodeDown", instance="a")], [unreachable("a")])
    assert [*find_missing_signals(expected, right), *find_false_signals(expected, right)] == []
    assert len(list(find_missing_signals(expected, Observations()))) == 3
    for change in (
        {"alerts": [alert("Unavailable", "critical")]},
        {"alerts": [alert("Unavailable", "critical"), alert("NodeDown", "critical", instance="a")], "failed": 20},
        {"events": [unreachable("b")]},
        {"verdicts": {ClusterHealth.REFUSING}},
    ):
        assert len(list(find_false_signals(expected, replace(right, **change)))) == 1


def test_a_page_that_goes_on_as_before_the_fault_is_untrue():
    def show_healthy(node):
        return ShownCluster("Healthy", "", f"Live from {node}", "Term 1, led by a", "No outage", ["a"], [], ["a"])

    pages = {node: show_healthy(node) for node in "abc"}
    assert not list(find_untruths(derive_truth(DRILLS["secret"], "abc", "abc", ""), pages))
    for name, running, faulty, expected in (
        ("paused-leader", "abc", "a", ("a", "", "bc")),
        ("isolated-leader", "abc", "a", ("", "a", "bc")),
        ("killed-majority", "c", "ab", ("ab", "c", "")),
    ):
        truth = derive_truth(DRILLS[name], "abc", running, faulty)
        assert truth == (*map(set, expected), False)
        assert {each.split()[3] for each in find_untruths(truth, pages)} == set("abc")


def test_a_chaos_run_shows_each_event_beside_its_fault_whatever_the_clusters_clock_shows():
    faults = [InjectedFault(FaultKind.KILL, [], start, start + 5) for start in (10, 20, 30)]
    events = [unreachable("earlier", 1_002_000), unreachable("a", 1_016_000), unreachable("b", 1_029_500)]
    assign_events_to_faults(ReportedEvents(0, events, {}), faults, clock_offset=-1_000)
    assert [each.reported for each in faults] == [["a: is gone"], [], ["b: is gone"]]


def test_an_event_belongs_to_the_fault_whose_slow_command_was_running():
    faults = [InjectedFault(FaultKind.KILL, [], start, start + 5, causing_seconds=2.0) for start in (10, 20)]
    assign_events_to_faults(ReportedEvents(0, [unreachable("a", 18_000)], {}), faults, clock_offset=0)
    assert [each.reported for each in faults] == [[], ["a: is gone"]]
