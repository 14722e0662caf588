"""Implements ``swoosh receipts``, which pushes the signed receipts of merged work to a git remote, and fetches them
from a remote. It needs no cluster.
"""

from collections.abc import Awaitable, Callable
from pathlib import Path

import click

from cluster.agents.receipts.store import ReceiptStore
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.messages import exit_with_error, print_message
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import find_repository_home


@click.group()
def receipts() -> None:
    """Share the receipts with which `swoosh audit` verifies taken work."""


@receipts.command(epilog="Example: swoosh receipts push origin")
@click.argument("remote", required=False)
def push(remote: str | None) -> None:
    """Add your receipts to those of a git remote.

    REMOTE is by default the git setting swoosh.remote, or else origin. See docs/review.md#audit-the-history.
    """
    remote, _, after = _push_or_fetch_receipts(ReceiptStore.push_to_remote, remote)
    print_message(f"Receipts on {remote}: {after}." if after else "This repository has no receipts to push.")


@receipts.command(epilog="Example: swoosh receipts fetch origin")
@click.argument("remote", required=False)
def fetch(remote: str | None) -> None:
    """Add the receipts of a git remote to yours.

    REMOTE is by default the git setting swoosh.remote, or else origin. See docs/review.md#audit-the-history.
    """
    remote, before, after = _push_or_fetch_receipts(ReceiptStore.fetch_from_remote, remote)
    none = f"{remote} has no receipts. Whoever has taken the work sends them with `swoosh receipts push`."
    print_message(f"New receipts from {remote}: {after - before}." if after else none)


def _push_or_fetch_receipts(
    step: Callable[[ReceiptStore, str], Awaitable[None]], remote: str | None
) -> tuple[str, int, int]:
    """Run ``step``, which pushes or fetches receipts, against the git ``remote``.

    Return the name of the remote used, and the number of receipts in this repository before and after the step.
    """

    async def go() -> tuple[str, int, int]:
        home = await find_repository_home(Path.cwd())
        store = ReceiptStore(home.top)
        chosen = remote or home.remote or "origin"
        before = await store.count_receipts()
        await step(store, chosen)
        return chosen, before, await store.count_receipts()

    try:
        return run_async_command(go())
    except (RepositoryError, OSError) as error:
        exit_with_error(str(error))
