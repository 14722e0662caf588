"""Verifies the signatures of webhooks, and applies the rules for browsers (CORS) to WHOOSH's routes.

A forged webhook counts against the rate limit of its IP address. Nothing here may echo a token, a signature or a
secret. authorisation.py handles tokens.
"""

from collections.abc import Callable

from aiohttp import web

from cluster.agents.forges.webhooks import WEBHOOK_READERS
from cluster.events.credentials import RefusedCredential
from cluster.events.event import CredentialFailure
from cluster.http import responses
from cluster.http.rate import charge_whoosh_rate_limit, get_client_address
from cluster.http.request import LIMITS_APP_KEY, NODE_APP_KEY, stream_body_to_callback
from cluster.security.webhook_seals import WebhookVerifier
from swoosh.inputs import is_printable
from swoosh.outcome import Code

REQUEST_ID_HEADER = "X-Request-Id"
REQUEST_ID_CHARS_MAX = 128

_WHOOSH_PATH_PREFIXES = ("/api/v1/", "/webhooks/")
_WHOOSH_EXACT_PATHS = frozenset({"/admin/health/details", "/command"})

BROWSER_SECURITY_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
}
_CORS_ALLOWED_HEADERS = (
    "Authorization, Content-Type, Idempotency-Key, X-Swoosh-Idem-Key, X-Swoosh-HLC, X-Swoosh-Window-Id, X-Request-Id"
)
_CORS_EXPOSED_HEADERS = (
    "Retry-After, X-Request-Id, X-Swoosh-Node, X-Swoosh-Leader, X-Swoosh-Index, X-Swoosh-State-Hash, X-Swoosh-First-Seq"
)


class HttpAccessDenied(responses.EarlyResponse):
    """Ends a request because the caller is unknown or lacks the permission.

    Args:
        do: Tells the caller or the operator how to fix it.
        challenge: Tells the caller how to authenticate, in a 401 response (RFC 9110 `WWW-Authenticate`).
    """

    def __init__(self, code: Code, reason: str, *, do: str, challenge: str = "Bearer") -> None:
        super().__init__(responses.build_access_denied_response(code, reason, do, challenge))


def is_whoosh_path(path: str) -> bool:
    """Return whether a path is one of the routes that WHOOSH had."""
    return path in _WHOOSH_EXACT_PATHS or path.startswith(_WHOOSH_PATH_PREFIXES)


# --- callers ----------------------------------------------------------------------------------------------------------


def require_allowed_websocket_origin(request: web.Request) -> None:
    """Refuse a WebSocket request from a web page whose origin is not listed in `whoosh.origins`.

    Browsers let any page open a WebSocket to any server and read from it, so the server has to check the origin.

    Raises:
        HttpAccessDenied: The page's origin is not listed.
    """
    origin = request.headers.get("Origin")
    opens = request.headers.get("Upgrade", "").lower() == "websocket"
    if opens and origin is not None and not _is_allowed_origin(request, origin):
        raise _build_forbidden_origin_error(origin)


def _is_allowed_origin(request: web.Request, origin: str) -> bool:
    return origin in request.app[NODE_APP_KEY].config.whoosh.origins


def _build_forbidden_origin_error(origin: str) -> HttpAccessDenied:
    reason = f"pages of {origin[:120]!r} may not call this node"
    return HttpAccessDenied(
        Code.NOT_AUTHORISED, reason, do="an operator adds the origin to whoosh.origins of every node"
    )


def create_webhook_verifiers(request: web.Request, forge: str) -> list[WebhookVerifier]:
    """Create a verifier of the request's signature for each secret that this node has for ``forge``."""
    config = request.app[NODE_APP_KEY].config
    secrets = [config.issues.secrets_by_forge.get(forge, ""), config.whoosh.gitea_secret if forge == "gitea" else ""]
    return [WEBHOOK_READERS[forge].create_signature_verifier(secret, request.headers) for secret in secrets if secret]


