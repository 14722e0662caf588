"""Prints a command's result on standard output, as a table or as JSON.

The library rich is imported only when a table is printed.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from typing import Any

import click
import msgspec

from cluster.cli.messages import to_plain_text

output_option = click.option(
    "-o",
    "--output",
    type=click.Choice(["table", "json"]),
    default="table",
    show_default=True,
    help="Print a table for people, or JSON for scripts.",
)


def print_json(document: Any) -> None:
    """Print a document as JSON."""
    click.echo(msgspec.json.format(msgspec.json.encode(document), indent=2).decode())


def print_table(columns: Sequence[str], rows: Iterable[Sequence[Any]], *, title: str | None = None) -> None:
    """Print a table. If the output is not a terminal, the table's width is not limited.

    The first column is never truncated, because it holds the ids that users type into other commands. If that column
    would take more than half of the terminal's width, the table is made wider, so that each row wraps over several
    lines.
    """
    from rich.cells import cell_len
    from rich.console import Console
    from rich.table import Column, Table

    table = Table(Column(columns[0], no_wrap=True), *columns[1:], title=title, box=None, pad_edge=False)
    table.title_justify = "left"
    for row in rows:
        table.add_row(*(to_plain_text("-" if cell is None else str(cell).expandtabs(1)) for cell in row))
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
