"""Lenient reading of bodies from WHOOSH's callers: any JSON object is accepted, and unknown fields are ignored.

No text reaches the log as it was sent. It is brought into the form that signed proposals must have: NFC, no control
characters. It is never cut: what does not fit is refused. Other values are dropped or kept only as a hash. A value of
the wrong type counts as missing, because different releases of callers send different fields.
"""

from __future__ import annotations

import json
import re
import unicodedata
from collections.abc import Mapping
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any

from cluster.network.received_text import JOINERS
from cluster.network.received_text import clean as clean  # noqa: PLC0414 - callers know it by this name
from swoosh import limits, proposal
from swoosh import text as text_file
from swoosh.errors import Malformed
from swoosh.hashing import digest, digest_hex, normalise
from swoosh.inputs import is_printable
from swoosh.outcome import Code

DEPTH_MAX = 32
TAG_DIGITS = 8
_NUMBER = re.compile(r"[0-9]+(\.[0-9]+)?")
_SECONDS_MIN = 100_000_000
"""Smaller numbers, up to the year 1973, are no times."""
_SECONDS_MAX = 100_000_000_000
"""Larger numbers are milliseconds."""


def parse(body: bytes) -> dict[str, Any]:
    """Parse the object in a body. Floats, repeated fields and unknown fields are allowed.

    Raises:
        Malformed: not a JSON object, or nested deeper than 32.
    """
    try:
        document = json.loads(body)
    except json.JSONDecodeError as error:
        raise Malformed(f"the body is not JSON: {text_file.json_fault(error)}") from None
    except (ValueError, RecursionError) as error:
        raise Malformed(f"the body cannot be read: {str(error)[:120]}") from None
    if not isinstance(document, dict):
        raise Malformed(f"a JSON object is needed, got {type(document).__name__}")
    if _depth(document) > DEPTH_MAX:
        raise Malformed(f"the body is nested deeper than {DEPTH_MAX}", Code.TOO_LARGE)
    return document


def _depth(document: object) -> int:
    depth, level = 0, [document]
    while level:
        depth += 1
        if depth > DEPTH_MAX:
            break
        containers = [each for each in level if isinstance(each, dict | list)]
        level = [one for each in containers for one in (each.values() if isinstance(each, dict) else each)]
    return depth


def text(document: Mapping[str, Any], *names: str, longest: int | None = None) -> str:
    """The first of the named fields that holds text, cleaned; empty if none does. Numbers count as text.

    Raises:
        Malformed: the text has more than ``longest`` characters.
    """
    for name in names:
        value = document.get(name)
        if isinstance(value, int | float) and not isinstance(value, bool):
            value = str(value)
        if isinstance(value, str) and (found := _bounded(name, clean(value), longest)):
            return found
    return ""


def _bounded(name: str, value: str, longest: int | None) -> str:
    if longest is not None and len(value) > longest:
        raise Malformed(f"{name}: a text has {len(value)} characters; at most {longest} can be kept")
    return value


def texts(
    document: Mapping[str, Any], *names: str, most: int | None = None, longest: int | None = None
) -> tuple[str, ...]:
    """The texts in the first of the named fields that has some: a list, or one text with commas or line ends.

    Raises:
        Malformed: there are more than ``most``, or one has more than ``longest`` characters.
    """
    name = next((name for name in names if isinstance(document.get(name), list | str)), "")
    found = document.get(name, [])
    parts = found.replace("\n", ",").split(",") if isinstance(found, str) else found
    cleaned = (_bounded(name, clean(each), longest) for each in parts if isinstance(each, str))
    every = tuple(dict.fromkeys(each for each in cleaned if each))
    if most is not None and len(every) > most:
        raise Malformed(f"{name}: {len(every)} are listed; at most {most} can be kept")
    return every


def objects(document: Mapping[str, Any], *names: str) -> list[dict[str, Any]]:
    """The objects in the first of the named fields that is a list, or is one object."""
    found = next((value for name in names if isinstance(value := document.get(name), list | dict)), [])
    return [each for each in ([found] if isinstance(found, dict) else found) if isinstance(each, dict)]


def is_no(document: Mapping[str, Any], name: str) -> bool:
    """Whether a field says no: false, or a text that means it."""
    value = document.get(name)
    return value is False or (isinstance(value, str) and value.strip().lower() in ("false", "no", "0"))


def member(document: Mapping[str, Any], name: str) -> dict[str, Any]:
    """The object in a field; an empty one if the field holds none."""
    found = document.get(name)
    return found if isinstance(found, dict) else {}


def moment_ms(document: Mapping[str, Any], name: str) -> int:
    """The time in a field, in milliseconds since 1970; 0 if the field is empty or has Go's zero time. Without an
    offset, it is UTC.

    Raises:
        Malformed: it has another form than RFC 3339, RFC 9110 or a number of seconds or milliseconds.
    """
    value = text(document, name)
    if not value:
        return 0
    try:
        found = _moment(value)
        found = found if found.tzinfo is not None else found.replace(tzinfo=UTC)
        return min(max(0, int(found.timestamp() * 1000)), limits.HLC_MS_MAX)
    except (ValueError, OverflowError, OSError, TypeError):
        raise Malformed(f"{name}: expected a time such as 2026-01-31T12:00:00Z, got {value[:80]!r}") from None


def _moment(value: str) -> datetime:
    """Raises ValueError for what is no time, such as a duration or an unknown time zone."""
    if _NUMBER.fullmatch(value) and len(value) != len("20260131"):
        number = float(value)
        if number < _SECONDS_MIN:
            raise ValueError("a duration")
        return datetime.fromtimestamp(number / 1000 if number > _SECONDS_MAX else number, UTC)
    try:
        return datetime.fromisoformat(value)
    except ValueError:
        found = parsedate_to_datetime(value)
    if found.tzinfo is None and value[-1].isalpha():
        raise ValueError("an unknown time zone")
    return found


def is_name(value: str) -> bool:
    """Whether a text is valid as the name of a role, a task or an agent."""
    return 0 < len(value) <= limits.NAME_CHARS_MAX and is_printable(value)


def project_id(value: str) -> str:
    """The project id for a council id, a repository or a name. If characters had to be replaced, a hash of the name is
    appended, so that two names never lead to the same project.

    Raises:
        Malformed: the text is empty.
    """
    value = bare(unicodedata.normalize("NFC", value))
    plain = value.strip().lower()
    try:
        if plain == value.strip() and plain != proposal.CLUSTER:
            return proposal.project_id(plain)
    except Malformed:
        pass
    if not plain:
        raise Malformed("the request names no project")
    slug = "".join(each if each.isascii() and (each.isalnum() or each in "._-") else "-" for each in plain)
    tag = digest_hex("legacy", value.encode())[:TAG_DIGITS]
    head = slug.strip("-._")[: limits.PROJECT_ID_CHARS_MAX - TAG_DIGITS - 1] or "project"
    return proposal.project_id(f"{head}-{tag}")


def bare(value: str) -> str:
    """A name without joiners: ids are older than the rule that texts keep them."""
    return value.translate(dict.fromkeys(map(ord, JOINERS)))


def artifact_hash(reference: str) -> str:
    """The hash under which a submitted artifact is stored: the given one, or else the hash of its reference."""
    try:
        return normalise(reference, "artifact")
    except Malformed:
        return digest("legacy-artifact", reference)
