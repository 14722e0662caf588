"""Says what a project whose council works on the board waits for, from whom, and what a person can type.

The project's status, the page and the report all show these sentences. No rule reads them.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence

from swoosh.board_council import Attendance, BoardCouncil, Obstacle, Opening, Seat, is_planning, is_running
from swoosh.state import BoardTask, TaskRules
from swoosh.wait_reasons import ResponsibleParty, SuggestedCommand, WaitReason, count_tasks, join_names

OUTPUT_CHARS = 300
START_HELPER = SuggestedCommand("If neither `swoosh up` nor a helper runs, start one", "swoosh helper")


def build_seat_command(project: str, role: str) -> str:
    """Return the command with which a coding agent claims a role."""
    return shlex.join(("swoosh", "agent", "--role", role, "--agent", "NAME", "--project", project))


def list_open_roles(council: BoardCouncil) -> list[str]:
    """Return the roles that must be claimed before the council can be elected."""
    return [seat.role for seat in council.seats if seat.is_required and seat.attendance is Attendance.OPEN]


def find_seat_for(council: BoardCouncil, task: BoardTask) -> Seat | None:
    """Return the seat of the one role that the task is for. Return None if the council has no such role."""
    return next((seat for seat in council.seats if (seat.role,) == council.roles_for(task)), None)


def is_without_member(council: BoardCouncil, task: BoardTask) -> bool:
    """Say whether the task is for a role that the council lacks, that is open, or whose member is absent."""
    seat = find_seat_for(council, task)
    return bool(council.roles_for(task)) and (seat is None or seat.attendance in (Attendance.OPEN, Attendance.ABSENT))


class CouncilWaits:
    """Finds what one council on the board waits for. ``unfinished`` are the ids of the board's unfinished tasks."""

    def __init__(
        self,
        project: str,
        council: BoardCouncil,
        rules: TaskRules,
        tasks: Mapping[str, BoardTask],
        unfinished: Iterable[str],
    ) -> None:
        self._project, self._council, self._rules, self._tasks = project, council, rules, tasks
        self._unfinished = {name: tasks[name] for name in unfinished}
        self._ready = {
            name: task
            for name, task in self._unfinished.items()
            if task.state == "OPEN" and not task.list_blocking_dependencies(tasks)
        }

    def list_all(self, preparations: Sequence[WaitReason] | None = None) -> list[WaitReason]:
        """Return all that the project waits for while it is not on hold, beginning with its life cycle.

        A caller that has the project's whole state can give more exact ``preparations`` of content, tools and
        environment.
        """
        council, waits = self._council, list(self._list_election())
        if council.plan is not None:
            waits += self._list_cycle()
        else:
            waits += self._list_trial()
            waits += self._list_preparations() if preparations is None else preparations
            waits = waits or list(self._list_planning())
        return [*waits, *self._list_missing_members(), *self._list_decisions()]

    # --- before a plan ------------------------------------------------------------------------------------------------

    def _list_election(self) -> Iterator[WaitReason]:
        council = self._council
        if council.is_elected or not council.has_election_begun:
            return
        if roles := list_open_roles(council):
            what = f"an agent for each of its open roles: {join_names(roles)}"
            yield WaitReason(what, ResponsibleParty.AGENTS, "COUNCIL_ROLE_CLAIMED", (self._offer_seat(roles[0]),))
        else:
            vote = () if council.is_formed else (SuggestedCommand("To vote", self._command("council", "vote")),)
            yield WaitReason("the votes for its council", ResponsibleParty.ELECTORS, "COUNCIL_QUORUM_CERT", vote)

    def _list_trial(self) -> Iterator[WaitReason]:
        council, step = self._council, "ENVIRONMENT_TRIAL_RECORDED"
        if council.trial and council.has_failed_trial(self._rules):
            output = " ".join(council.trial.output.split())[-OUTPUT_CHARS:] or "it printed nothing"
            other = self._command("propose", "TASK_RULES_CHANGED", "--inputs", '{"setup":"COMMAND"}')
            remedy = SuggestedCommand("Commit a fix, or name another setup command", other)
            yield WaitReason(
                f"a setup that works (the trial run failed: {output})", ResponsibleParty.OPERATOR, step, (remedy,)
            )
        elif council.is_ingested and not council.has_passed_trial(self._rules):
            yield WaitReason("the trial run of its setup", ResponsibleParty.HELPER, step, (START_HELPER,))

    def _list_preparations(self) -> Iterator[WaitReason]:
        council = self._council
        is_checked = council.are_tools_ready and council.is_environment_ready
        if not council.has_election_begun:
            yield WaitReason("the election of its council to begin", ResponsibleParty.LEADER, "COUNCIL_PROFILES_LOADED")
        if not council.is_ingested:
            yield WaitReason("its content to be ingested", ResponsibleParty.HELPER, None, (START_HELPER,))
        elif council.is_elected and council.has_passed_trial(self._rules) and not is_checked:
            yield WaitReason(
                "its tools and its environment to be checked; `swoosh projects` says more", ResponsibleParty.HELPER
            )

    def _list_planning(self) -> Iterator[WaitReason]:
        council, unfinished = self._council, self._unfinished.values()
        goals = [task for task in unfinished if is_planning(task) and task.state in ("OPEN", "CLAIMED")]
        if council.phase == "IDLE":
            yield self._describe_step("the start of its first cycle", "EXECUTION_BEGUN", council.openings["plan"])
        elif any(map(self._can_move, unfinished)):
            yield self._describe_step(
                f"the plan of cycle {council.cycle}", "CYCLE_PLAN_LOCKED", council.openings["plan"]
            )
        elif goals:
            yield WaitReason(
                f"the member in the role {council.brief_owner} to plan the brief", ResponsibleParty.MEMBERS, "TASK_DONE"
            )
        elif not unfinished:
            add = SuggestedCommand("To add a task", self._command("task", "add", "Say what should be done"))
            what = "more tasks, since all are finished" if self._tasks else "tasks, since its brief has given it none"
            yield WaitReason(what, ResponsibleParty.OPERATOR, "TASKS_ADDED", (add,))
        elif count := sum(map(self._lacks_worker, self._ready.values())):
            yield WaitReason(
                f"an available member who can take {count_tasks(count)}", ResponsibleParty.MEMBERS, "AGENTS_PRESENT"
            )
        if count := sum(task.is_delivered for task in unfinished):
            what = f"the pull requests of {count_tasks(count)} to be merged at the forge"
            yield WaitReason(what, ResponsibleParty.OPERATOR, "TASK_MERGED")
        if count := sum(task.state == "ACCEPTED" and not task.is_delivered for task in unfinished):
            why = SuggestedCommand("To see why", self._command("queue"))
            yield WaitReason(f"the merge of {count_tasks(count)}", ResponsibleParty.HELPER, "TASK_MERGED", (why,))

    def _can_move(self, task: BoardTask) -> bool:
        """Say whether a plan would bring the task nearer to its merge."""
        council, rules = self._council, self._rules
        if not council.can_plan(task, self._tasks):
            return False
        if task.state == "OPEN":
            return not rules.paused and council.has_available_worker(task)
        return is_running(task) or council.is_approved(task, rules) or council.is_sure_to_be_reviewed(task, rules)

    def _lacks_worker(self, task: BoardTask) -> bool:
        return not is_without_member(self._council, task) and not self._council.has_available_worker(task)

    # --- the cycle ----------------------------------------------------------------------------------------------------

    def _list_cycle(self) -> Iterator[WaitReason]:
        council = self._council
        if council.phase == "REVERB":
            yield self._describe_reverb()
        elif council.has_new_members:
            what = "the end of its cycle, since other members were seated"
            yield WaitReason(what, ResponsibleParty.HELPER, "CYCLE_INTERRUPTED", (START_HELPER,))
        elif council.has_pins:
            yield from self._list_work() if council.phase == "WORK" else self._list_review()
        elif council.is_elected:
            drop = self._command("propose", "EXECUTION_PLAN_CHANGED", "--inputs", '{"reason":"its basis has changed"}')
            what = "its plan to be dropped, since the content or the environment has changed"
            yield WaitReason(
                what, ResponsibleParty.OPERATOR, "EXECUTION_PLAN_CHANGED", (SuggestedCommand("To drop it", drop),)
            )

    def _list_work(self) -> Iterator[WaitReason]:
        council = self._council
        running = sum(is_running(task) for _, task in council.list_planned(self._tasks))
        claimable = not self._rules.paused and sum(
            council.find_obstacle(name, task) in (None, Obstacle.WINDOW) and council.has_available_worker(task)
            for name, task in self._ready.items()
            if not task.goal
        )
        if council.is_past_deadline or not (running or claimable):
            yield self._describe_step("its review to begin", "CYCLE_REVIEW_OPENED", council.openings["review"])
            return
        if running:
            yield WaitReason(f"the results of {count_tasks(running)}", ResponsibleParty.MEMBERS, "TASK_DONE")
        if claimable:
            opens_in_ms = council.openings["work"].opens_in_ms or None
            yield WaitReason(
                f"claims to {count_tasks(claimable)}", ResponsibleParty.MEMBERS, "TASK_CLAIMED", (), opens_in_ms
            )

    def _list_review(self) -> Iterator[WaitReason]:
        council, planned = self._council, self._council.list_planned(self._tasks)
        count = not self._rules.paused and sum(council.is_sure_to_be_reviewed(task, self._rules) for _, task in planned)
        if count and not council.is_past_deadline:
            yield WaitReason(f"verdicts on {count_tasks(count)}", ResponsibleParty.MEMBERS, "TASK_JUDGED")
        else:
            yield self._describe_step("REVERB to begin", "CYCLE_WORK_ACCEPTED", council.openings["reverb"])

    def _describe_reverb(self) -> WaitReason:
        council = self._council
        if (merging := council.list_merging(self._tasks)) and not council.is_past_deadline:
            what = f"the {'pull requests' if self._rules.delivery else 'merge'} of {count_tasks(len(merging))}"
            return WaitReason(
                what,
                ResponsibleParty.HELPER,
                "TASK_DELIVERED" if self._rules.delivery else "TASK_MERGED",
                (START_HELPER,),
            )
        if council.list_unsubmitted(self._tasks):
            return self._describe_step("its results to be submitted", "CYCLE_SUBMITTED", council.openings["reverb"])
        return self._describe_step("the end of its cycle", "CYCLE_ENDED", council.next_window)

    # --- tasks that hold up no cycle ----------------------------------------------------------------------------------

    def _list_missing_members(self) -> Iterator[WaitReason]:
        council, waiting = self._council, dict[tuple[str, ...], list[BoardTask]]()
        for task in self._ready.values() if council.is_elected else ():
            if is_without_member(council, task):
                waiting.setdefault(council.roles_for(task), []).append(task)
        for roles, tasks in sorted(waiting.items()):
            role, count = " and ".join(roles), count_tasks(len(tasks))
            if find_seat_for(council, tasks[0]):
                what = f"an agent in the role {role}, for {count}"
                yield WaitReason(what, ResponsibleParty.AGENTS, "COUNCIL_SEAT_CLAIMED", (self._offer_seat(role),))
            else:
                known = join_names([seat.role for seat in council.seats])
                see = SuggestedCommand(
                    f"Label them with one of its roles ({known}), or drop them. To see them", self._command("tasks")
                )
                yield WaitReason(
                    f"another role for {count}, since no member can be {role}",
                    ResponsibleParty.OPERATOR,
                    "TASKS_REVISED",
                    (see,),
                )

    def _list_decisions(self) -> Iterator[WaitReason]:
        if count := sum(map(self._needs_decision, self._unfinished.values())):
            decide = SuggestedCommand("To go through them", self._command("review"))
            yield WaitReason(f"a decision about {count_tasks(count)}", ResponsibleParty.OPERATOR, None, (decide,))

    def _needs_decision(self, task: BoardTask) -> bool:
        """Say whether the task is stuck or has a question, or no member that is there will decide its submission."""
        council, rules = self._council, self._rules
        if task.state != "DONE":
            return task.state == "STUCK" or task.open_request is not None
        return council.is_elected and not (
            council.is_approved(task, rules) or council.is_sure_to_be_reviewed(task, rules)
        )

    # --- shared -------------------------------------------------------------------------------------------------------

    def _describe_step(self, what: str, step: str, opening: Opening) -> WaitReason:
        """Describe a step that the helper takes as soon as its window is open."""
        if opening.opens_in_ms:
            return WaitReason(what, ResponsibleParty.CLOCK, step, (), opening.opens_in_ms)
        return WaitReason(what, ResponsibleParty.HELPER, step, (START_HELPER,))

    def _offer_seat(self, role: str) -> SuggestedCommand:
        return SuggestedCommand("To start one", build_seat_command(self._project, role))

    def _command(self, *words: str) -> str:
        return shlex.join(("swoosh", *words, "--project", self._project))
