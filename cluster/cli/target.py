"""``swoosh target reset``, ``rebuild`` and ``prune``. ``cluster.agents.merging`` does the work."""

from __future__ import annotations

import shlex
import sys
from typing import TYPE_CHECKING

import click

from cluster.agents.policy.merging.problems import Problem, full_text
from cluster.agents.policy.text import SHORT, listed
from cluster.cli.board import OLDER_CHART, ask_with_git, records_merges, users_home
from cluster.cli.connection import Connection, connected
from cluster.cli.messages import fail, say
from cluster.cli.options import yes_option
from cluster.cli.output import print_json
from cluster.cli.project_options import key_option, project_option
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key
from swoosh.state import MergeWarning, RebuildChoice

if TYPE_CHECKING:
    from cluster.agents.target_branch.policy.reset import ResetPlan

_ANSWERED = {
    RebuildChoice.KEEP: "To be carried over",
    RebuildChoice.TAKEN: "Counted as taken",
    RebuildChoice.REDO: "To be done again",
    RebuildChoice.DROP: "To be dropped",
}


@click.group()
def target() -> None:
    """Reset or rebuild the branch into which tasks are merged."""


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
    from cluster.agents.target_branch.policy.reset import describe_reset
    from cluster.agents.target_branch.reset import TargetResetter

    home = users_home("target reset")

    async def plan(client: Client) -> tuple[TargetResetter, ResetPlan | None]:
        board, queue = await Board(client, project).read_with_queue()
        if not await records_merges(client, queue):
            fail(f"{OLDER_CHART}. Until then, move the branch with git, and use `swoosh task retry` for its tasks")
        resetter = TargetResetter(home, GitMergeRepository(home, SystemClock()), board, queue)
        planned = await resetter.plan(revision, drop=drop)
        for line in describe_reset(planned, board.tasks) if planned else ():
            say(line)
        return resetter, planned

    resetter, planned = ask_with_git(connection, plan, key)
    if planned is None:
        advice = "" if revision else " To go back, name a commit, such as the newest one of your own branch."
        say(f"Nothing was changed, since the target would lose nothing that your own branch lacks.{advice}")
    else:
        _confirm("Discard this work?", yes=yes)
        ask_with_git(connection, lambda client: resetter.carry_out(planned, Board(client, project)), key)
        say(f"{planned.branch} is reset to {planned.commit.id[:SHORT]}.")
        take = f"git pull {shlex.quote(home.remote)}" if home.remote else "git merge"
        for branch in planned.backups:
            say(f"The discarded work is on {branch}. To get it back, type this on your own branch: {take} {branch}")
    if connection.as_json:
        print_json(planned and planned.to_json())


@target.command(epilog="Example: swoosh target rebuild --redo parser")
@click.argument("names", metavar="[TASK]...", nargs=-1)
@click.option("--keep", is_flag=True, help="Carry the work over, so that you can take it again.")
@click.option("--taken", is_flag=True, help="Leave it out, since your branch has all that you want of it.")
@click.option("--redo", is_flag=True, help="Leave it out, and have agents do the tasks again.")
@click.option("--drop", is_flag=True, help="Leave it out, and drop the tasks.")
@project_option
@key_option("Your key")
@connected
def rebuild(connection: Connection, project: str, key: Key, names: tuple[str, ...], **flags: bool) -> None:
    """Rebuild the target on your branch, and decide about work in doubt.

    The new target is your branch, plus the merged work that you have not taken. SWOOSH does this by itself after you
    rewrite your branch, unless the target is shared, or it cannot tell whether you want some of the work. The options
    answer that question for each TASK, or without one for all work in doubt. Your own branch does not change.
    """
    from cluster.agents.following.policy import texts
    from cluster.agents.following.rebuild_request import RebuildRequestResult, request_rebuild
    from cluster.agents.take.untaken import open_for_comparison

    choices = [each for each in RebuildChoice if flags[each]]
    if len(choices) > 1 or (names and not choices):
        raise click.UsageError("give one of --keep, --taken, --redo and --drop; for another, run the command again")
    home, choice = users_home("target rebuild"), next(iter(choices), None)

    async def request(client: Client) -> RebuildRequestResult:
        async with open_for_comparison(home) as repository:
            return await request_rebuild(Board(client, project), repository, choice, names)

    seen, answered, in_doubt = ask_with_git(connection, request, key)
    if choice:
        say(f"{_ANSWERED[choice]}: {texts.format_work_names(answered)}.")
    if in_doubt:
        say(full_text(texts.work_in_doubt_warning(seen, in_doubt)))
    else:
        when = "once it has passed the check" if home.is_up else "when `swoosh up` or a helper runs"
        say(f"{seen.branch} is rebuilt on {seen.rules.base} {when}.")
    if connection.as_json:
        lists = {"answered": answered, "in_doubt": in_doubt}
        print_json({"target": seen.branch} | {name: list(map(texts.work_name, work)) for name, work in lists.items()})


@target.command(epilog="Example: swoosh target prune")
@yes_option
@project_option
@key_option("Your key")
@connected
def prune(connection: Connection, project: str, key: Key, yes: bool) -> None:
    """Delete SWOOSH's refs to history that you have removed.

    After you purge a secret from your branch, SWOOSH's saved work and reflogs still keep the old commits. The command
    lists them, and asks first. The work on unfinished tasks stays.
    """
    from cluster.agents.following.prune import OldHistory, delete_old_history, find_old_history
    from cluster.agents.take.untaken import open_for_comparison

    home = users_home("target prune")

    async def find(client: Client) -> OldHistory:
        async with open_for_comparison(home) as repository:
            return await find_old_history(home, repository, *await Board(client, project).read_with_queue())

    async def delete(client: Client) -> None:
        await delete_old_history(home, old)
        if not old.unfinished:
            await Board(client, project).clear_warning(MergeWarning(Problem.OLD_HISTORY, ""))

    old = ask_with_git(connection, find, key)
    if old.names:
        say("\n  ".join(["These hold history that is on neither your branch nor the target:", *old.names]))
        _confirm("Delete them for good?", yes=yes)
    ask_with_git(connection, delete, key)
    say("Deleted." if old.names else "SWOOSH has no refs to delete.")
    if old.unfinished:
        say(f"The work on {listed(old.unfinished)} may still hold it. Run this again when that is merged or dropped.")
    elif old.names:
        say("To have git delete the commits now, stop `swoosh up` and type this. It also deletes your stashes:")
        say("  git reflog expire --expire=now --all && git gc --prune=now")
    if connection.as_json:
        print_json({"deleted": old.names, "unfinished": old.unfinished})


def _confirm(question: str, *, yes: bool) -> None:
    if not yes and not sys.stdin.isatty():
        fail("nothing was changed; add --yes to do this without being asked")
    if not yes:
        click.confirm(question, abort=True, err=True)
