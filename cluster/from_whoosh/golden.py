"""Captures requests together with WHOOSH's responses, and compares another system's responses with the captured
responses byte for byte.

A capture file has one exchange per line. Some fields differ each time, such as the time of a response. A *mask* names
those fields by patterns. Each pattern comes with the complete list of fields that it may match, so a pattern that hides
more than was intended is an error. A masked field is left out of the comparison, so it may also be missing from one
response.
"""

import json
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec

from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.settings_errors import convert_settings

CAPTURED_LIST_PATHS = ("/api/v1/projects", "/api/v1/tasks", "/api/v1/agents", "/api/v1/status")
CAPTURED_ENTRY_PATHS = {
    "projects": ("/api/v1/projects/{}", "/api/v1/councils/{}", "/api/v1/councils/{}/artifacts", "/api/v1/teams/{}"),
    "tasks": ("/api/v1/tasks/{}",),
}
"""Maps each of WHOOSH's lists, projects and tasks, to the path templates that are requested and captured for each
entry of that list.
"""
EXCERPT_CHARS = 60
_JSON_WHITESPACE = re.compile(r"[ \t\r\n]*")
_decode_json_value = json.JSONDecoder().raw_decode

FieldMask = Mapping[str, Sequence[str]]
"""Names the response fields that a comparison ignores.

It maps a pattern with * and ? to every field that the pattern may match.

A field is written like `tasks.claimed_by`, without list indexes.
"""


