"""``swoosh chart``: draws the statechart; with ``--live``, it marks the current phases of a project."""

from __future__ import annotations

from pathlib import Path

import click

from cluster.cli.connection import Connection, endpoint_option, token_option
from cluster.cli.graphviz import NoGraphviz, svg
from cluster.cli.messages import say
from cluster.cli.project_options import project_option
from cluster.cli.queries import chart_in_force, state_of
from cluster.config import packaged_chart
from swoosh.chart import Chart
from swoosh.client import Client
from swoosh.drawing import Phases, to_dot, to_mermaid, to_svg

_LIVE_SECONDS = 5.0


@click.command(epilog="Example: swoosh chart --live --project atlas --out atlas.svg")
@click.option(
    "--format",
    "form",
    type=click.Choice(["svg", "mermaid", "dot"]),
    default="svg",
    show_default=True,
    help="The format of the drawing.",
)
@click.option("--out", type=click.Path(dir_okay=False, path_type=Path), help="Write here instead of standard output.")
@click.option("--live", is_flag=True, help="Ask the cluster, and mark the current phases of --project.")
@project_option
@endpoint_option
@token_option
def chart(form: str, out: Path | None, live: bool, project: str, endpoints: tuple[str, ...], token: str | None) -> None:
    """Draw the statechart of this version; with --live, the cluster's active one."""
    if live:
        machine, phases = Connection(endpoints, "json", _LIVE_SECONDS, token).ask(lambda client: _live(client, project))
    else:
        machine, phases = packaged_chart(), {}
    text = _drawn(form, machine, phases)
    if out is None:
        click.echo(text, nl=False)
    else:
        out.write_text(text, encoding="utf-8")


def _drawn(form: str, machine: Chart, phases: Phases) -> str:
    if form == "mermaid":
        return to_mermaid(machine, phases)
    text = to_dot(machine, phases)
    if form == "dot":
        return text
    try:
        return svg(text)
    except NoGraphviz as error:
        say(f"{error}. This is a plainer drawing.")
        return to_svg(machine, phases)


async def _live(client: Client, project: str) -> tuple[Chart, Phases]:
    """The statechart in force, and the phases of a project."""
    state, machine = await state_of(client, project), await chart_in_force(client)
    return machine, {region.lower(): body["Phase"] for region, body in state.projection.items() if "Phase" in body}
