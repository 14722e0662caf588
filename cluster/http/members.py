"""`GET /members`: whether the cluster is well, and every member as it reports itself.

A node alone knows little about its peers, so it asks each of them over the port for members. It asks at most once in
`FRESH_SECONDS`, however many callers there are, and never when nobody calls.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Coroutine, Iterator, Mapping
from dataclasses import asdict
from typing import Any, Generic, TypeVar

import msgspec
import structlog
from aiohttp import web
from msgspec.msgpack import Decoder

from cluster.http import health, responses
from cluster.http.request import METRICS, NODE, READ_THROTTLE
from cluster.network.outbound import Unreachable
from cluster.network.peer_calls import Misunderstood, PeerCall, Peers
from cluster.node import election_log
from cluster.node.cleanup import CleanupProgress
from cluster.node.election_log import Election
from cluster.node.node import Node
from cluster.runtime.clock import within
from cluster.security.certificates import Trust

routes = web.RouteTableDef()

FRESH_SECONDS = 1.5
ANSWER_SECONDS = 1.0
LOG_SECONDS = 5.0

EMPTY_MAP = b"\x80"
"""An empty map in msgpack."""

T = TypeVar("T")
A = TypeVar("A")
_log = structlog.get_logger(__name__)


class Report(msgspec.Struct, frozen=True):
    """What a member reports about itself. Certificates end in seconds since 1970. `plugin_data` is what a plugin
    sends to the same plugin on the other members."""

    role: str
    term: int
    commit_index: int
    applied_index: int
    cluster_hash: str | None = None
    certificate_until: int | None = None
    version: str = ""
    trouble: str | None = None
    plugin_data: msgspec.Raw = msgspec.field(default=msgspec.Raw(EMPTY_MAP), name="calls")
    caller_certificate_until: int | None = None
    elections: tuple[Election, ...] = ()
    trust: Trust | None = None
    cleanup: CleanupProgress | None = None


REPORT = PeerCall[str, Report]("/peer/report", None, Decoder(Report))


class Cached(Generic[T]):
    """A value that many requests need. It is computed again after `FRESH_SECONDS`, or when the leader changes."""

    def __init__(self, node: Node, find: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._node, self._find = node, find
        self._found: asyncio.Task[T] | None = None
        self._found_at = float("-inf")
        self._leader: str | None = None

    async def get(self) -> T:
        """The cached value, computed first if it is too old."""
        now, leader = self._node.clock.monotonic(), self._node.raft.leader
        if self._found is None or now - self._found_at >= FRESH_SECONDS or leader != self._leader:
            self._found_at, self._leader, self._found = now, leader, asyncio.ensure_future(self._find())
        return await asyncio.shield(self._found)


class MemberReports:
    """The newest report of every member that answers.

    Args:
        peers: None if this node cannot ask other members, as in tests.
    """

    def __init__(self, node: Node, peers: Peers | None = None) -> None:
        self._node, self._peers = node, peers
        self._reports = Cached(node, self._ask_all)
        self.faults: dict[str, str] = {}
        """Why there is no report of a member."""
        self.plugin_data: Callable[[], bytes] = lambda: EMPTY_MAP
        """Returns the `plugin_data` of this node's report."""

    def own(self) -> Report:
        """This node's report."""
        node, cleanup = self._node, self._node.cleanup.progress
        troubles = (node.health.reason, *_differences(node), *_troubles_outside(node), cleanup.problem)
        return Report(
            role=node.raft.role.name.lower(),
            term=node.raft.term,
            commit_index=node.raft.commit_index,
            applied_index=node.machine.position.index,
            cluster_hash=node.machine.cluster_hash if node.health.caught_up else None,
            certificate_until=None if node.certificate is None else node.certificate.expires_at,
            version=health.VERSION,
            trouble="; ".join(filter(None, troubles)) or None,
            plugin_data=msgspec.Raw(self.plugin_data()),
            caller_certificate_until=health.caller_certificate_until(node),
            elections=tuple(node.elections.elections),
            trust=None if node.certificate is None else node.certificate.trust,
            cleanup=cleanup,
        )

    async def reports(self) -> dict[str, Report]:
        """The reports by member id, at most `FRESH_SECONDS` old and no older than the present leadership. Members that
        do not answer are missing."""
        return await self._reports.get()

    async def others(self, call: PeerCall[str, A], question: str = "") -> list[A]:
        """What the other members answer. Those that do not answer are missing."""
        peers = [peer.id for peer in self._node.raft.peers() if peer.reachable]
        answers = await asyncio.gather(*(self._ask(peer, call, question) for peer in peers))
        return [answer for found, _ in answers for answer in found]

    async def run(self) -> None:
        """Log why members are unreachable, until cancelled. Only one of two members opens their consensus link, so
        the other would not see a reason without asking."""
        logged: dict[str, str] = {}
        while True:
            await self._node.clock.sleep(LOG_SECONDS)
            if self._node.greetings.is_removed:  # the members answer it no more
                continue
            if not all(peer.reachable for peer in self._node.raft.peers()):
                await self.reports()
            elif logged:
                self.faults = {}
            for peer in sorted(peer for peer, reason in self.faults.items() if logged.get(peer) != reason):
                _log.warning("member away", peer=peer, reason=self.faults[peer])
            logged = dict(self.faults)

    async def _ask_all(self) -> dict[str, Report]:
        peers = [peer.id for peer in self._node.raft.peers()]
        answers = dict(zip(peers, await asyncio.gather(*(self._ask(peer, REPORT) for peer in peers)), strict=True))
        self.faults = {peer: fault for peer, (_, fault) in answers.items() if fault}
        found = {peer: report for peer, (reports, _) in answers.items() for report in reports}
        return found | {self._node.config.node_id: self.own()}

    async def _ask(self, peer: str, call: PeerCall[str, A], question: str = "") -> tuple[list[A], str]:
        """A member's answer, or why there is none."""
        if self._peers is None:
            return [], "was not asked"
        try:
            return [await within(self._node.clock, ANSWER_SECONDS, call.ask(self._peers, peer, question))], ""
        except TimeoutError:
            return [], "does not answer: it is frozen or cut off"
        except Misunderstood:
            return [], "runs an older version without reports"
        except Unreachable as error:
            return [], f"cannot be reached: {error}"


