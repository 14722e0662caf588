"""Acceptance commands: a task's own test, which must fail before the work and pass after it. Statechart 6 adds them.

Runners execute such a command, so a task gets one only from a step that contains it and that an operator has signed.
A planner's command that no operator has sent stays the task's ``proposed_acceptance``, which nobody runs.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.inputs import OptionalText, Text
from swoosh.regions import attempts, issues, plans, retries, tasks
from swoosh.state import ProposedTask, Tasks

# --- what is sent -----------------------------------------------------------------------------------------------------


class TaskWithCommand(issues.AddedTask, frozen=True):
    """A task to add, which may have an ``acceptance`` command."""

    acceptance: Text | UnsetType = UNSET

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.acceptance and self.goal:
            raise ValueError("acceptance: leave it out for a goal, whose result is a plan")


@inputs
class TasksWithCommands(plans.PlannedTasks, frozen=True):
    """Tasks to add to the board. They may depend on each other."""

    tasks: Annotated[tuple[TaskWithCommand, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]


class RevisionWithCommand(plans.Revision, frozen=True):
    """Changes to one task. An empty ``acceptance`` removes its command."""

    acceptance: OptionalText | UnsetType = UNSET

    @property
    def changes_the_work(self) -> bool:
        """Whether an attempt that has begun would be wrong or in vain afterwards."""
        return super().changes_the_work or self.acceptance is not UNSET


@inputs
class RevisionsWithCommands(plans.Revisions, frozen=True):
    """Changes to tasks, all or none."""

    tasks: Annotated[tuple[RevisionWithCommand, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]


class DraftWithCommand(plans.TaskDraft, frozen=True):
    """A task that a plan proposes, which may have an ``acceptance`` command."""

    acceptance: Text | UnsetType = UNSET


Proposal = Annotated[tuple[DraftWithCommand, ...], Meta(max_length=limits.PROPOSED_TASKS_MAX)]


@inputs
class VerdictWithCommands(attempts.SignedVerdict, frozen=True):
    """``approve`` or ``reject`` for exactly this commit (or evidence); a rejection says why.

    The ``signature`` of an approval goes into the receipt of the merge. The ``comments`` of a rejection go to the next
    attempt. The approval of a proposed plan adds its tasks, or in their place the ``tasks`` that an operator sends.
    Only the acceptance commands in ``tasks`` are run.
    """

    tasks: Proposal = ()


# --- commands from an operator ----------------------------------------------------------------------------------------


@guard
def acceptance_from_operator(c: Context) -> Verdict:
    """Reads the signer; refuses to set, change or remove an acceptance command unless an operator signs."""
    named = [each.id for each in c.inputs.tasks if each.acceptance is not UNSET]
    if not named:
        return passed("no acceptance command is named")
    if not signed_by_operator(c):
        return refused(
            f"only an operator can set the acceptance command of task {named[0][:80]}; leave it out, or suggest it in "
            "the task's text"
        )
    return passed("an operator names the acceptance commands")


@effect
def add_tasks_v3(c: Context) -> Mapping[str, Any]:
    """Put the tasks on the board, with their acceptance commands and the details of their issues. Those of an agent are
    counted, and name it."""
    return {"tasks": _with_commands(issues.with_details(c, plans.add_tasks_v2(c)["tasks"]), c.inputs.tasks)}


@effect
def revise_tasks_v2(c: Context) -> Mapping[str, Any]:
    """Change the tasks as each revision says. An acceptance command replaces one that was only proposed."""
    return {"tasks": _with_commands(attempts.revise_tasks(c)["tasks"], c.inputs.tasks)}


def _with_commands(board: Tasks, sent: Iterable[TaskWithCommand | RevisionWithCommand | DraftWithCommand]) -> Tasks:
    changed = (
        (each.id, replace(board.entries[each.id], acceptance=each.acceptance or UNSET, proposed_acceptance=UNSET))
        for each in sent
        if each.acceptance is not UNSET
    )
    return replace(board, entries=board.entries.update(changed))


# --- commands from a planner ------------------------------------------------------------------------------------------


def submitted(c: Context) -> Mapping[str, Any]:
    """The board after a submission. If that is a plan which is accepted unreviewed, its commands stay proposals."""
    board = attempts.amended(c, attempts.finish_task_v2(c), earlier_summary=UNSET)["tasks"]
    is_accepted = board.entries[c.inputs.task].state == "ACCEPTED"
    return {"tasks": _with_proposed_commands(board, c.inputs.proposal) if is_accepted else board}


@effect
def judge_task_v4(c: Context) -> Mapping[str, Any]:
    """Record the verdict. A rejection fails the attempt. Only an operator's approval accepts a held submission. The
    acceptance commands of a plan stay proposals, unless the operator sends the tasks with them."""
    goal, judged = tasks._task(c).goal, _naming_the_change(c, attempts.judge_task_v3(c))
    board = judged["tasks"]
    if c.inputs.verdict == tasks.REJECT:
        return retries.with_summary_kept(c, judged)
    if not goal or board.entries[c.inputs.task].state != "ACCEPTED":
        return judged
    if c.inputs.tasks:  # plan_fits has seen that an operator signs
        return {"tasks": _with_commands(board, c.inputs.tasks)}
    return {"tasks": _with_proposed_commands(board, goal.proposal)}


def _naming_the_change(c: Context, judged: Mapping[str, Any]) -> Mapping[str, Any]:
    task = tasks._task(c)
    *earlier, given = judged["tasks"].entries[c.inputs.task].past_verdicts
    return attempts.amended(c, judged, past_verdicts=(*earlier, replace(given, base=task.base, change=task.change)))


def _with_proposed_commands(board: Tasks, added: Iterable[DraftWithCommand | ProposedTask]) -> Tasks:
    changed = (
        (each.id, replace(board.entries[each.id], proposed_acceptance=each.acceptance))
        for each in added
        if each.acceptance
    )
    return replace(board, entries=board.entries.update(changed))
