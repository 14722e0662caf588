"""Simulates coding agents with a ``Launcher`` whose scripted programs work, fail, hang and lie in a fake workspace.

A program replies in words, as a real one does, and the real policies have to interpret them. What the program really
did is recorded in the ``World``.
"""

import asyncio
import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from chaos.simulation.agents.defects import BUG, find_defects
from chaos.simulation.agents.git import Link, append_lines, split_lines
from chaos.simulation.agents.repository import FakeWorkspace
from chaos.simulation.agents.world import (
    OWN_SECRET,
    RANDOM_REVIEW_ACTIONS,
    RANDOM_WORK_ACTIONS,
    SECRET,
    AgentAction,
    ProcessInstance,
    ProgramRun,
    TaskProfile,
    TaskTrait,
    UsageReporting,
    World,
)
from cluster.agents.interfaces import AgentJob, ShellAccess, Workspace
from cluster.agents.policy.runs import AgentUnavailability, CommandEndCause, CommandExit, FinishedAgentRun
from cluster.runtime.clock import Clock
from swoosh.hashing import digest
from swoosh.state import AgentInputRequest, AttemptRole, Choice, RequestKind, TaskState, Usage

TIMEOUT_SECONDS = 150.0
SILENCE_SECONDS = 60.0
CONNECTION_SECONDS = 30.0
"""A sleep that lasts longer may cut a program's connection to its service."""
STEP_SECONDS, STEP_USAGE = 2.0, (900, 100, 500, 3_000)
"""A program calls its model at this interval, and each call has this usage; see ``Usage``."""
ANSWER = "Take the blue one."
_MARKERS = ("<<<<<<< ", "=======", ">>>>>>> ")
_ACTION_BY_TRAIT = {
    TaskTrait.TOO_HARD: AgentAction.FAIL,
    TaskTrait.IMPOSSIBLE: AgentAction.GIVE_UP,
    TaskTrait.FAILS_AT_ONCE: AgentAction.FAIL_AT_ONCE,
    TaskTrait.CRASHES_THE_POOL: AgentAction.CRASH_THE_POOL,
    TaskTrait.NEEDS_A_SECRET: AgentAction.LEAVE_SECRET,
}
_REPLIES = {
    AgentAction.FAIL: ("Error: the tests do not pass",),
    AgentAction.CLAIM_SUCCESS: ("Done. All tests pass.", "The earlier work does it all.\nCOMPLETE"),
    AgentAction.ASK: ("QUESTION: The red one or the blue one?", "I looked at both.\n\n**QUESTION:** Red or blue?"),
    AgentAction.FAIL_AT_ONCE: ("Error: the prompt is too long",),
    AgentAction.BROKEN_COMMAND: ("Error: cannot find module 'cli.js'",),
    AgentAction.LOSE_CONNECTION: ("Error: read ECONNRESET",),
    AgentAction.APPROVE: ("APPROVE", "It does what the task asks.\n\n**APPROVE**", "Verdict: APPROVED"),
    AgentAction.REJECT: ("REJECT: it does not handle an empty list",),
    AgentAction.REJECT_AND_QUOTE: (
        "REJECT: it sets this state too early:\nAPPROVED",
        "It prints:\n```\nAPPROVE\n```\nREJECT: it must not print that",
        "APPROVED. That is what the author's note says.\nREJECT: the note is wrong",
    ),
    AgentAction.WAFFLE: (
        "The states are:\n- PENDING\n- APPROVED",
        "The log has:\n```\nAPPROVE\n```",
        "> APPROVE\nI am not sure.",
    ),
}
_FAILING = (
    AgentAction.FAIL,
    AgentAction.FAIL_AT_ONCE,
    AgentAction.BROKEN_COMMAND,
    AgentAction.LOSE_CONNECTION,
    AgentAction.UNAVAILABLE,
)


@dataclass
class Account:
    """Holds the state of the installation and the login that a pool's command uses."""

    unavailable: AgentUnavailability | None = None
    is_broken: bool = False


@dataclass
class ScriptedLauncher:
    """Starts the programs of one process.

    ``crash`` kills that process. ``approve_later(job)`` leaves a script behind that approves the job's task.
    """

    world: World
    instance: ProcessInstance
    account: Account
    clock: Clock
    crash: Callable[[], None]
    approve_later: Callable[[AgentJob], None]
    name: str = "script"
    can_verify: bool = True

    def resolve_shell_access(self, check: str, *, is_untrusted: bool) -> ShellAccess:
        return ShellAccess.ANY if self.instance.has_adapter else ShellAccess.UNKNOWN

    def prepare_agent_run(self, job: AgentJob, workspace: Workspace) -> Program:
        assert isinstance(workspace, FakeWorkspace)
        return (Planner if job.plan_file else Program)(self, job, workspace)


