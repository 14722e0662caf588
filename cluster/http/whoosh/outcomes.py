"""Reads from the body of `POST /api/v1/tasks/{id}/complete` how an agent's work has ended. It never guesses success."""

import json
import re
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any

from cluster.common import lenient
from swoosh.errors import Malformed


class ReportedTaskOutcome(Enum):
    """Lists the outcomes that an agent can report for its task."""

    COMPLETED = auto()
    FAILED = auto()
    RELEASED = auto()


_OUTCOME_BY_STATUS = {
    **dict.fromkeys(
        ("completed", "complete", "done", "finished", "success", "succeeded", "ok"), ReportedTaskOutcome.COMPLETED
    ),
    **dict.fromkeys(("failed", "failure", "error", "timeout"), ReportedTaskOutcome.FAILED),
    **dict.fromkeys(
        ("released", "returned", "abandoned", "cancelled", "canceled", "open"), ReportedTaskOutcome.RELEASED
    ),
}
_FURTHER_FAILURE_STATUSES = ("fail", "errored", "aborted", "crashed", "killed", "timed_out", "timedout", "unsuccessful")
_FURTHER_STATUS_FIELDS = ("state", "outcome")
_SUCCESS_FIELDS = ("success", "ok")
_ERROR_FIELDS = ("error", "errors")
_OUTCOME_FIELDS = frozenset({"status", "exit_code", *_FURTHER_STATUS_FIELDS, *_SUCCESS_FIELDS, *_ERROR_FIELDS})


def parse_task_outcome(said: Mapping[str, Any], meanings: Mapping[str, str]) -> ReportedTaskOutcome:
    """Return how the work has ended, as ``find_task_outcome`` does. Raise ``Malformed`` if the status is unknown."""
    if outcome := find_task_outcome(said, meanings):
        return outcome
    fields = lenient.lower_field_names(said, _OUTCOME_FIELDS)
    shown = json.dumps(_read_status(fields) or fields["status"], ensure_ascii=False)[:60]
    raise Malformed(
        f"status: expected completed, failed or released, got {shown}; nothing has changed, so report again when the "
        "work has ended, or add the word to whoosh.result_statuses"
    )


def find_task_outcome(said: Mapping[str, Any], meanings: Mapping[str, str]) -> ReportedTaskOutcome | None:
    """Return how the work has ended according to the request body ``said``, or None if its status is unknown.

    ``meanings`` maps further statuses to `completed`, `failed` or `released`. Without a status, the work is completed
    unless the body has a sign of failure. Work for which ``success`` is false is never completed.
    """
    fields = lenient.lower_field_names(said, _OUTCOME_FIELDS)
    has_status = fields.get("status") not in (None, "")
    status_fields = ("status",) if has_status else _FURTHER_STATUS_FIELDS
    status = lenient.get_first_text_field(fields, *status_fields).lower()
    stated = _OUTCOME_BY_STATUS.get(meanings.get(status, status))
    if stated is ReportedTaskOutcome.RELEASED:
        return stated
    if any(lenient.is_field_false(fields, name) or fields.get(name) == 0 for name in _SUCCESS_FIELDS):
        return ReportedTaskOutcome.FAILED
    if stated:
        return stated
    if re.sub("[ -]", "_", status) in _FURTHER_FAILURE_STATUSES:
        return ReportedTaskOutcome.FAILED
    if has_status:
        return None
    has_error = any(map(fields.get, _ERROR_FIELDS)) or fields.get("exit_code") not in (None, 0, "0", "")
    has_failed = has_error and fields.get("success") is not True
    return ReportedTaskOutcome.FAILED if has_failed else ReportedTaskOutcome.COMPLETED


def guess_task_outcome(said: Mapping[str, Any]) -> tuple[ReportedTaskOutcome, list[str]]:
    """Return the outcome that release 0.14.0 assumes, and its warning about an unknown status.

    This serves only until statechart 13 is active, so that the nodes of both releases decide alike.
    """
    status = _read_status(said)
    outcome = _OUTCOME_BY_STATUS.get(status, ReportedTaskOutcome.COMPLETED)
    if outcome is ReportedTaskOutcome.COMPLETED and lenient.is_field_false(said, "success"):
        outcome = ReportedTaskOutcome.FAILED
    if not status or status in _OUTCOME_BY_STATUS:
        return outcome, []
    return outcome, [f"status: not known, so it counts as {outcome.name.lower()}; send completed, failed or released"]


def _read_status(said: Mapping[str, Any]) -> str:
    return lenient.get_first_text_field(said, "status").lower()
