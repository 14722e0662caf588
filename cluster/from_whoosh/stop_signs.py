"""``StopSigns``: halts the rollout when something that the plan names goes wrong. Runs on the leader.

The halt is an entry of the log, so it outlives leaders and restarts. It switches nothing back: each part stays with the
side that answers it, no other part can be switched, and only an admin ends it, with a new plan.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

import structlog

from cluster.from_whoosh.calls import Calls
from cluster.from_whoosh.gate import plan_of
from cluster.from_whoosh.record import Summary
from cluster.providers.provider import Leadership
from swoosh.machine import Applied
from swoosh.outcome import Accepted
from swoosh.proposal import CLUSTER, STEWARD_KEY
from swoosh.regions.registry import RolloutPlan

ByStart = Mapping[str, Calls]
"""The calls on each node, by the name of its start."""
LOOK_SECONDS = 1.0
FOUND_WITHIN_MS = 10_000
"""How long it may take to find a difference. One that is found this soon after the signature may be older than it."""

SOURCES = ("differing_parts", "failed_percent", "p99_ms", "quarantined_projects")
"""What a stop sign can watch: parts that differed since the plan was signed, calls in the last period that failed or
their time, and projects quarantined meanwhile."""

_log = structlog.get_logger(__name__)


class Halt(NamedTuple):
    """The inputs of ROLLOUT_HALTED."""

    sign: str
    value: str
    source: str


class Period:
    """Counts the calls in consecutive periods, separately for each node.

    A sum of all nodes falls when one restarts or does not answer, and rises by old calls when that node is back. So the
    calls of a node count from the first time that it is seen in a period.
    """

    def __init__(self, calls: ByStart, now_ms: int) -> None:
        self.last, self.called_ms = Calls(), now_ms
        self._begin(calls, now_ms)

    def look(self, calls: ByStart, now_ms: int, length_ms: int) -> None:
        """Take the newest counts. `last` has the calls of the last whole period, `called_ms` the time of the newest."""
        for start, newest in calls.items():
            if newest.answered > self._newest.get(start, newest).answered:
                self.called_ms = now_ms
            self._first.setdefault(start, newest)
            self._newest[start] = newest
        if now_ms - self._began_ms >= length_ms:
            self.last = sum((each.since(self._first[start]) for start, each in self._newest.items()), Calls())
            self._begin(calls, now_ms)

    def _begin(self, calls: ByStart, now_ms: int) -> None:
        self._began_ms, self._first, self._newest = now_ms, dict(calls), dict(calls)


class Watch:
    """What one leader has seen under one plan."""

    def __init__(self, plan: RolloutPlan, planned_ms: int, now_ms: int, calls: ByStart) -> None:
        self.plan, self._planned_ms, self._began_ms = plan, planned_ms, now_ms
        self._period, self._compared_ms = Period(calls, now_ms), now_ms
        self.quarantined: set[str] = set()

    def look(self, summary: Summary, calls: ByStart, now_ms: int) -> Halt | None:
        """The first stop sign that is reached."""
        self._period.look(calls, now_ms, self.plan.period_seconds * 1000)
        if all(part.clean_since_ms for part in summary.values()):  # 0 from a gap until the next complete round
            self._compared_ms = now_ms
        for sign, stop in sorted(self.plan.stop.items()):
            seen = self._seen(stop.source, summary, now_ms)
            if seen is None:
                return Halt(sign, "unknown", stop.source)
            value, at_ms = seen
            if value > stop.limit:
                return Halt(sign, str(value), stop.source)
            if now_ms - max(at_ms, self._began_ms) >= 2 * self.plan.period_seconds * 1000:
                return Halt("missing data", f"none for {2 * self.plan.period_seconds} s", stop.source)
        return None

    def _seen(self, source: str, summary: Summary, now_ms: int) -> tuple[int, int] | None:
        """What a source shows now, and when its newest data arrived in milliseconds since 1970; None if there is no
        such source."""
        differing = sum(part.differed_ms > self._planned_ms + FOUND_WITHIN_MS for part in summary.values())
        last, called_ms = self._period.last, self._period.called_ms
        shown = (
            (differing, self._compared_ms),
            (last.failed_percent, called_ms),
            (last.p99_ms, called_ms),
            (len(self.quarantined), now_ms),
        )
        return dict(zip(SOURCES, shown, strict=True)).get(source)


class StopSigns:
    """Looks once a second. ``calls`` returns the calls on all nodes."""

    name = "rollout"
    problem: str | None = None

    def __init__(self, summary: Callable[[], Summary], calls: Callable[[], Awaitable[ByStart]]) -> None:
        self._summary, self.calls = summary, calls

    async def run(self, leadership: Leadership) -> None:
        """Watch the plan in force, until cancelled."""
        watch: Watch | None = None

        def note_quarantine(applied: Applied) -> None:
            for outcome in applied.outcomes:
                if watch is not None and isinstance(outcome, Accepted) and outcome.transition == "POLICY_BREACHED":
                    watch.quarantined.add(outcome.project)

        leadership.on_applied.append(note_quarantine)
        while True:
            await leadership.clock.sleep(LOOK_SECONDS)
            held = leadership.registry.cluster.rollout
            plan = plan_of(held)
            if plan is None or held.sign or not leadership.caught_up:
                watch = None
                continue
            calls = await self.calls()
            if watch is None or watch.plan != plan:
                watch = Watch(plan, held.planned_ms or 0, leadership.now_ms, calls)
            halt = watch.look(self._summary(), calls, leadership.now_ms)
            if halt is not None:
                await self._halt(leadership, halt)

    async def _halt(self, leadership: Leadership, halt: Halt) -> None:
        cluster = leadership.machine.project(CLUSTER)
        assert cluster is not None
        key = f"{STEWARD_KEY}ROLLOUT_HALTED:{cluster.regions.epoch.get('Rollout', 0)}"
        [answer] = await leadership.submit(
            [leadership.sign_proposal(cluster, "ROLLOUT_HALTED", halt._asdict(), key=key)]
        )
        _log.warning("rollout halted" if isinstance(answer, Accepted) else "rollout not halted yet", **halt._asdict())
