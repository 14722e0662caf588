"""Maps outcomes to an HTTP status, body and headers. No other module chooses a status.

Every body has the texts and fields of release v1.0.0 (`success`, `error`, `state_hash`, `quarantined`) and
the fields of the design brief (reason and failing guard). A 4xx status is final for the attempt that got it. A 503
response says whether the proposal may have been admitted. A 500 status means a bug.
"""

from collections.abc import AsyncIterator, Mapping
from http import HTTPStatus
from math import ceil
from typing import Any, TypeGuard

import msgspec
from aiohttp import web

from swoosh.client.answers import build_result_url_path
from swoosh.outcome import (
    ADVICE,
    CLUSTER_CONDITION_CODES,
    RETRY_AFTER_SECONDS,
    Accepted,
    Answer,
    Code,
    FactAccepted,
    Refused,
    Unavailable,
    build_not_admitted_response,
    build_unknown_outcome_response,
)

JSON_MEDIA_TYPE = "application/json"
NDJSON_MEDIA_TYPE = "application/x-ndjson"
CLUSTER_HEADER = "X-Swoosh-Cluster"
"""Every response names the node's cluster in this header. A readiness probe fails if its request names another."""
INDEX_HEADER = "X-Swoosh-Index"
"""For an accepted proposal, this response header holds the proposal's log index, as the body does.

For all other responses, it holds the newest log index that this node has applied.
"""
FIRST_SEQ_HEADER = "X-Swoosh-First-Seq"
"""This response header holds the sequence number of a project's oldest record that has not been removed."""
STATE_HASH_HEADER = "X-Swoosh-State-Hash"
"""This response header holds the project's state hash, with the same value as the body.

If the body has no state hash, the header holds the project's current state hash on this node.
"""
READ_METHODS = frozenset({"GET", "HEAD", "OPTIONS"})

RoutingError = web.HTTPException
"""aiohttp raises this for a path or method without a handler."""


class EarlyResponse(Exception):
    """Ends a request with a response before the request's handler is done.

    Any code that reads or checks a request may raise this exception.
    """

    def __init__(self, answer: Answer | web.Response) -> None:
        super().__init__()
        self.answer = answer


_SPECIFIC_STATUS_AND_PHRASE = {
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
"""Maps refusal codes to their own HTTP status and the phrase that begins the field `error`, where these differ from the
defaults.

Where release v1.0.0 had the same error, the phrase begins as it did in that release.
"""
_PRECONDITION_CODES = frozenset(
    {
        *(Code.IDEM_KEY_REUSED, Code.UNKNOWN_PROJECT, Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE),
        *(Code.HLC_SKEW, Code.TERMINATED, Code.PAUSED, Code.RECOVERING, Code.NOT_LICENSED, Code.CHART_MISMATCH),
        *(Code.FACT_REFUSED, Code.TOO_MANY_PROJECTS),
    }
)
_DEFAULT_STATUS_AND_PHRASE = {
    **dict.fromkeys(Code, (HTTPStatus.BAD_REQUEST, "malformed request")),
    **dict.fromkeys(_PRECONDITION_CODES, (HTTPStatus.BAD_REQUEST, "precondition failed")),
    **dict.fromkeys(CLUSTER_CONDITION_CODES, (HTTPStatus.SERVICE_UNAVAILABLE, "service unavailable")),
}
STATUS: dict[Code, int] = {
    code: status for code, (status, _) in (_DEFAULT_STATUS_AND_PHRASE | _SPECIFIC_STATUS_AND_PHRASE).items()
}
ERROR_PHRASE_BY_CODE = {
    code: phrase for code, (_, phrase) in (_DEFAULT_STATUS_AND_PHRASE | _SPECIFIC_STATUS_AND_PHRASE).items()
}
"""Maps each code to the phrase with which the field `error` begins."""

_WHOOSH_STATUS_BY_CODE = {
    Code.UNKNOWN_PROJECT: HTTPStatus.NOT_FOUND,
    **dict.fromkeys(
        (Code.GUARD_REJECTED, Code.TERMINATED, Code.QUARANTINED, Code.PAUSED, Code.RECOVERING, Code.NOT_LICENSED),
        HTTPStatus.CONFLICT,
    ),
}
"""These refusal codes have status 400 on SWOOSH's routes, but the status listed here on WHOOSH's routes, because
the cause of the refusal may be gone later.
"""

_PRESSURE_SCALED_CODES = CLUSTER_CONDITION_CODES | {Code.RATE_LIMITED}


# --- documents --------------------------------------------------------------------------------------------------------


def build_status_and_body(answer: Answer) -> tuple[int, dict[str, Any]]:
    """Return the HTTP status and the body for one outcome."""
    match answer:
        case Accepted():
            return HTTPStatus.OK, _build_accepted_body(answer)
        case FactAccepted():
            fields = msgspec.structs.asdict(answer).items()
            return HTTPStatus.OK, {"success": True} | {name: each for name, each in fields if each is not msgspec.UNSET}
        case Refused(code=code):
            return STATUS[code], _build_refusal_body(answer)
        case Unavailable(code=code, admitted=admitted, reason=reason):
            return STATUS[code], {**_build_refusal_body(Refused(code, (reason,))), "admitted": admitted}


def _build_accepted_body(answer: Accepted) -> dict[str, Any]:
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
        "decision": answer.decision,
    }
    return body if answer.changes is None else {**body, "changes": answer.changes}


