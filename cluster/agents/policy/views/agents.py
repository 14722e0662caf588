"""Builds the web page's list of a project's agents, with the current activity of each.

The board knows every agent that has claimed a task, on any machine. Idle, paused and reviewing agents are known
individually only to the process that runs them. If another process runs them, they are shown as one row for each pool.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator

import msgspec

from cluster.agents.policy.scheduling.routing import format_label_phrase
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.task_status import AgentAwaitingAnswer
from cluster.agents.policy.status.usage import UsageSummary, summarize_usage
from cluster.agents.policy.views.cards import Badge, ColourTone, TaskLink, build_task_link
from cluster.agents.policy.views.source import AgentActivity, BoardViewInputs, LocalAgent
from cluster.agents.policy.views.wording import to_sentence_case
from cluster.common.text import format_count_with_noun, to_short_line
from swoosh.board_council import BoardCouncil
from swoosh.state import AttemptRole, BoardTask, PoolPause, TaskState, UsageTotal
from swoosh.subjects import mark_rules, mark_task

_BADGE_BY_ACTIVITY = {
    AgentActivity.WORKING: Badge("Working", ColourTone.ACTIVE),
    AgentActivity.REVIEWING: Badge("Reviewing", ColourTone.ACTIVE),
    AgentActivity.WAITING: Badge("Waits for you", ColourTone.WARNING),
    AgentActivity.PAUSED: Badge("Paused", ColourTone.WARNING),
    AgentActivity.STOPPED: Badge("Stopped", ColourTone.DANGER),
    AgentActivity.IDLE: Badge("Idle"),
}


class AgentListRow(msgspec.Struct, frozen=True, kw_only=True):
    """Describes one agent for the page.

    Attributes:
        status: It shows the ``activity`` in words. It also says when a claim has outlasted its lease.
        since_ms: It is None for the agents of another process that have no task.
        detail: It says what the agent does, or why it does nothing.
        used: It is the usage that its running attempt has reported so far.
        local: It is true if the agent runs in the process that serves this view.
        seen: It is the mark of the task that it has claimed, or else of the board's rules if it ``can_resume``.
        can_resume: It has paused after an error, and a person may let it try again now.
    """

    name: str
    activity: AgentActivity
    status: Badge
    since_ms: int | None
    task: TaskLink | None
    detail: str | None
    used: UsageSummary | None
    local: bool
    seen: str | None = None
    can_resume: bool = False


def build_agent_rows(source: BoardViewInputs, limit: int) -> tuple[list[AgentListRow], int]:
    """Return the web page's rows for the first ``limit`` agents, sorted by name, and the total number of rows.

    An agent that has claimed several tasks gets one row for each task. A council has one row for each member.
    """
    claims = source.get_tasks_in_state(TaskState.CLAIMED)
    local = {agent.name: agent for agent in source.agents}
    claimants = {task.agent for task in claims.values()}
    rows = [_build_row_for_agent_without_claim(agent, source) for agent in source.agents if agent.name not in claimants]
    rows += _build_remote_pool_rows(claimants - local.keys(), source)
    total = len(rows) + len(claims)
    first = sorted(claims.items(), key=lambda claim: _get_natural_sort_key(claim[1].agent))[:limit]
    rows[:0] = [_build_row_for_agent_with_claim(name, task, local.get(task.agent), source) for name, task in first]
    if source.board.council:
        rows = list(_join_rows_of_members(rows, source.board.council))
        total = len(rows)
    return sorted(rows, key=lambda row: _get_natural_sort_key(row.name))[:limit], total


def _join_rows_of_members(rows: Iterable[AgentListRow], council: BoardCouncil) -> Iterator[AgentListRow]:
    """Yield one row for all workers and reviewers of a member. It shows the one that matters most to a person."""
    members = {seat.agent for seat in council.seats}
    groups = dict[str, list[AgentListRow]]()
    for row in rows:
        member = re.sub(r"(?:-review)?-\d+$", "", row.name)
        groups.setdefault(member if member in members and row.name not in members else row.name, []).append(row)
    for name, own in groups.items():
        first, *others = sorted(
            own,
            key=lambda row: (
                row.activity is not AgentActivity.WAITING,
                not row.task,
                row.activity is AgentActivity.IDLE,
            ),
        )
        also = ", ".join(row.task.id for row in others if row.task)
        detail = to_short_line("; ".join(filter(None, (also and f"also on {also}", first.detail)))) or None
        yield msgspec.structs.replace(first, name=name, detail=detail)


def _get_natural_sort_key(name: str) -> tuple[str, int, str]:
    return name.rstrip("0123456789"), len(name), name


def _build_row_for_agent_with_claim(
    name: str, task: BoardTask, local: LocalAgent | None, source: BoardViewInputs
) -> AgentListRow:
    activity = AgentActivity.WORKING
    detail = task.note
    if isinstance(found := source.get_task_status(name), AgentAwaitingAnswer):
        activity = AgentActivity.WAITING
        detail = found.request.text
    elif local and (local.activity, local.task) == (AgentActivity.WORKING, name):
        detail = local.detail or detail
    return AgentListRow(
        name=to_short_line(task.agent),
        activity=activity,
        status=_BADGE_BY_ACTIVITY[activity]
        if task.expires_ms > source.now_ms
        else Badge("No heartbeat", ColourTone.DANGER),
        since_ms=task.since_ms,
        task=build_task_link(name, source),
        detail=to_short_line(detail) or None,
        used=summarize_usage(UsageTotal(task.so_far)) if task.so_far else None,
        local=local is not None,
        seen=mark_task(task),
    )


def _build_remote_pool_rows(claimants: Iterable[str], source: BoardViewInputs) -> Iterator[AgentListRow]:
    """Yield one row for each agent pool that another process runs. The row stands for the pool's agents without a task.

    ``claimants`` names the agents that have claimed a task. They are matched to their pools by name, since the names in
    one pool differ only in their number.
    """
    busy = Counter(map(_strip_agent_number, claimants))
    for role, word in ((AttemptRole.WORK, "worker"), (AttemptRole.REVIEW, "reviewer")):
        for first, pool in source.find_pools_of_other_processes(role).items():
            name = source.get_principal_name(first)
            stem = _strip_agent_number(name)
            at_work = min(busy[stem], pool.size) if role is AttemptRole.WORK else 0
            busy[stem] -= at_work
            if at_work == pool.size:
                continue
            activity = AgentActivity.IDLE if pool.available else AgentActivity.PAUSED
            labels = f", with {format_label_phrase(pool.labels)}" if pool.labels else ""
            detail = f"{format_count_with_noun(pool.size - at_work, word)} of the kind {pool.kind}{labels}"
            if pool.pause:
                detail = to_sentence_case(_describe_pool_pause(pool.pause))
            can_resume = bool(pool.pause and pool.pause.until_ms) and not source.board.rules.paused
            yield AgentListRow(
                name=to_short_line(name if pool.size == 1 or source.board.council else stem),
                activity=activity,
                status=Badge("Present")
                if pool.available and role is AttemptRole.REVIEW
                else _BADGE_BY_ACTIVITY[activity],
                since_ms=None,
                task=None,
                detail=to_short_line(detail),
                used=None,
                local=False,
                seen=mark_rules(source.board.rules) if can_resume else None,
                can_resume=can_resume,
            )


def _describe_pool_pause(pause: PoolPause) -> str:
    return f"{task_wording.format_until_time(pause.until_ms)}: {pause.reason}" if pause.until_ms else pause.reason


def explain_paused_workers(source: BoardViewInputs) -> str | None:
    """Say why and until when the workers have paused by themselves. Return None unless all of them have."""
    pauses = [agent.detail if agent.is_in_cooldown else None for agent in source.agents if not agent.reviews]
    pools = source.find_pools_of_other_processes(AttemptRole.WORK).values()
    pauses += [_describe_pool_pause(pool.pause) if pool.pause else None for pool in pools]
    return f"the workers have paused ({to_short_line(pauses[0] or '')})" if pauses and all(pauses) else None


def _strip_agent_number(name: str) -> str:
    return re.sub(r"-\d+(?=-|$)", "", name)


def _build_row_for_agent_without_claim(agent: LocalAgent, source: BoardViewInputs) -> AgentListRow:
    activity = agent.activity
    detail = agent.detail
    if activity is AgentActivity.IDLE and (
        why := task_wording.explain_pause_or_spent_budget(source.board, source.snapshot.usage, source.now_ms)
    ):
        activity = AgentActivity.PAUSED
        detail = why
    return AgentListRow(
        name=to_short_line(agent.name),
        activity=activity,
        status=_BADGE_BY_ACTIVITY[activity],
        since_ms=agent.since_ms,
        task=build_task_link(agent.task, source) if agent.task and agent.task in source.board.tasks else None,
        detail=to_sentence_case(to_short_line(detail)) or None,
        used=None,
        local=True,
        seen=mark_rules(source.board.rules) if agent.is_in_cooldown else None,
        can_resume=agent.is_in_cooldown,
    )
