"""The mapping from outcomes to HTTP: status, body and headers. No other module chooses a status.

Every body has the texts and fields of v1.0.0 (`success`, `error`, `state_hash`, `quarantined`, `guards_v1`) and those
of the brief (reason and failing guard). A 4xx is final for that attempt; a 503 says whether the proposal may have been
admitted; a 500 means a bug.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from http import HTTPStatus
from math import ceil
from typing import Any, TypeGuard

import msgspec
from aiohttp import web

from swoosh.client.answers import result_path
from swoosh.outcome import (
    ADVICE,
    CONDITIONS,
    RETRY_AFTER_S,
    Accepted,
    Answer,
    Code,
    FactAccepted,
    GuardOutcome,
    Refused,
    Unavailable,
    not_admitted,
    unknown,
)

JSON = "application/json"
NDJSON = "application/x-ndjson"
INDEX = "X-Swoosh-Index"
FIRST_SEQ = "X-Swoosh-First-Seq"
"""For an accepted proposal, the index in the body; for all other answers, the newest that this node has applied."""
STATE_HASH = "X-Swoosh-State-Hash"
"""What the body says about the project's hash; if it says nothing, the current hash on this node."""
READS = frozenset({"GET", "HEAD", "OPTIONS"})

RoutingError = web.HTTPException
"""Raised by aiohttp for a path or method without a handler."""


class Ended(Exception):
    """A request is answered before its handler is done. Whatever reads or checks a request may raise it."""

    def __init__(self, answer: Answer | web.Response) -> None:
        super().__init__()
        self.answer = answer


_OWN = {
    Code.GUARD_REJECTED: (HTTPStatus.BAD_REQUEST, "guard rejected transition"),
    Code.UNKNOWN_TRANSITION: (HTTPStatus.BAD_REQUEST, "unknown transition"),
    Code.QUARANTINED: (HTTPStatus.BAD_REQUEST, "transition blocked by quarantine"),
    Code.WRONG_PHASE: (HTTPStatus.BAD_REQUEST, "invalid phase for transition"),
    Code.UNSIGNED: (HTTPStatus.UNAUTHORIZED, "signature or token required"),
    Code.UNKNOWN_SIGNER: (HTTPStatus.UNAUTHORIZED, "signer not known"),
    Code.BAD_SIGNATURE: (HTTPStatus.UNAUTHORIZED, "signature does not verify"),
    Code.NOT_AUTHORISED: (HTTPStatus.FORBIDDEN, "not authorised"),
    Code.NOT_FOUND: (HTTPStatus.NOT_FOUND, "not found"),
    Code.TOO_SLOW: (HTTPStatus.REQUEST_TIMEOUT, "request took too long"),
    Code.NOT_KEPT: (HTTPStatus.GONE, "not kept"),
    Code.TOO_LARGE: (HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "request too large"),
    Code.UNSUPPORTED_MEDIA: (HTTPStatus.UNSUPPORTED_MEDIA_TYPE, "content type not supported"),
    Code.RATE_LIMITED: (HTTPStatus.TOO_MANY_REQUESTS, "too many requests"),
    Code.INTERNAL: (HTTPStatus.INTERNAL_SERVER_ERROR, "internal error"),
    Code.NOT_IMPLEMENTED: (HTTPStatus.NOT_IMPLEMENTED, "not implemented"),
}
"""Codes with a status or an `error` of their own; where v1.0.0 had one, it begins with the same text."""
_OF_STATE = frozenset(
    {
        *(Code.IDEM_KEY_REUSED, Code.UNKNOWN_PROJECT, Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE),
        *(Code.HLC_SKEW, Code.TERMINATED, Code.PAUSED, Code.RECOVERING, Code.NOT_LICENSED, Code.CHART_MISMATCH),
        *(Code.FACT_REFUSED, Code.TOO_MANY_PROJECTS),
    }
)
_DEFAULTS = {
    **dict.fromkeys(Code, (HTTPStatus.BAD_REQUEST, "malformed request")),
    **dict.fromkeys(_OF_STATE, (HTTPStatus.BAD_REQUEST, "precondition failed")),
    **dict.fromkeys(CONDITIONS, (HTTPStatus.SERVICE_UNAVAILABLE, "service unavailable")),
}
STATUS: dict[Code, int] = {code: status for code, (status, _) in (_DEFAULTS | _OWN).items()}
PHRASES = {code: phrase for code, (_, phrase) in (_DEFAULTS | _OWN).items()}
"""How an `error` begins."""

