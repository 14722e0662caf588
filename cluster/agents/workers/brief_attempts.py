"""Implements the two attempts at a council's brief: planning it, and verifying the result."""

from functools import partial

from cluster.agents.councils.seats import LocalCouncilMember
from cluster.agents.interfaces import ShellAccess
from cluster.agents.policy.plans import brief_plans, proposals, verifications
from cluster.agents.workers import brief_prompts, planning_prompt, prompts
from cluster.agents.workers.attempt import TaskAttempt
from cluster.agents.workers.discussion_prompt import DiscussionPrompt
from cluster.agents.workers.planning import CORRECTION_RUNS_MAX, GoalAttempt, PlanningAttempt
from cluster.common.text import format_count_with_noun
from swoosh import briefs
from swoosh.client import Outcome, Refused
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.state import BoardTask

_FORBIDDEN_NOTES_PLACEHOLDER = "The cluster's policy forbids some of this text. Read it with `swoosh task logs`."


def choose_attempt_type(task: BoardTask) -> type[TaskAttempt]:
    """Return the kind of attempt that a worker makes at this task."""
    if task.is_verification:
        return VerificationAttempt
    if task.brief:
        return BriefPlanningAttempt
    return PlanningAttempt if task.goal else TaskAttempt


class BriefPlanningAttempt(PlanningAttempt):
    """Manages an attempt in which an agent plans the criteria and tasks for one revision of a brief."""

    _plan = brief_plans.ParsedBriefPlan((), (), ())

    def _read_result(self, data: bytes | None, snapshot: FullBoardSnapshot) -> str:
        labels = proposals.list_pool_label_sets(snapshot, self._connection.now_ms)
        board = snapshot.board
        project = self._connection.board.project
        self._plan = brief_plans.parse_brief_plan_file(data, board.tasks[self.name], board, labels, project)
        return f"a plan of {format_count_with_noun(len(self._plan.tasks), 'task')}"

    async def _send_result(self, note: str, idem_key: str | None) -> Outcome:
        plan = self._plan
        return await self._connection.board.plan_brief(
            self.name,
            briefs.get_brief(self.task).revision,
            criteria=plan.criteria,
            proposal=plan.tasks,
            drop=plan.drop,
            holds=plan.approval_requirements,
            note=note,
            report=self._build_attempt_report(),
            idem_key=idem_key,
        )


class VerificationAttempt(GoalAttempt):
    """Manages an attempt in which an agent tries the merged result against the criteria of a brief."""

    result_file = verifications.VERIFICATION_JSON_FILE
    result_name = "verification"
    _verification = verifications.ParsedVerification((), ())
    _has_asked_for_basis = False

    @property
    def _goal(self) -> BoardTask:
        """This is the brief as it was when this attempt began, which is what the agent judges."""
        goal = briefs.find_verified_brief(self.name, self.board.tasks)
        assert goal, "a brief stays on the board as long as its verification"
        return goal

    def build_prompt(
        self,
        shell: ShellAccess,
        follow_up: prompts.FollowUpRun | None,
        member: LocalCouncilMember | None,
        discussion: DiscussionPrompt,
    ) -> prompts.AgentPrompt:
        board = self._connection.latest_snapshot.board
        task = board.tasks[self.name]
        advice = []
        if check := board.rules.check:
            advice.append(f"The project's check is `{check}`. That it passes does not show that a criterion is met.")
        if setup := board.rules.setup:
            advice.append(f"This folder was already set up with `{setup}`.")
        if shell in (ShellAccess.NONE, ShellAccess.CHECK):
            program = "other program" if shell is ShellAccess.CHECK else "program"
            advice.append(f"You can run no {program} here, so read the files.")
        advice += planning_prompt.format_follow_up_run_paragraphs(task, follow_up, self._faults, self.result_name)
        return brief_prompts.build_verification_prompt(task, self._goal, board, advice, discussion)

    def _read_result(self, data: bytes | None, snapshot: FullBoardSnapshot) -> str:
        assert self.workspace is not None, "the workspace is open"
        parsed = verifications.parse_verification_file(data, self._goal, self._runs, self.workspace.application.secrets)
        may_ask = not self._has_asked_for_basis and self._faulty < CORRECTION_RUNS_MAX
        if may_ask and (errors := parsed.list_unfounded_verdict_errors()):
            self._has_asked_for_basis = True
            raise proposals.InvalidAgentFile(*errors)
        self._verification = parsed.without_unfounded_verdicts()
        return format_count_with_noun(len(self._verification.results), "verdict")

    async def _send_result(self, note: str, idem_key: str | None) -> Outcome:
        assert self.workspace is not None, "the workspace is open"
        send = partial(
            self._connection.board.verify_brief,
            self.name,
            briefs.get_brief(self._goal).revision,
            self.workspace.base,
            self._verification.results,
            missed=self._verification.missed,
            note=note,
            report=self._build_attempt_report(),
            idem_key=idem_key,
        )
        outcome = await send(notes=self._verification.notes, denied=self._verification.denied)
        if isinstance(outcome, Refused) and outcome.findings:  # no correction could take back what was said or denied
            return await send(notes=[_FORBIDDEN_NOTES_PLACEHOLDER])
        return outcome
