"""Implements an attempt at a goal: the agent reads the repository, and writes its result into a file of its workspace.

The workspace is never saved, so nothing that the agent changes there can be submitted. An invalid result goes back to
the agent in a follow-up run. The attempt fails only if it is still invalid after ``CORRECTION_RUNS_MAX`` such runs.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass

from cluster.agents.councils.seats import LocalCouncilMember
from cluster.agents.interfaces import SavedWork, ShellAccess, Submission, Workspace
from cluster.agents.policy.attempts import outcomes
from cluster.agents.policy.attempts.outcomes import AttemptCircumstances, ReadyForSubmissionGate
from cluster.agents.policy.plans import proposals
from cluster.agents.policy.runs import AgentUnavailability, FinishedAgentRun
from cluster.agents.steps import is_refused_by_guard
from cluster.agents.workers import planning_prompt
from cluster.agents.workers.attempt import StepNotAccepted, TaskAttempt, UnreadMessageError, raise_unless_accepted
from cluster.agents.workers.discussion_prompt import DiscussionPrompt
from cluster.agents.workers.prompts import AgentPrompt, FollowUpRun
from cluster.common.text import format_count_with_noun, format_name_list
from swoosh import limits
from swoosh.client import Outcome, Refused
from swoosh.client.tasks import Ending, FullBoardSnapshot
from swoosh.state import ProposedTask

CORRECTION_RUNS_MAX = 3
_RESULT_GUARDS = ("proposal_fits", "brief_plan_fits", "verification_current", "verification_complete")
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


class GoalAttempt(TaskAttempt, ABC):
    """Manages an attempt whose result is the file ``result_file``, such as a plan.

    The workspace has the files of ``commit``, or of the target branch if ``commit`` is None.
    """

    result_file: str
    result_name: str
    commit: str | None = None
    _faults: Sequence[str] = ()
    """Lists the errors in the result that the latest run has written."""
    _faulty = 0
    """Counts the runs that have produced an invalid result."""
    _runs: tuple[FinishedAgentRun, ...] = ()

    @abstractmethod
    def build_prompt(
        self,
        shell: ShellAccess,
        follow_up: FollowUpRun | None,
        member: LocalCouncilMember | None,
        discussion: DiscussionPrompt,
    ) -> AgentPrompt:
        """Build the prompt for the next run. If the project has a council, the agent has the role of ``member``."""

    @abstractmethod
    def _read_result(self, data: bytes | None, snapshot: FullBoardSnapshot) -> str:
        """Parse and keep the content of the result file, and describe its size. Raise ``InvalidAgentFile``."""

    @abstractmethod
    async def _send_result(self, note: str, idem_key: str | None) -> Outcome:
        """Propose the step that submits the result."""

    async def open_workspace(self) -> Workspace:
        """Create the workspace.

        If the repository happens to have a file with the name of the result file, delete it, so that it is not
        mistaken for the agent's result.
        """
        self.workspace = await self._connection.call_with_retries(
            lambda: self._repository.open_review(self._agent, self.name, self.commit, self.board.rules)
        )
        self.workspace.unlink(self.result_file)
        return self.workspace

    async def save_work(self) -> SavedWork | None:
        """Save nothing, because this workspace holds no work."""
        return None

    @property
    def is_published(self) -> bool:
        """Return True, since this workspace holds no work that would have to be put on a branch."""
        return True

    async def evaluate_planning_run(
        self, run: FinishedAgentRun, *, slept: bool
    ) -> Submission | InvalidProposal | Ending | AgentUnavailability:
        """Read what the agent has written in ``run``, and decide how the attempt goes on.

        If the result is valid, return a ``Submission`` without a commit, which stands for it.
        """
        assert self.workspace is not None, "the workspace is open"
        self._runs += (run,)
        snapshot = await self._connection.read_snapshot()
        self._faults = ()
        data = self.workspace.read(self.result_file, proposals.PROPOSAL_FILE_BYTES_MAX + 1)
        # The agent is asked for a missing file. But a command that fails without writing one may be at fault itself.
        changed = data is not None or run.succeeded
        about = AttemptCircumstances(self.name, snapshot.board, self.merges, changed, slept, len(self.executions) > 1)
        if not isinstance(result := outcomes.decide_worker_run_outcome(run, about), ReadyForSubmissionGate):
            if isinstance(result, Ending) and self.denied:
                denied = format_name_list([f"`{each}`" for each in dict.fromkeys(self.denied)], 5)
                return result._replace(reason=f"{result.reason}\nIt was denied {denied}."[: limits.TEXT_CHARS_MAX])
            return result
        try:
            return Submission(commit="", size=self._read_result(data, snapshot))
        except proposals.InvalidAgentFile as error:
            self._faults = error.args
            self._faulty += 1
            return InvalidProposal(self._error_summary)

    @property
    def failure_after_last_correction(self) -> Ending | None:
        """This is the attempt's failure if its result is still invalid after all corrections, and otherwise None."""
        if self._faulty <= CORRECTION_RUNS_MAX:
            return None
        return outcomes.build_failed_ending(
            f"its {self.result_name} was still not valid after {CORRECTION_RUNS_MAX} corrections: {self._error_summary}"
        )

    @property
    def _error_summary(self) -> str:
        first, *others = self._faults
        return first + (f" (and {format_count_with_noun(len(others), 'more error')})" if others else "")

    async def submit(self, submission: Submission | None, branch: str | None, note: str, evidence: str = "") -> None:
        """Submit the result to the board.

        Raises:
            UnreadMessageError: A message has arrived that the agent has not received.
            ProposalRefused: The board has refused the result, and the next run must correct it.
        """
        outcome = await self._connection.propose_step_with_text(self._send_result, note)
        if isinstance(outcome, Refused) and is_refused_by_guard(outcome, "messages_read"):
            raise UnreadMessageError(outcome)
        if isinstance(outcome, Refused) and (outcome.findings or is_refused_by_guard(outcome, *_RESULT_GUARDS)):
            self._faults = (_FORBIDDEN_TEXT_ERROR,) if outcome.findings else outcome.reasons or (str(outcome),)
            self._faulty += 1
            raise ProposalRefused(outcome)
        raise_unless_accepted(outcome)


