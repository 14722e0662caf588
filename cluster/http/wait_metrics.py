"""Measures for `GET /metrics` how long projects have waited without progress, by the party that must act.

A project that is idle, paused, stopped at the forge or out of budget waits for nobody. The state does not say when a
wait began, so each node counts from the scrape at which it first saw the wait.
A scrape looks at a limited number of projects, to stay quick.
"""

import math
from collections.abc import Sequence
from itertools import islice

from aiohttp import web

from cluster.agents.policy.status.queue_status import get_running_check
from cluster.node.node import Node
from cluster.storage.project_summaries import TaskSelector
from swoosh.machine import Applied
from swoosh.state import BoardTask, MergeQueue, ProjectRegions, Task, TaskState
from swoosh.status.board_waits import BUDGET_STEP
from swoosh.status.issue_stops import CONTINUING_STEP
from swoosh.status.project_status import compute_project_status
from swoosh.status.wait_reasons import ResponsibleParty, WaitReason

PROJECTS_PER_SCRAPE = 50
"""A scrape looks at this many changed projects, and at as many others in turn."""
REFRESH_INTERVAL_SECONDS = 0.5
_PAUSE_STEPS = ("AGENTS_RESUMED", "CONTROL_RESUMED")
_IDLE_STEP = "TASKS_ADDED"
_INTENDED_STEPS = (_IDLE_STEP, CONTINUING_STEP, BUDGET_STEP)
_AWAITED_STEP_BY_PROGRESS = {"CHECK_FINISHED": "TASK_MERGED", "TASK_DELIVERED": "TASK_MERGED"}


class ProjectWaitTracker:
    """Tracks the waits of all projects. ``reader`` reads as much of a project as its status needs."""

    def __init__(self, node: Node, reader: TaskSelector) -> None:
        self._node = node
        self._reader = reader
        self._changed: dict[str, None] = {}
        self._waits: dict[str, dict[str | None, dict[str, float]]] = {}
        """Has each project that may be waiting, the next to look at first, with when it began to wait for each step and
        party.
        """
        self._refreshed_at = -math.inf
        self._has_begun = False

    def on_applied(self, applied: Applied) -> None:
        """End the waits in which a log entry has made progress."""
        if not self._has_begun:
            return
        for record, _ in applied.records:
            self._changed[record.project] = None
            if waits := self._waits.get(record.project):
                waits.pop(record.transition_name, None)
                if awaited := _AWAITED_STEP_BY_PROGRESS.get(record.transition_name):
                    waits.pop(awaited, None)

    async def refresh(self) -> None:
        """Look at the next projects."""
        now = self._node.clock.monotonic()
        if self._node.health.unready_reasons or now - self._refreshed_at < REFRESH_INTERVAL_SECONDS:
            return
        self._refreshed_at = now
        if not self._has_begun:
            self._has_begun = True
            self._waits = {each: {} for each in self._node.machine.project_ids()}
        due = [*islice(self._changed, PROJECTS_PER_SCRAPE), *islice(self._waits, PROJECTS_PER_SCRAPE)]
        for project_id in dict.fromkeys(due):
            await self._refresh_project(project_id)
            await self._node.clock.sleep(0)  # let callers go first

    def measure_longest_waits(self) -> dict[str, float]:
        """Return the seconds of the longest wait for each party. A node whose state may be outdated reports none."""
        longest: dict[str, float] = {}
        if self._node.health.unready_reasons:
            return longest
        now = self._node.clock.monotonic()
        for waits in self._waits.values():
            for parties in waits.values():
                for party, since in parties.items():
                    longest[party] = max(longest.get(party, 0.0), now - since)
        return longest

    async def _refresh_project(self, project_id: str) -> None:
        node = self._node
        project = await self._reader.read(project_id)
        self._changed.pop(project_id, None)
        previous = self._waits.pop(project_id, {})
        if project is None or not isinstance(regions := project.regions, ProjectRegions):
            return
        now_ms = node.clock.wall_us() // 1000
        reasons = compute_project_status(node.chart, project_id, regions, node.machine.registry, now_ms).waiting_for
        if _is_idle_or_paused(reasons):
            return
        waits = self._waits[project_id] = {}
        for reason in list_measured_waits(reasons, regions, now_ms):
            party = get_party_label(reason)
            since = previous.get(reason.step, {}).get(party)  # it also counts if its window has closed again
            if since is not None or not reason.opens_in_ms:
                waits.setdefault(reason.step, {})[party] = node.clock.monotonic() if since is None else since


WAIT_TRACKER = web.AppKey("wait_tracker", ProjectWaitTracker)


def _is_idle_or_paused(reasons: Sequence[WaitReason]) -> bool:
    return all(each.step == _IDLE_STEP for each in reasons) or any(each.step in _PAUSE_STEPS for each in reasons)


def get_party_label(reason: WaitReason) -> str:
    """Return the metric's label for the party that must act."""
    return "person" if reason.needs_person else reason.party_name


def list_measured_waits(reasons: Sequence[WaitReason], regions: ProjectRegions, now_ms: int) -> list[WaitReason]:
    """Select the ``reasons`` of a project's status that nobody has wanted, and whose party is not at work."""
    if _is_idle_or_paused(reasons):
        return []
    at_work = set[ResponsibleParty]()
    if get_running_check(regions.tasks.queue or MergeQueue(), now_ms):
        at_work.add(ResponsibleParty.HELPER)
    if regions.tasks.entries.count(_is_claimed) or regions.execution.tasks.count(_is_claimed):
        at_work |= {ResponsibleParty.AGENTS, ResponsibleParty.MEMBERS}
    return [each for each in reasons if each.step not in _INTENDED_STEPS and each.who not in at_work]


def _is_claimed(task: Task | BoardTask) -> bool:
    return task.state == TaskState.CLAIMED
