"""A merger's board. It keeps in memory what an older statechart cannot record, and shows that in what is read.

    statechart 5 lacks   warnings, and the sources of conflicts
    statechart 4 also    checks, the target's commit, the rule of delivery, and pull requests

So a merger works as usual, but no other process sees these things, and a restart forgets them.
"""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec.structs import replace

from cluster.agents.compatibility.board import FALLBACKS, CompatibleBoard, Inputs, as_failure, without
from cluster.agents.policy.refusals import is_chart_too_old
from cluster.runtime.clock import Clock
from swoosh.client import Accepted, Client, Outcome, Refused
from swoosh.client.tasks import Seen, Snapshot
from swoosh.merkle import MerkleMap
from swoosh.regions.board.checks import CheckReport, with_check
from swoosh.regions.board.retries import FREE_RETRIES_MAX
from swoosh.state import (
    BoardTask,
    ConflictSource,
    Delivery,
    MergeQueue,
    MergeWarning,
    PullRequest,
    PullState,
    TaskRules,
    Tasks,
    TaskState,
)

_RULE_AGAIN_SECONDS = 10.0
_WARNINGS_AGAIN_SECONDS = 600.0
"""How soon the cluster is asked again to record these, since it may have been upgraded."""
_RECORDING_STEPS = ("CHECK_STARTED", "CHECK_FINISHED", "TARGET_MOVED", "TASK_DELIVERED")


