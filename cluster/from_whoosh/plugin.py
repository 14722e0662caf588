"""``Plugin``: the move from WHOOSH on one node (cluster/node/plugin.py), and `GET /rollout`, which shows its progress.

Its counters start at zero with each process. Whatever must survive a restart is in the log.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec
from aiohttp import web
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from cluster.from_whoosh import gate, legacy, mirror, parts
from cluster.from_whoosh.calls import Calls
from cluster.from_whoosh.mirror import RECEIVED, Mirror
from cluster.from_whoosh.parts import PARTS
from cluster.from_whoosh.record import Summary, nothing_compared
from cluster.from_whoosh.stop_signs import StopSigns
from cluster.from_whoosh.to_whoosh import ToWhoosh
from cluster.http import responses
from cluster.http.members import MemberReports
from cluster.http.middleware import UNCHECKED
from cluster.http.request import METRICS
from cluster.network.outbound import Http
from cluster.network.peer_calls import Peers
from cluster.node.node import Node
from cluster.proposals.chart_support import Objection
from swoosh.entry import Item
from swoosh.regions.registry import ROUTES


class Plugin:
    """Acts as a proxy in front of WHOOSH, and copies and compares its requests.

    Without `whoosh.legacy_url` there is no WHOOSH, and only the status routes do something.
    """

    def __init__(self, node: Node, member_reports: MemberReports, sockets: Http, peers: Peers | None = None) -> None:
        self._node, self._member_reports = node, member_reports
        self.url = node.config.whoosh.legacy_url
        read = legacy.reads_of(node, sockets)
        self.mirror = Mirror(node, read, peers)
        self.to_whoosh = ToWhoosh(node, sockets, self.mirror.offer, read)
        self.run, self.peer_calls = self.mirror.run, ((RECEIVED, self.mirror.take_received),)
        self.providers = (StopSigns(lambda: self.mirror.summary, self._by_start),) if self.url else ()
        member_reports.plugin_data = lambda: msgspec.msgpack.encode(self.to_whoosh.calls)

    def find_objection(self, item: Item) -> Objection | None:
        """As `cluster.node.plugin.Plugin.find_objection`: it switches a part too early."""
        now_ms = self._node.signer.now_ms
        return gate.objection(item, self._node.machine, self.mirror.summary, now_ms) if self.url else None

    def add_to_app(self, app: web.Application) -> None:
        """As `cluster.node.plugin.Plugin.add_to_app`."""
        app[METRICS].add(self._metrics)
        app[UNCHECKED] += (mirror.PREFIX,)
        app.router.add_routes([*self.mirror.routes(), web.get("/rollout", self.get_rollout)])
        if self.url:
            self.to_whoosh.add_middleware(app)

    async def _by_start(self) -> dict[str, Calls]:
        """WHOOSH's callers on all members that answer and have a WHOOSH."""
        return {calls.start: calls for calls in (await self._calls()).values() if calls.start}

    async def _calls(self) -> dict[str, Calls]:
        reports = await self._member_reports.reports()
        return {member: msgspec.msgpack.decode(each.plugin_data, type=Calls) for member, each in reports.items()}

    async def get_rollout(self, _: web.Request) -> web.Response:
        """The rollout state as this node knows it, and how many changes and calls all nodes together counted since they
        started.

        ``age_s`` says how old that state may be, for a node that is cut off. In ``calls``, `nodes` names the nodes with
        a WHOOSH, and `missing` those that did not answer.
        """
        node, machine, now_ms = self._node, self._node.machine, self._node.signer.now_ms
        held, summary, here = machine.registry.cluster.rollout, self.mirror.summary, self.to_whoosh.calls
        calls = await self._calls() | {node.config.node_id: here}
        everywhere = sum(calls.values(), Calls())
        return responses.ok(
            {
                "replaces": self.url or None,
                "routes": self._routes(),
                "bypass_until_ms": parts.bypass_until_ms(machine, now_ms),
                "halted": {"sign": held.sign, "value": held.value, "source": held.source} if held.sign else None,
                "plan": held.plan or None,
                "lacks": {part: list(gate.obstacles(held, summary[part], now_ms)) for part in PARTS},
                "comparison": msgspec.to_builtins(summary),
                "calls": {
                    "answered": here.answered,
                    "failed": here.failed,
                    "p99_ms": here.p99_ms,
                    "nodes": sorted(member for member, each in calls.items() if each.start),
                    "missing": sorted(peer.id for peer in node.raft.peers() if peer.id not in calls),
                },
                "untold": everywhere.untold,
                "left_to_whoosh": everywhere.left_to_whoosh,
                "age_s": round(node.health.staleness_s(), 1) if node.health.caught_up else None,
            }
        )

    def _routes(self) -> dict[str, str]:
        """Who answers calls of each part now."""
        return {part: parts.route_of(self._node.machine, part, self._node.signer.now_ms) for part in PARTS}

    def _metrics(self) -> Iterator[Metric]:
        halted = bool(self._node.machine.registry.cluster.rollout.sign)
        return _metrics(self._routes(), halted, self.mirror.summary, self.to_whoosh.calls)


def _metrics(routes: Mapping[str, str], halted: bool, summary: Summary, calls: Calls) -> Iterator[Metric]:
    """How far this cluster has replaced a running WHOOSH."""
    route = GaugeMetricFamily(
        "swoosh_rollout_route", "1 for who answers calls of a part of WHOOSH", labels=["part", "route"]
    )
    for part, chosen in routes.items():
        for name in ROUTES:
            route.add_metric([part, name], name == chosen)
    yield route
    yield GaugeMetricFamily("swoosh_rollout_halted", "1 while a stop sign halts the rollout", value=halted)
    compared = CounterMetricFamily("swoosh_rollout_compared", "Events compared with WHOOSH", labels=["part"])
    differences = CounterMetricFamily("swoosh_rollout_differences", "Differences from WHOOSH", labels=["part"])
    for part, seen in summary.items():
        compared.add_metric([part], seen.compared)
        differences.add_metric([part], seen.differences)
    answers = CounterMetricFamily("swoosh_whoosh_calls", "Calls of WHOOSH's routes, while it runs", labels=["result"])
    answers.add_metric(["answered"], calls.answered - calls.failed)
    answers.add_metric(["failed"], calls.failed)
    answers.add_metric(["untold"], calls.untold)
    yield from (compared, differences, answers)


def example_metrics() -> Iterator[Metric]:
    """All metrics with their labels, for the docs."""
    return _metrics(dict.fromkeys(PARTS, "swoosh"), False, nothing_compared(), Calls())
