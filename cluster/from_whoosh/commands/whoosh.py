"""``swoosh whoosh``: moves what a WHOOSH holds into a cluster, and back."""

from __future__ import annotations

from contextlib import AsyncExitStack
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cluster.cli.connection import Connection, connected
from cluster.cli.errors import in_one_line, run
from cluster.cli.messages import fail, say
from cluster.cli.options import read_text
from cluster.cli.output import print_json, print_table
from cluster.from_whoosh.commands.golden import FILE, asked, reads_of

if TYPE_CHECKING:
    from cluster.from_whoosh.move import Destination, Results

COLUMNS = ("PROJECT", "WHAT", "BECOMES", "RESULT")

_dry_run = click.option("--dry-run", is_flag=True, help="Only show what would be copied, and change nothing.")
_token = click.option(
    "--whoosh-token-file", "whoosh_token", type=FILE, help="A file with the token that WHOOSH asks for."
)


@click.group()
def whoosh() -> None:
    """Move projects, councils and tasks from a WHOOSH, and back."""


@whoosh.command("import", epilog="Example: swoosh whoosh import http://whoosh:8800 --briefs briefs --dry-run")
@click.argument("url")
@click.option(
    "--briefs",
    type=click.Path(file_okay=False, path_type=Path),
    help="Write each project's open tasks to a Design Brief in this folder, for `swoosh worker run --brief-file`, "
    "instead of putting tasks on the board.",
)
@_dry_run
@_token
@connected
def take(connection: Connection, url: str, briefs: Path | None, dry_run: bool, whoosh_token: Path | None) -> None:
    """Copy the data of the WHOOSH at URL into the cluster.

    It copies projects, councils and tasks. What the cluster already has is left as it is, so the command can be
    repeated. The token needs the role admin.
    """
    from cluster.from_whoosh import move

    to = move.Destination.BOARD if briefs is None else move.Destination.BRIEF
    results = run(_moved(connection, url, whoosh_token, to, dry_run=dry_run))
    _show(connection, results)
    if briefs is not None and not dry_run:
        with in_one_line():
            briefs.mkdir(parents=True, exist_ok=True)
            for project_id, text in move.briefs(results).items():
                _write_brief(briefs / f"{project_id}.md", text)
    _check(results)


def _write_brief(path: Path, text: str) -> None:
    """Write a brief, unless there is another one: a person may have worked on it since the last import."""
    if path.exists() and read_text(path) != text:
        say(f"{path} is left as it is; delete it to have it written anew")
    else:
        path.write_text(text, encoding="utf-8")


@whoosh.command("hand-back", epilog="Example: swoosh whoosh hand-back http://whoosh:8800 --dry-run")
@click.argument("url")
@_dry_run
@_token
@connected
def hand_back(connection: Connection, url: str, dry_run: bool, whoosh_token: Path | None) -> None:
    """Copy the cluster's changes back to the WHOOSH at URL.

    Use it when you return to WHOOSH after SWOOSH has answered its callers. What WHOOSH already has is left as it is, so
    the command can be repeated.
    """
    from cluster.from_whoosh import move

    results = run(_moved(connection, url, whoosh_token, move.Destination.WHOOSH, dry_run=dry_run))
    _show(connection, results)
    _check(results)


async def _moved(
    connection: Connection, url: str, whoosh_token: Path | None, to: Destination, *, dry_run: bool
) -> Results:
    """Move to one side what only the other holds. Returns what came of each step.

    If that fails, the command first shows the steps that are done.
    """
    from cluster.from_whoosh import move
    from cluster.from_whoosh.legacy import Unread
    from cluster.from_whoosh.to_whoosh import ANSWERED_BY

    token, node = read_text(whoosh_token).strip() if whoosh_token else None, connection.endpoints[0]
    results: Results = {}
    to_cluster = to is not move.Destination.WHOOSH
    async with AsyncExitStack() as stack:
        there = await stack.enter_async_context(asked(url, token))
        here = await stack.enter_async_context(asked(node, connection.token, {ANSWERED_BY: "swoosh"}))
        whoosh, cluster = reads_of(there, f"WHOOSH at {url}"), reads_of(here, f"the cluster at {node}")
        source, target = (whoosh, cluster) if to_cluster else (cluster, whoosh)
        try:
            held = await move.side(source, of_cluster=not to_cluster)
            if not to_cluster and (removed := (await cluster("/api/v1/tasks?limit=1") or {}).get("removed")):
                say(
                    f"Finished tasks that were removed after the retention period are not handed back: {removed:,}. "
                    "Close those that WHOOSH still has as open, or its agents do them again."
                )
            if dry_run:
                due = move.steps(held, await move.side(target, like=held), to)
                results = dict.fromkeys(due, "")
            else:
                await move.move(held, target, here if to_cluster else there, results, to)
        except BaseException as error:  # also if the user interrupts it
            if results:
                _show(connection, results)
            if isinstance(error, Unread):
                fail(str(error))
            raise
    return results


def _show(connection: Connection, results: Results) -> None:
    rows = [(step.project, step.what, step.becomes, result) for step, result in results.items()]
    if connection.as_json:
        print_json([dict(zip(map(str.lower, COLUMNS), row, strict=True)) for row in rows])
    elif rows:
        print_table(COLUMNS, rows)
    else:
        say("nothing is missing")


def _check(results: Results) -> None:
    """Fail if a step was refused."""
    refused = sum(result.startswith("refused") for result in results.values())
    if refused:
        fail(f"{refused} of {len(results)} steps were refused; mend their causes and run the command again")
