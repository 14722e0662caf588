"""The agents of a project, and what each does now.

The board shows every agent that has claimed a task, on any machine. Idle, paused and reviewing agents are known one by
one only to the process that runs them. Those of other processes get one row for each pool.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator

import msgspec

from cluster.agents.policy.scheduling.routing import labels_text
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.task_status import Asking
from cluster.agents.policy.status.usage import Used, used
from cluster.agents.policy.text import counted, short_line
from cluster.agents.policy.views.cards import Badge, TaskLink, Tone, link
from cluster.agents.policy.views.source import Activity, LocalAgent, Source
from cluster.agents.policy.views.wording import in_sentence_case
from swoosh.state import AttemptRole, BoardTask, TaskState, UsageTotal

_STATUSES = {
    Activity.WORKING: Badge("Working", Tone.ACTIVE),
    Activity.REVIEWING: Badge("Reviewing", Tone.ACTIVE),
    Activity.WAITING: Badge("Waits for you", Tone.WARNING),
    Activity.PAUSED: Badge("Paused", Tone.WARNING),
    Activity.STOPPED: Badge("Stopped", Tone.DANGER),
    Activity.IDLE: Badge("Idle"),
}


class Agent(msgspec.Struct, frozen=True, kw_only=True):
    """One agent.

    Attributes:
        status: its ``activity`` in words. It also says when a claim has outlasted its lease.
        since_ms: None for the agents of another process that have no task.
        detail: what it does, or why it does nothing.
        used: what its running attempt has reported so far.
        local: whether it runs in the process that serves this view.
    """

    name: str
    activity: Activity
    status: Badge
    since_ms: int | None
    task: TaskLink | None
    detail: str | None
    used: Used | None
    local: bool


def agents_of(source: Source, limit: int) -> tuple[list[Agent], int]:
    """The first agents by name, and how many there are. One with several claims is listed once for each."""
    claims, local = source.in_state(TaskState.CLAIMED), {agent.name: agent for agent in source.agents}
    claimants = {task.agent for task in claims.values()}
    rows = [_without_claim(agent, source) for agent in source.agents if agent.name not in claimants]
    rows += _other_pools(claimants - local.keys(), source)
    total = len(rows) + len(claims)
    first = sorted(claims.items(), key=lambda claim: _natural_order(claim[1].agent))[:limit]
    rows[:0] = [_claimant(name, task, local.get(task.agent), source) for name, task in first]
    return sorted(rows, key=lambda row: _natural_order(row.name))[:limit], total


def _natural_order(name: str) -> tuple[str, int, str]:
    return name.rstrip("0123456789"), len(name), name


def _claimant(name: str, task: BoardTask, local: LocalAgent | None, source: Source) -> Agent:
    activity, detail = Activity.WORKING, task.note
    if isinstance(found := source.status(name), Asking):
        activity, detail = Activity.WAITING, found.request.text
    elif local and (local.activity, local.task) == (Activity.WORKING, name):
        detail = local.detail or detail
    return Agent(
        name=short_line(task.agent),
        activity=activity,
        status=_STATUSES[activity] if task.expires_ms > source.now_ms else Badge("No heartbeat", Tone.DANGER),
        since_ms=task.since_ms,
        task=link(name, source),
        detail=short_line(detail) or None,
        used=used(UsageTotal(task.so_far)) if task.so_far else None,
        local=local is not None,
    )


def _other_pools(claimants: Iterable[str], source: Source) -> Iterator[Agent]:
    """A row for those agents of each pool that have no claim. The names in one pool differ only in their number."""
    busy = Counter(map(_without_number, claimants))
    for role, word in ((AttemptRole.WORK, "worker"), (AttemptRole.REVIEW, "reviewer")):
        for first, pool in source.other_pools(role).items():
            name = source.name_of(first)
            stem = _without_number(name)
            at_work = min(busy[stem], pool.size) if role is AttemptRole.WORK else 0
            busy[stem] -= at_work
            if at_work == pool.size:
                continue
            activity = Activity.IDLE if pool.available else Activity.PAUSED
            labels = f", with {labels_text(pool.labels)}" if pool.labels else ""
            yield Agent(
                name=short_line(name if pool.size == 1 else stem),
                activity=activity,
                status=Badge("Present") if pool.available and role is AttemptRole.REVIEW else _STATUSES[activity],
                since_ms=None,
                task=None,
                detail=short_line(f"{counted(pool.size - at_work, word)} of the kind {pool.kind}{labels}"),
                used=None,
                local=False,
            )


def _without_number(name: str) -> str:
    return re.sub(r"-\d+(?=-|$)", "", name)


def _without_claim(agent: LocalAgent, source: Source) -> Agent:
    activity, detail = agent.activity, agent.detail
    if activity is Activity.IDLE and (
        why := task_wording.standstill(source.board, source.snapshot.usage, source.now_ms)
    ):
        activity, detail = Activity.PAUSED, why
    return Agent(
        name=short_line(agent.name),
        activity=activity,
        status=_STATUSES[activity],
        since_ms=agent.since_ms,
        task=link(agent.task, source) if agent.task and agent.task in source.board.tasks else None,
        detail=in_sentence_case(short_line(detail)) or None,
        used=None,
        local=True,
    )
