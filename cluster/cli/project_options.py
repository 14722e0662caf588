"""The options --project and --key say which project a command is about, and who signs its proposals."""

from __future__ import annotations

import functools
from collections.abc import Callable
from pathlib import Path

import click
from click.shell_completion import CompletionItem

from cluster.cli import known_clusters
from cluster.cli.completion import complete_project
from cluster.cli.options import FILE, Command
from swoosh.client import Key
from swoosh.proposal import DEFAULT_PROJECT

KEY_FILE = "swoosh.key_file"
"""Where the ``meta`` of a command's context has the file from which --key was loaded."""


def _project(ctx: click.Context, parameter: click.Parameter, value: str) -> str:
    """What was typed, or else the project of the repository around the present folder."""
    return value if known_clusters.is_typed(ctx, parameter) else known_clusters.of(ctx).project or value


project_option = click.option(
    "--project",
    default=DEFAULT_PROJECT,
    show_default="that of the repository, or default",
    callback=_project,
    shell_complete=complete_project,
    help="The project's name.",
)


def key_option(what: str, *, required: bool = True, known: bool = True) -> Callable[[Command], Command]:
    """The option --key FILE, loaded. None if it is optional and not given. ``known``: the command has --cluster."""
    return click.option(
        "--key",
        type=FILE,
        callback=functools.partial(_load_key, required=required),
        help=f"{what} (Ed25519, PKCS #8 PEM)." + " Default: that of --cluster, the repository or `swoosh dev`." * known,
        shell_complete=_complete_key,
    )


def _complete_key(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """The keys near the present directory; if none fits, the shell completes file names."""
    near = [str(path) for depth in ("", "*/", "*/*/") for path in Path().glob(f"{depth}*.pem")]
    return [CompletionItem(path) for path in near if path.startswith(incomplete)] or [
        CompletionItem(incomplete, type="file")
    ]


def _load_key(ctx: click.Context, parameter: click.Parameter, value: Path | None, *, required: bool) -> Key | None:
    value = ctx.meta[KEY_FILE] = value or known_clusters.key_file(ctx)
    if value is None and required:
        raise click.MissingParameter(ctx=ctx, param=parameter)
    try:
        return None if value is None else Key.load(value)
    except (OSError, ValueError) as error:
        raise click.BadParameter(str(error)) from None