def _differences(node: Node) -> Iterator[str]:
    """The settings that differ from those of other members. They do not make a node `degraded`: settings are changed
    node by node, and a script that does so waits for each node to be healthy."""
    for setting, others in node.peer_checks.differing_settings().items():
        yield f"{setting} differs from {' and '.join(others)}"


def _troubles_outside(node: Node) -> Iterator[str]:
    """What is wrong with each outside system, while this node leads."""
    if health.leads(node):
        yield from (f"{name}: {trouble}" for name, trouble in health.troubles_of(node).items() if trouble)


MEMBER_REPORTS = web.AppKey("member_reports", MemberReports)


async def report_here(request: web.Request, peer: str, question: str) -> Report:
    """This node's report, for another member."""
    return request.app[MEMBER_REPORTS].own()


@routes.get("/members")
async def get_members(request: web.Request) -> web.Response:
    """The verdict on the cluster as this node sees it, and its members."""
    await request.app[READ_THROTTLE].wait()
    return responses.ok(await document(request.app))


MEMBERS_EVENT: web.AppKey[Cached[bytes]] = web.AppKey("members_event")
"""The answer to `GET /members` as an event for all open pages."""


async def event(app: web.Application) -> bytes:
    """Encode the answer to `GET /members` as a server-sent event."""
    return b"event: members\ndata: %b\n\n" % msgspec.json.encode(await document(app))


