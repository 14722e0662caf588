"""Implements ``swoosh target reset``, ``rebuild`` and ``prune``. ``cluster.agents.merging`` does the work."""

import shlex
import sys
from typing import TYPE_CHECKING

import click

from cluster.agents.active_statechart import require_supported_statechart
from cluster.agents.policy.merging.problems import format_full_warning
from cluster.cli.agents.board import (
    require_user_repository,
    run_with_client_and_report_git_errors,
)
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.options import yes_option
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import create_key_option, project_option
from cluster.cli.common.questions import confirm_or_abort
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key
from swoosh.state import MergeWarning, RebuildChoice
from swoosh.status.problem_codes import ProblemCode

if TYPE_CHECKING:
    from cluster.agents.target_branch.policy.reset import TargetResetPlan

_REBUILD_CHOICE_LABELS = {
    RebuildChoice.KEEP: "To be kept",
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
@create_key_option("Your key")
@add_connection_options
def reset(connection: CommandConnection, project: str, key: Key, revision: str | None, drop: bool, yes: bool) -> None:
    """Move the target branch back, and discard merged work.

    The target (by default swoosh/merged) is moved to REVISION. If you have already moved it with git, leave out
    REVISION: SWOOSH then accepts that position, instead of restoring the lost work. The command lists the lost tasks
    and commits, and asks first. The discarded work stays on a branch swoosh/discarded/….
    """
    from cluster.agents.merging.repository import GitMergeRepository
    from cluster.agents.target_branch.policy.reset import describe_reset
    from cluster.agents.target_branch.reset import TargetResetter

    home = require_user_repository("target reset")

    async def plan(client: Client) -> tuple[TargetResetter, TargetResetPlan | None]:
        await require_supported_statechart(client)
        board, queue = await Board(client, project).read_with_queue()
        resetter = TargetResetter(home, GitMergeRepository(home, SystemClock()), board, queue)
        planned = await resetter.plan_reset(revision, drop=drop)
        for line in describe_reset(planned, board.tasks) if planned else ():
            print_message(line)
        return resetter, planned

    resetter, planned = run_with_client_and_report_git_errors(connection, plan, key)
    if planned is None:
        advice = "" if revision else " To go back, name a commit, such as the newest one of your own branch."
        print_message(f"Nothing was changed, since the target would lose nothing that your own branch lacks.{advice}")
    else:
        _confirm_or_exit("Discard this work?", yes=yes)
        run_with_client_and_report_git_errors(
            connection, lambda client: resetter.carry_out_reset(planned, Board(client, project)), key
        )
        print_message(f"{planned.branch} is reset to {planned.commit.id[:SHORT_COMMIT_DIGITS]}.")
        take = f"git pull {shlex.quote(home.remote)}" if home.remote else "git merge"
        for branch in planned.backup_tips_by_branch:
            print_message(
                f"The discarded work is on {branch}. To get it back, type this on your own branch: {take} {branch}"
            )
    if connection.is_json_output:
        print_json(planned and planned.to_json())


@target.command(epilog="Example: swoosh target rebuild --redo parser")
@click.argument("names", metavar="[TASK]...", nargs=-1)
@click.option("--keep", is_flag=True, help="Keep the work on the target, so that you can take it again.")
@click.option(
    "--taken", is_flag=True, help="Leave the work out, because your branch already has all that you want of it."
)
@click.option("--redo", is_flag=True, help="Leave the work out, and have agents do the tasks again.")
@click.option("--drop", is_flag=True, help="Leave the work out, and drop the tasks.")
@project_option
@create_key_option("Your key")
@add_connection_options
def rebuild(connection: CommandConnection, project: str, key: Key, names: tuple[str, ...], **flags: bool) -> None:
    """Rebuild the target on your branch, and decide which work to keep.

    The target is the branch into which tasks are merged. The new target is your branch, plus the merged work that you
    have not taken. Your own branch does not change.

    After you rewrite your branch, SWOOSH usually rebuilds the target by itself. It does not if the target is shared, or
    if it cannot tell whether you still want some of the work.

    The options say what happens to the work of each TASK. Without TASK, they apply to all work that you may have
    removed from your branch.
    """
    from cluster.agents.following.policy import texts
    from cluster.agents.following.rebuild_request import RebuildRequestResult, request_target_rebuild
    from cluster.agents.take.untaken import open_repository_for_comparison

    choices = [each for each in RebuildChoice if flags[each]]
    if len(choices) > 1 or (names and not choices):
        raise click.UsageError("give one of --keep, --taken, --redo and --drop; for another, run the command again")
    home = require_user_repository("target rebuild")
    choice = next(iter(choices), None)

    async def request(client: Client) -> RebuildRequestResult:
        async with open_repository_for_comparison(home) as repository:
            return await request_target_rebuild(Board(client, project), repository, choice, names)

    seen, answered, in_doubt = run_with_client_and_report_git_errors(connection, request, key)
    if choice:
        print_message(f"{_REBUILD_CHOICE_LABELS[choice]}: {texts.format_work_names(answered)}.")
    if in_doubt:
        print_message(format_full_warning(texts.build_unclear_work_warning(seen, in_doubt)))
    else:
        when = "once it has passed the check" if home.is_swoosh_up_running else "when `swoosh up` or a helper runs"
        print_message(f"{seen.branch} is rebuilt on {seen.rules.base} {when}.")
    if connection.is_json_output:
        lists = {"answered": answered, "in_doubt": in_doubt}
        print_json(
            {"target": seen.branch} | {name: list(map(texts.format_work_name, work)) for name, work in lists.items()}
        )


@target.command(epilog="Example: swoosh target prune")
@yes_option
@project_option
@create_key_option("Your key")
@add_connection_options
def prune(connection: CommandConnection, project: str, key: Key, yes: bool) -> None:
    """Delete SWOOSH's refs to history that you have removed.

    After you purge a secret from your branch, SWOOSH's saved work and reflogs still keep the old commits. The command
    lists what it will delete, and asks first. The work on unfinished tasks stays.
    """
    from cluster.agents.following.prune import OldHistory, delete_old_history, find_old_history
    from cluster.agents.take.untaken import open_repository_for_comparison

    home = require_user_repository("target prune")

    async def find(client: Client) -> OldHistory:
        async with open_repository_for_comparison(home) as repository:
            return await find_old_history(home, repository, *await Board(client, project).read_with_queue())

    async def delete(client: Client) -> None:
        await delete_old_history(home, old)
        if not old.unfinished:
            await Board(client, project).clear_warning(MergeWarning(ProblemCode.OLD_HISTORY, ""))

    old = run_with_client_and_report_git_errors(connection, find, key)
    if old.deletable_ref_names:
        print_message(
            "\n  ".join(["These hold history that is on neither your branch nor the target:", *old.deletable_ref_names])
        )
        _confirm_or_exit("Delete them for good?", yes=yes)
    run_with_client_and_report_git_errors(connection, delete, key)
    print_message("Deleted." if old.deletable_ref_names else "SWOOSH has no refs to delete.")
    if old.unfinished:
        print_message(
            f"The work on {format_name_list(old.unfinished)} may still hold it. "
            "Run this again when that is merged or dropped."
        )
    elif old.deletable_ref_names:
        print_message(
            "To have git delete the commits now, stop `swoosh up` and type this. It also deletes your stashes:"
        )
        print_message("  git reflog expire --expire=now --all && git gc --prune=now")
    if connection.is_json_output:
        print_json({"deleted": old.deletable_ref_names, "unfinished": old.unfinished})


def _confirm_or_exit(question: str, *, yes: bool) -> None:
    if not yes and not sys.stdin.isatty():
        exit_with_error("nothing was changed; add --yes to do this without being asked")
    if not yes:
        confirm_or_abort(question)
