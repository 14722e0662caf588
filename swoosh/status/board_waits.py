"""Counts what the tasks of a board wait for, and puts the counts into words for the project's status.

task_waits.py decides the wait of each task. A board may have thousands of tasks, and its status is read at each scrape
of the metrics. So tasks that must have the same wait form a group: the board's tree knows how many they are, and only
one of them is looked at.
"""

import shlex
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from swoosh import budgets
from swoosh.board_council import BoardCouncil
from swoosh.merkle import MerkleMap
from swoosh.state import AttemptRole, BoardTask, MergeQueue, ProjectRegions, TaskState, find_project_hold
from swoosh.status.issue_stops import CONTINUING_STEP, is_board_followed_with_token, may_be_stopped, may_be_unchecked
from swoosh.status.task_waits import BoardConditions, TaskWait, find_present_pools, find_task_wait
from swoosh.status.wait_reasons import SuggestedCommand, WaitReason, format_task_count

BUDGET_STEP = "BUDGETS_SET"


def build_board_conditions(regions: ProjectRegions, council: BoardCouncil | None, now_ms: int) -> BoardConditions:
    """Collect what the waits of a project's tasks depend on."""
    board = regions.tasks
    pools = board.pools or {}
    return BoardConditions(
        board.rules,
        board.entries,
        council,
        now_ms,
        hold=find_project_hold(regions),
        is_day_budget_spent=bool(budgets.day_spent(board.rules, board.usage, now_ms)),
        queue=board.queue or MergeQueue(),
        workers=list(find_present_pools(pools, AttemptRole.WORK, now_ms).values()),
        reviewers=find_present_pools(pools, AttemptRole.REVIEW, now_ms),
    )


# --- counting ---------------------------------------------------------------------------------------------------------


def count_task_waits(tasks: MerkleMap[BoardTask], board: BoardConditions) -> Counter[TaskWait | None]:
    """Count the waits of ``tasks``, on a board without a council.

    While agents have work, an open task that waits for its dependencies may count as if it were ready.
    """
    are_groups_alike = {
        _is_open_issue_task: not is_board_followed_with_token(board.rules),
        _is_labelled_open_task: not (board.workers or is_board_followed_with_token(board.rules)),
        _is_plain_submission: not board.rules.task_budget and _are_reviewers_same_for_all(board),
        _has_own_circumstances: False,
    }
    counts = Counter[TaskWait | None]()
    for is_member in TASK_GROUPS:
        if not (size := tasks.count(is_member)):
            continue
        members = tasks.iter_matching(is_member)
        if not are_groups_alike.get(is_member, True):
            counts.update(find_task_wait(name, task, board) for name, task in members)
        elif counts[TaskWait.RESULT]:  # agents are at work anyway, which saves the search for a ready task
            name, task = next(members)
            counts[find_task_wait(name, replace(task, after=()), board)] += size
        else:
            waits = (find_task_wait(name, task, board) for name, task in members)
            counts[next((each for each in waits if each is not TaskWait.OTHER_TASKS), TaskWait.OTHER_TASKS)] += size
    return counts


def is_counted(task: BoardTask) -> bool:
    """Return whether ``count_task_waits`` must meet this task."""
    if task.state == TaskState.DONE and task.is_completed_by_caller:
        return _has_own_circumstances(task)
    return not task.is_finished


def _are_reviewers_same_for_all(board: BoardConditions) -> bool:
    """Return whether it does not depend on a submission's authors whether one of its reviewers is present."""
    return not board.reviewers or any(pool.size > 1 for pool in board.reviewers.values())


def _has_own_circumstances(task: BoardTask) -> bool:
    """Return whether the task belongs to no group."""
    match task.state:
        case "OPEN":
            return may_be_stopped(task) or task.has_given_up
        case "CLAIMED":
            return may_be_stopped(task) or task.open_request is not None
        case "DONE":
            is_reviewed = task.verdicts or (task.attempts and task.attempts[-1].role == AttemptRole.REVIEW)
            return bool(is_reviewed or task.holds or task.goal or task.unpushed) or may_be_stopped(task)
        case "STUCK":
            return may_be_stopped(task)
        case "ACCEPTED":
            return bool(task.commit and (task.delay or task.unpushed)) and not task.is_delivered
        case _:
            return False


def _is_plain_open_task(task: BoardTask) -> bool:
    return task.state == "OPEN" and not (task.labels or may_be_unchecked(task) or _has_own_circumstances(task))


def _is_open_issue_task(task: BoardTask) -> bool:
    return task.state == "OPEN" and not task.labels and may_be_unchecked(task) and not _has_own_circumstances(task)


def _is_labelled_open_task(task: BoardTask) -> bool:
    return task.state == "OPEN" and bool(task.labels) and not _has_own_circumstances(task)


