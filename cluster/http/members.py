"""Serves `GET /members`, which shows whether the cluster is healthy, and each member's report about itself.

A node knows little about its peers, so it asks each peer for a report over the peer port. It asks at most once in
`CACHE_TTL_SECONDS`, however many clients call the route, and never when no client calls it.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import asdict
from typing import Any

import msgspec
import structlog
from aiohttp import web
from msgspec.msgpack import Decoder

from cluster.common.versions import find_majority_version, note_other_version
from cluster.events.event import EventState
from cluster.events.problems import NodeProblemCode
from cluster.http import health, responses
from cluster.http.authorisation import requires
from cluster.http.request import METRICS_APP_KEY, NODE_APP_KEY, READ_THROTTLE, get_request_context
from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.node import election_log
from cluster.node.cleanup import CleanupProgress
from cluster.node.election_log import Election
from cluster.node.fault_tolerance import describe_broken_link
from cluster.node.health import CATCHING_UP_REASON
from cluster.node.leader_contact import Isolation
from cluster.node.node import Node
from cluster.node.problems import iter_own_problems, list_broken_links
from cluster.node.verdict import WorkVerdict, judge_work
from cluster.runtime.clock import run_with_timeout
from cluster.runtime.version import VERSION
from cluster.security.certificates import TrustedAuthorities
from cluster.security.permissions import Permission
from cluster.telemetry.metrics import TrafficTotals

routes = web.RouteTableDef()

CACHE_TTL_SECONDS = 1.5
PEER_TIMEOUT_SECONDS = 1.0
UNREACHABLE_LOG_INTERVAL_SECONDS = 5.0

EMPTY_MSGPACK_MAP = b"\x80"
"""These bytes encode an empty map in msgpack."""

_log = structlog.get_logger(__name__)


class MemberReport(msgspec.Struct, frozen=True):
    """Holds a member's report about itself.

    Expiry times of certificates are in seconds since 1970. A plugin uses `plugin_data` to send data to the same plugin
    on the other members.
    """

    role: str
    term: int
    commit_index: int
    applied_index: int
    cluster_hash: str | None = None
    certificate_until: int | None = None
    version: str = ""
    trouble: str | None = None
    plugin_data: msgspec.Raw = msgspec.field(default=msgspec.Raw(EMPTY_MSGPACK_MAP), name="calls")
    caller_certificate_until: int | None = None
    elections: tuple[Election, ...] = ()
    trust: TrustedAuthorities | None = None
    cleanup: CleanupProgress | None = None
    work: WorkVerdict | None = None
    failing_providers: tuple[str, ...] = ()
    running_s: int | None = None
    keeps_restarting: bool = False
    accepted: int | None = None
    accepted_seconds: float | None = None
    is_degraded: bool = False


MEMBER_REPORT_CALL = PeerCall[str, MemberReport]("/peer/report", None, Decoder(MemberReport))


class CachedValue[T]:
    """Caches a value that many requests need.

    The value is computed again after `CACHE_TTL_SECONDS`, or when the cluster's leader changes.
    """

    def __init__(self, node: Node, find: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._node = node
        self._find = find
        self._found: asyncio.Task[T] | None = None
        self._found_at = float("-inf")
        self._leader: str | None = None

    async def get(self) -> T:
        """Return the cached value. Compute it first if it is too old."""
        now = self._node.clock.monotonic()
        leader = self._node.raft.leader
        if self._found is None or now - self._found_at >= CACHE_TTL_SECONDS or leader != self._leader:
            self._found_at, self._leader, self._found = now, leader, asyncio.ensure_future(self._find())
        return await asyncio.shield(self._found)


class MemberReportCollector:
    """Collects the newest report of every cluster member that responds.

    ``peers`` is None if this node cannot ask other members, as in tests.
    """

    def __init__(self, node: Node, peers: PeerConnections | None = None) -> None:
        self._node = node
        self._peers = peers
        self._reports = CachedValue(node, self._request_all_reports)
        self.faults: dict[str, str] = {}
        """Why there is no report of a member."""
        self.traffic = TrafficTotals()
        self.plugin_data: Callable[[], bytes] = lambda: EMPTY_MSGPACK_MAP
        """Returns the `plugin_data` of this node's report."""

    def build_own_report(self) -> MemberReport:
        """Build this node's report about itself."""
        node = self._node
        cleanup = self._node.cleanup.progress
        problems = list(iter_own_problems(node))
        return MemberReport(
            role=node.raft.role.name.lower(),
            term=node.raft.term,
            commit_index=node.raft.commit_index,
            applied_index=node.machine.position.index,
            cluster_hash=node.machine.cluster_hash if node.health.has_caught_up else None,
            certificate_until=None if node.certificate is None else node.certificate.expires_at,
            version=VERSION,
            trouble="; ".join(dict.fromkeys(each.details or each.text for each in problems)) or None,
            plugin_data=msgspec.Raw(self.plugin_data()),
            caller_certificate_until=health.get_caller_certificate_expiry(node),
            elections=tuple(node.elections.elections),
            trust=None if node.certificate is None else node.certificate.trust,
            cleanup=cleanup,
            work=judge_work(node),
            running_s=int(node.running_seconds),
            accepted=self.traffic.accepted,
            accepted_seconds=self.traffic.seconds,
            keeps_restarting=any(each.code is NodeProblemCode.RESTARTING for each in problems),
            is_degraded=node.health.reason is not None,
            failing_providers=tuple(each.name for each in node.providers if each.problem and health.is_leader(node)),
        )

    async def fetch_reports(self) -> dict[str, MemberReport]:
        """Return the reports by member id, leaving out members that do not respond.

        The reports are at most `CACHE_TTL_SECONDS` old, and no older than the current leadership.
        """
        return await self._reports.get()

    async def broadcast_peer_call[ResponseT](
        self, call: PeerCall[str, ResponseT], question: str = ""
    ) -> list[ResponseT]:
        """Send a call to the other reachable members, and return the responses that arrive."""
        peers = [peer.id for peer in self._node.raft.list_peer_statuses() if peer.reachable]
        answers = await asyncio.gather(*(self._send_call_to_member(peer, call, question) for peer in peers))
        return [answer for found, _ in answers for answer in found]

    async def run(self) -> None:
        """Log why members are unreachable, periodically until cancelled.

        The transport logs only why it cannot dial. Asking for a report also shows a member that is frozen.
        """
        logged: dict[str, str] = {}
        while True:
            await self._node.clock.sleep(UNREACHABLE_LOG_INTERVAL_SECONDS)
            if self._node.greetings.is_removed:  # the members answer it no more
                continue
            if not all(peer.reachable for peer in self._node.raft.list_peer_statuses()):
                await self.fetch_reports()
            elif logged:
                self.faults = {}
            for peer in sorted(peer for peer, reason in self.faults.items() if logged.get(peer) != reason):
                _log.warning("member away", peer=peer, reason=self.faults[peer])
            logged = dict(self.faults)

    async def ask_all_members[T, ResponseT](
        self, call: PeerCall[T, ResponseT], question: T
    ) -> tuple[dict[str, ResponseT], dict[str, str]]:
        """Ask the other members and joining nodes. Return the responses, and why any are missing."""
        known = {*(peer.id for peer in self._node.raft.list_peer_statuses()), *list_joining_nodes(self._node)}
        peers = sorted(known - {self._node.config.node_id})
        results = await asyncio.gather(*(self._send_call_to_member(peer, call, question) for peer in peers))
        answers = dict(zip(peers, results, strict=True))
        found = {peer: answer for peer, (received, _) in answers.items() for answer in received}
        return found, {peer: fault for peer, (_, fault) in answers.items() if fault}

    async def _request_all_reports(self) -> dict[str, MemberReport]:
        found, self.faults = await self.ask_all_members(MEMBER_REPORT_CALL, "")
        return found | {self._node.config.node_id: self.build_own_report()}

    async def _send_call_to_member[T, ResponseT](
        self, peer: str, call: PeerCall[T, ResponseT], question: T
    ) -> tuple[list[ResponseT], str]:
        """Send a call to one member. Return its response in a list, or an empty list and the reason why there is
        none.
        """
        if self._peers is None:
            return [], "was not asked"
        try:
            return [
                await run_with_timeout(
                    self._node.clock,
                    self._node.raft.timeouts.stretch(PEER_TIMEOUT_SECONDS),
                    call.send_to_peer(self._peers, peer, question),
                )
            ], ""
        except TimeoutError:
            return [], "does not answer: it is down, frozen or cut off"
        except UnreachableError as error:
            return [], f"cannot be reached: {error}"


