"""``swoosh take``: puts merged work onto the user's branch. ``cluster.agents.take`` does the work."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator
from itertools import pairwise

import click

from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError, SandboxMode
from cluster.agents.local.records import load
from cluster.agents.policy.text import SHORT, one_line
from cluster.agents.receipts.format import ReceiptIdentity
from cluster.agents.receipts.registry import IdentityCache
from cluster.agents.receipts.writing import certificate_chain
from cluster.agents.take.destination import CheckoutUnfinished
from cluster.agents.take.taker import TakeCheckState, TakeOptions, Taker, TakeResult
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.sandbox import choose
from cluster.cli.agent import check_timeout_option
from cluster.cli.board import ask, users_home, your_key
from cluster.cli.completion import task_ids
from cluster.cli.connection import Connection, connected
from cluster.cli.errors import run
from cluster.cli.messages import fail, say
from cluster.cli.output import print_json
from cluster.cli.project_options import project_option
from cluster.runtime.clock import SystemClock
from swoosh.client import Board, Client, Key
from swoosh.client.tasks import Seen
from swoosh.state import MergeQueue

_CHECKS = {
    TakeCheckState.NOT_NEEDED: "The project has no check.",
    TakeCheckState.PASSED_IN_QUEUE: "The merge queue has checked exactly these files.",
    TakeCheckState.DUE: "The check would run first, since these files were never checked together.",
    TakeCheckState.PASSED: "The check has passed.",
    TakeCheckState.SKIPPED: "These files were never checked together.",
}


@click.command(epilog="Example: swoosh take parser docs --branch parser")
@click.argument("tasks", metavar="[TASK]...", nargs=-1, shell_complete=task_ids)
@click.option("-b", "--branch", metavar="NAME", help="Make this new branch from HEAD, and leave your checkout alone.")
@click.option("-n", "--dry-run", is_flag=True, help="Only list the commits. No hook and no check runs.")
@click.option("--again", is_flag=True, help="Also take work that you had taken, and have removed or altered since.")
@click.option("-s", "--signoff", is_flag=True, help="Add your Signed-off-by trailer.")
@click.option("--gpg-sign/--no-gpg-sign", "sign", default=None, help="Sign the commits. Default: as `git commit` does.")
@click.option("--no-verify", is_flag=True, help="Skip the hooks for commit messages.")
@click.option("--no-check", is_flag=True, help="Skip the project's check.")
@check_timeout_option
@click.option(
    "--sandbox",
    type=click.Choice([mode.value for mode in SandboxMode]),
    help="Limit what hooks, setup and check can access. Default: as given to the last `swoosh up`, or else protect.",
)
@project_option
@your_key
@connected
def take(
    connection: Connection,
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

    It takes all work that your branch lacks, or each TASK with those that it depends on. The commits have your name and
    signature. If it cannot finish, it changes nothing. See docs/taking.md.
    """
    if branch is not None and not branch:
        raise click.BadParameter("the name is empty", param_hint="--branch")
    home = users_home("take")
    request = TakeOptions(
        tasks, branch, dry_run=dry_run, again=again, signoff=signoff, sign=sign, may_prompt=sys.stdin.isatty(),
        runs_hooks=not no_verify, runs_check=not no_check, check_seconds=check_timeout,
    )  # fmt: skip

    async def read(client: Client) -> tuple[Seen, MergeQueue, tuple[ReceiptIdentity, ...]]:
        registry = IdentityCache(client)
        await registry.refresh()
        return *await Board(client, project).read_with_queue(), certificate_chain(key.principal, registry)

    async def go(board: Seen, queue: MergeQueue, signer: tuple[ReceiptIdentity, ...]) -> TakeResult:
        mode = await choose(SandboxMode(sandbox) if sandbox else _last_sandbox(home), SandboxMode.PROTECT, say)
        return await Taker(
            Workspaces(home, SystemClock(), mode), board, queue, signer, key.sign_statement, request, say
        ).take()

    try:
        taken = run(go(*ask(connection, read, key)))
    except CheckoutUnfinished as error:
        fail(str(error))
    except (RepositoryError, OSError, ValueError) as error:
        fail(f"{error}\nNothing was changed.")
    if connection.as_json:
        print_json(taken)
    else:
        click.echo("\n".join(_lines(taken, request)))


def _last_sandbox(home: Home) -> SandboxMode | None:
    record = load(home)
    mode = dict(pairwise(record.options)).get("--sandbox") if record else None
    return SandboxMode(mode) if mode else None


def _lines(taken: TakeResult, request: TakeOptions) -> Iterator[str]:
    if not taken.commits:
        yield "There is nothing to take. `swoosh report` shows the work that is not merged yet."
        return
    width = max(len(each.task) for each in taken.commits)
    for each in taken.commits:
        yield f"{(each.commit or '')[:SHORT]}  {each.task:{width}}  {one_line(each.subject)}"
    commits = f"{len(taken.commits)} {'signed ' * taken.signed}commit{'s' * (len(taken.commits) > 1)}"
    where = f"the new branch {taken.branch}" if request.branch else taken.branch
    yield f"\n{'Would add' if request.dry_run else 'Added'} {commits} to {where}. {_CHECKS[taken.check]}"
    if taken.undo and request.branch:
        yield f"To go there: git switch {shlex.quote(taken.branch)}"
    if taken.undo:
        yield f"To undo: {taken.undo}"
    if taken.undo and not request.branch:
        yield "After an undo, `swoosh take --again` takes the same work once more."
