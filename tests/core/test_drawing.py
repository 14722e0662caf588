"""The picture shows every transition of the chart, and the current phases of a project."""

import re

from cluster.config import packaged_chart
from swoosh.drawing import build_diagram, render_dot, render_mermaid

CHART = packaged_chart()
AT_WORK = {
    "lifecycle": "EXECUTION",
    "ingestion": "READY",
    "execution": "WORK",
    "license": "ACTIVE",
    "pause": "RUNNING",
    "policy": "CLEAR",
}


def test_both_pictures_show_every_transition() -> None:
    for text in (render_dot(CHART), render_mermaid(CHART)):
        for transition in CHART.project.transitions.values():
            short = transition.name.removeprefix(f"{transition.region.upper()}_")
            assert re.search(rf"\b({transition.name}|{short})\b", text), transition.name


def test_holds_are_drawn_apart_and_list_what_they_block() -> None:
    boxes = {box.name: box for box in build_diagram(CHART).boxes}
    assert [name for name, box in boxes.items() if box.beside] == ["CONTROL", "TASKS", "RESULTS", "POLICY", "RETENTION"]
    (policy,) = boxes["POLICY"].regions
    holds = {phase.name: phase.holds for phase in policy.phases}
    assert holds == {"CLEAR": (), "QUARANTINED": ("PROJECT_LIFECYCLE", "EXECUTION")}


def test_the_loop_begins_at_plan_and_closes() -> None:
    (box,) = (box for box in build_diagram(CHART).boxes if box.name == "EXECUTION")
    (execution,) = box.regions
    assert execution.initial == "PLAN"
    assert [phase.name for phase in execution.phases] == ["PLAN", "WORK", "REVIEW", "REVERB"]
    (closing,) = (edge for edge in execution.edges if (edge.source, edge.target) == ("REVERB", "PLAN"))
    assert "NEXT_WINDOW" in closing.names


def test_only_the_phases_of_the_project_are_highlighted() -> None:
    shown = build_diagram(CHART, AT_WORK)
    lit = {(r.name, p.name) for box in shown.boxes for r in box.regions for p in r.phases if p.lit}
    assert lit == set(AT_WORK.items()) - {("lifecycle", "EXECUTION")}
    assert [box.name for box in shown.boxes if box.lit] == ["EXECUTION"]
    assert "class execution_WORK lit" in render_mermaid(CHART, AT_WORK)


def test_a_phase_that_blocks_the_project_has_another_colour() -> None:
    text = render_mermaid(CHART, {**AT_WORK, "policy": "QUARANTINED"})
    assert "class policy_QUARANTINED stop" in text
    assert "class policy_CLEAR" not in text
    assert render_dot(CHART, {"policy": "QUARANTINED"}) != render_dot(CHART, {"policy": "CLEAR"}) != render_dot(CHART)


def test_mermaid_names_each_state_once() -> None:
    """Three regions have a phase READY. With equal names, Mermaid would draw them as one state."""
    names = re.findall(r'^state ".*" as (\w+)$', render_mermaid(CHART), re.MULTILINE)
    assert len(names) == len(set(names))
    assert {"ingestion_READY", "council_READY", "environment_READY"} <= set(names)
