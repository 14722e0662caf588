"""Describes a project's place in the statechart, and the steps that may come next."""

from collections.abc import Mapping
from typing import Any

from cluster.http.bodies.projects import build_status_fields
from cluster.storage.store import Store
from swoosh import wal
from swoosh.catalog import SharedRegistry
from swoosh.chart import Chart, Transition
from swoosh.drawing import LIFECYCLE_REGION, iter_node_regions, list_drawn_phases
from swoosh.proposal import CLUSTER
from swoosh.rewording import reword_reason
from swoosh.state import Project, as_project
from swoosh.status.outlook import PossibleTransition, iter_possible_transitions


def describe_next_steps(
    chart: Chart, project: Project, registry: SharedRegistry, store: Store, now_us: int
) -> dict[str, object]:
    """Build the fields of `GET /next-steps`."""
    steps = iter_possible_transitions(chart, project, registry, now_us)
    last = store.read_wal_record(project.id, project.seq)
    return {
        "project": project.id,
        "seq": project.seq,
        "first_seq": store.read_first_stored_seq(project.id),
        **build_status_fields(chart, project.id, project.regions, registry, now_us // 1000),
        "boxes": [] if project.id == CLUSTER else describe_statechart_diagram(chart, project),
        "last": None if last is None else _describe_last_step(chart, project, wal.decode_wal_record(last)),
        "steps": [_describe_next_step(project, step) for step in steps],
    }


def describe_statechart_diagram(chart: Chart, project: Project) -> list[dict[str, Any]]:
    """Describe the statechart as `swoosh chart` draws it: the boxes, the regions in them, and the current phase of
    each region.
    """
    lifecycle = chart.project.regions[LIFECYCLE_REGION].phases
    active = as_project(project.regions).lifecycle.phase
    return [
        {
            "name": name,
            "is_hold": name not in lifecycle,
            "is_active": name == active,
            "regions": [_describe_region(chart, project, title, body) for title, body in iter_node_regions(name, node)],
        }
        for name, node in chart.tree.items()
    ]


def _describe_region(chart: Chart, project: Project, title: str, body: Mapping[str, Any]) -> dict[str, Any]:
    shape = chart.project.regions[body["region"]]
    phases = list_drawn_phases(shape, body)
    phase = getattr(project.regions, shape.name).phase
    closing = {held for gate in chart.gates for held in gate.closed_while.get(shape.name, ())}
    return {
        "name": shape.name,
        "title": title.capitalize(),
        "phases": phases,
        "phase": phase if phase in phases else None,
        "holds": [held for held in phases if held in closing],
    }


def _describe_last_step(chart: Chart, project: Project, record: wal.WalRecord) -> dict[str, Any]:
    """Describe the project's last step. `source` is null if the step may have begun in several phases."""
    phase = getattr(project.regions, record.region).phase
    transition = chart.get_statechart(project.id).find_transition(record.transition_name)
    sources = [source for source, target in (transition.targets if transition else {}).items() if target == phase]
    return {
        "transition": record.transition_name,
        "region": record.region,
        "source": sources[0] if len(sources) == 1 else None,
        "target": phase,
        "signer": record.on_behalf_of or record.signer,
        "timestamp": record.timestamp,
    }


def _describe_next_step(project: Project, step: PossibleTransition) -> dict[str, Any]:
    transition = step.transition
    return {
        "transition": transition.name,
        "region": transition.region,
        "why": transition.why,
        "targets": _list_target_phases(project, transition),
        "by": transition.by,
        "inputs": step.inputs,
        "is_open": step.is_unblocked,
        "held": step.held,
        "guards": [
            {**guard._asdict(), "shown_reasons": list(map(reword_reason, guard.reasons))} for guard in step.guards
        ],
    }


def _list_target_phases(project: Project, transition: Transition) -> tuple[str, ...]:
    """Return the phases to which the transition may lead."""
    if transition.choice:
        return transition.choice.of
    return (transition.targets[getattr(project.regions, transition.region).phase],)
