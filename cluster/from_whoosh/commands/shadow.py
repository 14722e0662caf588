"""Implements ``swoosh shadow``, which shows how far SWOOSH agrees with the WHOOSH that it will replace."""

from pathlib import Path
from typing import TYPE_CHECKING

import click
import msgspec

from cluster.cli.common.connection import CommandConnection, add_connection_options, token_option
from cluster.cli.common.errors import exit_on_storage_error, run_async_command
from cluster.cli.common.messages import exit_if_nothing_to_check, exit_with_error, print_message
from cluster.cli.common.options import EXISTING_FILE, read_user_file
from cluster.cli.common.output import output_option, print_json, print_table
from cluster.cli.common.output_files import OutputFile, OutputKind
from cluster.from_whoosh.commands.golden import build_document_reader, open_request_sender
from swoosh.errors import Malformed

if TYPE_CHECKING:
    from cluster.from_whoosh.record import WhooshComparisonResults


"""Is the number of comparison rounds that `swoosh shadow replay` runs against WHOOSH.

The first round finds the differences, the second counts them, and the third confirms that no further differences
follow.
"""

html_option = click.option(
    "--html",
    type=OutputFile(OutputKind("report of the comparison", rb"<!doctype html>.*<title>SWOOSH compared with WHOOSH")),
    help="Write the report to this file, as an HTML page.",
)


@click.group()
def shadow() -> None:
    """Compare SWOOSH with a running WHOOSH."""


@shadow.command(epilog="Example: swoosh shadow report --html report.html")
@html_option
@add_connection_options
def report(connection: CommandConnection, html: Path | None) -> None:
    """Show where SWOOSH and WHOOSH differ.

    It also shows what was compared, and for how long there has been no difference.
    """
    from cluster.from_whoosh.record import WhooshComparisonResults

    async def read() -> WhooshComparisonResults:
        async with connection.create_client() as client:
            return msgspec.convert(await client.get("/shadow/report"), WhooshComparisonResults)

    _output_comparison_report(run_async_command(read()), html, as_json=connection.is_json_output)


@shadow.command(epilog="Example: swoosh shadow replay requests.jsonl http://whoosh:8800")
@click.argument("file", type=EXISTING_FILE)
@click.argument("url")
@click.option(
    "--task-status",
    "statuses",
    multiple=True,
    metavar="THEIRS=OURS",
    help="An entry of whoosh.task_statuses, such as pending=open.",
)
@html_option
@token_option
@output_option
def replay(file: Path, url: str, statuses: tuple[str, ...], html: Path | None, token: str | None, output: str) -> None:
    """Replay recorded requests, and compare with WHOOSH.

    It applies the requests in FILE as SWOOSH would, and compares the result with the data of the WHOOSH at URL. It
    needs no cluster. Each line of FILE is a JSON object with the text fields method, path and body. It also has the
    field at_ms if the request's time is known. The file must hold all requests since WHOOSH was empty.
    """
    from cluster.config import packaged_chart
    from cluster.from_whoosh import golden
    from cluster.from_whoosh.batches import time_event_by_wall_clock
    from cluster.from_whoosh.comparison import GRACE_PERIOD_MS, ShadowComparison
    from cluster.from_whoosh.copies import MirroredRequest, translate_request_to_event
    from cluster.from_whoosh.mirror import ROUND_INTERVAL_SECONDS
    from cluster.from_whoosh.record import WhooshComparisonResults
    from cluster.providers.whoosh_settings import WhooshSettings
    from cluster.runtime.clock import SystemClock

    whoosh = WhooshSettings(task_statuses=statuses)
    if fault := next(whoosh.faults(), None):
        raise click.BadParameter(fault, param_hint="--task-status")

    def refuse_cluster(_: str) -> None:
        exit_with_error(f"SWOOSH answers at {url}, so nothing was compared with WHOOSH; give WHOOSH's own address")

    async def compare(requests: list[golden.HttpExchange]) -> WhooshComparisonResults:
        clock = SystemClock()
        comparison = ShadowComparison(
            packaged_chart(), WhooshComparisonResults(), clock, patience_ms=0, from_nothing=True
        )
        now_ms = clock.wall_us() // 1000
        for number, each in enumerate(requests):
            at_ms = min(each.at_ms, now_ms) or now_ms - (len(requests) - number) * GRACE_PERIOD_MS
            copy = MirroredRequest(at_ms, each.method, each.path, each.body.encode())
            try:
                event = translate_request_to_event(copy, whoosh) if copy.may_change_projects else None
                comparison.enqueue_events([time_event_by_wall_clock(event, clock)] if event else [])
            except Malformed as error:
                comparison.record = comparison.record.with_untranslatable_request_added(
                    f"{each.method} {each.path}", at_ms, error.reason
                )
        async with open_request_sender(url, token, on_cluster_answer=refuse_cluster) as ask:
            read_whoosh = build_document_reader(ask, "WHOOSH", "pass a token that WHOOSH accepts with --token-file")
            while True:
                await comparison.run_comparison_round(read_whoosh, clock.wall_us() // 1000, whoosh.status_meanings)
                if comparison.read_error or comparison.has_nothing_left_to_compare:
                    break
                await clock.sleep(ROUND_INTERVAL_SECONDS)
        if comparison.read_error:
            exit_with_error(str(comparison.read_error))
        return comparison.record

    try:
        requests = golden.parse_exchanges(read_user_file(file))
    except Malformed as error:
        exit_with_error(f"{file}: {error}")
    exit_if_nothing_to_check(requests, f"{file} holds no request")
    record = run_async_command(compare(requests))
    _output_comparison_report(record, html, as_json=output == "json")
    if not record.compared_event_count:
        exit_with_error(f"nothing was compared: none of the {len(requests)} requests in {file} changed a project")


def _output_comparison_report(record: WhooshComparisonResults, html: Path | None, *, as_json: bool) -> None:
    from cluster.from_whoosh import report as pages
    from cluster.runtime.clock import SystemClock

    now_ms = SystemClock().wall_us() // 1000
    if html is not None:
        with exit_on_storage_error():
            html.write_text(pages.render_html_report(record, now_ms), encoding="utf-8")
        print_message(f"written to {html}")
    elif as_json:
        print_json(record)
    else:
        print_message(pages.format_comparison_verdict(record, now_ms))
        for columns, rows in pages.build_report_tables(record):
            print_table(columns, rows)
            click.echo()
