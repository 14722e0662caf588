"""Simulates the planner and the verifier of a council's briefs, and checks what the board makes of their files.

Each line of a simulated brief is one requirement, called a wish. A wish is met once the file of a task for it is
merged. Planners sometimes forget wishes. Verifiers sometimes crash or skip criteria, and never accept one wish.
"""

import json
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from enum import StrEnum

from chaos.simulation.agents.programs import Planner, Program, ScriptedLauncher
from chaos.simulation.agents.repository import FakeWorkspace
from chaos.simulation.agents.world import PROJECT, AgentAction, TaskProfile, TaskTrait, World
from cluster.agents.interfaces import AgentJob, Workspace
from cluster.agents.policy.runs import FinishedAgentRun, ToolKind, ToolUse
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, Brief, TaskState
from swoosh.task_ids import qualify_task_id_by_project

BRIEF = "brief"
ISSUE_BRIEF = "brief-7"
SOURCES_BY_BRIEF = {BRIEF: None, ISSUE_BRIEF: "https://git.example/team/atlas/issues/7"}
TRIED_COMMAND = "make wishes"
NEVER_MET = "wish-perfection"
"""No verifier ever reports this wish as met."""
UNASKED_PLANS_MAX = 4
"""A revision gets its first plan, and three further ones, before a person must act."""
REVISED = "revision of a brief"
REPAIRED = "unmet criterion"
GIVEN_UP = "brief that stays unmet"


class BriefRule(StrEnum):
    """Names the kinds of violation."""

    HONEST = "a verification answers every criterion of the newest revision, on all of its merged work"
    BOUNDED = "a brief ends or waits for a person after a bounded number of plans"
    REVISIONS = "a revision holds the tasks that have not begun, and keeps the others"
    SEPARATE = "the tasks of a brief wait only for that brief and its other tasks"


class BriefLauncher(ScriptedLauncher):
    """Starts the programs of one process, including those for a council's brief."""

    def prepare_agent_run(self, job: AgentJob, workspace: Workspace) -> Program:
        assert isinstance(workspace, FakeWorkspace)
        if job.task.removeprefix("verify-") not in SOURCES_BY_BRIEF:
            return super().prepare_agent_run(job, workspace)
        return (_BriefPlanner if job.task in SOURCES_BY_BRIEF else _Verifier)(self, job, workspace)


class _BriefProgram(Planner):
    """Runs a program for a brief. It knows the board as it was when its prompt was written."""

    def __init__(self, launcher: ScriptedLauncher, job: AgentJob, workspace: FakeWorkspace) -> None:
        super().__init__(launcher, job, workspace)
        self._tasks = self._world.board.tasks
        self._goal = self._tasks[job.task.removeprefix("verify-")]
        self._brief = self._goal.brief or Brief()
        self._wishes = self._goal.text.split()


class _BriefPlanner(_BriefProgram):
    def _finish_work(self, action: AgentAction) -> None:
        assert self._job.plan_file
        known = [each.id for each in self._brief.criteria]
        tasks = self._tasks
        new = [each for each in self._wishes if each not in known and self._draw_fraction(f"forgets {each}") > 0.3]
        wanted = [each for each in (*new, *self._brief.unmet) if each in self._wishes]
        names = {f"{wish}-{len(self._world.runs)}": wish for wish in wanted}
        qualified = (qualify_task_id_by_project(each, f"{PROJECT}/{self._goal.number}") for each in names)
        self._world.task_profiles |= dict.fromkeys(
            qualified if self._goal.source else names, TaskProfile(TaskTrait.PLAIN)
        )
        gone = [each for each in self._brief.criteria if each.id not in self._wishes]
        unwanted = (name for each in gone for name in each.tasks)
        plan = {
            "criteria": [{"id": each, "text": f"It has {each}", "quote": each} for each in self._wishes],
            "remove_criteria": [each.id for each in gone],
            "drop": [name for name in unwanted if tasks[name].state == TaskState.OPEN and not tasks[name].claims],
            "tasks": [
                {"id": name, "title": f"Do {name}", "acceptance": ["It is done"], "criteria": [wish]}
                for name, wish in names.items()
            ],
        }
        self._workspace.files[self._job.plan_file.name] = json.dumps(plan)


