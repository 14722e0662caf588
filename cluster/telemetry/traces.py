"""Reports one OpenTelemetry span per accepted transition, with its guards and evidence (Brief §10).

The node that received a proposal reports it once it has applied the transition, as part of the trace that the caller
named. So nothing about traces enters the log. A node also reports the transitions that it proposes itself.

The ids of a span come from the record's hash. If a caller retried a proposal at another node while it was in flight,
both nodes report the same span.

Spans go to the operator's own collector, like logs and metrics, so the license does not matter for them. A thread of
the library sends them. If the collector is slow or unreachable, spans are dropped, and no transition ever waits for
one.
"""

import asyncio
import threading
from collections import OrderedDict
from collections.abc import Iterable, Mapping, Sequence
from urllib.parse import urlsplit

import structlog
import urllib3.util.ssl_
from opentelemetry.context import Context
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter, SpanExportResult
from opentelemetry.sdk.trace.id_generator import IdGenerator
from opentelemetry.trace import SpanKind
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from cluster.runtime.clock import Clock
from cluster.telemetry.trace_parents import TraceParents
from swoosh import proposal
from swoosh.client import dns, tls
from swoosh.entry import Item, ProposalItem, SignedBatchItem
from swoosh.hashing import HASH_PREFIX
from swoosh.machine import Applied
from swoosh.outcome import Answer, Refused
from swoosh.wal import WalRecord, compute_record_hash

PENDING_PROPOSALS_MAX = 16_384
QUEUED_SPANS_MAX = 2_048
EXPORT_TIMEOUT_SECONDS = 2.0
"""Limits the duration of one attempt to send spans to the OpenTelemetry collector.

A stopping node waits for at most two attempts.
"""

_log = structlog.get_logger(__name__)


class TransitionTracer:
    """Creates and exports the spans of one node.

    Args:
        node: Gives the node's name.
        signer: Gives the node's principal, which signs the node's own proposals.
        exporter: Sends finished spans.
    """

    def __init__(self, node: str, signer: str, clock: Clock, exporter: SpanExporter) -> None:
        self._signer = signer
        self._clock = clock
        self._ids = _RecordHashIdGenerator()
        self._under_way: OrderedDict[tuple[str, str], tuple[Context, int]] = OrderedDict()
        self._provider = TracerProvider(
            resource=Resource.create({"service.name": "swoosh", "service.instance.id": node}),
            id_generator=self._ids,
            shutdown_on_exit=False,
        )
        self._provider.add_span_processor(
            BatchSpanProcessor(exporter, max_queue_size=QUEUED_SPANS_MAX, max_export_batch_size=QUEUED_SPANS_MAX)
        )
        self._tracer = self._provider.get_tracer("swoosh")

    def remember_trace_contexts(self, items: Iterable[Item], headers: Mapping[str, str]) -> None:
        """Remember the caller's trace context for each proposal in ``items``, so that the proposal's span can later
        join the caller's trace.

        The context comes from the request's ``headers``.
        """
        since = (_trace_context_propagator.extract(headers, Context()), self._clock.wall_us())
        for item in items:
            for each in item.proposals if isinstance(item, SignedBatchItem) else (item,):
                if isinstance(each, ProposalItem):
                    sent = proposal.parse_proposal(each.sent, each.trusted)
                    self._under_way[sent.project, sent.idem_key] = since
        while len(self._under_way) > PENDING_PROPOSALS_MAX:
            self._under_way.popitem(last=False)

    def forget_trace_if_refused(self, answer: Answer) -> None:
        """Forget the trace context of a refused proposal, because a proposal with the same idempotency key may
        later be accepted through another node.
        """
        if isinstance(answer, Refused):
            self._under_way.pop((answer.project, answer.idem_key), None)

    def on_applied(self, applied: Applied, parents: TraceParents) -> None:
        """Export a span for each transition of an applied log entry whose proposal this node has received or made
        itself. If the caller has named no trace, ``parents`` learns that of the span.
        """
        for record, data in applied.records:
            found = self._under_way.pop((record.project, record.idem_key), None)
            if found is not None:
                header = self._export_span(record, data, SpanKind.SERVER, *found)
            elif record.signer == self._signer:
                header = self._export_span(record, data, SpanKind.INTERNAL, Context(), record.timestamp)
            else:
                continue
            parents.remember_record(record.project, record.seq, header)

    def close(self) -> None:
        """Export the spans that are still queued, and shut down."""
        # The library would wait for half a minute, and its own timeout does not cover a DNS lookup.
        closing = threading.Thread(target=self._provider.shutdown, name="swoosh-traces", daemon=True)
        closing.start()
        closing.join(2 * EXPORT_TIMEOUT_SECONDS)

    def _export_span(self, record: WalRecord, data: bytes, kind: SpanKind, caller: Context, since_us: int) -> str:
        """Export the span of a record, and return the `traceparent` that names it."""
        self._ids.record_hash = compute_record_hash(data).removeprefix(HASH_PREFIX)
        now = 1_000 * self._clock.wall_us()
        span = self._tracer.start_span(
            record.transition_name, caller, kind, _build_span_attributes(record), start_time=min(1_000 * since_us, now)
        )
        for guard in record.guard_outcomes:
            span.add_event(
                f"guard {guard.name}", {"ok": guard.ok, "reasons": guard.reasons, "facts": guard.facts}, timestamp=now
            )
        span.end(now)
        ids = span.get_span_context()
        return f"00-{ids.trace_id:032x}-{ids.span_id:016x}-{ids.trace_flags:02x}"


def create_otlp_exporter(url: str) -> SpanExporter:
    """Create an exporter that sends spans by OTLP/HTTP.

    Variables such as OTEL_EXPORTER_OTLP_HEADERS add further settings.
    """
    tls.relax_contexts_of(urllib3.util.ssl_)
    return _CollectorExporter(url)


class _CollectorExporter(OTLPSpanExporter):
    """Names DNS if that is why spans are dropped. The library reports a slow lookup only as a timeout."""

    def __init__(self, url: str) -> None:
        super().__init__(url, timeout=EXPORT_TIMEOUT_SECONDS)
        self._host = urlsplit(url).hostname

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        result = super().export(spans)
        if result is SpanExportResult.FAILURE and self._host:
            try:
                asyncio.run(dns.look_up_current_addresses(self._host))
            except (OSError, UnicodeError) as error:
                _log.warning("spans dropped", reason=dns.describe_lookup_error(self._host, error))
        return result


_trace_context_propagator = TraceContextTextMapPropagator()


class _RecordHashIdGenerator(IdGenerator):
    """Derives span and trace ids from the hash of the record that is being reported."""

    record_hash = ""

    def generate_span_id(self) -> int:
        return int(self.record_hash[-16:], 16)

    def generate_trace_id(self) -> int:
        return int(self.record_hash[:32], 16)


def _build_span_attributes(record: WalRecord) -> dict[str, str | int | tuple[str, ...]]:
    return {
        "swoosh.project": record.project,
        "swoosh.region": record.region,
        "swoosh.index": record.index,
        "swoosh.seq": record.seq,
        "swoosh.signer": record.signer,
        "swoosh.on_behalf_of": record.on_behalf_of,
        "swoosh.idem_key": record.idem_key,
        "swoosh.hlc": record.hlc,
        "swoosh.window_id": record.window_id,
        "swoosh.state_pre_hash": record.state_pre_hash,
        "swoosh.state_post_hash": record.state_post_hash,
        "swoosh.evidence": record.evidence,
    }
