"""Describes what a project is waiting for if its council works on the task board: the awaited event, who must act, and
which command a person can run.

The project's status, the page and the report all show these descriptions. No statechart rule reads them.
"""

import shlex
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from swoosh.board_council import BoardCouncil, Opening, SeatAttendance, is_goal_being_planned, is_task_running
from swoosh.state import BoardTask
from swoosh.status.board_waits import describe_stops, describe_waits_outside_cycle
from swoosh.status.issue_stops import CONTINUING_STEP
from swoosh.status.task_waits import BoardConditions, TaskWait, find_seat_required_by_task, find_task_wait
from swoosh.status.wait_reasons import (
    ResponsibleParty,
    SuggestedCommand,
    WaitReason,
    format_shortened_name_list,
    format_task_count,
)

TRIAL_OUTPUT_CHARS_MAX = 300
START_HELPER_SUGGESTION = SuggestedCommand("If neither `swoosh up` nor a helper runs, start one", "swoosh helper")


def format_role_claim_command(project: str, role: str) -> str:
    """Return the `swoosh agent` command line with which a coding agent claims ``role`` in the council of
    ``project``.
    """
    return shlex.join(("swoosh", "agent", "--role", role, "--agent", "NAME", "--project", project))


def list_open_roles(council: BoardCouncil) -> list[str]:
    """Return the roles that must be claimed before the council can be elected."""
    return [seat.role for seat in council.seats if seat.is_required and seat.attendance is SeatAttendance.OPEN]


