"""Declares and reads the options and arguments that need no cluster, such as files and JSON objects."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from cluster.cli.messages import fail
from swoosh import text as text_file

FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
PLAN = click.Path(exists=True, path_type=Path)
FOLDER = click.Path(exists=True, file_okay=False, path_type=Path)

Command = Callable[..., Any]

yes_option = click.option("--yes", is_flag=True, help="Do not ask.")


def read_text(path: Path) -> str:
    """The text of a file that the user named.

    Raises:
        click.BadParameter: unreadable, or not text.
    """
    try:
        return text_file.decode(path.read_bytes())
    except (OSError, ValueError) as error:
        raise click.BadParameter(f"{path}: {text_file.why(error)}") from None


def read_object(text: str, what: str) -> dict[str, Any]:
    """A JSON object given as text or as ``@file``.

    Raises:
        click.BadParameter: unreadable, not JSON, or not an object.
    """
    where = f"{what}: {text[1:]}" if text.startswith("@") else what
    try:
        found = text_file.parse_json(read_text(Path(text[1:])) if text.startswith("@") else text)
    except ValueError as error:
        raise click.BadParameter(f"{where}: {error}") from None
    if not isinstance(found, dict):
        raise click.BadParameter(f"{where}: expected a JSON object")
    return found


def not_offered(group: click.Group, name: str, about: str, instead: str) -> None:
    """Give a group a command that only says what to do instead."""

    @group.command(name, help=about, context_settings={"ignore_unknown_options": True})
    @click.argument("arguments", nargs=-1)
    def refuse(arguments: tuple[str, ...]) -> None:
        fail(instead)
