"""Implements ``swoosh transitions``, which lists this version's transitions and their requirements."""

import inspect
from collections.abc import Iterator
from functools import cache
from importlib.resources import files
from typing import Any

import click
import msgspec

import swoosh.all_rules  # noqa: F401  (registers every guard, effect and input the chart names)
from cluster.cli.common.completion import complete_transition_name
from cluster.cli.common.messages import exit_with_error
from cluster.cli.common.output import output_option, print_result
from cluster.config import packaged_chart
from swoosh import canonical
from swoosh.catalog import INPUTS
from swoosh.chart import Transition
from swoosh.proposal import CLUSTER
from swoosh.reports import REPORT_INPUT, StepReport
from swoosh.schema import describe_type_shape
from swoosh.subjects import SEEN_INPUT


@click.command(epilog="Example: swoosh transitions PROJECT_CREATED")
@click.argument("name", required=False, shell_complete=complete_transition_name)
@output_option
def transitions(name: str | None, output: str) -> None:
    """List all transitions, or show what NAME needs: inputs, guards and who may sign."""
    chart = packaged_chart()
    if name is None:
        shown = [build_transition_details(each) for each in chart.iter_transitions()]
        print_result(
            output,
            shown,
            ("TRANSITION", "REGION", "FROM", "SIGNED BY"),
            (_build_transition_row(each) for each in shown),
        )
        return
    found = chart.project.find_transition(name) or chart.cluster.find_transition(name)
    if found is None:
        exit_with_error(f"there is no transition {name}; `swoosh transitions` lists them")
    one = build_transition_details(found) | {
        "project": CLUSTER if found.name in chart.cluster.transitions else "any other"
    }
    print_result(output, one, ("", found.name), _iter_detail_rows(one))


def build_transition_details(transition: Transition) -> dict[str, Any]:
    """Collect the details that a caller needs in order to propose a transition."""
    kind = INPUTS[transition.inputs]
    required = {field.encode_name for field in msgspec.structs.fields(kind) if field.required}
    schema = _read_api_schemas()[f"{transition.name.title().replace('_', '')}Inputs"]
    shapes = describe_type_shape(kind, with_added_fields=True)
    if transition.takes_report:
        shapes[REPORT_INPUT] = describe_type_shape(StepReport, with_added_fields=True)
    if transition.about:
        shapes[SEEN_INPUT] = describe_type_shape(str)
    return {
        "name": transition.name,
        "why": transition.why,
        "region": transition.region,
        "from": transition.sources,
        "asks": transition.asks,
        "signed_by": transition.by,
        "time_class": transition.window,
        "guards": transition.guards,
        "about_inputs": " ".join((inspect.getdoc(kind) or "").partition("\n\n")[0].split()),
        "example": schema["examples"][0],
        "inputs": {
            name: {"type": text, "required": name in required, "description": schema["properties"][name]["description"]}
            for name, text in shapes.items()
        },
    }


@cache
def _read_api_schemas() -> Any:
    return msgspec.json.decode(files("cluster").joinpath("http/openapi.json").read_bytes())["components"]["schemas"]


def _build_transition_row(shown: dict[str, Any]) -> tuple[str, ...]:
    return shown["name"], shown["region"], ", ".join(shown["from"]), ", ".join(shown["signed_by"])


def _iter_detail_rows(shown: dict[str, Any]) -> Iterator[tuple[str, str]]:
    yield "why", shown["why"]
    yield "project", shown["project"]
    yield "from", f"{shown['region']} {', '.join(shown['from'])}"
    for region, phases in shown["asks"].items():
        yield "while", f"{region} {' or '.join(phases)}"
    yield "signed by", ", ".join(shown["signed_by"])
    if shown["time_class"]:
        yield "time class", shown["time_class"]
    yield "guards", ", ".join(shown["guards"]) or "-"
    if shown["inputs"]:
        yield "inputs", shown["about_inputs"]
    for name, member in shown["inputs"].items():
        yield from _iter_input_rows(name, member["type"], "" if member["required"] else ", optional")
        yield "", member["description"]
    yield "example", canonical.encode(shown["example"]).decode()


def _iter_input_rows(name: str, shape: Any, remark: str = "") -> Iterator[tuple[str, str]]:
    """Yield the row of an input. A list of objects also gets a row for each of their fields."""
    if isinstance(shape, dict) and isinstance(fields := shape.get("list"), dict) and len(fields) > 1:
        yield f"input {name}", f"list{remark}"
        for field, inner in fields.items():
            yield from _iter_input_rows(f"{name}[].{field}", inner)
    else:
        yield f"input {name}", (shape if isinstance(shape, str) else canonical.encode(shape).decode()) + remark
