"""Accepted transitions become spans of the caller's trace, whichever way their request takes."""

import pytest
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from cluster.telemetry.traces import TransitionTracer
from swoosh.entry import ProposalItem
from swoosh.hashing import HASH_PREFIX
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode
from tests.http.conftest import Caller, Serve
from tests.http.raw_requests import ORDINARY, Line, request

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
PARENT = "00f067aa0ba902b7"
CALLER = {"traceparent": f"00-{TRACE}-{PARENT}-01", "tracestate": "vendor=1"}


class Spans:
    """What a node reported."""

    def __init__(self, node: UnreplicatedNode) -> None:
        self.memory = InMemorySpanExporter()
        self.traces = TransitionTracer("n1", KEYS["node"].principal, node.clock, self.memory)

    def sent(self) -> tuple[ReadableSpan, ...]:
        self.traces.close()
        return self.memory.get_finished_spans()


@pytest.fixture
def spans(node: UnreplicatedNode) -> Spans:
    return Spans(node)


@pytest.fixture
async def traced(node: UnreplicatedNode, serve: Serve, spans: Spans) -> Caller:
    return await serve(node, traces=spans.traces)


async def test_a_span_has_the_guards_and_evidence_and_belongs_to_the_callers_trace(
    node: UnreplicatedNode, traced: Caller, spans: Spans
) -> None:
    body = node.created("apollo", evidence=["ucxl://any:any@apollo:any/brief"])
    accepted = (await traced.post("/transition", body, headers=CALLER)).body
    again = await traced.post("/transition", body, headers=CALLER)
    assert again.body["duplicate"], "a repeat is no second transition"
    [span] = spans.sent()
    assert span.name == "PROJECT_CREATED" and span.context is not None and span.parent is not None
    assert (f"{span.context.trace_id:032x}", f"{span.parent.span_id:016x}") == (TRACE, PARENT)
    assert f"{span.context.span_id:016x}" == accepted["record_hash"].removeprefix(HASH_PREFIX)[-16:]
    shown = dict(span.attributes or {})
    assert shown["swoosh.project"] == "apollo" and shown["swoosh.evidence"] == tuple(body["evidence"])
    assert shown["swoosh.state_post_hash"] == accepted["state_post_hash"]
    judged = {event.name: dict(event.attributes or {}) for event in span.events}
    assert judged.keys() == {f"guard {guard['name']}" for guard in accepted["guard_outcomes"]} and judged
    assert all(guard["ok"] for guard in judged.values())
    assert span.start_time and span.end_time and span.start_time <= span.end_time


async def test_each_transition_is_reported_once(
    node: UnreplicatedNode, traced: Caller, spans: Spans, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Alone, in a batch, through the fast path, and by the node itself."""
    await traced.post("/transitions", [node.created("a"), node.created("b")], headers=CALLER)
    await traced.post("/transition?dry_run=true", node.created("c"), headers=CALLER)
    async with Line(traced, monkeypatch) as line:
        answer, _ = await line.ask(request(node.created("d")))
        assert answer["status"] == "HTTP/1.1 200 OK" and line.fast == 1
        with_a_trace = ORDINARY + f"Traceparent: {CALLER['traceparent']}\r\n".encode()
        await line.ask(request(node.created("e"), with_a_trace))
        assert line.fast == 2
    node.does("f", "PROJECT_CREATED", {"brief": "a brief"}, "node")
    found = {dict(span.attributes or {})["swoosh.project"]: span for span in spans.sent()}
    assert found.keys() == {"a", "b", "d", "e", "f"} and len(spans.sent()) == 5
    joined = {name for name, span in found.items() if span.context and f"{span.context.trace_id:032x}" == TRACE}
    assert joined == {"a", "b", "e"}
    assert found["d"].parent is None and found["f"].parent is None


async def test_a_refused_proposal_that_another_node_gets_accepted_is_that_nodes_to_report(
    node: UnreplicatedNode, traced: Caller, spans: Spans
) -> None:
    moved = node.created("apollo")
    refused = await traced.post("/transition", node.signed({**moved, "current_state_hash": "sha256-" + "0" * 64}))
    assert refused.body["code"] == "STALE_STATE"
    item = node.admission.admit_or_refuse_proposal(moved)
    assert isinstance(item, ProposalItem)
    await node.submit([item], 0.0)
    assert spans.sent() == ()
