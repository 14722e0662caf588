"""Compares what each node's page shows during a fault with what the drill has done to the nodes."""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from chaos.drills.table import Drill
from cluster.chaos.plan import FaultKind, FaultStep
from cluster.cli.operations.health_survey import ClusterHealth

_CUTTING_FAULTS = (FaultKind.ISOLATE, FaultKind.MUTE, FaultKind.DEAFEN, FaultKind.HALVE)
_VERDICTS_OF_WORKING_NODES = (ClusterHealth.HEALTHY, ClusterHealth.UNREACHABLE)


class ShownCluster(NamedTuple):
    """Holds the texts of a cluster view, and the nodes that it marks.

    ``leaders`` are those in its table, and ``leading_lanes`` those whose bar as a leader reaches the present.
    """

    status: str
    summary: str
    connection: str
    term: str
    timeline: str
    leaders: list[str]
    away: list[str]
    leading_lanes: list[str]


class Truth(NamedTuple):
    """Sorts the nodes: the ``silent`` are down or frozen, and the ``cut_off`` run without a majority."""

    silent: set[str]
    cut_off: set[str]
    serving: set[str]
    is_healthy: bool


def derive_truth(drill: Drill, nodes: Collection[str], running: Collection[str], faulty: Collection[str]) -> Truth:
    kind = drill.fault.do if isinstance(drill.fault, FaultStep) else None
    responding = set(running).difference(faulty if kind is FaultKind.PAUSE else ())
    connected = responding.difference(faulty if kind in _CUTTING_FAULTS else ())
    serving = connected if 2 * len(connected) > len(nodes) else set()
    is_whole_at_times = kind is FaultKind.FLAP  # the pages are compared while the link works
    is_working = is_whole_at_times or drill.signals.verdict in _VERDICTS_OF_WORKING_NODES
    is_healthy = len(serving) == len(nodes) and is_working
    return Truth(set(nodes) - responding, responding - serving, serving, is_healthy)


def find_untruths(truth: Truth, pages: Mapping[str, ShownCluster]) -> Iterator[str]:
    """Describe each claim that the page of a node must make, and does not."""
    for node, shown in pages.items():
        if node in truth.silent:
            claims = _check_page_of_silent_node(shown)
        elif node in truth.cut_off:
            claims = _check_page_of_cut_off_node(node, shown)
        else:
            claims = _check_page_of_serving_node(truth, node, pages)
        yield from (f"the page of {node} must {claim}: {shown}" for claim, holds in claims.items() if not holds)


def _check_page_of_silent_node(shown: ShownCluster) -> dict[str, bool]:
    return {
        "say that it gets no response": shown.status in ("No response", "Out of date"),
        "say its age": bool(re.fullmatch(r"As of .* ago", shown.connection)),
        "name other nodes to try": "try the page of" in shown.summary,
    }


def _check_page_of_cut_off_node(node: str, shown: ShownCluster) -> dict[str, bool]:
    beginning = f"{node} has had no contact with a majority since "
    return {
        "say that it has no leader": shown.status == "No leader" and shown.term.endswith("without a leader"),
        "begin with the missing majority": shown.summary.startswith(beginning) and shown.timeline.startswith(beginning),
        "not be called live": not shown.connection.startswith("Live"),
        "draw no leader": not shown.leaders and not shown.leading_lanes,
        "not deny an outage": not re.search("no (known )?outage", shown.timeline, re.IGNORECASE),
    }


def _check_page_of_serving_node(truth: Truth, node: str, pages: Mapping[str, ShownCluster]) -> dict[str, bool]:
    shown = pages[node]
    leaders = [each for each in sorted(truth.serving) if each in pages[each].leaders]
    return {
        "be live": shown.connection == f"Live from {node}",
        "name the one leader": len(leaders) == 1 and shown.leaders == leaders and shown.term.endswith(leaders[0]),
        "draw that leader": shown.leading_lanes == leaders,
        "mark the absent nodes": (truth.silent | truth.cut_off).issubset(shown.away),
        "not say that all is healthy": truth.is_healthy or shown.status != "Healthy",
    }
