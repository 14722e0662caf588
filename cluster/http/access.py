"""Access control for WHOOSH's routes: tokens, webhook signatures, CORS, and the security headers of every response.

Every route of WHOOSH calls `authorise` before it reads anything else. A request without a valid token counts against
the rate limit of its address, one with a valid token against that of its caller there. The request is counted before
the answer is given, so guessing tokens is slow, and so is filling the log with failures. Nothing here may repeat a
token, a signature or a secret, and nothing here judges a proposal.
"""

from __future__ import annotations

from collections.abc import Callable

from aiohttp import web

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.http import responses
from cluster.http.rate import charge_caller
from cluster.http.request import LIMITS, NODE, stream_body
from cluster.security.bearer_tokens import ANONYMOUS, ROLES, Caller, Unknown, identify
from swoosh.inputs import is_printable
from swoosh.outcome import ADVICE, Code

REQUEST_ID_HEADER = "X-Request-Id"
REQUEST_ID_CHARS_MAX = 128

_FOLDERS = ("/api/v1/", "/webhooks/")
_PATHS = frozenset({"/admin/health/details", "/command"})

TO_BROWSERS = {
    "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
}
_MAY_BE_SENT = (
    "Authorization, Content-Type, Idempotency-Key, X-Swoosh-Idem-Key, X-Swoosh-HLC, X-Swoosh-Window-Id, X-Request-Id"
)
_MAY_BE_READ = (
    "Retry-After, X-Request-Id, X-Swoosh-Node, X-Swoosh-Leader, X-Swoosh-Index, X-Swoosh-State-Hash, X-Swoosh-First-Seq"
)
_ADVICE = {
    Code.UNSIGNED: "send Authorization: Bearer and a service token or JWT that this node knows",
    Code.NOT_AUTHORISED: "use a token with one of the roles in the reasons, or for the agent it is about",
}


class Denied(responses.Ended):
    """The caller is unknown, or may not do this.

    Args:
        do: what the caller or the operator can do about it.
        challenge: how the caller can authenticate (RFC 9110 `WWW-Authenticate`), for answers of 401.
    """

    def __init__(self, code: Code, reason: str, *, do: str = "", challenge: str = "Bearer") -> None:
        super().__init__(responses.denied(code, reason, do or _ADVICE.get(code, ADVICE[code].do), challenge))


def is_of_whoosh(path: str) -> bool:
    """Whether a path is one of the routes that WHOOSH had."""
    return path in _PATHS or path.startswith(_FOLDERS)


# --- callers ----------------------------------------------------------------------------------------------------------


