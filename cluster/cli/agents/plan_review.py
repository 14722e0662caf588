"""Shows the plan that an agent has proposed for a goal, and lets the user accept it, edit it or request changes.

`swoosh plan` and `swoosh review` both use this module. The user's edits stay in a file until the plan is accepted. So
the edits are not lost if they contain a mistake, if the cluster refuses them, or if the command ends.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import click

from cluster.agents.actions.base import BoardAction
from cluster.agents.actions.goals import AcceptPlan
from cluster.agents.actions.verdicts import RejectSubmission
from cluster.agents.plans.proposal_notation import (
    PROPOSAL_FILE_NAME,
    format_proposal_checklist,
    parse_proposal_checklist,
)
from cluster.agents.policy.plans.goals import get_pending_proposal, has_pending_plan, normalize_board_text
from cluster.agents.policy.plans.proposal_text import format_proposed_tasks
from cluster.agents.policy.plans.proposals import ParsedProposal, find_proposal_errors, get_proposed_task_fields
from cluster.agents.policy.status.briefs import format_proposed_brief_plan
from cluster.agents.policy.views.goal import ProposedTaskDraft
from cluster.cli.agents.choices import PromptChoice, prompt_for_choice
from cluster.cli.agents.pager import edit_in_git_editor, print_paged
from cluster.cli.common.messages import print_message
from cluster.common.text import to_one_line
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.paths import exists
from swoosh.client import mark_task
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import BoardTask, ProposedTask
from swoosh.text import replace_unprintable


def format_plan_awaiting_review(task: BoardTask, *, runs_commands: bool) -> str:
    """Format the plan that an agent has proposed for the goal ``task``, for the user to review.

    Put the agent's summary first.
    """
    summary = f"\n{replace_unprintable(task.note)}" if task.note else ""
    tasks = format_proposed_tasks(get_pending_proposal(task), runs_commands=runs_commands)
    return "\n\n".join(
        (
            f"{to_one_line(task.agent) or 'Its checklist'} proposes this plan.{summary}",
            *format_proposed_brief_plan(task),
            f"{tasks}\n",
        )
    )


@dataclass(frozen=True, slots=True)
class PlanReview:
    """Lets the user review the plan that an agent has proposed for the goal ``task``.

    The user's verdict applies only to the plan in this copy of ``task``, and not to any newer plan on the board.
    """

    home: RepositoryHome
    name: str
    task: BoardTask
    read: Callable[[], BoardSnapshot]
    perform: Callable[[BoardAction], bool]
    """Performs an action on the board, tells the user the outcome, and returns whether the action succeeded."""

    def prompt_for_verdict(self, *ways_out: PromptChoice) -> bool:
        """Prompt until the user gives a verdict or chooses one of ``ways_out``. Return whether they gave a verdict."""
        proposal = self._show_proposed_plan()
        while True:
            undo = [PromptChoice.UNDO] if exists(self._edits_file) else []
            accept = [PromptChoice.ACCEPT] if not proposal.faults else []
            match prompt_for_choice(self.name, *accept, PromptChoice.EDIT, *undo, PromptChoice.REJECT, *ways_out):
                case PromptChoice.ACCEPT if self._accept_proposed_plan(proposal.tasks):
                    return True
                case PromptChoice.REJECT if self._request_changes():
                    return True
                case PromptChoice.ACCEPT | PromptChoice.REJECT:
                    now = self.read().tasks[self.name]
                    if not has_pending_plan(now) or mark_task(now) != mark_task(self.task):
                        self._print_edits_location()
                        return False
                case PromptChoice.EDIT:
                    self._edit_proposed_plan()
                    proposal = self._show_proposed_plan()
                case PromptChoice.UNDO:
                    self._edits_file.unlink(missing_ok=True)
                    proposal = self._show_proposed_plan()
                case _:
                    self._print_edits_location()
                    return False

    @property
    def _edits_file(self) -> Path:
        return self.home.folder / "proposals" / f"{self.name}.{self.task.claims}.md"

    def _show_proposed_plan(self) -> ParsedProposal:
        """Print the proposed plan, including any edits by the user, and the errors that prevent its acceptance.

        Return the parsed plan.
        """
        board = self.read()
        tasks = get_pending_proposal(self.task)
        notes = list[str]()
        if exists(self._edits_file):
            proposal, notes = parse_proposal_checklist(
                self._edits_file.read_text(encoding="utf-8", errors="replace"), board
            )
            if not proposal.faults:
                edited = format_proposed_tasks(proposal.tasks, runs_commands=True)
                print_paged(
                    "\n\n".join(("The plan with your edits:", *format_proposed_brief_plan(self.task), edited, ""))
                )
        else:
            proposal = ParsedProposal(tasks, find_proposal_errors(tasks, board) if tasks else [])
            print_paged(f"{format_plan_awaiting_review(self.task, runs_commands=True)}\n")
        for note in notes:
            print_message(note)
        if proposal.faults:
            print_message("\n  ".join(["This plan cannot be accepted before it is corrected:", *proposal.faults]))
        return proposal

    def _edit_proposed_plan(self) -> None:
        original = format_proposal_checklist(get_pending_proposal(self.task))
        try:
            before = (
                self._edits_file.read_text(encoding="utf-8", errors="replace") if exists(self._edits_file) else original
            )
            if (text := edit_in_git_editor(before, PROPOSAL_FILE_NAME)) == original:
                self._edits_file.unlink(missing_ok=True)
            else:
                self._edits_file.parent.mkdir(exist_ok=True)
                self._edits_file.write_text(text, encoding="utf-8")
        except OSError as error:
            print_message(str(error))

    def _accept_proposed_plan(self, tasks: Sequence[ProposedTask]) -> bool:
        """Accept the goal's plan with ``tasks``, and return whether that succeeded.

        Include the tasks in the approval if the user has edited them. Also include them if a task has an acceptance
        command, since such a command runs only if the approval contains it.
        """
        is_plain = tasks == get_pending_proposal(self.task) and not any(each.acceptance for each in tasks)
        sent = None if is_plain else tuple(ProposedTaskDraft(**get_proposed_task_fields(each)) for each in tasks)
        if not self.perform(AcceptPlan(self.name, self.task.evidence, sent, seen=mark_task(self.task))):
            return False
        self._edits_file.unlink(missing_ok=True)
        return True

    def _request_changes(self) -> bool:
        if exists(self._edits_file):
            print_message("The agent gets its own plan and your comments, but not your edits.")
        reason = normalize_board_text(click.prompt("What must change", default="", show_default=False))
        rejection = RejectSubmission(self.name, self.task.evidence, reason, seen=mark_task(self.task))
        if not reason or not self.perform(rejection):
            return False
        self._print_edits_location()
        return True

    def _print_edits_location(self) -> None:
        if exists(self._edits_file):
            print_message(f"Your edits are kept in {self._edits_file}.")
