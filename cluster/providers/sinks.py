"""Implements sinks, which are the targets of outboxes: a file of JSON lines, or a URL that takes one record per
request.

For each record, a sink reports whether it was delivered. If it was not, the sink says whether the cause is the record,
the license or the sink itself. A sink never retries and never sleeps, and leaves both to the outbox.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import ClassVar
from urllib.parse import quote

from msgspec import field

from cluster.network.outbound import OutboundBlocked, OutboundCall, OutboundGateway, Reply, UnreachableError
from cluster.providers.outbox import (
    DeliveryResult,
    Outbox,
    OutgoingRecord,
    RecordSource,
    UndeliveredReason,
    UndeliveredRecord,
    get_project_for_license_check,
)
from cluster.providers.system import OutsideSystemSettings, ProviderContext, is_http_url
from cluster.providers.templates import RecordTemplate
from cluster.runtime.section import NamedFile, NonNegativeInt, SealedFile
from cluster.storage.append_file import LineAppender
from cluster.telemetry.trace_parents import TRACE_PARENT_HEADER, TraceParents

REQUESTS_IN_FLIGHT_MAX = 8
"""An HTTP sink gets at most this many requests at a time.

Each request is for a different project, since a project's records are sent one after the other.
"""
TIMEOUT_SECONDS = 10.0
RESPONSE_EXCERPT_CHARS = 200
SINK_ERROR_STATUSES = frozenset(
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
"""These HTTP statuses indicate a problem with the sink's address or the access to it, and not with the record that
was sent.
"""


class JsonLinesSink:
    """Delivers an outbox's records by appending one JSON object per line to a file on the leader."""

    def __init__(self, location: str, lines: LineAppender, template: RecordTemplate) -> None:
        self.location = location
        self._lines = lines
        self._template = template

    async def deliver_records(self, records: Sequence[OutgoingRecord]) -> DeliveryResult:
        """Append the records to the file with one sync. Either all of them count as delivered, or none does."""
        rendered = [self._template.render_record(record.document, record.delivery) + b"\n" for record in records]
        try:
            await self._lines.append(b"".join(rendered))
        except OSError as error:
            return DeliveryResult(problem=f"{self.location}: {error}")
        return DeliveryResult(delivered=list(records))


def _is_duplicate_response(record: OutgoingRecord, reply: Reply) -> bool:
    """Return whether a sink's 409 ``reply`` means that the sink already has ``record``, as opposed to some other
    conflict.
    """
    body = reply.body.strip().lower()
    return not body or any(word in body for word in (record.id.lower().encode(), b"already", b"duplicate", b"exists"))


