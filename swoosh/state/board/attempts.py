"""These values record how the attempts at a task have ended, and why the task waits."""

from __future__ import annotations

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
    """A person paused all agents."""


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
    """Identifies a merge conflict, so that a repeat of the same conflict can be recognised.

    ``cause`` is a value of ``ConflictCause``, whose members say which commit ``commit`` is.
    """

    cause: str
    commit: str


class Attempt(StateValue, frozen=True):
    """Records one finished run of one agent on one task.

    ``number`` is the number of the task's claim that the run belongs to, and a review has the number of the attempt
    that it reviewed. ``role``, ``outcome`` and ``cause`` hold values of ``AttemptRole``, ``AttemptOutcome`` and
    ``AttemptCause``. They are declared as text, so that an older SDK can still read a board with newer values. ``base``
    is the commit on which the attempt began, and ``merges`` is how many tasks were finished at that time.
    ``transcript`` is the hash of the agent's output, which stays out of the log. ``kind`` names the agent's program,
    such as ``claude``. ``conflict`` says why the attempt's submission could not be merged.
    """

    number: int
    role: str
    agent: str
    owner: str
    outcome: str
    started_ms: int
    ended_ms: int
    cause: str = ""
    reason: str = ""
    base: str = ""
    merges: int = 0
    usage: Usage = Usage()
    transcript: str = ""
    kind: str = ""
    conflict: ConflictSource | msgspec.UnsetType = msgspec.UNSET


class Wait(StateValue, frozen=True):
    """Says why an open or stuck task is waiting, if the reason is neither its dependencies nor a failure.

    ``outcome`` is blocked, question, unavailable, conflict, or a value of ``WaitCause``. A blocked task is tried again
    once ``until_merges`` tasks are finished. ``until_ms`` is when an unavailable agent expects to work again, or 0 if
    it did not say.
    """

    outcome: str
    reason: str
    until_merges: int = 0
    until_ms: int = 0
