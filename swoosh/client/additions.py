"""Adds a missing idempotency key, HLC and window to a request to a SWOOSH cluster. It does no I/O.

An idempotency key makes a write safe to repeat, and an HLC and a window place it in time (Brief §13). On WHOOSH's
routes they are sent as headers. In a proposal they are fields of the body, which headers may only repeat, so they are
added to the body. Values that the caller has set and signed bodies are never changed. A body that is not strict JSON is
left as it is, and the node will report what is wrong with it.
"""

from collections.abc import Callable, Mapping
from enum import Enum, auto
from typing import Any, NamedTuple

import msgspec

from swoosh import canonical
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.hashing import GENESIS_STATE_HASH, compute_hex_digest
from swoosh.proposal import FIELD_HEADERS

SHIM_KEY_PREFIX = "shim:"
_HEADERS_FORBIDDING_BODY_EDITS = ("X-HMMM-Signature", "Content-Encoding")
_WHOOSH_PATH_PREFIXES = ("/api/v1/", "/webhooks/", "//api/v1/", "//webhooks/")
"""A caller sends the second slash if its base URL ends with one."""
_NDJSON_CONTENT_TYPE = "application/x-ndjson"
_FIELDS_RENEWED_ON_RETRY = frozenset({"hlc", "window_id"})

FieldValueSource = Callable[[str], str]
"""Takes the name of a field that a request lacks, such as ``hlc``, and returns a fresh value for it.

An empty string means that the field should not be added.
"""


class Place(Enum):
    """Says where the shim adds the idempotency key, HLC and window to a request: in the headers, in the body, or
    nowhere.

    The place depends on the request's route.
    """

    HEADERS = auto()
    """WHOOSH's routes expect the added values in headers.

    If no idempotency key is sent, the node derives a key from the method, path, caller, body and generation.
    """
    BODY = auto()
    """The routes for proposals expect the idempotency key, HLC and window in the request's body."""
    NOWHERE = auto()
    """All other routes need no idempotency key, HLC or window added.

    These routes serve signed facts, orders, commands, messages and reads.
    """


class OriginalRequest(NamedTuple):
    """Holds one request as its caller made it. ``path`` has no query, and the names in ``headers`` may be in any
    case.
    """

    path: str
    headers: Mapping[str, str]
    body: bytes


class AmendedRequest(NamedTuple):
    """Holds the additional headers and the body that one attempt sends. ``own`` has the fields that the shim
    generated.
    """

    headers: dict[str, str]
    body: bytes
    own: dict[str, str]


def is_whoosh_route(path: str) -> bool:
    """Return whether a node may pass a request for ``path`` on to a WHOOSH."""
    return path.startswith(_WHOOSH_PATH_PREFIXES) or path in ("/command", "/admin/health/details")


def get_place_for_added_fields(path: str) -> Place:
    """Return where a POST to ``path`` expects an added idempotency key, HLC and window: in headers, in the body, or
    nowhere.
    """
    if path in ("/transition", "/transitions"):
        return Place.BODY
    return Place.HEADERS if path.startswith(_WHOOSH_PATH_PREFIXES) else Place.NOWHERE


def add_missing_request_fields(call: OriginalRequest, source: FieldValueSource) -> AmendedRequest:
    """Add a missing idempotency key, HLC and window to the request ``call``, as far as ``source`` provides values
    for them.
    """
    header_fields = _read_proposal_fields_from_headers(call.headers)
    match get_place_for_added_fields(call.path):
        case Place.HEADERS:
            own = {member: text for member in FIELD_HEADERS if member not in header_fields and (text := source(member))}
            return AmendedRequest({FIELD_HEADERS[member][0]: text for member, text in own.items()}, call.body, own)
        case Place.BODY if not any(_get_header(call.headers, name) for name in _HEADERS_FORBIDDING_BODY_EDITS):
            if call.path == "/transitions":
                return AmendedRequest({}, _add_missing_batch_fields(call, source), {})
            return _add_missing_proposal_fields(call.body, header_fields, source)
        case _:
            return AmendedRequest({}, call.body, {})


def derive_idempotency_key(proposal: Mapping[str, Any], call: str = "") -> str:
    """Derive an idempotency key for a proposal that has none, by hashing all its fields except the HLC and the window.

    That is enough if the proposal names a state hash, because no state occurs twice. If it names the placeholder
    ``genesis`` instead, equal proposals may be different operations. The key then also depends on ``call``, which
    identifies the caller's request. The creation of a project is an exception, because it happens only once.
    """
    hashed_fields = {
        name: value for name, value in proposal.items() if name not in _FIELDS_RENEWED_ON_RETRY and name != "idem_key"
    }
    if proposal.get("current_state_hash") == GENESIS_STATE_HASH and proposal.get("transition") != "PROJECT_CREATED":
        hashed_fields["idem_key"] = call
    return SHIM_KEY_PREFIX + compute_hex_digest("shim", canonical.encode(hashed_fields))


def _read_proposal_fields_from_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the values of the proposal fields that the headers carry, by field name."""
    fields = {}
    for member, names in FIELD_HEADERS.items():
        if text := next(filter(None, (_get_header(headers, name) for name in names)), ""):
            fields[member] = text
    return fields


def _get_header(headers: Mapping[str, str], name: str) -> str:
    return next((text for each, text in headers.items() if each.lower() == name.lower()), "")


# --- proposals --------------------------------------------------------------------------------------------------------


def _add_missing_proposal_fields(
    body: bytes, said: Mapping[str, str], source: FieldValueSource, position: int = 0
) -> AmendedRequest:
    """Add a missing idempotency key, HLC and window to the unsigned proposal in ``body``.

    ``said`` holds the values from the request's headers, and these take precedence. Take all other values from
    ``source``. Leave a signed or malformed body unchanged.
    """
    unchanged = AmendedRequest({}, body, {})
    try:
        document = canonical.parse(body)
    except Malformed:
        return unchanged
    if not isinstance(document, dict) or document.get("signature") is not None:
        return unchanged
    added = {}
    own = {}
    for member in FIELD_HEADERS:
        if document.get(member) not in (None, ""):
            continue
        if member in said:
            added[member] = said[member]
        elif (
            text := derive_idempotency_key(document, f"{source(member)}/{position}")
            if member == "idem_key"
            else source(member)
        ):
            added[member] = own[member] = text
    return AmendedRequest({}, canonical.encode({**document, **added}), own) if added else unchanged


def _add_missing_batch_fields(call: OriginalRequest, source: FieldValueSource) -> bytes:
    """Add a missing idempotency key, HLC and window to each unsigned proposal of a batch, which is a JSON array or
    NDJSON lines. Return the new body. Values in the request's headers are not used for a batch.
    """
    lines = _get_header(call.headers, "Content-Type").partition(";")[0].strip().lower() == _NDJSON_CONTENT_TYPE
    if lines:
        members = call.body.splitlines()
    elif call.body.lstrip()[:1] == b"[":
        try:
            members = [bytes(each) for each in msgspec.json.decode(call.body, type=list[msgspec.Raw])]
        except DECODE_OR_DEPTH_ERRORS:
            return call.body
    else:
        return call.body
    filled = [
        _add_missing_proposal_fields(member, {}, source, position).body for position, member in enumerate(members)
    ]
    if filled == members:
        return call.body
    return b"\n".join(filled) + b"\n" if lines else b"[" + b",".join(filled) + b"]"
