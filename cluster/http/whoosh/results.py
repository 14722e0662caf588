"""Reads what an agent sends to `POST /api/v1/tasks/{id}/complete`: how its work has ended, and its result.

Nothing here refuses a request. What cannot be kept as it was sent is named in a warning.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any, NamedTuple

from cluster.providers import lenient
from cluster.shhh.report import quarantining
from cluster.shhh.scanner import Scanner
from swoosh import limits
from swoosh.hashing import digest

_RESULT, _REASON = ("result", "summary", "output"), ("error", "reason", "message")
_HAS_SECRET = "only its hash is kept, because it seems to contain a secret; change that secret"
_ESCAPE = re.compile(r"\\+(?:u001b\[[0-9;?]*[A-Za-z]|u[0-9a-f]{4}|[bfnrt])?")
"""An escaped character in JSON, or a terminal's control sequence."""


class Ending(Enum):
    """What an agent says about its task."""

    COMPLETED = auto()
    FAILED = auto()
    RELEASED = auto()


_ENDINGS = {
    **dict.fromkeys(("completed", "complete", "done", "finished", "success", "succeeded", "ok"), Ending.COMPLETED),
    **dict.fromkeys(("failed", "failure", "error", "timeout"), Ending.FAILED),
    **dict.fromkeys(("released", "returned", "abandoned", "cancelled", "canceled", "open"), Ending.RELEASED),
}


class Result(NamedTuple):
    """``text`` is the result, or why there is none; only its hash if the text itself cannot be kept."""

    ending: Ending
    text: str
    evidence: str
    warnings: tuple[str, ...]


def read(said: Mapping[str, Any], scanner: Scanner) -> Result:
    """What a body says, as far as it can be kept."""
    how, reference, warnings = ending(said), evidence(said), []
    if (status := _status(said)) and status not in _ENDINGS:
        warnings.append(f"status: not known, so it counts as {how.name.lower()}; send completed, failed or released")
    if how is Ending.COMPLETED and said.get("error"):
        warnings.append('error: not kept, because the task counts as completed; for a failure, send "status": "failed"')
    field, text = _first_text(said, _RESULT if how is Ending.COMPLETED else (*_REASON, *_RESULT))
    if len(text) > limits.TEXT_CHARS_MAX:
        warnings.append(f"{field}: only its hash is kept, because it has more than {limits.TEXT_CHARS_MAX} characters")
        text = _hash(text)
    elif text and _has_secret(scanner, said[field], text):
        warnings.append(f"{field}: {_HAS_SECRET}")
        text = _hash(text)
    if quarantining(scanner.scan(reference)):
        warnings.append(f"artifacts: {_HAS_SECRET}")
        reference = _hash(reference)
    return Result(how, text, reference, tuple(warnings))


def ending(said: Mapping[str, Any]) -> Ending:
    """How the work has ended. Without a known ``status`` it is completed, but never if ``success`` is false."""
    stated = _ENDINGS.get(_status(said), Ending.COMPLETED)
    return Ending.FAILED if stated is Ending.COMPLETED and lenient.is_false(said, "success") else stated


def evidence(said: Mapping[str, Any]) -> str:
    """The reference to the result: the first artifact that is short enough to be one, else the hash of the result's
    text, or of the first artifact."""
    made = lenient.get_object_list(said, "artifacts")
    listed = [
        *lenient.get_text_list(said, "artifacts")[:1],
        *(lenient.get_text(each, "ucxl_address", "address", "url", "cid", "path") for each in made),
        lenient.get_text(said, "ucxl_address", "evidence"),
    ]
    given = [each for each in listed if each]
    fitting = (each for each in given if len(each) <= limits.ADDRESS_CHARS_MAX)
    return next(fitting, None) or _hash(_first_text(said, _RESULT)[1] or next(iter(given), ""))


def _status(said: Mapping[str, Any]) -> str:
    return lenient.get_text(said, "status").lower()


def _first_text(said: Mapping[str, Any], fields: tuple[str, ...]) -> tuple[str, str]:
    """The first of these fields that is a text, and that text. If none is, the first object or list, as JSON."""
    for field in fields:
        if text := lenient.get_text(said, field):
            return field, text
    for field in fields:
        if isinstance(value := said.get(field), dict | list) and value:
            return field, lenient.clean(json.dumps(value, ensure_ascii=False))
    return fields[0], ""


def _has_secret(scanner: Scanner, sent: object, kept: str) -> bool:
    """A result is often a program's output. Removing or escaping its control characters and colours can join a token to
    the letter before it, where the scanner misses it. So the value is also scanned with spaces in their place."""
    spaced, escapes = _ESCAPE.subn(" ", json.dumps(sent))
    return bool(scanner.scan(kept) or (escapes and scanner.scan(spaced)))


def _hash(text: str) -> str:
    return digest("legacy-result", text)
