"""Defines the options --project and --key, which name a command's project and the key with which it signs and reads."""

import functools
from collections.abc import Callable

import click
from click.core import ParameterSource

from cluster.cli.common import known_clusters
from cluster.cli.common.command_key import (
    complete_key_file,
    format_key_help,
    load_key_option,
    remove_reading_key_option,
)
from cluster.cli.common.completion import complete_project_name
from cluster.cli.common.options import EXISTING_FILE, CommandFunction
from swoosh.proposal import DEFAULT_PROJECT


def _resolve_project_option(ctx: click.Context, parameter: click.Parameter, value: str) -> str:
    """Return the value of --project if it is on the command line.

    Otherwise return the project of the selected cluster or current repository, or else the default ``value``.
    """
    return (
        value
        if known_clusters.is_on_command_line(ctx, parameter)
        else known_clusters.get_selected_cluster(ctx).project or value
    )


def is_project_a_fallback() -> bool:
    """Return whether the command uses the project `default` only because nothing names a project."""
    ctx = click.get_current_context()
    is_unnamed = ctx.get_parameter_source("project") is ParameterSource.DEFAULT
    return is_unnamed and not known_clusters.get_selected_cluster(ctx).project


project_option = click.option(
    "--project",
    default=DEFAULT_PROJECT,
    show_default="the repository's project, or else `default`",
    callback=_resolve_project_option,
    shell_complete=complete_project_name,
    help="The project's name.",
)


def create_key_option(
    what: str, *, required: bool = True, known: bool = True
) -> Callable[[CommandFunction], CommandFunction]:
    """Return a decorator that adds the option --key FILE to a command.

    The command receives the loaded key, or None if the option is not ``required`` and no key is found.

    ``what`` begins the help text. Set ``known`` if the command has --cluster, so that the help names the default key.
    """
    option = click.option(
        "--key",
        type=EXISTING_FILE,
        callback=functools.partial(load_key_option, required=required),
        help=format_key_help(what, known=known),
        shell_complete=complete_key_file,
    )
    return lambda command: option(remove_reading_key_option(command))
