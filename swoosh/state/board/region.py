"""The region ``tasks`` is the board. It has a project's tasks, and the rules by which they are merged."""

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
from swoosh.state.board.pull_requests import Delivery, RepositoryIdentity
from swoosh.state.board.task import BoardTask
from swoosh.state.board.usage import Budget, ProjectUsage


class TaskRules(StateValue, frozen=True):
    """Holds the rules by which a project's tasks are merged into its repository.

    TASKS_CONFIGURED sets the fields that are always present. The others exist since statechart 5, and are missing
    unless they are set. TASK_RULES_CHANGED sets them, except where a field names another transition.
    """

    base: str = ""
    """The name of the branch on which agents begin. Empty means the repository's default branch."""
    target: str = ""
    """The name of the branch into which accepted work is merged. Empty means ``swoosh/merged``."""
    check: str = ""
    """The shell command that must succeed before a merge; an empty one checks nothing. Send it as ``command`` in
    CHECK_FINISHED."""
    approvals: int = 1
    """How many agents must approve a submission, which may be 0. An operator's approval is enough by itself."""
    tries: int = 3
    """The retry limit. After this many failed attempts, a task is STUCK and a person decides."""
    setup: str | msgspec.UnsetType = msgspec.UNSET
    """The shell command that prepares each workspace. Send it as ``setup`` in CHECK_FINISHED and
    ENVIRONMENT_TRIAL_RECORDED."""
    protected: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """Patterns of paths, in the style of gitignore, whose change needs a person's approval."""
    caches: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """The ignored folders that are kept from one check to the next, relative to the repository's root."""
    task_budget: Budget | msgspec.UnsetType = msgspec.UNSET
    """What each task may use, from BUDGETS_SET. No attempt at a task begins once it has spent this."""
    day_budget: Budget | msgspec.UnsetType = msgspec.UNSET
    """What all tasks together may use in a day (UTC), from BUDGETS_SET. No attempt begins once it is spent."""
    paused: AgentPause | msgspec.UnsetType = msgspec.UNSET
    """Present from AGENTS_PAUSED until AGENTS_RESUMED. No attempt begins in that time."""
    follow_ups: int | msgspec.UnsetType = msgspec.UNSET
    """How many tasks agents may add in total. Missing means any number, and 0 means none."""
    answers: tuple[AnsweredQuestion, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 16 answers that apply to every task. TASK_ANSWERED with ``for_all`` also adds one."""
    delivery: Delivery | msgspec.UnsetType = msgspec.UNSET
    """Present if a forge merges the tasks instead of a merger, from TASK_DELIVERY_SET."""
    repository: RepositoryIdentity | msgspec.UnsetType = msgspec.UNSET
    """The project's repository at its forge, from REPOSITORY_IDENTIFIED. Since statechart 10."""

    @property
    def check_hash(self) -> str:
        """Return a short hash of the board's setup command and check command.

        The recorded result of a check is valid only while this hash is unchanged.
        """
        return compute_hex_digest("check", canonical.encode([self.setup or "", self.check]))[:16]


class Tasks(StateRegion, frozen=True):
    """Holds the board, whose tasks any agent of the project may take."""

    phase: str = "OPEN"
    rules: TaskRules = TaskRules()
    """The board's branches, commands and limits."""
    entries: MerkleMap[BoardTask] = field(default_factory=MerkleMap)
    """All tasks by id, including finished ones. An id has 1 to 64 of a-z, 0-9 and inner hyphens."""
    queue: MergeQueue | msgspec.UnsetType = msgspec.UNSET
    """The target branch and its checks. Missing until something is recorded about them."""
    usage: ProjectUsage | msgspec.UnsetType = msgspec.UNSET
    """The usage of all attempts and reviews. Missing until one has ended or reported its usage."""
    follow_ups: int | msgspec.UnsetType = msgspec.UNSET
    """How many tasks agents have added with TASKS_ADDED. Missing means 0."""
    pools: dict[str, AgentPool] | msgspec.UnsetType = msgspec.UNSET
    """The pools that have sent AGENTS_PRESENT, by the principal that signs for them, or missing if there are none. An
    expired pool may still be listed, so check ``UntilMs``."""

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
