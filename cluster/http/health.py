"""Reports the health of the node, with one document for people and monitors, and five probes for load balancers.

`GET /health` responds with 200 as long as the process serves requests, even if the node has not caught up or has no
leader. Otherwise a container's health check would restart the node, which helps in neither case. The probes respond
with 200 or 503 and one line of text.
"""

from collections.abc import Mapping
from http import HTTPStatus
from typing import Any, Literal, NamedTuple

from aiohttp import web

from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.indexing import INDEX_BUILDER
from cluster.http.project_status import STATUS_READER, build_project_status_fields
from cluster.http.request import (
    NODE_APP_KEY,
    READ_THROTTLE,
    get_committed_project,
    get_request_context,
    parse_int_parameter,
    parse_project_parameter,
)
from cluster.node.fault_tolerance import compute_fault_tolerance
from cluster.node.node import Node
from cluster.node.problems import list_broken_links, list_problems
from cluster.node.verdict import RefusalCause, judge_work
from cluster.providers.outbox import Outbox
from cluster.providers.provider import CountingProvider
from cluster.raft.driver import Role
from cluster.runtime.version import VERSION
from cluster.security.permissions import Permission, ProjectScope
from cluster.telemetry import logs
from cluster.telemetry.metrics import Gauges
from swoosh import state
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.state import ProjectOutline
from swoosh.status.project_status import get_project_condition

routes = web.RouteTableDef()


PROBE_PATHS = ("/health/live", "/health/ready", "/health/standalone", "/leader", "/follower")
"""Load balancers poll these paths."""
HIDDEN_PROBLEM = "has a problem; a key for all projects shows it"
"""The text of a problem may name any project, so a caller who may not read them all gets this instead."""


class QuorumStatus(NamedTuple):
    """Says whether this node is in contact with a majority, and how many more members may fail before the majority
    is lost.
    """

    heard: bool
    faults_left: int
    all_here: bool


@routes.get("/health")
@requires(Permission.NONE, before_catch_up=True)
async def get_health(request: web.Request) -> web.Response:
    """Respond with the node's health, in the fields that the design brief and release v1.0.0 define.

    A field is null until the node has verified its value. Monitors send no token, so anybody sees the condition of the
    project `default`. Any other project that the caller may not read looks like one that does not exist.
    """
    await request.app[READ_THROTTLE].wait()
    node = request.app[NODE_APP_KEY]
    project_id = parse_project_parameter(request)
    scope = get_request_context(request).scope
    may_read = project_id in scope
    project = get_committed_project(node, project_id) if may_read or project_id == DEFAULT_PROJECT else None
    if project is not None and may_read:  # only then does it say what the project waits for
        project = await request.app[STATUS_READER].read(project_id)
    raft = node.raft
    quorum = compute_quorum_status(node)
    snapshot = node.snapshots.newest_manifest
    return responses.build_ok_response(
        {
            "status": compute_health_status(node, quorum),
            "work": judge_work(node),
            "reason": node.health.reason,
            "problems": [
                {"code": each.code, "node": each.node, "subject": each.subject} for each in list_problems(node)
            ],
            "missing": node.health.unready_reasons,
            "node": node.config.node_id,
            "started_ms": node.started_ms,
            "consensus": {
                "role": raft.role.name.lower(),
                "leader": raft.leader,
                "term": raft.term,
                "commit_index": raft.commit_index,
                "last_applied": raft.applied_index,
                "quorum": quorum.heard,
                "faults_left": quorum.faults_left,
                "clock_ok": raft.are_clocks_in_agreement,
                "clock_trouble": raft.clock_problem,
                "clock_ms": node.clock.wall_us() // 1000,
                "log_ahead_ms": raft.log_ahead_of_clock_us // 1000,
                "peers": raft.list_peer_statuses(),
            },
            "log": {"first_index": raft.first_index, "last_index": raft.last_index},
            "disk": {"free_bytes": node.disk.free_bytes, **node.disk_space.build_status()},
            "slow": node.slow_parts.list_slow_parts(),
            "member_change": node.member_change.build_status(),
            "removed": node.greetings.is_removed,
            "installs": describe_snapshot_transfers(node),
            "lastSnapshotHLC": None if snapshot is None else snapshot.last_applied_hlc,
            "walLag": raft.commit_index - raft.applied_index,
            **_build_project_health_fields(node, project, may_read=may_read),
            "cluster_hash": node.machine.cluster_hash if node.health.has_caught_up else None,
            **node.checkpoints.build_status(),
            "scrub": node.scrubber.build_status() | ({} if scope.is_all else {"reading": ""}),
            "suspended": raft.suspended,
            "policy": node.secret_check.build_status(),
            "settings_differ": node.peer_checks.differing_settings(),
            "settings_compared": node.peer_checks.map_members_to_differing_settings(),
            "outbound": node.outbound_rules.closed(None) or "open",
            "breakers": _hide_details(node.outbound_rules.list_open_breakers(), scope),
            "providers": _hide_details(get_provider_problems(node), scope) if is_leader(node) else None,
            "outboxes": collect_outbox_gauges(node),
            "archive": bool(node.config.file.archive.path),
            "time_gaps": node.time_observer.build_status(),
            "cluster_id": node.machine.cluster_id,
            "bootstrap": node.bootstrap_hash,
            "version": VERSION,
            "chart_hash": node.chart.hash,
            "charts": [chart.hash for chart in node.machine.build.list_all_charts()],
            "insecure": node.insecure,
            "readers": describe_who_may_read(node),
            "certificate_until": None if node.certificate is None else node.certificate.expires_at,
            "caller_certificate_until": get_caller_certificate_expiry(node),
            "license_until": _get_license_expiry(node),
            "backup": node.reminders.describe_last_backup(with_reason=scope.is_all),
            "near_limits": node.reminders.list_near_limits(with_signers=scope.is_all),
        }
    )


