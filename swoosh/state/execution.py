"""The region ``execution`` has the current plan of a council, with its tasks and submissions."""

from __future__ import annotations

import msgspec
from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.verdict import Verdict


class Task(StateValue, frozen=True):
    """Holds one task of a council's plan.

    ``state`` is OPEN, CLAIMED or DONE. A claim expires at a beat, at a time in milliseconds, or never (0).

    Statechart 6 adds the text of its ``result``, and ``last_owner``, who is the owner of the released claim until the
    next claim.
    """

    title: str
    state: str = "OPEN"
    owner: str = ""
    expires_beat: int = 0
    expires_ms: int = 0
    evidence: str = ""
    verdicts: dict[str, Verdict] = {}
    rejections: tuple[str, ...] = ()
    releases: int = 0
    result: str | msgspec.UnsetType = msgspec.UNSET
    last_owner: str | msgspec.UnsetType = msgspec.UNSET


class DeliveredWork(StateValue, frozen=True):
    """Names a task's accepted ``commit``, the commit that has ``merged`` it, and the address of its ``pull_request``.

    Work in an open pull request has no merge, and a result outside the repository has none of the three.
    """

    task: str
    commit: str
    merged: str = ""
    pull_request: str = ""


class BoardPlan(StateValue, frozen=True):
    """Lists the tasks of the board that a plan has locked.

    The ``accepted`` ones include those that earlier cycles have accepted and not submitted. ``delivered`` is what the
    cycle has submitted.
    """

    tasks: tuple[str, ...]
    locked_ms: int
    accepted: tuple[str, ...] = ()
    delivered: tuple[DeliveredWork, ...] = ()


class Plan(StateValue, frozen=True):
    """The plan lock: the plan, and the hashes it is based on. Deadlines are a beat index or a time stamp; 0 means
    none. If the plan names tasks of the ``board``, the deadline is that of the current phase."""

    plan_hash: str
    content_hash: str
    member_set_hash: str
    environment_hash: str
    window_id: str = field(name="WindowID")
    deadline_beat: int = 0
    deadline_ms: int = 0
    claim_beats: int = 0
    claim_ms: int = 0
    board: BoardPlan | msgspec.UnsetType = msgspec.UNSET


class SlurpSubmission(StateValue, frozen=True):
    """Records the artifacts that were submitted to SLURP in one window."""

    plan_hash: str
    window_id: str = field(name="WindowID")
    artifacts: tuple[str, ...]
    submitter: str


class Execution(StateRegion, frozen=True):
    """Holds the council's plan, tasks and verdicts (Brief §7).

    ``active_window_id`` is the time window of the last accepted transition of this region.
    """

    phase: str = "IDLE"
    plan: Plan | None = None
    tasks: MerkleMap[Task] = field(default_factory=MerkleMap)
    active_window_id: str = field(default="", name="ActiveWindowID")
    beat_index: int = 0
    submissions: tuple[SlurpSubmission, ...] = ()
    history: tuple[str, ...] = ()
