"""Describes a council that works on the task board, and answers which members may claim, plan or review each task.

A ``BoardCouncil`` is derived from a project's state and the time, and is not stored (council_description.py). Guards
base their decisions on a ``BoardCouncil``, and nodes send it to clients with the board. So schedulers, drivers and
views come to the same conclusions as the guards.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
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

ROLE_LABEL_PREFIX = "role:"


def build_role_label(role: str) -> str:
    """Return the task label that assigns a task to the council role ``role``."""
    return ROLE_LABEL_PREFIX + role


def list_task_roles(task: BoardTask) -> tuple[str, ...]:
    """Return the council roles that the task's labels name.

    If the labels name no role, any council member may take the task. If they name several roles, no member may take it.
    """
    roles = (
        label.removeprefix(ROLE_LABEL_PREFIX) for label in task.labels or () if label.startswith(ROLE_LABEL_PREFIX)
    )
    return tuple(dict.fromkeys(roles))


def is_goal_being_planned(task: BoardTask) -> bool:
    """Return whether ``task`` is a goal that has no submitted commit.

    A goal is a task that an agent splits into other tasks. While it is being planned, no council plan includes it.
    """
    return bool(task.goal) and not (task.commit and task.state in ("DONE", "ACCEPTED"))


def is_task_running(task: BoardTask) -> bool:
    """Return whether an agent has claimed the task and is not waiting for a person's answer."""
    return task.state == "CLAIMED" and task.open_request is None


class RemainingWork(msgspec.Struct, frozen=True):
    """Counts the planned tasks that are running or can be claimed. A claim is due if an idle member can make it now."""

    running: int
    claimable: int
    is_claim_due: bool


class SeatAttendance(StrEnum):
    """Says whether the agent in a council seat is present and can work."""

    OPEN = "open"
    """No agent has claimed the seat's role."""
    ABSENT = "absent"
    """The seat's agent has not reported in time, or its key was revoked. Another agent may claim the seat."""
    UNAVAILABLE = "unavailable"
    """The seat's agent still reports, but takes no work now, for example because of a usage limit."""
    AVAILABLE = "available"


class CouncilSeat(msgspec.Struct, frozen=True):
    """Describes one role of a council, and the agent that holds the role.

    ``is_certified`` is true once an election has confirmed that agent. ``size`` is the number of tasks on which the
    agent works at a time.
    """

    role: str
    is_required: bool
    attendance: SeatAttendance = SeatAttendance.OPEN
    agent: str = ""
    principal: str = ""
    is_certified: bool = False
    labels: tuple[str, ...] = ()
    size: int = 1


class Opening(msgspec.Struct, frozen=True):
    """Names the time window that a council's step must use, and says when the window opens.

    ``opens_in_ms`` is 0 if the window is open now, and None if waiting will not open it.
    """

    window_id: str
    opens_in_ms: int | None

    @property
    def is_open(self) -> bool:
        """Return whether the time window is open now."""
        return self.opens_in_ms == 0


class ClaimObstacle(Enum):
    """Names a reason why no council member can claim an open task.

    If several reasons apply, the first in this order is reported.
    """

    ROLE = auto()
    """No council member has the role that the task requires."""
    RECOVERY = auto()
    PLAN = auto()
    """The task is not part of a locked plan."""
    REJECTED = auto()
    """The task was rejected in the current cycle, and must wait for the next plan."""
    PHASE = auto()
    """The council's cycle is no longer in the phase WORK."""
    PINS = auto()
    WINDOW = auto()


