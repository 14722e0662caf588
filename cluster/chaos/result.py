"""What happened in a run and how it is judged, as plain values. report.py draws them.

`judge` needs only what a run leaves on disk. A run that proves nothing does not count as a success: `INVALID` has its
own exit code.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from enum import IntEnum

import msgspec

from cluster.chaos.checker.agreement import Dump, Findings, check
from cluster.chaos.checker.history import Attempt, Event, Verdict, tally
from cluster.chaos.faults import Fault
from cluster.chaos.plan import Do, Minimum, Plan
from cluster.config import packaged_chart

PERCENTILES = (50, 90, 99, 100)
UNRECORDED = {
    *("MEMBER_REJOINED", "IDENTITY_ADDED", "IDENTITY_REVOKED"),
    *(name for name in packaged_chart().project.transitions if name.startswith("TASK")),
}
"""Transitions that operators propose with the command line, and those of boards. They are not in the history."""


class Ending(IntEnum):
    """Also the exit code of the run. INVALID: too little happened, so the run proves nothing."""

    HELD = 0
    VIOLATED = 1
    INVALID = 3


class Sample(msgspec.Struct, frozen=True):
    """The role of every node at one moment: leader, follower, candidate, cold or silent. ``at`` is monotonic
    seconds."""

    at: float
    roles: dict[str, str]
    term: int


def elections_in(samples: Sequence[Sample]) -> list[float]:
    """When each term was first seen, in monotonic seconds and in order."""
    return sorted({sample.term: sample.at for sample in reversed(samples) if sample.term}.values())


class Run(msgspec.Struct, kw_only=True):
    """What happened, beside the history and the records. Times are seconds of the monotonic clock.

    Attributes:
        mended: when the last fault was over.
        skipped: what this machine could not do.
        troubles: what nodes should have done and did not, so that the run ended early.
        accidents: why else it ended early, such as a failed command. All but the recovery is still judged.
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
    faults: list[Fault]
    samples: list[Sample]
    skipped: list[str]
    troubles: list[str] = []
    accidents: list[str] = []


class Result(Run, kw_only=True):
    """A run and its verdict. Durations are seconds.

    Attributes:
        wrong: the broken promises: findings of the checker, and wrong reactions of nodes.
        thin: why the run proves nothing.
        recovery: from the end of the last fault to the first acknowledgement of a later proposal.
        gaps: for each fault, from its start to the first acknowledgement of a later proposal.
    """

    wrong: list[str]
    thin: list[str]
    counts: dict[str, int]
    told: dict[str, int]
    recovery: float | None
    gaps: list[float | None]
    steps: list[Attempt]
    """What was acknowledged."""

    @property
    def latencies(self) -> list[float]:
        """Seconds of each acknowledged step."""
        return [step.end - step.start for step in self.steps]

    @property
    def acknowledged_at(self) -> list[float]:
        """When each step was acknowledged, in order."""
        return sorted(step.end for step in self.steps)

    @property
    def ending(self) -> Ending:
        """A broken promise counts more than a run with too little traffic."""
        if self.wrong:
            return Ending.VIOLATED
        return Ending.INVALID if self.thin else Ending.HELD

    def summary(self) -> dict[str, object]:
        """The run in one JSON line."""
        return {
            "plan": self.plan.name,
            "verdict": self.ending.name.lower(),
            "seed": self.seed,
            "machine": self.machine,
            "network": self.network,
            "seconds": round(self.ended - self.started, 1),
            "nodes": len(self.nodes),
            "faults": len(self.faults),
            "skipped": self.skipped,
            "exits": sorted({code for fault in self.faults for code in fault.exits.values()}),
            "violations": self.wrong,
            "invalid_because": self.thin,
            "answers": self.told,
            "checked": self.counts,
            "ops_per_s": round(len(self.steps) / max(self.ended - self.started, 0.1), 1),
            "latency_ms": {f"p{at}": round(value * 1000, 1) for at, value in percentiles(self.latencies).items()},
            "recovery_s": None if self.recovery is None else round(self.recovery, 2),
            "gap_s": {f"p{at}": round(value, 2) for at, value in percentiles(_known(self.gaps)).items()},
        }