def _build_refusal_body(answer: Refused) -> dict[str, Any]:
    advice = ADVICE[answer.code]
    body = {
        "success": False,
        "error": ": ".join((ERROR_PHRASE_BY_CODE[answer.code], *answer.reasons[:1])),
        "code": answer.code,
        "failing_guard": answer.failing_guard,
        "reasons": answer.reasons,
        "state_hash": answer.head,
        "hlc_last": answer.hlc_last,
        "quarantined": answer.quarantined,
        "retryable": advice.retryable,
        "help": answer.advice or advice.do,
        "guard_outcomes": answer.guard_outcomes,
    }
    if answer.findings:
        body["findings"] = answer.findings
    if answer.part_hash:
        body["part_hash"] = answer.part_hash
    if answer.opens_in_ms is not msgspec.UNSET:
        body["opens_in_ms"] = answer.opens_in_ms
    if answer.window_id:
        body["window_id"] = answer.window_id
    return body if answer.record is None else {**body, "record": answer.record}


# --- responses --------------------------------------------------------------------------------------------------------


def build_outcome_response(answer: Answer) -> web.Response:
    """Build the HTTP response for one outcome."""
    status, body = build_status_and_body(answer)
    return _build_json_response(status, body, build_outcome_headers(answer))


def encode_accepted_response(answer: Accepted, header_lines: str) -> bytes:
    """Encode the raw response for an accepted proposal, with these further headers."""
    body = msgspec.json.encode(_build_accepted_body(answer))
    return (
        f"HTTP/1.1 200 OK\r\n{INDEX_HEADER}: {answer.index}\r\n{STATE_HASH_HEADER}: {answer.state_post_hash}\r\n"
        f"Content-Type: {JSON_MEDIA_TYPE}\r\nContent-Length: {len(body)}\r\n{header_lines}\r\n"
    ).encode() + body


def build_async_accepted_response(answer: Accepted) -> web.Response:
    """Build the 202 response for an accepted proposal whose request has `Prefer: respond-async` (RFC 7240).

    The response has the usual body. Like the usual 200 response, it is sent only after the proposal is committed.
    """
    further = {
        "Location": build_result_url_path(answer.idem_key, answer.project),
        "Preference-Applied": "respond-async",
    }
    return _build_json_response(
        HTTPStatus.ACCEPTED, _build_accepted_body(answer), build_outcome_headers(answer) | further
    )


def build_whoosh_response(answer: Answer, says: Mapping[str, Any], *, created: bool) -> web.Response:
    """Build the response for a route of WHOOSH, whose callers expect the statuses 201, 404 and 409.

    `says` holds the extra fields that these callers read from a successful response. `created` is true if the request
    creates something. The status is then 201 on success, and 409 if the object already exists.
    """
    status, body = build_status_and_body(answer)
    if isinstance(answer, Accepted):
        first = created and not answer.duplicate
        return _build_json_response(
            HTTPStatus.CREATED if first else HTTPStatus.OK, {**body, **says}, build_outcome_headers(answer)
        )
    if isinstance(answer, Refused) and status == HTTPStatus.BAD_REQUEST:
        status = (
            HTTPStatus.CONFLICT
            if created and answer.code is Code.WRONG_PHASE
            else _WHOOSH_STATUS_BY_CODE.get(answer.code, status)
        )
    return _build_json_response(status, body, build_outcome_headers(answer))


def build_batch_response(answers: list[Answer], *, lines: bool) -> web.Response:
    """Build the response that lists a batch's outcomes in order, as NDJSON if ``lines`` is true.

    Each outcome has the field `status` with the HTTP status that it would have had as a single request.
    """
    documents = [{"status": status, **body} for status, body in map(build_status_and_body, answers)]
    return (
        build_ndjson_response(map(msgspec.json.encode, documents))
        if lines
        else build_ok_response({"outcomes": documents})
    )


