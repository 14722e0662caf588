"""Runs the migration from WHOOSH as a plugin of one node (cluster/node/plugin.py), and serves `GET /rollout`, which
shows the migration's progress.

The call counters start at zero whenever the node starts. All data that must survive a restart is in the log.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
from aiohttp import web
from msgspec.msgpack import Decoder
from msgspec.structs import replace
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from cluster.from_whoosh import gate, legacy, parts, retirement
from cluster.from_whoosh.calls import WhooshCallStats
from cluster.from_whoosh.mirror import MIRRORED_BATCH_CALL, RequestMirror
from cluster.from_whoosh.parts import WHOOSH_PARTS
from cluster.from_whoosh.record import ComparisonSummary, build_empty_summary
from cluster.from_whoosh.stop_signs import RolloutLimitMonitor
from cluster.from_whoosh.to_whoosh import WhooshProxy
from cluster.from_whoosh.traffic import NodeTraffic
from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.members import CachedValue, MemberReportCollector
from cluster.http.request import METRICS_APP_KEY
from cluster.http.watch import WATCHER_REGISTRY
from cluster.network.outbound import OutboundHttpTransport
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.node.node import Node
from cluster.proposals.chart_support import LeaderObjection
from cluster.security.permissions import Permission
from swoosh.entry import Item
from swoosh.outcome import Code
from swoosh.regions.registry import ROUTE_MODES

TRAFFIC_CALL = PeerCall[str, NodeTraffic | None]("/peer/whoosh-traffic", None, Decoder(NodeTraffic | None))


class Plugin:
    """Connects the migration from WHOOSH to a node.

    The node then acts as a proxy in front of WHOOSH, and compares the results of WHOOSH's requests with SWOOSH's.

    If `whoosh.legacy_url` is not set, the plugin only serves its status routes.
    """

    def __init__(
        self,
        node: Node,
        member_reports: MemberReportCollector,
        sockets: OutboundHttpTransport,
        peers: PeerConnections | None = None,
    ) -> None:
        self._node = node
        self._member_reports = member_reports
        self.url = node.config.whoosh.legacy_url
        read = legacy.build_whoosh_reader(node, sockets)
        self._councils = retirement.CouncilCache(read, node.clock)
        self.mirror = RequestMirror(node, read, peers)
        self.to_whoosh = WhooshProxy(node, sockets, self.mirror, read)
        self.run = self.mirror.run
        self.peer_calls = ((MIRRORED_BATCH_CALL, self.mirror.handle_peer_batch), (TRAFFIC_CALL, self._serve_traffic))
        self._app: web.Application | None = None
        self._retirement = CachedValue(node, self._check_retirement)
        self.providers = (
            (RolloutLimitMonitor(lambda: self.mirror.summary, self._fetch_call_stats_by_node_start),)
            if self.url
            else ()
        )
        member_reports.plugin_data = lambda: msgspec.msgpack.encode(self.to_whoosh.calls)

    def find_objection(self, item: Item) -> LeaderObjection | None:
        """Return an objection if the log ``item`` would switch a part of WHOOSH's API to SWOOSH too early, and
        otherwise None.

        This implements `cluster.node.plugin.NodePlugin.find_objection`.
        """
        now_ms = self._node.signer.now_ms
        return (
            gate.find_objection_to_premature_switch(item, self._node.machine, self.mirror.summary, now_ms)
            if self.url
            else None
        )

    def add_to_web_app(self, app: web.Application) -> None:
        """Add the migration's routes, metrics and middleware to the app.

        This implements `cluster.node.plugin.NodePlugin.add_to_web_app`.
        """
        app[METRICS_APP_KEY].register_collector(self._collect_metrics)
        app.router.add_routes(
            [
                *self.mirror.build_routes(),
                web.get("/rollout", self.get_rollout),
                web.get("/rollout/retirement", self.get_retirement),
            ]
        )
        if self.url:
            self._app = app
            self.to_whoosh.add_middleware(app)

    @requires(Permission.READ_ALL)
    async def get_retirement(self, _: web.Request) -> web.Response:
        """Respond with what would break if WHOOSH were retired now."""
        if not self.url:
            return responses.build_refusal_response(Code.NOT_FOUND, "this node has no WHOOSH: set whoosh.legacy_url")
        return responses.build_ok_response(await self._retirement.get())

    async def _check_retirement(self) -> dict[str, Any]:
        assert self._app is not None, "the application serves this request"
        others = await self._member_reports.broadcast_peer_call(TRAFFIC_CALL)
        traffic = [each for each in (self._get_own_traffic(), *others) if each is not None]
        self._councils.forget_oldest()
        risks = [
            *retirement.find_configuration_risks(self._node),
            *retirement.find_traffic_risks(traffic, [peer.id for peer in self._node.raft.list_peer_statuses()]),
            *retirement.find_comparison_risks(self.mirror.record),
            *await retirement.find_data_risks(self._app, self._councils.read, traffic),
        ]
        return {"since_ms": max(each.since_ms for each in traffic), "risks": msgspec.to_builtins(risks)}

    async def _serve_traffic(self, _: web.Request, peer: str, question: str) -> NodeTraffic | None:
        return self._get_own_traffic()

    def _get_own_traffic(self) -> NodeTraffic | None:
        """Return the calls that this node has recorded, or None if it is no proxy for a WHOOSH."""
        if self._app is None:
            return None
        return replace(
            self.to_whoosh.recorder.traffic, has_helper=self._app[WATCHER_REGISTRY].has_follower_of_all_projects
        )

    async def _fetch_call_stats_by_node_start(self) -> dict[str, WhooshCallStats]:
        """Fetch the counts of calls to WHOOSH's routes from all responding members that are configured with a WHOOSH.

        Each key identifies a node together with the time at which that node started.
        """
        return {calls.start: calls for calls in (await self._fetch_call_stats_by_member()).values() if calls.start}

    async def _fetch_call_stats_by_member(self) -> dict[str, WhooshCallStats]:
        reports = await self._member_reports.fetch_reports()
        return {
            member: msgspec.msgpack.decode(each.plugin_data, type=WhooshCallStats) for member, each in reports.items()
        }

    @requires(Permission.READ_ALL)
    async def get_rollout(self, _: web.Request) -> web.Response:
        """Respond with the state of the rollout as this node knows it, and with the counts of calls to WHOOSH's routes
        since each node started.

        ``age_s`` says how old that state may be if the node is cut off. In ``calls``, `nodes` names the nodes that are
        configured with a WHOOSH, and `missing` names the nodes that did not respond.
        """
        node = self._node
        machine = self._node.machine
        now_ms = self._node.signer.now_ms
        rollout = machine.registry.cluster.rollout
        summary = self.mirror.summary
        local_calls = self.to_whoosh.calls
        calls = await self._fetch_call_stats_by_member() | {node.config.node_id: local_calls}
        total_calls = sum(calls.values(), WhooshCallStats())
        return responses.build_ok_response(
            {
                "replaces": self.url or None,
                "routes": self._get_routing_modes(),
                "bypass_until_ms": parts.get_bypass_end_ms(machine, now_ms),
                "halted": {"sign": rollout.sign, "value": rollout.value, "source": rollout.source}
                if rollout.sign
                else None,
                "plan": rollout.plan or None,
                "lacks": {
                    part: list(gate.list_obstacles_to_switching_part(rollout, summary[part], now_ms))
                    for part in WHOOSH_PARTS
                },
                "comparison": msgspec.to_builtins(summary),
                "calls": {
                    "answered": local_calls.call_count,
                    "failed": local_calls.failed,
                    "p99_ms": local_calls.p99_latency_ms,
                    "nodes": sorted(member for member, each in calls.items() if each.start),
                    "missing": sorted(peer.id for peer in node.raft.list_peer_statuses() if peer.id not in calls),
                },
                "task_statuses": node.config.whoosh.status_meanings,
                "untold": total_calls.untold,
                "left_to_whoosh": total_calls.left_to_whoosh,
                "age_s": round(node.health.compute_staleness_seconds(), 1) if node.health.has_caught_up else None,
            }
        )

    def _get_routing_modes(self) -> dict[str, str]:
        """Return the current routing mode of each part of WHOOSH's API."""
        return {
            part: parts.get_routing_mode(self._node.machine, part, self._node.signer.now_ms) for part in WHOOSH_PARTS
        }

    def _collect_metrics(self) -> Iterator[Metric]:
        halted = bool(self._node.machine.registry.cluster.rollout.sign)
        return _build_rollout_metrics(self._get_routing_modes(), halted, self.mirror.summary, self.to_whoosh.calls)


