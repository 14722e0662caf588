"""Access to WHOOSH's routes: tokens and roles, rate limits, webhooks, and the rules for browsers.

The routes here are probes that only return their caller. Other files test the real routes.
"""

import hmac
from collections.abc import Iterable
from typing import Any

import jwt
import pytest
from aiohttp import web
from structlog.testing import capture_logs

from cluster.http import responses
from cluster.http.authorisation import get_whoosh_caller, requires
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.runtime.clock import ManualClock
from cluster.security import bearer_tokens
from cluster.security.bearer_tokens import BearerAccessConfig, JwtProvider
from cluster.security.permissions import Permission
from cluster.security.secret_files import SecretString
from tests.helpers.node.unreplicated_node import UnreplicatedNode
from tests.http.conftest import Caller, Reply, Serve

CI = "ci-0123456789abcdef0123"
ADMIN = "admin-0123456789abcdef01"
SEVEN = "seven-0123456789abcdef01"
SHARED = "a secret that both sides know, long enough"
ACCESS = BearerAccessConfig(
    bearer_tokens.parse_service_tokens(f"ci service {CI}\nroot admin {ADMIN}\nchorus-7 agent {SEVEN} agent=chorus-7"),
    provider=JwtProvider((bearer_tokens.build_jwt_key_from_shared_secret(SHARED),)),
)
OPEN = ACCESS._replace(anonymous=frozenset({"agent"}))
BOARD = "https://board.example"
SECRETS = (CI, ADMIN, SEVEN, SHARED, "between us")


def probe_for(*roles: str) -> Any:
    """A handler that returns its caller."""

    @requires(Permission.WHOOSH_ROLE, *roles)
    async def probe(request: web.Request) -> web.Response:
        caller = get_whoosh_caller(request)
        return responses.build_ok_response({"name": caller.name, "roles": sorted(caller.roles), "agent": caller.agent})

    return probe


@requires(Permission.WHOOSH_ROLE, "agent")
async def stream(request: web.Request) -> web.StreamResponse:
    """A WebSocket that sends one word."""
    socket = web.WebSocketResponse()
    await socket.prepare(request)
    await socket.send_str("hello")
    await socket.close()
    return socket


probe = probe_for(*bearer_tokens.WHOOSH_ROLES)
PROBES = (
    *(
        web.get(f"/api/v1/probe/{roles}", probe_for(*roles.split(",")))
        for roles in ("agent", "developer", "developer,service", "developer,agent")
    ),
    web.get("/api/v1/probe", probe),
    web.post("/api/v1/probe", probe),
    web.get("/api/v1/stream", stream),
    web.get("/apiary", probe),
)


def whoosh(**more: Any) -> WhooshSettings:
    return WhooshSettings(**{"access": ACCESS, "origins": (BOARD,), **more})


async def serve_probes(
    serve: Serve, whoosh: WhooshSettings, routes: Iterable[web.RouteDef] = PROBES, **node: Any
) -> Caller:
    return await serve(UnreplicatedNode(whoosh=whoosh, **node), routes=routes)


async def asked(ask: Caller, token: str = "", *, roles: str = "", method: str = "GET", **headers: str) -> Reply:
    shown = {"Authorization": f"Bearer {token}"} if token else {}
    path = f"/api/v1/probe/{roles}".rstrip("/")
    return await ask(method, path, checked=False, headers={**shown, **headers})


