"""The HTTP below the forges' clients: what is sent where and when, and what is said if that fails."""

import asyncio
import ssl
import subprocess
from email.utils import formatdate

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from cluster.agents.forges import http, transport
from cluster.agents.forges.address import derive_forge_address
from cluster.agents.forges.backoff import ForgeBackoff, ForgeThrottled
from cluster.agents.forges.interface import (
    ForgeError,
    ForgeItemNotFound,
    ForgeUnusable,
    TokenLacksPermission,
    TokenRefused,
)
from cluster.agents.forges.registry import create_forge_client
from cluster.agents.forges.transport import ForgeRequest, NoForgeResponse
from cluster.runtime.clock import ManualClock
from swoosh.client.proxies import find_environment_proxy
from tests.helpers.common.running import turns
from tests.helpers.common.web import served
from tests.helpers.needs import needs
from tests.helpers.standins.forge_servers.github import GitHubServer
from tests.helpers.standins.forge_servers.gitlab import GitLabServer
from tests.helpers.standins.forge_servers.server import reply_of

NOW = GitHubServer().now_ms // 1000


def answer_with(server, reply):
    server.interfere = lambda request: reply


def client_with(server, token, send=None):
    return create_forge_client(
        derive_forge_address(server.kind, server.remote), token, server.clock, send or server.send
    )


async def pause_of(forge):
    with pytest.raises(ForgeUnusable) as raised:
        await forge.list_open_pulls()
    return raised.value


# --- conditional requests and pages -----------------------------------------------------------------------------------


async def test_what_has_not_changed_comes_from_a_bounded_cache(monkeypatch):
    monkeypatch.setattr(http, "CACHE_ENTRIES_MAX", 2)
    server = GitHubServer()
    statuses = []
    one, two, three = (server.open_issue("ada", title) for title in ("One", "Two", "Three"))

    async def send(request):
        reply = await server.send(request)
        statuses.append(reply.status)
        return reply

    async def token():
        return server.tokens["ada"]

    forge = client_with(server, token, send)
    titles = [(await forge.issue(number)).title for number in (one, two, one, three, one, two)]
    assert titles == ["One", "Two", "One", "Three", "One", "Two"]
    assert statuses == [200, 200, 304, 200, 304, 200]


async def test_an_item_after_a_full_page_that_has_not_changed_is_found():
    server = GitHubServer()
    forge = server.client()
    number = server.open_issue("ada", "Title")
    for count in (100, 1):
        for _ in range(count):
            server.comment("ada", number, "Text")
        assert len((await forge.read_issue_conversation(number)).comments) == len(server.comments(number))


async def test_of_a_link_to_the_next_page_only_the_query_is_used():
    server = GitHubServer()
    link = '<https://other.example/a?page=1>; rel="prev", <https://other.example/a?after=x%3D>; rel="next"'
    pages = iter([reply_of(200, [{"number": 1}], link=link), reply_of(200, [{"number": 1}, {"number": 2}])])
    server.interfere = lambda request: next(pages)
    assert [each.number for each in await server.client().list_open_pulls()] == [1, 2]
    assert server.requests[1] == ("GET", f"{server.api}/repos/ada/atlas/pulls?after=x%3D")


@pytest.mark.parametrize("make", [GitHubServer, GitLabServer])
async def test_a_poll_at_rest_is_one_request_however_much_changed_at_once(make):
    server = make()
    server.step_ms, forge = 0, server.client()
    for each in range(120):
        server.open_issue("ada", "Title")
        server.items[server.open_issue("ada", "Title")].branch = f"branch-{each}"
    server.pass_time(70)
    for changed in (forge.list_changed_issues, forge.list_changed_pulls):
        since_ms = max(each.updated_ms for each in await changed(0))
        server.requests.clear()
        assert await changed(since_ms) == []
        assert len(server.requests) == 1