class HttpExchange(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds an HTTP request, and its response once the request has been sent.

    ``at_ms`` is the time of the request in milliseconds since 1970.
    """

    path: str
    method: str = "GET"
    body: str = ""
    at_ms: int = 0
    status: int = 0
    media: str = ""
    answer: str = ""


RequestSender = Callable[[HttpExchange], Awaitable[HttpExchange]]
"""Sends a request and returns it together with its response."""


class ResponseMismatch(NamedTuple):
    """Describes a response that differs from the captured response to the same request.

    ``what`` names the differing part, such as the status or the body. ``captured`` and ``now`` are excerpts of both
    responses.
    """

    request: str
    what: str
    captured: str
    now: str


def parse_exchanges(text: str) -> list[HttpExchange]:
    """Parse the exchanges in the text of a capture file.

    Raises:
        Malformed: A line holds no valid exchange. The message names the line.
    """
    found = []
    for number, line in enumerate(text.split("\n"), 1):
        try:
            found += [msgspec.json.decode(line, type=HttpExchange)] if line.strip() else []
        except DECODE_OR_DEPTH_ERRORS as error:
            raise Malformed(f"line {number}: {error}") from None
    return found


def format_exchanges(exchanges: Iterable[HttpExchange]) -> str:
    """Return the text of a capture file with these exchanges."""
    return "".join(msgspec.json.encode(each).decode() + "\n" for each in exchanges)


async def capture_responses(ask: RequestSender, requests: Sequence[HttpExchange] = ()) -> list[HttpExchange]:
    """Send ``requests`` with ``ask``, and return them with their responses.

    If ``requests`` is empty, request each list of WHOOSH's API, and then each project and task in those lists.
    """
    if requests:
        return [await ask(each) for each in requests]
    found = [await ask(HttpExchange(path)) for path in CAPTURED_LIST_PATHS]
    for listed in found.copy():
        for kind, paths in CAPTURED_ENTRY_PATHS.items():
            for name in _parse_entry_ids(listed.answer, kind):
                found += [await ask(HttpExchange(path.format(quote(name, safe="")))) for path in paths]
    return found


def _parse_entry_ids(answer: str, kind: str) -> list[str]:
    try:
        rows = json.loads(answer).get(kind, ())
    except ValueError, AttributeError:
        return []
    return [str(row["id"]) for row in rows if isinstance(row, dict) and "id" in row]


async def resend_and_compare_responses(
    captured: Iterable[HttpExchange], ask: RequestSender, mask: FieldMask
) -> list[ResponseMismatch]:
    """Send each ``captured`` request again with ``ask``, and return a mismatch for every response that differs from the
    captured response. Ignore the fields in ``mask``.

    Raises:
        Malformed: A pattern of the mask matches a field that the mask does not list.
    """
    found = []
    for each in captured:
        now = await ask(msgspec.structs.replace(each, status=0, media="", answer=""))
        for what, before, after in (
            ("status", str(each.status), str(now.status)),
            ("Content-Type", each.media, now.media),
            ("body", remove_masked_fields(each.answer, mask), remove_masked_fields(now.answer, mask)),
        ):
            if before != after:
                found.append(
                    ResponseMismatch(f"{each.method} {each.path}", what, *_excerpt_first_difference(before, after))
                )
                break
    return found


def _excerpt_first_difference(before: str, after: str) -> tuple[str, str]:
    """Return an excerpt of both texts around the first character that differs."""
    same = next((at for at, pair in enumerate(zip(before, after, strict=False)) if pair[0] != pair[1]), None)
    at = min(len(before), len(after)) if same is None else same
    return before[max(0, at - EXCERPT_CHARS // 2) : at + EXCERPT_CHARS], after[
        max(0, at - EXCERPT_CHARS // 2) : at + EXCERPT_CHARS
    ]


def remove_masked_fields(answer: str, mask: FieldMask) -> str:
    """Remove the fields that ``mask`` names from the JSON response body ``answer``, and leave every other character as
    it is.

    Raises:
        Malformed: A pattern of the mask matches a field that the mask does not list.
    """
    try:
        return _remove_masked_fields_from_value(answer, _skip_whitespace(answer, 0), "", mask)[0]
    except ValueError, IndexError:
        return answer  # not JSON: compared as it is


def _is_field_masked(field: str, mask: FieldMask) -> bool:
    hidden = False
    for pattern, listed in mask.items():
        if fnmatchcase(field, pattern):
            hidden = True
            if field not in listed:
                raise Malformed(f"the mask {pattern} also hides {field}: list that field, or choose a narrower pattern")
    return hidden


def _remove_masked_fields_from_value(text: str, at: int, name: str, mask: FieldMask) -> tuple[str, int]:
    """Return the JSON value at position ``at`` without its masked fields, and the position where the value ends.

    An object or list that becomes empty is removed too.

    Raises:
        ValueError, IndexError: The text is not JSON.
    """
    _, end = _decode_json_value(text, at)
    if text[at] not in "{[" or not text[at + 1 : end - 1].strip():
        return "" if _is_field_masked(name, mask) else text[at:end], end
    is_object = text[at] == "{"
    left = list[str]()
    place = at + 1
    while place < end:
        begins = place
        below = name
        place = _skip_whitespace(text, place)
        if is_object:
            key, place = _decode_json_value(text, place)
            place = _skip_whitespace(text, _skip_whitespace(text, place) + 1)
            below = f"{name}.{key}" if name else key
        before = text[begins:place]
        value, ends = _remove_masked_fields_from_value(text, place, below, mask)
        place = _skip_whitespace(text, ends) + 1
        left += [before + value + text[ends : place - 1]] if value else []
    return f"{text[at]}{','.join(left)}{text[end - 1]}" if left else "", end


def _skip_whitespace(text: str, at: int) -> int:
    """Return the position of the next character that is not whitespace."""
    found = _JSON_WHITESPACE.match(text, at)
    return at if found is None else found.end()


def parse_field_mask(document: Any) -> FieldMask:
    """Convert the JSON object ``document`` to a ``FieldMask``, which names the response fields that a comparison
    ignores.

    Raises:
        Malformed: The object does not map patterns to lists of fields.
    """
    try:
        return convert_settings(document, dict[str, tuple[str, ...]])
    except ValueError as error:
        raise Malformed(f"the mask has another form than {{pattern: [field, …]}}: {error}") from None
