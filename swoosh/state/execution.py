"""The region ``execution`` has the current plan of a council, with its tasks and submissions."""

import msgspec
from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.reports import ReportReference
from swoosh.state.verdict import Verdict


class Task(StateValue, frozen=True):
    """Holds one task of a council's plan."""

    title: str
    """What is to be done, as the plan states it."""
    state: str = "OPEN"
    """``OPEN``, ``CLAIMED`` or ``DONE``. An approved task stays ``DONE``."""
    owner: str = ""
    """The principal of the member who has claimed or completed the task. Empty while it is open."""
    expires_beat: int = 0
    """The beat index at which the claim expires. 0 without a claim, or without such a limit."""
    expires_ms: int = 0
    """When the claim expires, in ms since 1970. 0 without a claim, or without such a limit."""
    evidence: str = ""
    """The address of the result, as its owner has reported it. Empty unless the task is ``DONE``."""
    verdicts: dict[str, Verdict] = {}
    """The verdicts of EXECUTION_APPROVAL_RECORDED, by the reviewer's principal. A new result removes them all, and
    EXECUTION_REVIEW_REJECTED all but an operator's approval."""
    rejections: tuple[str, ...] = ()
    """The latest 16 reasons with which reviewers have sent the task back, newest last."""
    releases: int = 0
    """How often a release or rejection has reopened the task. It distinguishes a later claim from a repeated
    request."""
    result: str | msgspec.UnsetType = msgspec.UNSET
    """The text of the latest result, if it had one. It stays after a rejection. Since statechart 6."""
    last_owner: str | msgspec.UnsetType = msgspec.UNSET
    """The principal whose claim was released, who may still propose EXECUTION_TASK_COMPLETED_LATE. Missing once the
    task is claimed again or done. Since statechart 6."""
    since_ms: int | msgspec.UnsetType = msgspec.UNSET
    """When the task entered its state or got its result, in ms since 1970. Since statechart 12."""
    claimed_ms: int | msgspec.UnsetType = msgspec.UNSET
    """When the task was last claimed, in ms since 1970. Since statechart 12."""
    rejected_results: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    """Hashes of the latest 16 rejected results that callers of WHOOSH's routes have sent. Since statechart 12."""
    result_report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    """The report with the whole of ``Result`` and all artifacts, if the result came with one."""
    reason_report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    """The report of the release or the rejection that has last reopened the task, if that came with one."""


class DeliveredWork(StateValue, frozen=True):
    """Describes the work of one task, as it was when its cycle submitted it."""

    task: str
    """The id of the task on the board."""
    commit: str
    """The full hash of the accepted commit. Empty for a result outside the repository."""
    merged: str = ""
    """The full hash of the merge commit. Empty if the work was in an open pull request, or has no commit."""
    pull_request: str = ""
    """The URL of the work's pull request. Empty if it has none."""


class BoardPlan(StateValue, frozen=True):
    """Lists the board's tasks that a council has locked into its plan for one cycle."""

    tasks: tuple[str, ...]
    """The ids of the planned tasks, which are keys of ``Tasks.Entries``."""
    locked_ms: int
    """The time of CYCLE_PLAN_LOCKED, in ms since 1970."""
    accepted: tuple[str, ...] = ()
    """The ids of the tasks that CYCLE_WORK_ACCEPTED has accepted, including those that earlier cycles have accepted and
    not submitted."""
    delivered: tuple[DeliveredWork, ...] = ()
    """The work that CYCLE_SUBMITTED has submitted in this cycle."""


