"""Each outgoing connection accepts an authority that `openssl req -x509` has made, and still checks certificates."""

import asyncio
import ssl
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from cluster.agents.forges.transport import ForgeRequest, NoForgeResponse, send_forge_request
from cluster.agents.notifications.sending import NotificationSendFailed, send_notification
from cluster.local_cluster.pinned_key import strip_pin_if_certificate_is_trusted
from cluster.network.outbound import (
    OutboundCall,
    OutboundClient,
    OutboundHttpTransport,
    OutboundRules,
    UnreachableError,
)
from cluster.node.integrations_setup import open_outbound_http_client
from cluster.runtime.clock import SystemClock
from swoosh.client import pins
from swoosh.client.transport import HttpTransport, ProxyUpstream, RequestNotSent
from tests.helpers.common.caller_tls import Authority, pin_of

MESSAGE = SimpleNamespace(title="title", body="body", tone="info")
REFUSALS = (RequestNotSent, NoForgeResponse, NotificationSendFailed)


@pytest.fixture
def authority(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    for name in ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
    return Authority(tmp_path / "office", is_plain=True)


@pytest.fixture
async def serve(authority):
    """Starts a server with a new certificate of the authority, and returns its URL."""

    async def respond(_):
        return web.Response()

    server = RawTestServer(respond)

    async def start(**certificate):
        authority.issue(**certificate)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(authority.certificate, authority.key)
        await server.start_server(ssl=context)
        return f"https://127.0.0.1:{server.port}"

    yield start
    await server.close()


async def get(transport, url):
    try:
        assert (await transport.request("GET", url, headers={}, body=None, timeout=60)).status == 200
    finally:
        await transport.close()


async def call_as_sdk(url, file, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    await get(HttpTransport(), url)


async def call_as_sdk_with_file(url, file, _):
    await get(HttpTransport(ca_file=file), url)


async def call_as_shim(url, file, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    upstream = ProxyUpstream()
    try:
        async with await upstream.open("GET", url, (), b"", idle=60) as response:
            assert response.status == 200
    finally:
        await upstream.close()


async def call_outside_system(url, authorities):
    outbound = SimpleNamespace(authorities=authorities, proxy="", no_proxy=())
    client = open_outbound_http_client(SimpleNamespace(outbound=outbound))
    try:
        async with await client.open_proxied_response("GET", url, (), b"", 60, lambda: None) as response:
            assert response.status == 200
    finally:
        await client.close()


async def call_as_node(url, file, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    await call_outside_system(url, "")


async def call_as_node_with_file(url, file, _):
    await call_outside_system(url, str(file))


async def call_forge(url, file, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    assert (await send_forge_request(ForgeRequest("GET", url, {}))).status == 200


async def notify(url, file, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(file))
    await send_notification(url.replace("https", "jsons"), MESSAGE, SystemClock())


CALLERS = [call_as_sdk, call_as_sdk_with_file, call_as_shim, call_as_node, call_as_node_with_file, call_forge]
each_caller = pytest.mark.parametrize("call", [*CALLERS, pytest.param(notify, marks=pytest.mark.slow)])


@each_caller
async def test_the_authority_is_accepted(call, serve, authority, monkeypatch):
    await call(await serve(), authority.file, monkeypatch)


@each_caller
async def test_an_expired_certificate_is_refused(call, serve, authority, monkeypatch):
    with pytest.raises(REFUSALS, match="renew it"):
        await call(await serve(begins=-9, ends=-1), authority.file, monkeypatch)


@each_caller
async def test_the_certificate_of_another_host_is_refused(call, serve, authority, monkeypatch):
    with pytest.raises(REFUSALS, match="use an address that the certificate names"):
        await call(await serve(names=["other.test"]), authority.file, monkeypatch)


@each_caller
async def test_another_authority_is_refused_and_the_file_in_use_is_named(call, serve, tmp_path, monkeypatch):
    other = Authority(tmp_path / "other", is_plain=True)
    in_use = other.file if call in (call_as_sdk_with_file, call_as_node_with_file) else "the file in SSL_CERT_FILE"
    with pytest.raises(REFUSALS, match=f"check that {in_use} has its authority"):
        await call(await serve(), other.file, monkeypatch)


async def test_a_node_names_its_setting_for_the_authority_of_an_outside_system(serve):
    url = await serve()
    rules = OutboundRules(SystemClock(), [url.removeprefix("https://")])
    rules.closed = lambda project: None
    transport = OutboundHttpTransport()
    with pytest.raises(UnreachableError, match=r"\d: its certificate is not trusted: .* set outbound.authorities to"):
        await OutboundClient(rules, transport.send).send_request(OutboundCall("bubble", "GET", url))
    await transport.close()


async def test_pythons_default_would_refuse_the_authority(serve, authority):
    port = int((await serve()).rpartition(":")[2])
    with pytest.raises(ssl.SSLCertVerificationError, match="key usage"):
        await asyncio.open_connection("127.0.0.1", port, ssl=authority.context())


async def test_a_runner_needs_no_pin_for_it(serve, authority, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    url = await serve()
    assert await strip_pin_if_certificate_is_trusted(pins.add_pin(url, pin_of(authority)), SystemClock()) == url


@pytest.mark.slow
async def test_spans_reach_a_collector(serve, authority, monkeypatch):
    from cluster.telemetry.traces import SpanExportResult, create_otlp_exporter

    monkeypatch.setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", str(authority.file))
    monkeypatch.setattr("cluster.telemetry.traces.EXPORT_TIMEOUT_SECONDS", 60)
    exporter = create_otlp_exporter(await serve())
    assert await asyncio.to_thread(exporter.export, []) is SpanExportResult.SUCCESS
    exporter.shutdown()
