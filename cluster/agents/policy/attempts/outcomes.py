"""Decides the outcome of a finished run for its task. The first matching rule applies:

1. A login error, a limit or an outage makes the agent unavailable.
2. A question waits for a person, and so does a request that nobody has answered in time.
3. An agent that gives up is blocked while other tasks can still bring what it needs. After that it has failed.
4. A run that failed after the machine had slept was interrupted: its connections were cut.
5. A command that fails at once, in a follow-up or without a change, may be at fault itself; availability.py decides.
6. Any other error, and a timeout, is a failure.
7. A run that changed nothing has failed, unless it says that the earlier work is complete.
8. Everything else goes to the submission gate.
"""

from dataclasses import dataclass

from cluster.agents.policy.attempts.agent_requests import format_unanswered_request
from cluster.agents.policy.attempts.replies import (
    CompleteSignal,
    GivingUpSignal,
    QuestionSignal,
    ReviewerApproval,
    ReviewerRejection,
    extract_approval_reason,
    parse_agent_signal,
    parse_review_verdict,
)
from cluster.agents.policy.runs import AgentUnavailability, CommandEndCause, FinishedAgentRun
from cluster.agents.policy.scheduling import scheduler
from cluster.common import text
from swoosh.client.tasks import BoardSnapshot, Ending
from swoosh.state import AttemptCause, AttemptOutcome

IMMEDIATE_FAILURE_SECONDS = 10.0
"""A command that fails within this time is considered to have barely started."""


@dataclass(frozen=True, slots=True)
class ReadyForSubmissionGate:
    """Indicates that the work is finished and goes to the submission gate."""


@dataclass(frozen=True, slots=True)
class AttemptCircumstances:
    """Holds the facts about an attempt that the result of the agent's run does not contain.

    Attributes:
        board: It is the board after the run.
        merges: It counts the tasks that were finished when the attempt began.
        changed: The attempt changed files, rewrote the files of resumed work, or made commits.
        slept: The machine slept during the attempt.
        is_follow_up: The attempt has had an earlier run, which may have made the changes.
    """

    task: str
    board: BoardSnapshot
    merges: int
    changed: bool
    slept: bool
    is_follow_up: bool = False


def decide_worker_run_outcome(
    run: FinishedAgentRun, about: AttemptCircumstances
) -> ReadyForSubmissionGate | Ending | AgentUnavailability:
    """Decide the outcome of a worker's run."""
    if run.unanswered:
        return build_question_ending(format_unanswered_request(run.unanswered))
    signal = parse_agent_signal(run.reply) if run.exit.stop is CommandEndCause.EXITED else None
    if run.unavailable and (run.structured or signal is None):
        return run.unavailable
    if isinstance(signal, QuestionSignal):
        return build_question_ending(signal.text)
    if isinstance(signal, GivingUpSignal):
        return build_give_up_ending(signal, about.task, about.board, about.merges)
    if not run.succeeded:
        return _classify_run_error(run, slept=about.slept, is_early=about.is_follow_up or not about.changed)
    if not about.changed and not isinstance(signal, CompleteSignal):
        return build_failed_ending(f"nothing was changed; {_describe_last_output(run)}")
    return ReadyForSubmissionGate()


def decide_reviewer_run_outcome(
    run: FinishedAgentRun, *, slept: bool
) -> ReviewerApproval | ReviewerRejection | Ending | AgentUnavailability:
    """Decide the outcome of a reviewer's run.

    A reviewer approves only by saying so. A program that does not reply in words, such as a test suite, can also
    reject by its exit code.
    """
    if run.unanswered:
        return build_question_ending(format_unanswered_request(run.unanswered))
    signal = parse_agent_signal(run.reply)
    verdict = parse_review_verdict(run.reply)
    if run.unavailable and (run.structured or (run.conversational and verdict is None)):
        return run.unavailable
    if run.exit.stop is not CommandEndCause.EXITED or run.error or (slept and not run.succeeded):
        return _classify_run_error(run, slept=slept, is_early=True)
    if isinstance(verdict, ReviewerRejection):
        return ReviewerRejection(text.sanitize_text_beginning(verdict.reason) or "the reviewer gave no reason")
    if isinstance(signal, QuestionSignal):
        return build_question_ending(signal.text)
    if isinstance(signal, GivingUpSignal):
        return build_failed_ending(signal.reason or "the reviewer gave up")
    if not (run.succeeded or run.conversational or verdict):
        return ReviewerRejection(_describe_run_error(run))
    if not run.succeeded:
        return _classify_run_error(run, slept=False, is_early=verdict is None)
    if verdict:
        return ReviewerApproval(extract_approval_reason(run.reply))
    advice = "" if run.conversational else " (exit code 0 does not approve; to approve, print the line APPROVE)"
    return build_failed_ending(f"it gave no clear verdict, APPROVE or REJECT{advice}; {_describe_last_output(run)}")