class Plan(StateValue, frozen=True):
    """Holds a council's locked plan, and the hashes of the content, members and environment that it is based on."""

    plan_hash: str
    """``sha256-`` and 64 hex digits, which EXECUTION_PLAN_LOCKED has named or CYCLE_PLAN_LOCKED has computed.
    EXECUTION_SUBMITTED needs it as ``plan_hash``."""
    content_hash: str
    """``Ingestion.ContentHash`` when the plan was locked. The guard ``pins_hold`` refuses if that differs now."""
    member_set_hash: str
    """``Council.MemberSetHash`` when the plan was locked. The guard ``pins_hold`` refuses if that differs now."""
    environment_hash: str
    """``Environment.EnvironmentHash`` when the plan was locked. The guard ``pins_hold`` refuses if that differs now."""
    window_id: str = field(name="WindowID")
    """The window in which the plan was locked."""
    deadline_beat: int = 0
    """The beat index from which the review may begin although tasks are unfinished, or 0 for no such deadline."""
    deadline_ms: int = 0
    """When the review may begin although tasks are unfinished, in ms since 1970, or 0 for no such deadline. If the plan
    has ``Board``, it is the deadline of the current phase only."""
    claim_beats: int = 0
    """How many beats a claim to a task in ``Execution.Tasks`` lasts, or 0 for no such limit."""
    claim_ms: int = 0
    """How many milliseconds a claim to a task in ``Execution.Tasks`` lasts, or 0 for no such limit."""
    board: BoardPlan | msgspec.UnsetType = msgspec.UNSET
    """The plan's tasks on the board. Missing if the plan has tasks of its own."""


class SlurpSubmission(StateValue, frozen=True):
    """Records the artifacts that were submitted to SLURP in one window."""

    plan_hash: str
    """The ``PlanHash`` of the plan under which the artifacts were made."""
    window_id: str = field(name="WindowID")
    """The value of ``Execution.ActiveWindowID`` at the submission."""
    artifacts: tuple[str, ...]
    """The hashes of the artifacts, each ``sha256-`` and 64 hex digits. CYCLE_SUBMITTED gives one, for its list of
    work."""
    submitter: str
    """The principal that has submitted them. For a forwarded result it is the member, and not the leader."""
    report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    """The report with the text and the artifacts' addresses, if the submission came with one."""


class MemberSubmission(StateValue, frozen=True):
    """Holds a member's result until it is submitted in REVERB, from statechart 8 on."""

    submitter: str
    """The member's principal, or ``whoosh:<id>`` for an agent without a key."""
    artifacts: tuple[str, ...]
    """The hashes of the artifacts, each ``sha256-`` and 64 hex digits."""
    evidence: str
    """The address of the result, for reviewers."""
    result: str
    """The text of the result, or empty."""
    task: str
    """The id of the task in ``Execution.Tasks`` as which it is reviewed. It may change when the result joins a plan."""
    releases: int | msgspec.UnsetType = msgspec.UNSET
    """That task's ``Releases`` when the result joined the plan, and missing until then. If the task's count is higher
    now, the result was rejected."""
    report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    """The report with the whole text and the artifacts' addresses, if the result came with one."""


class Execution(StateRegion, frozen=True):
    """Holds the council's plan, tasks and verdicts (Brief §7)."""

    phase: str = "IDLE"
    plan: Plan | None = None
    """The plan from EXECUTION_PLAN_LOCKED or CYCLE_PLAN_LOCKED. Null in the phases IDLE and PLAN."""
    tasks: MerkleMap[Task] = field(default_factory=MerkleMap)
    """The tasks of the locked plan, by id. Empty for a council on the board, which uses ``Tasks.Entries``."""
    active_window_id: str = field(default="", name="ActiveWindowID")
    """The window of the last accepted transition that has a time class, or empty. Send it as ``window_id`` in
    transitions of the class reverb."""
    beat_index: int = 0
    """The newest beat that was known when ``ActiveWindowID`` was last set, or 0. It is not the current beat."""
    submissions: tuple[SlurpSubmission, ...] = ()
    """The latest 64 submissions for curation, of all cycles, newest last."""
    history: tuple[str, ...] = ()
    """The plan hashes of the latest 64 completed cycles, newest last. Dropped and interrupted ones are left out."""
    member_submissions: tuple[MemberSubmission, ...] | msgspec.UnsetType = msgspec.UNSET
    """The results from EXECUTION_SUBMISSION_RECEIVED that are not forwarded yet. Missing if there are none."""