def build_ok_response(body: Mapping[str, Any], headers: Mapping[str, str] | None = None) -> web.Response:
    """Build a 200 response with a JSON body."""
    return _build_json_response(HTTPStatus.OK, body, headers)


def build_ignored_response(reason: str) -> web.Response:
    """Build a success response which says that a received event needs no action, and gives the ``reason``."""
    return build_ok_response({"success": True, "ignored": True, "reason": reason})


def build_queued_response(reason: str) -> web.Response:
    """Build a 202 response for an event that was accepted and waits to be processed."""
    return _build_json_response(HTTPStatus.ACCEPTED, {"success": True, "ignored": False, "reason": reason})


def build_ndjson_response(lines: Any) -> web.Response:
    """Build a response with one encoded document per line."""
    body = b"".join(line + b"\n" for line in lines)
    return web.Response(body=body, content_type=NDJSON_MEDIA_TYPE)


def build_created_response(body: Mapping[str, Any]) -> web.Response:
    """Build a 201 response for something that was created without a transition."""
    return _build_json_response(HTTPStatus.CREATED, body)


def build_conflict_response(reason: str, **extra: Any) -> web.Response:
    """Build a 409 response for a request on a WHOOSH route.

    Use it if nothing was proposed because the request contradicts the current state.
    """
    return _build_json_response(
        HTTPStatus.CONFLICT, {**_build_refusal_body(Refused(Code.GUARD_REJECTED, (reason,))), **extra}
    )


def build_refusal_response(code: Code, *reasons: str, **extra: Any) -> web.Response:
    """Build the response for a refusal that concerns no proposal. `extra` adds fields to the body."""
    body = {**_build_refusal_body(Refused(code, reasons)), **extra}
    return _build_json_response(STATUS[code], body, build_outcome_headers(Refused(code, reasons)))


REFUSAL_CODE_KEY = web.ResponseKey("code", str)
"""A response stores its refusal code under this key, for the metrics."""


IS_AUTHORITATIVE_404_KEY = web.ResponseKey("is_ours", bool)
"""Marks a 404 response that must not be forwarded to WHOOSH.

Such a response concerns a missing part of something that SWOOSH stores, such as a role of a stored council. If the
request were forwarded, both systems would decide about the same thing.
"""


def build_final_404_response(reason: str, **extra: Any) -> web.Response:
    """Build a 404 response about a missing part of something that SWOOSH stores, such as a role of a stored council.

    Mark the response so that the request is not forwarded to WHOOSH.
    """
    response = build_refusal_response(Code.NOT_FOUND, reason, **extra)
    response[IS_AUTHORITATIVE_404_KEY] = True
    return response


def extract_refusal_log_fields(response: web.StreamResponse) -> dict[str, Any]:
    """Return the fields of a refusal for the log.

    Return an empty dict if the response is no refusal, or only asks the caller to retry later.
    """
    body = response.body if isinstance(response, web.Response) else None
    if response.status < HTTPStatus.BAD_REQUEST or not isinstance(body, bytes):
        return {}
    fields = msgspec.json.decode(body)
    return {} if fields["retryable"] else {"status": response.status, "code": fields["code"], "reason": fields["error"]}


def build_not_implemented_response(error: str, reason: str, contact: str) -> web.Response:
    """Build a 501 response, in the error format of v1.0.0, for a route that WHOOSH had and SWOOSH lacks.

    `contact` names the alternative.
    """
    body = _build_refusal_body(Refused(Code.NOT_IMPLEMENTED, (reason,), ""))
    return _build_json_response(
        HTTPStatus.NOT_IMPLEMENTED, {**body, "error": error, "reason": reason, "contact": f"use {contact}"}
    )


def build_access_denied_response(code: Code, reason: str, do: str, challenge: str) -> web.Response:
    """Build the response for a caller that is unknown or lacks the permission. `do` says how to fix that."""
    response = build_refusal_response(code, reason, help=do)
    if response.status == HTTPStatus.UNAUTHORIZED:
        response.headers["WWW-Authenticate"] = challenge
    return response


HANDLER_FAILED_MESSAGE = "the node failed while it handled the request; its log has the traceback"


def build_internal_error_response(request: web.BaseRequest) -> web.Response:
    """Build the 500 response for a handler that failed, which is a bug. The outcome of a write is then unknown."""
    answer = build_handler_failure_outcome(request.method)
    _, body = build_status_and_body(answer)
    return _build_json_response(HTTPStatus.INTERNAL_SERVER_ERROR, body, build_outcome_headers(answer))


