"""Implements ``swoosh chart``, which draws the statechart. With ``--live``, it marks the current phases of a
project.
"""

from pathlib import Path

import click

from cluster.cli.common.connection import CommandConnection, add_credential_options, add_endpoint_options
from cluster.cli.common.messages import exit_with_error
from cluster.cli.common.output_files import OutputFile, OutputKind
from cluster.cli.common.project_options import project_option
from cluster.cli.common.queries import fetch_active_chart, fetch_state_or_exit
from cluster.cli.develop.graphviz import GraphvizError, convert_dot_to_svg
from cluster.config import packaged_chart
from swoosh.chart import Chart
from swoosh.client import Client
from swoosh.client.tokens import (
    ReadCredential,
)
from swoosh.drawing import ActivePhases, render_dot, render_mermaid

_DRAWING = OutputKind(
    "drawing of the statechart", rb"<\?xml.*<title>SWOOSH</title>|digraph SWOOSH |stateDiagram-v2.*\bBOOT\b"
)
_LIVE_CHART_TIMEOUT_SECONDS = 5.0


@click.command(epilog="Example: swoosh chart --live --project atlas --out atlas.svg")
@click.option(
    "--format",
    "form",
    type=click.Choice(["svg", "mermaid", "dot"]),
    default="svg",
    show_default=True,
    help="The format of the drawing. svg needs Graphviz.",
)
@click.option("--out", type=OutputFile(_DRAWING), help="Write here instead of standard output.")
@click.option("--live", is_flag=True, help="Ask the cluster, and mark the current phases of --project.")
@project_option
@add_endpoint_options
@add_credential_options
def chart(
    form: str, out: Path | None, live: bool, project: str, endpoints: tuple[str, ...], token: ReadCredential
) -> None:
    """Draw this version's statechart, or with --live, the cluster's active statechart."""
    if live:
        machine, phases = CommandConnection(endpoints, "json", _LIVE_CHART_TIMEOUT_SECONDS, token).run_with_client(
            lambda client: _fetch_chart_and_phases(client, project)
        )
    else:
        machine = packaged_chart()
        phases = {}
    text = _render_chart(form, machine, phases)
    if out is None:
        click.echo(text, nl=False)
    else:
        out.write_text(text, encoding="utf-8")


def _render_chart(form: str, machine: Chart, phases: ActivePhases) -> str:
    if form == "mermaid":
        return render_mermaid(machine, phases)
    text = render_dot(machine, phases)
    if form == "dot":
        return text
    try:
        return convert_dot_to_svg(text)
    except GraphvizError as error:
        exit_with_error(f"{error}. --format mermaid and --format dot work without it")


async def _fetch_chart_and_phases(client: Client, project: str) -> tuple[Chart, ActivePhases]:
    """Fetch the active statechart and the current phases of a project."""
    state = await fetch_state_or_exit(client, project)
    machine = await fetch_active_chart(client)
    return machine, {region.lower(): body["Phase"] for region, body in state.projection.items() if "Phase" in body}