def _is_plain_claim(task: BoardTask) -> bool:
    return task.state == "CLAIMED" and not _has_own_circumstances(task)


def _is_plain_submission(task: BoardTask) -> bool:
    return task.state == "DONE" and not (task.is_completed_by_caller or _has_own_circumstances(task))


def _is_plain_stuck_task(task: BoardTask) -> bool:
    return task.state == "STUCK" and not _has_own_circumstances(task)


def _is_plain_accepted_task(task: BoardTask) -> bool:
    return task.state == "ACCEPTED" and not (task.is_finished or task.is_delivered or _has_own_circumstances(task))


def _is_delivered(task: BoardTask) -> bool:
    return task.state == "ACCEPTED" and task.is_delivered and not task.is_finished


TASK_GROUPS = (
    _is_plain_claim,
    _is_plain_open_task,
    _is_open_issue_task,
    _is_labelled_open_task,
    _is_plain_submission,
    _is_plain_stuck_task,
    _is_plain_accepted_task,
    _is_delivered,
    _has_own_circumstances,
)
"""Lists the groups of ``count_task_waits``. A board remembers each count, so they can be taken ahead."""


# --- words ------------------------------------------------------------------------------------------------------------


class _Line(NamedTuple):
    """Describes the tasks that have one of ``waits``, all of which have the same party."""

    waits: tuple[TaskWait, ...]
    what: str
    step: str | None
    purpose: str = "To see them"
    command: str = "tasks"


_DECISIONS = (
    TaskWait.REPLY,
    TaskWait.RETRY,
    TaskWait.PLAN_APPROVAL,
    TaskWait.PUSH_PERMISSION,
    TaskWait.APPROVAL,
    TaskWait.TASK_BUDGET,
    TaskWait.UNDECIDED_REVIEW,
    TaskWait.TOO_FEW_MEMBERS,
)
_STOP_LINE = _Line(
    (TaskWait.FORGE,), "the end of a stop at the forge, for {}", CONTINUING_STEP, "To see how they continue"
)
_COMMON_LINES = (
    _Line(_DECISIONS, "a decision about {}", None, "To go through them", "review"),
    _Line(
        (TaskWait.REVIEWER,),
        "a review of {}, for which no reviewing agent is present",
        "TASK_JUDGED",
        "To go through them",
        "review",
    ),
    _Line((TaskWait.LABELLED_WORKER,), "an agent that has the labels of {}", "AGENTS_PRESENT"),
    _Line((TaskWait.BLOCKED_PUSH,), "the end of a problem with the push of {}", "TASK_PUSHED", "To see why"),
    _Line((TaskWait.PUSH,), "the push of {}", "TASK_PUSHED"),
    _Line((TaskWait.BLOCKED_MERGE,), "the end of a problem with the merge of {}", "TASK_MERGED", "To see why", "queue"),
    _Line((TaskWait.FORGE_MERGE,), "the pull requests of {} to be merged at the forge", "TASK_MERGED"),
)
_LINES_WITHOUT_COUNCIL = (
    _Line((TaskWait.CLAIM,), "claims to {} on its board", "TASK_CLAIMED"),
    _Line((TaskWait.RESULT,), "the results of {} on its board", "TASK_DONE"),
    _Line((TaskWait.VERDICT,), "verdicts on {} on its board", "TASK_JUDGED"),
    _Line((TaskWait.MERGE, TaskWait.DELAYED_MERGE), "the merge of {}", "TASK_MERGED"),
)


def describe_board_waits(project: str, counts: Mapping[TaskWait | None, int]) -> Iterator[WaitReason]:
    """Describe the waits of a board without a council. The status adds holds, a pause and the daily budget."""
    return _describe_lines(project, counts, (_STOP_LINE, *_COMMON_LINES, *_LINES_WITHOUT_COUNCIL))


def describe_stops(project: str, counts: Mapping[TaskWait | None, int]) -> Iterator[WaitReason]:
    """Describe the tasks that wait for their issues, if there are any."""
    return _describe_lines(project, counts, (_STOP_LINE,))


def describe_waits_outside_cycle(project: str, counts: Mapping[TaskWait | None, int]) -> Iterator[WaitReason]:
    """Describe the waits that no step of a council's cycle ends."""
    return _describe_lines(project, counts, _COMMON_LINES)


def _describe_lines(
    project: str, counts: Mapping[TaskWait | None, int], lines: tuple[_Line, ...]
) -> Iterator[WaitReason]:
    for line in lines:
        if count := sum(number for wait, number in counts.items() if wait in line.waits):
            party = line.waits[0].party
            assert party is not None, "a wait for nobody has no line"
            remedy = SuggestedCommand(line.purpose, shlex.join(("swoosh", line.command, "--project", project)))
            yield WaitReason(line.what.format(format_task_count(count)), party, line.step, (remedy,))
