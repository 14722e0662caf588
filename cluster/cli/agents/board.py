"""Provides the helpers shared by the commands for tasks, the merge queue and the target branch."""

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import click

from cluster.cli.agents.forge_options import set_up_saved_forge_token
from cluster.cli.common.completion import complete_task_id
from cluster.cli.common.connection import CommandConnection
from cluster.cli.common.messages import exit_with_error
from cluster.cli.common.project_options import create_key_option
from cluster.cli.common.submitting import add_key_advice
from cluster.common.refusals import explain_unaccepted_step
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.runtime.clock import SystemClock
from swoosh.client import Accepted, Client, Key, Outcome
from swoosh.subjects import is_mark

user_key_option = create_key_option("Your key")


def _check_mark(_context: click.Context, _parameter: click.Parameter, value: str | None) -> str | None:
    if value is not None and not is_mark(value):
        raise click.BadParameter("this is no mark. Copy the field Seen of `swoosh task show TASK -o json`.")
    return value


task_argument = click.argument("task", shell_complete=complete_task_id)
seen_option = click.option(
    "--seen",
    metavar="MARK",
    callback=_check_mark,
    help="The field Seen of `swoosh task show -o json`. The command is refused if what it is about has changed since.",
)


def exit_unless_accepted(outcome: Outcome) -> None:
    """End the command with an error unless ``outcome`` says that the cluster accepted the proposal."""
    outcome = add_key_advice(outcome)
    if not isinstance(outcome, Accepted):
        exit_with_error(explain_unaccepted_step(outcome))


def run_with_cluster_client[T](
    connection: CommandConnection, work: Callable[[Client], Coroutine[Any, Any, T]], key: Key | None = None
) -> T:
    """Call ``work`` with a client of the cluster, and return its result.

    If the cluster is stopped and this command cannot start it, end the command with an error instead of waiting.
    """
    if not connection.own_nodes and connection.is_local_cluster_stopped and not _is_swoosh_up_running():
        where = ", ".join(connection.endpoints)
        exit_with_error(
            f"no cluster runs at {where}. Start its nodes, or start a new cluster with `swoosh up` in your repository "
            "or with `swoosh dev`"
        )
    return connection.run_with_client(work, key)


def run_with_client_and_report_git_errors[T](
    connection: CommandConnection, work: Callable[[Client], Coroutine[Any, Any, T]], key: Key
) -> T:
    """Call ``work`` with a client of the cluster, as ``run_with_cluster_client`` does, and return its result.

    If ``work`` fails with an error of git or the file system, end the command with that error's message.
    """
    try:
        return run_with_cluster_client(connection, work, key)
    except (RepositoryError, OSError, ValueError) as error:
        exit_with_error(str(error))


def _is_swoosh_up_running() -> bool:
    """Return whether `swoosh up` is running, or just starting, for the current repository."""
    home = find_current_repository()
    return home is not None and home.is_swoosh_up_running


def find_current_repository() -> RepositoryHome | None:
    """Find the repository that contains the current folder. Return None if there is none."""
    try:
        return asyncio.run(find_repository_home(Path.cwd()))
    except RepositoryError, OSError:
        return None


def require_user_repository(command: str) -> RepositoryHome:
    """Return the repository that contains the current folder.

    End the command with an error if the folder is in no repository, or if an agent rather than a person runs the
    command.
    """
    from cluster.local_cluster.background import raise_if_called_by_agent

    home = find_current_repository()
    if home is None:
        exit_with_error(f"`swoosh {command}` needs the project's git repository; run it there")
    try:
        raise_if_called_by_agent(home, command)
    except PermissionError as error:
        exit_with_error(str(error))
    asyncio.run(set_up_saved_forge_token(home))
    return home


def get_unix_time_ms() -> int:
    """Return the current Unix time in milliseconds, which is the unit of the board's timestamps."""
    return SystemClock().wall_us() // 1000
