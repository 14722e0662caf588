"""TLS on the public port: beside plain HTTP, on both paths, and with a certificate that changes."""

import asyncio
import ssl
from contextlib import asynccontextmanager, suppress

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from msgspec.structs import replace

from cluster.config.file import HttpSection
from cluster.http.fast_path import FastPath
from cluster.http.request import ListenerLimits
from cluster.runtime.clock import ManualClock, SystemClock
from cluster.security import secret_files
from tests.helpers.common.caller_tls import Authority, certificate_of
from tests.helpers.common.event_loops import on_both_loops
from tests.helpers.node.terminal import port_of
from tests.helpers.node.unreplicated_node import UnreplicatedNode

DAY_US = 86_400_000_000
STATE = b"GET /state HTTP/1.1\r\nHost: localhost\r\n\r\n"
LIVE = b"GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n"


@pytest.fixture
def authority(tmp_path):
    made = Authority(tmp_path)
    made.issue()
    return made


@asynccontextmanager
async def connection(listener, context=None):
    reader, writer = await asyncio.open_connection("127.0.0.1", listener.port, ssl=context)
    try:
        yield reader, writer
    finally:
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()


async def ask(stream, request):
    reader, writer = stream
    writer.write(request)
    head = (await reader.readuntil(b"\r\n\r\n")).decode()
    return int(head.split()[1]), await reader.readexactly(int(head.partition("Content-Length: ")[2].split()[0]))


async def shown(listener, authority):
    async with connection(listener, authority.context()) as (_, writer):
        return writer.get_extra_info("ssl_object").getpeercert(binary_form=True)


@on_both_loops
def test_one_port_gives_the_same_answers_with_and_without_tls_on_both_paths(run, authority, monkeypatch):
    fast = []
    answer = FastPath.serve_request
    monkeypatch.setattr(FastPath, "serve_request", lambda *given: fast.append(given[-1]) or answer(*given))

    async def answers():
        async with port_of(UnreplicatedNode(), certificate=certificate_of(authority)) as listener:
            for context in (authority.context(), None):
                async with connection(listener, context) as stream:
                    yield [await ask(stream, request) for request in (STATE, LIVE, STATE)]

    async def check():
        secure, plain = [each async for each in answers()]
        assert secure == plain and [status for status, _ in secure] == [200] * 3

    run(check())
    assert fast == [STATE] * 4


@pytest.mark.parametrize(("plain_http", "status"), [("loopback", 200), ("nobody", 400)])
async def test_plain_http_can_be_refused_with_advice(authority, plain_http, status):
    node = UnreplicatedNode()
    node.config.file.http = replace(node.config.file.http, plain_http=plain_http)
    async with port_of(node, certificate=certificate_of(authority)) as listener:
        async with connection(listener) as stream:
            got, body = await ask(stream, LIVE)
        assert got == status and (b"use https://" in body) == (status == 400)
        async with connection(listener, authority.context()) as stream:
            assert (await ask(stream, LIVE))[0] == 200
        assert type(listener._create_plaintext_protocol("192.0.2.7")).__name__ == "_TlsRequiredProtocol"


@on_both_loops
@pytest.mark.parametrize("sent", [b"", b"\x16\x03"], ids=["silent", "half a handshake"])
def test_connections_that_never_begin_keep_nobody_out(run, authority, sent):
    async def check():
        async with (
            port_of(
                UnreplicatedNode(), ListenerLimits(connections=2), certificate=certificate_of(authority)
            ) as listener,
            connection(listener) as (oldest, first),
            connection(listener) as (other, second),
        ):
            first.write(sent)
            second.write(sent)
            async with connection(listener, authority.context()) as stream:
                assert (await ask(stream, LIVE))[0] == 200
            with suppress(ConnectionError):
                assert await oldest.read() == b""
            await listener.stop()
            with suppress(ConnectionError):
                assert await other.read() == b""

    run(check())


