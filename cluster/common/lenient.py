"""Reads request bodies from WHOOSH's callers leniently: any JSON object is accepted, and unknown fields are ignored.

No text reaches the log as it was sent. Each text is first normalised as signed proposals require: NFC, without control
characters. A text is never truncated, and is refused if it is too long. A value of the wrong type counts as missing,
because forges use the same names for different things. A route that must not lose such a value calls a ``check_…``.
"""

import json
import re
from collections.abc import Mapping, Set
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any

from cluster.common.received_text import sanitize_text
from swoosh import limits
from swoosh import text as text_file
from swoosh.errors import Malformed
from swoosh.inputs import is_printable
from swoosh.outcome import Code

DEPTH_MAX = 32
_NUMBER_PATTERN = re.compile(r"[0-9]+(\.[0-9]+)?")
_TIMESTAMP_SECONDS_MIN = 100_000_000
"""A number below this limit is taken for a duration, because as seconds since 1970 it would be a time before 1974."""
_TIMESTAMP_SECONDS_MAX = 100_000_000_000
"""A timestamp above this limit is read as milliseconds since 1970 instead of seconds."""


def parse_json_object(body: bytes, *, allows_repeats: bool = True) -> dict[str, Any]:
    """Parse a request body as a JSON object. Floats and unknown fields are allowed.

    Raises:
        Malformed: the body is not a JSON object, or is nested deeper than 32 levels. Or it repeats a field, of
            which only the last value would be read, and ``allows_repeats`` is false.
    """
    try:
        document = json.loads(
            body, object_pairs_hook=None if allows_repeats else text_file.build_dict_rejecting_duplicates
        )
    except json.JSONDecodeError as error:
        raise Malformed(f"the body is not JSON: {text_file.describe_json_error(error)}") from None
    except (ValueError, RecursionError) as error:
        raise Malformed(f"the body cannot be read: {str(error)[:120]}") from None
    if not isinstance(document, dict):
        raise Malformed(f"a JSON object is needed, got {type(document).__name__}")
    may_be_deep = body.count(b"{") + body.count(b"[") >= DEPTH_MAX
    if may_be_deep and _measure_nesting_depth(document) > DEPTH_MAX:
        raise Malformed(f"the body is nested deeper than {DEPTH_MAX}", Code.TOO_LARGE)
    return document


def _measure_nesting_depth(document: object) -> int:
    depth = 0
    level = [document]
    while level:
        depth += 1
        if depth > DEPTH_MAX:
            break
        containers = [each for each in level if each and isinstance(each, (dict, list))]
        level = [one for each in containers for one in (each.values() if isinstance(each, dict) else each)]
    return depth


def get_first_text_field(document: Mapping[str, Any], *names: str, max_chars: int | None = None) -> str:
    """Return the sanitized text of the first field in ``names`` that holds a non-empty text, or else an empty string.

    Numbers count as text.

    Raise ``Malformed`` if the text has more than ``max_chars`` characters.
    """
    for name in names:
        value = document.get(name)
        if isinstance(value, int | float) and not isinstance(value, bool):
            value = str(value)
        if isinstance(value, str) and (cleaned := _require_max_length(name, sanitize_text(value), max_chars)):
            return cleaned
    return ""


def check_text_field(document: Mapping[str, Any], *names: str) -> None:
    """Raise ``Malformed`` if none of the fields ``names`` holds a text, but one holds something else."""
    for name in names:
        value = document.get(name)
        if value and isinstance(value, dict | list | bool) and not get_first_text_field(document, *names):
            raise Malformed(f"{name}: expected a text, got {_describe_json_type(value)}")


def check_text_list_field(document: Mapping[str, Any], *names: str) -> None:
    """Raise ``Malformed`` if ``get_text_list_field`` would leave out a value because of its type."""
    name = _find_list_field(document, names) or next(filter(document.get, names), "")
    value = document.get(name, [])
    for each in value if isinstance(value, list) else [value]:
        if each is not None and not isinstance(each, str):
            raise Malformed(f"{name}: expected a list of texts, got {_describe_json_type(each)}")


def _describe_json_type(value: object) -> str:
    return {dict: "an object", list: "a list", bool: "true or false"}.get(type(value), "a number")


def _find_list_field(document: Mapping[str, Any], names: tuple[str, ...]) -> str:
    return next((name for name in names if isinstance(value := document.get(name), list | str) and value), "")