async def document(app: web.Application) -> dict[str, Any]:
    """The body of `GET /members`."""
    node, member_reports = app[NODE], app[MEMBER_REPORTS]
    reports = await member_reports.reports()
    quorum = health.quorum_of(node)
    status = health.status_of(node, quorum)
    return {
        "status": status,
        "summary": summary(node, status, quorum.faults_left),
        "faults_left": quorum.faults_left,
        "node": node.config.node_id,
        "leader": node.raft.leader,
        "term": node.raft.term,
        "elections": election_log.merge_elections(
            election for report in reports.values() for election in report.elections
        ),
        "license": _license(node),
        "index": node.machine.position.index,
        "cluster_id": node.machine.cluster_id,
        "insecure": node.insecure,
        "traffic": {"at": node.clock.monotonic(), **asdict(app[METRICS].traffic)},
        **node.checkpoints.build_status(),
        "member_change": node.member_change.build_status(),
        "removed": node.greetings.is_removed,
        "members": rows(node, reports, member_reports.faults),
    }


def _license(node: Node) -> dict[str, Any] | None:
    """An authority issues short licenses and renews them, so their near end is no cause for a warning."""
    license = node.license.document()
    return license and {**license, "is_renewed": bool(node.config.file.kaching.url)}


def summary(node: Node, status: str, faults_left: int) -> str:
    """One line for people: what is wrong and what follows from it, or that all is well."""
    away = [peer.id for peer in node.raft.peers() if not peer.reachable]
    missing = f"{' and '.join(away)} cannot be reached" if away else ""
    if status == "diverged":
        return f"Nothing is accepted: {node.checkpoints.halted}"
    if node.greetings.is_removed:
        return f"This node was {node.health.reason}"
    if status == "cold":
        return f"This node is catching up: {node.health.reason}"
    if status == "no_leader":
        return f"Nothing can be written until a majority is connected{missing and f'; {missing}'}"
    spare = (
        f"{faults_left} more {'nodes' if faults_left > 1 else 'node'} may fail" if faults_left else "no node may fail"
    )
    if status == "healthy" and (settings := node.peer_checks.differing_settings()):
        return f"The nodes differ in {', '.join(settings)}; {node.raft.leader} leads, {spare}"
    if status == "healthy":
        return f"{node.raft.leader} leads, all nodes are connected, {spare}"
    trouble = node.health.reason or missing or ("a node is rejoining" if node.raft.clock_ok else "the clock is wrong")
    return f"{trouble}; {node.raft.leader} leads, {spare}"


def rows(node: Node, reports: Mapping[str, Report], faults: Mapping[str, str]) -> list[dict[str, Any]]:
    """Every member, sorted by id. Without a report, only what this node sees of it is known, and why it has none."""
    seen = {peer.id: peer for peer in node.raft.peers()}
    newest = max(report.commit_index for report in reports.values())
    same = agreement(reports)
    found = []
    for member in sorted({*seen, *reports}):
        report = reports.get(member)
        known = msgspec.structs.asdict(report or Report("unknown", 0, 0, 0))
        del known["plugin_data"], known["elections"]
        found.append(
            {
                "id": member,
                "reachable": member not in seen or seen[member].reachable,
                "lag": None if report is None else max(0, newest - report.applied_index),
                "agrees": same.get(member),
                **known,
                "trouble": faults.get(member) if report is None else trouble(report),
            }
        )
    return found


def trouble(report: Report) -> str | None:
    """What is wrong with a member, by its own report and compared with this node."""
    other = f"runs {report.version}, not {health.VERSION}" if report.version not in ("", health.VERSION) else None
    return "; ".join(filter(None, (report.trouble, other))) or None


def agreement(reports: Mapping[str, Report]) -> dict[str, bool]:
    """Whether each member has the state that most members at the same index have. A member that is alone at its index
    is left out."""
    verified = {member: report for member, report in reports.items() if report.cluster_hash}
    held: defaultdict[int, Counter[str | None]] = defaultdict(Counter)
    for report in verified.values():
        held[report.applied_index][report.cluster_hash] += 1
    return {
        member: 2 * held[report.applied_index][report.cluster_hash] > held[report.applied_index].total()
        for member, report in verified.items()
        if held[report.applied_index].total() > 1
    }
