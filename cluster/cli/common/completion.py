"""Completes the names of transitions, projects and tasks in a shell."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import click
from click.shell_completion import CompletionItem

from cluster.cli.common import known_clusters
from cluster.cli.common.connection import CommandConnection, find_repository_nodes
from cluster.cli.common.known_clusters import DEFAULT_ENDPOINT
from cluster.cli.common.queries import iter_project_rows
from cluster.runtime.clock import SystemClock, run_with_timeout
from swoosh.client import Board, Client, ClientError, Rejected
from swoosh.errors import Malformed
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.text import replace_unprintable

COMPLETION_TIMEOUT_SECONDS = 2.0
MAX_TASKS_PER_STATE = 1_000
_MAX_HELP_CHARS = 70


def complete_transition_name(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Return the transition names that begin with the typed text."""
    from cluster.storage.charts import packaged_chart

    names = (each.name for each in packaged_chart().iter_transitions())
    return [CompletionItem(name) for name in names if name.startswith(incomplete.upper())]


def complete_project_name(ctx: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Return the project names that begin with the typed text."""

    async def read(client: Client) -> list[CompletionItem]:
        try:
            names = (await client.get("/projects", search=incomplete, only_ids="true"))["ids"]
        except Rejected:  # nodes of 0.14.0 refuse that parameter
            names = [row["project"] async for row in iter_project_rows(client, search=incomplete)]
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]

    return _fetch_completions(ctx, read)


def complete_task_id(ctx: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Return the task ids that begin with the typed text, unfinished tasks first.

    Zsh and fish show each task's state and title.
    """

    async def read(client: Client) -> list[CompletionItem]:
        found = await Board(client, ctx.params.get("project") or DEFAULT_PROJECT).excerpt(each=MAX_TASKS_PER_STATE)
        tasks = {name: found.board.tasks[name] for name in found.shown if name.startswith(incomplete)}
        return [
            CompletionItem(
                name, help=replace_unprintable(" ".join(f"{task.state}: {task.title}".split()))[:_MAX_HELP_CHARS]
            )
            for name, task in tasks.items()
        ]

    return _fetch_completions(ctx, read)


def _fetch_completions(
    ctx: click.Context, work: Callable[[Client], Coroutine[Any, Any, list[CompletionItem]]]
) -> list[CompletionItem]:
    """Return the shell completions that ``work`` fetches from the cluster.

    If no node responds in time, return an empty list without printing an error.
    """
    endpoints = ctx.params.get("endpoints") or known_clusters.get_selected_cluster(ctx).endpoints or (DEFAULT_ENDPOINT,)

    async def ask() -> list[CompletionItem]:
        async with connection.create_client() as client:
            return await run_with_timeout(SystemClock(), COMPLETION_TIMEOUT_SECONDS, work(client))

    try:
        connection = CommandConnection(
            tuple(endpoints), "json", COMPLETION_TIMEOUT_SECONDS, ctx.params.get("token"), find_repository_nodes(ctx)
        )
        return [] if connection.is_local_cluster_stopped else asyncio.run(ask())
    except ClientError, Malformed, OSError, ValueError:
        return []
