"""Prints a command's messages and errors. They go to standard error, so that the command's result can be piped.

Errors are red on a terminal, unless NO_COLOR is set. Other messages do not wait for the import of the library rich.
"""

from collections.abc import Callable, Iterator, Sized
from contextlib import contextmanager
from typing import TYPE_CHECKING, NoReturn

import click

from swoosh import text as text_file

if TYPE_CHECKING:
    from rich.console import Console
    from rich.text import Text


def _create_stderr_console() -> Console:
    from rich.console import Console

    return Console(stderr=True, highlight=False, soft_wrap=True)


def to_plain_text(text: str) -> Text:
    """Convert untrusted text for display, without interpreting markup, and without control characters for the
    terminal.
    """
    from rich.text import Text

    return Text(text_file.replace_unprintable(text))


def print_message(text: str) -> None:
    """Print a message for the user."""
    click.echo(text_file.replace_unprintable(text).expandtabs(), err=True)


class CommandFailed(click.exceptions.Exit):
    """Ends a command whose ``error`` has been printed."""

    def __init__(self, error: str, code: int) -> None:
        super().__init__(code)
        self.error = error


def exit_with_error(text: str, code: int = 1) -> NoReturn:
    """Print an error and exit."""
    _create_stderr_console().print(to_plain_text(f"swoosh: {text}"), style="red")
    raise CommandFailed(text, code)


def exit_if_nothing_to_check(found: Sized, what: str, code: int = 1) -> None:
    """End the command with the error message ``what`` if the collection ``found`` is empty, since checking no items
    would prove nothing.
    """
    if not found:
        exit_with_error(f"nothing was checked: {what}", code)


@contextmanager
def show_transfer_progress(what: str, size: int | None) -> Iterator[Callable[[int], None]]:
    """Show a progress bar for a long transfer of ``size`` bytes on a terminal.

    Yield a function that advances the bar by a given number of bytes.
    """
    from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TransferSpeedColumn

    columns = (TextColumn("{task.description}"), BarColumn(), DownloadColumn(), TransferSpeedColumn())
    with Progress(*columns, console=_create_stderr_console()) as shown:
        task = shown.add_task(what, total=size)
        yield lambda count: shown.advance(task, count)