def _hide_details(problems: Mapping[str, str | None], scope: ProjectScope) -> Mapping[str, str | None]:
    return problems if scope.is_all else {name: problem and HIDDEN_PROBLEM for name, problem in problems.items()}


def get_caller_certificate_expiry(node: Node) -> int | None:
    """Return when the certificate for clients expires, in seconds since 1970.

    Return None if the node serves clients without TLS.
    """
    return None if node.caller_certificate is None else node.caller_certificate.expires_at


def _get_license_expiry(node: Node) -> int | None:
    """Return when the license ends, in seconds since 1970, or None if nobody has to renew it by hand."""
    license = node.license.describe_license()
    return license["valid_until"] if license and license["has_end"] and not node.config.file.kaching.url else None


def describe_who_may_read(node: Node) -> dict[str, Literal["anybody", "token", "nobody"]]:
    """Say who can read projects and tasks, both through SWOOSH's own routes such as `/state` and through WHOOSH's
    routes.
    """
    access = node.config.whoosh.access
    whoosh: Literal["anybody", "token", "nobody"]
    if access.anonymous:
        whoosh = "anybody"
    elif access.tokens or access.provider.keys:
        whoosh = "token"
    else:
        whoosh = "nobody"
    return {
        "state": "token" if node.config.read_tokens else "anybody",
        "whoosh": whoosh,
    }


def get_provider_problems(node: Node) -> dict[str, str | None]:
    """Return the current problem of each outside system, with secrets redacted."""
    redacted, _ = node.secret_check.scanner.redact({provider.name: provider.problem for provider in node.providers})
    return dict(redacted)


def is_leader(node: Node) -> bool:
    """Return whether this node is the leader. Only the leader talks to outside systems."""
    return node.raft.role is Role.LEADER


def collect_outbox_gauges(node: Node) -> dict[str, dict[str, int | float]] | None:
    """Return the gauge values of each outbox that has a sink, by the outbox's name.

    Return None on a follower, since only the leader delivers records.
    """
    if not is_leader(node):
        return None
    now_us = node.clock.wall_us()
    return {each.name: each.collect_gauges(now_us) for each in node.providers if isinstance(each, Outbox)}


def compute_quorum_status(node: Node) -> QuorumStatus:
    """Compute the status of the quorum as this node sees it."""
    peers = node.raft.list_peer_statuses()
    broken = list_broken_links(node)
    available = [peer.id for peer in peers if peer.reachable and peer.counts]
    if not node.raft.is_rejoining:
        available.append(node.config.node_id)
    majority = (len(peers) + 1) // 2 + 1
    return QuorumStatus(
        node.raft.has_quorum_contact(),
        compute_fault_tolerance(available, majority, broken),
        len(available) == len(peers) + 1 and not broken,
    )


def describe_snapshot_transfers(node: Node) -> dict[str, Any]:
    """Describe the snapshot transfers to and from this node.

    Also name the members for which the leader keeps old log entries.
    """
    lent = node.donor.active_download
    return {
        "here": node.installer.progress,
        "lent": None if lent is None else {"peer": lent.peer, "index": lent.index},
        "waited_for": node.raft.retention.list_active_leases(),
    }


