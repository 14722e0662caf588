"""Parses a task's result as release 0.14.0 does, which keeps only the hash of what does not fit into the state.

This serves only until statechart 13 is active, because nodes of 0.14.0 cannot store reports.
"""

import json
import re
from collections.abc import Mapping
from typing import Any

from cluster.http.whoosh import results
from cluster.http.whoosh.outcomes import ReportedTaskOutcome
from cluster.http.whoosh.results import REASON_FIELDS, RESULT_FIELDS, ReportedContent, hash_result_text
from cluster.shhh.report import select_quarantining_findings
from cluster.shhh.scanner import Scanner
from swoosh import limits

_SECRET_FOUND_WARNING = "only its hash is kept, because it seems to contain a secret; change that secret"
_ESCAPE_PATTERN = re.compile(r"\\+(?:u001b\[[0-9;?]*[A-Za-z]|u[0-9a-f]{4}|[bfnrt])?")
"""Matches an escaped character in JSON, or a terminal's control sequence."""


def parse_task_result(said: Mapping[str, Any], how: ReportedTaskOutcome, scanner: Scanner) -> ReportedContent:
    """Parse the task result that an agent reports in the request body ``said``, for work that has ended as ``how``.

    Replace a value that cannot be stored with its hash, and add a warning.
    """
    reference = results.choose_result_reference(said)
    warnings = []
    if how is ReportedTaskOutcome.COMPLETED and said.get("error"):
        warnings.append('error: not kept, because the task counts as completed; for a failure, send "status": "failed"')
    if how is ReportedTaskOutcome.COMPLETED and (unknown := results.select_unknown_result_fields(said)):
        warnings.append(results.UNKNOWN_FIELDS_WARNING)
        said = {**said, "result": unknown}
    field, text = results.find_first_text_field(
        said, RESULT_FIELDS if how is ReportedTaskOutcome.COMPLETED else (*REASON_FIELDS, *RESULT_FIELDS)
    )
    if len(text) > limits.TEXT_CHARS_MAX:
        warnings.append(f"{field}: only its hash is kept, because it has more than {limits.TEXT_CHARS_MAX} characters")
        text = hash_result_text(text)
    elif text and _contains_secret(scanner, said[field], text):
        warnings.append(f"{field}: {_SECRET_FOUND_WARNING}")
        text = hash_result_text(text)
    if select_quarantining_findings(scanner.scan(reference)):
        warnings.append(f"artifacts: {_SECRET_FOUND_WARNING}")
        reference = hash_result_text(reference)
    return ReportedContent(text, reference, tuple(warnings))


def _contains_secret(scanner: Scanner, sent: object, kept: str) -> bool:
    """Return whether a reported value seems to contain a secret.

    ``sent`` is the value as it was received, and ``kept`` is the text that would be stored.

    A result is often a program's output. Removing or escaping its control characters and colours can join a token to
    the letter before it, and the scanner then misses the token. So the value is also scanned with spaces in place of
    those characters.
    """
    spaced, escapes = _ESCAPE_PATTERN.subn(" ", json.dumps(sent))
    return bool(scanner.scan(kept) or (escapes and scanner.scan(spaced)))
