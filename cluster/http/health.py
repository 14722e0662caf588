"""Health of the node: one document for people and monitors, and four probes for load balancers.

`GET /health` answers 200 as long as the process serves requests, even if the node is cold or has no leader. Otherwise a
container's health check would restart the node, which helps in neither case. The probes answer 200 or 503 with one line
of text.
"""

from __future__ import annotations

from importlib.metadata import PackageNotFoundError, version
from typing import Any, Literal, NamedTuple

from aiohttp import web

from cluster.http import responses
from cluster.http.project_status import status_fields
from cluster.http.request import NODE, READ_THROTTLE, head_of, number, project_of
from cluster.node.node import Node
from cluster.providers.outbox import Outbox
from cluster.providers.provider import CountingProvider
from cluster.raft.driver import Role
from cluster.telemetry import logs
from cluster.telemetry.metrics import Gauges
from swoosh import state
from swoosh.project_status import condition_of
from swoosh.state import Project

routes = web.RouteTableDef()

try:
    VERSION = version("swoosh")
except PackageNotFoundError:  # run from a source tree that was never installed
    VERSION = "source"


PROBES = ("/health/live", "/health/ready", "/leader", "/follower")
"""For load balancers."""


class Quorum(NamedTuple):
    """Whether this node hears a majority, and how many more members may fail before the majority is lost."""

    heard: bool
    faults_left: int
    all_here: bool


@routes.get("/health")
async def get_health(request: web.Request) -> web.Response:
    """The node's health, with the fields of the brief and of v1.0.0. Fields are null until the node has verified their
    values.
    """
    await request.app[READ_THROTTLE].wait()
    node = request.app[NODE]
    raft = node.raft
    quorum, snapshot = quorum_of(node), node.snapshots.newest
    return responses.ok(
        {
            "status": status_of(node, quorum),
            "reason": node.health.reason,
            "missing": node.health.unready_reasons,
            "node": node.config.node_id,
            "consensus": {
                "role": raft.role.name.lower(),
                "leader": raft.leader,
                "term": raft.term,
                "commit_index": raft.commit_index,
                "last_applied": raft.applied_index,
                "quorum": quorum.heard,
                "faults_left": quorum.faults_left,
                "clock_ok": raft.clock_ok,
                "clock_trouble": raft.clock_problem,
                "clock_ms": node.clock.wall_us() // 1000,
                "log_ahead_ms": raft.log_ahead_us // 1000,
                "peers": raft.peers(),
            },
            "log": {"first_index": raft.first_index, "last_index": raft.last_index},
            "disk": {"free_bytes": node.disk.free_bytes, **node.disk_space.build_status()},
            "member_change": node.member_change.build_status(),
            "removed": node.greetings.is_removed,
            "installs": installs_of(node),
            "lastSnapshotHLC": None if snapshot is None else snapshot.last_applied_hlc,
            "walLag": raft.commit_index - raft.applied_index,
            **_of_project(node, head_of(node, project_of(request))),
            "cluster_hash": node.machine.cluster_hash if node.health.caught_up else None,
            **node.checkpoints.build_status(),
            "scrub": node.scrubber.build_status(),
            "suspended": raft.suspended,
            "policy": node.secret_check.build_status(),
            "settings_differ": node.peer_checks.differing_settings(),
            "outbound": node.outbound_rules.closed(None) or "open",
            "breakers": node.outbound_rules.resting(),
            "providers": troubles_of(node) if leads(node) else None,
            "outboxes": outboxes_of(node),
            "archive": bool(node.config.file.archive.path),
            "cluster_id": node.machine.cluster_id,
            "version": VERSION,
            "chart_hash": node.chart.hash,
            "charts": [chart.hash for chart in node.machine.build.every()],
            "insecure": node.insecure,
            "readers": readers_of(node),
            "certificate_until": None if node.certificate is None else node.certificate.expires_at,
            "caller_certificate_until": caller_certificate_until(node),
        }
    )