def collect_node_gauges(node: Node, *, watchers: int) -> Gauges:
    """Return the current values of the node's gauges."""
    raft = node.raft
    quorum = compute_quorum_status(node)
    peers = raft.list_peer_statuses()
    usage = node.disk_space.usage
    automatic = node.leader_work.automatic
    work = judge_work(node)
    return Gauges(
        work_refused={cause.value: cause is work.cause for cause in RefusalCause},
        role=raft.role.name.lower(),
        term=raft.term,
        commit_index=raft.commit_index,
        applied_index=raft.applied_index,
        first_index=raft.first_index,
        last_index=raft.last_index,
        installing=node.installer.progress is not None,
        quorum=quorum.heard,
        faults_left=quorum.faults_left,
        clock_ok=raft.are_clocks_in_agreement,
        ready=not node.health.unready_reasons,
        recovery_s=node.health.recovery_s,
        checkpoint_index=0 if node.store.checkpoint is None else node.store.checkpoint.at,
        halted=node.checkpoints.halted is not None,
        cached_projects=len(node.machine.cache),
        project_cache_bytes=node.machine.cache.measure_bytes(),
        project_loads=node.machine.cache.loads,
        is_project_cache_too_small=node.machine.cache.is_too_small,
        recovering_projects=len(automatic.recovering_projects) if automatic else 0,
        projects_without_runner=automatic.count_projects_without_runner() if automatic else 0,
        degraded_projects=len(automatic.degraded_projects) if automatic else 0,
        recent_crashes=node.events.count_recent_crashes(),
        is_restart_due=bool(node.health.keys_needing_restart),
        broken_links=dict.fromkeys(list_broken_links(node), True),
        scrub_passes=node.scrubber.passes,
        scrub_steps=node.scrubber.steps,
        peers_reachable={peer.id: peer.reachable for peer in peers},
        peers_lag={peer.id: peer.lag for peer in peers},
        peers_forwardable={peer.id: peer.id not in node.peer_checks.unreachable for peer in peers if peer.reachable},
        settings_differ={
            setting: len(others) for setting, others in node.peer_checks.map_settings_to_differing_members().items()
        },
        watchers=watchers,
        disk_stalled_s=raft.disk_stall_seconds or 0.0,
        slow_parts={(each.part.value, each.peer or ""): each.seconds for each in node.slow_parts.list_slow_parts()},
        disk_free_bytes=node.disk.free_bytes,
        is_disk_low=node.disk.is_low,
        disk_used_bytes={} if usage is None else {part.value: size for part, size in usage.parts.items()},
        store_live_bytes=None if usage is None else usage.live_bytes,
        disk_seconds_left=node.disk_space.seconds_left,
        findings=node.secret_check.counts,
        policy_agrees=node.secret_check.build_status()["agrees"],
        outbound_open=node.outbound_rules.closed(None) is None,
        outbound_seconds_left=node.outbound_rules.seconds_left(),
        breakers_open=len(node.outbound_rules.list_open_breakers()),
        outbound_calls=node.outbound_rules.counts,
        outboxes=collect_outbox_gauges(node) or {},
        certificate_seconds_left=_compute_seconds_until_expiry(
            node, None if node.certificate is None else node.certificate.expires_at
        ),
        caller_certificate_seconds_left=_compute_seconds_until_expiry(node, get_caller_certificate_expiry(node)),
        is_certificate_expiring=None if node.certificate is None else node.certificate.is_expiring,
        is_caller_certificate_expiring=None if node.caller_certificate is None else node.caller_certificate.is_expiring,
        log_writes_dropped=logs.get_dropped_write_count(),
        backup_age_s=node.reminders.describe_last_backup().age_s,
        has_backup_failed=node.reminders.describe_last_backup().failure is not None,
        limits_used={each.name: each.ratio for each in node.reminders.list_limit_usage()},
        is_license_active=node.license.is_active(),
        license_seconds_left=_compute_seconds_until_expiry(node, _get_license_expiry(node)),
        snapshot_check_running_s=node.snapshots.seconds_in_current_check,
        is_cleanup_pending=node.cleanup.progress.is_pending,
        providers_well={provider.name: provider.problem is None for provider in node.providers}
        if is_leader(node)
        else {},
        providers_counts={
            provider.name: provider.counts for provider in node.providers if isinstance(provider, CountingProvider)
        },
    )


def _compute_seconds_until_expiry(node: Node, expires_at: int | None) -> float | None:
    return None if expires_at is None else expires_at - node.clock.wall_us() / 1e6