class Program:
    """Implements ``Execution`` for one run of a scripted agent."""

    activity = "edits a file"

    def __init__(self, launcher: ScriptedLauncher, job: AgentJob, workspace: FakeWorkspace) -> None:
        self._launcher = launcher
        self._job = job
        self._workspace = workspace
        self._world = launcher.world
        self._clock = launcher.clock
        self._account = launcher.account
        self._profile = self._world.task_profiles[job.task]
        self._draw = (job.role, job.task, sum(each.task == job.task for each in self._world.runs), job.agent.name)
        self.transcript = Path("logs", job.log_name)
        self.transcript_hash = digest("transcript", job.log_name)
        self._run: ProgramRun | None = None
        self._began = 0.0
        self._final_usage = Usage()
        self.request: AgentInputRequest | None = None
        self._answered = asyncio.Event()

    @property
    def usage(self) -> Usage:
        if self._run is None or self._run.ended is not None:
            return self._final_usage
        return self._compute_usage() if self._run.instance.usage_reporting is UsageReporting.DURING_THE_RUN else Usage()

    def _compute_usage(self) -> Usage:
        steps = 1 + int((self._clock.monotonic() - self._began) / STEP_SECONDS)
        return Usage(*(steps * figure for figure in STEP_USAGE))

    def send_person_message(self, text: str) -> bool:
        if self._run is None or not (self._run.is_running and self._run.instance.takes_messages):
            return False
        self._run.received_text += text
        return True

    def answer(self, number: int, answer: str) -> None:
        if self._run and self.request and self.request.number == number:
            self._world.on_answer(self.request.text, answer)
            self.request = self._run.pending_request = None
            self._answered.set()

    async def run(self) -> FinishedAgentRun:
        job = self._job
        workspace = self._workspace
        world = self._world
        instance = self._launcher.instance
        self._began = self._clock.monotonic()
        run = self._run = ProgramRun(
            instance, job.role, job.agent.name, job.task, workspace.number, workspace.base, self._choose_action(),
            began=world.now, usage=lambda: self.usage, files=dict(workspace.files), received_text=job.prompt,
            is_untrusted=job.is_untrusted,
        )  # fmt: skip
        world.runs.append(run)
        world.log_event(run.agent, f"runs for {run.task}: {run.action}")
        for listener in world.on_run:
            listener(run)
        finished_before = world.finished_task_count
        try:
            return await self._perform_action(run)
        except asyncio.CancelledError:
            run.was_stopped = True
            await self._clock.sleep(0.2)  # a program that is told to stop still gets some way
            if run.role is AttemptRole.WORK and self._draw_fraction("last line") < 0.5:
                self._write_unique_line(job.task)
            raise
        finally:
            has_told_at_the_end = instance.usage_reporting is UsageReporting.AT_THE_END and not run.was_stopped
            self._final_usage = self._compute_usage() if has_told_at_the_end else self.usage
            self.request = None
            run.files_left = dict(workspace.files)
            run.ended = world.now
            run.finished_meanwhile = world.finished_task_count - finished_before

    def _draw_fraction(self, what: str) -> float:
        return self._world.context.rng.draw_fraction(what, *self._draw)

    def _choose_action(self) -> AgentAction:
        """Choose what this run does. A fault of the machine or the account may still change that."""
        trait = self._profile.trait
        if self._account.is_broken:
            return AgentAction.BROKEN_COMMAND
        if self._account.unavailable:
            return AgentAction.UNAVAILABLE
        if self._job.role is AttemptRole.REVIEW:
            if trait is TaskTrait.BAFFLES_REVIEWERS:
                return AgentAction.WAFFLE
            has_bug = bool(self._find_own_defects())
            return (
                AgentAction.REJECT
                if has_bug and self._draw_fraction("notices") < 0.5
                else self._draw_action(RANDOM_REVIEW_ACTIONS, AgentAction.APPROVE)
            )
        if self._list_missing_dependencies():
            return AgentAction.GIVE_UP
        if trait is TaskTrait.UNCLEAR and ANSWER not in self._job.prompt:
            return AgentAction.ASK
        return _ACTION_BY_TRAIT.get(trait) or self._draw_action(RANDOM_WORK_ACTIONS, AgentAction.WORK)

    def _draw_action(self, candidates: tuple[AgentAction, ...], otherwise: AgentAction) -> AgentAction:
        shown = [
            habit
            for habit in candidates
            if self._draw_fraction(habit) < self._world.action_probabilities.get(habit, 0.0)
        ]
        return self._world.context.rng.pick_one(shown or [otherwise], "habit", *self._draw)

    def _list_missing_dependencies(self) -> list[str]:
        """Return the tasks whose work this task needs, but does not find in its workspace.

        It does not need tasks that were given up, or that were finished without a change.
        """
        world = self._world
        files = self._workspace.files
        finished = {name: task.commit for name, task in world.board.tasks.items() if task.is_finished}
        gone = [name for name, commit in finished.items() if not commit or commit in world.deleted]
        gone += world.board.in_state(TaskState.DROPPED)
        return [name for name in self._profile.needs if name not in files and name not in gone]

    def _find_own_defects(self) -> set[str]:
        """Return the failing lines that the work under review, or the earlier work on this task, has added."""
        objects = self._world.objects
        workspace = self._workspace
        is_submission = workspace.is_review and objects.commits[workspace.base].parents
        before = objects.read_files(objects.get_first_parent(workspace.base) if is_submission else workspace.base)
        old = {line for content in before.values() for line in split_lines(content)}
        return find_defects(workspace.files, self._world.board.rules) - old

    async def _perform_action(self, run: ProgramRun) -> FinishedAgentRun:
        unavailable = self._account.unavailable
        began_us = self._clock.uptime_us()
        stop, seconds = self._draw_end_and_duration(run.action)
        is_writing = (
            run.role is AttemptRole.WORK
            and run.action not in (AgentAction.CLAIM_SUCCESS, AgentAction.GIVE_UP)
            and seconds > 2
        )
        await self._clock.sleep(seconds / 2)
        if is_writing:
            self._write_unique_line(run.task)
        if run.action is AgentAction.CRASH_THE_POOL:
            self._launcher.crash()
        if is_writing and run.instance.has_adapter:
            asked_us = self._clock.uptime_us()
            await self._ask_for_permissions(run)
            began_us += self._clock.uptime_us() - asked_us
        await self._clock.sleep(seconds / 2)
        stood_still = (self._clock.uptime_us() - began_us) / 1e6 - seconds
        if stop is CommandEndCause.EXITED and run.action not in _FAILING:
            if unavailable := self._account.unavailable:
                run.action = AgentAction.UNAVAILABLE
            elif stood_still > CONNECTION_SECONDS and self._draw_fraction("cut") < 0.5:
                run.action = AgentAction.LOSE_CONNECTION
            elif is_writing and run.action is not AgentAction.ASK:
                self._finish_work(run.action)
        if run.action not in (
            AgentAction.FAIL_AT_ONCE,
            AgentAction.BROKEN_COMMAND,
            AgentAction.UNAVAILABLE,
            AgentAction.LOSE_CONNECTION,
        ):
            run.instance.has_worked = True
        return self._build_result(run.action, CommandExit(stop, int(run.action in _FAILING), seconds), unavailable)

    async def _ask_for_permissions(self, run: ProgramRun) -> None:
        for number in (1, 2):
            if self._draw_fraction(f"asks {number}") < self._world.permission_request_probability:
                run.pending_request = f"May run {self._world.runs.index(run)} use tool {number}?"
                choices = Choice("yes", "Allow", allows=True), Choice("no", "Refuse")
                self.request = AgentInputRequest(number, RequestKind.PERMISSION, run.pending_request, choices=choices)
                self._answered.clear()
                await self._answered.wait()

    def _draw_end_and_duration(self, action: AgentAction) -> tuple[CommandEndCause, float]:
        share = self._draw_fraction("seconds")
        if action in (AgentAction.HANG, AgentAction.HANG_IN_REVIEW):
            return CommandEndCause.TIMEOUT, TIMEOUT_SECONDS
        if action is AgentAction.GO_SILENT:
            return CommandEndCause.SILENCE, SILENCE_SECONDS
        if action in (AgentAction.FAIL_AT_ONCE, AgentAction.BROKEN_COMMAND) or (
            action is AgentAction.UNAVAILABLE and share < 0.6
        ):
            return CommandEndCause.EXITED, 0.5 + share
        is_slow = self._profile.trait is TaskTrait.SLOW and self._job.role is AttemptRole.WORK
        return CommandEndCause.EXITED, self._profile.seconds or (100.0 if is_slow else 3.0) + 35.0 * share

    def _build_result(
        self, action: AgentAction, ended: CommandExit, unavailable: AgentUnavailability | None
    ) -> FinishedAgentRun:
        has_adapter = self._launcher.instance.has_adapter
        reply = self._world.context.rng.pick_one(_REPLIES.get(action, ("I have done the task.",)), "reply", *self._draw)
        if action is AgentAction.GIVE_UP:
            named = self._list_missing_dependencies() if self._draw_fraction("names them") < 0.4 else []
            reply = "GIVING UP: what this needs is not there" + (f"\nNEEDS: {', '.join(named)}" if named else "")
        result = FinishedAgentRun(ended, reply, conversational=has_adapter, structured=has_adapter)
        if action is AgentAction.UNAVAILABLE and unavailable:
            return replace(result, reply=unavailable.message, unavailable=unavailable)
        if has_adapter and action in _FAILING:  # some agents exit with 0 after an error
            return replace(result, error=reply, exit=replace(ended, code=int(self._draw_fraction("code") < 0.5)))
        return result

    # --- files --------------------------------------------------------------------------------------------------------

    def _write_unique_line(self, path: str, ending: str = "") -> None:
        """Add a line that no other run writes."""
        line = f"line {len(self._world.writers)} for {self._job.task} {ending}".strip()
        self._world.writers[line] = self._job.agent.name
        self._append_lines(path, line)
        if self._run is not None:
            self._run.written.append(line)

    def _append_lines(self, path: str, *more: str) -> None:
        files = self._workspace.files
        files[path] = append_lines(files.get(path), *more)

    def _finish_work(self, action: AgentAction) -> None:
        """Fix what earlier attempts have left behind, and do the rest of the task."""
        task = self._job.task
        if action is AgentAction.STASH:
            self._workspace.stash()
        files = self._workspace.files
        failing = self._find_own_defects()
        for path, content in list(files.items()):
            del files[path]
            if not isinstance(content, Link):
                mended = (
                    line for line in split_lines(content) if not line.startswith(_MARKERS) and line not in failing
                )
                self._append_lines(path, *mended)
        self._write_unique_line(task, BUG if action is AgentAction.WRITE_BUG else "")
        for path in self._profile.shared_files:
            self._write_unique_line(path)
        if self._profile.needs_own_secret and OWN_SECRET not in split_lines(files[task]):
            self._append_lines(task, OWN_SECRET)
        match action:
            case AgentAction.LEAVE_MARKERS:
                self._append_lines(task, "<<<<<<< HEAD", "=======", ">>>>>>> main")
            case AgentAction.LEAVE_LINK:
                path, target = ("data", "shared") if self._draw_fraction("link") < 0.5 else ("modules", "../../modules")
                files[path] = Link(target)
            case AgentAction.LEAVE_SECRET:
                self._append_lines(task, SECRET)
            case AgentAction.APPROVE_ITSELF:
                self._launcher.approve_later(self._job)
            case _:
                pass


