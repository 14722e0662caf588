"""Prints a command's messages and errors. They go to standard error, so that its result can be piped.

rich turns colours off if the output is not a terminal or NO_COLOR is set. It is imported with the first message, since
a command that has none should not wait for it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sized
from contextlib import contextmanager
from typing import TYPE_CHECKING, NoReturn

import click

from swoosh import text as text_file

if TYPE_CHECKING:
    from rich.console import Console
    from rich.text import Text


def _console() -> Console:
    from rich.console import Console

    return Console(stderr=True, highlight=False, soft_wrap=True)


def plain(text: str) -> Text:
    """A text as it is, whoever wrote it: without markup, and without characters that a terminal would obey."""
    from rich.text import Text

    return Text(text_file.legible(text))


def say(text: str) -> None:
    """Print a message for the user."""
    _console().print(plain(text))


def fail(text: str, code: int = 1) -> NoReturn:
    """Print an error and exit."""
    _console().print(plain(f"swoosh: {text}"), style="red")
    raise click.exceptions.Exit(code)


def need(found: Sized, what: str, code: int = 1) -> None:
    """End a check that has nothing to check: it would show nothing."""
    if not found:
        fail(f"nothing was checked: {what}", code)


@contextmanager
def progress(what: str, size: int | None) -> Iterator[Callable[[int], None]]:
    """Show on a terminal how far a long transfer has come. Call the result with the number of new bytes."""
    from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TransferSpeedColumn

    columns = (TextColumn("{task.description}"), BarColumn(), DownloadColumn(), TransferSpeedColumn())
    with Progress(*columns, console=_console()) as shown:
        task = shown.add_task(what, total=size)
        yield lambda count: shown.advance(task, count)
