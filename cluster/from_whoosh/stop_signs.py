"""Halts the rollout when a stop sign of the plan exceeds its limit. This runs on the leader.

The halt is a log entry, so it outlives leaders and restarts. It switches nothing back: each part stays with the system
that answers it, and no other part can be switched. Only an admin can end the halt, with a new plan.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

import structlog

from cluster.from_whoosh.calls import CallStats
from cluster.from_whoosh.gate import get_active_plan
from cluster.from_whoosh.record import ComparisonSummary
from cluster.providers.provider import Leadership
from swoosh.machine import Applied
from swoosh.outcome import Accepted
from swoosh.proposal import CLUSTER, STEWARD_KEY
from swoosh.regions.registry import RolloutPlan

CallsByNodeStart = Mapping[str, CallStats]
"""Maps the id of each node's start to the calls that the node has counted."""
CHECK_INTERVAL_SECONDS = 1.0
DETECTION_DELAY_MS = 10_000
"""Finding a difference may take this long. A difference found this soon after the plan was signed may predate the
plan.
"""

STOP_SIGN_SOURCES = ("differing_parts", "failed_percent", "p99_ms", "quarantined_projects")
"""Lists the measurements that a stop sign can watch.

They are the parts that have differed since the plan was signed, the failure rate and latency of calls in the last
period, and the projects quarantined meanwhile.
"""

_log = structlog.get_logger(__name__)


class RolloutHaltInputs(NamedTuple):
    """Holds the inputs of the transition ROLLOUT_HALTED."""

    sign: str
    value: str
    source: str


class PeriodCallCounter:
    """Counts the calls in consecutive periods, separately for each node.

    A sum of all nodes falls when one restarts or does not answer, and rises by old calls when that node is back. So the
    calls of a node count from the first time that it is seen in a period.
    """

    def __init__(self, calls: CallsByNodeStart, now_ms: int) -> None:
        self.last, self.called_ms = CallStats(), now_ms
        self._begin_period(calls, now_ms)

    def update_counts(self, calls: CallsByNodeStart, now_ms: int, length_ms: int) -> None:
        """Record the newest counts.

        Afterwards, `last` holds the calls of the last whole period, and `called_ms` the time of the newest call.
        """
        for start, newest in calls.items():
            if newest.call_count > self._newest.get(start, newest).call_count:
                self.called_ms = now_ms
            self._first.setdefault(start, newest)
            self._newest[start] = newest
        if now_ms - self._began_ms >= length_ms:
            self.last = sum(
                (each.subtract_earlier(self._first[start]) for start, each in self._newest.items()), CallStats()
            )
            self._begin_period(calls, now_ms)

    def _begin_period(self, calls: CallsByNodeStart, now_ms: int) -> None:
        self._began_ms, self._first, self._newest = now_ms, dict(calls), dict(calls)


class StopSignEvaluator:
    """Evaluates the stop signs of one plan against the measurements of one leader."""

    def __init__(self, plan: RolloutPlan, planned_ms: int, now_ms: int, calls: CallsByNodeStart) -> None:
        self.plan, self._planned_ms, self._began_ms = plan, planned_ms, now_ms
        self._period, self._compared_ms = PeriodCallCounter(calls, now_ms), now_ms
        self.quarantined: set[str] = set()

    def find_halt(self, summary: ComparisonSummary, calls: CallsByNodeStart, now_ms: int) -> RolloutHaltInputs | None:
        """Record the newest measurements. Return a halt for the first stop sign that is reached, or None."""
        self._period.update_counts(calls, now_ms, self.plan.period_seconds * 1000)
        if all(part.clean_since_ms for part in summary.values()):  # 0 from a gap until the next complete round
            self._compared_ms = now_ms
        for sign, stop in sorted(self.plan.stop.items()):
            seen = self._measure_source(stop.source, summary, now_ms)
            if seen is None:
                return RolloutHaltInputs(sign, "unknown", stop.source)
            value, at_ms = seen
            if value > stop.limit:
                return RolloutHaltInputs(sign, str(value), stop.source)
            if now_ms - max(at_ms, self._began_ms) >= 2 * self.plan.period_seconds * 1000:
                return RolloutHaltInputs("missing data", f"none for {2 * self.plan.period_seconds} s", stop.source)
        return None

    def _measure_source(self, source: str, summary: ComparisonSummary, now_ms: int) -> tuple[int, int] | None:
        """Return a source's current value, and the time of its newest data in milliseconds since 1970.

        Return None if there is no such source.
        """
        differing = sum(part.differed_ms > self._planned_ms + DETECTION_DELAY_MS for part in summary.values())
        last, called_ms = self._period.last, self._period.called_ms
        shown = (
            (differing, self._compared_ms),
            (last.failed_percent, called_ms),
            (last.p99_ms, called_ms),
            (len(self.quarantined), now_ms),
        )
        return dict(zip(STOP_SIGN_SOURCES, shown, strict=True)).get(source)


class StopSignMonitor:
    """Checks the rollout's stop signs once a second. ``calls`` returns the call counts of all nodes."""

    name = "rollout"
    problem: str | None = None

    def __init__(
        self, summary: Callable[[], ComparisonSummary], calls: Callable[[], Awaitable[CallsByNodeStart]]
    ) -> None:
        self._summary, self.calls = summary, calls

    async def run(self, leadership: Leadership) -> None:
        """Check the stop signs of the active plan until cancelled."""
        watch: StopSignEvaluator | None = None

        def note_quarantine(applied: Applied) -> None:
            for outcome in applied.outcomes:
                if watch is not None and isinstance(outcome, Accepted) and outcome.transition == "POLICY_BREACHED":
                    watch.quarantined.add(outcome.project)

        leadership.on_applied.append(note_quarantine)
        while True:
            await leadership.clock.sleep(CHECK_INTERVAL_SECONDS)
            rollout = leadership.registry.cluster.rollout
            plan = get_active_plan(rollout)
            if plan is None or rollout.sign or not leadership.caught_up:
                watch = None
                continue
            calls = await self.calls()
            if watch is None or watch.plan != plan:
                watch = StopSignEvaluator(plan, rollout.planned_ms or 0, leadership.now_ms, calls)
            halt = watch.find_halt(self._summary(), calls, leadership.now_ms)
            if halt is not None:
                await self._propose_halt(leadership, halt)

    async def _propose_halt(self, leadership: Leadership, halt: RolloutHaltInputs) -> None:
        cluster = leadership.machine.project(CLUSTER)
        assert cluster is not None
        key = f"{STEWARD_KEY}ROLLOUT_HALTED:{cluster.regions.epoch.get('Rollout', 0)}"
        [answer] = await leadership.submit(
            [leadership.sign_proposal(cluster, "ROLLOUT_HALTED", halt._asdict(), key=key)]
        )
        _log.warning("rollout halted" if isinstance(answer, Accepted) else "rollout not halted yet", **halt._asdict())
