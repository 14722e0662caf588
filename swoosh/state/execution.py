"""The region ``execution`` has the current plan of a council, with its tasks and submissions."""

from __future__ import annotations

import msgspec
from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.verdict import Verdict


class Task(StateValue, frozen=True):
    """Holds one task of a council's plan.

    ``state`` is OPEN, CLAIMED or DONE. A claim expires at the beat ``expires_beat`` or at the time ``expires_ms``,
    where 0 means no such limit. Statechart 6 adds the text of the ``result``, and ``last_owner``, which names the owner
    of a released claim until the task is claimed again.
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
    """Describes the delivered work of one task: its accepted ``commit``, the merge commit ``merged``, and the address
    of its ``pull_request``.

    ``merged`` is empty while the work is in an open pull request. All three fields are empty for a result outside the
    repository.
    """

    task: str
    commit: str
    merged: str = ""
    pull_request: str = ""


class BoardPlan(StateValue, frozen=True):
    """Lists the board's ``tasks`` that a council has locked into its plan for one cycle.

    ``accepted`` lists the accepted tasks, including those that earlier cycles have accepted and not submitted.
    ``delivered`` lists the work that this cycle has submitted.
    """

    tasks: tuple[str, ...]
    locked_ms: int
    accepted: tuple[str, ...] = ()
    delivered: tuple[DeliveredWork, ...] = ()


class Plan(StateValue, frozen=True):
    """Holds a council's locked plan, and the hashes of the content, members and environment that the plan is based on.

    The deadlines are a beat index and a time stamp, where 0 means no deadline. If the plan names tasks of the
    ``board``, the deadline applies to the current phase only.
    """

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


class MemberSubmission(StateValue, frozen=True):
    """Holds a member's result until it is submitted in REVERB, from statechart 8 on.

    ``task`` names the task as which it is reviewed. ``releases`` is unset until a plan has that task. Then it is the
    task's count of releases, which a rejection increases.
    """

    submitter: str
    artifacts: tuple[str, ...]
    evidence: str
    result: str
    task: str
    releases: int | msgspec.UnsetType = msgspec.UNSET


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
    member_submissions: tuple[MemberSubmission, ...] | msgspec.UnsetType = msgspec.UNSET
