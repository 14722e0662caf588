"""Defines the options of `swoosh up` and `swoosh agent` for the commands, resources and workspaces of their agents."""

import click
from msgspec import UNSET, UnsetType

from cluster.agents.interfaces import SandboxMode
from cluster.agents.policy.applications.variables import WORKSPACE_NAME_VARIABLE, parse_variable_templates
from cluster.agents.policy.attempts.memory import parse_memory_size
from cluster.agents.policy.attempts.permissions import ALLOW_COMMANDS_FLAG
from cluster.cli.agents.usage import BudgetType


def _parse_size_option(_context: click.Context, _option: click.Parameter, value: str | None) -> int | None:
    try:
        return None if value is None else parse_memory_size(value)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _parse_variables(
    _context: click.Context, _option: click.Parameter, values: tuple[str, ...]
) -> dict[str, str] | UnsetType:
    try:
        return parse_variable_templates(values) if values else UNSET
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


def _parse_teardown(_context: click.Context, _option: click.Parameter, value: str | None) -> str | UnsetType | None:
    require_no_placeholder("--teardown", value)
    return UNSET if value is None else value.strip() or None


def require_no_placeholder(option: str, command: str | None) -> None:
    """Refuse a command with a placeholder of ``--env``, which would give all workspaces the same name."""
    if command and "{workspace}" in command.replace("${workspace}", ""):
        raise click.UsageError(f"{option} is a shell command: write ${WORKSPACE_NAME_VARIABLE} for {{workspace}}")


env_option = click.option(
    "--env",
    "variables",
    multiple=True,
    metavar="NAME=VALUE",
    callback=_parse_variables,
    help="Set a variable in each workspace, also in its copy of .env. In VALUE, {workspace} is the workspace's unique "
    "name, {port} its port, and {port+1} its next port. May be repeated. The variables are remembered on this machine "
    "only, and replace the ones that you gave earlier; '' for none.",
)
teardown_option = click.option(
    "--teardown",
    metavar="COMMAND",
    callback=_parse_teardown,
    help=f"The command that undoes a workspace's setup, such as 'dropdb --if-exists ${WORKSPACE_NAME_VARIABLE}'; '' "
    "for none. It runs when the workspace is removed or set up again, or after a crash at the next start: in an empty "
    "folder, with the variables that the setup had, for at most a minute. It is "
    "remembered, only on this machine.",
)
sandbox_option = click.option(
    "--sandbox",
    type=click.Choice([mode.value for mode in SandboxMode]),
    help="'off' gives agents, setup commands, checks and hooks all your rights; see docs/agents.md#the-sandbox. "
    "`up`, `agent` and `take` remember it for the repository. Default: strict, unless SWOOSH_SANDBOX is off.",
)
allow_commands_option = click.option(
    ALLOW_COMMANDS_FLAG,
    is_flag=True,
    help="Let the agents run any command, except in tasks from outside contributors. By default, they may run the "
    "project's own tools and local git commands.",
)
memory_option = click.option(
    "--memory",
    metavar="SIZE",
    callback=_parse_size_option,
    help="Start only as many attempts as fit into this much memory, such as 16GB. At least one attempt always runs. "
    "Default: what the machine has free.",
)
run_budget_option = click.option(
    "--run-budget",
    type=BudgetType(),
    help="What the agents of this command may use together until it ends: money such as 20usd, tokens such as 10M, "
    "or both as 20usd,10M. It is not remembered.",
)
