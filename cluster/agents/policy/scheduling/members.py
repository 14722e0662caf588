"""Says which tasks the members of a council on the board claim and review.

Reviews need no claim, and members run on different machines. So that a submission costs no more reviews than it needs
approvals, members take turns: every one of them can tell from the board whose turn it is.
"""

from __future__ import annotations

from cluster.agents.policy.scheduling.routing import PresentWorkers, build_own_worker_pool
from swoosh.board_council import Attendance, BoardCouncil, Seat, role_label
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptRole, BoardTask

TURN_MS = 30 * 60_000
"""A submission that has waited this long may be reviewed by any member, in case the chosen ones pass over it."""


def add_members(board: BoardSnapshot, workers: PresentWorkers) -> PresentWorkers:
    """Return the workers together with the members who are present, each with the label of its role."""
    if board.council is None:
        return workers
    present = (
        seat for seat in board.council.seats if seat.attendance in (Attendance.AVAILABLE, Attendance.UNAVAILABLE)
    )
    pools = (build_own_worker_pool((*seat.labels, role_label(seat.role))) for seat in present)
    return PresentWorkers([*workers.pools, *pools], workers.now_ms)


def list_tasks_without_member(board: BoardSnapshot) -> list[str]:
    """Return the tasks that could begin, but are for a role that no agent has or claims."""
    council = board.council
    if council is None:
        return []
    return [name for name in board.ready if not has_agent_for(council, board.tasks[name])]


def has_agent_for(council: BoardCouncil, task: BoardTask) -> bool:
    """Say whether an agent has the task's role, or claims it in an election."""
    roles = council.roles_for(task)
    return any(seat.principal and all(role == seat.role for role in roles) for seat in council.seats)


def may_claim(board: BoardSnapshot, principal: str, name: str) -> bool:
    """Say whether this member should claim the ready task now.

    A goal waits until the content has been scanned and the setup has passed, since both may stop the project.
    """
    council, task = board.council, board.tasks[name]
    if council is None or council.is_held or council.find_obstacle(name, task):
        return False
    if task.goal and not (council.phase != "IDLE" and council.is_ingested and council.has_passed_trial(board.rules)):
        return False
    return any(seat.principal == principal for seat in council.list_preferred_workers(task))


def may_review(board: BoardSnapshot, principal: str, name: str) -> bool:
    """Say whether it is this member's turn to review the submission."""
    council, task = board.council, board.tasks[name]
    if council is None or council.is_held:
        return False
    missing = council.count_missing_approvals(task, board.rules)
    return bool(missing) and any(seat.principal == principal for seat in _choose_reviewers(council, task, missing))


def _choose_reviewers(council: BoardCouncil, task: BoardTask, missing: int) -> list[Seat]:
    """Return the next ``missing`` members that are available and have not tried yet, or else all who may review."""
    others = [seat for seat in council.members if not task.is_written_by(seat.principal)]
    first = task.number % len(others) if others else 0
    reviewers = [seat for seat in (*others[first:], *others[:first]) if seat.principal not in task.verdicts]
    tried = {
        each.owner for each in task.attempts or () if (each.role, each.number) == (AttemptRole.REVIEW, task.claims)
    }
    fresh = [seat for seat in reviewers if seat.attendance is Attendance.AVAILABLE and seat.principal not in tried]
    return fresh[:missing] if len(fresh) >= missing and council.now_ms < task.since_ms + TURN_MS else reviewers
