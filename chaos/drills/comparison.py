"""Compares the signals of a drill with its row of the table, and with what its caller has seen."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from chaos.drills.table import Signals
from cluster.cli.operations.health_survey import ClusterHealth
from cluster.events.event import Event, EventState
from cluster.events.outages import OUTAGE_CODE, OUTAGE_MS_MIN
from cluster.events.problems import NodeProblemCode

_ABOUT_FAULTY_NODE = (
    *("unreachable", "signal", "started", "frozen", "disk_low", "clock", "certificate", "restart_due"),
    *("NodeDown", "DiskLow", "ClockWrong", "CertificateExpires", "RestartDue", "NodeRestarts"),
)
"""These signals are false if they name another node."""
_OF_BUSY_MACHINE = ("slow_processor", "slow_disk", "slow_link", "disk_stalled", "NodeSlow", "DiskSlow")
"""A drill cannot rule these out, because other programs share its processors and its disk."""


@dataclass
class Observations:
    """Holds what a drill has seen so far. ``alerts`` has the labels of each alert that has fired."""

    faulty_nodes: Sequence[str] = ()
    verdicts: set[ClusterHealth] = field(default_factory=set)
    alerts: Sequence[Mapping[str, str]] = ()
    events: Sequence[Event] = ()
    untruths: Sequence[str] = ()
    """Describes what the pages of the nodes have got wrong during the fault."""
    accepted: int = 0
    failed: int = 0
    longest_call_seconds: float = 0.0

    @property
    def has_ongoing_problem(self) -> bool:
        return any(each.state is EventState.ONGOING and each.code not in _OF_BUSY_MACHINE for each in self.events)

    @property
    def alert_names(self) -> set[str]:
        return set(map(_get_name, self.alerts))


def find_missing_signals(expected: Signals, seen: Observations) -> Iterator[str]:
    """Describe each signal that must appear, and has not."""
    if expected.verdict not in seen.verdicts:
        yield f"missing verdict {expected.verdict.name}; there was {sorted(each.name for each in seen.verdicts)}"
    signals = [(name, node) for name, node, _ in _iter_signals(seen)]
    signals += [(each.kind, each.node) for each in seen.events]
    signals += [(each.code, each.subject) for each in seen.events]  # the other end of a link
    for wanted in (*expected.alerts, *expected.events):
        nodes = {node for name, node in signals if name == wanted}
        if not nodes or (wanted in _OF_BUSY_MACHINE and nodes.isdisjoint(seen.faulty_nodes)):
            yield f"missing {wanted}"


def find_false_signals(expected: Signals, seen: Observations) -> Iterator[str]:
    """Describe each signal that has appeared without its fault."""
    yield from seen.untruths
    allowed = {*expected.events, *expected.alerts, *expected.possible_events, *expected.possible_alerts}
    allowed.update(_OF_BUSY_MACHINE, _iter_missed_objectives(seen))
    for name, node, details in _iter_signals(seen):
        if name not in allowed or (name in _ABOUT_FAULTY_NODE and node not in seen.faulty_nodes):
            yield f"false {name} about {node}: {details}"
    for verdict in seen.verdicts - {expected.verdict, ClusterHealth.HEALTHY, ClusterHealth.DEGRADED}:
        yield f"false verdict {verdict.name}"
    if len(critical := {_get_name(each) for each in seen.alerts if each["severity"] == "critical"}) > 1:
        yield f"several critical alerts for one cause: {sorted(critical)}"


def _iter_missed_objectives(seen: Observations) -> Iterator[str]:
    """Yield the signals about callers that the caller's own experience bears out."""
    if seen.longest_call_seconds > 0.25:
        yield "Slow"
    if seen.longest_call_seconds > 1:
        yield "VerySlow"
    if seen.failed:
        yield "Unavailable"
    if seen.failed or seen.longest_call_seconds > 1:
        yield "Outages"
    if seen.failed or 1000 * seen.longest_call_seconds > OUTAGE_MS_MIN:
        yield OUTAGE_CODE
    if 1000 * seen.longest_call_seconds > OUTAGE_MS_MIN / 2:
        yield NodeProblemCode.COMMIT_STALLED


def _iter_signals(seen: Observations) -> Iterator[tuple[str, str | None, object]]:
    for labels in seen.alerts:
        yield _get_name(labels), labels.get("instance"), labels
    for event in seen.events:
        yield event.code, event.node, event.text


def _get_name(labels: Mapping[str, str]) -> str:
    return labels["alertname"].removeprefix("Swoosh")
