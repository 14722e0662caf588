"""Lists everything that a node knows to be wrong. `swoosh status`, the page and the history of events show this list.

To add a problem, give it a `NodeProblemCode`, and yield it here or pass it to `NodeHealthTracker.add_warning`.
"""

from collections.abc import Iterator
from dataclasses import replace

from cluster.events.history import CRASH_LOOP_CRASHES, CRASH_LOOP_SECONDS
from cluster.events.problems import BACKUP_OVERDUE_SECONDS, NodeProblem, NodeProblemCode
from cluster.node.fault_tolerance import MemberLink, describe_broken_link
from cluster.node.observed import ObservedNode
from cluster.node.reminders import BackupState
from cluster.node.slow_parts import MachinePart, SlowPart
from cluster.node.verdict import RefusalCause, judge_work
from cluster.providers.outbox import Outbox
from cluster.raft.driver import Role
from cluster.runtime.system_errors import append_system_error


def list_problems(node: ObservedNode) -> list[NodeProblem]:
    """List the current problems of the node, of its peers, and of the cluster."""
    return [
        *iter_own_problems(node),
        *_iter_unreachable_peers(node),
        *_iter_slow_parts(node),
        *_iter_cluster_problems(node),
    ]


def list_broken_links(node: ObservedNode) -> list[MemberLink]:
    """List the links that are down although both their ends run, as far as this node knows."""
    return node.peer_checks.list_broken_links({peer.id: peer.reachable for peer in node.raft.list_peer_statuses()})


def iter_own_problems(node: ObservedNode) -> Iterator[NodeProblem]:
    """Yield the problems that are shown in the node's own row.

    Only those of `node.health` make it `degraded`. Settings, for example, are changed node by node, and a script that
    changes them waits for each node to be healthy.
    """
    me = node.config.node_id
    yield from node.health.list_problems()
    for link in list_broken_links(node):
        if me in link:
            yield NodeProblem(NodeProblemCode.LINK_BROKEN, link[0], describe_broken_link(link), link[1])
    for setting, others in node.peer_checks.differing_settings().items():
        details = f"{setting} differs from {' and '.join(others)}"
        yield NodeProblem(
            NodeProblemCode.SETTINGS_DIFFER, None, f"{setting} differs between the nodes", setting, details
        )
    if keys := node.health.keys_needing_restart:
        yield NodeProblem(NodeProblemCode.RESTART_DUE, me, f"restart it to apply the change of {', '.join(keys)}")
    if node.machine.cache.is_too_small:
        text = "the projects in use do not fit into its cache; raise project_cache_mib"
        yield NodeProblem(NodeProblemCode.CACHE_TOO_SMALL, me, text)
    yield from _iter_provider_problems(node)
    if cleanup := node.cleanup.progress.problem:
        yield NodeProblem(NodeProblemCode.CLEANUP, me, cleanup)
    if node.events.is_unwritable:
        text = append_system_error("its history of events cannot be written", node.events.last_write_error)
        yield NodeProblem(NodeProblemCode.HISTORY_UNWRITABLE, me, text)
    if (crashes := node.events.count_recent_crashes()) >= CRASH_LOOP_CRASHES:
        minutes = CRASH_LOOP_SECONDS // 60
        text = f"it keeps restarting: it has crashed {crashes} times in {minutes} minutes; `swoosh events` says how"
        yield NodeProblem(NodeProblemCode.RESTARTING, me, text)


def _iter_provider_problems(node: ObservedNode) -> Iterator[NodeProblem]:
    if node.raft.role is not Role.LEADER:
        return
    for provider in node.providers:
        if problem := provider.problem:
            text = f"the integration {provider.name} has a problem on {node.config.node_id}"
            if isinstance(provider, Outbox):
                text = f"{node.config.node_id} cannot deliver to the sink {provider.name}"
            yield NodeProblem(
                NodeProblemCode.PROVIDER,
                None,
                append_system_error(text, problem),
                subject=provider.name,
                details=f"{provider.name}: {node.secret_check.scanner.redact_text(problem)}",
                is_seen_only_by_leader=True,
            )


