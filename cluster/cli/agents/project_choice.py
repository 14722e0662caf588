"""Chooses the projects of `pause`, `resume`, `budget` and `usage`.

Whoever reads that the agents are paused stops watching them. So these commands never fall back to the project `default`
in silence while the work is elsewhere.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import click
from click.core import ParameterSource

from cluster.cli.agents.board import run_with_cluster_client
from cluster.cli.common.connection import CommandConnection
from cluster.cli.common.messages import CommandFailed, exit_with_error, print_message
from cluster.cli.common.project_options import is_project_a_fallback
from cluster.cli.common.queries import fetch_state_or_exit, iter_project_rows
from swoosh.client import Board, Client, Key
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT

LISTED_PROJECTS_MAX = 20
_PHASES_WITH_PLAN = ("WORK", "REVIEW", "REVERB")

all_projects_option = click.option(
    "--all",
    "is_all",
    is_flag=True,
    help="Do this for every open project that your key may use, and report each project for which it fails.",
)


def refuse_unused_default(connection: CommandConnection, key: Key | None) -> None:
    """End the command if it has fallen back to the project `default`, although the work is in other projects."""
    if mistake := _describe_unused_default(connection, key):
        exit_with_error(f"nothing was changed. {mistake}")


def warn_of_unused_default(connection: CommandConnection, key: Key | None = None) -> None:
    """Warn if the command has fallen back to the project `default`, although the work is in other projects."""
    if mistake := _describe_unused_default(connection, key):
        print_message(f"WARNING: {mistake}")


def run_for_all_projects(connection: CommandConnection, key: Key | None, work: Callable[[str], None]) -> None:
    """Call ``work`` for each open project that ``key`` may use. If any fails, go on, and end the command afterwards."""
    if click.get_current_context().get_parameter_source("project") is ParameterSource.COMMANDLINE:
        raise click.UsageError("give either --project or --all")
    projects = run_with_cluster_client(connection, partial(_list_projects_of_key, key), key)
    if not projects:
        exit_with_error("this key may use no open project; name another with --key")
    failures: dict[str, CommandFailed] = {}
    for project in projects:
        try:
            work(project)
        except CommandFailed as failure:
            failures[project] = failure
    if failures:
        lines = "".join(f"\n  {project}: {each.error}" for project, each in failures.items())
        code = min(each.exit_code for each in failures.values())
        exit_with_error(f"the command did not succeed for {len(failures)} of {len(projects)} projects:{lines}", code)


def _describe_unused_default(connection: CommandConnection, key: Key | None) -> str | None:
    if not is_project_a_fallback():
        return None
    others = run_with_cluster_client(connection, _list_projects_used_instead_of_default, key)
    if not others:
        return None
    names = ", ".join(others[:LISTED_PROJECTS_MAX])
    if len(others) > LISTED_PROJECTS_MAX:
        names += ", and more that `swoosh projects` lists"
    return (
        f"Without --project, this command uses the project {DEFAULT_PROJECT}, but the tasks and runners are in: "
        f"{names}. Give --project NAME, or --all."
    )


async def _list_projects_used_instead_of_default(client: Client) -> list[str]:
    rows = await _fetch_open_projects(client)
    default = rows.pop(DEFAULT_PROJECT, None)
    if not rows or (default and await _has_tasks_or_runners(client, default)):
        return []
    used = []
    for name, row in rows.items():
        if await _has_tasks_or_runners(client, row):
            used.append(name)
        if len(used) > LISTED_PROJECTS_MAX:
            break
    return used


async def _has_tasks_or_runners(client: Client, row: Mapping[str, Any]) -> bool:
    if row["phases"].get("Execution") in _PHASES_WITH_PLAN:
        return True
    if "Tasks" not in row["phases"]:
        return False
    excerpt = await Board(client, row["project"]).excerpt(each=1)
    return bool(excerpt.shown or excerpt.queue.runners)


async def _list_projects_of_key(key: Key | None, client: Client) -> list[str]:
    projects = list(await _fetch_open_projects(client))
    if key is None:
        return projects
    identities = (await fetch_state_or_exit(client, CLUSTER, "Identities")).projection["Identities"]["Entries"]
    allowed = identities.get(key.principal, {}).get("Projects") or projects
    return [each for each in projects if each in allowed]


async def _fetch_open_projects(client: Client) -> dict[str, dict[str, Any]]:
    return {
        row["project"]: row
        async for row in iter_project_rows(client)
        if row["project"] != CLUSTER and row["phases"].get("Lifecycle") != "TERMINATED"
    }