_ADAPTED = {
    Code.UNKNOWN_PROJECT: HTTPStatus.NOT_FOUND,
    **dict.fromkeys(
        (Code.GUARD_REJECTED, Code.TERMINATED, Code.QUARANTINED, Code.PAUSED, Code.RECOVERING, Code.NOT_LICENSED),
        HTTPStatus.CONFLICT,
    ),
}
"""Refusals that are 400 on SWOOSH's routes, but something else on WHOOSH's: the obstacle may be gone later."""

_SCALED_BY_PRESSURE = CONDITIONS | {Code.RATE_LIMITED}

_GUARDS_V1 = {
    "LicenseOK": frozenset({"license_active", "license_denied", "license_unavailable", "grace_over_or_denied"}),
    "BackbeatOK": frozenset({"window_open", "new_window"}),
    "QuorumOK": frozenset(
        {"quorum_certificate", "operator_or_quorum", "council_quorate", "quorate_or_formed", "electorate_valid"}
    ),
    "PolicyOK": frozenset({"policy_clear", "content_clear"}),
    "MCPHealthy": frozenset(
        {"tools_green", "tools_green_or_unused", "tools_green_or_unused_v2", "tools_pinned_or_unneeded"}
    ),
}
_GATES_V1 = {Code.NOT_LICENSED: "LicenseOK", Code.QUARANTINED: "PolicyOK"}


def guards_v1(outcomes: tuple[GuardOutcome, ...], code: Code | None = None) -> dict[str, bool]:
    """The five booleans of v1.0.0: false if a guard of that family refused, or its gate was closed."""
    failed = {outcome.name for outcome in outcomes if not outcome.ok}
    closed = None if code is None else _GATES_V1.get(code)
    return {name: not (guards & failed) and name != closed for name, guards in _GUARDS_V1.items()}


# --- documents --------------------------------------------------------------------------------------------------------


def document(answer: Answer) -> tuple[int, dict[str, Any]]:
    """Status and body for one answer of the node."""
    match answer:
        case Accepted():
            return HTTPStatus.OK, _accepted(answer)
        case FactAccepted():
            return HTTPStatus.OK, {"success": True, **msgspec.structs.asdict(answer)}
        case Refused(code=code):
            return STATUS[code], _refused(answer)
        case Unavailable(code=code, admitted=admitted, reason=reason):
            return STATUS[code], {**_refused(Refused(code, (reason,))), "admitted": admitted}


def _accepted(answer: Accepted) -> dict[str, Any]:
    body = {
        "success": True,
        "state_hash": answer.state_post_hash,
        "quarantined": answer.quarantined,
        "duplicate": answer.duplicate,
        "project": answer.project,
        "transition": answer.transition,
        "idem_key": answer.idem_key,
        "index": answer.index,
        "seq": answer.seq,
        "hlc": answer.hlc,
        "state_pre_hash": answer.state_pre_hash,
        "state_post_hash": answer.state_post_hash,
        "record_hash": answer.record_hash,
        "guard_outcomes": answer.guard_outcomes,
        "guards_v1": guards_v1(answer.guard_outcomes),
        "decision": answer.decision,
    }
    return body if answer.changes is None else {**body, "changes": answer.changes}


def _refused(answer: Refused) -> dict[str, Any]:
    advice = ADVICE[answer.code]
    body = {
        "success": False,
        "error": ": ".join((PHRASES[answer.code], *answer.reasons[:1])),
        "code": answer.code,
        "failing_guard": answer.failing_guard,
        "reasons": answer.reasons,
        "state_hash": answer.head,
        "hlc_last": answer.hlc_last,
        "quarantined": answer.quarantined,
        "retryable": advice.retryable,
        "help": advice.do,
        "guard_outcomes": answer.guard_outcomes,
        "guards_v1": guards_v1(answer.guard_outcomes, answer.code),
    }
    if answer.findings:
        body["findings"] = answer.findings
    if answer.part_hash:
        body["part_hash"] = answer.part_hash
    if answer.opens_in_ms is not msgspec.UNSET:
        body["opens_in_ms"] = answer.opens_in_ms
        if answer.failing_guard in _GUARDS_V1["BackbeatOK"]:
            body["help"] = "Wait until the window opens, as Retry-After says, and then try again."
    return body if answer.record is None else {**body, "record": answer.record}