# --- pauses -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("reply", "seconds"),
    [
        (reply_of(403, retry_after=600, x_ratelimit_remaining=0), 600),
        (reply_of(429, retry_after=formatdate(NOW + 90, usegmt=True)), 90),
        (reply_of(403, x_ratelimit_remaining=0, x_ratelimit_reset=NOW + 1_200), 1_201),
        (reply_of(429, ratelimit_remaining=0, ratelimit_reset=NOW + 30), 31),
        (reply_of(429, ratelimit_remaining=0, ratelimit_reset=30), 31),
        (reply_of(403, {"message": "You have exceeded a secondary rate limit."}, x_ratelimit_remaining=4_000), 60),
        (reply_of(429, retry_after="soon"), 60),
        (reply_of(429, x_ratelimit_remaining=0, x_ratelimit_reset=NOW - 5), 60),
        (reply_of(429, retry_after=10**9), 3_600),
        (reply_of(503, retry_after=120), 120),
    ],
)
async def test_nothing_is_sent_for_as_long_as_the_forge_asks(reply, seconds):
    server = GitHubServer()
    forge = server.client()
    answer_with(server, reply)
    first = await pause_of(forge)
    assert first.wait_seconds == seconds
    answer_with(server, None)
    server.clock.advance(seconds - 1)
    again = await pause_of(forge)
    assert (str(again), again.wait_seconds) == (str(first), 1)
    with pytest.raises(ForgeUnusable):
        await forge.close_issue(1)
    assert len(server.requests) == 1
    server.clock.advance(1)
    assert await forge.list_open_pulls() == []


async def test_the_last_request_of_a_rate_limit_is_answered_and_the_next_one_waits():
    server = GitHubServer()
    forge = server.client()
    answer_with(server, reply_of(200, [], x_ratelimit_remaining=0, x_ratelimit_reset=NOW + 99))
    assert await forge.list_open_pulls() == []
    assert (await pause_of(forge)).wait_seconds == 100
    assert len(server.requests) == 1


async def test_pauses_grow_while_the_forge_is_down_and_start_over_afterwards():
    server = GitLabServer()
    forge = server.client()
    pauses = []
    for is_down in [True] * 7 + [False, True]:
        server.is_down = is_down
        if is_down:
            pauses.append((await pause_of(forge)).wait_seconds)
            server.clock.advance(pauses[-1])
        else:
            await forge.list_open_pulls()
    assert pauses == [2, 4, 8, 16, 32, 60, 60, 2]


def test_a_short_pause_does_not_end_a_longer_one():
    clock = ManualClock()
    backoff = ForgeBackoff(clock)
    backoff.pause_requests("it throttles", 600)
    backoff.pause_requests("another request has timed out", 2)
    clock.advance(599)
    with pytest.raises(ForgeUnusable, match="it throttles"):
        backoff.raise_if_paused()


async def test_one_failing_item_pauses_nothing_but_a_forge_that_always_fails_is_down():
    server = GitHubServer()
    forge = server.client()
    answer_with(server, reply_of(500))
    for _ in range(http.SERVER_ERRORS_MAX - 1):
        with pytest.raises(ForgeError, match="has failed at GET") as raised:
            await forge.read_pull_request(1)
        assert not isinstance(raised.value, ForgeUnusable)
    assert "is down (HTTP 500)" in str(await pause_of(forge))


async def test_a_write_without_an_answer_is_not_sent_again():
    server = GitHubServer()
    forge = server.client()
    server.lose_answers = 1
    server.commit("ada", "work")
    with pytest.raises(ForgeUnusable):
        await forge.open_pull_request("work", "main", "Title", "")
    assert len(server.writes) == len(server.pulls()) == 1
    server.clock.advance(2)
    assert (await forge.open_pull_request("work", "main", "Title", "")).number == server.pulls()[0].number


async def test_writes_to_github_are_a_second_apart():
    server = GitHubServer()
    number = server.open_issue("ada", "Title")

    async def token():
        return server.tokens["ada"]

    forge = client_with(server, token)
    writing = asyncio.gather(*(forge.comment_on_issue(number, "Text") for _ in range(3)))
    for expected in (1, 2, 3):
        await turns(5)
        assert len(server.writes) == expected
        server.clock.advance(1)
    await writing


