"""The region ``tasks`` is the board. It has a project's tasks, and the rules by which they are merged."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
from msgspec import field

from swoosh import canonical
from swoosh.hashing import digest_hex
from swoosh.merkle import MerkleMap
from swoosh.state.base import Item, Region
from swoosh.state.board.agents import AgentPause, AgentPool
from swoosh.state.board.merge_queue import MergeQueue
from swoosh.state.board.messages import AnsweredQuestion
from swoosh.state.board.pull_requests import Delivery
from swoosh.state.board.task import BoardTask
from swoosh.state.board.usage import Budget, ProjectUsage


class TaskRules(Item, frozen=True):
    """How the tasks of a project become part of its repository.

    Agents begin on branch ``base``. Accepted work is merged into ``target`` after the command ``check`` has succeeded;
    an empty one checks nothing. ``approvals`` are needed for each task, and after ``tries`` failures a person decides.

    Statechart 5 adds ``setup``, a command that prepares each workspace; ``protected``, patterns of paths whose change
    needs a person's approval; and ``caches``, ignored folders that are kept from one check to the next. No
    attempt begins while the agents are ``paused``, or once the ``task_budget`` or the ``day_budget`` is spent.
    ``follow_ups`` is how many tasks agents may add in all, and ``answers`` are those that apply to every task. With
    ``delivery``, no merger merges a task: a forge does.
    """

    base: str = ""
    target: str = ""
    check: str = ""
    approvals: int = 1
    tries: int = 3
    setup: str | msgspec.UnsetType = msgspec.UNSET
    protected: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    caches: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    task_budget: Budget | msgspec.UnsetType = msgspec.UNSET
    day_budget: Budget | msgspec.UnsetType = msgspec.UNSET
    paused: AgentPause | msgspec.UnsetType = msgspec.UNSET
    follow_ups: int | msgspec.UnsetType = msgspec.UNSET
    answers: tuple[AnsweredQuestion, ...] | msgspec.UnsetType = msgspec.UNSET
    delivery: Delivery | msgspec.UnsetType = msgspec.UNSET

    @property
    def check_hash(self) -> str:
        """A short hash of the setup command and the check. The result of a check counts only while it is the same."""
        return digest_hex("check", canonical.encode([self.setup or "", self.check]))[:16]


class Tasks(Region, frozen=True):
    """The board: tasks that any agent of the project may take.

    ``follow_ups`` counts the tasks that agents have added. ``pools`` are the agents that have said that they are there,
    by the principal that speaks for them.
    """

    phase: str = "OPEN"
    rules: TaskRules = TaskRules()
    entries: MerkleMap[BoardTask] = field(default_factory=MerkleMap)
    queue: MergeQueue | msgspec.UnsetType = msgspec.UNSET
    usage: ProjectUsage | msgspec.UnsetType = msgspec.UNSET
    follow_ups: int | msgspec.UnsetType = msgspec.UNSET
    pools: dict[str, AgentPool] | msgspec.UnsetType = msgspec.UNSET

    @property
    def unfinished_count(self) -> int:
        """How many tasks are not finished."""
        return self.entries.count(_is_unfinished)

    @property
    def count_against_limit(self) -> int:
        """How many tasks count against ``TASKS_MAX``."""
        return self.entries.count(_counts_against_limit)

    def unfinished(self) -> Iterator[tuple[str, BoardTask]]:
        """The tasks that are not finished, without a walk over all the others."""
        return self.entries.where(_is_unfinished)


def _is_unfinished(task: BoardTask) -> bool:
    return not task.is_finished


def _counts_against_limit(task: BoardTask) -> bool:
    return task.counts_against_limit
