"""Which task an agent takes next, and when there is nothing left for agents to do.

Workers take open tasks in this order:

1. tasks whose submission had a conflict, since their work is nearly done;
2. other tasks: by priority, then by the longest chain of tasks that wait for them, then as in the plan (task_order.py);
3. blocked tasks whose wait is not over, but only if nothing else is under way, and no other task can begin. One
   whose agent was unavailable does not count, because its command may never start.

A worker passes over tasks that are not for its pool (routing.py). A task that no worker present can take waits for a
person, and keeps no other task waiting. One that is expected to touch the same files as unmerged work comes after all
others (file_hints.py), but a worker rather takes it than stay idle. A worker does stay idle for a short time if a
better task is about to become ready (upcoming.py).

A blocked task waits for one merge the first time, and for twice as many each further time, because every run costs
tokens. The statechart does not enforce these waits: a person or a program may claim a blocked task at any time.

Tasks that have conflicted in the same files are redone one after the other; side by side, all but one would conflict
again. A task waits only for one that agents and mergers can move on without a person, so it cannot wait for ever.

If a council works on the board, a member takes only what its cycle allows now (members.py). Whether a task needs a
person is decided in swoosh/status/task_waits.py.

These functions run at each change of the board. They use its index, which also keeps the order of the tasks.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from itertools import chain, filterfalse, takewhile

from cluster.agents.policy.scheduling import members
from cluster.agents.policy.scheduling.file_hints import FilesExpectedToChange
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.agents.policy.scheduling.upcoming import UpcomingTask, find_upcoming_tasks
from cluster.agents.policy.submissions.unpushed import is_push_due
from swoosh.briefs import find_recorded_brief
from swoosh.client.task_index import TaskGroup, get_task_index, sort_by_start_order
from swoosh.client.tasks import BoardSnapshot
from swoosh.limits import DEPENDENCIES_MAX
from swoosh.regions.board.dependencies import is_or_depends_on_task
from swoosh.regions.board.fields import NEEDED_TASKS_MAX
from swoosh.state import AgentPool, Attempt, AttemptOutcome, AttemptRole, BoardTask, TaskState
from swoosh.status.issue_stops import find_forge_problem
from swoosh.status.task_waits import BoardConditions, TaskWait, find_task_wait, may_be_merged_next

INCONCLUSIVE_OUTCOMES = (AttemptOutcome.INTERRUPTED, AttemptOutcome.UNAVAILABLE)
"""These outcomes of an attempt have external causes, so they do not show whether the task can be done."""
_WAITS_FOR_REVIEWERS = (TaskWait.VERDICT, TaskWait.OPTIONAL_REVIEW, TaskWait.PAUSE)
_REVIEWABLE_WAITS = (*_WAITS_FOR_REVIEWERS, TaskWait.UNDECIDED_REVIEW, TaskWait.TOO_FEW_MEMBERS)
"""An agent may review such a submission, even if a person has been asked to."""
_ADVANCING_WAITS = (*_WAITS_FOR_REVIEWERS, TaskWait.RESULT, TaskWait.REPLY, TaskWait.COUNCIL_ACCEPTANCE, TaskWait.MERGE)
"""An agent that waits for a reply is among these, since it still runs."""


class AvailableWork:
    """Computes the tasks and reviews that one board offers to agents.

    Each result is computed once, however many agents ask.

    ``has_reviewers`` says that reviewing agents are present, so a submission need not wait for a person.
    """

    def __init__(
        self, board: BoardSnapshot, workers: PresentWorkerPools | None = None, *, has_reviewers: bool = False
    ) -> None:
        self.board = board
        self._workers = workers
        self._has_reviewers = has_reviewers
        self._expected: dict[frozenset[str], FilesExpectedToChange] = {}

    @cached_property
    def claimable_tasks(self) -> list[str]:
        """These are the ids of the tasks that some worker should claim now, best first.

        The list is computed once per board.
        """
        return list_claimable_tasks(self.board, self._workers)

    def iter_tasks_for_pool(self, pool: AgentPool, chosen: Collection[str] = (), principal: str = "") -> Iterator[str]:
        """Yield the tasks that a worker of ``pool`` should claim now, best first.

        ``chosen`` holds the tasks that other workers are about to claim. Tasks are examined lazily. In a council, the
        seat of the worker's ``principal`` decides which tasks fit, instead of the pool.
        """
        tasks = self.board.tasks
        workers = self._workers or PresentWorkerPools([pool], 0)
        overlapping = []
        has_council = self.board.council is not None
        for name in self.claimable_tasks:
            if not (
                members.may_member_claim_task(self.board, principal, name)
                if has_council
                else workers.may_pool_take_task(pool, tasks[name])
            ):
                continue
            if self._get_files_in_use(frozenset(chosen)).overlaps_files_of_task(tasks[name]):
                overlapping.append(name)
            else:
                yield name
        yield from overlapping

    def reserve_workers_for_upcoming_tasks(self, names: Iterable[str], pool: AgentPool, idle: int) -> Iterable[str]:
        """Shorten the task list ``names``, so that ``pool`` keeps some workers free, and return the tasks that it may
        claim.

        One worker stays free for each better task that is about to become ready. ``idle`` is the number of the pool's
        idle workers.
        """
        tasks = self.board.tasks
        workers = self._workers
        if workers is None or len(self._upcoming_tasks) < idle:
            return names
        index = get_task_index(tasks)
        awaited = [each for each in self._upcoming_tasks if workers.may_pool_take_task(pool, tasks[each.name])]
        size = max(pool.size, sum(each.size for each in workers.pools if each.available))
        ranks = index.get_ranks(tasks)
        per_worker = len(index.get_task_names(TaskGroup.UNFINISHED)) / size

        def leaves_enough(name: str) -> bool:
            is_redone = _is_waiting_after_outcome(tasks[name], AttemptOutcome.CONFLICT)
            return is_redone or sum(each.is_worth_waiting_for(ranks[name], per_worker) for each in awaited) < idle

        return takewhile(leaves_enough, names)

    @property
    def next_recheck_time_ms(self) -> int | None:
        """This is the time at which idle workers should decide again, or None if they wait for no particular time.

        At that time, a task that is about to become ready is no longer worth waiting for, or a council's work window
        opens.
        """
        if (council := self.board.council) and council.phase == "WORK" and self._workers:
            opens_in_ms = council.openings["work"].opens_in_ms
            return self._workers.now_ms + opens_in_ms if opens_in_ms else None
        return min((each.until_ms for each in self._upcoming_tasks), default=None)

    @cached_property
    def _upcoming_tasks(self) -> list[UpcomingTask]:
        if self.board.council:  # a task that becomes ready joins a later plan
            return []
        board = self.board
        review_states = [TaskState.DONE] if self._has_reviewers else []
        states = [TaskState.ACCEPTED, *review_states]
        active = {name: board.tasks[name] for name in board.active}
        submitted = (name for name, task in active.items() if task.state in states and _is_advancing(name, board))
        return list(find_upcoming_tasks(board.tasks, submitted, self._workers.now_ms)) if self._workers else []

    def exclude_tasks_with_file_overlap(self, names: Iterable[str], chosen: Collection[str]) -> list[str]:
        """Return ``names`` without the tasks that are expected to touch files that are in use.

        A file is in use if unmerged work, or a task in ``chosen``, is expected to touch it.
        """
        files = self._get_files_in_use(frozenset(chosen))
        return [name for name in names if not files.overlaps_files_of_task(self.board.tasks[name])]

    @property
    def is_affected_by_pool_changes(self) -> bool:
        """Return whether the available work can change when a pool joins, leaves or pauses."""
        index = get_task_index(self.board.tasks)
        return bool(self.board.council or index.ready_tasks_by_labels or index.get_task_names(TaskGroup.FAILED))

    def _get_files_in_use(self, chosen: frozenset[str]) -> FilesExpectedToChange:
        if chosen not in self._expected:
            tasks = self.board.tasks
            unmerged = (tasks[name] for name in chain(self.board.active, chosen))
            self._expected[chosen] = FilesExpectedToChange(task for task in unmerged if task.state != TaskState.STUCK)
        return self._expected[chosen]

    def list_claimed_tasks(self, principal: str) -> list[str]:
        """List the tasks that the agent ``principal`` has claimed."""
        return self._claims_by_owner.get(principal, [])

    def list_reviewable_tasks(self, principal: str) -> list[str]:
        """List the submitted tasks that the agent ``principal`` may review, most urgent first."""
        tasks = self._reviewable_submissions.items()
        if self.board.council:
            return [name for name, _ in tasks if members.is_members_turn_to_review(self.board, principal, name)]
        return [name for name, task in tasks if not task.is_written_by(principal) and principal not in task.verdicts]

    @cached_property
    def _claims_by_owner(self) -> dict[str, list[str]]:
        claims: dict[str, list[str]] = {}
        for name in self.board.in_state(TaskState.CLAIMED):
            claims.setdefault(self.board.tasks[name].owner, []).append(name)
        return claims

    @cached_property
    def _reviewable_submissions(self) -> dict[str, BoardTask]:
        names = sort_by_start_order(self.board.tasks, self.board.in_state(TaskState.DONE))
        return {name: self.board.tasks[name] for name in names if find_wait(name, self.board) in _REVIEWABLE_WAITS}


def find_wait(name: str, board: BoardSnapshot) -> TaskWait | None:
    """Return what the task ``name`` waits for, whichever agents are present. Holds and daily budgets are left out."""
    return find_task_wait(name, board.tasks[name], BoardConditions(board.rules, board.tasks, board.council))


def is_waiting_for_person(name: str, board: BoardSnapshot) -> bool:
    """Return whether a person must act on the task ``name``, whichever agents are present and even without a pause."""
    wait = find_wait(name, board)
    return wait is not None and wait.needs_person and wait is not TaskWait.PAUSE


def count_finished_tasks(board: BoardSnapshot) -> int:
    """Count the board's finished tasks. A blocked task waits until this count reaches a certain value."""
    return board.totals.finished


