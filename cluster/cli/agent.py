"""``swoosh agent``: makes an agent of any program."""

from __future__ import annotations

import asyncio
import re
import shutil
import signal
from pathlib import Path

import click

from cluster.cli.shared import fail, run, say

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,63}")


def _named(_: click.Context, __: click.Parameter, name: str) -> str:
    if name and not _NAME.fullmatch(name):
        raise click.BadParameter(f"{name[:80]!r}: use letters, digits, - and _")
    return name


@click.command(
    context_settings={"allow_interspersed_args": False},
    epilog="Example: swoosh agent --count 3 -- claude -p --permission-mode acceptEdits",
)
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@click.option("--count", type=click.IntRange(1, 100), default=1, show_default=True, help="How many agents to run.")
@click.option("--name", default="", callback=_named, help="Default: that of COMMAND, with a number.")
@click.option("--review", is_flag=True, help="Judge the work of others instead: exit code 0 approves.")
@click.option(
    "--timeout", type=click.FloatRange(min=1), default=3600.0, show_default=True, help="Seconds for one task."
)
@click.option(
    "--lease",
    type=click.FloatRange(2, 3600),
    default=60.0,
    show_default=True,
    help="Seconds after which others may take the task of an agent that is not heard from.",
)
@click.option("--once", is_flag=True, help="End after one task; exit 1 if it was not done.")
@click.option("--until-done", is_flag=True, help="End when all tasks are merged, dropped or stuck.")
@click.option("-v", "--verbose", is_flag=True, help="Show what COMMAND prints.")
def agent(
    command: tuple[str, ...],
    count: int,
    name: str,
    review: bool,
    timeout: float,
    lease: float,
    once: bool,
    until_done: bool,
    verbose: bool,
) -> None:
    """Do the tasks of this repository with COMMAND.

    It runs for one task after the other, each in a git worktree of its own. It gets the task on its standard input, or
    in place of the word {}. Exit code 0 means that it is done; then all that has changed is committed.
    """
    from cluster.agents.git.command import GitError
    from cluster.agents.runner.pool import Orders
    from cluster.agents.runner.start import serve

    program = shutil.which(command[0])
    if program is None:
        hint = "leave out the quotes around it" if " " in command[0] else "install it, or give its path"
        fail(f"there is no program {command[0]}; {hint}")
    words = (str(Path(program).absolute()), *command[1:])
    orders = Orders(words, timeout, lease, once, until_done)

    async def go() -> bool:
        working = asyncio.ensure_future(
            serve(Path.cwd(), orders, size=count, name=name, review=review, say=say, verbose=verbose)
        )
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, working.cancel)
        return await working

    try:
        well = run(go())
    except asyncio.CancelledError:
        return  # by SIGTERM: a service that was stopped has not failed
    except (GitError, OSError, ValueError) as error:
        fail(str(error))
    if not well:
        raise click.exceptions.Exit(1)
