"""``swoosh diff`` shows what changed in a project between two places in the log, ``swoosh bisect`` where two copies
begin to differ."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import click

from cluster.cli.connection import Connection, address, connected, token_option
from cluster.cli.errors import run
from cluster.cli.formatting import cell
from cluster.cli.messages import need, say
from cluster.cli.output import output_option, print_json, print_table
from cluster.cli.project_options import project_option
from cluster.cli.queries import place, projects_of
from cluster.cli.verify import open_store
from cluster.integrity.first_difference import (
    CopyComparison,
    ProjectHead,
    RecordDifference,
    RecordFields,
    StateCopy,
    StoredCopy,
    compare_copies,
)
from cluster.storage.store import Store
from swoosh import limits
from swoosh.client import Client

OWN = {"consistency": "local", "max_staleness": "1000000000"}
"""Asks for what a node has by itself."""
PLACE = "A log index, or a time such as 2026-10-19T01:23:45Z."


@click.command(epilog="Example: swoosh diff --project atlas --from 4711 --to 4800")
@project_option
@click.option("--from", "since", required=True, help=f"Show the changes after this point. {PLACE}")
@click.option("--to", help="Show the changes up to this point. Default: the newest entry.")
@connected
def diff(connection: Connection, project: str, since: str, to: str | None) -> None:
    """Show what changed in a project between two points in the log, and who did it.

    The table has each field that differs, with the last transition that changed it. The JSON output has every step.
    """

    async def ask(client: Client) -> list[dict[str, Any]]:
        upto = None if to is None else await place(client, project, to)
        return [step async for step in _steps(client, project, await place(client, project, since), upto)]

    steps = connection.ask(ask, attempt=connection.timeout)
    connection.show(steps, ("FIELD", "BEFORE", "AFTER", "INDEX", "TRANSITION", "BY"), _fields(steps))


async def _steps(client: Client, project: str, since: str, to: str | None) -> AsyncIterator[dict[str, Any]]:
    following: str | None = since
    while following is not None:
        page = await client.get("/changes", **{"project": project, "from": following} | ({"to": to} if to else {}))
        for step in page["changes"]:
            yield step
        following = None if page["next"] is None else str(page["next"])


def _fields(steps: Iterable[dict[str, Any]]) -> Iterator[tuple[Any, ...]]:
    """The fields that differ in the end, with their first and last values."""
    before, last = dict[str, Any](), dict[str, tuple[Any, dict[str, Any]]]()
    for step in steps:
        for change in step["changes"]:
            before.setdefault(change["path"], change["before"])
            last[change["path"]] = change["after"], step
    for path, (after, step) in sorted(last.items()):
        if before[path] != after:
            by = step["name"] or step["signer"]
            yield path, cell(before[path]), cell(after), step["index"], step["transition"], by


@click.command(epilog="Example: swoosh bisect my-cluster/node-2 http://node-1.example:8080")
@click.argument("one")
@click.argument("other")
@token_option
@output_option
def bisect(one: str, other: str, token: str | None, output: str) -> None:
    """Find the first log entry at which two copies of the data differ.

    Use it when nodes disagree about the state. Each of ONE and OTHER is the URL of a running node, the directory of a
    stopped one, a snapshot, or a backup. Records are chained by their hashes, so only a few have to be read.

    Exit 0 when there is no difference, 1 when there is one.
    """
    found = run(_compare(one, other, token))
    need(range(found.upto), "one of the two copies has no log entry yet")
    if output == "json":
        print_json(found._asdict() | {"difference": found.difference and found.difference._asdict()})
    elif found.difference is None:
        click.echo(f"no difference up to entry {found.upto}")
    else:
        _print(found.difference, one, other)
    if found.not_compared:
        say(f"Not compared, since one copy has removed all records that the other has: {', '.join(found.not_compared)}")
    if found.difference is not None:
        raise click.exceptions.Exit(1)


async def _compare(one: str, other: str, token: str | None) -> CopyComparison:
    async with AsyncExitStack() as stack:
        return await compare_copies(await _side(stack, one, token), await _side(stack, other, token))


async def _side(stack: AsyncExitStack, place: str, token: str | None) -> StateCopy:
    exists = Path(place).exists()
    if "://" in place or (":" in place and not exists):
        return _NodeSide(await stack.enter_async_context(Client(address(place), token=token)))
    if not exists:
        raise click.BadParameter(f"{place} is no URL, and there is no such file or directory")
    return StoredCopy(Store(open_store(stack, Path(place))))


class _NodeSide:
    """A running node. Its own state counts, even if it is alone with it."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def read_heads(self) -> tuple[int, dict[str, ProjectHead]]:
        index: int = (await self._client.get("/projects", limit="1", **OWN))["index"]
        rows = [row async for row in projects_of(self._client, **OWN)]
        return index, {
            row["project"]: ProjectHead(row["seq"], row.get("record_hash", ""), row["state_hash"]) for row in rows
        }

    async def first_seq(self, project: str) -> int:
        empty = await self._client.get("/wal", **{"project": project, "from": str(limits.INTEGER_MAX)}, **OWN)
        return int(empty.get("first_seq", 1))  # earlier releases remove nothing

    async def record(self, project: str, seq: int) -> RecordFields | None:
        query = {"project": project, "from": str(seq), "limit": "1"}
        records: list[RecordFields] = (await self._client.get("/wal", **query, **OWN))["records"]
        return records[0] if records else None


def _print(found: RecordDifference, one: str, other: str) -> None:
    click.echo(f"first difference: entry {found.entry}, project {found.project}, record {found.seq}")
    if found.may_be_earlier:
        click.echo("it may have begun earlier: the records before this one were removed")
    left, right = ({} if record is None else record for record in found.records)
    rows = [(name, left.get(name), right.get(name)) for name in sorted({*left, *right})]
    if rows:
        print_table(("FIELD", one, other), [(name, cell(a), cell(b)) for name, a, b in rows if a != b])
    else:
        click.echo("all records are equal, and the stored states differ: see `swoosh verify`")
