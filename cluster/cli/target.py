"""``swoosh target reset``: moves the target back for good. ``cluster.agents.merging.reset`` does the work."""

from __future__ import annotations

import shlex
import sys
from typing import TYPE_CHECKING

import click

from cluster.agents.policy.text import SHORT
from cluster.cli.board import OLDER_CHART, ask_with_git, records_merges, users_home
from cluster.cli.shared import Connection, connected, fail, key_option, print_json, project_option, say, yes_option
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key

if TYPE_CHECKING:
    from cluster.agents.policy.reset import Reset


@click.group()
def target() -> None:
    """Discard work from the branch into which tasks are merged."""


@target.command(epilog="Example: swoosh target reset main")
@click.argument("revision", required=False)
@click.option("--drop", is_flag=True, help="Drop the tasks whose work is discarded, instead of having them done again.")
@yes_option
@project_option
@key_option("Your key")
@connected
def reset(connection: Connection, project: str, key: Key, revision: str | None, drop: bool, yes: bool) -> None:
    """Move the target branch back, and discard merged work.

    The target (by default swoosh/merged) is moved to REVISION. If you have already moved it with git, leave out
    REVISION: SWOOSH then accepts that position, instead of restoring the lost work. The command lists the lost tasks
    and commits, and asks first. The discarded work stays on a branch swoosh/discarded/….
    """
    from cluster.agents.merging.repository import GitMergeRepository
    from cluster.agents.merging.reset import TargetResetter
    from cluster.agents.policy.reset import reset_lines

    home = users_home("target reset")

    async def plan(client: Client) -> tuple[TargetResetter, Reset | None]:
        board, queue = await Board(client, project).read_with_queue()
        if not await records_merges(client, queue):
            fail(f"{OLDER_CHART}. Until then, move the branch with git, and use `swoosh task retry` for its tasks")
        resetter = TargetResetter(home, GitMergeRepository(home, SystemClock()), board, queue)
        planned = await resetter.plan(revision, drop=drop)
        for line in reset_lines(planned, board.tasks) if planned else ():
            say(line)
        return resetter, planned

    resetter, planned = ask_with_git(connection, plan, key)
    if planned is None:
        advice = "" if revision else " To go back, name a commit, such as the newest one of your own branch."
        say(f"Nothing was changed, since the target would lose nothing that your own branch lacks.{advice}")
    else:
        if not yes and not sys.stdin.isatty():
            fail("nothing was changed; add --yes to do this without being asked")
        if not yes:
            click.confirm("Discard this work?", abort=True, err=True)
        ask_with_git(connection, lambda client: resetter.carry_out(planned, Board(client, project)), key)
        say(f"{planned.branch} is reset to {planned.commit.id[:SHORT]}.")
        take = f"git pull {shlex.quote(home.remote)}" if home.remote else "git merge"
        for branch in planned.kept:
            say(f"The discarded work is on {branch}. To get it back, type this on your own branch: {take} {branch}")
    if connection.as_json:
        print_json(planned and planned.document())
