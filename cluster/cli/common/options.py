"""Declares and reads the options and arguments that need no cluster, such as files and JSON objects."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from cluster.cli.common.messages import exit_with_error
from cluster.runtime.paths import read_user_bytes
from swoosh import text as text_file

EXISTING_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
EXISTING_PLAN_PATH = click.Path(exists=True, path_type=Path)
EXISTING_FOLDER = click.Path(exists=True, file_okay=False, path_type=Path)

CommandFunction = Callable[..., Any]

yes_option = click.option("--yes", is_flag=True, help="Do not ask for confirmation.")


def read_user_file(path: Path) -> str:
    """Read the text of a file that the user named.

    Raises:
        click.BadParameter: The file cannot be read, or is not text.
    """
    try:
        return text_file.decode_text_file(read_user_bytes(path))
    except (OSError, ValueError) as error:
        raise click.BadParameter(f"{path}: {text_file.describe_read_error(error)}") from None


def read_json_object(text: str, what: str) -> dict[str, Any]:
    """Parse a JSON object that is given as text or as ``@file``.

    Raises:
        click.BadParameter: The value cannot be read, is not JSON, or is not an object.
    """
    where = f"{what}: {text[1:]}" if text.startswith("@") else what
    try:
        found = text_file.parse_json(read_user_file(Path(text[1:])) if text.startswith("@") else text)
    except ValueError as error:
        raise click.BadParameter(f"{where}: {error}") from None
    if not isinstance(found, dict):
        raise click.BadParameter(f"{where}: expected a JSON object")
    return found


def add_unsupported_command(group: click.Group, name: str, about: str, instead: str) -> None:
    """Add a placeholder command ``name`` with the help text ``about`` to ``group``.

    The command only fails with the message ``instead``, which tells the user what to do.
    """

    @group.command(name, help=about, context_settings={"ignore_unknown_options": True})
    @click.argument("arguments", nargs=-1)
    def refuse(arguments: tuple[str, ...]) -> None:
        exit_with_error(instead)