def caller_certificate_until(node: Node) -> int | None:
    """When the certificate for callers expires, in seconds since 1970; None if the node serves them without TLS."""
    return None if node.caller_certificate is None else node.caller_certificate.expires_at


def readers_of(node: Node) -> dict[str, Literal["anybody", "token", "nobody"]]:
    """Who can read projects and tasks: through `/state` and SWOOSH's other reads, and through WHOOSH's routes."""
    access = node.config.whoosh.access
    return {
        "state": "token" if node.config.read_tokens else "anybody",
        "whoosh": "anybody" if access.anonymous else "token" if access.tokens or access.provider.keys else "nobody",
    }


def troubles_of(node: Node) -> dict[str, str | None]:
    """The current problem of each outside system, with secrets redacted."""
    told, _ = node.secret_check.scanner.redact({provider.name: provider.problem for provider in node.providers})
    return dict(told)


def leads(node: Node) -> bool:
    """Whether this node is the leader. Only the leader talks to outside systems."""
    return node.raft.role is Role.LEADER


def outboxes_of(node: Node) -> dict[str, dict[str, int | float]] | None:
    """Counts of each outbox that has a sink. Null on followers: only the leader delivers."""
    if not leads(node):
        return None
    now_us = node.clock.wall_us()
    return {each.name: each.gauges(now_us) for each in node.providers if isinstance(each, Outbox)}


def quorum_of(node: Node) -> Quorum:
    """The quorum as this node sees it."""
    peers = node.raft.peers()
    here = (not node.raft.rejoining) + sum(peer.reachable and peer.counts for peer in peers)
    majority = (len(peers) + 1) // 2 + 1
    return Quorum(node.raft.has_quorum_contact(), max(0, here - majority), here == len(peers) + 1)


def installs_of(node: Node) -> dict[str, Any]:
    """Snapshot transfers: to this node, from this node, and the members for which the leader keeps its log."""
    lent = node.donor.loan
    return {
        "here": node.installer.progress,
        "lent": None if lent is None else {"peer": lent.peer, "index": lent.index},
        "waited_for": node.raft.retention.leases(),
    }


def gauges(node: Node, *, watchers: int) -> Gauges:
    """The values of the node's gauges."""
    raft, quorum = node.raft, quorum_of(node)
    peers, usage = raft.peers(), node.disk_space.usage
    return Gauges(
        role=raft.role.name.lower(),
        term=raft.term,
        commit_index=raft.commit_index,
        applied_index=raft.applied_index,
        first_index=raft.first_index,
        last_index=raft.last_index,
        installing=node.installer.progress is not None,
        quorum=quorum.heard,
        faults_left=quorum.faults_left,
        clock_ok=raft.clock_ok,
        ready=not node.health.unready_reasons,
        recovery_s=node.health.recovery_s,
        checkpoint_index=0 if node.store.checkpoint is None else node.store.checkpoint.at,
        halted=node.checkpoints.halted is not None,
        scrub_passes=node.scrubber.passes,
        scrub_steps=node.scrubber.steps,
        peers_reachable={peer.id: peer.reachable for peer in peers},
        peers_lag={peer.id: peer.lag for peer in peers},
        peers_forwardable={peer.id: peer.id not in node.peer_checks.unreachable for peer in peers if peer.reachable},
        settings_differ={setting: len(others) for setting, others in node.peer_checks.compare_settings().items()},
        watchers=watchers,
        disk_stalled_s=raft.stalled_s or 0.0,
        disk_free_bytes=node.disk.free_bytes,
        disk_used_bytes={} if usage is None else {part.value: size for part, size in usage.parts.items()},
        store_live_bytes=None if usage is None else usage.live_bytes,
        disk_seconds_left=node.disk_space.seconds_left,
        findings=node.secret_check.counts,
        policy_agrees=node.secret_check.build_status()["agrees"],
        outbound_open=node.outbound_rules.closed(None) is None,
        outbound_seconds_left=node.outbound_rules.seconds_left(),
        breakers_open=len(node.outbound_rules.resting()),
        outbound_calls=node.outbound_rules.counts,
        outboxes=outboxes_of(node) or {},
        certificate_seconds_left=_seconds_until(
            node, None if node.certificate is None else node.certificate.expires_at
        ),
        caller_certificate_seconds_left=_seconds_until(node, caller_certificate_until(node)),
        log_writes_dropped=logs.dropped(),
        backup_age_s=node.clock.monotonic() - node.donor.backed_up_at,
        snapshot_check_running_s=node.snapshots.check_running_s,
        is_cleanup_pending=node.cleanup.progress.is_pending,
        providers_well={provider.name: provider.problem is None for provider in node.providers} if leads(node) else {},
        providers_counts={
            provider.name: provider.counts for provider in node.providers if isinstance(provider, CountingProvider)
        },
    )