def judge(run: Run, history: Sequence[Event], dumps: Mapping[str, Dump]) -> Result:
    """Compare what callers were told with what the nodes hold, if they agreed in the end, and with the plan."""
    found = Findings([], Counter())
    if dumps:
        found = check(history, dumps, converged=not run.accidents, unrecorded=frozenset(UNRECORDED))
    acknowledged = accepted(history)
    recovery = next_acknowledged(acknowledged, run.mended)
    return Result(
        **msgspec.structs.asdict(run),
        wrong=[
            *run.troubles,
            *violations(found, run.faults, 0.0 if run.accidents else recovery, run.plan.recovered_within),
            *(unanswered(history) if run.plan.answered else ()),
        ],
        thin=[*run.accidents, *shortfalls(history, run.faults, run.plan.minimum, run.started)],
        counts=dict(found.counts),
        told={str(name): count for name, count in tally(history).items()},
        recovery=recovery,
        gaps=[next_acknowledged(acknowledged, fault.start) for fault in run.faults],
        steps=acknowledged,
    )


def percentiles(values: Sequence[float]) -> dict[int, float]:
    """By nearest rank; empty where there is nothing."""
    ordered = sorted(values)
    return {at: ordered[max(0, -(-len(ordered) * at // 100) - 1)] for at in PERCENTILES} if ordered else {}


def _known(values: Sequence[float | None]) -> list[float]:
    return [value for value in values if value is not None]


def accepted(events: Sequence[Event]) -> list[Attempt]:
    """What was acknowledged."""
    return [event for event in events if isinstance(event, Attempt) and event.verdict is Verdict.ACCEPTED]


def next_acknowledged(attempts: Sequence[Attempt], moment: float) -> float | None:
    """Seconds from a moment to the first acknowledgement of a later proposal."""
    ends = [attempt.end for attempt in attempts if attempt.start > moment]
    return min(ends) - moment if ends else None


def violations(found: Findings, faults: Sequence[Fault], recovery: float | None, within: float) -> list[str]:
    """Every promise that was broken."""
    wrong = [str(violation) for violation in found.violations]
    wrong += [fault.violation for fault in faults if fault.violation]
    if recovery is None:
        wrong.append("nothing was acknowledged after the last fault was over")
    elif recovery > within:
        wrong.append(f"the first acknowledgement after the last fault took {recovery:.1f} s; {within:g} s are allowed")
    return wrong


def unanswered(events: Sequence[Event]) -> list[str]:
    """What the SDK could not tell its callers."""
    calls = [event for event in events if isinstance(event, Attempt) and event.session]
    return [
        f"{call.transition} in {call.project} was not answered, but {call.verdict} after {call.end - call.start:.1f} s"
        for call in calls
        if call.verdict in (Verdict.UNKNOWN, Verdict.NOT_ADMITTED)
    ]


def shortfalls(events: Sequence[Event], faults: Sequence[Fault], minimum: Minimum, started: float) -> list[str]:
    """All reasons why "no violation" proves nothing in this run."""
    told = tally(events)
    found = {
        "acknowledged": told[Verdict.ACCEPTED],
        "unknown": told[Verdict.UNKNOWN],
        "reads": told["reads"],
        "nodes": len({attempt.node for attempt in accepted(events)}),
    }
    thin = [
        f"{name}: {had}, at least {least} are needed"
        for name, had in found.items()
        if had < (least := getattr(minimum, name))
    ]
    if not faults:
        return [*thin, "no fault was carried out"]
    first = min(fault.start for fault in faults)
    calm = sum(attempt.end < first for attempt in accepted(events)) / max(first - started, 0.1)
    if calm < minimum.per_second:
        thin.append(f"{calm:.1f} acknowledgements a second before the first fault, {minimum.per_second:g} are needed")
    return thin + [
        f"effects of {do}: {had}, at least {minimum.effects} are needed"
        for do, had in too_seldom(faults, minimum).items()
    ]


def too_seldom(faults: Sequence[Fault], minimum: Minimum) -> dict[Do, int]:
    """The kinds among these faults that had too few effects, and how many."""
    effects = Counter(fault.do for fault in faults if fault.effective)
    return {fault.do: effects[fault.do] for fault in faults if effects[fault.do] < minimum.effects}


def roles_of(reports: Mapping[str, Mapping[str, object]], nodes: Sequence[str]) -> dict[str, str]:
    """The role of each node, from its own report."""
    found = {}
    for node in nodes:
        report = reports.get(node)
        consensus = report["consensus"] if report else None
        role = str(consensus["role"]) if isinstance(consensus, Mapping) else "silent"
        found[node] = "cold" if report and report["status"] == "cold" else role
    return found