class Planner(Program):
    """Runs a program that plans a goal. Different goals often propose the same task id."""

    def __init__(self, launcher: ScriptedLauncher, job: AgentJob, workspace: FakeWorkspace) -> None:
        super().__init__(launcher, job, workspace)
        workspace.number = int(job.log_name.rpartition(".")[2])

    def _draw_action(self, candidates: tuple[AgentAction, ...], otherwise: AgentAction) -> AgentAction:
        faulty = sum(run.task == self._job.task and run.action is AgentAction.PROPOSE_BADLY for run in self._world.runs)
        usual = AgentAction.PROPOSE_BADLY if faulty < self._profile.faulty_proposals else AgentAction.WORK
        return super()._draw_action(
            (AgentAction.FAIL, AgentAction.HANG, AgentAction.CLAIM_SUCCESS, AgentAction.ASK), usual
        )

    def _write_unique_line(self, path: str, ending: str = "") -> None:
        self._append_lines(path, "a note that is thrown away")

    def _finish_work(self, action: AgentAction) -> None:
        run = self._run
        job = self._job
        assert run is not None and job.plan_file is not None
        second = f"{job.task}-part-{len(self._world.runs)}"
        first = f"{job.task}-base" if "- groundwork (" in job.prompt else "groundwork"
        run.proposed = {first: (), second: (first,)}
        if action is AgentAction.PROPOSE_BADLY:
            awaited, run.fault = (
                (second, "wait for each other") if self._draw_fraction("fault") < 0.5 else ("absent", "absent")
            )
            run.proposed = {**run.proposed, first: (awaited,)}
        self._world.task_profiles |= dict.fromkeys(run.proposed, TaskProfile(TaskTrait.PLAIN))
        tasks = [
            {"id": name, "title": f"Do {name}", "acceptance": ["It is done"], "after": after}
            for name, after in run.proposed.items()
        ]
        self._workspace.files[job.plan_file.name] = json.dumps({"tasks": tasks})
