"""The plugin on a test node; and the simulated WHOOSH beside a comparison, on a clock that only the test moves."""

from collections.abc import AsyncIterator, Mapping
from typing import Any
from urllib.parse import unquote

import msgspec
import pytest

from cluster.from_whoosh.batches import time_event_by_wall_clock
from cluster.from_whoosh.comparison import ShadowComparison
from cluster.from_whoosh.copies import MirroredRequest, translate_request_to_event
from cluster.from_whoosh.fields import FieldDifference
from cluster.from_whoosh.legacy import parse_whoosh_response
from cluster.from_whoosh.plugin import Plugin
from cluster.from_whoosh.record import WhooshComparisonResults
from cluster.from_whoosh.simulated import EVENT_KIND_BY_PATH, SimulatedWhoosh, WhooshFaultSettings
from cluster.from_whoosh.simulated_records import WhooshDatabase, WhooshWriteRequest
from cluster.http.members import MemberReportCollector
from cluster.network.outbound import OutboundHttpTransport
from cluster.providers.whoosh_settings import DISABLED_WHOOSH_SETTINGS, WhooshSettings
from cluster.runtime.clock import ManualClock
from cluster.security.bearer_tokens import BearerAccessConfig
from tests.helpers.node.unreplicated_node import CHART, UnreplicatedNode
from tests.http.conftest import Caller, Serve, serving

ATLAS: dict[str, Any] = {
    "project_id": "atlas",
    "project_brief": "Index the archive.",
    "repository": "https://git.example/atlas",
    "core_roles": ["lead", "builder"],
}


def issue(number: int) -> dict[str, Any]:
    """An issue of ATLAS, as Gitea sends it."""
    return {
        "number": number,
        "title": f"Index shelf {number % 7}",
        "body": f"Box {number} & all <maps> in it.",
        "html_url": f"{ATLAS['repository']}/issues/{number}",
        "labels": [{"name": "bzzz-task"}, {"name": f"Area/Shelf {number % 7}"}],
        "priority": ("low", "high")[number % 2],
    }


def replacing(url: str, roles: tuple[str, ...] = ("service", "agent", "developer"), **routes: str) -> UnreplicatedNode:
    """A node that replaces the WHOOSH at ``url``, and is licensed."""
    node = UnreplicatedNode(
        whoosh=WhooshSettings(legacy_url=url, access=BearerAccessConfig(anonymous=frozenset(roles)))
    )
    node.outbound_rules = type(node.outbound_rules)(node.clock, [url.removeprefix("http://")])
    node.outbound_rules.closed = lambda project: None
    for part, route in routes.items():
        node.does("@cluster", "FLAG_SET", {"name": f"route.{part}", "value": route}, by="admin")
    return node


class Pair:
    """Sends each request to WHOOSH, and a copy of it to the comparison."""

    def __init__(self, clock: ManualClock | None = None) -> None:
        self.clock = clock or ManualClock()
        self.whoosh = SimulatedWhoosh(
            WhooshDatabase(":memory:", ("lead",)), WhooshFaultSettings(late_seconds=60.0), self.clock
        )
        self.comparison = ShadowComparison(CHART, WhooshComparisonResults(), self.clock)

    def begin_anew(self) -> None:
        """As a new leader does."""
        self.comparison = ShadowComparison(CHART, self.record, self.clock)

    @property
    def record(self) -> WhooshComparisonResults:
        return self.comparison.record

    @property
    def now_ms(self) -> int:
        return self.clock.wall_us() // 1000

    def post(self, path: str, said: Mapping[str, Any], *, copied: bool = True, seconds: float = 1.0) -> int:
        """Post a body. The next request comes `seconds` later: after one second their order is clear."""
        status = self.whoosh.apply_request_with_next_fault(self._event(path, said)).status
        if copied:
            self.copy(path, said)
        self.clock.advance(seconds)
        return status

    def copy(self, path: str, said: Mapping[str, Any], *, late_ms: int = 0) -> None:
        """Send only the copy of a request, which was made ``late_ms`` ago."""
        event = translate_request_to_event(
            MirroredRequest(self.now_ms - late_ms, "POST", path, msgspec.json.encode(said)), DISABLED_WHOOSH_SETTINGS
        )
        self.comparison.enqueue_events([time_event_by_wall_clock(event, self.clock)] if event else [])

    def _event(self, path: str, said: Mapping[str, Any]) -> WhooshWriteRequest:
        parts = path.split("/")
        for pattern, kind in EVENT_KIND_BY_PATH.items():
            wanted = pattern.split("/")
            if len(wanted) == len(parts) and all(a in (b, "{id}") for a, b in zip(wanted, parts, strict=True)):
                return WhooshWriteRequest(kind, parts[wanted.index("{id}")] if "{id}" in wanted else "", said)
        raise AssertionError(path)

    async def read(self, path: str) -> Any:
        """WHOOSH's answers to the reads of the comparison."""
        records = self.whoosh.records
        (_, _, _, kind, *rest) = unquote(path.partition("?")[0]).split("/")
        match kind, rest:
            case "projects", []:
                names = [row["id"] for row in records.query_rows("SELECT id FROM projects")]
                rows = [records.read_project(name).document for name in names]
                return {"projects": rows, "total": len(rows)}
            case "tasks", []:
                return {"tasks": records.read_tasks("")}
            case "councils", [name]:
                answer = records.read_council(name)
            case "councils", [name, "artifacts"]:
                answer = records.read_artifacts(name)
            case _:
                raise AssertionError(path)
        return parse_whoosh_response(path, answer.status, msgspec.json.encode(answer.document))

    async def rounds(self, count: int = 6) -> list[FieldDifference]:
        """Compare once a second, and return all differences found so far."""
        for _ in range(count):
            self.clock.advance(1)
            await self.comparison.run_comparison_round(self.read, self.now_ms)
        return list(self.record.examples)


@pytest.fixture
async def serve() -> AsyncIterator[Serve]:
    """Serve a node with the plugin on it. ``peers`` answer for the other members."""
    sockets = OutboundHttpTransport()
    async with serving() as start:

        async def settled(node: Any, peers: Any = None) -> Caller:
            node.plugins = [Plugin(node, MemberReportCollector(node, peers), sockets, peers)]
            return await start(node)

        yield settled
    await sockets.close()


@pytest.fixture
async def pair() -> Pair:
    """Both sides have compared nothing yet, and WHOOSH is empty."""
    made = Pair()
    await made.rounds(1)
    return made
