"""The region ``tasks`` is the board. It has a project's tasks, and the rules by which they are merged."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
from msgspec import field

from swoosh import canonical
from swoosh.hashing import compute_hex_digest
from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.board.agents import AgentPause, AgentPool
from swoosh.state.board.merge_queue import MergeQueue
from swoosh.state.board.messages import AnsweredQuestion
from swoosh.state.board.pull_requests import Delivery
from swoosh.state.board.task import BoardTask
from swoosh.state.board.usage import Budget, ProjectUsage


class TaskRules(StateValue, frozen=True):
    """Holds the rules by which a project's tasks are merged into its repository.

    Agents begin on the branch ``base``. Accepted work is merged into ``target`` after the command ``check`` has
    succeeded, and an empty command checks nothing. Each task needs ``approvals`` approvals, and after ``tries``
    failures a person decides.

    Statechart 5 adds ``setup``, a command that prepares each workspace; ``protected``, patterns of paths whose change
    needs a person's approval; and ``caches``, ignored folders that are kept from one check to the next. No attempt
    begins while the agents are ``paused``, or once the ``task_budget`` or the ``day_budget`` is spent. ``follow_ups``
    is how many tasks agents may add in total, and ``answers`` apply to every task. With ``delivery``, a forge merges
    the tasks instead of a merger.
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
        """Return a short hash of the board's setup command and check command.

        The recorded result of a check is valid only while this hash is unchanged.
        """
        return compute_hex_digest("check", canonical.encode([self.setup or "", self.check]))[:16]


class Tasks(StateRegion, frozen=True):
    """Holds the board, whose tasks any agent of the project may take.

    ``follow_ups`` counts the tasks that agents have added. ``pools`` has the agent pools that have announced
    themselves, by the principal that signs for them.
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
        """Return the number of tasks that are not finished."""
        return self.entries.count(_is_task_unfinished)

    @property
    def count_against_limit(self) -> int:
        """Return the number of tasks that count toward ``TASKS_MAX``, the limit on a board's unfinished tasks."""
        return self.entries.count(_counts_toward_task_limit)

    def iter_unfinished_tasks(self) -> Iterator[tuple[str, BoardTask]]:
        """Yield the id and the task for each unfinished task, without visiting all the finished tasks."""
        return self.entries.iter_matching(_is_task_unfinished)


def _is_task_unfinished(task: BoardTask) -> bool:
    return not task.is_finished


def _counts_toward_task_limit(task: BoardTask) -> bool:
    return task.counts_against_limit
