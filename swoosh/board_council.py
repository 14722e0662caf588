"""Describes a council that works on the board, and says what it allows for each task.

A ``BoardCouncil`` is derived from a project's state and the time, and is not stored (council_description.py).
Guards decide with it, and nodes send it with the board. So schedulers, drivers and views come to the same conclusions
as the guards.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, StrEnum, auto

import msgspec
from msgspec.structs import replace

from swoosh import budgets, limits
from swoosh.state import (
    AttemptOutcome,
    AttemptRole,
    BoardPlan,
    BoardTask,
    CouncilResultsRegion,
    CycleOutcome,
    CycleResult,
    DeliveredWork,
    ProjectRegions,
    TaskRules,
    Trial,
)

ROLE_PREFIX = "role:"


def role_label(role: str) -> str:
    """Return the label that gives a task to a role."""
    return ROLE_PREFIX + role


def roles_of_task(task: BoardTask) -> tuple[str, ...]:
    """Return the roles that the task's labels name. Without one, any member may take it; with several, none."""
    roles = (label.removeprefix(ROLE_PREFIX) for label in task.labels or () if label.startswith(ROLE_PREFIX))
    return tuple(dict.fromkeys(roles))


def is_planning(task: BoardTask) -> bool:
    """Say whether the task is a goal that has submitted no commit. Such a task is outside of all plans."""
    return bool(task.goal) and not (task.commit and task.state in ("DONE", "ACCEPTED"))


def is_running(task: BoardTask) -> bool:
    """Say whether an agent works on the task, and does not wait for a person's answer."""
    return task.state == "CLAIMED" and task.open_request is None


class Attendance(StrEnum):
    """Says whether the agent in a seat can work."""

    OPEN = "open"
    """Nobody has claimed the role."""
    ABSENT = "absent"
    """Its agent has not reported in time, or its key was revoked. Another agent may claim the seat."""
    UNAVAILABLE = "unavailable"
    """Its agent reports, but takes no work now, for example because of a usage limit."""
    AVAILABLE = "available"


class Seat(msgspec.Struct, frozen=True):
    """Describes one role of a council, and who has it. An agent ``is_certified`` once an election has seated it."""

    role: str
    is_required: bool
    attendance: Attendance = Attendance.OPEN
    agent: str = ""
    principal: str = ""
    is_certified: bool = False
    labels: tuple[str, ...] = ()


class Opening(msgspec.Struct, frozen=True):
    """Names the window for a step, and says when that opens: 0 means now, and None that waiting does not help."""

    window_id: str
    opens_in_ms: int | None

    @property
    def is_open(self) -> bool:
        """Whether the step may be taken now."""
        return self.opens_in_ms == 0


class Obstacle(Enum):
    """Says why an open task cannot be claimed in a council. The first that applies counts."""

    ROLE = auto()
    """No member has its role."""
    RECOVERY = auto()
    PLAN = auto()
    """It is in no locked plan."""
    REJECTED = auto()
    """It was rejected in this cycle, and joins the next plan."""
    PHASE = auto()
    """The cycle has left WORK."""
    PINS = auto()
    WINDOW = auto()


