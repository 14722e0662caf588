"""Sinks: the targets of outboxes. A file of JSON lines, or a URL that takes one record per request.

For each record, a sink reports whether it was delivered. If it was not, the sink says whether the cause is the record,
the license or the sink itself. It never retries and never sleeps; the outbox does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import ClassVar
from urllib.parse import quote

from msgspec import field

from cluster.network.outbound import Blocked, Call, Outside, Reply, Unreachable
from cluster.providers.outbox import DeliveryResult, Held, HoldReason, Outbox, Outgoing, Records, on_behalf_of
from cluster.providers.system import Host, System, is_http_url
from cluster.providers.templates import Template
from cluster.runtime.section import NamedFile, NotNegative, SealedFile
from cluster.storage.append_file import Lines

IN_FLIGHT = 8
"""The number of requests at a time. Each is for another project, since a project's records are sent one after the
other."""
TIMEOUT_SECONDS = 10.0
ANSWER_CHARS = 200
OF_THE_SINK = frozenset(
    {
        HTTPStatus.UNAUTHORIZED,
        HTTPStatus.FORBIDDEN,
        HTTPStatus.NOT_FOUND,
        HTTPStatus.METHOD_NOT_ALLOWED,
        HTTPStatus.PROXY_AUTHENTICATION_REQUIRED,
        HTTPStatus.REQUEST_TIMEOUT,
        HTTPStatus.TOO_EARLY,
        HTTPStatus.TOO_MANY_REQUESTS,
    }
)
"""Refusals that concern the address or the access to it, not the record."""


class JsonLines:
    """One JSON object per line, in a file of the node that leads."""

    def __init__(self, where: str, lines: Lines, template: Template) -> None:
        self.where, self._lines, self._template = where, lines, template

    async def take(self, records: Sequence[Outgoing]) -> DeliveryResult:
        """As `Sink.take`. All records are written with one sync, or none is."""
        rendered = [self._template.render(record.document, record.delivery) + b"\n" for record in records]
        try:
            await self._lines.append(b"".join(rendered))
        except OSError as error:
            return DeliveryResult(trouble=f"{self.where}: {error}")
        return DeliveryResult(delivered=list(records))


def _has_it(record: Outgoing, reply: Reply) -> bool:
    """Whether a 409 is about this record, which the sink has already, and not about another conflict."""
    said = reply.body.strip().lower()
    return not said or any(word in said for word in (record.id.lower().encode(), b"already", b"duplicate", b"exists"))


class Http:
    """Sends one request per record. ``{project}`` and ``{id}`` in the URL are replaced."""

    def __init__(
        self, system: str, outside: Outside, template: Template, *, url: str, method: str, headers: Mapping[str, str]
    ) -> None:
        self.where = url
        self._system, self._outside, self._template = system, outside, template
        self._method, self._headers = method, {"Content-Type": "application/json", **headers}
        # Where each project has an address of its own, the sink may have deleted one.
        self._of_the_sink = OF_THE_SINK - ({HTTPStatus.NOT_FOUND} if "{project}" in url else set())

    async def take(self, records: Sequence[Outgoing]) -> DeliveryResult:
        """As `Sink.take`."""
        runs: dict[str, list[Outgoing]] = {}
        for record in records:
            runs.setdefault(record.project, []).append(record)
        taken, waiting = DeliveryResult(), list(runs.values())
        await asyncio.gather(*(self._send_runs(waiting[lane::IN_FLIGHT], taken) for lane in range(IN_FLIGHT)))
        return taken

    async def _send_runs(self, runs: Sequence[Sequence[Outgoing]], taken: DeliveryResult) -> None:
        for run in runs:
            for record in run:
                if taken.trouble is not None:
                    return
                await self._send(record, taken)
                if record.project in taken.held:
                    break

    async def _send(self, record: Outgoing, taken: DeliveryResult) -> None:
        try:
            reply = await self._outside.request(self._call(record))
        except Blocked as error:
            taken.held[record.project] = Held(record.seq, HoldReason.BLOCKED, str(error))
            return
        except Unreachable as error:
            taken.trouble = str(error)
            return
        status = reply.status
        said = f"{status} {reply.body[:ANSWER_CHARS].decode(errors='replace')}".strip()
        if 200 <= status < 300 or (status == HTTPStatus.CONFLICT and _has_it(record, reply)):
            taken.delivered.append(record)
        elif 400 <= status < 500 and status not in self._of_the_sink:
            taken.held[record.project] = Held(record.seq, HoldReason.REFUSED, said)
        else:
            taken.trouble = f"{self.where} answered {said}"

    def _call(self, record: Outgoing) -> Call:
        return Call(
            system=self._system,
            method=self._method,
            url=self.where.replace("{project}", quote(record.project)).replace("{id}", quote(record.id)),
            body=self._template.render(record.document, record.delivery),
            headers={**self._headers, "Idempotency-Key": record.id},
            project=on_behalf_of(record.project),
            timeout=TIMEOUT_SECONDS,
        )


class Copies(System, frozen=True):
    """A system that receives a copy of every record of one kind."""

    path: NamedFile = ""
    """File that records are appended to, one JSON object per line."""
    path_mib: NotNegative = 1_024
    """Size in MiB at which the file is renamed to `PATH.1`, which replaces the previous one; 0 means never."""
    url: str = ""
    """URL that each record is sent to; `{project}` and `{id}` in it are filled in."""
    method: str = "POST"
    """HTTP method for `url`: `POST` or `PUT`."""
    token: SealedFile = ""
    """Sealed file with the bearer token for `url`."""
    fields: dict[str, str] = field(default_factory=dict)
    """Maps each field to send to the record's field that fills it; by default, the whole record is sent."""

    records: ClassVar[type[Records]]

    def faults(self) -> Iterator[str]:
        name = self.records.name
        if self.path and self.url:
            yield f"{name}: set either path or url, not both"
        if self.url and not is_http_url(self.url):
            yield f"{name}.url: expected http(s)://host/path, without a password"
        if self.method not in ("POST", "PUT"):
            yield f"{name}.method: expected POST or PUT, got {self.method[:20]!r}"
        try:
            Template(self.fields, self.records.members)
        except ValueError as error:
            yield f"{name}.fields: {error}"

    def providers(self, host: Host) -> Iterator[Outbox]:
        records, template = self.records(host.store, host.redact), Template(self.fields, self.records.members)
        if self.path:
            lines = host.lines(Path(self.path), self.path_mib << 20)
            yield Outbox(records, JsonLines(self.path, lines, template), host.store)
        elif self.url:
            headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
            http = Http(records.name, host.outside, template, url=self.url, method=self.method, headers=headers)
            yield Outbox(records, http, host.store)
