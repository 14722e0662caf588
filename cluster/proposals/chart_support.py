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
from swoosh.chart import Chart, find_removed_phases
from swoosh.entry import Item, ProposalItem, SignedBatchItem
from swoosh.hashing import HASH_PREFIX
from swoosh.machine import Machine
from swoosh.outcome import Accepted, Code, ItemOutcome, Refused
from swoosh.proposal import CLUSTER, decode_proposal

ACTIVATION = "CHART_ACTIVATED"
GUARD = "chart_supported"
_DIGITS = 12


def describe_missing_chart(machine: Machine) -> str | None:
    """Return a message if this build lacks the active statechart and so may not apply entries, and otherwise None."""
    needed = machine.lacking
    return None if needed is None else f"in force is chart {needed}, this build has {machine.build.hash}"


def encode_supported_charts(chart: Chart) -> str:
    """Encode a build's statecharts for its peers: the first digits of each hash, newest first, as many as fit.

    The text goes into `Hello.reducer_version`. The first release fills that with "1", and refuses a hello with more
    members than it knows.
    """
    return " ".join(_shorten_hash(each.hash) for each in chart.list_all_charts()[: NAME_MAX // (_DIGITS + 1)])


def supports_chart(hello: Hello, chart_hash: str) -> bool:
    """Return whether a member's build has this statechart.

    A node of the first release has only one, and names it in `chart_hash`.
    """
    return hello.chart_hash == chart_hash or _shorten_hash(chart_hash) in hello.reducer_version.split()


def _shorten_hash(chart_hash: str) -> str:
    return chart_hash.removeprefix(HASH_PREFIX)[:_DIGITS]


class Objection(NamedTuple):
    """The reason why the leader keeps an item out of the log, and the guard name under which it reports the refusal."""

    guard: str
    reason: str


def find_chart_objection(
    item: Item, machine: Machine, builds: Callable[[], Mapping[str, Hello | None]]
) -> Objection | None:
    """Return an objection if the item activates a statechart that some member lacks or that drops a phase, else None.

    ``builds`` returns what each member reported about its build, or None for a member that is out of reach.
    """
    for transition, inputs in extract_cluster_commands(item, machine.chart):
        if transition != ACTIVATION:
            continue
        named = str(inputs.get("chart_hash"))
        without = sorted(node for node, hello in builds().items() if hello is None or not supports_chart(hello, named))
        if without:
            return Objection(
                GUARD, f"{', '.join(without)} did not report to support chart {named}; upgrade there first"
            )
        chart = machine.build.find_by_hash(named)
        lost = find_removed_phases(machine.chart, chart) if chart is not None else []
        if lost:
            reason = f"chart {named} lacks {', '.join(lost)}: a project in such a phase could never leave it"
            return Objection(GUARD, reason)
    return None


def apply_objection(judged: Sequence[ItemOutcome], objection: Objection) -> tuple[ItemOutcome, ...]:
    """Return the outcomes with each new acceptance replaced by a refusal that gives the objection's reason."""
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


def extract_cluster_commands(item: Item, chart: Chart) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the transition and the inputs of each proposal on ``@cluster`` in an item.

    Sent bytes are canonical, so a plain search for the project's name rules out most proposals without decoding them.
    """
    match item:
        case ProposalItem(sent=sent) if CLUSTER.encode() in sent:
            proposal = decode_proposal(sent)
            transition = chart.cluster.find_transition(proposal.transition)
            if transition is not None and proposal.project == CLUSTER:
                yield transition.name, proposal.inputs or {}
        case SignedBatchItem(proposals=proposals):
            for member in proposals:
                yield from extract_cluster_commands(member, chart)
        case _:
            pass