class _Verifier(_BriefProgram):
    async def run(self) -> FinishedAgentRun:
        return replace(await super().run(), tool_uses=(ToolUse(ToolKind.SHELL, TRIED_COMMAND),))

    def _draw_action(self, candidates: tuple[AgentAction, ...], otherwise: AgentAction) -> AgentAction:
        return (
            AgentAction.FAIL if self._draw_fraction("crashes") < 0.15 else super()._draw_action(candidates, otherwise)
        )

    def _finish_work(self, action: AgentAction) -> None:
        assert self._job.verification_file
        built = {"-".join(path.split("-")[:2]) for path in self._workspace.files} - {NEVER_MET}
        results = [
            {
                "id": each.id,
                "verdict": "met" if each.id in built else "unmet",
                "evidence": f"Saw {self._brief.revision}",
                "source": TRIED_COMMAND,
            }
            for each in self._brief.criteria[action is AgentAction.PROPOSE_BADLY :]
        ]
        self._workspace.files[self._job.verification_file.name] = json.dumps({"results": results})


class BriefChecks:
    """Checks the brief ``name`` in one run."""

    def __init__(self, world: World, name: str, report_violation: Callable[[str, str], None]) -> None:
        self._world = world
        self._report_violation = report_violation
        self._name = name
        self._verification = f"verify-{name}"
        self._plans: Counter[int] = Counter()
        """Counts the accepted plans of each revision."""
        self.counts: Counter[str] = Counter()

    def on_entry(self, before: BoardSnapshot, *, is_by_person: bool) -> None:
        """Check an entry of the log, which has changed the board from ``before`` to ``World.board``."""
        tasks = self._world.board.tasks
        old, new = before.tasks.get(self._name), tasks.get(self._name)
        if not (old and old.brief and new and new.brief):
            return
        self.counts[REVISED] += new.brief.revision - old.brief.revision
        if (
            is_by_person
            and old.state == TaskState.STUCK != new.state
            and self._plans[new.brief.revision] >= UNASKED_PLANS_MAX
        ):
            self._plans[new.brief.revision] -= 1  # an answer allows one more
        if new.state == TaskState.ACCEPTED != old.state:
            self._plans[new.brief.revision] += 1
            if self._plans[new.brief.revision] > UNASKED_PLANS_MAX:
                self._report_violation(BriefRule.BOUNDED, f"revision {new.brief.revision} is planned again and again")
        for name, task in tasks.items():
            was = before.tasks.get(name, task)
            if task.part_of != self._name or task == was:
                continue
            if others := [each for each in task.after if self._name not in (each, tasks[each].part_of)]:
                self._report_violation(BriefRule.SEPARATE, f"{name} waits for {others}")
            if name == self._verification and task.state == TaskState.ACCEPTED != was.state:
                self._check_verification(old, new.brief)
            if task.claims and not was.claims and not (old.brief.is_accepted or new.is_finished):
                self._report_violation(
                    BriefRule.REVISIONS, f"{name} has begun, although revision {old.brief.revision} has no plan"
                )
            if task.state == TaskState.DROPPED != was.state and task.claims and not (task.goal or is_by_person):
                self._report_violation(BriefRule.REVISIONS, f"{name} is dropped, although it has begun")

    def _check_verification(self, before: BoardTask, brief: Brief) -> None:
        verification = brief.verification
        assert verification and before.brief
        answers = {each.id: each.evidence for each in verification.results}
        if answers != dict.fromkeys(before.text.split(), f"Saw {before.brief.revision}"):
            self._report_violation(BriefRule.HONEST, f"{answers} does not answer revision {before.brief.revision}")
        files = self._world.objects.read_files(verification.commit)
        for name, task in self._world.board.tasks.items():
            if task.part_of == self._name and (not task.is_finished or (task.merged and name not in files)):
                self._report_violation(BriefRule.HONEST, f"the verified commit lacks {name}, which is {task.state}")
        self.counts[REPAIRED] += len(brief.unmet)

    def is_asking(self, name: str) -> bool:
        """Return whether this task is the brief, and has had all the plans that it gets without a person."""
        task = self._world.board.tasks[name]
        return bool(
            name == self._name
            and task.brief
            and self._plans[task.brief.revision] >= UNASKED_PLANS_MAX
            and task.state == TaskState.STUCK
        )

    def check_final_state(self) -> None:
        """Check that the brief is met, unless somebody has dropped it."""
        if (goal := self._world.board.tasks.get(self._name)) and goal.brief:
            self.counts[GIVEN_UP] += goal.state == TaskState.DROPPED
            met = {name for name, each in goal.brief.results.items() if each.verdict == "met"}
            is_dropped = {self._name, self._verification} & {*self._world.board.in_state(TaskState.DROPPED)}
            if not is_dropped and met != set(goal.text.split()):
                self._report_violation(BriefRule.HONEST, f"the brief has ended, although only {sorted(met)} are met")
