"""Checks that every member's build has the statechart that the log activates.

Nodes that apply the same entry with different statecharts reach different states. Two rules prevent that. A node whose
build lacks the active statechart stores entries and votes, but applies nothing (`suspend_applying_and_serving`). And a
leader does not append a command that activates a statechart which some member lacks. The command carries a list of the
members that support the statechart, and a guard checks that list. This module checks that the list is true, by what
each member reported about its build when its Raft link came up.

This module cannot detect a build that applies other rules under the same statechart, so new rules need a new
statechart.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from cluster.raft.wire import NAME_CHARS_MAX, PeerHello
from swoosh.chart import Chart, find_removed_phases
from swoosh.entry import Item, ProposalItem, SignedBatchItem
from swoosh.hashing import HASH_PREFIX
from swoosh.machine import Machine
from swoosh.outcome import Accepted, Code, ItemOutcome, Refused
from swoosh.proposal import CLUSTER, decode_proposal

CHART_ACTIVATION_TRANSITION = "CHART_ACTIVATED"
CHART_SUPPORTED_GUARD = "chart_supported"
_SHORT_HASH_DIGITS = 12


def describe_missing_chart(machine: Machine) -> str | None:
    """Return a message if this build lacks the active statechart and so may not apply entries, and otherwise None."""
    needed = machine.lacking
    return None if needed is None else f"the active statechart is {needed}, this build has {machine.build.hash}"


def encode_supported_charts(chart: Chart) -> str:
    """Encode the statecharts that a build supports for its peers, as the first digits of each hash.

    The newest come first, and as many are listed as fit.

    The text goes into the field `PeerHello.reducer_version`.
    """
    return " ".join(
        _shorten_hash(each.hash) for each in chart.list_all_charts()[: NAME_CHARS_MAX // (_SHORT_HASH_DIGITS + 1)]
    )


def member_supports_chart(hello: PeerHello, chart_hash: str) -> bool:
    """Return whether the build of the member that sent ``hello`` has the statechart with ``chart_hash``.

    The list has room for only the newest ones. `PeerHello.chart_hash` adds that of an old store.
    """
    return hello.chart_hash == chart_hash or _shorten_hash(chart_hash) in hello.reducer_version.split()


def _shorten_hash(chart_hash: str) -> str:
    return chart_hash.removeprefix(HASH_PREFIX)[:_SHORT_HASH_DIGITS]


class LeaderObjection(NamedTuple):
    """Holds the reason why the leader keeps an item out of the log, and the guard name under which the refusal is
    reported.
    """

    guard: str
    reason: str


def find_chart_activation_objection(
    item: Item, machine: Machine, builds: Callable[[], Mapping[str, PeerHello | None]]
) -> LeaderObjection | None:
    """Return an objection if the item activates a statechart that must not be activated, and otherwise None.

    A statechart must not be activated if some member lacks it, or if it drops a phase. ``builds`` returns what each
    member reported about its build, or None for a member that is out of reach.
    """
    for transition, inputs in extract_cluster_commands(item, machine.chart):
        if transition != CHART_ACTIVATION_TRANSITION:
            continue
        named = str(inputs.get("chart_hash"))
        without = sorted(
            node for node, hello in builds().items() if hello is None or not member_supports_chart(hello, named)
        )
        if without:
            return LeaderObjection(
                CHART_SUPPORTED_GUARD,
                f"{', '.join(without)} did not report support for statechart {named}; upgrade there first",
            )
        chart = machine.build.find_by_hash(named)
        lost = find_removed_phases(machine.chart, chart) if chart is not None else []
        if lost:
            reason = f"chart {named} lacks {', '.join(lost)}: a project in such a phase could never leave it"
            return LeaderObjection(CHART_SUPPORTED_GUARD, reason)
    return None


def replace_acceptances_with_refusals(
    judged: Sequence[ItemOutcome], objection: LeaderObjection
) -> tuple[ItemOutcome, ...]:
    """Return the outcomes in ``judged``, with the accepted ones turned into refusals.

    Accepted duplicates stay as they are.

    Each refusal gives the reason of the leader's ``objection``.
    """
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
    """Yield the transition and the inputs of each proposal for the project ``@cluster`` in ``item``.

    Proposals are stored as canonical JSON, so a plain search for the project's name rules out most of them without
    decoding.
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