# --- responses --------------------------------------------------------------------------------------------------------


def respond(answer: Answer) -> web.Response:
    """The response for one answer of the node."""
    status, body = document(answer)
    return _json(status, body, headers(answer))


def accepted_later(answer: Accepted) -> web.Response:
    """The response to `respond-async` (RFC 7240): the same answer with status 202. Like the 200, it is sent only after
    commit.
    """
    further = {"Location": result_path(answer.idem_key, answer.project), "Preference-Applied": "respond-async"}
    return _json(HTTPStatus.ACCEPTED, _accepted(answer), headers(answer) | further)


def for_whoosh(answer: Answer, says: Mapping[str, Any], *, created: bool) -> web.Response:
    """The response on a route of WHOOSH, whose callers expect 201, 404 and 409. `says` holds the fields that they read.

    If something cannot be created because it exists, the status is 409.
    """
    status, body = document(answer)
    if isinstance(answer, Accepted):
        first = created and not answer.duplicate
        return _json(HTTPStatus.CREATED if first else HTTPStatus.OK, {**body, **says}, headers(answer))
    if isinstance(answer, Refused) and status == HTTPStatus.BAD_REQUEST:
        status = (
            HTTPStatus.CONFLICT if created and answer.code is Code.WRONG_PHASE else _ADAPTED.get(answer.code, status)
        )
    return _json(status, body, headers(answer))


def outcomes(answers: list[Answer], *, lines: bool) -> web.Response:
    """The answers of a batch in order, each with the `status` that it would have had alone."""
    documents = [{"status": status, **body} for status, body in map(document, answers)]
    return ndjson(map(msgspec.json.encode, documents)) if lines else ok({"outcomes": documents})


def ok(body: Mapping[str, Any], headers: Mapping[str, str] | None = None) -> web.Response:
    """A read that succeeded."""
    return _json(HTTPStatus.OK, body, headers)


def ignored(reason: str) -> web.Response:
    """An event needs nothing to be done, which is not an error."""
    return ok({"success": True, "ignored": True, "reason": reason})


def queued(reason: str) -> web.Response:
    """An event was accepted and waits to be processed."""
    return _json(HTTPStatus.ACCEPTED, {"success": True, "ignored": False, "reason": reason})


def ndjson(lines: Any) -> web.Response:
    """Encoded documents, one per line."""
    body = b"".join(line + b"\n" for line in lines)
    return web.Response(body=body, content_type=NDJSON)


def created(body: Mapping[str, Any]) -> web.Response:
    """Something other than a transition was created."""
    return _json(HTTPStatus.CREATED, body)


def conflict(reason: str, **extra: Any) -> web.Response:
    """A request on a route of WHOOSH contradicts the current state, so nothing was proposed."""
    return _json(HTTPStatus.CONFLICT, {**_refused(Refused(Code.GUARD_REJECTED, (reason,))), **extra})


def refuse(code: Code, *reasons: str, **extra: Any) -> web.Response:
    """A refusal that concerns no proposal; `extra` adds fields to the body."""
    body = {**_refused(Refused(code, reasons)), **extra}
    return _json(STATUS[code], body, headers(Refused(code, reasons)))


CODE = web.ResponseKey("code", str)
"""Where a response holds the code of its refusal, for the metrics."""


IS_OURS = web.ResponseKey("is_ours", bool)
"""Set if a 404 is about a part of something that SWOOSH holds, such as a role of its council. Such a request must not
be passed on to WHOOSH, or both systems would decide about the same thing."""


def missing_part(reason: str, **extra: Any) -> web.Response:
    """A 404 about a part of something that SWOOSH holds."""
    response = refuse(Code.NOT_FOUND, reason, **extra)
    response[IS_OURS] = True
    return response


