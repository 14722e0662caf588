"""Implements ``swoosh diff``, which shows a project's changes between two points in the log, and ``swoosh bisect``,
which finds the log entry at which two copies of a cluster's data begin to differ.
"""

from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any

import click

from cluster.cli.common.connection import (
    CommandConnection,
    add_connection_options,
    add_credential_options,
    parse_endpoint,
)
from cluster.cli.common.errors import run_async_command
from cluster.cli.common.formatting import format_table_cell
from cluster.cli.common.member_transport import direct_to_node
from cluster.cli.common.messages import exit_if_nothing_to_check, print_message
from cluster.cli.common.output import output_option, print_json, print_table
from cluster.cli.common.project_options import project_option
from cluster.cli.common.queries import iter_project_rows, resolve_log_position
from cluster.cli.projects.verify import open_store_at
from cluster.integrity.first_difference import (
    CopyComparison,
    ProjectHead,
    RecordDifference,
    RecordFields,
    StateCopyReader,
    StoredStateReader,
    compare_state_copies,
)
from cluster.runtime.paths import exists
from cluster.storage.store import Store
from swoosh import limits
from swoosh.client import Client
from swoosh.client.tokens import (
    ReadCredential,
)
from swoosh.client.transport import HttpTransport

LOCAL_READ_QUERY = {"consistency": "local", "max_staleness": "1000000000"}
"""These query parameters request a node's local state, however stale it is."""
LOG_POSITION_HELP = "A log index, a time such as 2026-10-19T01:23:45Z, or an age such as 8h."


@click.command(epilog="Example: swoosh diff --project atlas --from 4711 --to 4800")
@project_option
@click.option("--from", "since", required=True, help=f"Show the changes after this point. {LOG_POSITION_HELP}")
@click.option("--to", help="Show the changes up to this point. Default: the newest entry.")
@add_connection_options
def diff(connection: CommandConnection, project: str, since: str, to: str | None) -> None:
    """Show what changed in a project between two points in the log, and who did it.

    The table has each field that differs, with the last transition that changed it. The JSON output has every step.
    """

    async def ask(client: Client) -> list[dict[str, Any]]:
        upto = None if to is None else await resolve_log_position(client, project, to)
        return [
            step
            async for step in _fetch_changes(client, project, await resolve_log_position(client, project, since), upto)
        ]

    steps = connection.run_with_client(ask, attempt=connection.timeout)
    connection.show(steps, ("FIELD", "BEFORE", "AFTER", "INDEX", "TRANSITION", "BY"), _iter_changed_fields(steps))


async def _fetch_changes(client: Client, project: str, since: str, to: str | None) -> AsyncIterator[dict[str, Any]]:
    following: str | None = since
    while following is not None:
        page = await client.get("/changes", **{"project": project, "from": following} | ({"to": to} if to else {}))
        for step in page["changes"]:
            yield step
        following = None if page["next"] is None else str(page["next"])


def _iter_changed_fields(steps: Iterable[dict[str, Any]]) -> Iterator[tuple[Any, ...]]:
    """Yield a table row for each state field that ``steps`` have changed overall.

    The row has the value before the first step, the value after the last step, and the last transition that changed the
    field.
    """
    before = dict[str, Any]()
    last = dict[str, tuple[Any, dict[str, Any]]]()
    for step in steps:
        for change in step["changes"]:
            before.setdefault(change["path"], change["before"])
            last[change["path"]] = change["after"], step
    for path, (after, step) in sorted(last.items()):
        if before[path] != after:
            by = step["name"] or step["signer"]
            yield path, format_table_cell(before[path]), format_table_cell(after), step["index"], step["transition"], by


@click.command(epilog="Example: swoosh bisect my-cluster/node-2 http://node-1.example:8080")
@click.argument("one")
@click.argument("other")
@partial(add_credential_options, known=False)
@output_option
def bisect(one: str, other: str, token: ReadCredential, output: str) -> None:
    """Find the first log entry at which two copies of the data differ.

    Use it when nodes disagree about the state. ONE and OTHER can each be the URL of a running node, the directory of a
    stopped node, a snapshot, or a backup. Records are chained by their hashes, so only a few have to be read. For a
    node behind a load balancer, write URL#NODE.

    Exit 0 when there is no difference, 1 when there is one.
    """
    found = run_async_command(_open_and_compare_copies(one, other, token))
    exit_if_nothing_to_check(range(found.upto), "one of the two copies has no log entry yet")
    if output == "json":
        print_json(found._asdict() | {"difference": found.difference and found.difference._asdict()})
    elif found.difference is None:
        click.echo(f"no difference up to entry {found.upto}")
    else:
        _print_difference(found.difference, one, other)
    if found.not_compared:
        print_message(
            f"Not compared, since one copy has removed all records that the other has: {', '.join(found.not_compared)}"
        )
    if found.difference is not None:
        raise click.exceptions.Exit(1)


async def _open_and_compare_copies(one: str, other: str, token: ReadCredential) -> CopyComparison:
    async with AsyncExitStack() as stack:
        return await compare_state_copies(
            await _open_state_copy(stack, one, token), await _open_state_copy(stack, other, token)
        )


async def _open_state_copy(stack: AsyncExitStack, place: str, token: ReadCredential) -> StateCopyReader:
    is_there = exists(Path(place))
    if "://" in place or (":" in place and not is_there):
        url, _, node = place.partition("#")
        client = Client(parse_endpoint(url), token=token, transport=direct_to_node(HttpTransport(), node or None))
        return _RunningNodeStateReader(await stack.enter_async_context(client))
    if not is_there:
        raise click.BadParameter(f"{place} is not a URL, and there is no such file or directory")
    return StoredStateReader(Store(open_store_at(stack, Path(place))))


class _RunningNodeStateReader:
    """Reads a running node's own copy of the state, even if no other node agrees with it."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def read_project_heads(self) -> tuple[int, dict[str, ProjectHead]]:
        index: int = (await self._client.get("/projects", limit="1", **LOCAL_READ_QUERY))["index"]
        rows = [row async for row in iter_project_rows(self._client, **LOCAL_READ_QUERY)]
        return index, {row["project"]: ProjectHead(row["seq"], row["record_hash"], row["state_hash"]) for row in rows}

    async def read_first_seq(self, project: str) -> int:
        empty = await self._client.get(
            "/wal", **{"project": project, "from": str(limits.INTEGER_MAX)}, **LOCAL_READ_QUERY
        )
        return int(empty["first_seq"])

    async def read_record_fields(self, project: str, seq: int) -> RecordFields | None:
        query = {"project": project, "from": str(seq), "limit": "1"}
        records: list[RecordFields] = (await self._client.get("/wal", **query, **LOCAL_READ_QUERY))["records"]
        return records[0] if records else None


def _print_difference(found: RecordDifference, one: str, other: str) -> None:
    click.echo(f"first difference: entry {found.entry}, project {found.project}, record {found.seq}")
    if found.may_be_earlier:
        click.echo("it may have begun earlier: the records before this one were removed")
    left, right = ({} if record is None else record for record in found.records)
    rows = [(name, left.get(name), right.get(name)) for name in sorted({*left, *right})]
    if rows:
        print_table(
            ("FIELD", one, other), [(name, format_table_cell(a), format_table_cell(b)) for name, a, b in rows if a != b]
        )
    else:
        click.echo("all records are equal, and the stored states differ: see `swoosh verify`")