class PlanningAttempt(GoalAttempt):
    """Manages an attempt in which an agent plans the tasks for a goal."""

    result_file = proposals.PROPOSAL_JSON_FILE
    result_name = "plan"
    _tasks: Sequence[ProposedTask] = ()

    def build_prompt(
        self,
        shell: ShellAccess,
        follow_up: FollowUpRun | None,
        member: LocalCouncilMember | None,
        discussion: DiscussionPrompt,
    ) -> AgentPrompt:
        snapshot = self._connection.latest_snapshot
        labels = proposals.list_pool_label_sets(snapshot, self._connection.now_ms)
        return planning_prompt.build_planning_prompt(
            self.name, snapshot.board, labels, shell, follow_up, self._faults, member, discussion
        )

    def _read_result(self, data: bytes | None, snapshot: FullBoardSnapshot) -> str:
        labels = proposals.list_pool_label_sets(snapshot, self._connection.now_ms)
        self._tasks, faults = proposals.parse_agent_proposal(
            data, snapshot.board, labels, self._connection.board.project
        )
        if faults:
            raise proposals.InvalidAgentFile(*faults)
        return f"a plan of {format_count_with_noun(len(self._tasks), 'task')}"

    async def _send_result(self, note: str, idem_key: str | None) -> Outcome:
        """Submit the proposed tasks, identified as ``plan:N``, where N is the number of this attempt."""
        report = self._build_attempt_report()
        name = f"plan:{self.number}"
        return await self._connection.board.done(
            self.name, evidence=name, note=note, proposal=self._tasks, report=report, idem_key=idem_key
        )
