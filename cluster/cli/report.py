"""``swoosh report`` and ``swoosh stop``: what has come of a run of `swoosh up`, and how to end it from elsewhere."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cluster.agents.home import find_home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.names import names_in_use
from cluster.cli.errors import run
from cluster.cli.messages import fail, say
from cluster.cli.options import FOLDER
from cluster.cli.output import output_option, print_json
from cluster.runtime.clock import SystemClock
from swoosh.text import legible

if TYPE_CHECKING:
    from cluster.agents.policy.reports.report import Report


@click.command(epilog="Example: swoosh report ~/atlas")
@click.argument("repository", type=FOLDER, default=Path())
@click.option("--diff", is_flag=True, help="Show the diff of all merged work that you have not taken yet instead.")
@output_option
def report(repository: Path, diff: bool, output: str) -> None:
    """Show what to read first, what needs you, and how to take the work.

    It begins with the findings on all work that your branch lacks, the heaviest first. Then come the size of that work,
    its tests and its cost. It also works after `swoosh up` has ended.
    """
    if diff:
        _diff(repository, output)
    else:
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
        home, clock = await find_home(repository), SystemClock()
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


def _diff(repository: Path, output: str) -> None:
    from cluster.agents.local import background, records
    from cluster.agents.take.outstanding import compare_with_merged_work
    from cluster.cli.forge_options import use_known_forge
    from cluster.cli.task_diff import Change, change_of, print_change

    async def go() -> Change:
        home = await find_home(repository)
        background.refuse_agents(home, "report")
        known = await records.read_board(home) or records.load(home)
        if known is None:
            raise FileNotFoundError(f"no report is stored for {home.top}; run `swoosh up`")
        await use_known_forge(home)
        return await change_of(home, await compare_with_merged_work(home, known.board.rules))

    try:
        change = run(go())
    except (RepositoryError, OSError, ValueError) as error:
        fail(str(error))
    print_change(change, as_json=output == "json")


def print_report(found: Report) -> None:
    """Print a report for a person to read."""
    from cluster.agents.policy.reports.report import report_lines

    columns = shutil.get_terminal_size().columns if sys.stdout.isatty() else None
    click.echo(legible("\n".join(report_lines(found, columns))))
