"""Connections to a real nats-server: with and without encryption, and with every way to log in."""

import asyncio
import base64
import binascii
import json
import signal
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import trustme
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from chaos.live.outside import NatsServer
from cluster.network.outbound import UnreachableError
from cluster.providers.broker import BrokerCredentials
from cluster.providers.nats import NatsBroker
from tests.helpers.common.caller_tls import Authority
from tests.helpers.needs import needs
from tests.helpers.node.backbeat_node import BEATS
from tests.helpers.standins.name_server import serve_names
from tests.system.conftest import Start

pytestmark = needs("nats-server")

Serve = Callable[..., NatsServer]


@pytest.fixture
def serve(start: Start, tmp_path: Path) -> Serve:
    """Start a server with these lines in its configuration."""
    return lambda settings="": start(NatsServer(tmp_path, settings))


async def test_a_message_reaches_the_subscribers_until_the_broker_ends(serve: Serve) -> None:
    """The provider opens the next connection: tests/providers/test_backbeat.py and test_short_runs.py show that."""
    server = serve()
    heard = asyncio.Queue[bytes]()
    line = await NatsBroker(BrokerCredentials()).connect(f"nats://{server.address}", (BEATS,), heard.put_nowait)
    await line.publish(BEATS, b"tick", {"Nats-Msg-Id": "1"})
    async with asyncio.timeout(60):
        assert await heard.get() == b"tick"
        assert line.disconnect_reason is None
        server.signal_and_wait(signal.SIGKILL)
        while line.disconnect_reason is None:
            await asyncio.sleep(0.02)
    assert server.address in line.disconnect_reason
    with pytest.raises(UnreachableError, match=server.address):
        await line.publish(BEATS, b"tock", {})
    await line.close()


async def test_a_broker_is_reached_at_its_second_address_and_again_while_dns_is_silent(serve: Serve) -> None:
    url = f"nats://broker.test:{serve().address.rpartition(':')[2]}"
    with serve_names(["127.0.0.2", "127.0.0.1"]) as names:
        for _ in range(2):
            line = await NatsBroker(BrokerCredentials()).connect(url, (BEATS,), lambda data: None)
            assert line.disconnect_reason is None
            await line.close()
            names.answering.clear()


# --- logging in -------------------------------------------------------------------------------------------------------


def checksummed(raw: bytes) -> str:
    return base64.b32encode(raw + binascii.crc_hqx(raw, 0).to_bytes(2, "little")).rstrip(b"=").decode()


class Nkey:
    """A key pair in the format of NATS: ``O`` operator, ``A`` account, ``U`` user."""

    def __init__(self, kind: str) -> None:
        self.key = Ed25519PrivateKey.generate()
        prefix = {"O": 14 << 3, "A": 0, "U": 20 << 3}[kind]
        self.public = checksummed(bytes([prefix]) + self.key.public_key().public_bytes_raw())
        first = (18 << 3) | (prefix >> 5)
        self.seed = checksummed(bytes([first, (prefix & 31) << 3]) + self.key.private_bytes_raw())

    def token(self, subject: Nkey, kind: str) -> str:
        """A JWT that this key signs about another."""
        claims = {"jti": "x", "iat": int(time.time()), "iss": self.public, "name": kind, "sub": subject.public}
        limits = {"subs": -1, "data": -1, "payload": -1}
        more = {"limits": {**limits, "conn": -1, "leaf": -1, "imports": -1, "exports": -1, "wildcards": True}}
        bounds: dict[str, dict[str, Any]] = {"operator": {}, "account": more, "user": limits}
        details = bounds[kind] | {"type": kind, "version": 2}
        parts = [{"typ": "JWT", "alg": "ed25519-nkey"}, {**claims, "nats": details}]
        text = ".".join(_base64(json.dumps(part).encode()) for part in parts)
        return f"{text}.{_base64(self.key.sign(text.encode()))}"


def _base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


async def connect(url: str, login: str = "", *more: object, **how: Any) -> None:
    """Connect as a provider does, and disconnect."""
    line = await NatsBroker(BrokerCredentials(login, *more, **how)).connect(url, (BEATS,), lambda data: None)  # type: ignore[arg-type]
    assert line.disconnect_reason is None
    await line.close()


@pytest.mark.parametrize("scheme", ["tls", "nats"])
async def test_an_authority_without_a_key_usage_is_accepted(serve, tmp_path, monkeypatch, scheme):
    authority = Authority(tmp_path / "office", is_plain=True)
    authority.issue()
    server = serve(f'tls {{ cert_file: "{authority.certificate}", key_file: "{authority.key}" }}')
    with pytest.raises(UnreachableError, match="CERTIFICATE_VERIFY_FAILED"):
        await connect(f"{scheme}://{server.address}")
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    await connect(f"{scheme}://{server.address}")


