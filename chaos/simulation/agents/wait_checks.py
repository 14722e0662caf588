"""Checks after each log entry that the project's status, "Needs you" and the metric of waits name the same party.

Each view is built as a node builds it. The check compares only what they show, and does not decide any wait itself.
"""

from collections.abc import Callable, Iterator, Sequence

from chaos.simulation.agents.world import PROJECT, Guarantee, World
from chaos.simulation.node import NodeProcess
from cluster.agents.policy.views.needs import BoardNeedsCollector, NeedForPerson
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.slices import run_without_pauses
from cluster.http.wait_metrics import get_party_label, list_measured_waits
from cluster.node.boards import IndexedBoardCache
from swoosh.council_description import build_board_council
from swoosh.machine import Applied
from swoosh.state import ProjectRegions
from swoosh.status.issue_stops import CONTINUING_STEP
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.project_status import compute_project_status
from swoosh.status.wait_reasons import WaitReason

_ADVICE = {"target", "login", "outage", "gave_up", *(each for each in ProblemCode if not each.traits.stops_all_work)}
"""These kinds of entries in "Needs you" report a problem despite which agents and mergers keep trying."""
_STEPS_THAT_NEED_NOBODY = ("TASKS_ADDED", CONTINUING_STEP)
"""Only the status says that a project has no work, or that a person has stopped its issues."""
_PAUSE_STEPS = ("AGENTS_RESUMED", "CONTROL_RESUMED")


class WaitChecks:
    """Checks one run."""

    def __init__(self, world: World, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._report_violation = report_violation
        self._boards = IndexedBoardCache()

    def on_entry(self, process: NodeProcess, applied: Applied) -> None:
        """Compare the views after an entry that has changed the project."""
        node = process.node
        is_changed = any(record.project == PROJECT for record, _ in applied.records)
        project = node.machine.project(PROJECT) if is_changed else None
        if project is None or not isinstance(regions := project.regions, ProjectRegions) or not regions.tasks.entries:
            return
        now_ms = self._world.now_ms
        registry = node.machine.registry
        council = build_board_council(regions, registry, now_ms)
        snapshot = run_without_pauses(self._boards.build_snapshot_in_steps(project, council))
        needs = list(BoardNeedsCollector(BoardViewInputs(PROJECT, snapshot, now_ms)))
        status = compute_project_status(node.chart, PROJECT, regions, registry, now_ms).waiting_for
        metric = {get_party_label(each) for each in list_measured_waits(status, regions, now_ms)}
        unfinished = {name for name, _ in regions.tasks.iter_unfinished_tasks()}
        for difference in _find_differences(status, needs, metric, unfinished):
            shown = (
                f"The status waits for {[f'{each.what} ({each.who})' for each in status]}, "
                f"'Needs you' lists {[f'{each.kind} ({each.title})' for each in needs]}, "
                f"and the metric names {sorted(metric)}"
            )
            self._report_violation(Guarantee.VIEWS_AGREE, f"{difference}. {shown}")


def _find_differences(
    status: Sequence[WaitReason], needs: Sequence[NeedForPerson], metric: set[str], unfinished: set[str]
) -> Iterator[str]:
    blocking = [each for each in needs if each.kind not in _ADVICE]
    does_status_ask = any(each.needs_person and each.step not in _STEPS_THAT_NEED_NOBODY for each in status)
    if does_status_ask and not needs:
        yield "only the status asks for a person"
    if blocking and not does_status_ask:
        yield "only 'Needs you' asks for a person"
    if "person" in metric and not does_status_ask:
        yield "only the metric asks for a person"
    is_paused = any(each.step in _PAUSE_STEPS for each in status)
    if "person" not in metric and not is_paused and any(each.kind != "day_budget" for each in blocking):
        yield "the metric does not ask for a person"
    is_program_awaited = any(not each.needs_person and (each.step or "").startswith("TASK_") for each in status)
    if is_program_awaited and unfinished <= {name for each in blocking for name in each.tasks}:
        yield "the status waits for a program, although each task needs a person"
