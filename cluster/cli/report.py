"""``swoosh report`` and ``swoosh stop``: what has come of a run of `swoosh up`, and how to end it from elsewhere."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from cluster.agents.home import home_of
from cluster.agents.interfaces import RepositoryError
from cluster.agents.names import names_in_use
from cluster.cli.shared import FOLDER, fail, output_option, print_json, run, say
from cluster.runtime.clock import SystemClock
from swoosh.text import legible

if TYPE_CHECKING:
    from cluster.agents.policy.report import Report


@click.command(epilog="Example: swoosh report ~/atlas")
@click.argument("repository", type=FOLDER, default=Path())
@output_option
def report(repository: Path, output: str) -> None:
    """Show what was merged, what needs you, and how to get the work into your branch.

    It also works after `swoosh up` has ended.
    """
    _report(repository, output, stop_first=False)


@click.command(epilog="Example: swoosh stop ~/atlas")
@click.argument("repository", type=FOLDER, default=Path())
@output_option
def stop(repository: Path, output: str) -> None:
    """Stop `swoosh up`, and print its report.

    Its agents save their work and give their tasks back first. Those of a separate `swoosh agent` keep running.
    """
    _report(repository, output, stop_first=True)


def _report(repository: Path, output: str, *, stop_first: bool) -> None:
    from cluster.agents.local import background
    from cluster.agents.local.files import record_file
    from cluster.agents.local.records import current_report

    async def go() -> Report:
        home, clock = await home_of(repository), SystemClock()
        background.refuse_agents(home, "stop" if stop_first else "report")
        if stop_first and home.is_up:
            say("Stopping `swoosh up`. Its agents save their work first.")
            await background.stop(home, clock)
            if not record_file(home).exists():
                say("It was stopped while it started, so there is nothing to report.")
                raise click.exceptions.Exit
        elif stop_first:
            say(f"`swoosh up` is not running for {home.top}.")
        if stop_first and (others := names_in_use(home.folder / "agents")):
            say(
                f"Agents that were started separately are still running: {', '.join(others)}. "
                "To stop them, press Ctrl-C where `swoosh agent` runs, or end their MCP session."
            )
        return await current_report(home, clock)

    try:
        found = run(go())
    except (RepositoryError, OSError, ValueError) as error:
        fail(str(error))
    if output == "json":
        print_json(found)
    else:
        print_report(found)


def print_report(found: Report) -> None:
    """Print a report for a person to read."""
    from cluster.agents.policy.report import report_lines

    click.echo(legible("\n".join(report_lines(found))))
