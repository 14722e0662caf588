"""Decides who may use the page server. Each of its three checks keeps out somebody whom the other checks would let in.

- The token keeps out web pages and sandboxed agents. Only the page's own static files are served without the token.
- The check of the connection's owner keeps out other users of the machine. Such a user could listen on the port while
  `swoosh up` is down, and would then get the token from an open tab.
- The checks of ``Host`` and ``Origin`` keep out a web page whose host name was made to point to this machine, and a web
  page on another local port.
"""

import asyncio
import hmac
import re
from collections.abc import Callable
from http import HTTPStatus
from weakref import WeakSet

from aiohttp import web
from aiohttp.typedefs import Handler, Middleware

from cluster.agents.page import files
from cluster.agents.page.responses import PageError
from cluster.runtime import system

_LOCAL_HOST_PATTERN = re.compile(r"(?:127\.0\.0\.1|localhost|\[::1\])(?::\d+)?", re.IGNORECASE)
"""Matches a loopback host with any port, since SSH may forward the page to another port."""


def create_access_middleware(token: Callable[[], str]) -> Middleware:
    """Return the middleware that refuses every request which does not come from the user who started the page server.

    ``token`` returns the page's currently valid token.
    """
    admitted: WeakSet[asyncio.Task[None]] = WeakSet()  # aiohttp has one task for each connection

    @web.middleware
    async def check(request: web.Request, handler: Handler) -> web.StreamResponse:
        if request.task not in admitted:
            _require_connection_from_same_user(request)
            admitted.add(request.task)
        _check_host_and_origin(request)
        if request.match_info.handler is not files.get_static_file:
            _require_page_token(request, token())
        return await handler(request)

    return check


def _require_connection_from_same_user(request: web.Request) -> None:
    ends = request.get_extra_info("sockname"), request.get_extra_info("peername")
    if None in ends or system.is_connection_from_other_user(*ends):
        raise PageError(HTTPStatus.FORBIDDEN, "Only the user who started this page's server can use it.")


def _check_host_and_origin(request: web.Request) -> None:
    host = request.headers.get("Host", "")
    origin = request.headers.get("Origin")
    if not _LOCAL_HOST_PATTERN.fullmatch(host):
        raise PageError(
            HTTPStatus.FORBIDDEN,
            "This page answers only at 127.0.0.1 and localhost. From another machine, forward its port with SSH.",
        )
    if origin is not None and origin != f"http://{host}":
        raise PageError(HTTPStatus.FORBIDDEN, "This request comes from another web page, so it is refused.")


def _require_page_token(request: web.Request, token: str) -> None:
    shown = request.headers.get("Authorization", "").encode(errors="replace")
    if not hmac.compare_digest(shown, f"Bearer {token}".encode()):
        raise PageError(
            HTTPStatus.UNAUTHORIZED,
            "This page needs its token. Run `swoosh open` in the repository to open it with one.",
            "PAGE_TOKEN_NEEDED",
        )