def authorise(request: web.Request, *roles: str) -> Caller:
    """Identify the caller of a request and check that it has one of `roles`, or any role if none is given.

    Raises:
        Denied: the caller is unknown or lacks the role.
        Ended: the caller sent too many requests.
    """
    node = request.app[NODE]
    access = node.config.whoosh.access
    try:
        caller = identify(access, request.headers.get("Authorization", ""), node.clock.wall_us() // 1_000_000)
    except Unknown as error:
        charge_caller(request, "")
        raise Denied(Code.UNSIGNED, str(error)) from None
    charge_caller(request, "" if caller.name == ANONYMOUS else caller.name)
    _check_origin(request)
    wanted = roles or ROLES
    if caller.may(*wanted):
        return caller
    if caller.name == ANONYMOUS:
        raise Denied(Code.UNSIGNED, f"this needs a token with one of the roles {', '.join(wanted)}; none was sent")
    held = ", ".join(sorted(caller.roles)) or "none that is known here"
    raise Denied(Code.NOT_AUTHORISED, f"{caller.name} needs one of the roles {', '.join(wanted)}; held: {held}")


def holds_token(request: web.Request) -> bool:
    """Whether a request carries a valid token of a caller that has a role."""
    node, shown = request.app[NODE], request.headers.get("Authorization", "")
    try:
        caller = identify(node.config.whoosh.access, shown, node.clock.wall_us() // 1_000_000)
    except Unknown:
        return False
    return caller.name != ANONYMOUS and bool(caller.roles)


def _check_origin(request: web.Request) -> None:
    """Refuse WebSockets from pages of unlisted origins. Browsers let any page open a WebSocket to any server and read
    from it, so the server has to check.

    Raises:
        Denied: the page's origin is not listed.
    """
    origin = request.headers.get("Origin")
    opens = request.headers.get("Upgrade", "").lower() == "websocket"
    if opens and origin is not None and not _is_listed(request, origin):
        raise _foreign(origin)


def _is_listed(request: web.Request, origin: str) -> bool:
    return origin in request.app[NODE].config.whoosh.origins


def _foreign(origin: str) -> Denied:
    reason = f"pages of {origin[:120]!r} may not call this node"
    return Denied(Code.NOT_AUTHORISED, reason, do="an operator adds the origin to whoosh.origins of every node")


async def verify_webhook(request: web.Request, forge: str, take: Callable[[bytes], None]) -> None:
    """Read the body of a webhook, handing it to ``take`` in pieces, and check that the forge sent it. With two secrets
    configured, either will do.

    Raises:
        Denied: the signature is missing or wrong, or this node has no secret configured.
        Malformed: the body is too slow, or ``take`` refuses it.
        Ended: too many requests came.
    """
    node, name = request.app[NODE], WEBHOOK_READERS[forge].name
    config, key = node.config, f"issues.{forge}_secret"
    secrets = [config.issues.secrets.get(forge, ""), config.whoosh.gitea_secret if forge == "gitea" else ""]
    seals = [WEBHOOK_READERS[forge].make_verifier(secret, request.headers) for secret in secrets if secret]
    if not seals:
        charge_caller(request, "")
        do = f"an operator sets {key} of every node to the secret of the webhook"
        raise Denied(Code.NOT_IMPLEMENTED, f"this node has no {name} secret, so it cannot verify webhooks", do=do)

    def check_and_take(piece: bytes) -> None:
        for seal in seals:
            seal.take(piece)
        take(piece)

    await stream_body(request, check_and_take, node.clock, request.app[LIMITS].body)
    if any(seal.holds() for seal in seals):
        return  # without a limit: forges do not send an event again
    charge_caller(request, "")
    do = f"give {name}'s webhook the secret of {key}; the signature is over the body as sent"
    header, challenge = seals[0].header, f"{name}-HMAC-SHA256"
    if not seals[0].shown:
        raise Denied(Code.UNSIGNED, f"{header} is missing", do=do, challenge=challenge)
    raise Denied(
        Code.BAD_SIGNATURE, f"{header} does not fit this body and the secret of this node", do=do, challenge=challenge
    )


# --- browsers ---------------------------------------------------------------------------------------------------------


def answer_preflight(request: web.Request) -> None:
    """Answer an OPTIONS request if it is a CORS preflight for one of WHOOSH's routes. Others go to their handler.

    The router says which methods a path has, so a new route needs no code here.

    Raises:
        Ended: with the answer to the preflight.
    """
    methods = responses.methods_of(request.match_info.http_exception)
    if not ("Access-Control-Request-Method" in request.headers and methods and is_of_whoosh(request.path)):
        return
    origin = request.headers.get("Origin", "")
    if not _is_listed(request, origin):
        charge_caller(request, "")
        raise _foreign(origin)
    raise responses.Ended(responses.preflight(methods, _MAY_BE_SENT))


def add_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Add the headers that every response carries, errors included."""
    headers = response.headers
    for name, value in TO_BROWSERS.items():
        headers.setdefault(name, value)
    asked_as = request.headers.get(REQUEST_ID_HEADER, "")
    if 0 < len(asked_as) <= REQUEST_ID_CHARS_MAX and is_printable(asked_as):
        headers[REQUEST_ID_HEADER] = asked_as
    if not is_of_whoosh(request.path):
        return
    headers.setdefault("Cache-Control", "no-store")
    headers.add("Vary", "Origin")
    origin = request.headers.get("Origin")
    if origin is not None and _is_listed(request, origin):
        headers["Access-Control-Allow-Origin"] = origin
        headers["Access-Control-Expose-Headers"] = _MAY_BE_READ
