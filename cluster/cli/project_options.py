"""Defines the options --project and --key, which name a command's project and the key that signs its proposals."""

from __future__ import annotations

import functools
from collections.abc import Callable
from pathlib import Path

import click
from click.shell_completion import CompletionItem

from cluster.cli import known_clusters
from cluster.cli.completion import complete_project_name
from cluster.cli.options import EXISTING_FILE, CommandFunction
from swoosh.client import Key
from swoosh.proposal import DEFAULT_PROJECT

KEY_FILE_META_KEY = "swoosh.key_file"
"""Is the key in a click context's ``meta`` under which the path of the --key file is stored."""


def _resolve_project_option(ctx: click.Context, parameter: click.Parameter, value: str) -> str:
    """Return the value of --project if it is on the command line.

    Otherwise return the project of the selected cluster or current repository, or else the default ``value``.
    """
    return (
        value
        if known_clusters.is_on_command_line(ctx, parameter)
        else known_clusters.get_selected_cluster(ctx).project or value
    )


project_option = click.option(
    "--project",
    default=DEFAULT_PROJECT,
    show_default="that of the repository, or default",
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
    return click.option(
        "--key",
        type=EXISTING_FILE,
        callback=functools.partial(_load_key_option, required=required),
        help=f"{what} (Ed25519, PKCS #8 PEM)." + " Default: that of --cluster, the repository or `swoosh dev`." * known,
        shell_complete=_complete_key_file,
    )


def _complete_key_file(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Return shell completions for the ``.pem`` files in the current directory and up to two levels below it.

    If no such file matches, let the shell complete any file name.
    """
    near = [str(path) for depth in ("", "*/", "*/*/") for path in Path().glob(f"{depth}*.pem")]
    return [CompletionItem(path) for path in near if path.startswith(incomplete)] or [
        CompletionItem(incomplete, type="file")
    ]


def _load_key_option(
    ctx: click.Context, parameter: click.Parameter, value: Path | None, *, required: bool
) -> Key | None:
    value = ctx.meta[KEY_FILE_META_KEY] = value or known_clusters.find_default_key_file(ctx)
    if value is None and required:
        raise click.MissingParameter(ctx=ctx, param=parameter)
    try:
        return None if value is None else Key.load(value)
    except (OSError, ValueError) as error:
        raise click.BadParameter(str(error)) from None
