"""The data of a run for the checker: the history and the records of the nodes, both also on disk.

Nothing is judged here (see history.py), so a bad run can be judged again.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from pathlib import Path

import msgspec

from cluster.chaos.checker.agreement import Dump
from cluster.chaos.checker.history import Event
from swoosh.client.transport import HttpTransport

PAGE = 1_000


class _Removed(Exception):
    """The records before ``first_seq`` were removed."""

    def __init__(self, first_seq: int) -> None:
        self.first_seq = first_seq


class Journal:
    """The history so far. With a ``path`` it is also on disk, as one JSON line for each event."""

    def __init__(self, path: Path | None = None) -> None:
        self.events: list[Event] = []
        self._file = path.open("ab") if path else None

    def add(self, event: Event) -> None:
        """Note what was asked and how it was answered. What was never answered is unknown, and noted as well."""
        self.events.append(event)
        if self._file:
            self._file.write(msgspec.json.encode(event) + b"\n")

    def close(self) -> None:
        if self._file:
            self._file.close()


def history(path: Path) -> list[Event]:
    """What a journal has written."""
    with path.open("rb") as file:
        return [msgspec.json.decode(line, type=Event) for line in file]


def keep(dumps: Mapping[str, Dump], directory: Path) -> None:
    """Write what each node holds: a file for each project. Nodes that hold the same share it."""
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


def kept(directory: Path) -> dict[str, Dump]:
    """What `keep` has written."""
    return {
        node.name: {project.name: project.read_bytes() for project in sorted(node.iterdir())}
        for node in sorted(directory.iterdir())
    }


async def exported(
    endpoint: str, index: int, only: Sequence[str] | None = None, token: str | None = None
) -> dict[str, bytes]:
    """The WAL of every project, or ``only`` of these, as one node holds it once it has applied ``index``. It
    begins after the records that were removed."""
    transport = HttpTransport(bearer=token)

    async def get(path: str) -> bytes:
        headers = {"Accept": "application/x-ndjson, application/json"}
        reply = await transport.request("GET", endpoint + path, headers=headers, body=None, timeout=30)
        if reply.status == HTTPStatus.GONE:
            raise _Removed(json.loads(reply.body)["first_seq"])
        if reply.status != HTTPStatus.OK:
            raise ValueError(f"{endpoint}{path}: HTTP {reply.status}: {reply.body[:300]!r}")
        return reply.body

    async def records_of(project: str) -> bytes:
        pages, start = list[bytes](), 1
        while True:
            try:
                page = await get(f"/wal?project={project}&from={start}&limit={PAGE}&consistency=local")
            except _Removed as removed:  # the checker takes a chain that begins late, but none with a hole
                pages, start = [], removed.first_seq
                continue
            if not page:
                return b"".join(pages)
            pages.append(page)
            start += page.count(b"\n")

    try:
        projects, after = list[str](), ""
        while after is not None:
            listed = json.loads(await get(f"/projects?limit=200&consistency=local&min_index={index}&after={after}"))
            projects += [row["project"] for row in listed["projects"]]
            after = listed["next"]
        return {project: await records_of(project) for project in projects if only is None or project in only}
    finally:
        await transport.close()
