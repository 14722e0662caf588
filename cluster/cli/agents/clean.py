"""Implements ``swoosh clean``, which shows the disk space that SWOOSH uses and removes unneeded data."""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click
from rich.filesize import decimal

from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FOLDER
from cluster.cli.common.output import output_option, print_result
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.runtime.clock import SystemClock

if TYPE_CHECKING:
    from cluster.agents.local.cleaning.items import CleanupItem


@click.command(epilog="Example: swoosh clean --yes")
@click.argument("repository", type=EXISTING_FOLDER, required=False)
@click.option("--yes", is_flag=True, help="Remove without asking.")
@click.option("--unmerged", is_flag=True, help="Also remove what is listed as unmerged. That work is then lost.")
@output_option
def clean(repository: Path | None, yes: bool, unmerged: bool, output: str) -> None:
    """Show the disk space that SWOOSH uses, and free what is no longer needed.

    The command asks before it removes anything. Without a terminal, it removes nothing unless you give --yes. It never
    removes the cluster's data, keys, or the work on unfinished tasks, and it may run beside `swoosh up`. `-o json`
    lists every path and ref.
    """
    from cluster.agents.local.cleaning.items import Removability
    from cluster.agents.local.cleaning.removal import list_cleanup_items, remove_confirmed_items
    from cluster.local_cluster.background import raise_if_called_by_agent

    try:
        if home := _find_repository_to_clean(repository):
            raise_if_called_by_agent(home, "clean")
        items = run_async_command(list_cleanup_items(home, SystemClock(), print_message))
        _print_cleanup_items(items, output)
        if not unmerged and any(item.use is Removability.UNMERGED for item in items):
            print_message("What is listed as unmerged stays, unless you add --unmerged.")
        chosen = [
            item
            for item in items
            if item.use is Removability.UNNEEDED or (unmerged and item.use is Removability.UNMERGED)
        ]
        if not _confirm_removal(chosen, yes=yes):
            return
        removal = run_async_command(remove_confirmed_items(home, SystemClock(), chosen))
    except (OSError, RepositoryError) as error:
        exit_with_error(str(error))
    has_refs = any(part.startswith("refs/") for item in chosen for part in item.parts)
    note = " The space of deleted refs is freed when `git gc` next runs." if has_refs else ""
    print_message(f"Removed {decimal(removal.size)}.{note}")
    if removal.failures:
        exit_with_error("; ".join(removal.failures))


def _find_repository_to_clean(repository: Path | None) -> RepositoryHome | None:
    """Return the repository at the path ``repository``, or the repository that contains the current folder if no
    path is given. Return None if no path is given and the current folder is in no repository.
    """
    try:
        return run_async_command(find_repository_home(repository or Path.cwd()))
    except RepositoryError as error:
        if repository:
            raise
        print_message(f"No repository is cleaned: {error}")
        return None


def _print_cleanup_items(items: Sequence[CleanupItem], output: str) -> None:
    document = [{"what": item.what, "use": item.use, "bytes": item.size, "parts": item.parts} for item in items]
    if items or output == "json":
        print_result(
            output, document, ("USE", "SIZE", "WHAT"), [(item.use, decimal(item.size), item.what) for item in items]
        )


def _confirm_removal(chosen: Sequence[CleanupItem], *, yes: bool) -> bool:
    if not chosen:
        print_message("There is nothing to remove.")
        return False
    size = decimal(sum(item.size for item in chosen))
    uses = " and ".join(dict.fromkeys(item.use for item in chosen))
    if yes or sys.stdin.isatty():
        return yes or click.confirm(f"Remove what is {uses} ({size})?", err=True)
    print_message(f"Nothing was removed. With --yes, what is {uses} goes ({size}).")
    return False
