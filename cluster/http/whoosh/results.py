"""Parses the body of `POST /api/v1/tasks/{id}/complete`, which says how an agent's work has ended and gives its result.

Nothing here refuses a request. A warning names each value that cannot be stored as it was sent.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any, NamedTuple

from cluster.providers import lenient
from cluster.shhh.report import select_quarantining_findings
from cluster.shhh.scanner import Scanner
from swoosh import limits
from swoosh.hashing import digest

_RESULT, _REASON = ("result", "summary", "output"), ("error", "reason", "message")
_SECRET_FOUND_WARNING = "only its hash is kept, because it seems to contain a secret; change that secret"
_ESCAPE_PATTERN = re.compile(r"\\+(?:u001b\[[0-9;?]*[A-Za-z]|u[0-9a-f]{4}|[bfnrt])?")
"""Matches an escaped character in JSON, or a terminal's control sequence."""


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


class ReportedTaskResult(NamedTuple):
    """Holds the result that an agent reports.

    ``text`` is the result or the reason why there is none, or only its hash if the text cannot be stored.
    """

    ending: ReportedTaskOutcome
    text: str
    evidence: str
    warnings: tuple[str, ...]


def parse_task_result(said: Mapping[str, Any], scanner: Scanner) -> ReportedTaskResult:
    """Parse the result in a request body, as far as it can be stored."""
    how, reference, warnings = parse_task_outcome(said), choose_evidence_reference(said), []
    if (status := _read_status_field(said)) and status not in _OUTCOME_BY_STATUS:
        warnings.append(f"status: not known, so it counts as {how.name.lower()}; send completed, failed or released")
    if how is ReportedTaskOutcome.COMPLETED and said.get("error"):
        warnings.append('error: not kept, because the task counts as completed; for a failure, send "status": "failed"')
    field, text = _find_first_text_field(
        said, _RESULT if how is ReportedTaskOutcome.COMPLETED else (*_REASON, *_RESULT)
    )
    if len(text) > limits.TEXT_CHARS_MAX:
        warnings.append(f"{field}: only its hash is kept, because it has more than {limits.TEXT_CHARS_MAX} characters")
        text = _hash_result_text(text)
    elif text and _has_secret(scanner, said[field], text):
        warnings.append(f"{field}: {_SECRET_FOUND_WARNING}")
        text = _hash_result_text(text)
    if select_quarantining_findings(scanner.scan(reference)):
        warnings.append(f"artifacts: {_SECRET_FOUND_WARNING}")
        reference = _hash_result_text(reference)
    return ReportedTaskResult(how, text, reference, tuple(warnings))


def parse_task_outcome(said: Mapping[str, Any]) -> ReportedTaskOutcome:
    """Return how the work has ended.

    Without a known ``status`` it counts as completed, but never if ``success`` is false.
    """
    stated = _OUTCOME_BY_STATUS.get(_read_status_field(said), ReportedTaskOutcome.COMPLETED)
    return (
        ReportedTaskOutcome.FAILED
        if stated is ReportedTaskOutcome.COMPLETED and lenient.is_false(said, "success")
        else stated
    )


def choose_evidence_reference(said: Mapping[str, Any]) -> str:
    """Return the reference to the result.

    It is the first artifact that is short enough, or else the hash of the result's text or of the first artifact.
    """
    artifact_objects = lenient.get_object_list(said, "artifacts")
    listed = [
        *lenient.get_text_list(said, "artifacts")[:1],
        *(lenient.get_text(each, "ucxl_address", "address", "url", "cid", "path") for each in artifact_objects),
        lenient.get_text(said, "ucxl_address", "evidence"),
    ]
    given = [each for each in listed if each]
    fitting = (each for each in given if len(each) <= limits.ADDRESS_CHARS_MAX)
    return next(fitting, None) or _hash_result_text(_find_first_text_field(said, _RESULT)[1] or next(iter(given), ""))


def _read_status_field(said: Mapping[str, Any]) -> str:
    return lenient.get_text(said, "status").lower()


def _find_first_text_field(said: Mapping[str, Any], fields: tuple[str, ...]) -> tuple[str, str]:
    """Return the name and the text of the first of these fields that is a text.

    If none is, use the first object or list, as JSON.
    """
    for field in fields:
        if text := lenient.get_text(said, field):
            return field, text
    for field in fields:
        if isinstance(value := said.get(field), dict | list) and value:
            return field, lenient.sanitize_text(json.dumps(value, ensure_ascii=False))
    return fields[0], ""


def _has_secret(scanner: Scanner, sent: object, kept: str) -> bool:
    """Return whether the value seems to contain a secret.

    A result is often a program's output. Removing or escaping its control characters and colours can join a token to
    the letter before it, where the scanner misses it. So the value is also scanned with spaces in their place.
    """
    spaced, escapes = _ESCAPE_PATTERN.subn(" ", json.dumps(sent))
    return bool(scanner.scan(kept) or (escapes and scanner.scan(spaced)))


def _hash_result_text(text: str) -> str:
    return digest("legacy-result", text)
