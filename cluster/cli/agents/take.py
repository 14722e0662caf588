"""Implements ``swoosh take``, which puts merged work onto the user's branch. ``cluster.agents.take`` does the work."""

import shlex
import sys
from collections.abc import Iterator

import click

from cluster.agents.local.databases import confirm_shared_databases
from cluster.agents.receipts.format import ReceiptIdentity
from cluster.agents.receipts.writing import build_certificate_chain
from cluster.agents.take.destination import CheckoutUpdateInterrupted
from cluster.agents.take.taker import MergedWorkTaker, TakeCheckState, TakeOptions, TakeResult
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.settings import WorkspaceOptions, read_sandbox_mode
from cluster.cli.agents.agent import check_timeout_option
from cluster.cli.agents.agent_options import sandbox_option
from cluster.cli.agents.board import require_user_repository, run_with_cluster_client, user_key_option
from cluster.cli.common.completion import complete_task_id
from cluster.cli.common.connection import CommandConnection, add_connection_options
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.cli.common.output import print_json
from cluster.cli.common.project_options import project_option
from cluster.cli.common.questions import ask_yes_or_no, is_user_present
from cluster.common.text import SHORT_COMMIT_DIGITS, to_one_line
from cluster.git.errors import RepositoryError
from cluster.identities import IdentityCache
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import MergeQueue

_CHECK_STATE_MESSAGES = {
    TakeCheckState.NOT_NEEDED: "Nothing was tested, because the project has no check.",
    TakeCheckState.PASSED_IN_QUEUE: "The merge queue has checked exactly these files.",
    TakeCheckState.DUE: "The check would run first, since these files were never checked together.",
    TakeCheckState.PASSED: "The check has passed.",
    TakeCheckState.SKIPPED: "These files were never checked together.",
}


@click.command(epilog="Example: swoosh take parser docs --branch parser")
@click.argument("tasks", metavar="[TASK]...", nargs=-1, shell_complete=complete_task_id)
@click.option("-b", "--branch", metavar="NAME", help="Make this new branch from HEAD, and leave your checkout alone.")
@click.option("-n", "--dry-run", is_flag=True, help="Only list the commits. No hook and no check runs.")
@click.option("--again", is_flag=True, help="Also take work that you had taken, and have removed or altered since.")
@click.option("-s", "--signoff", is_flag=True, help="Add your Signed-off-by trailer.")
@click.option("--gpg-sign/--no-gpg-sign", "sign", default=None, help="Sign the commits. Default: as `git commit` does.")
@click.option("--no-verify", is_flag=True, help="Skip the hooks for commit messages.")
@click.option("--no-check", is_flag=True, help="Skip the project's check.")
@check_timeout_option
@sandbox_option
@project_option
@user_key_option
@add_connection_options
def take(
    connection: CommandConnection,
    project: str,
    key: Key,
    tasks: tuple[str, ...],
    branch: str | None,
    dry_run: bool,
    again: bool,
    signoff: bool,
    sign: bool | None,
    no_verify: bool,
    no_check: bool,
    check_timeout: float,
    sandbox: str | None,
) -> None:
    """Put merged work onto your branch, with one commit for each task.

    Without TASK, the command takes all merged work that is not in your branch yet. Otherwise it takes each TASK, and
    the tasks that it depends on. The commits have your name and signature. If it cannot finish, it changes nothing. See
    docs/review.md#take-the-work.
    """
    if branch is not None and not branch:
        raise click.BadParameter("the name is empty", param_hint="--branch")
    home = require_user_repository("take")
    request = TakeOptions(
        tasks, branch, dry_run=dry_run, again=again, signoff=signoff, sign=sign, may_prompt=sys.stdin.isatty(),
        runs_hooks=not no_verify, runs_check=not no_check, check_seconds=check_timeout,
    )  # fmt: skip

    async def read(client: Client) -> tuple[BoardSnapshot, MergeQueue, tuple[ReceiptIdentity, ...]]:
        registry = IdentityCache(client)
        await registry.refresh_if_changed()
        return *await Board(client, project).read_with_queue(), build_certificate_chain(key.principal, registry)

    async def go(board: BoardSnapshot, queue: MergeQueue, signer: tuple[ReceiptIdentity, ...]) -> TakeResult:
        mode = read_sandbox_mode(home, sandbox)
        WorkspaceOptions(sandbox=mode).store(home)
        if (board.rules.check or board.rules.setup) and not (dry_run or (no_check and no_verify)):
            await confirm_shared_databases(home, print_message, ask_yes_or_no if is_user_present() else None)
        return await MergedWorkTaker(
            WorkspaceFactory(home, SystemClock(), mode),
            board,
            queue,
            signer,
            key.sign_statement,
            request,
            print_message,
        ).apply_to_user_branch()

    try:
        taken = run_async_command(go(*run_with_cluster_client(connection, read, key)))
    except CheckoutUpdateInterrupted as error:
        exit_with_error(str(error))
    except (RepositoryError, OSError, ValueError) as error:
        exit_with_error(f"{error}\nNothing was changed.")
    if connection.is_json_output:
        print_json(taken)
    else:
        click.echo("\n".join(_format_take_result(taken, request)))


def _format_take_result(taken: TakeResult, request: TakeOptions) -> Iterator[str]:
    if not taken.commits:
        yield "There is nothing to take. `swoosh report` shows whether any work is still under way."
        return
    width = max(len(each.task) for each in taken.commits)
    for each in taken.commits:
        yield f"{(each.commit or '')[:SHORT_COMMIT_DIGITS]}  {each.task:{width}}  {to_one_line(each.subject)}"
    adjective = "signed " if taken.signed else ""
    noun = "commits" if len(taken.commits) > 1 else "commit"
    commits = f"{len(taken.commits)} {adjective}{noun}"
    where = f"the new branch {taken.branch}" if request.branch else taken.branch
    yield f"\n{'Would add' if request.dry_run else 'Added'} {commits} to {where}. {_CHECK_STATE_MESSAGES[taken.check]}"
    if taken.undo and request.branch:
        yield f"To go there: git switch {shlex.quote(taken.branch)}"
    if taken.undo:
        yield f"To undo: {taken.undo}"
    if taken.undo and not request.branch:
        yield "After an undo, `swoosh take --again` takes the same work once more."
