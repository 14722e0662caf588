"""Completes task ids in a shell."""

from __future__ import annotations

import click
from click.shell_completion import CompletionItem

from cluster.cli.shared import ask_for_completion
from swoosh.client import Board, Client
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.text import legible

TASKS_OF_EACH_STATE = 1_000
_HELP_CHARS = 70


def task_ids(ctx: click.Context, _: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """The ids that begin so, unfinished tasks first. Zsh and fish show state and title beside each."""

    async def read(client: Client) -> list[CompletionItem]:
        found = await Board(client, ctx.params.get("project") or DEFAULT_PROJECT).excerpt(each=TASKS_OF_EACH_STATE)
        tasks = {name: found.board.tasks[name] for name in found.shown if name.startswith(incomplete)}
        return [
            CompletionItem(name, help=legible(" ".join(f"{task.state}: {task.title}".split()))[:_HELP_CHARS])
            for name, task in tasks.items()
        ]

    return ask_for_completion(ctx, read)