async def read_and_verify_webhook(request: web.Request, forge: str, take: Callable[[bytes], None]) -> None:
    """Read the body of a webhook request, and verify by its signature that ``forge`` sent it.

    Pass the body to ``take`` in chunks. If two secrets are configured for the forge, accept a signature with either
    secret.

    Raises:
        HttpAccessDenied: The signature is missing or wrong, or this node has no secret for the forge.
        Malformed: The body arrives too slowly, or ``take`` refuses it.
        EarlyResponse: The sender has sent too many requests.
    """
    node = request.app[NODE_APP_KEY]
    name = WEBHOOK_READERS[forge].name
    key = f"issues.{forge}_secret"
    verifiers = create_webhook_verifiers(request, forge)
    if not verifiers:
        charge_whoosh_rate_limit(request, "")
        do = f"an operator sets {key} of every node to the secret of the webhook"
        raise HttpAccessDenied(
            Code.NOT_IMPLEMENTED, f"this node has no {name} secret, so it cannot verify webhooks", do=do
        )

    def check_and_take(piece: bytes) -> None:
        for verifier in verifiers:
            verifier.add_body_chunk(piece)
        take(piece)

    await stream_body_to_callback(request, check_and_take, node.clock, request.app[LIMITS_APP_KEY].body)
    if any(verifier.is_valid() for verifier in verifiers):
        return  # without a limit: forges do not send an event again
    charge_whoosh_rate_limit(request, "")
    do = f"give {name}'s webhook the secret of {key}; the signature is over the body as sent"
    header = verifiers[0].header
    challenge = f"{name}-HMAC-SHA256"
    if not verifiers[0].shown:
        raise HttpAccessDenied(Code.UNSIGNED, f"{header} is missing", do=do, challenge=challenge)
    node.refused_credentials.record(
        RefusedCredential(CredentialFailure.BAD_SIGNATURE, get_client_address(request), name=f"{name}'s webhook")
    )
    raise HttpAccessDenied(
        Code.BAD_SIGNATURE, f"{header} does not match this body and the secret of this node", do=do, challenge=challenge
    )


# --- browsers ---------------------------------------------------------------------------------------------------------


def answer_cors_preflight(request: web.Request) -> None:
    """Answer an OPTIONS request if it is a CORS preflight for one of WHOOSH's routes. Do nothing for any other request.

    The allowed methods come from the router, so a new route needs no code here.

    Raises:
        EarlyResponse: The exception carries the response to the preflight.
    """
    methods = responses.get_allowed_methods(request.match_info.http_exception)
    if not ("Access-Control-Request-Method" in request.headers and methods and is_whoosh_path(request.path)):
        return
    origin = request.headers.get("Origin", "")
    if not _is_allowed_origin(request, origin):
        charge_whoosh_rate_limit(request, "")
        raise _build_forbidden_origin_error(origin)
    raise responses.EarlyResponse(responses.build_cors_preflight_response(methods, _CORS_ALLOWED_HEADERS))


def add_request_id_and_cors_headers(request: web.Request, response: web.StreamResponse) -> None:
    """Repeat the request's id in the response. On WHOOSH's routes, also add the CORS and cache headers."""
    headers = response.headers
    request_id = request.headers.get(REQUEST_ID_HEADER, "")
    if 0 < len(request_id) <= REQUEST_ID_CHARS_MAX and is_printable(request_id):
        headers[REQUEST_ID_HEADER] = request_id
    if not is_whoosh_path(request.path):
        return
    headers.setdefault("Cache-Control", "no-store")
    headers.add("Vary", "Origin")
    origin = request.headers.get("Origin")
    if origin is not None and _is_allowed_origin(request, origin):
        headers["Access-Control-Allow-Origin"] = origin
        headers["Access-Control-Expose-Headers"] = _CORS_EXPOSED_HEADERS
