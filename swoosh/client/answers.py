"""The answers of a cluster, as values.

Unknown members in the JSON are ignored, because a newer server may add some. A missing member is an error: the answer
does not come from a SWOOSH node. A refusal is a value; only a read that cannot be answered raises.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, TypeVar
from urllib.parse import quote, urlencode

import msgspec

from swoosh.client.transport import Reply
from swoosh.errors import UNREADABLE, Malformed
from swoosh.hashing import PREFIX, hash_of_entries
from swoosh.outcome import Change, GuardOutcome

T = TypeVar("T")
_REDIRECTION = 300
_UNAVAILABLE = 503


class ClientError(Exception):
    """Base class of the SDK's exceptions."""


class Invalid(ClientError, Malformed, ValueError):
    """The call or its arguments are wrong, and nothing was sent."""


class Unavailable(ClientError):
    """No node answered a read in time. The text says how the attempts failed. The last answer, if there was one, asked
    for a pause of ``retry_after`` seconds."""

    def __init__(self, *reason: str, retry_after: float = 0.0) -> None:
        super().__init__(*reason)
        self.retry_after = retry_after


class Rejected(ClientError):
    """The cluster answered a read with a refusal."""

    def __init__(self, code: str, reasons: tuple[str, ...]) -> None:
        super().__init__(f"{code}: {'; '.join(reasons)}" if reasons else code)
        self.code = code
        self.reasons = reasons


class Accepted(msgspec.Struct, frozen=True):
    """Committed and applied. If ``duplicate`` is set, it was applied earlier, and these are the hashes of that time.

    For a dry run: it would have been applied on ``state_pre_hash``, and ``changes`` lists the fields it would change.
    """

    project: str
    transition: str
    index: int
    hlc: str
    state_pre_hash: str
    state_post_hash: str
    decision: str
    guard_outcomes: tuple[GuardOutcome, ...] = ()
    duplicate: bool = False
    quarantined: bool = False
    idem_key: str = ""
    seq: int = 0
    """Its position in the project's chain, counted from 1."""
    changes: tuple[Change, ...] = ()


class Refused(msgspec.Struct, frozen=True):
    """Not applied. ``state_hash`` is HEAD, if a state was read.

    This attempt will not be applied later, with one exception: a proxy delivers a copy of the request later, HEAD has
    not moved, and the refusal was about a time or a fact (HLC_SKEW, GUARD_REJECTED). The copy is then judged when it
    arrives. ``code`` is one of swoosh.outcome.Code, or ``HTTP_<status>`` if a proxy answered.
    """

    code: str
    reasons: tuple[str, ...] = ()
    failing_guard: str | None = None
    guard_outcomes: tuple[GuardOutcome, ...] = ()
    state_hash: str = ""
    hlc_last: str = ""
    quarantined: bool = False
    retryable: bool = False
    help: str = ""
    idem_key: str = ""
    findings: tuple[dict[str, str], ...] = ()
    """What policy found in the request: rule, severity, location and hash of each value."""
    part_hash: str = ""
    """With STALE_STATE: the hash of the part that the transition concerns. It may be ``decided_on`` of the next one."""
    opens_in_ms: int | None = None
    """If the transition's window is closed: when it opens. That is exact for tides, and an estimate for beats."""

    def __str__(self) -> str:
        by = f" by {self.failing_guard}" if self.failing_guard else ""
        return f"{self.code}{by}: {'; '.join(self.reasons)}"


class Unknown(msgspec.Struct, frozen=True):
    """Time ran out, and an attempt may still be applied. Propose again with the same ``idem_key``."""

    idem_key: str
    reason: str


class FactAccepted(msgspec.Struct, frozen=True):
    """The fact is the newest of its kind and subject. Guards cite it by ``digest``."""

    kind: str
    subject: str
    digest: str
    index: int


Outcome = Accepted | Refused | Unknown


class Health(msgspec.Struct, frozen=True):
    """What a client needs of ``GET /health``."""

    cluster_id: str


class Records(msgspec.Struct, frozen=True):
    """A page of ``GET /wal``. ``next`` is the sequence number after it, None if there is nothing more."""

    records: list[dict[str, Any]]
    next: int | None


class _Outcomes(msgspec.Struct, frozen=True):
    outcomes: list[dict[str, Any]]