class BoardCouncil(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a council that works on the task board, at the time ``now_ms``.

    Attributes:
        phase: is the phase of the region ``execution``.
        pending: lists, while there is no plan, the accepted tasks that the next cycle will submit.
        deadline_ms: is the time from which ``phase`` may end although work is left. It is 0 without a plan.
        is_formed: says whether the nodes elect the council, as opposed to the council's own electors.
        may_share_repository: says whether a webhook or a request has created the project. Each design brief for a
            repository then has a project of its own.
        has_pins: says whether the content, members and environment are still those on which the plan was locked.
        has_new_members: says whether an election has seated other members since the plan was locked.
        openings: maps each time class to its window. ``next_window`` is the window in which the cycle can end.
        revoked: lists the revoked identities whose approvals are still stored with a submission.
        removed: lists the roles that people have taken from agents, each with the principal that may not claim the role
            again.
        may_end_phases_early: says whether the active statechart lets a phase end because it holds up other work.
    """

    now_ms: int
    phase: str
    cycle: int
    brief_owner: str
    seats: tuple[CouncilSeat, ...]
    plan: BoardPlan | None = None
    pending: tuple[str, ...] = ()
    deadline_ms: int = 0
    is_held: bool = False
    is_quarantined: bool = False
    is_recovering: bool = False
    has_election_begun: bool = True
    is_elected: bool = True
    is_formed: bool = True
    may_share_repository: bool = False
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
    rolled_back_sources: tuple[str, ...] = ()
    may_end_phases_early: bool = False

    # --- members ------------------------------------------------------------------------------------------------------

    @property
    def members(self) -> list[CouncilSeat]:
        """Return the council seats whose agents an election has certified."""
        return [seat for seat in self.seats if seat.is_certified]

    def find_member_seat(self, principal: str) -> CouncilSeat | None:
        """Return the council seat of ``principal``, or None if that principal is not a certified member."""
        return next((seat for seat in self.members if seat.principal == principal), None)

    def list_required_roles(self, task: BoardTask) -> tuple[str, ...]:
        """Return the council roles that a member needs in order to claim ``task``.

        A goal requires the role that owns the Design Brief, but any member may verify that.
        """
        return (self.brief_owner,) if task.goal and not task.is_verification else list_task_roles(task)

    def list_members_eligible_to_claim(self, task: BoardTask) -> list[CouncilSeat]:
        """Return the council members whose role lets them claim ``task``."""
        roles = self.list_required_roles(task)
        return [seat for seat in self.members if all(role == seat.role for role in roles)]

    def list_remaining_reviewers(self, task: BoardTask) -> list[CouncilSeat]:
        """Return the council members who may still review the task's submission, because they have neither written
        nor judged it.
        """
        others = (seat for seat in self.members if not task.is_written_by(seat.principal))
        return [seat for seat in others if seat.principal not in task.verdicts]

    def has_ingested(self, source: str) -> bool:
        """Return whether ``source`` needs no ingestion, because it is the project's source or was rolled back."""
        return tuple(self.sources) == (source,) or source in self.rolled_back_sources

    def has_passed_trial_run(self, rules: TaskRules) -> bool:
        """Return whether the last trial run of the project's environment has passed.

        The run counts only if it used the current setup command in ``rules``.
        """
        return self.trial is not None and self.trial.passed and self.trial.setup == (rules.setup or "")

    def has_failed_trial_run(self, rules: TaskRules) -> bool:
        """Return whether the last trial run of the project's environment has failed.

        The run counts only if it used the current setup command in ``rules``.
        """
        return self.trial is not None and not self.trial.passed and self.trial.setup == (rules.setup or "")

    def is_waiting_for_person(self, rules: TaskRules) -> bool:
        """Return whether a person must act before the council can lock a plan.

        That is so in three cases:

        * The project is quarantined.
        * A required role has no agent.
        * There is no plan, and the setup command has failed its trial run.
        """
        has_open_role = any(seat.is_required and seat.attendance is SeatAttendance.OPEN for seat in self.seats)
        return self.is_quarantined or has_open_role or (self.plan is None and self.has_failed_trial_run(rules))

    # --- claims -------------------------------------------------------------------------------------------------------

    def can_include_in_plan(self, task: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
        """Return whether a council's plan may include ``task``.

        It may if the task is claimed or submitted, or if it is open and a member could begin it. A goal that is still
        being planned is never included.
        """
        if is_goal_being_planned(task):
            return False
        if task.state == "OPEN":
            return not task.waits_for(tasks) and bool(self.list_members_eligible_to_claim(task))
        return task.state in ("CLAIMED", "DONE")

    def find_claim_obstacle(self, name: str, task: BoardTask) -> ClaimObstacle | None:
        """Return the reason why no council member can claim ``task`` now, or None if a member with the required
        role can claim it.
        """
        if not self.list_members_eligible_to_claim(task):
            return ClaimObstacle.ROLE
        if self.is_recovering:
            return ClaimObstacle.RECOVERY
        if task.goal:
            return None
        if self.plan is None or name not in self.plan.tasks:
            return ClaimObstacle.PLAN
        last = task.past_verdicts[-1] if task.past_verdicts else None
        if last is not None and (last.verdict, last.cycle) == ("reject", self.cycle):
            return ClaimObstacle.REJECTED
        if self.phase != "WORK":
            return ClaimObstacle.PHASE
        if not self.has_pins:
            return ClaimObstacle.PINS
        return None if self.openings["work"].is_open else ClaimObstacle.WINDOW

    def will_certainly_be_claimed(self, name: str, task: BoardTask, tasks: Mapping[str, BoardTask]) -> bool:
        """Return whether an available council member is certain to claim the open ``task`` in the current cycle.

        The result is False for a task that has waited or had conflicts, because schedulers may postpone such a task.
        Schedulers may also reserve a task that was already begun for its earlier author.
        """
        if task.state != "OPEN" or task.wait or task.conflicts or task.waits_for(tasks):
            return False
        if self.find_claim_obstacle(name, task) not in (None, ClaimObstacle.WINDOW):
            return False
        return self.has_available_worker(task)

    def has_available_worker(self, task: BoardTask) -> bool:
        """Return whether at least one of the council members who are preferred for ``task`` can work now."""
        return any(seat.attendance is SeatAttendance.AVAILABLE for seat in self.list_preferred_workers(task))

    def list_preferred_workers(self, task: BoardTask) -> list[CouncilSeat]:
        """Return the council members who should take ``task``. They have the task's role and all its labels.

        If one of them has already worked on the task and is available, return only the task's earlier authors. An
        author may not review the task, so each further author would leave one reviewer fewer.
        """
        wanted = [label for label in task.labels or () if not label.startswith(ROLE_LABEL_PREFIX)]
        able = [
            seat for seat in self.list_members_eligible_to_claim(task) if all(label in seat.labels for label in wanted)
        ]
        authors = [seat for seat in able if task.is_written_by(seat.principal)]
        return authors if any(seat.attendance is SeatAttendance.AVAILABLE for seat in authors) else able

    # --- reviews ------------------------------------------------------------------------------------------------------

    def count_missing_approvals(self, task: BoardTask, rules: TaskRules) -> int:
        """Return how many more agents must approve the task's submission. Return 0 if an operator has approved it."""
        valid = [verdict for by, verdict in task.verdicts.items() if by not in self.revoked]
        return 0 if any(verdict.by_operator for verdict in valid) else max(0, rules.approvals - len(valid))

    def is_submission_approved(self, task: BoardTask, rules: TaskRules) -> bool:
        """Return whether the task's submission has all the approvals that it needs.

        An approved submission only waits for the council's cycle to reach the phase REVERB.
        """
        if task.state != "DONE" or is_goal_being_planned(task) or self.count_missing_approvals(task, rules):
            return False
        return not task.holds or any(each.by_operator for by, each in task.verdicts.items() if by not in self.revoked)

    def lacks_reviewers(self, task: BoardTask, rules: TaskRules) -> bool:
        """Return whether the council has too few possible reviewers left to approve the task's submission, so that
        a person must approve it.
        """
        return self.is_elected and len(self.list_remaining_reviewers(task)) < self.count_missing_approvals(task, rules)

    def has_available_reviewers(self, task: BoardTask, rules: TaskRules) -> bool:
        """Return whether the task's submission still lacks approvals, and enough council members are available to
        give them.
        """
        available = sum(seat.attendance is SeatAttendance.AVAILABLE for seat in self.list_remaining_reviewers(task))
        return task.state == "DONE" and 0 < self.count_missing_approvals(task, rules) <= available

    def will_certainly_get_verdict(self, task: BoardTask, rules: TaskRules) -> bool:
        """Return whether council members are certain to approve or reject the task's submission.

        The result is False once a review of the submission has ended without a verdict, because reviewers may then give
        up.
        """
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
        """Return whether the deadline of the council's current phase has passed, so that the phase may end although
        work is left.
        """
        return self.now_ms >= self.deadline_ms

    def list_planned_tasks(self, tasks: Mapping[str, BoardTask]) -> list[tuple[str, BoardTask]]:
        """Return the id and the task for each task in the council's locked plan, or an empty list if there is no
        plan.
        """
        return [(name, tasks[name]) for name in self.plan.tasks] if self.plan else []

    def select_tasks_with_idle_worker(self, names: Iterable[str], tasks: Mapping[str, BoardTask]) -> list[str]:
        """Return those of the open tasks ``names`` for which an available member has room now."""
        claims = Counter(task.owner for _, task in self.list_planned_tasks(tasks) if task.state == "CLAIMED")
        available = (seat for seat in self.members if seat.attendance is SeatAttendance.AVAILABLE)
        idle = {seat for seat in available if claims[seat.principal] < seat.size}
        return [name for name in names if idle.intersection(self.list_preferred_workers(tasks[name]))] if idle else []

    def list_tasks_held_up_by_phase(
        self, tasks: Mapping[str, BoardTask], rules: TaskRules, open_tasks: Iterable[str]
    ) -> list[str]:
        """Return the tasks for which the current phase may end early.

        They are the approved ones, and those of ``open_tasks`` that an idle member could begin under a new plan.
        """
        # A cycle can hand only so many unfinished merges to the next one.
        if not self.may_end_phases_early or self.plan is None or len(self.plan.accepted) > limits.PLANNED_TASKS_MAX:
            return []
        approved = [name for name, task in self.list_planned_tasks(tasks) if self.is_submission_approved(task, rules)]
        obstacles = {ClaimObstacle.REJECTED, ClaimObstacle.PHASE}
        if len(self.plan.tasks) < limits.PLANNED_TASKS_MAX:  # otherwise the next plan may have no room either
            obstacles.add(ClaimObstacle.PLAN)
        ready = (name for name in open_tasks if not tasks[name].waits_for(tasks))
        waiting = (name for name in ready if self.find_claim_obstacle(name, tasks[name]) in obstacles)
        return approved + self.select_tasks_with_idle_worker(waiting, tasks)

    def count_remaining_work(self, tasks: Mapping[str, BoardTask], open_tasks: Iterable[str]) -> RemainingWork:
        """Count what the phase WORK still waits for. ``open_tasks`` are those that an available member would claim."""
        obstacles = {name: self.find_claim_obstacle(name, tasks[name]) for name in open_tasks}
        free = (name for name, obstacle in obstacles.items() if obstacle is None)
        return RemainingWork(
            running=sum(is_task_running(task) for _, task in self.list_planned_tasks(tasks)),
            claimable=sum(each in (None, ClaimObstacle.WINDOW) for each in obstacles.values()),
            is_claim_due=bool(self.select_tasks_with_idle_worker(free, tasks)),
        )

    def may_phase_end(self, tasks: Mapping[str, BoardTask], rules: TaskRules, open_tasks: Iterable[str]) -> bool:
        """Return whether the phase is past its deadline, or holds up other work."""
        return self.is_past_deadline or bool(self.list_tasks_held_up_by_phase(tasks, rules, open_tasks))

    def list_tasks_awaiting_merger(self, tasks: Mapping[str, BoardTask]) -> list[str]:
        """Return the ids of the plan's accepted tasks that still wait for a merger.

        A task no longer waits once it is merged, in a pull request, delayed or sent back.
        """
        return [name for name in (self.plan.accepted if self.plan else ()) if _is_awaiting_merger(tasks[name])]

    def list_work_missing_from_cycle_submission(self, tasks: Mapping[str, BoardTask]) -> list[DeliveredWork]:
        """Return the finished work that the council has not yet listed in its cycle's submission.

        Accepted work is finished once it is merged or in a pull request.
        """
        named = _list_unsubmitted_task_ids(self.plan) if self.plan else self.pending
        return [_build_delivered_work(name, tasks[name]) for name in named if _needs_nothing_from_merger(tasks[name])]


def _is_awaiting_merger(task: BoardTask) -> bool:
    return task.state == "ACCEPTED" and not (_needs_nothing_from_merger(task) or task.delay or task.awaited_push)


def _needs_nothing_from_merger(task: BoardTask) -> bool:
    """Return whether an accepted task needs nothing more from a merger: it is merged, is in a pull request, or has
    no commit to merge.
    """
    return task.state == "MERGED" or (task.state == "ACCEPTED" and (task.is_finished or task.is_delivered))


def _list_unsubmitted_task_ids(plan: BoardPlan) -> list[str]:
    """Return the ids of the plan's accepted tasks that the council has not yet listed in its cycle's submission."""
    submitted = {each.task for each in plan.delivered}
    return [name for name in plan.accepted if name not in submitted]


def _build_delivered_work(name: str, task: BoardTask) -> DeliveredWork:
    pull = task.pull_request
    return DeliveredWork(name, task.commit, task.merged, pull.url if pull and pull.commit == task.commit else "")


def record_cycle_result(regions: ProjectRegions, outcome: CycleOutcome, now_ms: int) -> CouncilResultsRegion:
    """Return the project's council results, with one result added for the cycle that has just ended with ``outcome``.

    This is for a council that works on the task board.
    """
    plan, tasks = regions.execution.plan, regions.tasks.entries
    assert plan is not None, "only a cycle with a plan can end"
    assert plan.board, "only a plan on the board has such a result"
    pending = [name for name in _list_unsubmitted_task_ids(plan.board) if tasks[name].state in ("ACCEPTED", "MERGED")]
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
