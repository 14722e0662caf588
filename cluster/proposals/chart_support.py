"""Checks that every member's build has the chart that the log puts into force.

Nodes that judge the same entry by different charts reach different states. Two rules prevent that. A node whose build
lacks the chart in force stores entries and votes, but applies nothing (`Raft.suspend`). And a leader does not append a
command that activates a chart which some member lacks. The command carries a list of the members that support the
chart, and a guard checks that list; this module checks that the list is true, by what each member reported about its
build when its link came up.

This module cannot detect a build that applies other rules under the same chart: new rules need a new chart.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from cluster.raft.wire import NAME_MAX, Hello
from swoosh.chart import Chart, lost_phases
from swoosh.entry import BatchItem, Item, ProposalItem
from swoosh.hashing import PREFIX
from swoosh.machine import Machine
from swoosh.outcome import Accepted, Code, ItemOutcome, Refused
from swoosh.proposal import CLUSTER, decode

ACTIVATION = "CHART_ACTIVATED"
GUARD = "chart_supported"
_DIGITS = 12


def lacking(machine: Machine) -> str | None:
    """Why this build may not apply the next entries, or None."""
    needed = machine.lacking
    return None if needed is None else f"in force is chart {needed}, this build has {machine.build.hash}"


def announced(chart: Chart) -> str:
    """The charts of a build, as announced to peers: the first digits of each hash, newest first, as many as fit.

    The text goes into `Hello.reducer_version`. The first release fills that with "1", and refuses a hello with more
    members than it knows.
    """
    return " ".join(_short(each.hash) for each in chart.every()[: NAME_MAX // (_DIGITS + 1)])


def supports(hello: Hello, chart_hash: str) -> bool:
    """Whether a member's build has this chart. A node of the first release names its only one in `chart_hash`."""
    return hello.chart_hash == chart_hash or _short(chart_hash) in hello.reducer_version.split()


def _short(chart_hash: str) -> str:
    return chart_hash.removeprefix(PREFIX)[:_DIGITS]


class Objection(NamedTuple):
    """Why a leader keeps an item out of the log, and the name under which the refusal is reported."""

    guard: str
    reason: str


def objection(item: Item, machine: Machine, builds: Callable[[], Mapping[str, Hello | None]]) -> Objection | None:
    """Why this item must not enter the log now: it activates a chart that some member lacks, or that lacks a phase.
    None if it may.

    ``builds`` returns what each member reported about its build, or None for a member that is out of reach.
    """
    for transition, inputs in commands_in(item, machine.chart):
        if transition != ACTIVATION:
            continue
        named = str(inputs.get("chart_hash"))
        without = sorted(node for node, hello in builds().items() if hello is None or not supports(hello, named))
        if without:
            return Objection(
                GUARD, f"{', '.join(without)} did not report to support chart {named}; upgrade there first"
            )
        chart = machine.build.find(named)
        lost = lost_phases(machine.chart, chart) if chart is not None else []
        if lost:
            reason = f"chart {named} lacks {', '.join(lost)}: a project in such a phase could never leave it"
            return Objection(GUARD, reason)
    return None


def objected(judged: Sequence[ItemOutcome], objection: Objection) -> tuple[ItemOutcome, ...]:
    """The same outcomes, with a refusal in place of each new acceptance."""
    return tuple(
        Refused(
            Code.GUARD_REJECTED,
            (objection.reason,),
            outcome.project,
            outcome.transition,
            outcome.idem_key,
            objection.guard,
            head=outcome.state_pre_hash,
        )
        if isinstance(outcome, Accepted) and not outcome.duplicate
        else outcome
        for outcome in judged
    )


def commands_in(item: Item, chart: Chart) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Transition and inputs of an item's proposals on ``@cluster``. Sent bytes are canonical, so a search finds the
    project in them."""
    match item:
        case ProposalItem(sent=sent) if CLUSTER.encode() in sent:
            proposal = decode(sent)
            transition = chart.cluster.resolve(proposal.transition)
            if transition is not None and proposal.project == CLUSTER:
                yield transition.name, proposal.inputs or {}
        case BatchItem(proposals=proposals):
            for member in proposals:
                yield from commands_in(member, chart)
        case _:
            pass