def _build_rollout_metrics(
    routes: Mapping[str, str], halted: bool, summary: ComparisonSummary, calls: WhooshCallStats
) -> Iterator[Metric]:
    """Yield the metrics that show how far this cluster has replaced a running WHOOSH."""
    route = GaugeMetricFamily(
        "swoosh_rollout_route", "1 for who answers calls of a part of WHOOSH", labels=["part", "route"]
    )
    for part, chosen in routes.items():
        for name in ROUTE_MODES:
            route.add_metric([part, name], name == chosen)
    yield route
    yield GaugeMetricFamily("swoosh_rollout_halted", "1 while a stop condition halts the rollout", value=halted)
    compared = CounterMetricFamily("swoosh_rollout_compared", "Events compared with WHOOSH", labels=["part"])
    differences = CounterMetricFamily("swoosh_rollout_differences", "Differences from WHOOSH", labels=["part"])
    for part, seen in summary.items():
        compared.add_metric([part], seen.compared)
        differences.add_metric([part], seen.differences)
    answers = CounterMetricFamily("swoosh_whoosh_calls", "Calls of WHOOSH's routes, while it runs", labels=["result"])
    answers.add_metric(["answered"], calls.call_count - calls.failed)
    answers.add_metric(["failed"], calls.failed)
    answers.add_metric(["untold"], calls.untold)
    yield from (compared, differences, answers)


def example_metrics() -> Iterator[Metric]:
    """Return an example of every metric of the WHOOSH migration with its labels, from which the manual lists the
    metrics.
    """
    return _build_rollout_metrics(
        dict.fromkeys(WHOOSH_PARTS, "swoosh"), False, build_empty_summary(), WhooshCallStats()
    )
