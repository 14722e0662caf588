"""What the commands about tasks, the merge queue and the target share."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

import click

from cluster.agents.home import Home, find_home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.policy.refusals import is_chart_too_old, why_not
from cluster.cli.completion import task_ids
from cluster.cli.connection import Connection
from cluster.cli.forge_options import use_known_forge
from cluster.cli.messages import fail
from cluster.cli.project_options import key_option
from cluster.cli.queries import chart_in_force
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Client, Key, Outcome
from swoosh.state import MergeQueue

OLDER_CHART = (
    "this cluster runs an older statechart, which records neither checks nor the target's commit. An admin changes "
    "that by upgrading all nodes and then running `swoosh upgrade activate`"
)

T = TypeVar("T")

your_key = key_option("Your key")
task_argument = click.argument("task", shell_complete=task_ids)


def accepted(outcome: Outcome, until_upgraded: str | None = None) -> None:
    """End the command unless the step was taken. ``until_upgraded`` is what to do if the statechart is too old."""
    if not isinstance(outcome, Accepted):
        advice = f". Until then, {until_upgraded}" if until_upgraded and is_chart_too_old(outcome) else ""
        fail(why_not(outcome) + advice)


def ask(connection: Connection, work: Callable[[Client], Coroutine[Any, Any, T]], key: Key | None = None) -> T:
    """Do a command's work. If the cluster is stopped and cannot be started from here, say so instead of waiting."""
    if not connection.own_nodes and connection.is_stopped and not _is_up():
        where = ", ".join(connection.endpoints)
        fail(f"no cluster runs at {where}; start one with `swoosh up` in your repository, or with `swoosh dev`")
    return connection.ask(work, key)


def ask_with_git(connection: Connection, work: Callable[[Client], Coroutine[Any, Any, T]], key: Key) -> T:
    """As ``ask``, for work in the repository. Its errors say what to do, and end the command."""
    try:
        return ask(connection, work, key)
    except (RepositoryError, OSError, ValueError) as error:
        fail(str(error))


def _is_up() -> bool:
    """Whether `swoosh up` runs for the repository here. It may be just starting."""
    home = home_here()
    return home is not None and home.is_up


def home_here() -> Home | None:
    """The repository around the present folder, if there is one."""
    try:
        return asyncio.run(find_home(Path.cwd()))
    except (RepositoryError, OSError):
        return None


def users_home(command: str) -> Home:
    """The repository around the present folder, for a command that only a person may run."""
    from cluster.agents.local.background import refuse_agents

    home = home_here()
    if home is None:
        fail(f"`swoosh {command}` needs the project's git repository; run it there")
    try:
        refuse_agents(home, command)
    except PermissionError as error:
        fail(str(error))
    asyncio.run(use_known_forge(home))
    return home


async def records_merges(client: Client, queue: MergeQueue) -> bool:
    """Whether the cluster's statechart records checks and the target's commit."""
    return bool(queue.commit) or "TARGET_MOVED" in (await chart_in_force(client)).project.transitions


def now_ms() -> int:
    """The time, as the board counts it."""
    return SystemClock().wall_us() // 1000
