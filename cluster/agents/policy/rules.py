"""Applies the options of `swoosh up` to a board's rules.

It also computes the number of reviewers, and finds the waiting submissions that already have enough approvals.
"""

from collections.abc import Collection
from dataclasses import dataclass

from msgspec import UNSET, UnsetType, structs

from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, Budget, TaskRules, TaskState

WORKERS = 3
WORKERS_PER_REVIEWER = 4
ATTEMPT_SECONDS, CHECK_SECONDS = 3_600.0, 1_800.0
"""How long an attempt and a check may take by default."""
NOTIFY_URLS_VARIABLE = "SWOOSH_NOTIFY"
"""This environment variable holds the URLs to which notifications are sent.

The URLs contain secrets, so no agent and no check inherits the variable.
"""
APPROVALS_LOWERED_REASON = "fewer approvals are needed now"
"""`swoosh up` gives this reason when it approves waiting submissions after the required number of approvals was
lowered.
"""


@dataclass(frozen=True, slots=True)
class BoardRuleOptions:
    """Holds the board's rules as the user has given them in command line options.

    None keeps the board's current value, and an empty value removes a rule. For ``follow_ups``, 0 is a valid limit, so
    None removes the limit and ``UNSET`` keeps the current value.
    """

    base: str | None = None
    check: str | None = None
    approvals: int | None = None
    tries: int | None = None
    setup: str | None = None
    protected: tuple[str, ...] | None = None
    caches: tuple[str, ...] | None = None
    task_budget: Budget | None = None
    day_budget: Budget | None = None
    follow_ups: int | UnsetType | None = UNSET


def apply_rule_options(options: BoardRuleOptions, stored: TaskRules, *, base: str, target: str) -> TaskRules:
    """Return the stored rules with the options applied. ``base`` and ``target`` are the defaults for a new board."""
    protected = stored.protected if options.protected is None else tuple(dict.fromkeys(filter(None, options.protected)))
    caches = (
        stored.caches
        if options.caches is None
        else tuple(dict.fromkeys(map(_normalize_folder_path, filter(None, options.caches))))
    )
    follow_ups = stored.follow_ups if options.follow_ups is UNSET else options.follow_ups
    return structs.replace(
        stored,
        base=options.base or stored.base or base,
        target=stored.target or target,
        check=stored.check if options.check is None else options.check,
        approvals=stored.approvals if options.approvals is None else options.approvals,
        tries=options.tries or stored.tries,
        setup=(stored.setup if options.setup is None else options.setup) or UNSET,
        protected=protected or UNSET,
        caches=caches or UNSET,
        task_budget=_unset_if_empty_budget(options.task_budget or stored.task_budget),
        day_budget=_unset_if_empty_budget(options.day_budget or stored.day_budget),
        follow_ups=UNSET if follow_ups is None else follow_ups,
    )


def _unset_if_empty_budget(budget: Budget | UnsetType) -> Budget | UnsetType:
    return UNSET if budget == Budget() else budget


def _normalize_folder_path(path: str) -> str:
    """Normalize a folder path as the board stores it, so that ``./build/`` becomes ``build``."""
    return path.removeprefix("./").rstrip("/")


def is_inside_repository(path: str) -> bool:
    """Return whether ``path`` lies inside the repository and outside ``.git``.

    The statechart accepts only such a path as a cache folder.
    """
    return not {"", ".", "..", ".git"} & set(_normalize_folder_path(path).lower().split("/"))


def join_check_commands(rules: TaskRules) -> str:
    """Return the shell text that a check runs, including its setup."""
    return f"{rules.setup or ''}\n{rules.check}"


def compute_reviewer_count(workers: int, approvals: int) -> int:
    """Return how many reviewers to start: one for each approval that a task needs, and enough to keep up with the
    workers.
    """
    return max(approvals, -(-workers // WORKERS_PER_REVIEWER)) if approvals else 0


def find_sufficiently_approved_tasks(board: BoardSnapshot, approvals: int, revoked: Collection[str] = ()) -> list[str]:
    """List the tasks in review whose submissions already have at least ``approvals`` approvals.

    Approvals by the ``revoked`` keys do not count. A submission that is held for a person is never listed. If the board
    has a council, the list is empty, because a council counts approvals itself in its phase REVERB.
    """
    if board.council:
        return []
    return [
        name
        for name in board.in_state(TaskState.DONE)
        if not board.tasks[name].holds and len(board.tasks[name].verdicts.keys() - set(revoked)) >= approvals
    ]


def is_last_try(task: BoardTask, rules: TaskRules) -> bool:
    """Return whether one more failed attempt would leave the task waiting for a person."""
    return task.failures + 1 >= rules.tries