def list_claimable_tasks(board: BoardSnapshot, workers: PresentWorkerPools | None = None) -> list[str]:
    """List the tasks that some worker should claim now, best first.

    If ``workers`` is None, the tasks' labels are ignored. If the board has a council, the list includes tasks that
    still wait for the council's plan or work window.
    """
    now = count_finished_tasks(board)
    tasks = board.tasks
    workers = workers and members.add_council_members_to_workers(board, workers)
    left_out = set(_map_conflicted_tasks_to_blockers(board, workers)).union(
        *workers.find_tasks_lacking_workers(board).values() if workers else ()
    )
    left_out.update(members.list_tasks_with_unfilled_role(board))
    left_out.update(name for name in board.ready if find_forge_problem(name, board))
    ready = sort_by_start_order(tasks, _exclude_tasks(board.ready, left_out))
    waiting = sort_by_start_order(
        tasks, filterfalse(left_out.__contains__, get_task_index(tasks).get_task_names(TaskGroup.WAITING))
    )
    asleep = {name for name in waiting if _get_unblock_merge_count(tasks[name]) > now}
    awake = _exclude_tasks(ready, asleep)
    if any(
        not _is_waiting_after_outcome(tasks[name], AttemptOutcome.UNAVAILABLE) for name in awake
    ) or _has_work_under_way(board):
        conflicted = [name for name in waiting if _is_waiting_after_outcome(tasks[name], AttemptOutcome.CONFLICT)]
        return conflicted + _exclude_tasks(awake, set(conflicted))
    untried = [name for name in ready if name not in asleep or not _has_given_up_since_last_merge(tasks[name], now)]
    if untried:
        return sorted(untried, key=lambda name: _get_unblock_merge_count(tasks[name]))
    # Nothing can help these any more: from now on, giving up is a failed attempt.
    briefs = {name: find_recorded_brief(name, tasks) for name in ready}
    helped = {each for each in set(briefs.values()) if any(_iter_next_merge_candidates(board, now, each))}
    return [name for name in ready if briefs[name] not in helped]


