"""`GET /next-steps`: where a project stands in the statechart, and what may happen next.

As with `GET /windows`, time is judged by this node's clock, and by the leader's once a step is proposed.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from aiohttp import web

from cluster.http import responses
from cluster.http.project_status import status_fields
from cluster.http.request import NODE, project_read, provenance
from swoosh import wal
from swoosh.chart import Chart, Transition
from swoosh.drawing import TOP, phases_in, regions_in
from swoosh.outlook import NextStep, next_steps
from swoosh.proposal import CLUSTER
from swoosh.state import Project

routes = web.RouteTableDef()


@routes.get("/next-steps")
async def get_next_steps(request: web.Request) -> web.Response:
    """A project's phases, status and last step, and every step that leaves a current phase, with its guards."""
    node, project = request.app[NODE], await project_read(request)
    chart = node.machine.chart
    steps = next_steps(chart, project, node.machine.registry, node.clock.wall_us())
    last = node.store.record(project.id, project.seq)
    return responses.ok(
        {
            "project": project.id,
            "seq": project.seq,
            "first_seq": node.store.first_seq(project.id),
            **status_fields(node, project.id, project.regions),
            "boxes": [] if project.id == CLUSTER else boxes(chart, project),
            "last": None if last is None else _last(chart, project, wal.decode(last)),
            "steps": [_step(project, step) for step in steps],
            **provenance(request),
        }
    )


def boxes(chart: Chart, project: Project) -> list[dict[str, Any]]:
    """The statechart as `swoosh chart` draws it: boxes, the regions in them, and the phase each region is in."""
    lifecycle = chart.project.regions[TOP].phases
    active = getattr(project.regions, TOP).phase
    return [
        {
            "name": name,
            "is_hold": name not in lifecycle,
            "is_active": name == active,
            "regions": [_region(chart, project, title, body) for title, body in regions_in(name, node)],
        }
        for name, node in chart.tree.items()
    ]


def _region(chart: Chart, project: Project, title: str, body: Mapping[str, Any]) -> dict[str, Any]:
    shape = chart.project.regions[body["region"]]
    phases, phase = phases_in(shape, body), getattr(project.regions, shape.name).phase
    closing = {held for gate in chart.gates for held in gate.closed_while.get(shape.name, ())}
    return {
        "name": shape.name,
        "title": title.capitalize(),
        "phases": phases,
        "phase": phase if phase in phases else None,
        "holds": [held for held in phases if held in closing],
    }


def _last(chart: Chart, project: Project, record: wal.WalRecord) -> dict[str, Any]:
    """The last step. `source` is null if it may have begun in several phases."""
    phase = getattr(project.regions, record.region).phase
    transition = chart.of(project.id).resolve(record.transition_name)
    sources = [source for source, target in (transition.targets if transition else {}).items() if target == phase]
    return {
        "transition": record.transition_name,
        "region": record.region,
        "source": sources[0] if len(sources) == 1 else None,
        "target": phase,
        "signer": record.on_behalf_of or record.signer,
        "timestamp": record.timestamp,
    }


def _step(project: Project, step: NextStep) -> dict[str, Any]:
    transition = step.transition
    return {
        "transition": transition.name,
        "region": transition.region,
        "why": transition.why,
        "targets": _targets(project, transition),
        "by": transition.by,
        "inputs": step.inputs,
        "is_open": step.is_open,
        "held": step.held,
        "guards": [guard._asdict() for guard in step.guards],
    }


def _targets(project: Project, transition: Transition) -> tuple[str, ...]:
    """The phases to which the step may lead."""
    if transition.choice:
        return transition.choice.of
    return (transition.targets[getattr(project.regions, transition.region).phase],)
