"""Checks the events that the nodes have reported against the faults that the simulation has injected.

These checks hold for any mix of faults. tests/simulation/test_signals.py has the exact events of each single fault.
"""

from collections.abc import Collection, Iterator, Sequence

from chaos.simulation.node import NodeHost
from chaos.simulation.plan import Step
from cluster.events.event import EventKind, StopCause
from cluster.events.history import EVENTS_MAX
from cluster.events.problems import NodeProblemCode
from cluster.node.verdict import judge_work

FAULTS_BY_CODE: dict[str, set[str]] = {
    NodeProblemCode.DISK_LOW: {"disk_low"},
    NodeProblemCode.FROZEN: {"pause"},
    NodeProblemCode.REJOINING: {"wipe", "flip", "damage_log", "put_back"},
    StopCause.SIGNAL: {"restart", "upgrade", "downgrade"},
}
"""An event with such a code is false unless its node has had one of these faults."""


def do_all_report_accepted_work(hosts: Collection[NodeHost]) -> bool:
    return all(host.process and host.process.listening and judge_work(host.process.node).accepted for host in hosts)


def find_wrong_signals(hosts: Collection[NodeHost], injected: Sequence[Step]) -> Iterator[str]:
    """Describe each event that is false or missing in the histories of the running nodes."""
    leaders: dict[int | None, str | None] = {}
    for host in hosts:
        if host.process is None or not host.process.listening:
            continue
        history = host.process.node.events
        faults = {step.do for step in injected if step.to == host.name}
        stops = history.list_events(EventKind.STOP)
        for event in (*history.list_events(EventKind.PROBLEM), *stops):
            if event.code in FAULTS_BY_CODE and not FAULTS_BY_CODE[event.code] & faults:
                yield f"{host.name} reports {event.code} without such a fault"
        if len(stops) != min(host.recorded_starts - 1, EVENTS_MAX[EventKind.STOP]):
            yield f"{host.name} reports {len(stops)} stops between {host.recorded_starts} starts"
        for event in history.list_events(EventKind.ELECTION):
            if leaders.setdefault(event.term, event.node) != event.node:
                yield f"the nodes report two leaders of term {event.term}"
        raft = host.process.raft
        if raft.leader is not None and leaders.get(raft.term) != raft.leader:
            yield f"{host.name} does not report the election of {raft.leader} in term {raft.term}"
