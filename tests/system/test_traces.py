"""Three real nodes report to a receiver of OTLP/HTTP: each transition once, in the trace of its caller."""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping

import pytest
from aiohttp import web
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.trace.v1.trace_pb2 import Span

from swoosh.client import Accepted, Client
from swoosh.client.transport import HttpReply, HttpTransport
from tests.helpers.common.web import served
from tests.system.conftest import Found

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
PARENT = "00f067aa0ba902b7"
BRIEF = {"brief": "x", "repository": "https://example.org/x.git", "planned_roles": ["lead"]}


class Collector:
    """The spans that arrived, each with the node that reported it."""

    def __init__(self) -> None:
        self.spans: list[tuple[str, Span]] = []
        self.url = ""
        self.answers = asyncio.Event()
        self.answers.set()

    async def take(self, request: web.Request) -> web.Response:
        await self.answers.wait()
        for resource in ExportTraceServiceRequest.FromString(await request.read()).resource_spans:
            attributes = {each.key: each.value.string_value for each in resource.resource.attributes}
            for scope in resource.scope_spans:
                self.spans += [(attributes["service.instance.id"], span) for span in scope.spans]
        return web.Response(content_type="application/x-protobuf")


@pytest.fixture
async def collector() -> AsyncIterator[Collector]:
    made = Collector()
    app = web.Application()
    app.router.add_post("/v1/traces", made.take)
    async with served(app) as url:
        made.url = f"{url}/v1/traces"
        yield made
        made.answers.set()


def text(span: Span, name: str) -> str:
    """An attribute of a span."""
    return str(next(each.value.string_value for each in span.attributes if each.key == name))


class Traced(HttpTransport):
    """Sends the trace of its caller, as instrumented HTTP clients do."""

    async def request(
        self, method: str, url: str, *, headers: Mapping[str, str], body: bytes | None, timeout: float
    ) -> HttpReply:
        headers = {**headers, "traceparent": f"00-{TRACE}-{PARENT}-01"}
        return await super().request(method, url, headers=headers, body=body, timeout=timeout)


async def test_a_transition_through_any_node_is_one_span_of_its_callers_trace(
    found: Found, collector: Collector
) -> None:
    cluster = found("--windows", "always_open")
    cluster.start(environment={"SWOOSH_TRACES_URL": collector.url})
    leader = await cluster.wait_until_ready()
    records = {}
    for node, url in cluster.nodes.items():
        async with Client([url], key=cluster.load_key("proposer"), transport=Traced()) as client:
            accepted = await client.propose("PROJECT_CREATED", inputs=BRIEF, project=f"through-{node}")
            assert isinstance(accepted, Accepted), accepted
            records[node] = accepted.state_post_hash
    for node in cluster.nodes:
        assert await asyncio.to_thread(cluster.stop, node) == 0, "a node that stops sends what still waits"
    reported = [(node, span) for node, span in collector.spans if span.name == "PROJECT_CREATED"]
    assert {node: text(span, "swoosh.state_post_hash") for node, span in reported} == records and len(reported) == 3
    assert leader in records, "the leader and its followers"
    assert {(span.trace_id.hex(), span.parent_span_id.hex()) for _, span in reported} == {(TRACE, PARENT)}
    assert all(event.name.startswith("guard ") for _, span in reported for event in span.events)
    own = [span.span_id for _, span in collector.spans if not span.parent_span_id]
    assert own and len(own) == len(set(own)), "what the nodes propose themselves is reported once, too"


@pytest.mark.extended
async def test_a_collector_that_hangs_delays_nothing(found: Found, collector: Collector) -> None:
    """Not even the end of the node."""
    cluster = found("--windows", "always_open", nodes=1)
    collector.answers.clear()
    cluster.start(environment={"SWOOSH_TRACES_URL": collector.url})
    await cluster.wait_until_ready()
    async with cluster.open_client("proposer") as client:
        assert isinstance(await client.propose("PROJECT_CREATED", inputs=BRIEF, project="apollo"), Accepted)
    [node] = cluster.nodes
    assert await asyncio.to_thread(cluster.stop, node) == 0
    assert collector.spans == []


async def test_the_sink_and_the_log_get_the_trace_through_any_node_without_a_collector(found):
    parents = {}

    async def take(request):
        record = await request.json()
        parents[record["project"], record["transition"]] = request.headers.get("traceparent")
        return web.Response()

    async def has_all():
        return all((node, "BOOT_LICENSE_GRANTED") in parents for node in cluster.nodes)

    sink = web.Application()
    sink.router.add_post("/records", take)
    cluster = found("--windows", "always_open")
    async with served(sink) as sink_url:
        cluster.start(environment={"SWOOSH_BUBBLE_URL": f"{sink_url}/records"})
        await cluster.wait_until_ready()
        for node, url in cluster.nodes.items():
            async with Client([url], key=cluster.load_key("proposer"), transport=Traced()) as client:
                assert isinstance(await client.propose("PROJECT_CREATED", inputs=BRIEF, project=node), Accepted)
        await cluster.wait_for("the records", has_all)
    traced = {step: header for step, header in parents.items() if header}
    assert traced == {(node, "PROJECT_CREATED"): f"00-{TRACE}-{PARENT}-01" for node in cluster.nodes}
    for node in cluster.nodes:
        lines = [json.loads(each) for each in cluster.get_log_path(node).read_text().splitlines() if TRACE in each]
        assert (node, "PROJECT_CREATED", TRACE) in {
            (each["project"], each["transition"], each["trace_id"]) for each in lines
        }
