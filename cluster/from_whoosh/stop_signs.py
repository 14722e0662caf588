"""Halts the rollout from WHOOSH when a stop sign, which is a measurement that the rollout plan watches, exceeds its
limit. This runs on the leader.

The halt is a log entry, so it outlives leaders and restarts. A halt switches nothing back: each part of WHOOSH's API
stays with the system that answers it, and no further part can be switched. Only an admin can end the halt, with a new
plan.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

import structlog

from cluster.from_whoosh.calls import WhooshCallStats
from cluster.from_whoosh.gate import get_active_rollout_plan
from cluster.from_whoosh.record import ComparisonSummary
from cluster.providers.provider import LeaderTermContext
from swoosh.machine import Applied
from swoosh.outcome import Accepted
from swoosh.proposal import CLUSTER, STEWARD_KEY
from swoosh.regions.registry import RolloutPlan

CallsByNodeStart = Mapping[str, WhooshCallStats]
"""Holds each node's counts of calls to WHOOSH's routes.

Each key identifies a node together with its start time, since the counts begin at zero when a node restarts.
"""
CHECK_INTERVAL_SECONDS = 1.0
DETECTION_DELAY_MS = 10_000
"""Is the time that the comparison may take to find a difference between SWOOSH and WHOOSH.

A difference that is found within this time after a rollout plan was signed may predate the plan, and so does not halt
the rollout.
"""

STOP_SIGN_SOURCES = ("differing_parts", "failed_percent", "p99_ms", "quarantined_projects")
"""Lists the measurements that a stop sign in a rollout plan can watch.