def replies_in_natural_language(run: FinishedAgentRun) -> bool:
    """Return whether a reviewer's program is a coding agent, or has stated a verdict. A test suite does neither."""
    return run.conversational or parse_review_verdict(run.reply) is not None


def has_failed_immediately(run: FinishedAgentRun) -> bool:
    """Return whether the command exited with an error before it could have done much."""
    return (
        run.exit.stop is CommandEndCause.EXITED and not run.succeeded and run.exit.seconds < IMMEDIATE_FAILURE_SECONDS
    )


def derive_agent_unavailability(run: FinishedAgentRun) -> AgentUnavailability:
    """Return why the agent was unavailable in a failed ``run``.

    The cause is unknown unless the run has reported a cause.
    """
    return run.unavailable or AgentUnavailability(AttemptCause.UNKNOWN, _describe_run_error(run))


def build_give_up_ending(signal: GivingUpSignal, task: str, board: BoardSnapshot, began_at: int) -> Ending:
    """Build the outcome of an attempt whose agent gave up.

    The attempt counts as blocked if other tasks can still help, and otherwise as failed. ``began_at`` is the number of
    tasks that were finished when the attempt began.
    """
    reason = text.sanitize_text_beginning(signal.reason) or "the agent gave up, and gave no reason"
    if needs := scheduler.select_new_dependencies(board, task, signal.needs):
        return Ending(AttemptOutcome.BLOCKED, reason, needs=needs)
    if scheduler.can_other_tasks_unblock_task(board, task, began_at):
        until = began_at + scheduler.compute_backoff_merge_count(board.tasks[task])
        return Ending(AttemptOutcome.BLOCKED, reason, until_merges=until)
    return build_failed_ending(reason)


def build_question_ending(asked: str) -> Ending:
    """Build the outcome of an attempt whose agent has asked a question that a person must answer."""
    return Ending(
        AttemptOutcome.QUESTION,
        text.sanitize_text_beginning(asked, 4 * text.CHARS) or "the agent asked, but wrote no question",
    )


def build_failed_ending(reason: str) -> Ending:
    """Build the outcome of a failed attempt, which counts against the task's retry limit."""
    return Ending(AttemptOutcome.FAILED, text.sanitize_text_beginning(reason, 4 * text.CHARS) or "no reason was given")


def build_interrupted_ending(cause: AttemptCause, reason: str) -> Ending:
    """Build the outcome of an attempt that was interrupted from outside."""
    return Ending(AttemptOutcome.INTERRUPTED, text.sanitize_text_beginning(reason) or "no reason was given", cause)


def build_unavailable_ending(why: AgentUnavailability) -> Ending:
    """Build the outcome of an attempt whose agent could not work."""
    reason = text.sanitize_text_beginning(why.message) or "the agent could not work"
    return Ending(AttemptOutcome.UNAVAILABLE, reason, why.cause, until_ms=max(why.until_ms or 0, 0))


def _classify_run_error(run: FinishedAgentRun, *, slept: bool, is_early: bool) -> Ending | AgentUnavailability:
    if slept:
        return build_interrupted_ending(AttemptCause.SLEEP, "the machine slept during the attempt")
    return (
        derive_agent_unavailability(run)
        if is_early and has_failed_immediately(run)
        else build_failed_ending(_describe_run_error(run))
    )


def _describe_run_error(run: FinishedAgentRun) -> str:
    """Describe why a command failed, using its own error message or output if there is any."""
    if run.exit.stop is not CommandEndCause.EXITED:
        return f"it {run.exit}; {_describe_last_output(run)}"
    return (
        text.sanitize_text_beginning(run.error or "")
        or text.summarize_failed_output(run.reply)
        or f"it {run.exit} and {_describe_missing_output(run)}"
    )


def _describe_last_output(run: FinishedAgentRun) -> str:
    last = text.sanitize_last_lines(run.reply, 3)
    return f"the last output was: {last}" if last else f"it {_describe_missing_output(run)}"


def _describe_missing_output(run: FinishedAgentRun) -> str:
    return "left no final message" if run.structured else "printed nothing"
