"""Completes the names of transitions, projects and tasks in a shell."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import click
from click.shell_completion import CompletionItem

from cluster.cli import known_clusters
from cluster.cli.connection import Connection, find_own_nodes
from cluster.cli.known_clusters import DEFAULT_ENDPOINT
from cluster.cli.queries import projects_of
from cluster.runtime.clock import SystemClock, within
from swoosh.client import Board, Client, ClientError
from swoosh.errors import Malformed
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.text import legible

COMPLETION_SECONDS = 2.0
TASKS_OF_EACH_STATE = 1_000
_HELP_CHARS = 70


def complete_transition(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """The names of transitions that begin so."""
    from cluster.config import packaged_chart

    names = (each.name for each in packaged_chart().transitions())
    return [CompletionItem(name) for name in names if name.startswith(incomplete.upper())]


def complete_project(ctx: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """The projects that begin so."""

    async def read(client: Client) -> list[CompletionItem]:
        names = [row["project"] async for row in projects_of(client)]
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]

    return _ask_cluster(ctx, read)


def task_ids(ctx: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """The ids that begin so, unfinished tasks first. Zsh and fish show state and title beside each."""

    async def read(client: Client) -> list[CompletionItem]:
        found = await Board(client, ctx.params.get("project") or DEFAULT_PROJECT).excerpt(each=TASKS_OF_EACH_STATE)
        tasks = {name: found.board.tasks[name] for name in found.shown if name.startswith(incomplete)}
        return [
            CompletionItem(name, help=legible(" ".join(f"{task.state}: {task.title}".split()))[:_HELP_CHARS])
            for name, task in tasks.items()
        ]

    return _ask_cluster(ctx, read)


def _ask_cluster(
    ctx: click.Context, work: Callable[[Client], Coroutine[Any, Any, list[CompletionItem]]]
) -> list[CompletionItem]:
    """What ``work`` finds for a shell's completion. If no node answers soon, that is nothing, and nothing is said."""
    endpoints = ctx.params.get("endpoints") or known_clusters.of(ctx).endpoints or (DEFAULT_ENDPOINT,)

    async def ask() -> list[CompletionItem]:
        async with connection.client() as client:
            return await within(SystemClock(), COMPLETION_SECONDS, work(client))

    try:
        connection = Connection(
            tuple(endpoints), "json", COMPLETION_SECONDS, ctx.params.get("token"), find_own_nodes(ctx)
        )
        return [] if connection.is_stopped else asyncio.run(ask())
    except (ClientError, Malformed, OSError, ValueError):
        return []