def build_handler_failure_outcome(method: str) -> Refused | Unavailable:
    """Return the outcome that a caller gets when a request handler has failed.

    If the HTTP ``method`` only reads, the caller gets an internal error. Otherwise the caller learns that the outcome
    is unknown.
    """
    return (
        Refused(Code.INTERNAL, (HANDLER_FAILED_MESSAGE,))
        if method in READ_METHODS
        else build_unknown_outcome_response(HANDLER_FAILED_MESSAGE)
    )


def build_unknown_project_response(project: str, genesis_hash: str) -> web.Response:
    """Build the 404 response to a read of a project that does not exist.

    The response gives ``genesis_hash``, the hash of an empty project, as the state hash.
    """
    reason = f"no project {project!r} exists; `swoosh projects` lists the projects, and PROJECT_CREATED makes one"
    refused = Refused(Code.UNKNOWN_PROJECT, (reason,), project=project, head=genesis_hash)
    return _build_json_response(HTTPStatus.NOT_FOUND, {**_build_refusal_body(refused), "genesis_hash": genesis_hash})


def build_catching_up_response(missing: list[str]) -> web.Response:
    """Build the response of a node that has started but has not caught up yet."""
    waiting = build_not_admitted_response(Code.COLD, "; ".join(missing))
    status, body = build_status_and_body(waiting)
    return _build_json_response(status, {"status": "cold", "missing": missing, **body}, build_outcome_headers(waiting))


def build_not_modified_response(etag: str) -> web.Response:
    """Build a 304 response for a reader that already has the state identified by ``etag``."""
    return web.Response(status=HTTPStatus.NOT_MODIFIED, headers={"ETag": etag})


def build_health_probe_response(holds: bool, reason: str) -> web.Response:
    """Build the response to a load balancer's probe, with ``reason`` as one line of text.

    The status is 200 if ``holds`` is true, and 503 otherwise.
    """
    if holds:
        return web.Response(status=HTTPStatus.OK, text=reason + "\n")
    return web.Response(
        status=HTTPStatus.SERVICE_UNAVAILABLE, text=reason + "\n", headers={"Retry-After": str(RETRY_AFTER_SECONDS)}
    )


def build_no_content_response() -> web.Response:
    """Build a 204 response, which has no body."""
    return web.Response(status=HTTPStatus.NO_CONTENT)


def build_options_response(*methods: str) -> web.Response:
    """Build the response that lists the methods which a path allows."""
    return web.Response(status=HTTPStatus.OK, headers={"Allow": ", ".join(methods)})


def build_cors_preflight_response(methods: frozenset[str], headers: str) -> web.Response:
    """Build the response to a CORS preflight request.

    It lists the methods and headers that pages of another origin may use.

    Browsers may cache the response for ten minutes.
    """
    cors_headers = {"Access-Control-Allow-Methods": ", ".join(sorted(methods)), "Access-Control-Allow-Headers": headers}
    return web.Response(status=HTTPStatus.NO_CONTENT, headers={**cors_headers, "Access-Control-Max-Age": "600"})


def get_allowed_methods(error: BaseException | None) -> frozenset[str]:
    """Return the HTTP methods that a path allows, if ``error`` says that the router refused only the request's method.

    Return an empty set otherwise, for example if the path does not exist.
    """
    return frozenset(error.allowed_methods) if isinstance(error, web.HTTPMethodNotAllowed) else frozenset()


def build_routing_error_response(error: web.HTTPException, path: str) -> web.Response:
    """Build the response for a path that does not exist or does not allow this method."""
    if isinstance(error, web.HTTPMethodNotAllowed):
        allowed = ", ".join(sorted(error.allowed_methods))
        body = _build_refusal_body(Refused(Code.NOT_FOUND, (f"{path} takes {allowed}, not {error.method}",)))
        return _build_json_response(HTTPStatus.METHOD_NOT_ALLOWED, body, {"Allow": allowed})
    return build_refusal_response(Code.NOT_FOUND, f"nothing is served at {path[:200]}")


def build_peer_response(body: bytes) -> web.Response:
    """Build the msgpack response to another member's call.

    If the member has forwarded proposals, ``body`` contains one outcome for each.
    """
    return web.Response(status=HTTPStatus.OK, body=body, content_type="application/msgpack")


def encode_header_timeout_response(seconds: float) -> bytes:
    """Encode the raw response for a request whose headers did not arrive in time. No handler has seen the request."""
    reason = f"the request's headers took longer than {seconds:g} s"
    return _encode_refusal_with_close_header(HTTPStatus.REQUEST_TIMEOUT, Refused(Code.TOO_SLOW, (reason,)))


