"""Implements ``swoosh report``, which shows the results of `swoosh up`, and ``swoosh stop``, which stops a running
`swoosh up` from another terminal.
"""

import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cluster.agents.names import list_agent_names_in_use
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FOLDER
from cluster.cli.common.output import output_option, print_json
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from cluster.runtime.paths import exists
from swoosh.text import replace_unprintable

if TYPE_CHECKING:
    from cluster.agents.policy.reports.report import RunReport


@click.command(epilog="Example: swoosh report ~/atlas")
@click.argument("repository", type=EXISTING_FOLDER, default=Path())
@click.option(
    "--diff", is_flag=True, help="Instead of the report, show the diff of all merged work that you have not taken yet."
)
@output_option
def report(repository: Path, diff: bool, output: str) -> None:
    """Show what to read first, what needs you, and how to take the work.

    The report covers all merged work that is not in your branch yet. It lists the findings (warnings about that work),
    the most serious first, and then the work's size, tests and cost. The command also works after `swoosh up` has
    ended.
    """
    if diff:
        _print_diff_of_untaken_work(repository, output)
    else:
        _build_and_print_report(repository, output, stop_first=False)


@click.command(epilog="Example: swoosh stop ~/atlas")
@click.argument("repository", type=EXISTING_FOLDER, default=Path())
@output_option
def stop(repository: Path, output: str) -> None:
    """Stop `swoosh up`, remove its service if it has one, and print its report.

    Its agents save their work and give their tasks back first. Agents that you started separately with `swoosh agent`
    keep running.
    """
    _build_and_print_report(repository, output, stop_first=True)


def _build_and_print_report(repository: Path, output: str, *, stop_first: bool) -> None:
    from cluster.agents.local.records import build_current_report
    from cluster.cli.agents.forge_options import set_up_saved_forge_token
    from cluster.cli.agents.service import remove_service
    from cluster.local_cluster import background
    from cluster.local_cluster.files import get_run_record_path

    async def go() -> RunReport:
        home = await find_repository_home(repository)
        clock = SystemClock()
        background.raise_if_called_by_agent(home, "stop" if stop_first else "report")
        had_service = stop_first and await remove_service(home)
        if had_service and not home.is_swoosh_up_running and not exists(get_run_record_path(home)):
            raise click.exceptions.Exit
        if stop_first and home.is_swoosh_up_running:
            print_message("Stopping `swoosh up`. Its agents save their work first.")
            await background.stop_swoosh_up_process(home, clock)
            if not exists(get_run_record_path(home)):
                print_message("It was stopped while it started, so there is nothing to report.")
                raise click.exceptions.Exit
        elif stop_first and not had_service:
            print_message(f"`swoosh up` is not running for {home.top}.")
        if stop_first and (others := list_agent_names_in_use(home.folder / "agents")):
            print_message(
                f"Agents that were started separately are still running: {', '.join(others)}. "
                "To stop them, press Ctrl-C where `swoosh agent` runs, or end their MCP session."
            )
        await set_up_saved_forge_token(home)
        return await build_current_report(home, clock)

    try:
        found = run_async_command(go())
    except (RepositoryError, OSError, ValueError) as error:
        exit_with_error(str(error))
    if output == "json":
        print_json(found)
    else:
        print_report(found)


def _print_diff_of_untaken_work(repository: Path, output: str) -> None:
    from cluster.agents.local import records
    from cluster.agents.take.outstanding import compare_with_merged_work
    from cluster.cli.agents.forge_options import set_up_saved_forge_token
    from cluster.cli.agents.task_diff import TaskDiff, print_task_diff, read_comparison_diff
    from cluster.local_cluster import background

    async def go() -> TaskDiff:
        home = await find_repository_home(repository)
        background.raise_if_called_by_agent(home, "report")
        known = await records.try_read_board(home) or records.load_run_record(home)
        if known is None:
            raise FileNotFoundError(f"no report is stored for {home.top}; run `swoosh up`")
        await set_up_saved_forge_token(home)
        return await read_comparison_diff(home, await compare_with_merged_work(home, known.board.rules))

    try:
        change = run_async_command(go())
    except (RepositoryError, OSError, ValueError) as error:
        exit_with_error(str(error))
    print_task_diff(change, as_json=output == "json")


def print_report(found: RunReport) -> None:
    """Print the report ``found`` on a run of `swoosh up` as text for a person to read."""
    from cluster.agents.policy.reports.report import format_run_report

    columns = shutil.get_terminal_size().columns if sys.stdout.isatty() else None
    click.echo(replace_unprintable("\n".join(format_run_report(found, columns))))
