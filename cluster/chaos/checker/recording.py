"""Collects the callers' history and the nodes' records for the consistency checker, and stores both on disk.

This module only records, and checks nothing (see history.py). So a failed chaos run can be checked again from its
files.
"""

import json
import os
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from pathlib import Path

import msgspec

from cluster.chaos.checker.agreement import NodeDump
from cluster.chaos.checker.history import HistoryEvent
from cluster.cli.common.member_transport import direct_to_node
from swoosh.client.tokens import (
    AuthorisedTransport,
    ReadCredential,
)
from swoosh.client.transport import HttpTransport

RECORDS_PER_PAGE = 1_000


class _RecordsRemovedError(Exception):
    """Signals that a node has removed a project's records before the sequence number ``first_seq``."""

    def __init__(self, first_seq: int) -> None:
        self.first_seq = first_seq


class HistoryJournal:
    """Collects the history of a run. With a ``path``, it also writes each event to that file as a line of JSON."""

    def __init__(self, path: Path | None = None) -> None:
        self.events: list[HistoryEvent] = []
        self._file = path.open("ab") if path else None

    def record_event(self, event: HistoryEvent) -> None:
        """Record a request and its response. A request without a response is recorded too, with an unknown outcome."""
        self.events.append(event)
        if self._file:
            self._file.write(msgspec.json.encode(event) + b"\n")

    def close(self) -> None:
        if self._file:
            self._file.close()


def read_history(path: Path) -> list[HistoryEvent]:
    """Read the history events that a ``HistoryJournal`` has written to the file ``path``."""
    with path.open("rb") as file:
        return [msgspec.json.decode(line, type=HistoryEvent) for line in file]


def write_node_dumps(dumps: Mapping[str, NodeDump], directory: Path) -> None:
    """Write each node's records to disk, with one file per project. Identical files are hard links to one copy."""
    directory.mkdir()
    written: dict[bytes, Path] = {}
    for node, dump in dumps.items():
        (directory / node).mkdir()
        for project, lines in dump.items():
            file = directory / node / project
            if lines in written:
                os.link(written[lines], file)
            else:
                file.write_bytes(lines)
                written[lines] = file


def read_node_dumps(directory: Path) -> dict[str, NodeDump]:
    """Read each node's records from ``directory``, where ``write_node_dumps`` has written them."""
    return {
        node.name: {project.name: project.read_bytes() for project in sorted(node.iterdir())}
        for node in sorted(directory.iterdir())
    }


def drop_records_after(dump: NodeDump, index: int) -> NodeDump:
    """Return the records that the node had when it had applied the log entry ``index``."""
    return {
        project: b"".join(line for line in records.splitlines(keepends=True) if json.loads(line)["index"] <= index)
        for project, records in dump.items()
    }


async def fetch_node_records(
    endpoint: str, index: int, only: Sequence[str] | None = None, token: ReadCredential = None, node: str | None = None
) -> dict[str, bytes]:
    """Fetch the write-ahead log (WAL) records of every project from the node at ``endpoint``, once the node has applied
    the log entry ``index``. If ``only`` is given, fetch only the projects that it names. ``node`` names
    the node, if the endpoint may lead to any.

    If a project's old records were removed, its result begins with the oldest remaining record.
    """
    transport = AuthorisedTransport(direct_to_node(HttpTransport(), node), token)

    async def get(path: str) -> bytes:
        headers = {"Accept": "application/x-ndjson, application/json"}
        reply = await transport.request("GET", endpoint + path, headers=headers, body=None, timeout=30)
        if reply.status == HTTPStatus.GONE:
            raise _RecordsRemovedError(json.loads(reply.body)["first_seq"])
        if reply.status != HTTPStatus.OK:
            raise ValueError(f"{endpoint}{path}: HTTP {reply.status}: {reply.body[:300]!r}")
        return reply.body

    async def records_of(project: str) -> bytes:
        pages = list[bytes]()
        start = 1
        while True:
            try:
                page = await get(f"/wal?project={project}&from={start}&limit={RECORDS_PER_PAGE}&consistency=local")
            except _RecordsRemovedError as removed:  # the checker takes a chain that begins late, but none with a hole
                pages = []
                start = removed.first_seq
                continue
            if not page:
                return b"".join(pages)
            pages.append(page)
            start += page.count(b"\n")

    try:
        projects = list[str]()
        after: str | None = ""
        while after is not None:
            listed = json.loads(await get(f"/projects?limit=200&consistency=local&min_index={index}&after={after}"))
            projects += [row["project"] for row in listed["projects"]]
            after = listed["next"]
        return {project: await records_of(project) for project in projects if only is None or project in only}
    finally:
        await transport.close()