def encode_large_head_response(bytes_max: int) -> bytes:
    """Encode the raw response for a request whose headers are too large. No handler has seen the request."""
    reason = f"the request's headers have more than {bytes_max} bytes"
    return _encode_refusal_with_close_header(HTTPStatus.BAD_REQUEST, Refused(Code.MALFORMED, (reason,)))


def encode_tls_required_response() -> bytes:
    """Encode the raw response to plain HTTP on a port that accepts only TLS. No handler has seen the request."""
    reason = "this node does not serve plain HTTP (http.plain_http); use https:// with the same host and port"
    return _encode_refusal_with_close_header(HTTPStatus.BAD_REQUEST, Refused(Code.MALFORMED, (reason,)))


def _encode_refusal_with_close_header(status: HTTPStatus, refused: Refused) -> bytes:
    body = msgspec.json.encode(_build_refusal_body(refused))
    head = (
        f"HTTP/1.1 {status} {status.phrase}\r\n"
        f"Content-Type: {JSON_MEDIA_TYPE}\r\nContent-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + body


def is_cacheable(response: web.StreamResponse, size: int) -> TypeGuard[web.Response]:
    """Return whether the response can be reused for another reader.

    It must have status 200 and a complete body of at most `size` bytes.
    """
    body = response.body if isinstance(response, web.Response) else None
    return response.status == HTTPStatus.OK and isinstance(body, bytes) and len(body) <= size


def copy_response(response: web.Response) -> web.Response:
    """Copy a response, so that it can be sent to another reader."""
    return web.Response(status=response.status, body=response.body, headers=response.headers)


def _build_json_response(
    status: int, body: Mapping[str, Any], headers: Mapping[str, str] | None = None
) -> web.Response:
    response = web.Response(
        status=status, body=msgspec.json.encode(body), content_type=JSON_MEDIA_TYPE, headers=headers
    )
    if "code" in body:
        response[REFUSAL_CODE_KEY] = body["code"]
    if status in (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.REQUEST_ENTITY_TOO_LARGE):
        response.force_close()  # the rest of the body may still be on its way
    return response


def build_outcome_headers(answer: Answer) -> dict[str, str]:
    """Return the HTTP headers for an outcome."""
    if isinstance(answer, Accepted):
        return {INDEX_HEADER: str(answer.index), STATE_HASH_HEADER: answer.state_post_hash}
    if isinstance(answer, Unavailable):
        return {"Retry-After": str(max(1, answer.retry_after_s))}
    if isinstance(answer, Refused):
        head = {STATE_HASH_HEADER: answer.head} if answer.head else {}
        if answer.code in CLUSTER_CONDITION_CODES:
            return head | {"Retry-After": str(RETRY_AFTER_SECONDS)}
        if answer.opens_in_ms is not msgspec.UNSET:
            return head | {"Retry-After": str(max(1, ceil(answer.opens_in_ms / 1000)))}
        if STATUS[answer.code] == HTTPStatus.UNAUTHORIZED:
            return head | {"WWW-Authenticate": "Bearer" if answer.code == Code.UNSIGNED else "HMMM-Ed25519"}
        return head
    return {}


def scale_retry_after(response: web.StreamResponse, percent: int) -> None:
    """Lengthen the `Retry-After` header of ``response`` by ``percent`` percent.

    Change only refusals that are due to a rate limit, or to a busy or unavailable cluster.
    """
    if response.get(REFUSAL_CODE_KEY) in _PRESSURE_SCALED_CODES and (seconds := response.headers.get("Retry-After")):
        response.headers["Retry-After"] = str(int(seconds) + round(int(seconds) * percent / 100))


def is_ok_status(status: int) -> bool:
    """Return whether the HTTP status is 200."""
    return status == HTTPStatus.OK


def is_not_found_status(status: int) -> bool:
    """Return whether the HTTP status is 404."""
    return status == HTTPStatus.NOT_FOUND


def build_file_response(data: bytes, media: str, headers: Mapping[str, str]) -> web.Response:
    """Build the response with a static file of the web page."""
    return web.Response(body=data, content_type=media, charset="utf-8", headers=headers)


def build_encoded_json_response(
    data: bytes | AsyncIterator[bytes], headers: Mapping[str, str] | None = None
) -> web.Response:
    """Build a 200 response from JSON that is already encoded, either whole or in slices."""
    return web.Response(status=HTTPStatus.OK, body=data, content_type=JSON_MEDIA_TYPE, headers=headers)