def list_joining_nodes(node: Node) -> list[str]:
    """List the ids of the nodes that the current membership change is adding.

    These nodes have the cluster's data, but no vote yet.
    """
    members = node.machine.registry.cluster.members
    return sorted(members.change.adding.keys() - members.nodes.keys()) if members.change else []


MEMBER_REPORTS = web.AppKey("member_reports", MemberReportCollector)


async def serve_own_report(request: web.Request, peer: str, question: str) -> MemberReport:
    """Return this node's report to another member."""
    return request.app[MEMBER_REPORTS].build_own_report()


@routes.get("/members")
@requires(Permission.READ_STATUS, before_catch_up=True)
async def get_members(request: web.Request) -> web.Response:
    """Respond with the cluster's status as this node sees it, and with its members."""
    await request.app[READ_THROTTLE].wait()
    scope = get_request_context(request).scope
    return responses.build_ok_response(await build_members_body(request.app, sees_all_projects=scope.is_all))


MEMBERS_EVENTS: web.AppKey[dict[bool, CachedValue[bytes]]] = web.AppKey("members_events")
"""Caches the body of `GET /members` as one event for all open pages, by whether they see all projects."""


async def encode_members_event(app: web.Application, *, sees_all_projects: bool) -> bytes:
    """Encode the body of `GET /members` as a server-sent event."""
    body = await build_members_body(app, sees_all_projects=sees_all_projects)
    return b"event: members\ndata: %b\n\n" % msgspec.json.encode(body)