def _require_max_length(name: str, value: str, max_chars: int | None) -> str:
    if max_chars is not None and len(value) > max_chars:
        raise Malformed(f"{name}: a text has {len(value)} characters; at most {max_chars} can be kept")
    return value


def get_text_list_field(
    document: Mapping[str, Any], *names: str, max_count: int | None = None, max_chars: int | None = None
) -> tuple[str, ...]:
    """Return the distinct cleaned texts in the first named field that holds a list or a string, and is not empty.

    A string is split at commas and line ends.

    Raises:
        Malformed: there are more than ``max_count`` texts, or one has more than ``max_chars`` characters.
    """
    name = _find_list_field(document, names)
    value = document.get(name, [])
    parts = value.replace("\n", ",").split(",") if isinstance(value, str) else value
    cleaned = (_require_max_length(name, sanitize_text(each), max_chars) for each in parts if isinstance(each, str))
    distinct = tuple(dict.fromkeys(each for each in cleaned if each))
    if max_count is not None and len(distinct) > max_count:
        raise Malformed(f"{name}: {len(distinct)} are listed; at most {max_count} can be kept")
    return distinct


def get_object_list_field(document: Mapping[str, Any], *names: str) -> list[dict[str, Any]]:
    """Return the JSON objects in the first named field that holds a list or a single object, and is not empty."""
    field_value = next((value for name in names if isinstance(value := document.get(name), list | dict) and value), [])
    return [
        each for each in ([field_value] if isinstance(field_value, dict) else field_value) if isinstance(each, dict)
    ]


def lower_field_names(document: Mapping[str, Any], known: Set[str]) -> Mapping[str, Any]:
    """Return the fields, with the ``known`` names in lower case. Go sends `Status` for a field without a tag."""
    if all(map(str.islower, document)):
        return document
    free = known - document.keys()
    return {name.lower() if name.lower() in free else name: value for name, value in document.items()}


def is_field_false(document: Mapping[str, Any], name: str) -> bool:
    """Return whether the field ``name`` of ``document`` is false, or is one of the texts "false", "no" and "0"."""
    value = document.get(name)
    return value is False or (isinstance(value, str) and value.strip().lower() in ("false", "no", "0"))


def get_object_field(document: Mapping[str, Any], name: str) -> dict[str, Any]:
    """Return the JSON object in the field ``name``, or an empty dict if the field holds something else or is
    missing.
    """
    value = document.get(name)
    return value if isinstance(value, dict) else {}


def parse_time_field_ms(document: Mapping[str, Any], name: str) -> int:
    """Return the time in a field, in milliseconds since 1970.

    Return 0 if the field is empty or has Go's zero time. A time without an offset is taken as UTC.

    Raises:
        Malformed: the value is not in the form of RFC 3339 or RFC 9110, or a number of seconds or milliseconds.
    """
    value = get_first_text_field(document, name)
    if not value:
        return 0
    try:
        moment = _parse_time(value)
        moment = moment if moment.tzinfo is not None else moment.replace(tzinfo=UTC)
        return min(max(0, int(moment.timestamp() * 1000)), limits.HLC_MS_MAX)
    except ValueError, OverflowError, OSError, TypeError:
        raise Malformed(f"{name}: expected a time such as 2026-01-31T12:00:00Z, got {value[:80]!r}") from None


def _parse_time(value: str) -> datetime:
    """Parse a time given in the form of RFC 3339 or RFC 9110, or as seconds or milliseconds since 1970.

    Raise ValueError for a duration or an unknown time zone.
    """
    if _NUMBER_PATTERN.fullmatch(value) and len(value) != len("20260131"):
        number = float(value)
        if number < _TIMESTAMP_SECONDS_MIN:
            raise ValueError("a duration")
        return datetime.fromtimestamp(number / 1000 if number > _TIMESTAMP_SECONDS_MAX else number, UTC)
    try:
        return datetime.fromisoformat(value)
    except ValueError:
        moment = parsedate_to_datetime(value)
    if moment.tzinfo is None and value[-1].isalpha():
        raise ValueError("an unknown time zone")
    return moment


def is_valid_name(value: str) -> bool:
    """Return whether a text is valid as the name of a role, a task or an agent."""
    return 0 < len(value) <= limits.NAME_CHARS_MAX and is_printable(value)
