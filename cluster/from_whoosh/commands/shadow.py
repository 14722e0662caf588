"""``swoosh shadow``: how far SWOOSH agrees with the WHOOSH that it is to replace."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click
import msgspec

from cluster.cli.connection import Connection, connected, token_option
from cluster.cli.errors import in_one_line, run
from cluster.cli.messages import fail, need, say
from cluster.cli.options import read_text
from cluster.cli.output import output_option, print_json, print_table
from cluster.from_whoosh.commands.golden import FILE, asked, new_file, reads_of
from swoosh.errors import Malformed

if TYPE_CHECKING:
    from cluster.from_whoosh.record import Record


ROUNDS = 3
"""The first finds the differences, the second counts them, the third sees that no others follow."""

html_option = click.option(
    "--html",
    type=click.Path(dir_okay=False, writable=True, path_type=Path),
    callback=new_file,
    help="Write the report to this file, as an HTML page.",
)


@click.group()
def shadow() -> None:
    """Compare SWOOSH with a running WHOOSH."""


@shadow.command(epilog="Example: swoosh shadow report --html report.html")
@html_option
@connected
def report(connection: Connection, html: Path | None) -> None:
    """Show where SWOOSH and WHOOSH differ.

    It also shows what was compared, and for how long there has been no difference.
    """
    from cluster.from_whoosh.record import Record

    async def read() -> Record:
        async with connection.client() as client:
            return msgspec.convert(await client.get("/shadow/report"), Record)

    _show(run(read()), html, as_json=connection.as_json)


@shadow.command(epilog="Example: swoosh shadow replay requests.jsonl http://whoosh:8800")
@click.argument("file", type=FILE)
@click.argument("url")
@html_option
@token_option
@output_option
def replay(file: Path, url: str, html: Path | None, token: str | None, output: str) -> None:
    """Replay recorded requests, and compare with WHOOSH.

    It applies the requests in FILE as SWOOSH would, and compares the result with the data of the WHOOSH at URL. It
    needs no cluster. Each line is a JSON object with method, path and body as text, and at_ms if it is known. The file
    must hold all requests since WHOOSH was empty.
    """
    from cluster.config import packaged_chart
    from cluster.from_whoosh import golden
    from cluster.from_whoosh.comparison import PATIENCE_MS, Comparison
    from cluster.from_whoosh.copies import Mirrored, event_of
    from cluster.from_whoosh.record import Record
    from cluster.providers.whoosh_settings import CLOSED
    from cluster.runtime.clock import SystemClock

    async def compare(requests: list[golden.Exchange]) -> Record:
        clock = SystemClock()
        comparison, now_ms = Comparison(packaged_chart(), Record(), clock, from_nothing=True), clock.wall_us() // 1000
        for number, each in enumerate(requests):
            at_ms = each.at_ms or now_ms - (len(requests) - number) * PATIENCE_MS
            copy = Mirrored(at_ms, each.method, each.path, each.body.encode())
            try:
                event = event_of(copy, CLOSED) if copy.changes_projects else None
                comparison.take([event] if event else [])
            except Malformed as error:
                comparison.record = comparison.record.not_mapped(f"{each.method} {each.path}", at_ms, error.reason)
        async with asked(url, token) as ask:
            for number in range(ROUNDS):
                await comparison.round(reads_of(ask, "WHOOSH"), now_ms + number * PATIENCE_MS)
        return comparison.record

    try:
        requests = golden.read(read_text(file))
    except Malformed as error:
        fail(f"{file}: {error}")
    need(requests, f"{file} holds no request")
    record = run(compare(requests))
    _show(record, html, as_json=output == "json")
    if not record.total:
        fail(f"nothing was compared: none of the {len(requests)} requests in {file} changed a project")


def _show(record: Record, html: Path | None, *, as_json: bool) -> None:
    from cluster.from_whoosh import report as pages
    from cluster.runtime.clock import SystemClock

    now_ms = SystemClock().wall_us() // 1000
    if html is not None:
        with in_one_line():
            html.write_text(pages.page(record, now_ms), encoding="utf-8")
        say(f"written to {html}")
    elif as_json:
        print_json(record)
    else:
        say(pages.verdict(record, now_ms))
        for columns, rows in pages.tables(record):
            print_table(columns, rows)
            click.echo()
