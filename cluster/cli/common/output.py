"""Prints a command's result on standard output, as a table or as JSON.

The library rich is imported only for a table that needs more than padding.
"""

import shutil
import sys
from collections.abc import Iterable, Sequence
from typing import Any

import click
import msgspec

from cluster.cli.common.messages import to_plain_text
from swoosh.text import replace_unprintable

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
    """Print a table. If the output is not a terminal, the table's width is not limited.

    The first column is never truncated, because it holds the ids that users type into other commands. If that column
    would take more than half of the terminal's width, the table is made wider, so that each row wraps over several
    lines.
    """
    texts = [[replace_unprintable("-" if cell is None else str(cell).expandtabs(1)) for cell in row] for row in rows]
    lines = _pad_cells([columns, *texts])
    if title or lines is None or (sys.stdout.isatty() and len(lines[0]) > shutil.get_terminal_size().columns):
        _print_wrapped_table(columns, texts, title)
    else:
        click.echo("\n".join([click.style(lines[0], bold=True), *lines[1:]]))


def _pad_cells(rows: Sequence[Sequence[str]]) -> list[str] | None:
    """Align the columns of ``rows``. Return None unless all rows are complete, and each cell is one line of ASCII."""
    if any(len(row) != len(rows[0]) or not all(cell.isascii() and cell.isprintable() for cell in row) for row in rows):
        return None
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths, strict=True)) for row in rows]


def _print_wrapped_table(columns: Sequence[str], rows: Iterable[Sequence[str]], title: str | None) -> None:
    from rich.cells import cell_len
    from rich.console import Console
    from rich.table import Column, Table

    table = Table(Column(columns[0], no_wrap=True), *columns[1:], title=title, box=None, pad_edge=False)
    table.title_justify = "left"
    for row in rows:
        table.add_row(*map(to_plain_text, row))
    console = Console(highlight=False)
    longest = max((cell_len(str(each)) for each in table.columns[0].cells), default=0)
    console.width = console.width * (1 + 2 * longest // console.width) if console.is_terminal else sys.maxsize
    console.print(table)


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
