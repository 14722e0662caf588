"""Checks the six rules of a council on the board. docs/concepts.md#what-you-can-rely-on has others.

1. Guards decide: a claim needs a seat, the task's role, a place in the locked plan, the phase WORK and its window.
2. Work is accepted only in REVERB, even if an operator has approved it.
3. A window never costs work: heartbeats, results, questions and verdicts are accepted in any phase and window.
4. No task holds up the rest: one that is unfinished at the deadline joins a later plan with its work.
5. A change of members loses no claim, work or verdict, and the cycle ends without an operator.
6. A council needs no more runs of a model than a board without one.

The checks of the agents' simulation run as well. These follow phase, plan and members through the log's records, and
compute the tide by themselves, so that they share no code with the guards.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from enum import StrEnum

import msgspec

from chaos.simulation.agents.briefs import GIVEN_UP, REPAIRED, REVISED
from chaos.simulation.agents.checks import find_work_attempt
from chaos.simulation.agents.world import AgentAction, ProgramRun, World, derive_key
from swoosh.board_council import BoardCouncil, SeatAttendance
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import AttemptOutcome, AttemptRole, BoardTask, ProjectRegions, TaskState
from swoosh.status.issue_stops import find_forge_problem
from swoosh.wal import WalRecord

STANDSTILL_SECONDS = 450.0
"""Without faults, a cycle moves within this time: an absent member is noticed and replaced, and a tide passes."""
SETTLE_SECONDS = 30.0
"""After a fault, agents may need this long to reach the cluster again."""
REPLACED = "member that was replaced"
INTERRUPTED = "cycle that was interrupted"
DEADLINE = "attempt that outlasts WORK"
QUARANTINED = "quarantine"
EXPIRED = "expired license"
LATE_MERGE = "merge that a later cycle submitted"
EXPECTED = (REPLACED, INTERRUPTED, DEADLINE, QUARANTINED, EXPIRED, LATE_MERGE, REVISED, REPAIRED, GIVEN_UP)
_PHASE_AFTER = {
    "CYCLE_PLAN_LOCKED": "WORK",
    "CYCLE_REVIEW_OPENED": "REVIEW",
    "CYCLE_WORK_ACCEPTED": "REVERB",
    **dict.fromkeys(("EXECUTION_BEGUN", "CYCLE_ENDED", "CYCLE_INTERRUPTED", "EXECUTION_PLAN_CHANGED"), "PLAN"),
}
_COUNTED = {
    "COUNCIL_SEAT_CLAIMED": REPLACED,
    "CYCLE_INTERRUPTED": INTERRUPTED,
    "CYCLE_ENDED": "cycle",
    "INGESTION_REJECTED": QUARANTINED,
    "POLICY_BREACHED": QUARANTINED,
    "LICENSE_EXPIRED": EXPIRED,
}
_DECIDING = (AgentAction.APPROVE, AgentAction.REJECT, AgentAction.REJECT_AND_QUOTE)


class CouncilRule(StrEnum):
    """Names the kinds of violation."""

    GUARDS_DECIDE = "only a member claims and judges, and claims only what the cycle allows"
    ONLY_IN_REVERB = "work is accepted only in REVERB"
    WINDOWS_COST_NOTHING = "a window never costs work"
    NOTHING_HOLDS_UP = "no task holds up the rest"
    CHANGES_LOSE_NOTHING = "a change of members loses nothing"
    NO_MORE_RUNS = "a council costs no more model runs than the board"


class CouncilChecks:
    """Checks one run. ``tide_ms`` is the period of the tide, or 0 if windows are always open."""

    def __init__(self, world: World, tide_ms: int, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._tide_ms = tide_ms
        self._report_violation = report_violation
        self._person = world.context.client_keys["operator"].principal
        self._phase = "IDLE"
        self._planned = list[str]()
        self._accepted = list[str]()
        self._roles: dict[str, str] = {}
        """Holds the role of each principal that the latest certificate has seated, unless it has lost its seat since.
        """
        self._submitted: Counter[tuple[str, str]] = Counter()
        self._moved_at = self._seats_changed_at = self._quarantined_at = 0.0
        self._seats: object = None
        self.counts: Counter[str] = Counter()
        world.on_run.append(self._check_review_is_needed)

    def on_entry(self, before: BoardSnapshot, records: Sequence[WalRecord], regions: ProjectRegions) -> None:
        """Check an entry of the log, which has led to ``regions``."""
        accepted: list[str] = []
        if regions.policy.quarantined:
            self._quarantined_at = self._world.now
        for record in records:
            self._apply_record(record, regions)
            if record.transition_name == "TASK_CLAIMED":
                self._check_claim(record)
            elif record.transition_name == "TASK_JUDGED" and record.signer not in (self._person, *self._roles):
                self._report_violation(
                    CouncilRule.GUARDS_DECIDE, f"an agent without a seat has judged {_get_task(record)}"
                )
            elif record.transition_name == "CYCLE_WORK_ACCEPTED" and self._is_tide_open(record):
                accepted += _list_input(record, "submissions")
        for name, task in self._world.board.tasks.items():
            old = before.tasks.get(name, task)
            if task.state == TaskState.ACCEPTED != old.state and not task.goal and name not in accepted:
                self._report_violation(
                    CouncilRule.ONLY_IN_REVERB, f"{name} is accepted in {self._phase}, by another step"
                )
            if old.state == TaskState.CLAIMED != task.state:
                self._check_attempt_counts(name, old, task, records)
            if task.attempts and task.attempts != old.attempts:
                self._check_review_counts(name, task)
        if self._world.board.council:
            self._note_seats(self._world.board.council)

    def _apply_record(self, record: WalRecord, regions: ProjectRegions) -> None:
        """Note how a step has changed the phase, the plan, the members and the submissions."""
        step = record.transition_name
        council = regions.council
        self.counts.update([_COUNTED[step]] if step in _COUNTED else [])
        if step in _PHASE_AFTER or step == "COUNCIL_QUORUM_CERT":
            self._phase = _PHASE_AFTER.get(step, self._phase)
            self._moved_at = self._world.now
        if step == "CYCLE_PLAN_LOCKED":
            self._planned = _list_input(record, "tasks")
        elif step == "CYCLE_WORK_ACCEPTED":
            self._accepted = _list_input(record, "submissions")
        elif step == "CYCLE_REVIEW_OPENED" and any(run.is_running for run in self._list_runs(AttemptRole.WORK)):
            self.counts[DEADLINE] += 1
        elif step == "COUNCIL_QUORUM_CERT":
            self._roles = {each.principal: each.role for each in council.members or council.continuing or ()}
        elif step in ("COUNCIL_SEAT_CLAIMED", "COUNCIL_MEMBER_EJECTED"):
            claims = {(role, claim.principal) for role, claim in council.claims.items()}
            self._roles = {who: role for who, role in self._roles.items() if (role, who) in claims}
        elif step in ("CYCLE_ENDED", "EXECUTION_PLAN_CHANGED") and regions.results.ended:
            delivered = regions.results.ended[-1].delivered
            self._submitted.update((each.task, each.commit) for each in delivered)
            self.counts[LATE_MERGE] += sum(each.task not in self._accepted for each in delivered)

    # --- claims and acceptance ----------------------------------------------------------------------------------------

    def _check_claim(self, record: WalRecord) -> None:
        name = _get_task(record)
        role = self._roles.get(record.signer)
        task = self._world.board.tasks[name]
        if role is None:
            problem = "an agent without a seat"
        elif task.goal:
            problem = "" if role == "lead" or task.is_verification else f"{role}, who does not own the brief"
        elif set(task.labels or ()) - {f"role:{role}"}:
            problem = f"{role}, although it has the labels {task.labels}"
        elif self._phase != "WORK" or name not in self._planned:
            problem = f"{role} in {self._phase}, with the plan {self._planned}"
        else:
            problem = "" if self._is_tide_open(record) else f"{role} while the work window was closed"
        if problem:
            self._report_violation(CouncilRule.GUARDS_DECIDE, f"{name} was claimed by {problem}")

    def _is_tide_open(self, record: WalRecord) -> bool:
        """Return whether the step was taken in the first two thirds of a tide, which are the windows of work and
        reverb.
        """
        return not self._tide_ms or record.timestamp // 1000 % self._tide_ms < self._tide_ms * 2 // 3

    # --- nothing is wasted --------------------------------------------------------------------------------------------

    def _check_attempt_counts(self, name: str, old: BoardTask, task: BoardTask, records: Sequence[WalRecord]) -> None:
        """Check that, without a fault, a working program is never interrupted, and that its work is submitted."""
        runs = [run for run in self._list_runs(AttemptRole.WORK, name) if run.number == old.claims]
        attempt = find_work_attempt(task, old.claims)
        if not runs or attempt is None or any(record.signer == self._person for record in records):
            return
        if attempt.outcome == AttemptOutcome.INTERRUPTED and find_forge_problem(name, self._world.board):
            return  # a member has stopped the attempt, and SteeringChecks checks that its work is resumed
        is_lost = attempt.outcome in (AttemptOutcome.INTERRUPTED, AttemptOutcome.FAILED) and not task.goal
        if (
            is_lost
            and runs[-1].action is AgentAction.WORK
            and runs[-1].instance.is_alive
            and self._was_calm_since(runs[0].began)
        ):
            self._report_violation(CouncilRule.WINDOWS_COST_NOTHING, f"the work on {name} is lost: {attempt.reason}")

    def _check_review_counts(self, name: str, task: BoardTask) -> None:
        """Check that a verdict is stored, unless the task was decided before, or its member has lost its seat."""
        last = task.attempts[-1] if task.attempts else None
        if last is None or (last.role, last.outcome) != (AttemptRole.REVIEW, AttemptOutcome.FAILED):
            return
        runs = [run for run in self._list_runs(AttemptRole.REVIEW, name) if run.agent == last.agent]
        if runs and runs[-1].action in _DECIDING and last.owner in self._roles and self._was_calm_since(runs[-1].began):
            kind = CouncilRule.WINDOWS_COST_NOTHING
            self._report_violation(kind, f"the verdict of {last.agent} on {name} is lost: {last.reason}")

    def _check_review_is_needed(self, run: ProgramRun) -> None:
        """Check that a submission gets no more reviews than it needs approvals, while the members stay the same."""
        board = self._world.board
        task = self._world.board.tasks[run.task]
        submitted_at = self._world.now - (self._world.now_ms - task.since_ms) / 1000
        if run.role is not AttemptRole.REVIEW or task.state != TaskState.DONE or run.base != task.commit:
            return
        reviews = [each for each in self._list_runs(AttemptRole.REVIEW, run.task) if each.began >= submitted_at - 0.01]
        reviews = [each for each in reviews if not each.was_stopped]  # a review that a person stops must be repeated
        is_steady = self._was_calm_since(submitted_at) and self._seats_changed_at < submitted_at
        if is_steady and all(each.action in _DECIDING for each in reviews) and len(reviews) > board.rules.approvals:
            agents = ", ".join(each.agent for each in reviews)
            self._report_violation(
                CouncilRule.NO_MORE_RUNS, f"{agents} review {run.task}, which needs {board.rules.approvals}"
            )

    # --- progress -----------------------------------------------------------------------------------------------------

    def check_periodically(self, council: BoardCouncil, spare_roles: Sequence[str | None]) -> None:
        """Check that the cycle moves. ``spare_roles`` are the roles that running agents without a seat would take."""
        world = self._world
        board = self._world.board
        self._note_seats(council)
        if council.is_held or council.is_waiting_for_person(board.rules) or not council.is_elected:
            self._moved_at = world.now
        if world.measure_fault_free_seconds(max(self._moved_at, self._seats_changed_at)) < STANDSTILL_SECONDS:
            return
        if council.has_new_members and council.phase != "REVERB":
            self._report_violation(CouncilRule.CHANGES_LOSE_NOTHING, "other members are seated, and the old plan stays")
        for seat in council.seats:
            if (
                seat.attendance is SeatAttendance.ABSENT
                and {None, seat.role} & set(spare_roles)
                and not council.removed
            ):
                self._report_violation(
                    CouncilRule.CHANGES_LOSE_NOTHING, f"{seat.agent} stays absent, and keeps its seat"
                )
        last_run = max((world.now if run.is_running else run.ended or run.began for run in world.runs), default=0.0)
        is_idle = world.now > max(last_run, *(run.ended for run in world.check_runs), 0.0) + STANDSTILL_SECONDS
        is_late = council.plan is not None and council.now_ms > council.deadline_ms + STANDSTILL_SECONDS * 1000
        for name, task in board.tasks.items() if is_idle or is_late else ():
            if council.is_submission_approved(task, board.rules):
                self._report_violation(
                    CouncilRule.NOTHING_HOLDS_UP, f"{name} is approved, and the cycle stays in {self._phase}"
                )

    def check_final_state(self) -> None:
        """Check that each merge is in exactly one of the cycles' submissions."""
        for name, task in self._world.board.tasks.items():
            if task.state == TaskState.MERGED and (count := self._submitted[name, task.commit]) != 1:
                self._report_violation(
                    CouncilRule.CHANGES_LOSE_NOTHING, f"{count} submissions name the merge of {name}"
                )

    def has_seat(self, member: str) -> bool:
        """Return whether the member with this name has a seat."""
        return derive_key(member).principal in self._roles

    # --- shared -------------------------------------------------------------------------------------------------------

    def _note_seats(self, council: BoardCouncil) -> None:
        if council.seats != self._seats:
            self._seats = council.seats
            self._seats_changed_at = self._world.now

    def _was_calm_since(self, moment: float) -> bool:
        """Return whether nothing may have stopped an agent. Merged secrets cause quarantines that no plan lists."""
        if self._quarantined_at >= moment:
            return False
        return not self._world.faults_end_at or self._world.faults_end_at + SETTLE_SECONDS < moment

    def _list_runs(self, role: AttemptRole, task: str | None = None) -> list[ProgramRun]:
        return [run for run in self._world.runs if run.role is role and task in (None, run.task)]


def _list_input(record: WalRecord, name: str) -> list[str]:
    return msgspec.convert((record.logged_inputs or {}).get(name, ()), list[str])


def _get_task(record: WalRecord) -> str:
    return str((record.logged_inputs or {})["task"])