# --- the token --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("make", [GitHubServer, GitLabServer])
async def test_a_renewed_token_is_taken_up(make):
    server = make()
    stored = server.tokens["ada"]
    asked = []

    async def token():
        asked.append(stored)
        return f"{stored}\n"

    forge = client_with(server, token)
    await forge.list_open_pulls()
    await forge.list_open_pulls()
    assert len(asked) == 1
    server.tokens["ada"] = "f" * 64
    assert isinstance(await pause_of(forge), TokenRefused)
    stored = server.tokens["ada"]
    assert isinstance(await pause_of(forge), TokenRefused), "the pause has not ended"
    server.clock.advance(2)
    assert await forge.list_open_pulls() == []


@pytest.mark.parametrize("token", [" ", "two\nlines", "sécret"])
async def test_what_cannot_be_a_token_is_not_sent(token):
    server = GitHubServer()
    assert "characters that no token has" in str(await pause_of(server.client(token=token)))
    assert server.requests == []


@pytest.mark.parametrize("status", [302, 400, 401, 403, 404, 422, 500, 502])
async def test_no_message_has_the_token_even_if_the_forge_quotes_it(status):
    server = GitHubServer()
    token = server.tokens["ada"]
    answer_with(server, reply_of(status, {"message": f"{'x' * 140} {token}\n" * 3}, location=f"https://a.test/{token}"))
    with pytest.raises(ForgeError) as raised:
        await server.client().list_open_pulls()
    assert token[:8] not in str(raised.value) and "\n" not in str(raised.value)


@pytest.mark.parametrize("make", [GitHubServer, GitLabServer])
async def test_an_overwritten_token_file_ends_the_old_accounts_pause(make):
    server = make()
    stored = server.tokens["ada"]

    async def token():
        return stored

    forge = client_with(server, token)
    forge.watch_token_file(lambda: stored)
    assert (await forge.read_repository()).user == "ada"
    answer_with(server, reply_of(429, retry_after="3600"))
    pause = await pause_of(forge)
    assert isinstance(pause, ForgeThrottled)
    assert pause.wait_seconds == http.TOKEN_FILE_SECONDS
    answer_with(server, None)
    assert isinstance(await pause_of(forge), ForgeThrottled)
    stored = server.tokens["grace"]
    assert (await forge.read_repository()).user == "grace"
    assert forge.token_changes == 1


async def test_a_missing_right_is_named():
    github = GitHubServer()
    gitlab = GitLabServer()
    with pytest.raises(TokenLacksPermission, match="Give the token the permission issues=write"):
        await github.client("eve").ensure_label("swoosh", "")
    answer_with(github, reply_of(200, {"default_branch": "main"}, x_oauth_scopes="read:org, repo:status"))
    with pytest.raises(TokenLacksPermission, match="Give it the scope repo"):
        await github.client().read_repository()
    gitlab.scopes = ["read_api"]
    with pytest.raises(TokenLacksPermission, match="Give it the scope api"):
        await gitlab.client().read_repository()


async def test_the_user_token_of_an_app_has_an_empty_list_of_scopes():
    """That is the token of a Codespace; see cli/cli#2207."""
    github = GitHubServer()
    found = {"default_branch": "main", "permissions": {"push": True}}
    answer_with(github, reply_of(200, found, x_oauth_scopes=""))
    assert (await github.client().read_repository()).may_push


# --- redirects and odd answers ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("make", [GitHubServer, GitLabServer])
async def test_a_repository_with_a_new_owner_is_followed(make):
    server = make()
    number = server.open_pull("ada", "work")
    forge = server.client()
    writing = server.client()
    server.rename("team/globe")
    assert (await forge.find_pull_request("work", "main")).number == number
    await writing.comment_on_pull(number, "Text")
    assert server.comments(number) == [("ada", "Text")]
    server.requests.clear()
    await forge.read_pull_request(number)
    assert len(server.requests) == 1


async def test_an_issue_that_has_moved_is_not_followed():
    server = GitHubServer()
    moved = reply_of(301, location=f"{server.api}/repositories/8/issues/5")
    server.interfere = lambda request: moved if "/issues/" in request.url else None
    for attempt in (server.client().issue(1), server.client().comment_on_issue(1, "Text")):
        with pytest.raises(ForgeItemNotFound):
            await attempt
    assert not any("/repositories/" in url for _, url in server.requests)


