"""Decides which tasks each member of a council claims and reviews on the board.

Reviews need no claim, and members run on different machines. So members take turns, which keeps a submission from
getting more reviews than it needs. Each member can tell from the board whose turn it is.
"""

import re

from cluster.agents.policy.scheduling.routing import PresentWorkerPools, build_local_worker_pool
from swoosh.board_council import BoardCouncil, CouncilSeat, SeatAttendance
from swoosh.briefs import VERIFIER_LABEL, find_verified_brief, get_brief
from swoosh.client.tasks import BoardSnapshot
from swoosh.commit_source import CommitSource
from swoosh.state import AttemptRole, BoardTask, TaskState
from swoosh.status.task_waits import list_labels_of_present_members

REVIEW_TURN_TIMEOUT_MS = 30 * 60_000
"""After a submission has waited this many milliseconds, any council member may review it, regardless of whose turn
it is.
"""
_TESTER_PATTERN = re.compile(r"(?i)(?<![a-z])(?:test|qa|quality)")


def add_council_members_to_workers(board: BoardSnapshot, workers: PresentWorkerPools) -> PresentWorkerPools:
    """Return ``workers`` together with the council members who are present.

    Each member counts as one pool of workers, which has the member's role as its label.
    """
    if board.council is None:
        return workers
    pools = map(build_local_worker_pool, list_labels_of_present_members(board.council))
    return PresentWorkerPools([*workers.pools, *pools], workers.now_ms)


def list_tasks_with_unfilled_role(board: BoardSnapshot) -> list[str]:
    """List the tasks that are ready to begin, but need a council role that no agent holds or claims."""
    council = board.council
    if council is None:
        return []
    return [name for name in board.ready if not is_task_role_held_or_claimed(council, board.tasks[name])]


def is_task_role_held_or_claimed(council: BoardCouncil, task: BoardTask) -> bool:
    """Return whether an agent holds the council role that ``task`` needs, or claims that role in an election."""
    roles = council.list_required_roles(task)
    return any(seat.principal and all(role == seat.role for role in roles) for seat in council.seats)


def may_member_claim_task(board: BoardSnapshot, principal: str, name: str) -> bool:
    """Return whether the council member ``principal`` should claim the ready task ``name`` now.

    A goal must wait until the project's content has been scanned and its setup has passed the trial run, since either
    may stop the project.
    """
    council = board.council
    task = board.tasks[name]
    if council is None or council.is_held or council.find_claim_obstacle(name, task):
        return False
    if task.goal and not (
        council.phase != "IDLE" and council.is_ingested and council.has_passed_trial_run(board.rules)
    ):
        return False
    if task.is_verification:
        verifier = _choose_verifier(council)
        return (
            verifier is not None and verifier.principal == principal and not _explain_impossible(board, council, name)
        )
    return any(seat.principal == principal for seat in council.list_preferred_workers(task))


def find_planned_start_commit(board: BoardSnapshot, name: str) -> str | None:
    """Return the commit that a council has ingested for its plan, if the claimed task ``name`` is to begin on it.

    A later attempt begins on the newest commit. So does a task that builds on work which the plan's commit lacks.
    """
    council = board.council
    task = board.tasks[name]
    if council is None or council.plan is None or len(council.sources) != 1 or task.goal or task.claims > 1:
        return None
    if task.after and council.rolled_back_sources:  # the earlier content may lack what the task builds on
        return None
    needed = (board.tasks[each] for each in task.after)
    is_contained = all(each.is_finished and each.since_ms <= council.plan.locked_ms for each in needed)
    source = CommitSource.parse(council.sources[0])
    return source.commit if source and is_contained else None


def _choose_verifier(council: BoardCouncil) -> CouncilSeat | None:
    """Choose among the members that can verify now: the tester, else another member, else the planner."""
    able = (
        each
        for each in council.members
        if VERIFIER_LABEL in each.labels and each.attendance is SeatAttendance.AVAILABLE
    )
    return min(
        able, key=lambda seat: (seat.role == council.brief_owner, not _TESTER_PATTERN.search(seat.role)), default=None
    )


def find_impossible_verifications(board: BoardSnapshot) -> dict[str, str]:
    """Map each verification that is due, but that no member will do, to the reason. The council's driver drops it."""
    if not (council := board.council):
        return {}
    due = (name for name in board.ready if board.tasks[name].is_verification)
    return {name: reason for name in due if (reason := _explain_impossible(board, council, name))}


def _explain_impossible(board: BoardSnapshot, council: BoardCouncil, name: str) -> str | None:
    goal = find_verified_brief(name, board.tasks)
    if goal is None or goal.state == TaskState.DROPPED or not get_brief(goal).criteria:
        return "the brief was dropped, or has no criteria"
    # A member that has announced nothing, not even the label of its role, may just be starting.
    is_known = council.is_elected and all(seat.labels for seat in council.members if seat.is_required)
    if is_known and not any(VERIFIER_LABEL in seat.labels for seat in council.members):
        return f"no member can verify; a plain command opts in with --label {VERIFIER_LABEL}"
    return None


def is_members_turn_to_review(board: BoardSnapshot, principal: str, name: str) -> bool:
    """Return whether it is the turn of the council member ``principal`` to review the submission of the task
    ``name``.
    """
    council = board.council
    task = board.tasks[name]
    if council is None or council.is_held:
        return False
    missing = council.count_missing_approvals(task, board.rules)
    return bool(missing) and any(seat.principal == principal for seat in _choose_reviewers(council, task, missing))


def _choose_reviewers(council: BoardCouncil, task: BoardTask, missing: int) -> list[CouncilSeat]:
    """Choose the council members whose turn it is to review ``task``, which lacks ``missing`` approvals.

    Choose the next ``missing`` members that are available and have not attempted this review yet. If there are too few,
    or the submission has waited too long, return all members who may review it.
    """
    others = [seat for seat in council.members if not task.is_written_by(seat.principal)]
    first = task.number % len(others) if others else 0
    reviewers = [seat for seat in (*others[first:], *others[:first]) if seat.principal not in task.verdicts]
    tried = {
        each.owner for each in task.attempts or () if (each.role, each.number) == (AttemptRole.REVIEW, task.claims)
    }
    fresh = [seat for seat in reviewers if seat.attendance is SeatAttendance.AVAILABLE and seat.principal not in tried]
    return (
        fresh[:missing]
        if len(fresh) >= missing and council.now_ms < task.since_ms + REVIEW_TURN_TIMEOUT_MS
        else reviewers
    )