def _exclude_tasks(names: list[str], left_out: set[str]) -> list[str]:
    return list(filterfalse(left_out.__contains__, names)) if left_out else names


def list_reviewable_submissions(board: BoardSnapshot, principal: str) -> list[str]:
    """List the submitted tasks that the agent ``principal`` may review."""
    return AvailableWork(board).list_reviewable_tasks(principal)


def is_left_to_reviewers(name: str, board: BoardSnapshot) -> bool:
    """Return whether agents can decide on the submission of the task ``name`` without a person."""
    return find_wait(name, board) in _WAITS_FOR_REVIEWERS


def is_automatic_work_exhausted(board: BoardSnapshot, workers: PresentWorkerPools | None = None) -> bool:
    """Return whether agents and mergers can do nothing more now. That is also true if all tasks are finished."""
    if council := board.council:
        if council.is_waiting_for_person(board.rules):
            return council.is_quarantined or not board.in_state(TaskState.CLAIMED)
        if council.phase != "PLAN" or council.list_work_missing_from_cycle_submission(board.tasks):
            return False
        if members.find_impossible_verifications(board):
            return False
    return not _has_work_under_way(board) and not list_claimable_tasks(board, workers)


def has_claim_or_pending_merge(board: BoardSnapshot) -> bool:
    """Return whether any task is claimed or about to be merged.

    If so, the board advances even if no new attempt or review begins.
    """
    active = [board.tasks[name] for name in board.active]
    council = None if board.council is None or board.council.is_waiting_for_person(board.rules) else board.council
    if council and (council.plan or any(council.is_submission_approved(task, board.rules) for task in active)):
        return True
    accepted = board.in_state(TaskState.ACCEPTED)
    return bool(board.in_state(TaskState.CLAIMED)) or any(_is_advancing(name, board) for name in accepted)