class MergerBoard(CompatibleBoard):
    """The board of one merger."""

    def __init__(self, client: Client, project: str, clock: Clock) -> None:
        super().__init__(client, project)
        self._clock = clock
        self._fallbacks = {**FALLBACKS, "TASK_REOPENED": [self._bounded_conflict, as_failure]}
        self._latest = Seen(TaskRules(), {})
        self._queue: MergeQueue | None = None
        self._delivery: Delivery | None = None
        self._accepted: dict[str, BoardTask] = {}
        """Accepted tasks with their checks and pull requests."""
        self._conflicts: dict[str, dict[int, ConflictSource]] = {}
        """By task and attempt."""
        self._warnings: dict[tuple[str, str], MergeWarning] = {}
        self._rule_due = self._warnings_due = 0.0

    @property
    def shares_checks(self) -> bool:
        """Whether the board also shows the checks of other mergers, and those from before a restart."""
        return self._queue is None

    @property
    def takes_feedback(self) -> bool:
        """Whether the board can follow a pull request beyond its merge or its closing."""
        return self._delivery is None

    @property
    def unrecorded_warnings(self) -> list[MergeWarning]:
        """The warnings that only this process knows."""
        return list(self._warnings.values())

    async def snapshot(self) -> Snapshot:
        """The board, with what is kept in memory."""
        await self._record_if_upgraded()
        snapshot = await super().snapshot()
        if snapshot.board.rules.delivery:
            self._delivery, self._queue, self._accepted = None, None, {}
        (rules, tasks), council, queue = snapshot.board, snapshot.board.council, self._queue or snapshot.queue
        self._accepted = {name: kept for name, kept in self._accepted.items() if _is_same(kept, tasks[name])}
        for name, kept in self._accepted.items():
            tasks[name] = replace(kept, delay="" if kept.is_delivered else tasks[name].delay)
        self._latest = Seen(replace(rules, delivery=self._delivery) if self._delivery else rules, tasks, council)
        if self._warnings:
            queue = replace(queue, warnings=(*(queue.warnings or ()), *self._warnings.values()))
        return snapshot._replace(board=self._latest, queue=queue)

    async def _record_if_upgraded(self) -> None:
        now = self._clock.monotonic()
        if self._delivery and now >= self._rule_due:
            await self.set_delivery(self._delivery)
        for warning in self.unrecorded_warnings if now >= self._warnings_due else ():
            await self.warn(warning)

    async def _step(self, transition: str, idem_key: str | None, **inputs: Any) -> Outcome:
        outcome = await super()._step(transition, idem_key, **inputs)
        if is_chart_too_old(outcome):
            return await self._keep(transition, inputs) or outcome
        if transition in ("MERGE_WARNING_RAISED", "MERGE_WARNING_CLEARED") and isinstance(outcome, Accepted):
            self._warnings.pop(_key(inputs), None)
        is_known = isinstance(outcome, Accepted) or (isinstance(outcome, Refused) and outcome.failing_guard)
        if transition in _RECORDING_STEPS and is_known:  # the cluster has been upgraded, if anything was kept
            self._queue, self._accepted = None, {}
        return outcome

    async def _keep(self, transition: str, inputs: Inputs) -> Outcome | None:
        """Apply a step to the memory. None if that cannot stand in for the log."""
        now_ms, queue = self._clock.wall_us() // 1000, self._queue or MergeQueue()
        match transition:
            case "MERGE_WARNING_RAISED":
                old, new = self._warnings.get(_key(inputs)), MergeWarning(**inputs)
                since_ms = old.since_ms if old and old.commit == new.commit else now_ms
                self._warnings[new.key] = replace(new, since_ms=since_ms)
                self._warnings_due = self._clock.monotonic() + _WARNINGS_AGAIN_SECONDS
            case "MERGE_WARNING_CLEARED":
                self._warnings.pop(_key(inputs), None)
            case "CHECK_STARTED":
                self._queue = queue
            case "CHECK_FINISHED":
                self._keep_check(msgspec.convert(inputs, CheckReport), queue, now_ms)
            case "TARGET_MOVED":
                self._queue = replace(queue, branch=inputs["branch"], commit=inputs["commit"])
            case "TASK_DELIVERY_SET" if inputs.get("reopens"):  # otherwise a closed request needs TASK_DECLINED
                self._delivery, self._rule_due = Delivery(**inputs), self._clock.monotonic() + _RULE_AGAIN_SECONDS
            case "TASK_DELIVERED":
                name, state = inputs["task"], PullState.CLOSED if inputs.get("closed") else PullState.OPEN
                pull = PullRequest(inputs["number"], inputs["url"], inputs["commit"], state)
                shown = await self.delay(name, pull.commit, f"{name} waits to be merged at {pull.url}")
                if isinstance(shown, Accepted):
                    self._accepted[name] = replace(self._task(name), pull_request=pull)
                return shown
            case _:
                return None
        return self._unrecorded(transition)

    def _keep_check(self, report: CheckReport, queue: MergeQueue, now_ms: int) -> None:
        rules = TaskRules(check=report.command, setup=report.setup)
        checked = MerkleMap({each.task: self._task(each.task) for each in report.submissions})
        after = with_check(Tasks("OPEN", rules, checked, queue), report, now_ms)
        self._queue = after.queue or queue
        self._accepted.update(after.entries.entries())

    def _task(self, name: str) -> BoardTask:
        return self._accepted.get(name) or self._latest.tasks[name]

    def _bounded_conflict(self, inputs: Inputs) -> Inputs:
        """Statechart 5 lets every conflict be free. So a repeated one, or one too many, is reported as a failure."""
        if "cause" not in inputs:
            return inputs
        known = self._conflicts.setdefault(inputs["task"], {})
        source = known[self._task(inputs["task"]).claims] = ConflictSource(inputs["cause"], inputs["against"])
        older = without("cause", "against")(inputs)
        return as_failure(older) if list(known.values()).count(source) > 1 or len(known) >= FREE_RETRIES_MAX else older


def _key(warning: Inputs) -> tuple[str, str]:
    return warning["code"], warning.get("task", "")


def _is_same(kept: BoardTask, task: BoardTask) -> bool:
    """Whether a task still waits with the submission for which something was kept."""
    return kept.state == task.state == TaskState.ACCEPTED and kept.claims == task.claims
