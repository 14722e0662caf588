"""What a finished run means for its task. The first rule that fits decides:

1. A login error, a limit or an outage makes the agent unavailable.
2. A question waits for a person, and so does a request that nobody has answered in time.
3. An agent that gives up is blocked while other tasks can still bring what it needs. After that it has failed.
4. A run that failed after the machine had slept was interrupted: its connections were cut.
5. A command that fails at once, in a follow-up or without a change, may be at fault itself; availability.py decides.
6. Any other error, and a timeout, is a failure.
7. A run that changed nothing has failed, unless it says that the earlier work is complete.
8. All else goes to the submission gate.
"""

from __future__ import annotations

from dataclasses import dataclass

from cluster.agents.policy import text
from cluster.agents.policy.attempts.agent_requests import as_question
from cluster.agents.policy.attempts.replies import (
    Approval,
    Complete,
    GivingUp,
    Question,
    Rejection,
    signal_in,
    sounds_like_a_verdict,
    verdict_in,
)
from cluster.agents.policy.runs import Run, Stop, Unavailability
from cluster.agents.policy.scheduling import scheduler
from swoosh.client.tasks import Ending, Seen
from swoosh.state import AttemptCause, AttemptOutcome

AT_ONCE_SECONDS = 10.0
"""A command that fails sooner than this has hardly begun."""


@dataclass(frozen=True, slots=True)
class Finished:
    """The work goes to the submission gate."""


@dataclass(frozen=True, slots=True)
class Circumstances:
    """What is known about an attempt beside its run.

    Attributes:
        board: as it is after the run.
        merges: how many tasks were finished when the attempt began.
        changed: the attempt changed files, wrote resumed ones again, or made commits.
        slept: the machine slept during the attempt.
        is_follow_up: the attempt has had an earlier run, which may have made the changes.
    """

    task: str
    board: Seen
    merges: int
    changed: bool
    slept: bool
    is_follow_up: bool = False


def of_work(run: Run, about: Circumstances) -> Finished | Ending | Unavailability:
    """What follows from a worker's run."""
    if run.unanswered:
        return question(as_question(run.unanswered))
    signal = signal_in(run.reply) if run.exit.stop is Stop.EXITED else None
    if run.unavailable and (run.structured or signal is None):
        return run.unavailable
    if isinstance(signal, Question):
        return question(signal.text)
    if isinstance(signal, GivingUp):
        return giving_up(signal, about.task, about.board, about.merges)
    if not run.succeeded:
        return _after_error(run, slept=about.slept, is_early=about.is_follow_up or not about.changed)
    if not about.changed and not isinstance(signal, Complete):
        return failure(f"nothing was changed; {_last_output(run)}")
    return Finished()


def of_review(run: Run, *, conversational: bool, slept: bool) -> Approval | Rejection | Ending | Unavailability:
    """What follows from a reviewer's run. A ``conversational`` program must give its verdict in words; any other, such
    as a test suite, gives it by its exit code."""
    if run.unanswered:
        return question(as_question(run.unanswered))
    signal, verdict = signal_in(run.reply), verdict_in(run.reply)
    if run.unavailable and (run.structured or (conversational and verdict is None)):
        return run.unavailable
    if run.exit.stop is not Stop.EXITED or run.error or (slept and not run.succeeded):
        return _after_error(run, slept=slept, is_early=True)
    if isinstance(verdict, Rejection):
        return Rejection(text.head(verdict.reason) or "the reviewer gave no reason")
    if isinstance(signal, Question):
        return question(signal.text)
    if isinstance(signal, GivingUp):
        return failure(signal.reason or "the reviewer gave up")
    if not conversational:
        return Approval() if run.succeeded else Rejection(_error(run))
    if not run.succeeded:
        return _after_error(run, slept=False, is_early=verdict is None)
    return verdict or failure(f"it gave no clear verdict, APPROVE or REJECT; {_last_output(run)}")


def is_conversational(run: Run) -> bool:
    """Whether this run shows that its program answers in words."""
    return run.conversational or sounds_like_a_verdict(run.reply)


def failed_at_once(run: Run) -> bool:
    """Whether the command ended with an error before it can have done much."""
    return run.exit.stop is Stop.EXITED and not run.succeeded and run.exit.seconds < AT_ONCE_SECONDS


def unexplained(run: Run) -> Unavailability:
    """For a command that fails in a way that says nothing about its task."""
    return run.unavailable or Unavailability(AttemptCause.UNKNOWN, _error(run))


def giving_up(signal: GivingUp, task: str, board: Seen, began_at: int) -> Ending:
    """The outcome of an attempt that gave up. It began when ``began_at`` tasks were finished."""
    reason = text.head(signal.reason) or "the agent gave up, and gave no reason"
    if needs := scheduler.new_dependencies(board, task, signal.needs):
        return Ending(AttemptOutcome.BLOCKED, reason, needs=needs)
    if scheduler.others_can_help(board, task, began_at):
        until = began_at + scheduler.merges_to_wait(board.tasks[task])
        return Ending(AttemptOutcome.BLOCKED, reason, until_merges=until)
    return failure(reason)


def question(asked: str) -> Ending:
    """The outcome of an attempt that needs an answer."""
    return Ending(AttemptOutcome.QUESTION, text.head(asked, 4 * text.CHARS) or "the agent asked, but wrote no question")


def failure(reason: str) -> Ending:
    """The outcome that costs the task a try."""
    return Ending(AttemptOutcome.FAILED, text.head(reason, 4 * text.CHARS) or "no reason was given")


def interruption(cause: AttemptCause, reason: str) -> Ending:
    """The outcome of an attempt that was cut short from outside."""
    return Ending(AttemptOutcome.INTERRUPTED, text.head(reason) or "no reason was given", cause)


def unavailability(why: Unavailability) -> Ending:
    """The outcome of an attempt whose agent could not work."""
    reason = text.head(why.message) or "the agent could not work"
    return Ending(AttemptOutcome.UNAVAILABLE, reason, why.cause, until_ms=max(why.until_ms or 0, 0))


def _after_error(run: Run, *, slept: bool, is_early: bool) -> Ending | Unavailability:
    if slept:
        return interruption(AttemptCause.SLEEP, "the machine slept during the attempt")
    return unexplained(run) if is_early and failed_at_once(run) else failure(_error(run))


def _error(run: Run) -> str:
    """Why a command failed, in its own words if it has any."""
    if run.exit.stop is not Stop.EXITED:
        return f"it {run.exit}; {_last_output(run)}"
    return text.head(run.error or "") or text.tail(run.reply) or f"it {run.exit} and {_said_nothing(run)}"


def _last_output(run: Run) -> str:
    last = text.tail(run.reply, 3)
    return f"the last output was: {last}" if last else f"it {_said_nothing(run)}"


def _said_nothing(run: Run) -> str:
    return "left no final message" if run.structured else "printed nothing"
