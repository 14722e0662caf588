"""``swoosh clean``: shows the disk space that SWOOSH uses, and frees what is no longer needed."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click
from rich.filesize import decimal

from cluster.agents.home import Home, find_home
from cluster.agents.interfaces import RepositoryError
from cluster.cli.errors import run
from cluster.cli.messages import fail, say
from cluster.cli.options import FOLDER
from cluster.cli.output import output_option, show
from cluster.runtime.clock import SystemClock

if TYPE_CHECKING:
    from cluster.agents.local.cleaning.items import Item


@click.command(epilog="Example: swoosh clean --yes")
@click.argument("repository", type=FOLDER, required=False)
@click.option("--yes", is_flag=True, help="Remove without asking.")
@click.option("--unmerged", is_flag=True, help="Also remove what is listed as unmerged. That work is then lost.")
@output_option
def clean(repository: Path | None, yes: bool, unmerged: bool, output: str) -> None:
    """Show the disk space that SWOOSH uses, and free what is no longer needed.

    It asks first; without a terminal and without --yes, it only shows. It never removes the cluster's data, keys, or
    the work on unfinished tasks, and it may run beside `swoosh up`. `-o json` lists every path and ref.
    """
    from cluster.agents.local.background import refuse_agents
    from cluster.agents.local.cleaning.items import Use
    from cluster.agents.local.cleaning.removal import remove, survey

    try:
        if home := _home(repository):
            refuse_agents(home, "clean")
        items = run(survey(home, SystemClock(), say))
        _show(items, output)
        if not unmerged and any(item.use is Use.UNMERGED for item in items):
            say("What is listed as unmerged stays, unless you add --unmerged.")
        chosen = [item for item in items if item.use is Use.UNNEEDED or (unmerged and item.use is Use.UNMERGED)]
        if not _is_agreed(chosen, yes=yes):
            return
        removal = run(remove(home, SystemClock(), chosen))
    except (OSError, RepositoryError) as error:
        fail(str(error))
    has_refs = any(part.startswith("refs/") for item in chosen for part in item.parts)
    say(f"Removed {decimal(removal.size)}." + " The space of deleted refs is freed when `git gc` next runs." * has_refs)
    if removal.failures:
        fail("; ".join(removal.failures))


def _home(repository: Path | None) -> Home | None:
    """The named repository, or else the one around the present folder, if there is one."""
    try:
        return run(find_home(repository or Path.cwd()))
    except RepositoryError as error:
        if repository:
            raise
        say(f"No repository is cleaned: {error}")
        return None


def _show(items: Sequence[Item], output: str) -> None:
    document = [{"what": item.what, "use": item.use, "bytes": item.size, "parts": item.parts} for item in items]
    if items or output == "json":
        show(output, document, ("USE", "SIZE", "WHAT"), [(item.use, decimal(item.size), item.what) for item in items])


def _is_agreed(chosen: Sequence[Item], *, yes: bool) -> bool:
    if not chosen:
        say("There is nothing to remove.")
        return False
    size, uses = decimal(sum(item.size for item in chosen)), " and ".join(dict.fromkeys(item.use for item in chosen))
    if yes or sys.stdin.isatty():
        return yes or click.confirm(f"Remove what is {uses} ({size})?", err=True)
    say(f"Nothing was removed. With --yes, what is {uses} goes ({size}).")
    return False