async def test_a_caller_that_trusts_nothing_or_sends_nonsense_harms_nobody(authority):
    async with port_of(UnreplicatedNode(), certificate=certificate_of(authority)) as listener:
        with pytest.raises(ssl.SSLCertVerificationError):
            await asyncio.open_connection("127.0.0.1", listener.port, ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        async with connection(listener) as (reader, writer):
            writer.write(b"\x16 and no TLS at all")
            with suppress(ConnectionError):
                assert b"HTTP" not in await reader.read()
        assert await shown(listener, authority)


async def test_a_renewal_reaches_new_connections_and_keeps_open_ones(authority):
    certificate = certificate_of(authority)
    before = certificate.expires_at
    async with (
        port_of(UnreplicatedNode(), certificate=certificate) as listener,
        connection(listener, authority.context()) as old,
    ):
        renewed = authority.issue(ends=200, key=rsa.generate_private_key(65537, 2048))
        certificate.watch.reload_if_changed()
        assert await shown(listener, authority) == renewed, "also with another kind of key"
        assert (await ask(old, LIVE))[0] == 200
    assert (certificate.expires_at - before) // 86_400 == 110


def with_the_old_key(authority):
    old = authority.key.read_bytes()
    authority.issue()
    authority.key.write_bytes(old)


@pytest.mark.parametrize(
    ("spoil", "reason"),
    [
        (lambda authority: authority.issue(begins=-9, ends=-1), "tls.crt expired on"),
        (lambda authority: authority.issue(begins=1), "tls.crt is not valid before"),
        (lambda authority: authority.certificate.write_text(""), "tls.crt holds no PEM certificate"),
        (lambda authority: authority.key.write_text("key"), "tls.key is not a private key"),
        (lambda authority: authority.key.unlink(), "No such file"),
        (with_the_old_key, "tls.key is not the key of the first certificate"),
    ],
)
async def test_a_bad_renewal_keeps_the_old_certificate_until_it_is_corrected(authority, spoil, reason):
    certificate = certificate_of(authority)
    async with port_of(UnreplicatedNode(), certificate=certificate) as listener:
        before = await shown(listener, authority)
        spoil(authority)
        certificate.watch.reload_if_changed()
        assert reason in certificate.watch.reload_problem and await shown(listener, authority) == before
        corrected = authority.issue()
        certificate.watch.reload_if_changed()
        assert certificate.watch.reload_problem is None and await shown(listener, authority) == corrected


@pytest.mark.parametrize(("days", "quiet_for"), [(400, 369), (90, 67), (6, 4)])
def test_the_warning_comes_after_a_renewal_was_due(authority, days, quiet_for):
    authority.issue(begins=0, ends=days)
    clock = ManualClock(SystemClock().wall_us() + quiet_for * DAY_US)
    certificate = certificate_of(authority, clock)
    assert certificate.describe_certificate_problem() is None
    assert not certificate.is_expiring
    clock.set_wall_time_us(clock.wall_us() + DAY_US + 1_000_000)
    assert "expires on" in certificate.describe_certificate_problem()
    assert certificate.is_expiring
    clock.set_wall_time_us(clock.wall_us() + 31 * DAY_US)
    assert certificate.is_expiring
    assert "expired on" in certificate_of(authority, clock).describe_certificate_problem(), "a node starts all the same"


def test_the_key_may_be_sealed(authority):
    identity, recipient = secret_files.generate_age_identity()
    secret_files.write_private_file(authority.file.with_name("age.key"), identity)
    authority.key.write_bytes(secret_files.encrypt_for_recipients(authority.key.read_bytes(), [recipient]))
    assert certificate_of(authority).describe_certificate_problem() is None


@pytest.mark.parametrize("keys", [{"tls_key": "k"}, {"tls_certificate": "c"}, {"plain_http": "nobody"}])
def test_half_a_configuration_is_refused(keys):
    [fault] = HttpSection(":8080", **keys).faults()
    assert "http.tls_certificate and http.tls_key" in fault
