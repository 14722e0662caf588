"""Shows the proposal for a goal, and lets the user accept it, edit it or request changes.

`swoosh plan` and `swoosh review` both use this. Edits are kept in a file until they are accepted, so neither a fault in
them, nor a refusal, nor the end of the command loses them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import click

from cluster.agents.actions.base import Action
from cluster.agents.actions.goals import AcceptPlan
from cluster.agents.actions.verdicts import Reject
from cluster.agents.home import Home
from cluster.agents.plans.proposal_notation import FILE, from_checklist, to_checklist
from cluster.agents.policy.plans.goals import awaited_proposal, for_the_board
from cluster.agents.policy.plans.proposal_text import proposal_text
from cluster.agents.policy.plans.proposals import Proposal, faults, members_of
from cluster.agents.policy.text import one_line
from cluster.agents.policy.views.goal import Draft
from cluster.cli.choices import Choice, choose
from cluster.cli.messages import say
from cluster.cli.pager import edited, show_paged
from swoosh.client.tasks import Seen
from swoosh.state import BoardTask, ProposedTask
from swoosh.text import legible


def presented(task: BoardTask) -> str:
    """The agent's summary, and the proposal that waits."""
    summary = f"\n{legible(task.note)}" if task.note else ""
    return f"{one_line(task.agent)} proposes this plan.{summary}\n\n{proposal_text(awaited_proposal(task))}\n"


@dataclass(frozen=True, slots=True)
class PlanReview:
    """The review of the proposal that ``task`` had when it was read. A verdict counts only for that one."""

    home: Home
    name: str
    task: BoardTask
    read: Callable[[], Seen]
    perform: Callable[[Action], bool]
    """Tells the user how it went, and returns whether the action was carried out."""

    def decide(self, *ways_out: Choice) -> bool:
        """Ask until the user has given a verdict, or has chosen a way out. Returns whether there is a verdict."""
        proposal = self._show()
        while True:
            undo = [Choice.UNDO] * self._edits.exists()
            accept = [Choice.ACCEPT] * (not proposal.faults)
            match choose(self.name, *accept, Choice.EDIT, *undo, Choice.REJECT, *ways_out):
                case Choice.ACCEPT if self._accept(proposal.tasks):
                    return True
                case Choice.REJECT if self._request_changes():
                    return True
                case Choice.ACCEPT | Choice.REJECT:
                    now = self.read().tasks[self.name]
                    if not awaited_proposal(now) or now.evidence != self.task.evidence:
                        self._say_where_edits_are()
                        return False
                case Choice.EDIT:
                    self._edit()
                    proposal = self._show()
                case Choice.UNDO:
                    self._edits.unlink(missing_ok=True)
                    proposal = self._show()
                case _:
                    self._say_where_edits_are()
                    return False

    @property
    def _edits(self) -> Path:
        return self.home.folder / "proposals" / f"{self.name}.{self.task.claims}.md"

    def _show(self) -> Proposal:
        """Show the proposal, with the user's edits if there are any, and its faults."""
        board, tasks, notes = self.read(), awaited_proposal(self.task), list[str]()
        if self._edits.exists():
            proposal, notes = from_checklist(self._edits.read_text(encoding="utf-8", errors="replace"), board)
            if not proposal.faults:
                show_paged(f"The plan with your edits:\n\n{proposal_text(proposal.tasks)}\n\n")
        else:
            proposal = Proposal(tasks, faults(tasks, board))
            show_paged(f"{presented(self.task)}\n")
        for note in notes:
            say(note)
        if proposal.faults:
            say("\n  ".join(["This plan cannot be accepted before it is corrected:", *proposal.faults]))
        return proposal

    def _edit(self) -> None:
        original = to_checklist(awaited_proposal(self.task))
        try:
            before = self._edits.read_text(encoding="utf-8", errors="replace") if self._edits.exists() else original
            if (text := edited(before, FILE)) == original:
                self._edits.unlink(missing_ok=True)
            else:
                self._edits.parent.mkdir(exist_ok=True)
                self._edits.write_text(text, encoding="utf-8")
        except OSError as error:
            say(str(error))

    def _accept(self, tasks: Sequence[ProposedTask]) -> bool:
        """An acceptance command is run only if the approval contains it."""
        is_plain = tasks == awaited_proposal(self.task) and not any(each.acceptance for each in tasks)
        sent = None if is_plain else tuple(Draft(**members_of(each)) for each in tasks)
        if not self.perform(AcceptPlan(self.name, self.task.evidence, sent)):
            return False
        self._edits.unlink(missing_ok=True)
        return True

    def _request_changes(self) -> bool:
        if self._edits.exists():
            say("The agent gets its own plan and your comments, but not your edits.")
        reason = for_the_board(click.prompt("What must change", default="", show_default=False))
        if not reason or not self.perform(Reject(self.name, self.task.evidence, reason)):
            return False
        self._say_where_edits_are()
        return True

    def _say_where_edits_are(self) -> None:
        if self._edits.exists():
            say(f"Your edits are kept in {self._edits}.")