class CouncilWaitReasonFinder:
    """Finds what a council that works on the task board is waiting for.

    ``unfinished`` has the board's unfinished tasks. task_waits.py decides which of them wait for the members or the
    helper, and this class says which step of the cycle they need.
    """

    def __init__(self, project: str, board: BoardConditions, unfinished: Mapping[str, BoardTask]) -> None:
        assert board.council is not None
        self._project = project
        self._council = board.council
        self._rules = board.rules
        self._tasks = board.tasks
        self._unfinished = unfinished
        self._tasks_by_wait: dict[TaskWait | None, dict[str, BoardTask]] = {}
        for name, task in unfinished.items():
            self._tasks_by_wait.setdefault(find_task_wait(name, task, board), {})[name] = task
        self._counts = Counter({wait: len(tasks) for wait, tasks in self._tasks_by_wait.items()})
        self._ready = self._select_tasks(TaskWait.CLAIM)

    def _select_tasks(self, *waits: TaskWait) -> dict[str, BoardTask]:
        return {name: task for wait in waits for name, task in self._tasks_by_wait.get(wait, {}).items()}

    def iter_stop_reasons(self) -> Iterator[WaitReason]:
        """Yield the reason for the tasks that are stopped at the forge, if there are any."""
        return describe_stops(self._project, self._counts)

    def list_wait_reasons(self, preparations: Sequence[WaitReason] | None = None) -> list[WaitReason]:
        """Return everything that the project is waiting for, assuming that it is not on hold.

        Reasons about the council's election and cycle come first. ``preparations`` may hold more exact reasons about
        the project's content, tools and environment. Only a caller that has the project's whole state can compute
        those.
        """
        council = self._council
        waits = list(self._iter_election_wait_reasons())
        if council.plan is not None:
            waits += self._iter_cycle_wait_reasons()
        else:
            waits += self._iter_trial_run_wait_reasons()
            waits += self._iter_preparation_wait_reasons() if preparations is None else preparations
            waits = waits or list(self._iter_planning_wait_reasons())
        if not any(each.step == "TASK_JUDGED" for each in waits):
            waits += self._iter_uncertain_verdict_wait_reasons()
        waits += self._iter_unfilled_role_wait_reasons()
        return [*waits, *describe_waits_outside_cycle(self._project, self._counts)]

    # --- before a plan ------------------------------------------------------------------------------------------------

    def _iter_election_wait_reasons(self) -> Iterator[WaitReason]:
        council = self._council
        if council.is_elected or not council.has_election_begun:
            return
        if roles := list_open_roles(council):
            what = f"an agent for each of its open roles: {format_shortened_name_list(roles)}"
            yield WaitReason(
                what, ResponsibleParty.OPERATOR, "COUNCIL_ROLE_CLAIMED", (self._suggest_starting_agent(roles[0]),)
            )
        else:
            vote = () if council.is_formed else (SuggestedCommand("To vote", self._format_command("council", "vote")),)
            yield WaitReason("the votes for its council", ResponsibleParty.ELECTORS, "COUNCIL_QUORUM_CERT", vote)

    def _iter_trial_run_wait_reasons(self) -> Iterator[WaitReason]:
        council = self._council
        step = "ENVIRONMENT_TRIAL_RECORDED"
        if council.trial and council.has_failed_trial_run(self._rules):
            output = " ".join(council.trial.output.split())[-TRIAL_OUTPUT_CHARS_MAX:] or "it printed nothing"
            other = self._format_command("propose", "TASK_RULES_CHANGED", "--inputs", '{"setup":"COMMAND"}')
            remedy = SuggestedCommand("Commit a fix, or name another setup command", other)
            yield WaitReason(
                f"a setup that works (the trial run failed: {output})", ResponsibleParty.OPERATOR, step, (remedy,)
            )
        elif council.is_ingested and not council.has_passed_trial_run(self._rules):
            yield WaitReason("the trial run of its setup", ResponsibleParty.HELPER, step, (START_HELPER_SUGGESTION,))

    def _iter_preparation_wait_reasons(self) -> Iterator[WaitReason]:
        council = self._council
        is_checked = council.are_tools_ready and council.is_environment_ready
        if not council.has_election_begun:
            yield WaitReason("the election of its council to begin", ResponsibleParty.LEADER, "COUNCIL_PROFILES_LOADED")
        if not council.is_ingested:
            yield WaitReason("its content to be ingested", ResponsibleParty.HELPER, None, (START_HELPER_SUGGESTION,))
        elif council.is_elected and council.has_passed_trial_run(self._rules) and not is_checked:
            yield WaitReason(
                "its tools and its environment to be checked; `swoosh projects` says more", ResponsibleParty.HELPER
            )

    def _iter_planning_wait_reasons(self) -> Iterator[WaitReason]:
        council = self._council
        goals = list(filter(is_goal_being_planned, self._select_tasks(TaskWait.CLAIM, TaskWait.RESULT).values()))
        advancing = self._select_tasks(TaskWait.CLAIM, TaskWait.RESULT, TaskWait.VERDICT, TaskWait.COUNCIL_ACCEPTANCE)
        if council.phase == "IDLE":
            yield self._describe_wait_for_helper(
                "the start of its first cycle", "EXECUTION_BEGUN", council.openings["plan"]
            )
        elif any(map(self._would_task_benefit_from_plan, advancing.values())):
            yield self._describe_wait_for_helper(
                f"the plan of cycle {council.cycle}", "CYCLE_PLAN_LOCKED", council.openings["plan"]
            )
        elif any(task.is_verification for task in goals):
            yield WaitReason("a member to verify the result", ResponsibleParty.MEMBERS, "BRIEF_VERIFIED")
        elif goals:
            yield WaitReason(
                f"the member in the role {council.brief_owner} to plan the brief", ResponsibleParty.MEMBERS, "TASK_DONE"
            )
        elif not self._unfinished:
            add = SuggestedCommand("To add a task", self._format_command("task", "add", "Say what should be done"))
            what = "more tasks, since all are finished" if self._tasks else "tasks, since its brief has given it none"
            yield WaitReason(what, ResponsibleParty.OPERATOR, "TASKS_ADDED", (add,))
        elif count := sum(not council.has_available_worker(task) for task in self._ready.values()):
            yield WaitReason(
                f"an available member who can take {format_task_count(count)}",
                ResponsibleParty.MEMBERS,
                "AGENTS_PRESENT",
            )
        if count := len(self._select_tasks(TaskWait.MERGE, TaskWait.DELAYED_MERGE)):
            why = SuggestedCommand("To see why", self._format_command("queue"))
            yield WaitReason(f"the merge of {format_task_count(count)}", ResponsibleParty.HELPER, "TASK_MERGED", (why,))

    def _would_task_benefit_from_plan(self, task: BoardTask) -> bool:
        """Return whether including ``task`` in the council's next plan would bring the task closer to being merged."""
        council = self._council
        rules = self._rules
        if not council.can_include_in_plan(task, self._tasks):
            return False
        if task.state == "OPEN":
            return council.has_available_worker(task)
        return (
            is_task_running(task)
            or council.is_submission_approved(task, rules)
            or council.will_certainly_get_verdict(task, rules)
        )

    # --- the cycle ----------------------------------------------------------------------------------------------------

    def _iter_cycle_wait_reasons(self) -> Iterator[WaitReason]:
        council = self._council
        if council.phase == "REVERB":
            yield self._build_reverb_phase_wait_reason()
        elif council.has_new_members:
            what = "the end of its cycle, since other members were seated"
            yield WaitReason(what, ResponsibleParty.HELPER, "CYCLE_INTERRUPTED", (START_HELPER_SUGGESTION,))
        elif council.has_pins and self._is_phase_open_only_for_stopped_tasks():
            what = f"the deadline of its phase {council.phase}, since the remaining tasks are stopped at the forge"
            yield WaitReason(what, ResponsibleParty.CLOCK, CONTINUING_STEP)
        elif council.has_pins:
            yield from (
                self._iter_work_phase_wait_reasons()
                if council.phase == "WORK"
                else self._iter_review_phase_wait_reasons()
            )
        elif council.is_elected:
            drop = self._format_command(
                "propose", "EXECUTION_PLAN_CHANGED", "--inputs", '{"reason":"its basis has changed"}'
            )
            what = "its plan to be dropped, since the content or the environment has changed"
            yield WaitReason(
                what, ResponsibleParty.OPERATOR, "EXECUTION_PLAN_CHANGED", (SuggestedCommand("To drop it", drop),)
            )

    def _is_phase_open_only_for_stopped_tasks(self) -> bool:
        council = self._council
        stopped = self._select_tasks(TaskWait.FORGE)
        if not stopped or council.is_past_deadline:
            return False

        def keeps_phase_open(name: str, task: BoardTask) -> bool:
            if council.phase == "WORK":
                return is_task_running(task) or council.will_certainly_be_claimed(name, task, self._tasks)
            return council.will_certainly_get_verdict(task, self._rules)

        remaining = {name for name, task in council.list_planned_tasks(self._tasks) if keeps_phase_open(name, task)}
        return bool(remaining) and remaining <= stopped.keys()

    def _may_phase_end(self) -> bool:
        return self._council.may_phase_end(self._tasks, self._rules, self._ready)

    def _iter_work_phase_wait_reasons(self) -> Iterator[WaitReason]:
        council = self._council
        ready = self._ready.items()
        open_tasks = (name for name, task in ready if not task.goal and council.has_available_worker(task))
        work = council.count_remaining_work(self._tasks, open_tasks)
        running = work.running
        claimable = work.claimable
        is_claim_due = work.is_claim_due and not council.is_past_deadline
        if (self._may_phase_end() and not is_claim_due) or not (running or claimable):
            yield self._describe_wait_for_helper(
                "its review to begin", "CYCLE_REVIEW_OPENED", council.openings["review"]
            )
            return
        if running:
            yield WaitReason(f"the results of {format_task_count(running)}", ResponsibleParty.MEMBERS, "TASK_DONE")
        if claimable:
            opens_in_ms = council.openings["work"].opens_in_ms or None
            yield WaitReason(
                f"claims to {format_task_count(claimable)}", ResponsibleParty.MEMBERS, "TASK_CLAIMED", (), opens_in_ms
            )

    def _iter_review_phase_wait_reasons(self) -> Iterator[WaitReason]:
        council = self._council
        planned = self._council.list_planned_tasks(self._tasks)
        in_review = self._select_tasks(TaskWait.VERDICT)
        count = sum(
            council.will_certainly_get_verdict(task, self._rules) for name, task in planned if name in in_review
        )
        if count and not self._may_phase_end():
            yield WaitReason(f"verdicts on {format_task_count(count)}", ResponsibleParty.MEMBERS, "TASK_JUDGED")
        else:
            yield self._describe_wait_for_helper("REVERB to begin", "CYCLE_WORK_ACCEPTED", council.openings["reverb"])

    def _build_reverb_phase_wait_reason(self) -> WaitReason:
        council = self._council
        if (merging := council.list_tasks_awaiting_merger(self._tasks)) and not self._may_phase_end():
            what = f"the {'pull requests' if self._rules.delivery else 'merge'} of {format_task_count(len(merging))}"
            return WaitReason(
                what,
                ResponsibleParty.HELPER,
                "TASK_DELIVERED" if self._rules.delivery else "TASK_MERGED",
                (START_HELPER_SUGGESTION,),
            )
        if council.list_work_missing_from_cycle_submission(self._tasks):
            return self._describe_wait_for_helper(
                "its results to be submitted", "CYCLE_SUBMITTED", council.openings["reverb"]
            )
        return self._describe_wait_for_helper("the end of its cycle", "CYCLE_ENDED", council.next_window)

    # --- tasks that hold up no cycle ----------------------------------------------------------------------------------

    def _iter_unfilled_role_wait_reasons(self) -> Iterator[WaitReason]:
        council = self._council
        waiting = dict[tuple[str, ...], list[BoardTask]]()
        for task in self._select_tasks(TaskWait.MEMBER).values():
            waiting.setdefault(council.list_required_roles(task), []).append(task)
        for roles, tasks in sorted(waiting.items()):
            role = " and ".join(roles)
            count = format_task_count(len(tasks))
            if find_seat_required_by_task(council, tasks[0]):
                what = f"an agent in the role {role}, for {count}"
                yield WaitReason(
                    what, ResponsibleParty.OPERATOR, "COUNCIL_SEAT_CLAIMED", (self._suggest_starting_agent(role),)
                )
            else:
                known = format_shortened_name_list([seat.role for seat in council.seats])
                see = SuggestedCommand(
                    f"Label them with one of its roles ({known}), or drop them. To see them",
                    self._format_command("tasks"),
                )
                yield WaitReason(
                    f"another role for {count}, since no member can have the role {role}",
                    ResponsibleParty.OPERATOR,
                    "TASKS_REVISED",
                    (see,),
                )

    def _iter_uncertain_verdict_wait_reasons(self) -> Iterator[WaitReason]:
        """Yield the wait for reviews that the cycle does not count on: one was interrupted, or members are paused."""
        council = self._council
        in_review = self._select_tasks(TaskWait.VERDICT).values() if council.is_elected else ()
        if count := sum(not council.will_certainly_get_verdict(task, self._rules) for task in in_review):
            yield WaitReason(f"verdicts on {format_task_count(count)}", ResponsibleParty.MEMBERS, "TASK_JUDGED")

    # --- shared -------------------------------------------------------------------------------------------------------

    def _describe_wait_for_helper(self, what: str, step: str, opening: Opening) -> WaitReason:
        """Describe that the project is waiting for `swoosh helper` to propose the transition ``step``.

        The helper does so as soon as the time window ``opening`` is open.
        """
        if opening.opens_in_ms:
            return WaitReason(what, ResponsibleParty.CLOCK, step, (), opening.opens_in_ms)
        return WaitReason(what, ResponsibleParty.HELPER, step, (START_HELPER_SUGGESTION,))

    def _suggest_starting_agent(self, role: str) -> SuggestedCommand:
        return SuggestedCommand("To start one", format_role_claim_command(self._project, role))

    def _format_command(self, *words: str) -> str:
        return shlex.join(("swoosh", *words, "--project", self._project))