def issued(clock: ManualClock, seconds: int = 60, **more: Any) -> str:
    """A JWT of the provider that is valid for the given seconds by the node's clock."""
    said = {"sub": "ada", "roles": ["developer"], "exp": clock.wall_us() // 1_000_000 + seconds, **more}
    return jwt.encode(said, jwt.Key.load(SHARED, "HS256"), "HS256")


# --- tokens and roles -------------------------------------------------------------------------------------------------


async def test_a_token_gives_its_caller_a_name_and_roles(serve: Serve) -> None:
    clock = ManualClock()
    ask = await serve_probes(serve, whoosh(), clock=clock)
    ci = await asked(ask, CI, roles="developer,service")
    assert (ci.status, ci.body) == (200, {"name": "ci", "roles": ["service"], "agent": ""})
    assert (await asked(ask, ADMIN, roles="agent")).body["name"] == "root"
    assert (await asked(ask, SEVEN, roles="agent")).body["agent"] == "chorus-7"
    assert (await asked(ask, issued(clock), roles="developer")).body["name"] == "ada"
    assert (await asked(ask, issued(clock, -60), roles="developer")).status == 401, "it is over by the node's clock"
    assert (await asked(ask, CI)).status == 200, "where no role is named, any will do"


async def test_a_request_without_a_token_is_refused_with_help(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh())
    with capture_logs() as logged:
        reply = await asked(ask, roles="agent")
    assert (reply.status, reply.body["code"], reply.headers["WWW-Authenticate"]) == (401, "UNSIGNED", "Bearer")
    assert "roles agent; none was sent" in reply.body["reasons"][0] and "Bearer" in reply.body["help"]
    [line] = logged
    said = {"event": "refused", "code": "UNSIGNED", "method": "GET", "path": "/api/v1/probe/agent"}
    assert said.items() <= line.items() and line["address"] == "127.0.0.1"


async def test_anonymous_callers_have_only_the_anonymous_roles(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(access=OPEN))
    assert (await asked(ask, roles="agent")).body == {"name": "anonymous", "roles": ["agent"], "agent": ""}
    assert (await asked(ask, roles="developer")).status == 401
    assert (await asked(ask, "wrong", roles="agent")).status == 401, "a token that proves nothing is not none"


async def test_a_missing_role_gives_403_without_a_challenge(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh())
    with capture_logs() as logged:
        reply = await asked(ask, CI, roles="developer,agent")
    assert (reply.status, reply.body["code"]) == (403, "NOT_AUTHORISED")
    assert reply.body["reasons"] == ["ci needs one of the roles developer, agent; it has: service"]
    assert "WWW-Authenticate" not in reply.headers and len(logged) == 1
    clock = ManualClock()
    nothing = await asked(await serve_probes(serve, whoosh(), clock=clock), issued(clock, roles=["gardener"]))
    assert nothing.status == 403 and "none that is known here" in nothing.text


@pytest.mark.parametrize(
    "shown", ["Basic YTpi", "Bearer", "Bearer \u00e9", "Bearer a.b.c", f"Bearer {CI}x", "Bearer " + "a" * 8_000]
)
async def test_invalid_credentials_are_refused_and_not_repeated_in_the_answer(serve: Serve, shown: str) -> None:
    ask = await serve_probes(serve, whoosh(access=OPEN))
    with capture_logs() as logged:
        reply = await ask.get("/api/v1/probe", checked=False, headers={"Authorization": shown})
    assert reply.status == 401 and len(logged) == 1
    word = shown.partition(" ")[2]
    assert not any(len(secret) > 4 and secret in text for secret in (word, CI) for text in (reply.text, repr(logged)))


# --- rate limits ------------------------------------------------------------------------------------------------------


async def test_each_caller_has_its_own_rate_limit(serve: Serve) -> None:
    clock = ManualClock()
    ask = await serve_probes(serve, whoosh(access=OPEN, rate_per_minute=3), clock=clock)
    assert [(await asked(ask, CI)).status for _ in range(4)] == [200, 200, 200, 429]
    refused = await asked(ask, CI)
    assert (refused.body["code"], refused.headers["Retry-After"]) == ("RATE_LIMITED", "20")
    assert refused.body["reasons"] == [
        "caller ci at 127.0.0.1 may send 3 requests a minute on WHOOSH's routes to this node; try again in 20 s"
    ]
    assert (await asked(ask, SEVEN)).status == (await asked(ask)).status == 200, "no other caller waits"
    clock.advance(20)
    assert [(await asked(ask, CI)).status for _ in range(2)] == [200, 429]


async def test_machines_that_share_a_token_have_separate_limits(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(rate_per_minute=1), clock=ManualClock(), trusted_proxies=("127.0.0.1",))
    seen = [(await asked(ask, CI, **{"X-Forwarded-For": f"10.0.0.{host}"})).status for host in (1, 2, 1)]
    assert seen == [200, 200, 429]


async def test_refused_callers_count_towards_the_rate_limit(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(rate_per_minute=2), clock=ManualClock())
    assert [(await asked(ask, CI, roles="agent")).status for _ in range(3)] == [403, 403, 429]


async def test_the_rate_limit_of_an_address_slows_down_guessing_of_tokens(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(access=OPEN, rate_per_minute=2), clock=ManualClock())
    with capture_logs() as logged:
        assert [(await asked(ask, f"guess-{number}")).status for number in range(5)] == [401, 401, 429, 429, 429]
    assert len(logged) == 2, "nor can the log be filled"
    assert (await asked(ask)).status == 429, "an address without a token is one caller"
    assert (await asked(ask, CI)).status == 200, "a caller that proves a name has the share of that name"


# --- Gitea ------------------------------------------------------------------------------------------------------------

BODY = b'{"action": "opened"}'


def signature(secret: str = "between us", body: bytes = BODY) -> str:
    return hmac.new(secret.encode(), body, "sha256").hexdigest()


async def test_a_webhook_needs_a_signature_over_its_exact_bytes(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(gitea_secret=SecretString("between us")))
    known = {"X-Gitea-Signature": signature()}
    assert (await ask.post("/webhooks/gitea", BODY, checked=False, headers=known)).body["ignored"] is True
    with capture_logs() as logged:
        changed = await ask.post("/webhooks/gitea", BODY + b" ", checked=False, headers=known)
    assert (changed.status, changed.body["code"]) == (401, "BAD_SIGNATURE")
    assert changed.headers["WWW-Authenticate"] == "Gitea-HMAC-SHA256" and "issues.gitea_secret" in changed.body["help"]
    [line] = logged
    assert line["event"] == "refused" and signature() not in repr(line)


@pytest.mark.parametrize(
    ("sent", "code"),
    [
        ({}, "UNSIGNED"),
        ({"X-Gitea-Signature": ""}, "UNSIGNED"),
        ({"X-Gitea-Signature": signature("another")}, "BAD_SIGNATURE"),
        ({"X-Gitea-Signature": signature()[:-1]}, "BAD_SIGNATURE"),
        ({"X-Gitea-Signature": "sha256=" + signature()}, "BAD_SIGNATURE"),
        ({"X-Gitea-Signature": "\u00e9" * 64}, "BAD_SIGNATURE"),
        ({"X-Hub-Signature-256": signature(), "Authorization": f"Bearer {ADMIN}"}, "UNSIGNED"),
    ],
)
async def test_other_signature_headers_are_refused(serve: Serve, sent: dict[str, str], code: str) -> None:
    ask = await serve_probes(serve, whoosh(gitea_secret=SecretString("between us")))
    reply = await ask.post("/webhooks/gitea", BODY, checked=False, headers=sent)
    assert (reply.status, reply.body["code"]) == (401, code)


async def test_only_forged_webhooks_have_a_rate_limit(serve: Serve) -> None:
    node = {"gitea_secret": SecretString("between us"), "rate_per_minute": 2}
    ask = await serve_probes(serve, whoosh(**node), clock=ManualClock())
    forged, true = ({"X-Gitea-Signature": signature(secret)} for secret in ("x", "between us"))
    sent = [forged, forged, forged, true, true, true]
    answers = [await ask.post("/webhooks/gitea", BODY, checked=False, headers=each) for each in sent]
    assert [reply.status for reply in answers] == [401, 401, 429, 200, 200, 200]


# --- browsers ---------------------------------------------------------------------------------------------------------


async def test_every_answer_has_the_security_headers_for_browsers(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh())
    for path, status in {"/health": 200, "/state?projection=x": 400, "/nothing": 404, "/api/v1/probe": 401}.items():
        reply = await ask.get(path, checked=False)
        assert reply.status == status
        assert reply.headers["Content-Security-Policy"].startswith("default-src 'none'"), path
        assert reply.headers["X-Frame-Options"] == "DENY" and reply.headers["X-Content-Type-Options"] == "nosniff"
        assert reply.headers["Referrer-Policy"] == "no-referrer"
        assert reply.headers.get("Cache-Control") == ("no-store" if path.startswith("/api/") else None)
    assert (await ask.post("/state", {}, checked=False)).headers["X-Frame-Options"] == "DENY"


async def preflight(ask: Caller, path: str, *, origin: str = BOARD, method: str = "POST") -> Reply:
    asks = {"Origin": origin, "Access-Control-Request-Method": method}
    return await ask("OPTIONS", path, checked=False, headers=asks)


async def test_pages_of_a_listed_origin_may_send_requests_and_read_answers(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh())
    reply = await preflight(ask, "/api/v1/probe")
    assert (reply.status, reply.text) == (204, "")
    assert reply.headers["Access-Control-Allow-Origin"] == BOARD and reply.headers["Vary"] == "Origin"
    assert reply.headers["Access-Control-Allow-Methods"] == "GET, HEAD, POST", "what the router has there"
    assert {"Authorization", "Content-Type", "X-Swoosh-Idem-Key"} <= set(
        reply.headers["Access-Control-Allow-Headers"].split(", ")
    )
    assert "Access-Control-Allow-Credentials" not in reply.headers
    read = await asked(ask, CI, Origin=BOARD)
    assert read.status == 200 and read.headers["Access-Control-Allow-Origin"] == BOARD
    assert "Retry-After" in read.headers["Access-Control-Expose-Headers"]
    denied = await asked(ask, "wrong", Origin=BOARD)
    assert denied.headers["Access-Control-Allow-Origin"] == BOARD, "so that the page can read why"
    assert (await preflight(ask, "/api/v1/stream")).status == 204


@pytest.mark.parametrize("origin", ["https://evil.example", f"{BOARD}.evil.example", "null", "*", "", BOARD.upper()])
async def test_pages_of_other_origins_cannot_read_answers(serve: Serve, origin: str) -> None:
    ask = await serve_probes(serve, whoosh())
    reply = await preflight(ask, "/api/v1/probe", origin=origin)
    assert reply.status == 403 and "whoosh.origins" in reply.body["help"]
    read = await asked(ask, CI, Origin=origin)
    assert read.status == 200, "what is no page may name any origin; a browser keeps the answer from the page"
    for each in (reply, read):
        assert "Access-Control-Allow-Origin" not in each.headers and each.headers["Vary"] == "Origin"


async def test_pages_of_other_origins_count_towards_the_rate_limit(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(rate_per_minute=2), clock=ManualClock())
    with capture_logs() as logged:
        replies = [await preflight(ask, "/api/v1/probe", origin="https://evil.example") for _ in range(4)]
    assert [reply.status for reply in replies] == [403, 403, 429, 429] and len(logged) == 2


async def test_options_on_other_routes_work_as_before(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh())
    for path in ("/state", "/transition", "/apiary"):
        reply = await preflight(ask, path)
        assert reply.status == 405 and "Access-Control-Allow-Origin" not in reply.headers, path
    assert (await preflight(ask, "/api/v1/nothing")).status == 404
    plain = await ask("OPTIONS", "/api/v1/probe", checked=False, headers={"Origin": BOARD})
    assert plain.status == 405 and plain.headers["Allow"] == "GET, HEAD, POST"
    assert (await preflight(ask, "/health/live")).headers["Allow"] == "GET, HEAD, OPTIONS"


async def test_a_cold_node_answers_preflight_requests(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(), has_caught_up=False, unready_reasons=["behind"])
    assert (await preflight(ask, "/api/v1/probe")).status == 204
    assert (await asked(ask, CI)).status == 503


async def test_only_pages_of_listed_origins_may_open_a_websocket(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(access=OPEN))
    path = ask.base + "/api/v1/stream"
    for headers in ({}, {"Origin": BOARD}):
        async with ask.session.ws_connect(path, headers=headers) as socket:
            assert (await socket.receive_str()) == "hello"
    upgrade = {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": "MDEyMzQ1Njc4OWFiY2RlZg==",
    }
    reply = await ask.get("/api/v1/stream", checked=False, headers={**upgrade, "Origin": "https://evil.example"})
    assert reply.status == 403 and "https://evil.example" in reply.text


# --- other routes -----------------------------------------------------------------------------------------------------


async def test_a_whoosh_token_also_allows_reads(serve: Serve) -> None:
    clock = ManualClock()
    ask = await serve_probes(serve, whoosh(access=OPEN), read_tokens=("reader",), clock=clock)
    for token in ("reader", CI, SEVEN, issued(clock)):
        assert (await ask.get("/state", headers={"Authorization": f"Bearer {token}"})).status == 200
    for token in ("wrong", issued(clock, -60), issued(clock, roles=["gardener"]), "a.b.c"):
        assert (await ask.get("/state", headers={"Authorization": f"Bearer {token}"})).status == 401
    assert (await ask.get("/state")).status == 401, "what everybody may do there is no token"


async def test_whoosh_routes_keep_their_own_tokens_if_reads_need_one(serve: Serve) -> None:
    ask = await serve_probes(serve, whoosh(access=OPEN), read_tokens=("reader-0123456789",))
    assert (await asked(ask, roles="agent")).body["name"] == "anonymous"
    assert (await asked(ask, "reader-0123456789", roles="agent")).status == 401


@pytest.mark.parametrize(
    ("sent", "echoed"),
    [("7f3a-1", True), ("x" * 128, True), ("x" * 129, False), ("two words", False), ("\u00e9", False), ("", False)],
)
async def test_an_answer_repeats_a_valid_request_id(serve: Serve, sent: str, echoed: bool) -> None:
    ask = await serve_probes(serve, whoosh())
    for path in ("/health", "/api/v1/probe", "/nothing"):
        reply = await ask.get(path, checked=False, headers={"X-Request-Id": sent})
        assert reply.headers.get("X-Request-Id") == (sent if echoed else None)
