"""Describes a chaos run and its verdict as plain values, which report.py renders.

``judge_chaos_run`` needs only the files that a run leaves on disk. A run that proves nothing does not count as a
success: the verdict ``INVALID`` has its own exit code.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

import msgspec

from cluster.chaos.availability import Interval, find_longest_write_pause, list_unhealthy_times
from cluster.chaos.checker.agreement import MAX_REPORTED_VIOLATIONS, ConsistencyFindings, NodeDump, check_consistency
from cluster.chaos.checker.chain import merge_record_copies, split_intact_and_broken_chains
from cluster.chaos.checker.history import Attempt, HistoryEvent, ProposalResponseKind, count_outcomes
from cluster.chaos.faults import InjectedFault
from cluster.chaos.messages import HttpExchange, MessageFault
from cluster.chaos.plan import LONG_PAUSE_SECONDS, FaultKind, MinimumTraffic, Plan
from cluster.chaos.whoosh.checker import find_other_agents, find_violations
from cluster.chaos.whoosh.history import WhooshObservations
from cluster.config import packaged_chart
from cluster.events.event import Event
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.wal import WalRecord

PERCENTILES = (50, 90, 99, 100)
AGENT_REQUESTS = "requests of agents"
ISSUE_EVENTS = "events of issues"
UNRECORDED_TRANSITIONS = {
    *("MEMBER_REJOINED", "IDENTITY_ADDED", "IDENTITY_REVOKED"),
    *(name for name in packaged_chart().project.transitions if name.startswith("TASK")),
}
"""Lists the transitions that the callers' history does not record: the transitions that operators propose on the
command line, and those of task boards.
"""


class RunVerdict(IntEnum):
    """Names the verdict on a chaos run. Each value is also the exit code of the run.

    INVALID means that too little happened to prove anything.
    """

    HELD = 0
    VIOLATED = 1
    INVALID = 3


class RoleSample(msgspec.Struct, frozen=True):
    """Records every node's role at one moment: leader, follower, candidate, cold (not ready) or silent (not
    responding).

    ``at`` is the time of the sample, in seconds on the monotonic clock.
    """

    at: float
    roles: dict[str, str]
    term: int


def list_election_times(samples: Sequence[RoleSample]) -> list[float]:
    """List the time at which each Raft term first appears in ``samples``, in seconds on the monotonic clock and in
    ascending order.
    """
    return sorted({sample.term: sample.at for sample in reversed(samples) if sample.term}.values())


class ChaosRun(msgspec.Struct, kw_only=True):
    """Records the events of a run, apart from the history and the records. Times are in seconds on the monotonic clock.

    Attributes:
        mended: The last fault ended at this time.
        skipped: Lists the steps that this machine could not run.
        troubles: Lists the failures of nodes that ended the run early.
        accidents: Lists other reasons for an early end, such as a failed command. All but the recovery is still judged.
        inconclusive: Lists reasons why the run proves too little, although it has come to its end.
        finishing_seconds: The callers were told to stop so long before ``ended``.
        release, node_releases: Name the release of this program, and that of each node.
        via: The callers knew only this address.
        events: Lists what the cluster has reported. Adding ``clock_offset`` converts the cluster's time in seconds.
        whoosh: Is None unless WHOOSH's callers have worked, and have finished.
        left_out: Lists what the run did not test.
    """

    plan: Plan
    seed: int
    date: str
    machine: str
    network: str
    command: str
    started: float
    mended: float
    ended: float
    nodes: list[str]
    faults: list[InjectedFault]
    samples: list[RoleSample]
    skipped: list[str]
    troubles: list[str] = []
    accidents: list[str] = []
    inconclusive: list[str] = []
    finishing_seconds: float = 0.0
    release: str = "unknown"
    node_releases: dict[str, str] = {}
    via: str | None = None
    events: list[Event] = []
    clock_offset: float = 0.0
    exchanges: list[HttpExchange] = []
    whoosh: WhooshObservations | None = None
    left_out: list[str] = []

    def count_message_faults(self) -> Counter[str]:
        """Count the messages that the run has disturbed, by the kind of fault."""
        return Counter(each.fault.value for each in self.exchanges if each.fault is not MessageFault.NONE)


class ChaosResult(ChaosRun, kw_only=True):
    """Holds a run and its verdict. Durations are in seconds.

    Attributes:
        wrong: Lists the broken guarantees: the checker's findings, and wrong reactions of nodes.
        thin: Lists the reasons why the run proves nothing.
        recovery: Measures from the end of the last fault to the first acknowledgement of a later proposal.
        gaps: Measures, for each fault, from its start to the first acknowledgement of a later proposal.
    """

    wrong: list[str]
    thin: list[str]
    counts: dict[str, int]
    told: dict[str, int]
    recovery: float | None
    gaps: list[float | None]
    steps: list[Attempt]
    """Lists the attempts to send a proposal that the cluster acknowledged."""
    longest_pause: Interval | None = None
    """Is the longest time without an acknowledged write while a majority was healthy."""

    @property
    def unlimited_long_pause(self) -> Interval | None:
        """Return the longest pause if it is long, but the plan has no limit that it could violate."""
        pause = self.longest_pause
        return pause if pause and pause.seconds > LONG_PAUSE_SECONDS and self.plan.available_within is None else None

    @property
    def latencies(self) -> list[float]:
        """Return the latency of each acknowledged proposal, in seconds."""
        return [step.end - step.start for step in self.steps]

    @property
    def acknowledgement_times(self) -> list[float]:
        """Return the time at which each proposal was acknowledged, in ascending order."""
        return sorted(step.end for step in self.steps)

    @property
    def ending(self) -> RunVerdict:
        """Return the verdict on the chaos run.

        If a guarantee was broken, the verdict is VIOLATED even if the run would otherwise prove nothing.
        """
        if self.wrong:
            return RunVerdict.VIOLATED
        return RunVerdict.INVALID if self.thin else RunVerdict.HELD

    def build_summary(self) -> dict[str, object]:
        """Return a summary of the chaos run as a dictionary that can be printed as one line of JSON."""
        return {
            "plan": self.plan.name,
            "verdict": self.ending.name.lower(),
            "seed": self.seed,
            "release": self.release,
            "node_releases": self.node_releases,
            "command": self.command,
            "machine": self.machine,
            "network": self.network,
            "seconds": round(self.ended - self.started, 1),
            "nodes": len(self.nodes),
            "faults": len(self.faults),
            "reported": [{"fault": each.do, "nodes": each.nodes, "events": each.reported} for each in self.faults],
            "skipped": self.skipped,
            "left_out": self.left_out,
            "messages": dict(self.count_message_faults()),
            "exits": sorted({code for fault in self.faults for code in fault.exits.values()}),
            "violations": self.wrong,
            "invalid_because": self.thin,
            "answers": self.told,
            "checked": self.counts,
            "ops_per_s": round(len(self.steps) / max(self.ended - self.started, 0.1), 1),
            "latency_ms": {
                f"p{at}": round(value * 1000, 1) for at, value in compute_percentiles(self.latencies).items()
            },
            "recovery_s": None if self.recovery is None else round(self.recovery, 2),
            "longest_pause_s": round(self.longest_pause.seconds, 2) if self.longest_pause else None,
            "gap_s": {
                f"p{at}": round(value, 2) for at, value in compute_percentiles(_drop_none_values(self.gaps)).items()
            },
        }


def judge_chaos_run(run: ChaosRun, history: Sequence[HistoryEvent], dumps: Mapping[str, NodeDump]) -> ChaosResult:
    """Judge a chaos run, and return the result with its verdict.

    Check the callers' ``history`` against the requirements of the run's plan. If the nodes' records could be collected
    in ``dumps``, also check the history's consistency with those records.
    """
    found = ConsistencyFindings([], Counter())
    if dumps:
        found = check_consistency(
            history, dumps, converged=not run.accidents, unrecorded=frozenset(UNRECORDED_TRANSITIONS)
        )
    acknowledged = list_accepted_attempts(history)
    recovery = measure_time_to_next_acknowledgement(acknowledged, run.mended)
    unhealthy = list_unhealthy_times(run.faults, run.events, run.clock_offset)
    pause = find_longest_write_pause(history, unhealthy, len(run.nodes), run.ended - run.finishing_seconds)
    whoosh = judge_whoosh_callers(run.whoosh, dumps) if run.whoosh and dumps else WhooshFindings([], [], {})
    minimum = msgspec.structs.replace(run.plan.minimum, nodes=1) if run.via else run.plan.minimum
    return ChaosResult(
        **msgspec.structs.asdict(run),
        wrong=[
            *run.troubles,
            *list_broken_guarantees(found, run.faults, 0.0 if run.accidents else recovery, run.plan.recovered_within),
            *whoosh.violations,
            *(() if run.accidents else _list_excessive_pause(run, pause)),
            *(list_unanswered_calls(history) if run.plan.answered else ()),
        ],
        thin=[
            *dict.fromkeys((*run.accidents, *run.inconclusive)),
            *whoosh.inconclusive,
            *list_reasons_run_is_inconclusive(history, run.faults, minimum, run.started),
        ],
        counts={**found.counts, **whoosh.counts},
        longest_pause=pause,
        told={str(name): count for name, count in count_outcomes(history).items()},
        recovery=recovery,
        gaps=[measure_time_to_next_acknowledgement(acknowledged, fault.start) for fault in run.faults],
        steps=acknowledged,
    )


def _list_excessive_pause(run: ChaosRun, pause: Interval | None) -> list[str]:
    limit = run.plan.available_within
    if pause is None or limit is None or pause.seconds <= limit:
        return []
    faults = [each for each in run.faults if each.start < pause.end and pause.start < each.end]
    during = "".join(f", during {each.do} of {', '.join(each.nodes)}" for each in faults[:1])
    return [
        f"no write succeeded for {pause.seconds:.1f} s from second {pause.start - run.started:.0f}{during}, "
        f"although a majority was healthy; {limit:g} s are allowed"
    ]


class WhooshFindings(NamedTuple):
    """Holds the verdict on WHOOSH's callers, and how much was checked."""

    violations: list[str]
    inconclusive: list[str]
    counts: dict[str, int]


