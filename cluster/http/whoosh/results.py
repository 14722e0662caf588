"""Reads what an agent sends to `POST /api/v1/tasks/{id}/complete`: how its work has ended, and its result.

Nothing here refuses a request. What cannot be kept as it was sent is named in a warning.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any, NamedTuple

from cluster.providers import lenient
from cluster.shhh.scanner import Scanner
from swoosh import limits
from swoosh.hashing import digest

_TEXT = ("result", "summary", "output")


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
    how, warnings = ending(said), []
    if (status := _status(said)) and status not in _ENDINGS:
        warnings.append(f"status: not known, so it counts as {how.name.lower()}; send completed, failed or released")
    text = _text(said, *_TEXT) if how is Ending.COMPLETED else _text(said, "error", "reason", "message", *_TEXT)
    if len(text) > limits.TEXT_CHARS_MAX:
        warnings.append(f"result: only its hash is kept, because it has more than {limits.TEXT_CHARS_MAX} characters")
        text = _hash(text)
    elif scanner.scan(text):
        warnings.append("result: only its hash is kept, because it seems to contain a secret; change that secret")
        text = _hash(text)
    return Result(how, text, evidence(said), tuple(warnings))


def ending(said: Mapping[str, Any]) -> Ending:
    """How the work has ended. Without a known ``status`` it is completed, unless ``success`` is false."""
    return _ENDINGS.get(_status(said), Ending.FAILED if lenient.is_no(said, "success") else Ending.COMPLETED)


def evidence(said: Mapping[str, Any]) -> str:
    """The reference to the result: the first artifact that is short enough to be one, else the hash of the result's
    text, or of the first artifact."""
    made = lenient.objects(said, "artifacts")
    listed = [
        *lenient.texts(said, "artifacts")[:1],
        *(lenient.text(each, "ucxl_address", "address", "url", "cid", "path") for each in made),
        lenient.text(said, "ucxl_address", "evidence"),
    ]
    given = [each for each in listed if each]
    fitting = (each for each in given if len(each) <= limits.ADDRESS_CHARS_MAX)
    return next(fitting, None) or _hash(lenient.text(said, *_TEXT) or next(iter(given), ""))


def _status(said: Mapping[str, Any]) -> str:
    return lenient.text(said, "status").lower()


def _text(said: Mapping[str, Any], *names: str) -> str:
    """The first of these fields that is a text. If none is, the first object or list, as JSON."""
    structured = (value for name in names if isinstance(value := said.get(name), dict | list) and value)
    as_json = (lenient.clean(json.dumps(value, ensure_ascii=False)) for value in structured)
    return lenient.text(said, *names) or next(as_json, "")


def _hash(text: str) -> str:
    return digest("legacy-result", text)
