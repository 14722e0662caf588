"""These values record how the attempts at a task have ended, and why the task waits."""

from enum import StrEnum

import msgspec

from swoosh.state.base import StateValue
from swoosh.state.board.usage import Usage


class AttemptRole(StrEnum):
    """Says whether an agent was run to work on a task or to review it."""

    WORK = "work"
    REVIEW = "review"


class AttemptOutcome(StrEnum):
    """Says how an attempt ended. Only ``failed`` counts against the task's retry limit."""

    SUBMITTED = "submitted"
    """The agent submitted work or, as a reviewer, gave a verdict."""
    FAILED = "failed"
    BLOCKED = "blocked"
    """The agent gave up because it needs something that other tasks may still provide."""
    QUESTION = "question"
    UNAVAILABLE = "unavailable"
    """The agent could not work, for a reason unrelated to the task."""
    INTERRUPTED = "interrupted"
    CONFLICT = "conflict"
    """The attempt's submission no longer merges cleanly into the target branch."""


class AttemptCause(StrEnum):
    """Says why an agent was unavailable, or why its attempt was interrupted."""

    LOGIN = "login"
    LIMIT = "limit"
    """The agent hit a rate limit or a usage limit."""
    OUTAGE = "outage"
    """The agent's service is overloaded or cannot be reached."""
    MACHINE = "machine"
    """The workspace could not be prepared: a full disk, for example, or a setup command that fails."""
    UNKNOWN = "unknown"
    """The agent's command failed at once, without an error message that SWOOSH recognises."""
    STOPPED = "stopped"
    """Somebody stopped the agent, or took the task from it."""
    SLEEP = "sleep"
    LEASE = "lease"
    """The agent crashed or sent no heartbeat in time."""
    BUDGET = "budget"
    """The budget of the task or of the day ran out."""
    PAUSE = "pause"
    """A person paused all agents, or the project is on hold."""


class WaitCause(StrEnum):
    """Says why a stuck task waits for a person, if the reason is neither its retry limit nor the outcome of an
    attempt.
    """

    BUDGET = "budget"
    STOPPED = "stopped"
    DECLINED = "declined"
    """A person has closed the task's pull request without merging it."""
    NO_PROGRESS = "no_progress"
    """Too many of the task's attempts have ended in ways that do not count as failures."""
    REVIEWS = "reviews"
    """Agents have already acted on ten reviews of the task's pull request."""


class ConflictCause(StrEnum):
    """Says why a submission can no longer be merged, and so which commit a ``ConflictSource`` names."""

    FILES = "files"
    """Git cannot merge the submission.

    The named commit is the target branch's oldest change to the conflicting files that the submission lacks.
    """
    DISCARDED_WORK = "discarded_work"
    """The submission builds on a former tip of the target branch, which a person has discarded by resetting that
    branch.
    """
    DROPPED_BASE = "dropped_base"
    """The submission builds on a commit that the target branch, or the forge's base branch, does not contain."""
    PUSHED_COMMITS = "pushed_commits"
    """The submission lacks a commit that a person has pushed to the task's pull request."""


class ConflictSource(StateValue, frozen=True):
    """Identifies a merge conflict, so that a repeat of the same conflict can be recognised."""

    cause: str
    """``files`` (git cannot merge), ``discarded_work`` (built on a tip that a reset has discarded), ``dropped_base``
    (built on a commit that the branch lacks) or ``pushed_commits`` (a person has pushed to the pull request)."""
    commit: str
    """The full hash of the discarded, dropped or pushed commit. For ``files``, it is the target branch's oldest change
    to the conflicting files that the submission lacks."""


class Attempt(StateValue, frozen=True):
    """Records one finished run of one agent on one task.

    Its enumerations are declared as text, so that an older SDK can still read a board with newer values.
    """

    number: int
    """The number of the task's claim, from 1. A review has the number of the attempt that it reviewed."""
    role: str
    """``work`` or ``review``."""
    agent: str
    """The name that the agent gave itself."""
    owner: str
    """The agent's principal."""
    outcome: str
    """``submitted``, ``failed``, ``blocked``, ``question``, ``unavailable``, ``interrupted`` or ``conflict``.
    ``submitted`` later becomes ``failed`` or ``conflict`` if the work is rejected or cannot be merged. It
    stays after an operator's rejection, and after a person's review at the forge."""
    started_ms: int
    """When the attempt began, in ms since 1970."""
    ended_ms: int
    """When its end was recorded, in ms since 1970."""
    cause: str = ""
    """Why the agent was unavailable or interrupted: ``login``, ``limit``, ``outage``, ``machine``, ``unknown``,
    ``stopped``, ``sleep``, ``lease``, ``budget`` or ``pause``. Empty if there is no such cause."""
    reason: str = ""
    """The first 300 characters of the reason for the outcome, or empty."""
    base: str = ""
    """The full hash of the commit on which the attempt began. Empty if the agent did not report it."""
    merges: int = 0
    """How many of the board's tasks were finished when the attempt began, as the agent reported it."""
    usage: Usage = Usage()
    """The tokens and cost of this attempt alone."""
    transcript: str = ""
    """The hash of the agent's output (``sha256-`` and 64 hex digits), or empty. The output stays out of the log."""
    kind: str = ""
    """The agent's program, such as ``claude``, or empty."""
    conflict: ConflictSource | msgspec.UnsetType = msgspec.UNSET
    """Why the attempt's submission could not be merged. Missing unless TASK_REOPENED has named a ``cause``."""


class Wait(StateValue, frozen=True):
    """Says why an open or stuck task is waiting, if the reason is neither its dependencies nor a failure."""

    outcome: str
    """``blocked``, ``unavailable`` or ``conflict`` for an open task. A stuck one has ``question``, ``budget``,
    ``stopped``, ``declined`` (its pull request has ended without its change being merged), ``no_progress`` or
    ``reviews`` (its pull request has had more than ten rounds of reviews)."""
    reason: str
    """The reason as text. For ``question``, it is the question that TASK_ANSWERED answers."""
    until_merges: int = 0
    """A blocked task is tried again once the board has this many finished tasks in all. No guard enforces that."""
    until_ms: int = 0
    """When an unavailable agent expects to work again, in ms since 1970, or 0 if it did not say."""
