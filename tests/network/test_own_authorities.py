"""The programs that SWOOSH starts keep a company's settings for certificate authorities and SSH."""

import ssl
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from cluster.agents.notifications.sending import NotificationSendFailed, send_notification
from cluster.helper.repository import RepositoryUnreachable
from cluster.runtime.clock import SystemClock
from tests.helpers.common.caller_tls import Authority
from tests.helpers.common.gits import git

COMMIT = "a" * 40


@asynccontextmanager
async def serve_with_tls(authority):
    async def list_refs(_):
        return web.Response(text=f"{COMMIT}\trefs/heads/main\n")

    authority.issue()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server = RawTestServer(list_refs)
    context.load_cert_chain(authority.certificate, authority.key)
    await server.start_server(ssl=context)
    async with server:
        yield f"127.0.0.1:{server.port}"


async def test_ingestion_trusts_the_authority_that_git_is_given(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    async with serve_with_tls(authority := Authority(tmp_path)) as address:
        with pytest.raises(RepositoryUnreachable, match="certificate"):
            await git().resolve_ref(f"https://{address}/", "main")
        monkeypatch.setenv("GIT_SSL_CAINFO", str(authority.file))
        assert (await git().resolve_ref(f"https://{address}/", "main")).commit == COMMIT


@pytest.mark.parametrize("setting", ["GIT_SSH_COMMAND", "GIT_SSH", "core.sshCommand", None])
async def test_ingestion_runs_the_users_ssh_command_or_one_that_asks_nothing(setting, tmp_path, monkeypatch):
    for name in ("ssh", "own"):
        (tmp_path / name).write_text(f'#!/bin/sh\necho "fatal: {name} $*" >&2; exit 1\n')
        (tmp_path / name).chmod(0o700)
    (tmp_path / "config").write_text("[core]\nsshCommand = own\n" if setting == "core.sshCommand" else "")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "config"))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    for name in ("GIT_SSH_COMMAND", "GIT_SSH"):
        monkeypatch.setenv(name, "own") if name == setting else monkeypatch.delenv(name, raising=False)
    with pytest.raises(RepositoryUnreachable, match="fatal: own" if setting else "fatal: ssh -oBatchMode=yes"):
        await git().resolve_ref("ssh://git@forge.test/a", "main")


@pytest.mark.system
async def test_notifications_trust_the_authority_in_ssl_cert_file(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    message = SimpleNamespace(title="title", body="body", tone="info")
    async with serve_with_tls(authority := Authority(tmp_path)) as address:
        with pytest.raises(NotificationSendFailed, match="SSL_CERT_FILE"):
            await send_notification(f"jsons://{address}", message, SystemClock())
        monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
        await send_notification(f"jsons://{address}", message, SystemClock())