def judge_whoosh_callers(observed: WhooshObservations, dumps: Mapping[str, NodeDump]) -> WhooshFindings:
    """Check the promises to WHOOSH's callers. A real agent that has taken part makes that impossible."""
    history = observed.history
    if others := find_other_agents(_merge_records(dumps)):
        reason = (
            f"WHOOSH's callers were not checked, because the real agent {min(others.values())} has claimed a task of "
            "the test; stop the agents that poll for work, and run again"
        )
        return WhooshFindings([], [reason], {})
    found = find_violations(history, list_whoosh_records(dumps), observed.final)
    violations = [f"{each.kind}: {each.text}" for each in found[:MAX_REPORTED_VIOLATIONS]]
    if len(found) > len(violations):
        violations.append(f"and {len(found) - len(violations)} more violations for WHOOSH's callers")
    counts = {AGENT_REQUESTS: len(history.accepted), ISSUE_EVENTS: history.acknowledged_events}
    return WhooshFindings(violations, [] if history.task_holders else ["no agent has claimed a task"], counts)


def list_whoosh_records(dumps: Mapping[str, NodeDump]) -> list[WalRecord]:
    """List the records of the steps that nodes have taken for WHOOSH's callers."""
    return [record for record in _merge_records(dumps) if record.on_behalf_of.startswith(WHOOSH_CALLER_PREFIX)]