def _seconds_until(node: Node, expires_at: int | None) -> float | None:
    return None if expires_at is None else expires_at - node.clock.wall_us() / 1e6


def status_of(node: Node, quorum: Quorum) -> str:
    """`healthy`, `degraded`, `cold`, `no_leader` or `diverged`.

    A node that disagrees with a majority ends its process, so it never answers here. `diverged` means that hashes
    differ and no majority shows which is right.
    """
    if node.checkpoints.halted is not None:
        return "diverged"
    if not node.health.caught_up:
        return "cold"
    if node.raft.leader is None or not quorum.heard:
        return "no_leader"
    return "healthy" if quorum.all_here and node.raft.clock_ok and node.health.reason is None else "degraded"


def _of_project(node: Node, project: Project | None) -> dict[str, Any]:
    """Anybody may read these fields. So what the project waits for is left out where other reads need a token."""
    if project is None or not isinstance(project.regions, state.ProjectRegions):
        names = (
            "licensed",
            "quarantined",
            "degraded",
            "recovering",
            "condition",
            "waiting_for",
            "hlc_last",
            "state_hash",
        )
        return dict.fromkeys(names)
    control = state.control(project.regions)
    status = (
        {"condition": condition_of(project.regions), "waiting_for": None}
        if node.config.read_tokens
        else status_fields(node, project.id, project.regions)
    )
    return {
        "licensed": project.regions.boot.licensed and project.regions.license.phase != "EXPIRED",
        "quarantined": project.quarantined,
        "degraded": control["Degraded"],
        "recovering": control["Recovering"],
        **status,
        "hlc_last": project.regions.hlc_last.hlc,
        "state_hash": project.state_hash,
    }


# --- probes -----------------------------------------------------------------------------------------------------------


@routes.get("/health/live")
async def get_live(request: web.Request) -> web.Response:
    """The process is running."""
    return responses.probe(True, "live")


@routes.get("/health/ready")
async def get_ready(request: web.Request) -> web.Response:
    """The node has caught up, hears a majority, can forward to the leader, and is at most `max_lag` entries behind the
    commits it knows of."""
    node = request.app[NODE]
    lag = node.raft.commit_index - node.raft.applied_index
    if "max_lag" in request.query and lag > number(request, "max_lag", 0):
        return responses.probe(False, f"{lag} entries behind")
    return responses.probe(not node.health.unready_reasons, "; ".join(node.health.unready_reasons) or "ready")


@routes.get("/leader")
async def get_leader(request: web.Request) -> web.Response:
    """This node is the leader."""
    return _role(request.app[NODE], Role.LEADER)


@routes.get("/follower")
async def get_follower(request: web.Request) -> web.Response:
    """This node follows a leader."""
    return _role(request.app[NODE], Role.FOLLOWER)


def _role(node: Node, wanted: Role) -> web.Response:
    role, leader = node.raft.role, node.raft.leader
    holds = role is wanted and leader is not None and not node.health.unready_reasons
    return responses.probe(
        holds, f"{role.name.lower()}, leader {leader or 'unknown'}, {node.health.unready_reason or 'ready'}"
    )


async def options(request: web.Request) -> web.Response:
    """The methods of a probe."""
    return responses.options("GET", "HEAD", "OPTIONS")


for path in PROBES:
    routes.options(path)(options)
