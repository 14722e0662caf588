"""Finds and loads the key with which a command signs and reads."""

from pathlib import Path

import click
from click.shell_completion import CompletionItem

from cluster.cli.common import known_clusters
from cluster.cli.common.options import EXISTING_FILE, CommandFunction
from swoosh.client import Key

KEY_FILE_META_KEY = "swoosh.key_file"
"""Is the key in a click context's ``meta`` under which the path of the --key file is stored."""
_KEY_META_KEY = "swoosh.key"
_READING_KEY = "reading_key"


def format_key_help(what: str, *, known: bool) -> str:
    """Format the help text of --key. With ``known``, the command has --cluster, so the text names the default key."""
    default = " Default: the key that belongs to --cluster, to this repository or to `swoosh dev`." if known else ""
    return f"{what} (Ed25519, PKCS #8 PEM).{default}"


def reading_key_option(command: CommandFunction, *, known: bool) -> CommandFunction:
    """Add --key to a command that only reads. The command does not receive the key; `load_command_key` finds it."""
    if any("--key" in each.opts for each in _get_parameters(command)):
        return command
    return click.option(
        "--key",
        _READING_KEY,
        type=EXISTING_FILE,
        expose_value=False,
        callback=lambda ctx, parameter, path: path and load_key_option(ctx, parameter, path, required=False),
        help=format_key_help("A key to read with, if the nodes ask for one", known=known),
        shell_complete=complete_key_file,
    )(command)


def remove_reading_key_option(command: CommandFunction) -> CommandFunction:
    """Undo `reading_key_option` for a command that gets a --key to sign with, since that key reads too."""
    parameters = _get_parameters(command)
    parameters[:] = [each for each in parameters if each.name != _READING_KEY]
    return command


def load_command_key(ctx: click.Context) -> Key | None:
    """Return the key that --key names, or else the default key, if there is one.

    Loading a key slows a command down, so one that only reads does not load the default key until a node asks for it.
    """
    key: Key | None = ctx.meta.get(_KEY_META_KEY)
    return key or load_key_option(ctx, None, None, required=False)


def _get_parameters(command: CommandFunction) -> list[click.Parameter]:
    return getattr(command, "__click_params__", [])


def complete_key_file(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Return shell completions for the ``.pem`` files in the current directory and up to two levels below it.

    If no such file matches, let the shell complete any file name.
    """
    near = [str(path) for depth in ("", "*/", "*/*/") for path in Path().glob(f"{depth}*.pem")]
    return [CompletionItem(path) for path in near if path.startswith(incomplete)] or [
        CompletionItem(incomplete, type="file")
    ]


def load_key_option(
    ctx: click.Context, parameter: click.Parameter | None, value: Path | None, *, required: bool
) -> Key | None:
    value = ctx.meta[KEY_FILE_META_KEY] = value or known_clusters.find_default_key_file(ctx)
    if value is None and required:
        raise click.MissingParameter(ctx=ctx, param=parameter)
    try:
        key = ctx.meta[_KEY_META_KEY] = None if value is None else Key.load(value)
    except (OSError, ValueError) as error:
        raise click.BadParameter(str(error)) from None
    return key