def _merge_records(dumps: Mapping[str, NodeDump]) -> Iterator[WalRecord]:
    for project in sorted({project for dump in dumps.values() for project in dump}):
        copies = {node: dump.get(project, b"").splitlines() for node, dump in dumps.items()}
        intact, _ = split_intact_and_broken_chains(copies)
        yield from merge_record_copies(list(intact.values())).records


def compute_percentiles(values: Sequence[float]) -> dict[int, float]:
    """Compute the percentiles by nearest rank. Return an empty dictionary if there are no values."""
    ordered = sorted(values)
    return {at: ordered[max(0, -(-len(ordered) * at // 100) - 1)] for at in PERCENTILES} if ordered else {}


def _drop_none_values(values: Sequence[float | None]) -> list[float]:
    return [value for value in values if value is not None]


def list_accepted_attempts(events: Sequence[HistoryEvent]) -> list[Attempt]:
    """List the attempts that were acknowledged."""
    return [event for event in events if isinstance(event, Attempt) and event.verdict is ProposalResponseKind.ACCEPTED]


def measure_time_to_next_acknowledgement(attempts: Sequence[Attempt], moment: float) -> float | None:
    """Return the seconds from ``moment`` until the cluster first acknowledged a new attempt.

    Only ``attempts`` that began after ``moment`` count. Return None if there is no such attempt.
    """
    ends = [attempt.end for attempt in attempts if attempt.start > moment]
    return min(ends) - moment if ends else None


def list_broken_guarantees(
    found: ConsistencyFindings, faults: Sequence[InjectedFault], recovery: float | None, within: float
) -> list[str]:
    """Return a message for every guarantee that the cluster broke in a chaos run: consistency violations, wrong
    reactions to faults, and a ``recovery`` that is missing or took more than ``within`` seconds.
    """
    wrong = [str(violation) for violation in found.violations]
    wrong += [fault.violation_message for fault in faults if fault.violation_message]
    if recovery is None:
        wrong.append("nothing was acknowledged after the last fault was over")
    elif recovery > within:
        wrong.append(f"the first acknowledgement after the last fault took {recovery:.1f} s; {within:g} s are allowed")
    return wrong


def list_unanswered_calls(events: Sequence[HistoryEvent]) -> list[str]:
    """Describe the SDK calls that ended with an unknown outcome or were not admitted."""
    calls = [event for event in events if isinstance(event, Attempt) and event.session]
    return [
        f"{call.transition} in {call.project} was not answered, but {call.verdict} after {call.end - call.start:.1f} s"
        for call in calls
        if call.verdict in (ProposalResponseKind.UNKNOWN, ProposalResponseKind.NOT_ADMITTED)
    ]


def list_reasons_run_is_inconclusive(
    events: Sequence[HistoryEvent], faults: Sequence[InjectedFault], minimum: MinimumTraffic, started: float
) -> list[str]:
    """List the reasons why a chaos run proves nothing even if no violation was found, such as too little traffic or
    faults without an effect.
    """
    outcomes_count = count_outcomes(events)
    found = {
        "acknowledged": outcomes_count[ProposalResponseKind.ACCEPTED],
        "unknown": outcomes_count[ProposalResponseKind.UNKNOWN],
        "reads": outcomes_count["reads"],
        "nodes": len({attempt.node for attempt in list_accepted_attempts(events)}),
    }
    reasons = [
        f"{name}: {had}, at least {least} are needed"
        for name, had in found.items()
        if had < (least := getattr(minimum, name))
    ]
    if not faults:
        return [*reasons, "no fault was carried out"]
    first = min(fault.start for fault in faults)
    calm = sum(attempt.end < first for attempt in list_accepted_attempts(events)) / max(first - started, 0.1)
    if calm < minimum.per_second:
        reasons.append(
            f"{calm:.1f} acknowledgements a second before the first fault, {minimum.per_second:g} are needed"
        )
    return reasons + [
        f"effects of {do}: {had}, at least {minimum.effects} are needed"
        for do, had in find_fault_kinds_with_too_few_effects(faults, minimum).items()
    ]


def find_fault_kinds_with_too_few_effects(
    faults: Sequence[InjectedFault], minimum: MinimumTraffic
) -> dict[FaultKind, int]:
    """Return the kinds of fault that had a visible effect fewer than ``minimum.effects`` times.

    Map each kind to the number of times that it had an effect.
    """
    effects = Counter(fault.do for fault in faults if fault.effective)
    return {fault.do: effects[fault.do] for fault in faults if effects[fault.do] < minimum.effects}


def get_node_roles(reports: Mapping[str, Mapping[str, object]], nodes: Sequence[str]) -> dict[str, str]:
    """Return each node's role, according to its own status report."""
    found = {}
    for node in nodes:
        report = reports.get(node)
        consensus = report["consensus"] if report else None
        role = str(consensus["role"]) if isinstance(consensus, Mapping) else "silent"
        found[node] = "cold" if report and report["status"] == "cold" else role
    return found
