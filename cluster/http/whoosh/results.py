"""Parses the result in the body of `POST /api/v1/tasks/{id}/complete`.

Nothing here refuses a request. A warning names each value that cannot be stored as it was sent.
"""

import json
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from cluster.common import lenient
from cluster.common.received_text import sanitize_text
from cluster.http.whoosh.outcomes import ReportedTaskOutcome
from cluster.shhh.report import select_quarantining_findings
from cluster.shhh.scanner import Scanner
from swoosh import limits
from swoosh.hashing import digest

_RESULT = ("result", "summary", "output")
_REASON = ("error", "reason", "message")
_ARTIFACT_FIELDS = ("artifacts", "ucxl_address", "evidence")
_ENVELOPE_FIELDS = frozenset(
    {"agent_id", "agent", "id", "agent_name", "task_id", "status", "success", "error"}
    | {"version", "schema_version", "request_id"}
)
_SECRET_FOUND_WARNING = "only its hash is kept, because it seems to contain a secret; change that secret"
_ESCAPE_PATTERN = re.compile(r"\\+(?:u001b\[[0-9;?]*[A-Za-z]|u[0-9a-f]{4}|[bfnrt])?")
"""Matches an escaped character in JSON, or a terminal's control sequence."""


class ReportedTaskResult(NamedTuple):
    """Holds the result that an agent reports for a task.

    ``text`` is the result's text, or the reason why the agent has no result. If that text cannot be stored, ``text``
    holds only its hash.
    """

    ending: ReportedTaskOutcome
    text: str
    evidence: str
    warnings: tuple[str, ...]


def parse_task_result(said: Mapping[str, Any], how: ReportedTaskOutcome, scanner: Scanner) -> ReportedTaskResult:
    """Parse the task result that an agent reports in the request body ``said``, for work that has ended as ``how``.

    Replace a value that cannot be stored with its hash, and add a warning.
    """
    reference = choose_result_reference(said)
    warnings = []
    if how is ReportedTaskOutcome.COMPLETED and said.get("error"):
        warnings.append('error: not kept, because the task counts as completed; for a failure, send "status": "failed"')
    if how is ReportedTaskOutcome.COMPLETED and (unknown := _select_unknown_result_fields(said)):
        warnings.append("result: missing, so the unknown fields count as the result; send result or artifacts")
        said = {**said, "result": unknown}
    field, text = _find_first_text_field(
        said, _RESULT if how is ReportedTaskOutcome.COMPLETED else (*_REASON, *_RESULT)
    )
    if len(text) > limits.TEXT_CHARS_MAX:
        warnings.append(f"{field}: only its hash is kept, because it has more than {limits.TEXT_CHARS_MAX} characters")
        text = _hash_result_text(text)
    elif text and _contains_secret(scanner, said[field], text):
        warnings.append(f"{field}: {_SECRET_FOUND_WARNING}")
        text = _hash_result_text(text)
    if select_quarantining_findings(scanner.scan(reference)):
        warnings.append(f"artifacts: {_SECRET_FOUND_WARNING}")
        reference = _hash_result_text(reference)
    return ReportedTaskResult(how, text, reference, tuple(warnings))


def choose_result_reference(said: Mapping[str, Any]) -> str:
    """Return a short reference to the result that the request body ``said`` reports.

    The reference is the first artifact address that is short enough to be stored. If there is no such address, the
    reference is the hash of the result's text or of the first artifact.
    """
    if unknown := _select_unknown_result_fields(said):
        said = {"result": unknown}
    artifact_objects = lenient.get_object_list_field(said, "artifacts")
    listed = [
        *lenient.get_text_list_field(said, "artifacts")[:1],
        *(
            lenient.get_first_text_field(each, "ucxl_address", "address", "url", "cid", "path")
            for each in artifact_objects
        ),
        lenient.get_first_text_field(said, "ucxl_address", "evidence"),
    ]
    given = [each for each in listed if each]
    fitting = (each for each in given if len(each) <= limits.ADDRESS_CHARS_MAX)
    return next(fitting, None) or _hash_result_text(_find_first_text_field(said, _RESULT)[1] or next(iter(given), ""))


def _select_unknown_result_fields(said: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields that may hold the result of completed work, if no known field has it.

    WHOOSH has not published this request's body, and its agents do not read warnings, so their work would be lost.
    """
    if any(map(said.get, _RESULT + _ARTIFACT_FIELDS)):
        return {}
    return {
        name: value
        for name, value in sorted(said.items())
        if name not in _ENVELOPE_FIELDS and value and isinstance(value, str | dict | list)
    }


def _find_first_text_field(said: Mapping[str, Any], fields: tuple[str, ...]) -> tuple[str, str]:
    """Return the name and the value of the first of ``fields`` that holds a text in the request body ``said``.

    If no field holds a text, use the first field that holds an object or a list, encoded as JSON.
    """
    for field in fields:
        if text := lenient.get_first_text_field(said, field):
            return field, text
    for field in fields:
        if isinstance(value := said.get(field), dict | list) and value:
            return field, sanitize_text(json.dumps(value, ensure_ascii=False))
    return fields[0], ""


def _contains_secret(scanner: Scanner, sent: object, kept: str) -> bool:
    """Return whether a reported value seems to contain a secret.

    ``sent`` is the value as it was received, and ``kept`` is the text that would be stored.

    A result is often a program's output. Removing or escaping its control characters and colours can join a token to
    the letter before it, and the scanner then misses the token. So the value is also scanned with spaces in place of
    those characters.
    """
    spaced, escapes = _ESCAPE_PATTERN.subn(" ", json.dumps(sent))
    return bool(scanner.scan(kept) or (escapes and scanner.scan(spaced)))


def _hash_result_text(text: str) -> str:
    return digest("legacy-result", text)
