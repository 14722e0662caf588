"""The tasks of a council as people see them: those of the running plan, and the finished ones of earlier plans.

`GET /council/tasks` serves these rows to the page and the commands. No rule reads them.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum

import msgspec

from swoosh import canonical
from swoosh.catalog import Registry
from swoosh.council_review import CouncilReview
from swoosh.hashing import digest_hex, hash_of_entries
from swoosh.principal import WHOOSH_CALLER
from swoosh.state import ProjectRegions, Task

_RESULT_ID_DIGITS = 16


class Stage(StrEnum):
    """How far a task has come. Lists show the stages in this order."""

    IN_REVIEW = "in review"
    """Its plan is in REVIEW, and the task is not decided yet."""
    REJECTED = "rejected"
    CLAIMED = "claimed"
    OPEN = "open"
    DONE = "done"
    """It has a result, and the review has not begun."""
    ACCEPTED = "accepted"
    """It has passed the review, and will be delivered with its plan."""
    DELIVERED = "delivered"
    PLAN_DROPPED = "plan dropped"
    """It was done, but an operator dropped its plan before the delivery."""


class GivenVerdict(msgspec.Struct, frozen=True):
    """A verdict, and the name of who gave it."""

    by: str
    verdict: str
    reason: str


class CouncilTask(msgspec.Struct, frozen=True):
    """One task.

    Attributes:
        result_id: differs for each result of each task, so that a verdict can name what the reviewer has read.
        part_hash: the hash on which a step about a task of the running plan is based.
        can_be_judged: whether an operator may give a verdict once the review window is open.
    """

    id: str
    title: str
    cycle: int
    stage: Stage
    agent: str
    result: str
    evidence: str
    verdicts: tuple[GivenVerdict, ...]
    rejections: tuple[str, ...]
    result_id: str
    part_hash: str
    can_be_judged: bool


class CouncilTasks(msgspec.Struct, frozen=True):
    """Some of a council's ``total`` tasks. ``removed`` counts those that have left after the retention period."""

    tasks: tuple[CouncilTask, ...]
    total: int
    removed: int


class CouncilTaskList:
    """Lists the tasks of one project's council."""

    def __init__(self, project_id: str, regions: ProjectRegions, registry: Registry) -> None:
        self._regions, self._registry = regions, registry
        self._review = CouncilReview(project_id, regions, registry)
        self._agents = {member.principal: member.agent for member in regions.council.members}

    def sort_keys(self) -> Iterator[tuple[int, int, str]]:
        """Yield a key for each task, with its id last. The newest cycle comes first, and in it the earliest stage."""
        rank = {stage: number for number, stage in enumerate(Stage)}
        for name, task in self._regions.execution.tasks.entries():
            yield -self._regions.cycle, rank[self._stage(task)], name
        for name, finished in self._regions.results.entries.entries():
            yield -finished.cycle, 0, name

    def get(self, name: str) -> CouncilTask | None:
        """Return the task with this id, if there is one."""
        if task := self._regions.execution.tasks.get(name):
            return self._row(name, task, self._regions.cycle, self._stage(task))
        if finished := self._regions.results.entries.get(name):
            stage = Stage.DELIVERED if finished.delivered else Stage.PLAN_DROPPED
            return self._row(name, finished.task, finished.cycle, stage)
        return None

    def _stage(self, task: Task) -> Stage:
        phase = self._regions.execution.phase
        if phase == "REVERB":
            return Stage.ACCEPTED
        if phase != "REVIEW":
            return Stage(task.state.lower())
        if self._review.is_approved(task):
            return Stage.ACCEPTED
        return Stage.REJECTED if self._review.is_rejected(task) else Stage.IN_REVIEW

    def _row(self, name: str, task: Task, cycle: int, stage: Stage) -> CouncilTask:
        verdicts = (
            GivenVerdict(self._name(by), each.verdict, each.reason) for by, each in sorted(task.verdicts.items())
        )
        result, evidence = (task.result or "", task.evidence) if task.state == "DONE" else ("", "")
        occasion = canonical.encode([name, cycle, task.releases, task.state])
        return CouncilTask(
            id=name,
            title=task.title,
            cycle=cycle,
            stage=stage,
            agent=self._name(task.owner),
            result=result,
            evidence=evidence,
            verdicts=tuple(verdicts),
            rejections=task.rejections,
            result_id=digest_hex("result", occasion)[:_RESULT_ID_DIGITS],
            part_hash=hash_of_entries({name: task}),
            can_be_judged=cycle == self._regions.cycle and self._regions.execution.phase == "REVIEW",
        )

    def _name(self, principal: str) -> str:
        identity = self._registry.cluster.identities.entries.get(principal)
        return self._agents.get(principal) or (identity.name if identity else principal.removeprefix(WHOOSH_CALLER))