def has_delayed_merge(board: BoardSnapshot) -> bool:
    """Return whether accepted work cannot be merged now. The cause may be brief, such as an unreachable remote."""
    active = (board.tasks[name] for name in board.active)
    return any((task.state == TaskState.ACCEPTED and task.delay) or is_push_due(task) for task in active)


def _has_work_under_way(board: BoardSnapshot) -> bool:
    return any(_is_advancing(name, board) for name in board.active)


# --- conflicts --------------------------------------------------------------------------------------------------------


def find_task_to_redo_first(board: BoardSnapshot, name: str, workers: PresentWorkerPools | None = None) -> str | None:
    """Return the task that must be redone before the open task ``name``, because both had a merge conflict in the
    same file. Return None if there is no such task.
    """
    task = board.tasks[name]
    return (
        _map_conflicted_tasks_to_blockers(board, workers).get(name)
        if task.conflicts and task.state == TaskState.OPEN
        else None
    )


def _map_conflicted_tasks_to_blockers(board: BoardSnapshot, workers: PresentWorkerPools | None) -> dict[str, str]:
    """Map each ready task that must wait after a merge conflict to the task that it waits for.

    That other task had a conflict in the same files, and is redone first. It reserves those files while it is being
    redone or is next to be claimed. A task reserves no files if it is blocked, if its agent was unavailable, or if no
    worker can take it, since it may not begin for a long time.
    """
    tasks = {name: board.tasks[name] for name in get_task_index(board.tasks).get_task_names(TaskGroup.CONFLICTED)}
    reserved: dict[str, str] = {}
    for name, task in tasks.items():
        if _is_being_redone_after_conflict(name, board):
            reserved |= dict.fromkeys(task.conflicts or (), name)
    ready = [name for name, task in tasks.items() if task.state == TaskState.OPEN and not task.waits_for(board.tasks)]
    later = {}
    for name in sorted(ready, key=lambda name: _compute_redo_sort_key(tasks[name])):
        task = tasks[name]
        files = tasks[name].conflicts or ()
        if workers and not workers.has_pool_with_labels(task.labels or ()):
            continue
        if first := next((reserved[file] for file in files if file in reserved), None):
            later[name] = first
        elif not task.wait or _is_waiting_after_outcome(task, AttemptOutcome.CONFLICT):
            reserved |= dict.fromkeys(files, name)
    return later


def _compute_redo_sort_key(task: BoardTask) -> int:
    """Return the sort key that decides which task is redone first after a merge conflict.

    A task that has just conflicted comes first, then a task that has failed or was interrupted since its conflict, and
    then all other tasks.
    """
    if not task.wait:
        return 1
    return 0 if task.wait.outcome == AttemptOutcome.CONFLICT else 2


def _is_being_redone_after_conflict(name: str, board: BoardSnapshot) -> bool:
    """Return whether agents or a merger are currently advancing the task ``name``, which had a merge conflict.

    A task in review counts only if an agent has reviewed the task before, and the latest reviewer of its submission was
    not unavailable.
    """
    task = board.tasks[name]
    if task.state == TaskState.DONE:
        reviews = [each for each in task.attempts or () if each.role == AttemptRole.REVIEW]
        if not reviews or (reviews[-1].number, reviews[-1].outcome) == (task.claims, AttemptOutcome.UNAVAILABLE):
            return False
    return _is_advancing(name, board)