async def test_a_connection_works_with_mutual_tls_and_a_password(serve: Serve, tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    for name in ("server", "client"):
        issued = authority.issue_cert("127.0.0.1" if name == "server" else "swoosh.example")
        issued.private_key_pem.write_to_path(tmp_path / f"{name}.key")
        issued.cert_chain_pems[0].write_to_path(tmp_path / f"{name}.pem")
    server = serve(f"""
        tls {{ cert_file: "{tmp_path}/server.pem", key_file: "{tmp_path}/server.key"
              ca_file: "{tmp_path}/ca.pem", verify: true }}
        authorization {{ user: swoosh, password: "a:secret" }}
    """)
    url = f"tls://{server.address}"
    key = (tmp_path / "client.key").read_text()
    right = ("swoosh:a:secret\n", f"{tmp_path}/ca.pem", f"{tmp_path}/client.pem", key)
    await connect(url, *right)
    for reason, wrong in {
        "uthorization": ("swoosh:guessed", *right[1:]),
        "CERTIFICATE_VERIFY_FAILED": (right[0], "", *right[2:]),
        "127.0.0.1": right[:2],
    }.items():
        with pytest.raises(UnreachableError, match=reason):
            await connect(url, *wrong)


def nkey(serve: Serve) -> tuple[str, str]:
    user = Nkey("U")
    return serve(f"authorization {{ users: [ {{ nkey: {user.public} }} ] }}").address, user.seed


def credentials(serve: Serve) -> tuple[str, str]:
    operator = Nkey("O")
    account = Nkey("A")
    user = Nkey("U")
    server = serve(f"""
        operator: {operator.token(operator, "operator")}
        resolver: MEMORY
        resolver_preload: {{ {account.public}: {operator.token(account, "account")} }}
    """)
    return server.address, (
        f"-----BEGIN NATS USER JWT-----\n{account.token(user, 'user')}\n------END NATS USER JWT------\n\n"
        f"-----BEGIN USER NKEY SEED-----\n{user.seed}\n------END USER NKEY SEED------\n"
    )


def token(text: str) -> Callable[[Serve], tuple[str, str]]:
    return lambda serve: (serve(f'authorization {{ token: "{text}" }}').address, f"{text}\n")


@pytest.mark.parametrize(
    "kind", [nkey, credentials, *map(token, ("a:token", "plain", "SUPER-secret", "SUPER:secret:"))]
)
async def test_a_connection_works_only_with_the_right_login(
    serve: Serve, kind: Callable[[Serve], tuple[str, str]]
) -> None:
    address, login = kind(serve)
    await connect(f"nats://{address}", login)
    for wrong in ("", Nkey("U").seed, "swoosh:guessed"):
        with pytest.raises(UnreachableError, match="uthorization"):
            await connect(f"nats://{address}", wrong)


async def test_a_damaged_key_and_a_forbidden_subject_are_named(serve: Serve) -> None:
    """The broker keeps a connection with such a subject open, but no beat would ever arrive."""
    seed = Nkey("U").seed
    server = serve("""
        authorization { users: [ { user: swoosh, password: secret, permissions: { subscribe: { deny: ">" } } } ] }
    """)
    damaged = seed[:-3] + ("AAA" if not seed.endswith("AAA") else "BBB")
    for login, reason in ((damaged, "damaged"), ("swoosh:secret", "ermissions")):
        with pytest.raises(UnreachableError, match=reason):
            await connect(f"nats://{server.address}", login)


# --- brokers that behave in other ways --------------------------------------------------------------------------------


class Pretender:
    """A broker that greets, if it ``greets``, and answers each PING. ``heard`` is what it was told."""

    def __init__(self, greets: str = "", context: ssl.SSLContext | None = None) -> None:
        self.heard = bytearray()
        self.ended = asyncio.Event()
        self._greets = greets
        self._context = context

    async def __aenter__(self) -> str:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0, ssl=self._context)
        return f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"

    async def __aexit__(self, *_: object) -> None:
        async with asyncio.timeout(60):
            await self.ended.wait()
        self._server.close()
        await self._server.wait_closed()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._greets:
            writer.write(f'INFO {{"server_id":"x","version":"2.9.0","max_payload":1048576{self._greets}}}\r\n'.encode())
        while line := await reader.readline():
            self.heard += line
            if line.startswith(b"PING"):
                writer.write(b"PONG\r\n")
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()
        self.ended.set()


async def test_a_connection_counts_as_open_once_the_broker_has_read_the_subscriptions() -> None:
    """Otherwise the broker's refusal of a subject could arrive after the check for it."""
    broker = Pretender(" ")
    async with broker as address:
        await connect(f"nats://{address}")
    assert [line.split()[0] for line in broker.heard.splitlines()][-2:] == [b"SUB", b"PING"]


async def test_encryption_may_begin_before_the_greeting(tmp_path: Path) -> None:
    """As with `handshake_first` of a newer nats-server."""
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    async with Pretender(',"tls_required":true', context) as address:
        await connect(f"tls://{address}", "", f"{tmp_path}/ca.pem", handshake_first=True)


async def test_no_password_is_sent_to_a_broker_without_encryption() -> None:
    broker = Pretender(',"auth_required":true')
    async with broker as address:
        with pytest.raises(UnreachableError, match="secure connection"):
            await connect(f"tls://{address}", "swoosh:secret")
    assert not broker.heard


async def test_a_cancelled_attempt_leaves_no_connection() -> None:
    """A node may lose leadership at any moment, even while a slow broker is still connecting."""
    async with Pretender() as address:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(connect(f"nats://{address}"), 0.5)