async def build_members_body(app: web.Application, *, sees_all_projects: bool) -> dict[str, Any]:
    """Build the body of `GET /members`."""
    node = app[NODE_APP_KEY]
    member_reports = app[MEMBER_REPORTS]
    reports = await member_reports.fetch_reports()
    joining = list_joining_nodes(node)
    if not sees_all_projects:
        reports = {
            member: msgspec.structs.replace(report, trouble=report.trouble and health.HIDDEN_PROBLEM)
            for member, report in reports.items()
        }
    quorum = health.compute_quorum_status(node)
    status = health.compute_health_status(node, quorum)
    found = build_member_rows(node, reports, member_reports.faults)
    work = judge_work(node)
    leader_report = reports.get(node.raft.leader or "")
    if work.accepted and not health.is_leader(node) and leader_report and leader_report.work:
        work = leader_report.work
    verdict = status
    summary = format_cluster_summary(node, status, quorum.faults_left)
    degraded = sorted(member for member, report in reports.items() if report.is_degraded and member not in joining)
    if status == "healthy" and degraded:  # this node's status leaves out what only another node knows, such as its disk
        verdict = "degraded"
        summary = "; ".join([*(f"{member}: {reports[member].trouble}" for member in degraded), summary])
    leader = _find_reachable_leader(node)
    no_majority_since_ms = find_majority_loss_ms(node)
    if status != "diverged" and (no_majority_since_ms is not None or (leader is None and status != "cold")):
        verdict = "no_leader"
    elif work.is_refused_by_leader:
        verdict = "refusing"
        absences = "" if quorum.all_here else f"; {summary}"
        summary = f"No work is accepted: {work.reason}{absences}"
    elif work.accepted and leader_report and leader_report.failing_providers:
        verdict = "needs_attention" if verdict == "healthy" else verdict
        summary += f"; there is a problem with {', '.join(leader_report.failing_providers)}"
    if restarting := sorted(member for member, report in reports.items() if report.keeps_restarting):
        verdict = "needs_attention" if verdict == "healthy" else verdict
        summary += "".join(f"; {member} keeps restarting" for member in restarting)
    return {
        "status": status,
        "verdict": verdict,
        "work": work,
        "summary": summary,
        "faults_left": quorum.faults_left,
        "node": node.config.node_id,
        "leader": leader,
        "no_majority_since_ms": no_majority_since_ms,
        "term": node.raft.term,
        "elections": election_log.merge_elections(
            election for report in reports.values() for election in report.elections
        ),
        "license": _describe_license(node),
        "index": node.machine.position.index,
        "cluster_id": node.machine.cluster_id,
        "insecure": node.insecure,
        "traffic": {"at": node.clock.monotonic(), **asdict(app[METRICS_APP_KEY].traffic)},
        **node.checkpoints.build_status(),
        "member_change": node.member_change.build_status(),
        "removed": node.greetings.is_removed,
        "members": [row for row in found if row["id"] not in joining],
        "joining": [row for row in found if row["id"] in joining],
    }


def _find_reachable_leader(node: Node) -> str | None:
    """Return the leader, unless this node has only a memory of it. A node keeps that until it hears of another."""
    is_away = any(peer.id == node.raft.leader and not peer.reachable for peer in node.raft.list_peer_statuses())
    return None if is_away or not node.raft.has_quorum_contact() else node.raft.leader


def _lacks_majority(node: Node) -> bool:
    return node.raft.is_voter and not node.greetings.is_removed and not node.raft.has_quorum_contact()


def find_majority_loss_ms(node: Node) -> int | None:
    """Return since when this member has had no contact with a majority, or None if it has that contact."""
    if not _lacks_majority(node):
        return None
    recorded = node.events.collect_problems(NodeProblemCode.NO_MAJORITY).values()
    return next((each.at_ms for each in recorded if each.state is EventState.ONGOING), node.events.now_ms)


