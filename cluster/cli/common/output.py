"""Prints a command's result on standard output, as a table or as JSON.

The library rich is imported only to measure and wrap text that is not ASCII. Its own tables take too long for each row.
"""

import shutil
import sys
import textwrap
from collections.abc import Iterable, Sequence
from functools import cache
from itertools import chain, repeat, zip_longest
from typing import TYPE_CHECKING, Any

import click
import msgspec

from cluster.cli.common.messages import to_plain_text
from swoosh.text import replace_unprintable

if TYPE_CHECKING:
    from rich.console import Console

_COLUMN_GAP = "  "
_COLUMN_WIDTH_MIN = 4

output_option = click.option(
    "-o",
    "--output",
    type=click.Choice(["table", "json"]),
    default="table",
    show_default=True,
    help="Print a table for people, or JSON for scripts.",
)


def print_json(document: Any) -> None:
    """Print a document as JSON, which is UTF-8 in every locale."""
    click.echo(msgspec.json.format(msgspec.json.encode(document), indent=2))


def print_table(columns: Sequence[str], rows: Iterable[Sequence[Any]], *, title: str | None = None) -> None:
    """Print a table. On a terminal, long cells are wrapped. Otherwise the table's width is not limited.

    The first column is never wrapped, because it holds the ids that users type into other commands. If that column
    would take more than half of the terminal's width, the table is made wider, so that each row wraps over several
    lines.
    """
    table = [[_split_into_lines(cell) for cell in row] for row in (columns, *rows)]
    widths = [max(_measure(line) for cell in column for line in cell) for column in zip_longest(*table, fillvalue=[""])]
    if sys.stdout.isatty():
        widths = _fit_widths(widths, shutil.get_terminal_size().columns)
    heading, *body = (_format_row(row, widths) for row in table)
    above = [replace_unprintable(title)] if title else []
    click.echo("\n".join([*above, click.style(heading, bold=True), *body]))


def _split_into_lines(cell: Any) -> list[str]:
    return replace_unprintable("-" if cell is None else str(cell).expandtabs(1)).split("\n")


def _measure(line: str) -> int:
    """Return how many columns of a terminal a line takes."""
    if line.isascii():
        return len(line)
    from rich.cells import cell_len

    return cell_len(line)


def _fit_widths(widths: Sequence[int], terminal: int) -> list[int]:
    """Narrow the widest columns, apart from the first, until the table fits."""
    first, *others = widths
    room = terminal * (1 + 2 * first // terminal) - first - len(_COLUMN_GAP) * len(others)
    for position, width in enumerate(sorted(others)):
        share = room // (len(others) - position)
        if width > share:
            return [first, *(min(each, max(share, _COLUMN_WIDTH_MIN)) for each in others)]
        room -= width
    return list(widths)


def _format_row(cells: Sequence[list[str]], widths: Sequence[int]) -> str:
    columns = [
        [part for line in cell for part in _wrap(line, width)]
        for cell, width in zip(chain(cells, repeat([""])), widths, strict=False)
    ]
    return "\n".join(
        _COLUMN_GAP.join(map(_pad, line, widths, strict=True)) for line in zip_longest(*columns, fillvalue="")
    )


def _pad(line: str, width: int) -> str:
    return line + " " * (width - _measure(line))


def _wrap(line: str, width: int) -> list[str]:
    if _measure(line) <= width:
        return [line]
    if line.isascii():
        return textwrap.wrap(line, width, break_on_hyphens=False)
    return [each.plain.rstrip() for each in to_plain_text(line).wrap(_get_console(), width, overflow="fold")]


@cache
def _get_console() -> Console:
    from rich.console import Console

    return Console()


def print_result(
    output: str, document: Any, columns: Sequence[str], rows: Iterable[Sequence[Any]], last: str = ""
) -> None:
    """Print a command's result in the format ``output``.

    For "json", print ``document``. Otherwise print ``rows`` as a table, followed by the line ``last``.
    """
    if output == "json":
        print_json(document)
        return
    print_table(columns, rows)
    if last:
        click.echo(last)
