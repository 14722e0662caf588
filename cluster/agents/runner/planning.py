"""Implements an attempt at a goal: the agent reads the repository, and writes its proposed tasks into a file of its
workspace.

The workspace is never saved, so nothing that the agent changes there can be submitted. An invalid proposal goes back to
the agent in a follow-up run. The attempt fails only if the proposal is still invalid after ``CORRECTION_RUNS_MAX``
follow-up runs.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from cluster.agents.councils.seats import LocalCouncilMember
from cluster.agents.interfaces import SavedWork, ShellAccess, Submission, Workspace
from cluster.agents.policy.attempts import outcomes
from cluster.agents.policy.attempts.outcomes import AttemptCircumstances, ReadyForSubmissionGate
from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.proposals import ParsedProposal
from cluster.agents.policy.runs import AgentUnavailability, FinishedAgentRun
from cluster.agents.policy.text import format_count_with_noun
from cluster.agents.runner import planning_prompt
from cluster.agents.runner.attempt import StepNotAccepted, TaskAttempt, UnreadMessageError, raise_unless_accepted
from cluster.agents.runner.prompts import FollowUpRun
from cluster.agents.steps import is_refused_by_guard
from swoosh.client import Refused
from swoosh.client.tasks import Ending

CORRECTION_RUNS_MAX = 3
REPORTED_ERRORS_MAX = 30
_FORBIDDEN_TEXT_ERROR = "the cluster's policy forbids some of its text, such as a secret; leave that out"


class ProposalRefused(StepNotAccepted):
    """Signals that the board has refused the tasks proposed for a goal, for example because one of their ids was just
    taken.

    The agent still holds the goal.
    """


@dataclass(frozen=True, slots=True)
class InvalidProposal:
    """Reports that the tasks proposed for a goal have errors, which the agent is asked to correct in its next run."""

    summary: str


class PlanningAttempt(TaskAttempt):
    """Manages an attempt in which an agent plans the tasks for a goal.

    The workspace has the files of ``commit``, or of the target branch if ``commit`` is None.
    """

    commit: str | None = None
    _proposal = ParsedProposal((), [])
    """Holds the proposal that the latest run has written."""
    _faulty = 0
    """Counts the runs that have produced an invalid proposal."""

    async def open_workspace(self) -> Workspace:
        """Create the workspace for planning.

        If the repository happens to have a file with the name of the proposal file, delete it, so that it is not
        mistaken for the agent's proposal.
        """
        self.workspace = await self._connection.call_with_retries(
            lambda: self._repository.open_review(self._agent, self.name, self.commit, self.board.rules)
        )
        self.workspace.unlink(proposals.PROPOSAL_JSON_FILE)
        return self.workspace

    @property
    def proposal_path(self) -> Path:
        """Return the path where the agent writes its proposal."""
        assert self.workspace is not None, "the workspace is open"
        return self.workspace.folder / proposals.PROPOSAL_JSON_FILE

    async def save_work(self) -> SavedWork | None:
        """Save nothing, because a planning workspace holds no work."""
        return None

    @property
    def is_published(self) -> bool:
        """Return True, since a planning workspace holds no work that would have to be put on a branch."""
        return True

    def build_prompt(
        self, shell: ShellAccess, follow_up: FollowUpRun | None, member: LocalCouncilMember | None = None
    ) -> str:
        """Build the prompt for the next planning run.

        If the project has a council, the agent plans in the role of ``member``.
        """
        snapshot, faults = self._connection.latest_snapshot, self._proposal.faults[:REPORTED_ERRORS_MAX]
        labels = proposals.list_pool_label_sets(snapshot, self._connection.now_ms)
        return planning_prompt.build_planning_prompt(
            self.name, snapshot.board, labels, shell, follow_up, faults, member
        )

    async def evaluate_planning_run(
        self, run: FinishedAgentRun, *, slept: bool
    ) -> Submission | InvalidProposal | Ending | AgentUnavailability:
        """Read the tasks that the agent has proposed in ``run``, and decide how the attempt goes on.

        If the proposal is valid, return a ``Submission`` without a commit, which stands for the proposal.
        """
        assert self.workspace is not None, "the workspace is open"
        snapshot = await self._connection.read_snapshot()
        data = self.workspace.read(proposals.PROPOSAL_JSON_FILE, proposals.PROPOSAL_FILE_BYTES_MAX + 1)
        # The agent is asked for a missing file. But a command that fails without writing one may be at fault itself.
        changed = data is not None or run.succeeded
        about = AttemptCircumstances(self.name, snapshot.board, self.merges, changed, slept, len(self.executions) > 1)
        if not isinstance(result := outcomes.decide_worker_run_outcome(run, about), ReadyForSubmissionGate):
            self._proposal = ParsedProposal((), [])
            return result
        labels = proposals.list_pool_label_sets(snapshot, self._connection.now_ms)
        self._proposal = proposals.parse_agent_proposal(data, snapshot.board, labels, self._connection.board.project)
        if not self._proposal.faults:
            return Submission(commit="", size=f"a plan of {format_count_with_noun(len(self._proposal.tasks), 'task')}")
        self._faulty += 1
        return InvalidProposal(self._error_summary)

    @property
    def failure_after_last_correction(self) -> Ending | None:
        """This is the attempt's failure if its proposal is still invalid after all allowed corrections, and
        otherwise None.
        """
        if self._faulty <= CORRECTION_RUNS_MAX:
            return None
        return outcomes.build_failed_ending(
            f"its plan was still not valid after {CORRECTION_RUNS_MAX} corrections: {self._error_summary}"
        )

    @property
    def _error_summary(self) -> str:
        first, *others = self._proposal.faults
        return first + (f" (and {format_count_with_noun(len(others), 'more error')})" if others else "")

    async def submit(self, submission: Submission | None, branch: str | None, note: str, evidence: str = "") -> None:
        """Submit the proposed tasks to the board, identified as ``plan:N``, where N is the number of this attempt.

        Raises:
            UnreadMessageError: A message has arrived that the agent has not received.
            ProposalRefused: The board has refused the tasks, and the next run must correct them.
        """
        board, tasks, name = self._connection.board, self._proposal.tasks, f"plan:{self.number}"
        outcome = await self._connection.propose_step_with_text(
            lambda said, key: board.done(
                self.name, evidence=name, note=said, proposal=tasks, report=self._build_attempt_report(), idem_key=key
            ),
            note,
        )
        if isinstance(outcome, Refused) and is_refused_by_guard(outcome, "messages_read"):
            raise UnreadMessageError(outcome)
        if isinstance(outcome, Refused) and (outcome.findings or is_refused_by_guard(outcome, "proposal_fits")):
            faults = (_FORBIDDEN_TEXT_ERROR,) if outcome.findings else outcome.reasons or (str(outcome),)
            self._proposal, self._faulty = ParsedProposal(tasks, list(faults)), self._faulty + 1
            raise ProposalRefused(outcome)
        raise_unless_accepted(outcome)
