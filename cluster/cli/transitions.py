"""``swoosh transitions``: the steps that this version knows, and what each one needs."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from typing import Any

import click
import msgspec

from cluster.cli.completion import complete_transition
from cluster.cli.messages import fail
from cluster.cli.output import output_option, show
from cluster.config import packaged_chart
from swoosh import canonical
from swoosh.catalog import INPUTS
from swoosh.chart import Transition
from swoosh.proposal import CLUSTER
from swoosh.schema import shape


@click.command(epilog="Example: swoosh transitions PROJECT_CREATED")
@click.argument("name", required=False, shell_complete=complete_transition)
@output_option
def transitions(name: str | None, output: str) -> None:
    """List all transitions, or show what NAME needs: inputs, guards and who may sign."""
    chart = packaged_chart()
    if name is None:
        shown = [about(each) for each in chart.transitions()]
        show(output, shown, ("TRANSITION", "REGION", "FROM", "SIGNED BY"), (_row(each) for each in shown))
        return
    found = chart.project.resolve(name) or chart.cluster.resolve(name)
    if found is None:
        fail(f"there is no transition {name}; `swoosh transitions` lists them")
    one = about(found) | {"project": CLUSTER if found.name in chart.cluster.transitions else "any other"}
    show(output, one, ("", found.name), _lines(one))


def about(transition: Transition) -> dict[str, Any]:
    """What a caller needs to know about a transition."""
    kind = INPUTS[transition.inputs]
    required = {field.encode_name for field in msgspec.structs.fields(kind) if field.required}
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
        "inputs": {name: {"type": text, "required": name in required} for name, text in shape(kind).items()},
    }


def _row(shown: dict[str, Any]) -> tuple[str, ...]:
    return shown["name"], shown["region"], ", ".join(shown["from"]), ", ".join(shown["signed_by"])


def _lines(shown: dict[str, Any]) -> Iterator[tuple[str, str]]:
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
        kind = member["type"] if isinstance(member["type"], str) else canonical.encode(member["type"]).decode()
        yield f"input {name}", f"{kind}{'' if member['required'] else ', optional'}"