def loggable(response: web.StreamResponse) -> dict[str, Any]:
    """The facts of a refusal for the log. Empty if the response is no refusal, or only asks the caller to come back
    later.
    """
    body = response.body if isinstance(response, web.Response) else None
    if response.status < HTTPStatus.BAD_REQUEST or not isinstance(body, bytes):
        return {}
    said = msgspec.json.decode(body)
    return {} if said["retryable"] else {"status": response.status, "code": said["code"], "reason": said["error"]}


def unserved(error: str, reason: str, contact: str) -> web.Response:
    """A route that WHOOSH had and SWOOSH has not, in the error format of v1.0.0. `contact` says what to use instead."""
    body = _refused(Refused(Code.NOT_IMPLEMENTED, (reason,), ""))
    return _json(HTTPStatus.NOT_IMPLEMENTED, {**body, "error": error, "reason": reason, "contact": f"use {contact}"})


def denied(code: Code, reason: str, do: str, challenge: str) -> web.Response:
    """A caller that is unknown or lacks the permission. `do` says what to do about it."""
    response = refuse(code, reason, help=do)
    if response.status == HTTPStatus.UNAUTHORIZED:
        response.headers["WWW-Authenticate"] = challenge
    return response


FAILED = "the node failed while it handled the request; its log has the traceback"


def internal(request: web.BaseRequest) -> web.Response:
    """A handler failed, which is a bug. If it was a write, its outcome is unknown."""
    answer = failure(request.method)
    _, body = document(answer)
    return _json(HTTPStatus.INTERNAL_SERVER_ERROR, body, headers(answer))


def failure(method: str) -> Refused | Unavailable:
    """What a caller learns when a handler failed."""
    return Refused(Code.INTERNAL, (FAILED,)) if method in READS else unknown(FAILED)


def absent(project: str, genesis_hash: str) -> web.Response:
    """A read of a project that does not exist. Its state hash is that of genesis."""
    reason = f"no project {project!r} exists; its state_hash is that of genesis"
    refused = Refused(Code.UNKNOWN_PROJECT, (reason,), project=project, head=genesis_hash)
    return _json(HTTPStatus.NOT_FOUND, {**_refused(refused), "genesis_hash": genesis_hash})


def cold(missing: list[str]) -> web.Response:
    """The node has started but not caught up yet."""
    waiting = not_admitted(Code.COLD, "; ".join(missing))
    status, body = document(waiting)
    return _json(status, {"status": "cold", "missing": missing, **body}, headers(waiting))


def not_modified(etag: str) -> web.Response:
    """The reader already has this state."""
    return web.Response(status=HTTPStatus.NOT_MODIFIED, headers={"ETag": etag})


def probe(holds: bool, reason: str) -> web.Response:
    """The answer to a load balancer: 200 or 503, and one line of text."""
    if holds:
        return web.Response(status=HTTPStatus.OK, text=reason + "\n")
    return web.Response(
        status=HTTPStatus.SERVICE_UNAVAILABLE, text=reason + "\n", headers={"Retry-After": str(RETRY_AFTER_S)}
    )


def no_content() -> web.Response:
    """The request was accepted, and the response has no body."""
    return web.Response(status=HTTPStatus.NO_CONTENT)


def options(*methods: str) -> web.Response:
    """The methods that a path takes."""
    return web.Response(status=HTTPStatus.OK, headers={"Allow": ", ".join(methods)})


def preflight(methods: frozenset[str], headers: str) -> web.Response:
    """The methods and headers that pages of another origin may use; browsers may cache this for ten minutes."""
    said = {"Access-Control-Allow-Methods": ", ".join(sorted(methods)), "Access-Control-Allow-Headers": headers}
    return web.Response(status=HTTPStatus.NO_CONTENT, headers={**said, "Access-Control-Max-Age": "600"})


def methods_of(error: BaseException | None) -> frozenset[str]:
    """The methods that a path takes if the router refused only the method; empty if the path does not exist."""
    return frozenset(error.allowed_methods) if isinstance(error, web.HTTPMethodNotAllowed) else frozenset()


def routing(error: web.HTTPException, path: str) -> web.Response:
    """The path does not exist, or does not take this method."""
    if isinstance(error, web.HTTPMethodNotAllowed):
        allowed = ", ".join(sorted(error.allowed_methods))
        body = _refused(Refused(Code.NOT_FOUND, (f"{path} takes {allowed}, not {error.method}",)))
        return _json(HTTPStatus.METHOD_NOT_ALLOWED, body, {"Allow": allowed})
    return refuse(Code.NOT_FOUND, f"nothing is served at {path[:200]}")