@pytest.mark.parametrize(
    "elsewhere",
    ["https://other.example/api/v3/a", "http://forge.example/api/v3/a", "//other.example/api/v3/a", "/login"],
)
async def test_a_redirect_out_of_the_api_is_not_followed(elsewhere):
    server = GitHubServer()
    answer_with(server, reply_of(302, location=elsewhere))
    with pytest.raises(ForgeError, match="where SWOOSH does not send the token"):
        await server.client().list_open_pulls()
    assert all(url.startswith(f"{server.api}/repos/") for _, url in server.requests)


@pytest.mark.parametrize("body", [b"<html>Sign in</html>", b"", b'[{"number": 1', b"{}"])
async def test_an_answer_that_is_no_list_is_not_taken_for_an_empty_one(body):
    server = GitHubServer()
    answer_with(server, reply_of(200, body))
    with pytest.raises(ForgeError, match="does not answer as the API of GitHub"):
        await server.client().list_labelled_issues("swoosh")


# --- the network ------------------------------------------------------------------------------------------------------


def application(handler):
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", handler)
    return app


@pytest.fixture
def without_proxies(monkeypatch):
    for name in ("http_proxy", "https_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


async def test_the_proxy_of_the_environment_is_used(monkeypatch, without_proxies):
    async def proxy(request):
        if request.method == "CONNECT":
            return web.Response(status=403)
        return web.Response(text=f"{request.host} {request.headers['Proxy-Authorization']}")

    runner = web.ServerRunner(web.Server(proxy, access_log=None))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        for name in ("HTTP_PROXY", "HTTPS_PROXY"):
            monkeypatch.setenv(name, f"me:secret@127.0.0.1:{runner.addresses[0][1]}")
        reply = await transport.send_forge_request(ForgeRequest("GET", "http://forge.example/", {}))
        assert reply.body == b"forge.example Basic bWU6c2VjcmV0"
        with pytest.raises(NoForgeResponse, match="the proxy answers HTTP 403") as raised:
            await transport.send_forge_request(ForgeRequest("GET", "https://forge.example/", {}))
        assert "secret" not in str(raised.value)
    finally:
        await runner.cleanup()
    monkeypatch.setenv("NO_PROXY", ".inside.example")
    assert (
        find_environment_proxy("https://git.inside.example:8443/")
        is find_environment_proxy("http://localhost:3000/")
        is None
    )


@needs("openssl")
async def test_a_private_authority_is_trusted_once_it_is_named(tmp_path, monkeypatch):
    key = tmp_path / "key.pem"
    certificate = tmp_path / "certificate.pem"
    make = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=forge -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*make.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)

    async def welcome(request):
        return web.Response(text="Welcome")

    server = TestServer(application(welcome))
    await server.start_server(ssl=context)
    try:
        request = ForgeRequest("GET", str(server.make_url("/")), {})
        monkeypatch.delenv("SSL_CERT_FILE", raising=False)
        with pytest.raises(NoForgeResponse, match=r"not trusted \(self.signed certificate\); .* set SSL_CERT_FILE"):
            await transport.send_forge_request(request)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "missing.pem"))
        with pytest.raises(NoForgeResponse, match="correct SSL_CERT_FILE"):
            await transport.send_forge_request(request)
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
        assert (await transport.send_forge_request(request)).body == b"Welcome"
    finally:
        await server.close()


async def test_an_answer_is_bounded_in_size_and_time(monkeypatch):
    async def answer(request):
        if request.path == "/slow":
            await asyncio.Event().wait()
        return web.Response(body=b"x" * 5_000 + b"end")

    monkeypatch.setattr(transport, "REPLY_BYTES_MAX", 1_000)
    async with served(application(answer), handler_cancellation=True) as url:
        with pytest.raises(NoForgeResponse, match="has sent more than"):
            await transport.send_forge_request(ForgeRequest("GET", url, {}))
        assert (await transport.send_forge_request(ForgeRequest("GET", url, {}, tail_bytes=4))).body == b"xend"
        monkeypatch.setattr(transport, "REQUEST_SECONDS", 0.01)
        with pytest.raises(NoForgeResponse, match="has not answered within"):
            await transport.send_forge_request(ForgeRequest("GET", f"{url}/slow", {}))