def _describe_license(node: Node) -> dict[str, Any] | None:
    """Describe the node's license. The added field `is_renewed` says whether a license authority is configured.

    An authority issues short licenses and renews them, so the near expiry of such a license needs no warning.
    """
    license = node.license.describe_license()
    return license and {**license, "is_renewed": bool(node.config.file.kaching.url)}


def format_cluster_summary(node: Node, status: str, faults_left: int) -> str:
    """Say in one line that the cluster is healthy, or name its problem and the consequence."""
    broken = list_broken_links(node)
    running = {end for link in broken for end in link}
    away = [peer.id for peer in node.raft.list_peer_statuses() if not peer.reachable and peer.id not in running]
    unreached = [f"{' and '.join(away)} cannot be reached"] if away else []
    missing = "; ".join([*unreached, *map(describe_broken_link, broken)])
    if status == "diverged":
        return f"Nothing is accepted: {node.checkpoints.halted}"
    if node.greetings.is_removed:
        return f"This node was {node.health.reason}"
    if _lacks_majority(node):
        implied = (CATCHING_UP_REASON, Isolation.FROM_MAJORITY.value)
        reasons = [missing, *(each for each in node.health.unready_reasons if each not in implied)]
        parts = ["Nothing can be written here until a majority is connected", *filter(None, reasons)]
        return "; ".join([*parts, "start or reconnect the other nodes"])
    if status == "cold":
        return f"This node is catching up: {node.health.reason}"
    if _find_reachable_leader(node) is None:
        return f"Nothing can be written here until a leader is known{missing and f'; {missing}'}"
    noun = "nodes" if faults_left > 1 else "node"
    spare = f"{faults_left} more {noun} may fail" if faults_left else "no node may fail"
    if status == "healthy" and (settings := node.peer_checks.differing_settings()):
        return f"The nodes differ in {', '.join(settings)}; {node.raft.leader} leads, {spare}"
    if status == "healthy" and (joining := list_joining_nodes(node)):
        return f"{node.raft.leader} leads, the members are connected, {spare}; joining: {', '.join(joining)}"
    if status == "healthy":
        return f"{node.raft.leader} leads, all nodes are connected, {spare}"
    problem = (
        node.health.reason
        or missing
        or ("a node is rejoining" if node.raft.are_clocks_in_agreement else "the clock is wrong")
    )
    return f"{problem}; {node.raft.leader} leads, {spare}"


def build_member_rows(
    node: Node, reports: Mapping[str, MemberReport], faults: Mapping[str, str]
) -> list[dict[str, Any]]:
    """Build a row of `GET /members` for every member and joining node, sorted by id.

    For a member without a report, show whether this node can reach the member, and why the report is missing.
    """
    peers_by_id = {peer.id: peer for peer in node.raft.list_peer_statuses()}
    newest = max(report.commit_index for report in reports.values())
    hash_agreement = compute_hash_agreement_by_member(reports)
    version = find_majority_version(report.version for report in reports.values())
    rows = []
    for member in sorted({*peers_by_id, *reports, *list_joining_nodes(node)}):
        report = reports.get(member)
        known = msgspec.structs.asdict(report or MemberReport("unknown", 0, 0, 0))
        for unserved in ("plugin_data", "elections", "work", "failing_providers", "keeps_restarting", "is_degraded"):
            del known[unserved]
        trouble = faults.get(member) if report is None else note_other_version(report.trouble, report.version, version)
        rows.append(
            {
                "id": member,
                "reachable": peers_by_id[member].reachable if member in peers_by_id else report is not None,
                "lag": None if report is None else max(0, newest - report.applied_index),
                "agrees": hash_agreement.get(member),
                **known,
                "trouble": trouble,
            }
        )
    return rows


def compute_hash_agreement_by_member(reports: Mapping[str, MemberReport]) -> dict[str, bool]:
    """Return whether each member's state hash agrees with the majority, keyed by member id.

    Only members that have applied the same log index are compared. Leave out a member if no other member is at its
    index.
    """
    verified = {member: report for member, report in reports.items() if report.cluster_hash}
    hash_counts: defaultdict[int, Counter[str | None]] = defaultdict(Counter)
    for report in verified.values():
        hash_counts[report.applied_index][report.cluster_hash] += 1
    return {
        member: 2 * hash_counts[report.applied_index][report.cluster_hash] > hash_counts[report.applied_index].total()
        for member, report in verified.items()
        if hash_counts[report.applied_index].total() > 1
    }