def peer_answers(body: bytes) -> web.Response:
    """The answer to another member. For forwarded items it contains one verdict each."""
    return web.Response(status=HTTPStatus.OK, body=body, content_type="application/msgpack")


def timeout_head(seconds: float) -> bytes:
    """The raw response if the headers of a request did not arrive in time. No handler saw the request."""
    reason = f"the request's headers took longer than {seconds:g} s"
    return _last_response(HTTPStatus.REQUEST_TIMEOUT, Refused(Code.TOO_SLOW, (reason,)))


def needs_tls() -> bytes:
    """The raw response to plain HTTP on a port that takes only TLS. No handler saw the request."""
    reason = "this node does not serve plain HTTP (http.plain_http); use https:// with the same host and port"
    return _last_response(HTTPStatus.BAD_REQUEST, Refused(Code.MALFORMED, (reason,)))


def _last_response(status: HTTPStatus, refused: Refused) -> bytes:
    body = msgspec.json.encode(_refused(refused))
    head = (
        f"HTTP/1.1 {status} {status.phrase}\r\n"
        f"Content-Type: {JSON}\r\nContent-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + body


def can_repeat(response: web.StreamResponse, size: int) -> TypeGuard[web.Response]:
    """Whether another reader may get the same: a read succeeded, and its answer is whole and not longer than `size`."""
    body = response.body if isinstance(response, web.Response) else None
    return response.status == HTTPStatus.OK and isinstance(body, bytes) and len(body) <= size


def copy(response: web.Response) -> web.Response:
    """The same response for another reader."""
    return web.Response(status=response.status, body=response.body, headers=response.headers)


def _json(status: int, body: Mapping[str, Any], headers: Mapping[str, str] | None = None) -> web.Response:
    response = web.Response(status=status, body=msgspec.json.encode(body), content_type=JSON, headers=headers)
    if "code" in body:
        response[CODE] = body["code"]
    if status in (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.REQUEST_ENTITY_TOO_LARGE):
        response.force_close()  # the rest of the body may still be on its way
    return response


def headers(answer: Answer) -> dict[str, str]:
    """The headers for an answer."""
    if isinstance(answer, Accepted):
        return {INDEX: str(answer.index), STATE_HASH: answer.state_post_hash}
    if isinstance(answer, Unavailable):
        return {"Retry-After": str(max(1, answer.retry_after_s))}
    if isinstance(answer, Refused):
        head = {STATE_HASH: answer.head} if answer.head else {}
        if answer.code in CONDITIONS:
            return head | {"Retry-After": str(RETRY_AFTER_S)}
        if answer.opens_in_ms is not msgspec.UNSET:
            return head | {"Retry-After": str(max(1, ceil(answer.opens_in_ms / 1000)))}
        if STATUS[answer.code] == HTTPStatus.UNAUTHORIZED:
            return head | {"WWW-Authenticate": "Bearer" if answer.code == Code.UNSIGNED else "HMMM-Ed25519"}
        return head
    return {}


def apply_pressure(response: web.StreamResponse, percent: int) -> None:
    """Make the wait that a busy or unavailable cluster asks for longer by a percentage."""
    if response.get(CODE) in _SCALED_BY_PRESSURE and (seconds := response.headers.get("Retry-After")):
        response.headers["Retry-After"] = str(int(seconds) + round(int(seconds) * percent / 100))


def succeeded(status: int) -> bool:
    """Whether the reply of another member contains answers."""
    return status == HTTPStatus.OK


def is_missing(status: int) -> bool:
    """Whether an outside system has no such thing."""
    return status == HTTPStatus.NOT_FOUND


def file(data: bytes, media: str, headers: Mapping[str, str]) -> web.Response:
    """A file of the page for browsers."""
    return web.Response(body=data, content_type=media, charset="utf-8", headers=headers)


def record(data: bytes | AsyncIterator[bytes], headers: Mapping[str, str] | None = None) -> web.Response:
    """A document that is already encoded, whole or in slices."""
    return web.Response(status=HTTPStatus.OK, body=data, content_type=JSON, headers=headers)
