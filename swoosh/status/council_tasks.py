"""Lists the tasks of a council for display: those of the running plan, and the finished ones of earlier plans.

`GET /council/tasks` serves these rows to the page and the commands. No rule reads them.
"""

from collections.abc import Callable, Iterator
from enum import StrEnum

import msgspec

from swoosh import canonical, reports
from swoosh.catalog import SharedRegistry
from swoosh.council_review import CouncilReview
from swoosh.hashing import compute_hex_digest, hash_collection_entries
from swoosh.principal import WHOOSH_CALLER_PREFIX
from swoosh.state import ProjectRegions, ReportReference, Task

_RESULT_ID_DIGITS = 16


class CouncilTaskStage(StrEnum):
    """Says how far a council's task has progressed. Lists show the stages in this order."""

    IN_REVIEW = "in review"
    """The task's plan is in the phase REVIEW, and the task is neither approved nor rejected yet."""
    REJECTED = "rejected"
    CLAIMED = "claimed"
    OPEN = "open"
    DONE = "done"
    """The task has a result, and the plan's review has not begun."""
    ACCEPTED = "accepted"
    """The task has passed the review, and will be delivered with its plan."""
    DELIVERED = "delivered"
    PLAN_DROPPED = "plan dropped"
    """The task was done, but an operator dropped its plan before the plan was delivered."""


class ReviewerVerdict(msgspec.Struct, frozen=True):
    """Holds a verdict, its reason, and the name of the reviewer who gave it."""

    by: str
    verdict: str
    reason: str


class CouncilTaskRow(msgspec.Struct, frozen=True):
    """Describes one task of a council for display.

    Attributes:
        result_id: differs for each result of each task, so that a verdict can name the result that the reviewer has
            read.
        part_hash: is the hash on which a proposal about a task of the running plan is based.
        can_be_judged: says whether an operator may give a verdict once the review window is open.
    """

    id: str
    title: str
    cycle: int
    stage: CouncilTaskStage
    agent: str
    result: str
    evidence: str
    verdicts: tuple[ReviewerVerdict, ...]
    rejections: tuple[str, ...]
    result_id: str
    part_hash: str
    can_be_judged: bool


class CouncilTaskPage(msgspec.Struct, frozen=True):
    """Holds one page of a council's ``total`` tasks.

    ``removed`` counts the tasks that were removed after the retention period.
    """

    tasks: tuple[CouncilTaskRow, ...]
    total: int
    removed: int


class CouncilTaskLister:
    """Lists the tasks of one project's council."""

    def __init__(
        self,
        project_id: str,
        regions: ProjectRegions,
        registry: SharedRegistry,
        read_report: Callable[[int], bytes | None] = lambda seq: None,
    ) -> None:
        """With ``read_report``, which takes a report's sequence number, the rows have the whole of long texts."""
        self._read_report = read_report
        self._regions = regions
        self._registry = registry
        self._review = CouncilReview(project_id, regions, registry)
        self._agents = {member.principal: member.agent for member in regions.council.members}

    def iter_sort_keys(self) -> Iterator[tuple[int, int, str]]:
        """Yield a sort key for each of the council's tasks.

        The keys put the newest cycle first, and order a cycle's tasks by stage. The last item of each key is the task's
        id.
        """
        rank = {stage: number for number, stage in enumerate(CouncilTaskStage)}
        for name, task in self._regions.execution.tasks.entries():
            yield -self._regions.cycle, rank[self._determine_stage(task)], name
        for name, finished in self._regions.results.entries.entries():
            yield -finished.cycle, 0, name

    def get(self, name: str) -> CouncilTaskRow | None:
        """Return the display row of the council's task with the id ``name``, or None if there is no such task."""
        if task := self._regions.execution.tasks.get(name):
            return self._build_task_row(name, task, self._regions.cycle, self._determine_stage(task))
        if finished := self._regions.results.entries.get(name):
            stage = CouncilTaskStage.DELIVERED if finished.delivered else CouncilTaskStage.PLAN_DROPPED
            return self._build_task_row(name, finished.task, finished.cycle, stage)
        return None

    def _determine_stage(self, task: Task) -> CouncilTaskStage:
        phase = self._regions.execution.phase
        if phase == "REVERB":
            return CouncilTaskStage.ACCEPTED
        if phase != "REVIEW":
            return CouncilTaskStage(task.state.lower())
        if self._review.is_approved(task):
            return CouncilTaskStage.ACCEPTED
        return CouncilTaskStage.REJECTED if self._review.is_rejected(task) else CouncilTaskStage.IN_REVIEW

    def _build_task_row(self, name: str, task: Task, cycle: int, stage: CouncilTaskStage) -> CouncilTaskRow:
        verdicts = (
            ReviewerVerdict(self._get_display_name(by), each.verdict, self._read_whole(each.reason, each.report))
            for by, each in sorted(task.verdicts.items())
        )
        result, evidence = (task.result or "", task.evidence) if task.state == "DONE" else ("", "")
        occasion = canonical.encode([name, cycle, task.releases, task.state])
        return CouncilTaskRow(
            id=name,
            title=task.title,
            cycle=cycle,
            stage=stage,
            agent=self._get_display_name(task.owner),
            result=result and self._read_whole(result, task.result_report),
            evidence=evidence,
            verdicts=tuple(verdicts),
            rejections=task.rejections,
            result_id=compute_hex_digest("result", occasion)[:_RESULT_ID_DIGITS],
            part_hash=hash_collection_entries({name: task}),
            can_be_judged=cycle == self._regions.cycle and self._regions.execution.phase == "REVIEW",
        )

    def _read_whole(self, text: str, reference: ReportReference | msgspec.UnsetType) -> str:
        data = self._read_report(reference.seq) if reference else None
        return text if data is None else reports.decode_report(data).text or text

    def _get_display_name(self, principal: str) -> str:
        identity = self._registry.cluster.identities.entries.get(principal)
        return self._agents.get(principal) or (
            identity.name if identity else principal.removeprefix(WHOOSH_CALLER_PREFIX)
        )
