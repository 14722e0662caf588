"""A program that has looked a name up once keeps working without DNS, and otherwise names DNS as the cause."""

import asyncio
import os
import socket
from contextlib import asynccontextmanager
from unittest.mock import patch

import pytest
from aiohttp import web
from structlog.testing import capture_logs

from cluster.agents.forges.transport import ForgeRequest, send_forge_request
from cluster.agents.git.remote import GitRemoteUnavailable, SharedRemote
from cluster.agents.notifications.apprise_process import send_with_apprise
from cluster.cli.operations.health_survey import fetch_health_of_endpoints
from cluster.git.command import Git
from cluster.helper.repository import GitRepositoryReader
from cluster.http.connections import serve_app_on_port
from cluster.network.outbound import OutboundCall, OutboundHttpTransport
from cluster.runtime.clock import SystemClock
from cluster.runtime.git_dns import find_git_lookup_problem
from cluster.telemetry import traces
from swoosh.client import dns
from swoosh.client.transport import HttpTransport, RequestNotSent
from tests.helpers.standins.name_server import NO_SUCH_NAME, serve_names


@asynccontextmanager
async def closing(transport):
    try:
        yield transport
    finally:
        await transport.close()


async def ask_as_sdk(url, seconds=30.0):
    async with closing(HttpTransport()) as transport:
        return await transport.request("GET", url, headers={}, body=None, timeout=seconds)


async def ask_as_provider(url):
    async with closing(OutboundHttpTransport()) as transport:
        return await transport.send(OutboundCall("mcp", "GET", url), 30)


async def ask_forge(url):
    return await send_forge_request(ForgeRequest("GET", url, {}))


