"""These values record how the attempts at a task have ended, and why the task waits."""

from __future__ import annotations

from enum import StrEnum

import msgspec

from swoosh.state.base import Item
from swoosh.state.board.usage import Usage


class AttemptRole(StrEnum):
    """What an agent was run for."""

    WORK = "work"
    REVIEW = "review"


class AttemptOutcome(StrEnum):
    """How an attempt ended. Only ``failed`` costs the task a try."""

    SUBMITTED = "submitted"
    """It handed in a submission or, as a reviewer, a verdict."""
    FAILED = "failed"
    BLOCKED = "blocked"
    """It gave up while other tasks could still bring what it needs."""
    QUESTION = "question"
    UNAVAILABLE = "unavailable"
    """The agent could not work, whatever the task."""
    INTERRUPTED = "interrupted"
    CONFLICT = "conflict"
    """Its submission no longer merges into the target."""


class AttemptCause(StrEnum):
    """Why an agent was unavailable, or why its attempt was interrupted."""

    LOGIN = "login"
    LIMIT = "limit"
    """A rate limit or a usage limit."""
    OUTAGE = "outage"
    """The agent's service is overloaded or cannot be reached."""
    MACHINE = "machine"
    """The workspace could not be prepared: a full disk, for example, or a setup command that fails."""
    UNKNOWN = "unknown"
    """The command failed at once, with no known message."""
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
    """Why a stuck task waits for a person, besides its tries and the outcomes of attempts."""

    BUDGET = "budget"
    STOPPED = "stopped"
    DECLINED = "declined"
    """A person has closed its pull request without merging it."""
    NO_PROGRESS = "no_progress"
    """Too many of its attempts have ended in a way that costs no try."""


class ConflictCause(StrEnum):
    """Why a submission no longer fits, and which commit a ``ConflictSource`` names for that."""

    FILES = "files"
    """Git cannot merge it. The commit is the target's oldest change to those files that the submission lacks."""
    DISCARDED_WORK = "discarded_work"
    """It builds on a tip of the target that a person has discarded."""
    DROPPED_BASE = "dropped_base"
    """It builds on a commit that the target, or the forge's base branch, lacks."""
    PUSHED_COMMITS = "pushed_commits"
    """It lacks a commit that a person has pushed to its pull request."""


class ConflictSource(Item, frozen=True):
    """Tells one conflict from another. ``cause`` is a value of ``ConflictCause``, which explains ``commit``."""

    cause: str
    commit: str


class Attempt(Item, frozen=True):
    """One finished run of one agent on one task.

    ``number`` is the claim it belongs to; a review has the number of the attempt it judged. ``role``, ``outcome`` and
    ``cause`` hold values of ``AttemptRole``, ``AttemptOutcome`` and ``AttemptCause``. They are declared as text, so
    that an older SDK still reads a board with values that came later. ``base`` is the commit on which it began, and
    ``merges`` how many tasks were finished then. ``transcript`` is the hash of its output, which stays out of the log.
    ``kind`` names the agent's program, such as ``claude``. ``conflict`` says why its submission did not fit.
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


class Wait(Item, frozen=True):
    """Why an open or stuck task waits, other than for its dependencies or because it failed.

    ``outcome`` is blocked, question, unavailable, conflict, or a value of ``WaitCause``. A blocked task is tried again
    once ``until_merges`` tasks are finished. ``until_ms`` is when an unavailable agent expects to work again; 0 if it
    did not say.
    """

    outcome: str
    reason: str
    until_merges: int = 0
    until_ms: int = 0