class BoardCouncil(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a council on the board at the time ``now_ms``.

    Attributes:
        phase: the phase of the region ``execution``.
        pending: while there is no plan, the accepted tasks that the next cycle submits.
        deadline_ms: when that phase may end although work is left. It is 0 without a plan.
        is_formed: whether the nodes elect the council, and not electors of its own.
        has_pins: whether content, members and environment are those on which the plan was locked.
        has_new_members: whether an election has seated other members since the plan was locked.
        openings: the window of each time class. ``next_window`` is the one in which the cycle can end.
        revoked: the revoked identities whose approvals are still stored with a submission.
        removed: the roles that people have taken from agents, each with the principal that may not claim it again.
    """

    now_ms: int
    phase: str
    cycle: int
    brief_owner: str
    seats: tuple[Seat, ...]
    plan: BoardPlan | None = None
    pending: tuple[str, ...] = ()
    deadline_ms: int = 0
    is_held: bool = False
    is_quarantined: bool = False
    is_recovering: bool = False
    has_election_begun: bool = True
    is_elected: bool = True
    is_formed: bool = True
    has_pins: bool = True
    has_new_members: bool = False
    is_ingested: bool = True
    are_tools_ready: bool = True
    is_environment_ready: bool = True
    sources: tuple[str, ...] = ()
    content_hash: str = ""
    member_set_hash: str = ""
    environment_hash: str = ""
    tool_pins: dict[str, str] = {}
    trial: Trial | None = None
    window_source: str = "always_open"
    openings: dict[str, Opening] = {}
    next_window: Opening = Opening("", None)
    revoked: tuple[str, ...] = ()
    removed: tuple[tuple[str, str], ...] = ()

    # --- members ------------------------------------------------------------------------------------------------------

    @property
    def members(self) -> list[Seat]:
        """The seats whose agents an election has certified."""
        return [seat for seat in self.seats if seat.is_certified]

    def seat_of(self, principal: str) -> Seat | None:
        """Return the seat of a member, or None for anybody else."""
        return next((seat for seat in self.members if seat.principal == principal), None)

    def roles_for(self, task: BoardTask) -> tuple[str, ...]:
        """Return the roles that a member needs for the task. A goal is for the brief's owner."""
        return (self.brief_owner,) if task.goal else roles_of_task(task)

    def list_workers(self, task: BoardTask) -> list[Seat]:
        """Return the members whose role lets them claim the task."""
        roles = self.roles_for(task)
        return [seat for seat in self.members if all(role == seat.role for role in roles)]

    def list_reviewers(self, task: BoardTask) -> list[Seat]:
        """Return the members who may still judge the task's submission."""
        others = (seat for seat in self.members if not task.is_written_by(seat.principal))
        return [seat for seat in others if seat.principal not in task.verdicts]

    def has_passed_trial(self, rules: TaskRules) -> bool:
        """Say whether the board's present setup has passed a trial run."""
        return self.trial is not None and self.trial.passed and self.trial.setup == (rules.setup or "")

    def has_failed_trial(self, rules: TaskRules) -> bool:
        """Say whether the board's present setup has failed its last trial run."""
        return self.trial is not None and not self.trial.passed and self.trial.setup == (rules.setup or "")

    def needs_person(self, rules: TaskRules) -> bool:
        """Say whether no plan is locked until a person releases the quarantine, fixes the setup, or starts an agent."""
        has_open_role = any(seat.is_required and seat.attendance is Attendance.OPEN for seat in self.seats)
        return self.is_quarantined or has_open_role or (self.plan is None and self.has_failed_trial(rules))

    # --- claims -------------------------------------------------------------------------------------------------------

    def can_plan(self, task: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
        """Say whether a plan may name the task: it is running or submitted, or a member could begin it."""
        if is_planning(task):
            return False
        if task.state == "OPEN":
            return not task.list_blocking_dependencies(tasks) and bool(self.list_workers(task))
        return task.state in ("CLAIMED", "DONE")

    def find_obstacle(self, name: str, task: BoardTask) -> Obstacle | None:
        """Return what keeps every member from claiming the task now, or None if a member with its role may."""
        if not self.list_workers(task):
            return Obstacle.ROLE
        if self.is_recovering:
            return Obstacle.RECOVERY
        if task.goal:
            return None
        if self.plan is None or name not in self.plan.tasks:
            return Obstacle.PLAN
        last = task.past_verdicts[-1] if task.past_verdicts else None
        if last is not None and (last.verdict, last.cycle) == ("reject", self.cycle):
            return Obstacle.REJECTED
        if self.phase != "WORK":
            return Obstacle.PHASE
        if not self.has_pins:
            return Obstacle.PINS
        return None if self.openings["work"].is_open else Obstacle.WINDOW

    def is_sure_to_be_claimed(self, name: str, task: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
        """Say whether an available member will take the open task in this cycle.

        Schedulers may put off a task that has waited or conflicted, and keep one that was begun for its author.
        """
        if task.state != "OPEN" or task.wait or task.conflicts or task.list_blocking_dependencies(tasks):
            return False
        if self.find_obstacle(name, task) not in (None, Obstacle.WINDOW):
            return False
        return self.has_available_worker(task)

    def has_available_worker(self, task: BoardTask) -> bool:
        """Say whether a member who should take the task can work now."""
        return any(seat.attendance is Attendance.AVAILABLE for seat in self.list_preferred_workers(task))

    def list_preferred_workers(self, task: BoardTask) -> list[Seat]:
        """Return the members who should take the task: those with its role and labels, and its authors if any of them
        is available. Every further author is one reviewer fewer."""
        wanted = [label for label in task.labels or () if not label.startswith(ROLE_PREFIX)]
        able = [seat for seat in self.list_workers(task) if all(label in seat.labels for label in wanted)]
        authors = [seat for seat in able if task.is_written_by(seat.principal)]
        return authors if any(seat.attendance is Attendance.AVAILABLE for seat in authors) else able

    # --- reviews ------------------------------------------------------------------------------------------------------

    def count_missing_approvals(self, task: BoardTask, rules: TaskRules) -> int:
        """Return how many more agents must approve the submission. An operator's approval leaves none."""
        valid = [verdict for by, verdict in task.verdicts.items() if by not in self.revoked]
        return 0 if any(verdict.by_operator for verdict in valid) else max(0, rules.approvals - len(valid))

    def is_approved(self, task: BoardTask, rules: TaskRules) -> bool:
        """Say whether the task's submission has the approvals that it needs, and so waits for REVERB."""
        if task.state != "DONE" or is_planning(task) or self.count_missing_approvals(task, rules):
            return False
        return not task.holds or any(each.by_operator for by, each in task.verdicts.items() if by not in self.revoked)

    def lacks_reviewers(self, task: BoardTask, rules: TaskRules) -> bool:
        """Say whether the council has too few other members to approve the submission, so that a person must."""
        return self.is_elected and len(self.list_reviewers(task)) < self.count_missing_approvals(task, rules)

    def has_available_reviewers(self, task: BoardTask, rules: TaskRules) -> bool:
        """Say whether the submission lacks approvals, and enough members are available to give them."""
        available = sum(seat.attendance is Attendance.AVAILABLE for seat in self.list_reviewers(task))
        return task.state == "DONE" and 0 < self.count_missing_approvals(task, rules) <= available

    def is_sure_to_be_reviewed(self, task: BoardTask, rules: TaskRules) -> bool:
        """Say whether members will decide the submission. Reviewers may give up once a review has had no verdict."""
        if task.holds or task.awaited_push or budgets.task_spent(rules, task):
            return False
        reviews = (
            each for each in task.attempts or () if (each.role, each.number) == (AttemptRole.REVIEW, task.claims)
        )
        has_failed = any(each.outcome != AttemptOutcome.SUBMITTED for each in reviews)
        return not has_failed and self.has_available_reviewers(task, rules)

    # --- the plan -----------------------------------------------------------------------------------------------------

    @property
    def is_past_deadline(self) -> bool:
        """Whether the phase may end although work is left."""
        return self.now_ms >= self.deadline_ms

    def list_planned(self, tasks: Mapping[str, BoardTask]) -> list[tuple[str, BoardTask]]:
        """Return the tasks of the locked plan with their ids."""
        return [(name, tasks[name]) for name in self.plan.tasks] if self.plan else []

    def list_merging(self, tasks: Mapping[str, BoardTask]) -> list[str]:
        """Return the accepted tasks that a merger has yet to merge, deliver, delay or send back."""
        return [name for name in (self.plan.accepted if self.plan else ()) if _is_merging(tasks[name])]

    def list_unsubmitted(self, tasks: Mapping[str, BoardTask]) -> list[DeliveredWork]:
        """Return the accepted work that has been merged or delivered, and that no submission names yet."""
        named = _list_unnamed(self.plan) if self.plan else self.pending
        return [_describe_delivery(name, tasks[name]) for name in named if _has_arrived(tasks[name])]


def _is_merging(task: BoardTask) -> bool:
    return task.state == "ACCEPTED" and not (_has_arrived(task) or task.delay or task.awaited_push)


def _has_arrived(task: BoardTask) -> bool:
    """Say whether accepted work is merged, is in a pull request, or has no commit that could be."""
    return task.state == "MERGED" or (task.state == "ACCEPTED" and (task.is_finished or task.is_delivered))


def _list_unnamed(plan: BoardPlan) -> list[str]:
    """Return the accepted tasks that no submission of the cycle names."""
    submitted = {each.task for each in plan.delivered}
    return [name for name in plan.accepted if name not in submitted]


def _describe_delivery(name: str, task: BoardTask) -> DeliveredWork:
    pull = task.pull_request
    return DeliveredWork(name, task.commit, task.merged, pull.url if pull and pull.commit == task.commit else "")


def end_cycle(regions: ProjectRegions, outcome: CycleOutcome, now_ms: int) -> CouncilResultsRegion:
    """Return the results after the cycle of a council on the board has ended."""
    plan, tasks = regions.execution.plan, regions.tasks.entries
    assert plan is not None, "only a cycle with a plan can end"
    assert plan.board, "only a plan on the board has such a result"
    pending = [name for name in _list_unnamed(plan.board) if tasks[name].state in ("ACCEPTED", "MERGED")]
    result = CycleResult(
        cycle=regions.cycle,
        plan_hash=plan.plan_hash,
        outcome=outcome.value,
        began_ms=plan.board.locked_ms,
        ended_ms=now_ms,
        planned=len(plan.board.tasks),
        delivered=plan.board.delivered,
        pending=tuple(pending[-limits.PLANNED_TASKS_MAX :]),
    )
    ended = (*(regions.results.ended or ()), result)[-limits.HISTORY_KEPT :]
    return replace(regions.results, cycles=regions.cycle, ended=ended)