@pytest.mark.slow
@pytest.mark.parametrize("ask", [ask_as_sdk, ask_as_provider, ask_forge])
async def test_new_connections_succeed_while_dns_fails_or_is_silent(ask, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    async with serve_app_on_port(web.Application(), "127.0.0.1", 0) as port:
        url = f"http://node.test:{port}/"
        with serve_names(["127.0.0.2", "127.0.0.1"]) as names:
            assert (await ask(url)).status == 404
            names.answer = NO_SUCH_NAME
            assert (await ask(url)).status == 404
            names.answering.clear()
            assert (await ask(url)).status == 404


async def test_callers_share_one_slow_lookup_which_outlasts_them():
    with serve_names(["127.0.0.1"]) as names:
        names.answering.clear()
        for _ in range(3):
            with pytest.raises(socket.gaierror, match="no name server has answered"):
                await dns.resolve_host("node.test", 0.01)
        asyncio.get_running_loop().call_soon(names.answering.set)
        assert (await dns.resolve_host("node.test"), names.lookups) == (["127.0.0.1"], 1)


async def test_a_host_that_has_moved_is_found_by_a_slow_lookup():
    with serve_names(["127.0.0.1"]) as names:
        await dns.resolve_host("node.test")
        names.answer = ["127.0.0.2"]
        names.answering.clear()
        assert await dns.resolve_host("node.test") == ["127.0.0.1"]
        assert "last known address was used" in dns.add_lookup_problem("refused", "node.test")
        names.answering.set()
        async with asyncio.timeout(30):
            while await dns.resolve_host("node.test") != ["127.0.0.2"]:
                await asyncio.sleep(0.01)


async def test_a_slow_answer_wins_over_an_old_one_unless_dns_has_just_failed(monkeypatch):
    monkeypatch.setattr(dns, "FRESH_ANSWER_SECONDS", 0)
    with serve_names(["127.0.0.1"]) as names, patch.object(dns, "SLOW_ANSWER_SECONDS", 3600):
        await dns.resolve_host("node.test")
        names.answer = ["127.0.0.2"]
        names.answering.clear()
        assert await dns.resolve_host("node.test", is_urgent=True) == ["127.0.0.1"]
        asyncio.get_running_loop().call_later(0.02, names.answering.set)
        assert await dns.resolve_host("node.test") == ["127.0.0.2"]
        names.answer = NO_SUCH_NAME
        await dns.resolve_host("node.test")
        names.answering.clear()
        assert await dns.resolve_host("node.test") == ["127.0.0.2"]


async def test_only_a_name_that_stays_denied_loses_its_addresses(monkeypatch):
    monkeypatch.setattr(dns, "DENIED_SECONDS_MAX", 0)
    monkeypatch.setattr(dns, "FRESH_ANSWER_SECONDS", 30)
    found = ["127.0.0.1"]
    failure = socket.gaierror(socket.EAI_AGAIN, "no server")
    with serve_names(found) as names, patch.object(dns, "SLOW_ANSWER_SECONDS", 30):
        for answer in (found, failure, failure, NO_SUCH_NAME, found, NO_SUCH_NAME):
            names.answer = answer
            assert await dns.resolve_host("node.test") == found
        with pytest.raises(socket.gaierror):
            await dns.resolve_host("node.test")


async def test_discovery_learns_that_a_name_is_gone():
    with serve_names(["127.0.0.1"]) as names:
        assert await dns.look_up_current_addresses("agents.test") == ["127.0.0.1"]
        names.answer = NO_SUCH_NAME
        with pytest.raises(socket.gaierror):
            await dns.look_up_current_addresses("agents.test")


@pytest.mark.slow
async def test_status_waits_for_a_lookup_that_takes_longer_than_its_timeout():
    with serve_names(NO_SUCH_NAME) as names:
        names.answering.clear()
        asyncio.get_running_loop().call_later(0.6, names.answering.set)
        assert "no such name" in str((await fetch_health_of_endpoints(["http://node.test"], 0.3)).silent)


@pytest.mark.slow
async def test_errors_name_dns():
    with serve_names(NO_SUCH_NAME) as names:
        with pytest.raises(RequestNotSent, match=r"the DNS lookup of wrong.test failed \(no such name\)"):
            await ask_as_sdk("http://wrong.test")
        names.answering.clear()
        with pytest.raises(RequestNotSent, match=r"DNS lookup of slow\.test failed \(no name server has answered"):
            await ask_as_sdk("http://slow.test", 0.5)


@pytest.mark.system  # it needs a newer git than the README names
async def test_git_gets_the_last_known_addresses(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    git = Git(tmp_path)
    commit = "a" * 40
    app = web.Application()
    if "http.curloptResolve" not in await git("help", "--config"):
        pytest.skip("git is older than 2.37")
    await git("init", "--bare", "--initial-branch=main")
    (tmp_path / "info").mkdir(exist_ok=True)
    (tmp_path / "info/refs").write_text(f"{commit}\trefs/heads/main\n")
    app.router.add_static("/", tmp_path)
    async with serve_app_on_port(app, "127.0.0.1", 0) as port:
        await git("remote", "add", "origin", url := f"http://forge.test:{port}/")
        with serve_names(["127.0.0.2", "127.0.0.1"]) as names:
            await dns.resolve_host("forge.test")
            names.answer = NO_SUCH_NAME
            assert await SharedRemote(git, "origin").read_default_branch_ref() == "refs/heads/main"
            assert (await GitRepositoryReader(SystemClock(), os.environ).resolve_ref(url, "main")).commit == commit


@pytest.mark.parametrize(
    "stderr",
    [
        "fatal: unable to access 'https://read-only.test/a/': Could not resolve host: read-only.test",
        "ssh: Could not resolve hostname read-only.test: Temporary failure in name resolution",
        "fatal: unable to look up read-only.test (port 9418) (Temporary failure in name resolution)",
    ],
)
async def test_a_remote_without_an_address_is_waited_for(stderr, tmp_path):
    git = Git(tmp_path).with_variables(GIT_SSH_COMMAND='echo "$STDERR" >&2; false', STDERR=stderr)
    with pytest.raises(GitRemoteUnavailable, match=r"the DNS lookup of read-only\.test failed"):
        await SharedRemote(git, "git@read-only.test:a").read_default_branch_ref()
    assert find_git_lookup_problem(f"remote: {stderr}") is None


@pytest.mark.system
@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # from apprise's plugins
def test_notifications_and_traces_name_dns(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr(traces, "EXPORT_TIMEOUT_SECONDS", 0.1)
    with serve_names(NO_SUCH_NAME), capture_logs() as logs:
        assert "DNS lookup" in send_with_apprise("json://chat.test", "title", "body", "info")
        traces.create_otlp_exporter("http://collector.test").export([])
    assert "the DNS lookup of collector.test failed" in str(logs)
