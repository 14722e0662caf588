"""Sends one HTTP request to a forge, with the proxy and the certificate authorities that the environment names.

It follows no redirect, stores no cookie and reads no ``.netrc``, so credentials go only where its caller sends them.
Requests are rare, so each has its own connection, and there is nothing to close.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from swoosh.client.dns import build_dns_resolver
from swoosh.client.proxies import find_environment_proxy
from swoosh.client.tls import get_default_context, suggest_certificate_fix
from swoosh.client.transport import HttpReply, build_http_reply

REQUEST_SECONDS = 30.0
CONNECT_SECONDS = 10.0
REPLY_BYTES_MAX = 32 << 20
_CHECK_NETWORK_ADVICE = "Check the network and the forge's status; if you need a proxy, set HTTPS_PROXY."


@dataclass(frozen=True, slots=True)
class ForgeRequest:
    """Describes one HTTP request to a forge.

    If ``tail_bytes`` is set, the response may have any size, and only its last ``tail_bytes`` bytes are kept. If
    ``head_bytes`` is set, no more than that many bytes are read.
    """

    method: str
    url: str
    headers: Mapping[str, str]
    body: bytes | None = None
    tail_bytes: int | None = None
    head_bytes: int | None = None


class NoForgeResponse(Exception):
    """Reports that no complete response arrived from the forge, so a write may or may not have taken effect.

    The error message is written to follow the forge's name in a sentence, and says what to do.
    """


SendRequest = Callable[[ForgeRequest], Awaitable[HttpReply]]
"""Describes a function that sends a request and returns the response, whatever its status.

The function raises ``NoForgeResponse`` if no response arrives.
"""


async def send_forge_request(request: ForgeRequest) -> HttpReply:
    """Send a request over the network, and return the response, whatever its status.

    Raise ``NoForgeResponse`` if no complete response arrives.
    """
    import aiohttp

    try:
        async with (
            aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(ssl=get_default_context(), resolver=build_dns_resolver()),
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(total=REQUEST_SECONDS, sock_connect=CONNECT_SECONDS),
            ) as session,
            session.request(
                request.method,
                request.url,
                headers=request.headers,
                data=request.body,
                proxy=find_environment_proxy(request.url),
                allow_redirects=False,
                max_field_size=1 << 16,
            ) as response,
        ):
            body = bytearray()
            async for chunk in response.content.iter_any():
                body += chunk
                if request.tail_bytes is not None:
                    del body[: -request.tail_bytes]
                elif request.head_bytes is not None and len(body) >= request.head_bytes:
                    del body[request.head_bytes :]
                    break
                elif len(body) > REPLY_BYTES_MAX:
                    raise NoForgeResponse(f"has sent more than {REPLY_BYTES_MAX >> 20} MiB at once. Check --forge-api.")
            return build_http_reply(response, bytes(body))
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise NoForgeResponse(_explain_connection_error(error)) from None


def _explain_connection_error(error: Exception) -> str:
    """Describe a connection ``error`` as the message for ``NoForgeResponse``.

    The error's own text is not used, since it may quote a password.
    """
    import aiohttp

    match error:
        case aiohttp.ClientConnectorCertificateError():
            reason = getattr(error.certificate_error, "verify_message", "it cannot be verified")
            advice = suggest_certificate_fix(error.certificate_error)
            return f"has a certificate that is not trusted ({reason}); {advice}."
        case aiohttp.ClientSSLError():
            return "does not accept a TLS connection. If it serves plain HTTP, give that address with --forge-api."
        case aiohttp.ClientHttpProxyError():
            return f"cannot be reached: the proxy answers HTTP {error.status}. Check HTTPS_PROXY and NO_PROXY."
        case aiohttp.ClientProxyConnectionError():
            return "cannot be reached, because the proxy does not answer. Check HTTPS_PROXY, HTTP_PROXY and NO_PROXY."
        case aiohttp.ClientConnectorDNSError():
            return f"cannot be reached: its name is not found. {_CHECK_NETWORK_ADVICE}"
        case aiohttp.ClientConnectorError() | aiohttp.ConnectionTimeoutError():
            return f"cannot be reached. {_CHECK_NETWORK_ADVICE}"
        case TimeoutError():
            return f"has not answered within {REQUEST_SECONDS:g} seconds. Check the forge's status."
        case ValueError():
            return "cannot be reached: its address or the proxy's is not valid. Check --forge-api and HTTPS_PROXY."
        case _:
            return f"has broken off the connection. {_CHECK_NETWORK_ADVICE}"
