"""Decides whether a request on WHOOSH's routes is late: whether it would repeat or undo a step that was taken after
the request was sent.

Nothing here reads a clock. All times are in the log's time, in milliseconds.
"""

from enum import Enum, auto
from typing import NamedTuple

from swoosh import limits
from swoosh.state import BoardTask, Council, Task


class SendTime(NamedTuple):
    """Says what is known about when a request was sent.

    Attributes:
        latest_ms: The request had certainly reached this node's machine by then.
        possible_ms: It may have been there since then, during a freeze.
        stated_ms: Its headers say that it was sent by then.
        earliest_ms: It did not reach the machine before then. Later requests are compared with this time.
    """

    latest_ms: int
    possible_ms: int
    stated_ms: int
    earliest_ms: int


def build_never_late_time(earliest_ms: int) -> SendTime:
    """Return the send time of a request that must be applied whatever has happened meanwhile."""
    return SendTime(limits.HLC_MS_MAX, limits.HLC_MS_MAX, limits.HLC_MS_MAX, earliest_ms)


class ClaimOfTask(NamedTuple):
    task: Task | BoardTask


class ResultOrFailure(NamedTuple):
    task: Task | BoardTask


class Review(NamedTuple):
    task: Task | BoardTask


class ClaimOfRole(NamedTuple):
    council: Council
    role: str


class RequestForCouncil(NamedTuple):
    council: Council
    created_ms: int


class AgentReport(NamedTuple):
    """Stands for a registration or a status, which would replace the one that was sent at ``stored_ms``."""

    stored_ms: int


class IssueReopening(NamedTuple):
    task: BoardTask


OrderedRequest = ClaimOfTask | ResultOrFailure | Review | ClaimOfRole | RequestForCouncil | AgentReport | IssueReopening
"""Names a kind of request, with the state to which it would be applied."""


class Lateness(Enum):
    """Says whether a request is late."""

    ON_TIME = auto()
    LATE = auto()
    PERHAPS_LATE = auto()


class LatenessVerdict(NamedTuple):
    """Says whether a request is late, and which step has overtaken it."""

    lateness: Lateness
    reason: str


class _Step(NamedTuple):
    at_ms: int
    description: str
    has_changed_hands: bool = False


def judge_lateness(request: OrderedRequest, sent: SendTime) -> LatenessVerdict:
    """Decide whether a request is late. The clock behind a header may be wrong, so a header only refuses a claim."""
    step = _find_newest_conflicting_step(request)
    if step.at_ms > sent.latest_ms or (step.has_changed_hands and step.at_ms > sent.stated_ms):
        return LatenessVerdict(Lateness.LATE, f"since this request was sent, {step.description}")
    if step.at_ms > sent.possible_ms:
        return LatenessVerdict(Lateness.PERHAPS_LATE, f"this request may have waited here while {step.description}")
    return LatenessVerdict(Lateness.ON_TIME, "no step has overtaken this request")


def _find_newest_conflicting_step(request: OrderedRequest) -> _Step:
    """Return the newest step that the request would repeat or undo. Its time is 0 if there is none."""
    match request:
        case ClaimOfTask(task):  # a guard refuses it unless the task is open
            was_reopened = bool(task.claims or task.reasons) if isinstance(task, BoardTask) else task.releases > 0
            is_new_on_board = isinstance(task, BoardTask) and not was_reopened
            opened_ms = 0 if task.state != "OPEN" or is_new_on_board else task.since_ms or 0
            return _Step(opened_ms, "the task has become open again", has_changed_hands=was_reopened)
        case ResultOrFailure(task):
            return _Step(_get_claim_time_ms(task), "a newer attempt at the task has begun")
        case Review(task) if task.state == "DONE":
            return _Step(task.since_ms or 0, "the task has got a newer result")
        case Review(task):
            return _Step(_get_claim_time_ms(task), "a newer attempt at the task has begun")
        case ClaimOfRole(council, role):
            vacated_ms = (council.vacated_ms or {}).get(role, 0)
            return _Step(vacated_ms, f"the role {role} has lost its holder", has_changed_hands=True)
        case RequestForCouncil(council, created_ms):
            applied_ms = council.request.applied_ms if council.request else created_ms
            return _Step(applied_ms, "another request for this council was applied")
        case AgentReport(stored_ms):
            return _Step(stored_ms, "a newer registration or status of the agent was stored")
        case IssueReopening(task):
            return _Step(0 if task.state == "DROPPED" else task.since_ms, "the issue's task was completed")


def _get_claim_time_ms(task: Task | BoardTask) -> int:
    if isinstance(task, Task):
        return task.claimed_ms or 0
    if task.state == "CLAIMED":
        return task.since_ms
    ended = task.ended_claim
    return ended.started_ms if ended else 0