def compute_health_status(node: Node, quorum: QuorumStatus) -> str:
    """Return `healthy`, `degraded`, `cold`, `no_leader` or `diverged`.

    A node that disagrees with a majority ends its process, so it never reports a status. `diverged` means that hashes
    differ and no majority shows which is right.
    """
    if node.checkpoints.halted is not None:
        return "diverged"
    if not node.health.has_caught_up:
        return "cold"
    if node.raft.leader is None or not quorum.heard:
        return "no_leader"
    return (
        "healthy"
        if quorum.all_here and node.raft.are_clocks_in_agreement and node.health.reason is None
        else "degraded"
    )


def _build_project_health_fields(node: Node, project: ProjectOutline | None, *, may_read: bool) -> dict[str, Any]:
    """Build the fields of `GET /health` that describe one project.

    `waiting_for` quotes the project's texts, so it is null unless the caller ``may_read`` the project.
    """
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
    control = state.derive_control_flags(project.regions)
    status = (
        {"condition": get_project_condition(project.regions), "waiting_for": None}
        if not may_read
        else build_project_status_fields(node, project.id, project.regions)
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
@requires(Permission.NONE, before_catch_up=True)
async def get_liveness_probe(request: web.Request) -> web.Response:
    """Respond with 200 as long as the process is running."""
    return responses.build_health_probe_response(True, "live")


@routes.get("/health/ready")
@requires(Permission.NONE)
async def get_readiness_probe(request: web.Request) -> web.Response:
    """Respond with 200 if a request would succeed now, and the node is at most `max_lag` entries behind the leader."""
    lag = request.app[NODE_APP_KEY].raft.entries_behind_leader
    if "max_lag" in request.query and lag > parse_int_parameter(request, "max_lag", 0):
        return responses.build_health_probe_response(False, f"{lag} entries behind")
    problem = _find_probe_problem(request)
    if problem is None and request.app[INDEX_BUILDER].delays_readiness:
        problem = "this node is building its indexes"
    return responses.build_health_probe_response(problem is None, problem or "ready")


@routes.get("/health/standalone")
@requires(Permission.NONE, before_catch_up=True)
async def get_standalone_probe(request: web.Request) -> web.Response:
    """Respond as the readiness probe does, but with 404 if this node may pass requests on to a WHOOSH.

    Only without a WHOOSH may a proxy repeat a write on WHOOSH's routes. Nodes of 0.14.0 also respond with 404.
    """
    if request.app[NODE_APP_KEY].config.whoosh.legacy_url:
        return web.Response(status=HTTPStatus.NOT_FOUND, text="this node is in front of a WHOOSH\n")
    problem = _find_probe_problem(request)
    return responses.build_health_probe_response(problem is None, problem or "standalone")


@routes.get("/leader")
@requires(Permission.NONE)
async def get_leader_probe(request: web.Request) -> web.Response:
    """Respond with 200 if this node is the leader and is ready."""
    return _build_role_probe_response(request, Role.LEADER)


@routes.get("/follower")
@requires(Permission.NONE)
async def get_follower_probe(request: web.Request) -> web.Response:
    """Respond with 200 if this node follows a leader and is ready."""
    return _build_role_probe_response(request, Role.FOLLOWER)


def _build_role_probe_response(request: web.Request, wanted: Role) -> web.Response:
    raft = request.app[NODE_APP_KEY].raft
    problem = _find_probe_problem(request)
    holds = raft.role is wanted and raft.leader is not None and problem is None
    return responses.build_health_probe_response(
        holds, f"{raft.role.name.lower()}, leader {raft.leader or 'unknown'}, {problem or 'ready'}"
    )


def _find_probe_problem(request: web.Request) -> str | None:
    """Return why the load balancer that asks should not use this node, if there is a reason."""
    node = request.app[NODE_APP_KEY]
    expected = request.headers.get(responses.CLUSTER_HEADER)
    cluster_id = node.machine.cluster_id
    if expected and expected != cluster_id:
        return f"this node belongs to another cluster, {cluster_id}; correct its address in DNS or the load balancer"
    return node.health.unready_reason


@requires(Permission.NONE)
async def respond_with_allowed_probe_methods(request: web.Request) -> web.Response:
    """Respond with the HTTP methods that a probe allows."""
    return responses.build_options_response("GET", "HEAD", "OPTIONS")


for path in PROBE_PATHS:
    routes.options(path)(respond_with_allowed_probe_methods)