`differing_parts` counts the parts of WHOOSH's API that have differed since the plan was signed. `failed_percent` and
`p99_ms` are the failure rate and latency of calls in the last measuring period. `quarantined_projects` counts the
projects that were quarantined during the rollout.
"""

_log = structlog.get_logger(__name__)


class RolloutHaltInputs(NamedTuple):
    """Holds the inputs of the transition ROLLOUT_HALTED."""

    sign: str
    value: str
    source: str


class CallCounterPerPeriod:
    """Counts the calls to WHOOSH's routes in consecutive measuring periods of a rollout, separately for each node.

    A plain sum over all nodes would fall when a node restarts or does not respond, and would rise by old calls when
    that node is back. So a node's calls count only from the first time that the node is seen in a period.
    """

    def __init__(self, calls: CallsByNodeStart, now_ms: int) -> None:
        self.last = WhooshCallStats()
        self.called_ms = now_ms
        self._begin_period(calls, now_ms)

    def update_counts(self, calls: CallsByNodeStart, now_ms: int, length_ms: int) -> None:
        """Record each node's newest counts ``calls``, and begin a new measuring period if the current period has lasted
        ``length_ms``.

        Afterwards, `last` holds the calls of the last whole period, and `called_ms` holds the time of the newest call.
        """
        for start, newest in calls.items():
            if newest.call_count > self._newest.get(start, newest).call_count:
                self.called_ms = now_ms
            self._first.setdefault(start, newest)
            self._newest[start] = newest
        if now_ms - self._began_ms >= length_ms:
            self.last = sum(
                (each.compute_calls_since(self._first[start]) for start, each in self._newest.items()),
                WhooshCallStats(),
            )
            self._begin_period(calls, now_ms)

    def _begin_period(self, calls: CallsByNodeStart, now_ms: int) -> None:
        self._began_ms = now_ms
        self._first = dict(calls)
        self._newest = dict(calls)


class RolloutLimitEvaluator:
    """Checks whether a measurement exceeds its limit in the rollout plan.

    The plan calls such a limit a stop sign. The current leader collects the measurements.
    """

    def __init__(self, plan: RolloutPlan, planned_ms: int, now_ms: int, calls: CallsByNodeStart) -> None:
        self.plan = plan
        self._planned_ms = planned_ms
        self._began_ms = now_ms
        self._period = CallCounterPerPeriod(calls, now_ms)
        self._compared_ms = now_ms
        self.quarantined: set[str] = set()

    def find_halt_reason(
        self, summary: ComparisonSummary, calls: CallsByNodeStart, now_ms: int
    ) -> RolloutHaltInputs | None:
        """Record the newest measurements, and check the rollout plan's stop signs.

        Return the inputs for halting the rollout for the first stop sign that exceeds its limit or lacks data. Return
        None if the rollout may go on.
        """
        self._period.update_counts(calls, now_ms, self.plan.period_seconds * 1000)
        if all(part.clean_since_ms for part in summary.values()):  # 0 from a gap until the next complete round
            self._compared_ms = now_ms
        for sign, stop in sorted(self.plan.stop.items()):
            seen = self._measure_stop_sign_value(stop.source, summary, now_ms)
            if seen is None:
                return RolloutHaltInputs(sign, "unknown", stop.source)
            value, at_ms = seen
            if value > stop.limit:
                return RolloutHaltInputs(sign, str(value), stop.source)
            if now_ms - max(at_ms, self._began_ms) >= 2 * self.plan.period_seconds * 1000:
                return RolloutHaltInputs("missing data", f"none for {2 * self.plan.period_seconds} s", stop.source)
        return None

    def _measure_stop_sign_value(self, source: str, summary: ComparisonSummary, now_ms: int) -> tuple[int, int] | None:
        """Return the current value of the measurement ``source`` that a stop sign watches, and the time of its newest
        data in milliseconds since 1970.

        Return None if ``source`` is not in ``STOP_SIGN_SOURCES``.
        """
        differing = sum(part.differed_ms > self._planned_ms + DETECTION_DELAY_MS for part in summary.values())
        last = self._period.last
        called_ms = self._period.called_ms
        shown = (
            (differing, self._compared_ms),
            (last.failed_percent, called_ms),
            (last.p99_latency_ms, called_ms),
            (len(self.quarantined), now_ms),
        )
        return dict(zip(STOP_SIGN_SOURCES, shown, strict=True)).get(source)


class RolloutLimitMonitor:
    """Checks the stop signs of the rollout plan once a second on the leader, and halts the rollout if a limit is
    exceeded. ``calls`` is a function that fetches the call counts of all nodes.
    """

    name = "rollout"
    problem: str | None = None

    def __init__(
        self, summary: Callable[[], ComparisonSummary], calls: Callable[[], Awaitable[CallsByNodeStart]]
    ) -> None:
        self._summary = summary
        self.calls = calls

    async def run(self, leadership: LeaderTermContext) -> None:
        """Check the stop signs of the active plan until cancelled."""
        watch: RolloutLimitEvaluator | None = None

        def note_quarantine(applied: Applied) -> None:
            for outcome in applied.outcomes:
                if watch is not None and isinstance(outcome, Accepted) and outcome.transition == "POLICY_BREACHED":
                    watch.quarantined.add(outcome.project)

        leadership.on_applied.append(note_quarantine)
        while True:
            await leadership.clock.sleep(CHECK_INTERVAL_SECONDS)
            rollout = leadership.registry.cluster.rollout
            plan = get_active_rollout_plan(rollout)
            if plan is None or rollout.sign or not leadership.has_caught_up:
                watch = None
                continue
            calls = await self.calls()
            if watch is None or watch.plan != plan:
                watch = RolloutLimitEvaluator(plan, rollout.planned_ms or 0, leadership.now_ms, calls)
            halt = watch.find_halt_reason(self._summary(), calls, leadership.now_ms)
            if halt is not None:
                await self._propose_halt(leadership, halt)

    async def _propose_halt(self, leadership: LeaderTermContext, halt: RolloutHaltInputs) -> None:
        cluster = leadership.machine.project(CLUSTER)
        assert cluster is not None
        key = f"{STEWARD_KEY}ROLLOUT_HALTED:{cluster.regions.epoch.get('Rollout', 0)}"
        [answer] = await leadership.submit(
            [leadership.sign_proposal(cluster, "ROLLOUT_HALTED", halt._asdict(), key=key)]
        )
        _log.warning("rollout halted" if isinstance(answer, Accepted) else "rollout not halted yet", **halt._asdict())
