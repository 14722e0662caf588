"""Sends one HTTP request to a forge, through the proxy and with the authorities that the environment names.

It follows no redirect, keeps no cookie and reads no ``.netrc``, so credentials go only where its caller sends them.
Requests are rare, so each has its own connection, and there is nothing to close.
"""

from __future__ import annotations

import os
import ssl
import urllib.request
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import cache
from urllib.parse import urlsplit

from swoosh.client.transport import Reply, heard, resolver

SECONDS, CONNECT_SECONDS = 30.0, 10.0
REPLY_BYTES_MAX = 32 << 20
_LOOPBACK = ("localhost", "127.0.0.1", "::1")
_CHECK_NETWORK = "Check the network and the forge's status; if you need a proxy, set HTTPS_PROXY."


@dataclass(frozen=True, slots=True)
class Request:
    """One request. With ``tail_bytes``, the answer may have any size, and only so much of its end is kept."""

    method: str
    url: str
    headers: Mapping[str, str]
    body: bytes | None = None
    tail_bytes: int | None = None


class NoAnswer(Exception):
    """No whole answer came, so a write may or may not have taken effect. The text continues a sentence that begins with
    the forge's name, and says what to do."""


Send = Callable[[Request], Awaitable[Reply]]
"""Returns the answer, whatever its status, or raises ``NoAnswer``."""


async def send(request: Request) -> Reply:
    """As ``Send``, over the network."""
    import aiohttp

    authorities = _authorities(os.environ.get("SSL_CERT_FILE")) if request.url.startswith("https:") else True
    try:
        async with (
            aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(ssl=authorities, resolver=resolver()),
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(total=SECONDS, sock_connect=CONNECT_SECONDS),
            ) as session,
            session.request(
                request.method,
                request.url,
                headers=request.headers,
                data=request.body,
                proxy=proxy_for(request.url),
                allow_redirects=False,
                max_field_size=1 << 16,
            ) as answer,
        ):
            body = bytearray()
            async for chunk in answer.content.iter_any():
                body += chunk
                if request.tail_bytes is not None:
                    del body[: -request.tail_bytes]
                elif len(body) > REPLY_BYTES_MAX:
                    raise NoAnswer(f"has sent more than {REPLY_BYTES_MAX >> 20} MiB at once. Check --forge-api.")
            return heard(answer, bytes(body))
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise NoAnswer(_explained(error)) from None


def proxy_for(url: str) -> str | None:
    """The proxy that HTTPS_PROXY, HTTP_PROXY and NO_PROXY name for this address. This machine needs none."""
    parts = urlsplit(url)
    proxy = urllib.request.getproxies().get(parts.scheme)
    if not proxy or parts.hostname in _LOOPBACK or urllib.request.proxy_bypass(parts.netloc):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


@cache
def _authorities(file: str | None) -> ssl.SSLContext:
    """Trusts the machine's authorities, and those in ``file``."""
    context = ssl.create_default_context()
    if file:
        try:
            context.load_verify_locations(file)
        except OSError:
            raise NoAnswer(f"cannot be verified: {file} has no certificates. Correct SSL_CERT_FILE.") from None
    return context


def _explained(error: Exception) -> str:
    """The text of ``NoAnswer``. The error's own text may quote a header or a proxy's password, and is not used."""
    import aiohttp

    match error:
        case aiohttp.ClientConnectorCertificateError():
            why = getattr(error.certificate_error, "verify_message", "it cannot be verified")
            return f"has a certificate that is not trusted ({why}). Set SSL_CERT_FILE to the file of its authority."
        case aiohttp.ClientSSLError():
            return "does not accept a TLS connection. If it serves plain HTTP, give that address with --forge-api."
        case aiohttp.ClientHttpProxyError():
            return f"cannot be reached: the proxy answers HTTP {error.status}. Check HTTPS_PROXY and NO_PROXY."
        case aiohttp.ClientProxyConnectionError():
            return "cannot be reached, because the proxy does not answer. Check HTTPS_PROXY, HTTP_PROXY and NO_PROXY."
        case aiohttp.ClientConnectorDNSError():
            return f"cannot be reached: its name is not found. {_CHECK_NETWORK}"
        case aiohttp.ClientConnectorError() | aiohttp.ConnectionTimeoutError():
            return f"cannot be reached. {_CHECK_NETWORK}"
        case TimeoutError():
            return f"has not answered within {SECONDS:g} seconds. Check the forge's status."
        case ValueError():
            return "cannot be reached: its address or the proxy's is not valid. Check --forge-api and HTTPS_PROXY."
        case _:
            return f"has broken off the connection. {_CHECK_NETWORK}"