def _iter_unreachable_peers(node: ObservedNode) -> Iterator[NodeProblem]:
    if not node.raft.is_voter:
        return
    for peer in node.raft.list_peer_statuses():
        if not peer.reachable:
            silence = (peer.last_contact_ms or 0) / 1000
            yield NodeProblem(NodeProblemCode.UNREACHABLE, peer.id, "cannot be reached", age_seconds=silence)


def _iter_slow_parts(node: ObservedNode) -> Iterator[NodeProblem]:
    me = node.config.node_id
    for slow in node.slow_parts.list_slow_parts():
        if slow.peer is not None and slow.peer not in node.raft.get_peer_hello_messages():
            continue  # the link has ended, and only its old samples are left
        course = node.slow_parts.measure_course(slow)
        usual = _describe_slow_part(me, slow, slow.seconds)
        yield replace(
            _describe_slow_part(me, slow, course.worst_seconds),
            details=usual.text,
            age_seconds=course.age_seconds,
            recovered_seconds=course.recovered_seconds,
            severity=course.worst_seconds,
        )


def _describe_slow_part(me: str, slow: SlowPart, seconds: float) -> NodeProblem:
    delay = f"{seconds * 1000:.0f} ms"
    if slow.peer is not None:
        one, other = sorted((me, slow.peer))
        text = f"the link between {one} and {other} is slow: messages take {delay}"
        return NodeProblem(NodeProblemCode.SLOW_LINK, one, text, other)
    if slow.part is MachinePart.DISK:
        return NodeProblem(NodeProblemCode.SLOW_DISK, me, f"its disk is slow: a sync takes {delay}")
    text = f"its processor is slow, or its process keeps freezing: it waits {delay} at a time"
    return NodeProblem(NodeProblemCode.SLOW_PROCESSOR, me, text)


def _iter_cluster_problems(node: ObservedNode) -> Iterator[NodeProblem]:
    if node.checkpoints.halted is not None:
        yield NodeProblem(NodeProblemCode.DIVERGED, None, node.checkpoints.halted)
    if node.raft.role is not Role.LEADER or not node.health.has_caught_up:
        return
    work = judge_work(node)
    if work.is_refused_by_leader:
        refusal = _build_leader_problem(NodeProblemCode.WORK_REFUSED, f"accepted no work: {work.reason}", work.cause)
        if work.cause is RefusalCause.CLOCK and (clocks := node.raft.describe_clock_problem()):
            refusal = replace(refusal, text=f"accepted no work: {clocks.observation}", details=refusal.text)
        yield refusal
    backup = node.reminders.describe_last_backup()
    if backup.failure is not None:
        yield _build_leader_problem(NodeProblemCode.BACKUP_FAILED, "the last backup has failed")
    if backup.state is BackupState.FINISHED and backup.age_s > BACKUP_OVERDUE_SECONDS:
        yield _build_leader_problem(NodeProblemCode.BACKUP_OVERDUE, "a backup is overdue")
    for usage in node.reminders.list_near_limits(with_signers=False):
        text = f"{usage.used:,} of {usage.limit:,} {usage.name} are used"
        yield replace(_build_leader_problem(NodeProblemCode.LIMIT_NEAR, text, usage.name), severity=usage.used)
    automatic = node.leader_work.automatic
    if automatic and automatic.recovering_projects:
        yield _build_leader_problem(NodeProblemCode.PROJECTS_RECOVERING, "a project is in RECOVERY")
    if automatic and automatic.degraded_projects:
        yield _build_leader_problem(NodeProblemCode.PROJECTS_DEGRADED, "the environment of a project is degraded")


def _build_leader_problem(code: NodeProblemCode, text: str, subject: str | None = None) -> NodeProblem:
    return NodeProblem(code, None, text, subject, is_seen_only_by_leader=True)