class State(msgspec.Struct, frozen=True):
    """An answer to ``GET /state``. ``projection`` maps region names to their documents."""

    state_hash: str
    hlc_last: str
    index: int
    node: str
    leader: str | None
    consistency: str
    projection: dict[str, Any]
    region_hashes: dict[str, str] = {}

    def hash_of(self, region: str, collection: str = "", *names: str) -> str:
        """The hash of a region, or of entries such as tasks, as ``decided_on`` takes it: a step that concerns them then
        holds until they change.

        Raises:
            Invalid: it was not read, or the project has never used this region, so it has no hash.
        """
        try:
            if not collection:
                return PREFIX + self.region_hashes[region]
            entries = self.projection[region][collection]
        except KeyError as error:
            raise Invalid(
                f"this state has no {error}: name what was read and is in use, or propose without decided_on"
            ) from None
        return hash_of_entries({name: entries.get(name) for name in names})


class Stamped(msgspec.Struct, frozen=True):
    """Base of answers that tell the HLC of the project's last step."""

    hlc_last: str


class Opening(msgspec.Struct, frozen=True):
    """One time class of a project: whether it is open, the window a proposal has to name (None: the caller chooses),
    and in how many milliseconds it opens (None: not known)."""

    open: bool
    reason: str
    window_id: str | None = None
    opens_in_ms: int | None = None


class Windows(msgspec.Struct, frozen=True):
    """An answer to ``GET /windows``. ``classes`` has ``plan``, ``work``, ``review`` and ``reverb``."""

    classes: dict[str, Opening]
    active_window_id: str
    window_id: str | None = None


def result_path(key: str, project: str) -> str:
    """The address at which ``GET`` returns what was applied under a key. Keys of dots go into the query, because HTTP
    clients and proxies remove ``.`` and ``..`` from paths.
    """
    if key.strip("."):
        return f"/transitions/{quote(key, safe='')}?{urlencode({'project': project})}"
    return f"/transitions?{urlencode({'idem_key': key, 'project': project})}"


def outcome(reply: Reply, name: str, kind: type[T]) -> T | Refused:
    """What a proposal or a fact came to; ``name`` is its key. ``kind`` is the form of a success.

    Raises:
        ClientError: a success that is not in the form of a node's.
    """
    return _decode(reply.body, kind) if reply.status < _REDIRECTION else _refusal(reply, name)


def outcomes(reply: Reply, idem_keys: Sequence[str]) -> list[Outcome]:
    """The outcomes of ``POST /transitions``, one per key.

    Raises:
        ClientError: a success that is not in the form of a node's.
    """
    if reply.status >= _REDIRECTION:
        return [_refusal(reply, key) for key in idem_keys]
    documents = _decode(reply.body, _Outcomes).outcomes
    if len(documents) != len(idem_keys):
        raise ClientError(f"{len(documents)} outcomes for {len(idem_keys)} proposals")
    return [_item(document, key) for document, key in zip(documents, idem_keys, strict=True)]


def read(reply: Reply, kind: type[T]) -> T:
    """The answer to a read.

    Raises:
        Rejected: it is a refusal.
        ClientError: it is not in the form of a node's.
    """
    if reply.status >= _REDIRECTION:
        refused = _refusal(reply, "")
        raise Rejected(refused.code, refused.reasons)
    return _decode(reply.body, kind)


def _item(document: dict[str, Any], idem_key: str) -> Outcome:
    if document.get("status") == _UNAVAILABLE and document.get("admitted") is not False:
        return Unknown(idem_key, str(document.get("error", "")))
    try:
        if document.get("success"):
            return msgspec.convert(document, Accepted)
        return msgspec.structs.replace(msgspec.convert(document, Refused), idem_key=idem_key)
    except msgspec.ValidationError as error:
        raise ClientError(f"not an answer of a SWOOSH node: {error}") from None


def _refusal(reply: Reply, idem_key: str) -> Refused:
    """The refusal in an error answer, from a node or a proxy."""
    try:
        found = msgspec.json.decode(reply.body, type=Refused)
    except UNREADABLE:
        text = reply.body[:200].decode("utf-8", "replace").strip()
        if "location" in reply.headers:
            text = f"it was redirected to {reply.headers['location']}; give the client the address of that server"
        return Refused(f"HTTP_{reply.status}", (text,) if text else (), idem_key=idem_key)
    return msgspec.structs.replace(found, idem_key=idem_key)


def _decode(body: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(body, type=kind)
    except UNREADABLE as error:
        raise ClientError(f"not an answer of a SWOOSH node: {error}: {body[:120]!r}") from None