# --- blocked tasks ----------------------------------------------------------------------------------------------------


def is_waiting_for_any_merge(name: str, board: BoardSnapshot) -> bool:
    """Return whether the task's agent has given up without naming what it needs, and the task now waits for merges."""
    task = board.tasks[name]
    is_ready = task.state == TaskState.OPEN and not task.waits_for(board.tasks)
    return is_ready and _get_unblock_merge_count(task) > count_finished_tasks(board)


def can_other_tasks_unblock_task(board: BoardSnapshot, name: str, began_at: int) -> bool:
    """Return whether other tasks may still provide what the task ``name`` lacked when its agent gave up.

    They may if the number of finished tasks has changed since the attempt began, or if another task can still be
    merged. ``began_at`` is that number at the start of the attempt.
    """
    now = count_finished_tasks(board)
    candidates = _iter_next_merge_candidates(board, now, find_recorded_brief(name, board.tasks))
    return now != began_at or any(other != name for other in candidates)


def select_new_dependencies(board: BoardSnapshot, name: str, needs: Sequence[str]) -> tuple[str, ...]:
    """Select the tasks in ``needs`` that can become new dependencies of the task ``name``.

    ``needs`` lists the tasks that a blocked agent has asked for. Leave out unknown and finished tasks, existing
    dependencies, and tasks that would form a cycle.
    """
    tasks = board.tasks
    after = board.tasks[name].after
    unfinished = (each for each in needs if each in tasks and each not in after and not tasks[each].is_finished)
    return tuple(each for each in unfinished if not is_or_depends_on_task(tasks, each, name))[
        : min(NEEDED_TASKS_MAX, DEPENDENCIES_MAX - len(after))
    ]


def compute_backoff_merge_count(task: BoardTask) -> int:
    """Return how many other tasks must be merged before ``task`` is retried, if its agent gives up now.

    The number doubles with each consecutive blocked attempt.
    """
    in_a_row = takewhile(lambda each: each.outcome == AttemptOutcome.BLOCKED, reversed(_list_conclusive_attempts(task)))
    return 1 << len(list(in_a_row))


def _iter_next_merge_candidates(board: BoardSnapshot, now: int, brief: str | None) -> Iterator[str]:
    """Yield the tasks that may be merged next. One that waits for a person counts only for its own ``brief``."""
    for name in chain(board.active, board.ready):
        if not _can_be_merged_next(task := board.tasks[name], board, now) or find_forge_problem(name, board):
            continue
        council = board.council
        can_begin = task.state == TaskState.OPEN and council and members.is_task_role_held_or_claimed(council, task)
        if can_begin or find_recorded_brief(name, board.tasks) == brief or _is_advancing(name, board):
            yield name


def _can_be_merged_next(task: BoardTask, board: BoardSnapshot, now: int) -> bool:
    """Return whether ``task`` could be the next task that is merged into the target branch.

    A task whose agent has given up since the last merge cannot be next. ``now`` is the current number of finished
    tasks.
    """
    if task.state in (TaskState.OPEN, TaskState.CLAIMED):
        return not task.waits_for(board.tasks) and not _has_given_up_since_last_merge(task, now)
    return may_be_merged_next(task) or task.is_completed_by_caller


def _is_advancing(name: str, board: BoardSnapshot) -> bool:
    """Return whether the task has begun, and an agent or a merger is about to advance it without a person."""
    return board.tasks[name].state != TaskState.OPEN and find_wait(name, board) in _ADVANCING_WAITS


def _has_given_up_since_last_merge(task: BoardTask, now: int) -> bool:
    return any(
        (last.outcome, last.merges) == (AttemptOutcome.BLOCKED, now) for last in _list_conclusive_attempts(task)[-1:]
    )


def _get_unblock_merge_count(task: BoardTask) -> int:
    return task.wait.until_merges if task.wait else 0


def _is_waiting_after_outcome(task: BoardTask, outcome: AttemptOutcome) -> bool:
    return task.wait.outcome == outcome if task.wait else False


def _list_conclusive_attempts(task: BoardTask) -> list[Attempt]:
    return [
        each
        for each in task.attempts or ()
        if each.role == AttemptRole.WORK and each.outcome not in INCONCLUSIVE_OUTCOMES
    ]
