"""Defines the options of `swoosh up` and `swoosh agent` that limit the commands and resources of their agents."""

from __future__ import annotations

import click

from cluster.agents.policy.attempts.memory import parse_memory_size
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS_FLAG
from cluster.cli.usage import BudgetType


def _parse_size_option(_context: click.Context, _option: click.Parameter, value: str | None) -> int | None:
    try:
        return None if value is None else parse_memory_size(value)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


allow_commands_option = click.option(
    ALLOW_COMMANDS_FLAG,
    is_flag=True,
    help="Let the agents run any command, except in tasks from outside contributors. "
    "This makes --sandbox strict the default, and "
    "hides Docker and your cloud credentials from them. Default: the project's own tools, and local git commands.",
)
memory_option = click.option(
    "--memory",
    metavar="SIZE",
    callback=_parse_size_option,
    help="Start only as many attempts as fit into this much memory, such as 16GB. One always runs. Default: what "
    "the machine has free.",
)
run_budget_option = click.option(
    "--run-budget",
    type=BudgetType(),
    help="What the agents of this command may use together until it ends: money such as 20usd, tokens such as 10M, "
    "or both as 20usd,10M. It is not remembered.",
)