class HttpSink:
    """Delivers an outbox's records with one HTTP request per record.

    ``{project}`` and ``{id}`` in the URL are replaced by the record's values.
    """

    def __init__(
        self,
        system: str,
        outside: OutboundGateway,
        template: RecordTemplate,
        *,
        url: str,
        method: str,
        headers: Mapping[str, str],
        traces: TraceParents | None,
    ) -> None:
        self.location = url
        self._traces = traces
        self._system = system
        self._outside = outside
        self._template = template
        self._method = method
        self._headers = {"Content-Type": "application/json", **headers}
        # If each project has its own URL, a 404 may mean that the sink has deleted only that project.
        self._sink_error_statuses = SINK_ERROR_STATUSES - ({HTTPStatus.NOT_FOUND} if "{project}" in url else set())

    async def deliver_records(self, records: Sequence[OutgoingRecord]) -> DeliveryResult:
        """Send ``records`` to the sink.

        Several projects are sent concurrently, and the records of each project are sent one after the other.
        """
        groups: dict[str, list[OutgoingRecord]] = {}
        for record in records:
            groups.setdefault(record.project, []).append(record)
        result = DeliveryResult()
        waiting = list(groups.values())
        await asyncio.gather(
            *(
                self._send_record_groups(waiting[lane::REQUESTS_IN_FLIGHT_MAX], result)
                for lane in range(REQUESTS_IN_FLIGHT_MAX)
            )
        )
        return result

    async def _send_record_groups(self, groups: Sequence[Sequence[OutgoingRecord]], result: DeliveryResult) -> None:
        for group in groups:
            for record in group:
                if result.problem is not None:
                    return
                await self._send_record(record, result)
                if record.project in result.undelivered:
                    break

    async def _send_record(self, record: OutgoingRecord, result: DeliveryResult) -> None:
        try:
            reply = await self._outside.send_request(self._build_request(record))
        except OutboundBlocked as error:
            result.undelivered[record.project] = UndeliveredRecord(record.seq, UndeliveredReason.BLOCKED, str(error))
            return
        except UnreachableError as error:
            result.problem = str(error)
            return
        status = reply.status
        summary = f"{status} {reply.body[:RESPONSE_EXCERPT_CHARS].decode(errors='replace')}".strip()
        if 200 <= status < 300 or (status == HTTPStatus.CONFLICT and _is_duplicate_response(record, reply)):
            result.delivered.append(record)
        elif 400 <= status < 500 and status not in self._sink_error_statuses:
            result.undelivered[record.project] = UndeliveredRecord(record.seq, UndeliveredReason.REFUSED, summary)
        else:
            result.problem = f"{self.location} answered {summary}"

    def _build_request(self, record: OutgoingRecord) -> OutboundCall:
        headers = {**self._headers, "Idempotency-Key": record.id}
        if self._traces and (parent := self._traces.find_header(record.project, record.seq)):
            headers[TRACE_PARENT_HEADER] = parent
        return OutboundCall(
            system=self._system,
            method=self._method,
            url=self.location.replace("{project}", quote(record.project)).replace("{id}", quote(record.id)),
            body=self._template.render_record(record.document, record.delivery),
            headers=headers,
            project=get_project_for_license_check(record.project),
            timeout=TIMEOUT_SECONDS,
        )


class SinkSettings(OutsideSystemSettings, frozen=True):
    """Configures a sink, which is a file or URL that receives a copy of every record of one kind."""

    path: NamedFile = ""
    """File that records are appended to, one JSON object per line."""
    path_mib: NonNegativeInt = 1_024
    """Size in MiB at which the file is renamed to `PATH.1`, which replaces the previous one; 0 means never."""
    url: str = ""
    """URL that each record is sent to; `{project}` and `{id}` in it are filled in."""
    method: str = "POST"
    """HTTP method for `url`: `POST` or `PUT`."""
    token: SealedFile = ""
    """Sealed file with the bearer token for `url`."""
    fields: dict[str, str] = field(default_factory=dict)
    """Maps each field to send to the record's field that fills it; by default, the whole record is sent."""

    record_source: ClassVar[type[RecordSource]]

    def faults(self) -> Iterator[str]:
        name = self.record_source.name
        if self.path and self.url:
            yield f"{name}: set either path or url, not both"
        if self.url and not is_http_url(self.url):
            yield f"{name}.url: expected http(s)://host/path, without a password"
        if self.method not in ("POST", "PUT"):
            yield f"{name}.method: expected POST or PUT, got {self.method[:20]!r}"
        try:
            RecordTemplate(self.fields, self.record_source.field_names)
        except ValueError as error:
            yield f"{name}.fields: {error}"

    def create_providers(self, host: ProviderContext) -> Iterator[Outbox]:
        records = self.record_source(host.store, host.redact)
        template = RecordTemplate(self.fields, self.record_source.field_names)
        if self.path:
            lines = host.lines(Path(self.path), self.path_mib << 20)
            yield Outbox(records, JsonLinesSink(self.path, lines, template), host.store)
        elif self.url:
            headers = {"Authorization": f"Bearer {self.token}"} if self.token else {}
            http = HttpSink(
                records.name,
                host.outside,
                template,
                url=self.url,
                method=self.method,
                headers=headers,
                traces=host.traces,
            )
            yield Outbox(records, http, host.store)
