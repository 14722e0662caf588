"""An attempt at a goal: the agent reads the repository, and writes a proposal into a file of its workspace.

The workspace is never saved, so nothing that the agent changes there can be submitted. A proposal with faults goes back
to the agent in a follow-up run. Only if it still has faults after ``CORRECTIONS`` of those does the attempt fail.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from cluster.agents.interfaces import SavedWork, ShellAccess, Submission, Workspace
from cluster.agents.policy.attempts import outcomes
from cluster.agents.policy.attempts.outcomes import Circumstances, Finished
from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.proposals import Proposal
from cluster.agents.policy.runs import Run, Unavailability
from cluster.agents.policy.text import counted
from cluster.agents.runner import planning_prompt
from cluster.agents.runner.attempt import Attempt, MessageUnread, NotAccepted, check_accepted
from cluster.agents.runner.prompts import FollowUp
from cluster.agents.steps import is_refused_by
from swoosh.client import Refused
from swoosh.client.tasks import Ending

CORRECTIONS = 3
FAULTS_TOLD = 30
_FORBIDDEN = "the policy of the nodes forbids some of its text, such as a secret; leave that out"


class ProposalRefused(NotAccepted):
    """The board has refused a proposal, such as for an id that was taken a moment ago. The agent still has the goal."""


@dataclass(frozen=True, slots=True)
class Faulty:
    """The proposal has faults, which the next run is told."""

    summary: str


class Planning(Attempt):
    """An attempt whose task is a goal. It plans on ``commit``, or else on the target."""

    commit: str | None = None
    _proposal = Proposal((), [])
    """What the latest run has written."""
    _faulty = 0
    """How many runs have left a proposal with faults."""

    async def open(self) -> Workspace:
        """Make the workspace. If the repository has a file with the proposal's name, that is no proposal."""
        self.workspace = await self._connection.call(
            lambda: self._repository.open_review(self._agent, self.name, self.commit, self.board.rules)
        )
        self.workspace.unlink(proposals.FILE)
        return self.workspace

    @property
    def file(self) -> Path:
        """Where the agent writes its proposal."""
        assert self.workspace is not None, "the workspace is open"
        return self.workspace.folder / proposals.FILE

    async def save(self) -> SavedWork | None:
        """Nothing is saved."""
        return None

    @property
    def is_published(self) -> bool:
        """Always, since the workspace holds no work."""
        return True

    def prompt(self, shell: ShellAccess, follow_up: FollowUp | None) -> str:
        """What the next run is told."""
        snapshot, faults = self._connection.latest, self._proposal.faults[:FAULTS_TOLD]
        labels = proposals.label_sets(snapshot, self._connection.now_ms)
        return planning_prompt.planning(self.name, snapshot.board, labels, shell, follow_up, faults)

    async def examine(self, run: Run, *, slept: bool) -> Submission | Faulty | Ending | Unavailability:
        """What follows from a run. A submission has no commit, and stands for the proposal."""
        assert self.workspace is not None, "the workspace is open"
        snapshot = await self._connection.snapshot()
        data = self.workspace.read(proposals.FILE, proposals.FILE_BYTES_MAX + 1)
        # The agent is asked for a missing file. But a command that fails without writing one may be at fault itself.
        changed = data is not None or run.succeeded
        about = Circumstances(self.name, snapshot.board, self.merges, changed, slept, len(self.executions) > 1)
        if not isinstance(result := outcomes.of_work(run, about), Finished):
            self._proposal = Proposal((), [])
            return result
        labels = proposals.label_sets(snapshot, self._connection.now_ms)
        self._proposal = proposals.read_proposal(data, snapshot.board, labels)
        if not self._proposal.faults:
            return Submission(commit="", size=f"a plan of {counted(len(self._proposal.tasks), 'task')}")
        self._faulty += 1
        return Faulty(self._summary)

    @property
    def failure(self) -> Ending | None:
        """How the attempt ends if it has had all its corrections."""
        if self._faulty <= CORRECTIONS:
            return None
        return outcomes.failure(f"its plan was still not valid after {CORRECTIONS} corrections: {self._summary}")

    @property
    def _summary(self) -> str:
        first, *others = self._proposal.faults
        return first + (f" (and {counted(len(others), 'more fault')})" if others else "")

    async def submit(self, submission: Submission | None, branch: str | None, note: str, evidence: str = "") -> None:
        """Hand in the proposal. A verdict names it by the number of this attempt.

        Raises:
            MessageUnread: a message has come that the agent has not had.
            ProposalRefused: the next run must correct it.
        """
        board, tasks, name = self._connection.board, self._proposal.tasks, f"plan:{self.number}"
        outcome = await self._connection.step_with_text(
            lambda said, key: board.done(
                self.name, evidence=name, note=said, proposal=tasks, report=self._report(), idem_key=key
            ),
            note,
        )
        if isinstance(outcome, Refused) and is_refused_by(outcome, "messages_read"):
            raise MessageUnread(outcome)
        if isinstance(outcome, Refused) and (outcome.findings or is_refused_by(outcome, "proposal_fits")):
            faults = (_FORBIDDEN,) if outcome.findings else outcome.reasons or (str(outcome),)
            self._proposal, self._faulty = Proposal(tasks, list(faults)), self._faulty + 1
            raise ProposalRefused(outcome)
        check_accepted(outcome)
