"""Defines the actions that add a goal, accept its plan, and overrule a verdict on its result."""

from cluster.agents.actions.base import (
    ActionError,
    ActionOnSubject,
    ActionResult,
    ActionSender,
    BoardAction,
    InvalidActionInput,
    require_nonblank_text,
    require_step_accepted,
)
from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.goals import NewGoal, get_pending_proposal, may_accept_plan_unseen
from cluster.agents.policy.views.goal import ProposedTaskDraft
from swoosh import limits
from swoosh.client import Board, Outcome
from swoosh.regions.board.verdicts import APPROVE
from swoosh.state import BoardTask


class AddGoal(BoardAction, frozen=True):
    """Adds a new goal. With ``auto_accept``, its plan needs no approval."""

    text: str
    auto_accept: bool = False

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        try:
            goal = NewGoal.from_text(self.text, auto_accept=self.auto_accept)
        except ValueError as error:
            raise InvalidActionInput(str(error)) from None
        return await _propose_new_goal(sender, goal)


class AcceptPlan(ActionOnSubject, frozen=True):
    """Accepts the plan that an agent has proposed for the goal ``task``. ``commit`` identifies the proposal.

    If ``tasks`` is given, that edited task list is added to the board instead of the proposed tasks.
    """

    task: str
    commit: str
    tasks: tuple[ProposedTaskDraft, ...] | None = None

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        commit = require_nonblank_text(self.commit, "commit")
        tasks = [each.proposed_task for each in self.tasks or ()]
        if self.tasks is not None:
            current_board = await sender.board.read()
            goal = current_board.tasks.get(self.task)  # if it awaits no verdict, this may be a repeated request
            if goal and get_pending_proposal(goal) and (faults := proposals.find_proposal_errors(tasks, current_board)):
                raise ActionError("; ".join(faults))
        outcome = await sender.board.judge(
            self.task, commit, APPROVE, tasks=tasks, seen=self.seen, idem_key=sender.idem_key
        )
        return ActionResult(outcome, "The plan is accepted, and its tasks are on the board.", self.task)


class MarkCriterionUnmet(ActionOnSubject, frozen=True):
    """Says that a ``criterion`` of the brief ``task`` is not met, so that it is planned again."""

    task: str
    criterion: str
    reason: str

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        reason = require_nonblank_text(self.reason, "reason", limits.CRITERION_EVIDENCE_CHARS_MAX)
        outcome = await sender.board.mark_criterion_unmet(
            self.task, self.criterion, reason, seen=self.seen, idem_key=sender.idem_key
        )
        return ActionResult(
            outcome,
            f"The criterion {self.criterion} is unmet. The council plans it again, with your reason.",
            self.task,
        )


async def add_goal_if_missing(board: Board, goal: NewGoal) -> BoardTask:
    """Add the goal unless the board already has it, and return its task.

    With ``auto_accept``, also accept a pending proposal.

    Raises:
        ActionError: The cluster refused a step.
    """
    sender = ActionSender(board)
    known = await sender.find_task(goal.id)
    if known is None:
        require_step_accepted((await _propose_new_goal(sender, goal)).outcome)
    elif not known.goal:
        raise ActionError(f"the board has a task {goal.id} that is not a goal; reword the goal")
    elif goal.auto_accept:
        await accept_plan_unseen(board, goal.id, known)
    return (await board.excerpt(goal.id)).board.tasks[goal.id]


async def accept_plan_unseen(board: Board, name: str, goal: BoardTask) -> None:
    """Accept the goal's pending plan, as ``--yes`` does, unless a person must see it."""
    if may_accept_plan_unseen(goal):
        await AcceptPlan(name, goal.evidence).redact_and_perform(ActionSender(board))


async def _propose_new_goal(sender: ActionSender, goal: NewGoal) -> ActionResult:
    outcome = await propose_goal(sender.board, goal, idem_key=sender.idem_key)
    return ActionResult(outcome, "The goal is added. An agent plans it.", goal.id)


async def propose_goal(board: Board, goal: NewGoal, *, idem_key: str | None = None) -> Outcome:
    """Add a goal to the board. For a council it is a brief."""
    if (await board.excerpt()).board.council:
        return await board.add_brief(
            goal.id,
            goal.title,
            goal.text,
            file=goal.file,
            auto_accept=goal.auto_accept,
            idem_key=idem_key,
        )
    return await board.add([goal.to_task_inputs()], idem_key=idem_key)
