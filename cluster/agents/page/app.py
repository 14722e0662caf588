"""Puts the routes of the page server together. Whatever goes wrong in a request becomes an error response."""

from __future__ import annotations

import traceback
from collections.abc import AsyncIterator
from http import HTTPStatus

from aiohttp import web
from aiohttp.typedefs import Handler

from cluster.agents.interfaces import RepositoryError
from cluster.agents.page import (
    access,
    actions,
    checks,
    diffs,
    files,
    node_reads,
    proposals,
    receipts,
    result,
    transcripts,
    views,
)
from cluster.agents.page.context import PAGE, Page
from cluster.agents.page.responses import PageError
from swoosh.client import ClientError, Unavailable
from swoosh.client.transport import Lost, NotSent

ROUTES = (
    files.routes,
    node_reads.routes,
    result.routes,
    actions.routes,
    checks.routes,
    diffs.routes,
    proposals.routes,
    receipts.routes,
    transcripts.routes,
    views.routes,
)
_HEADERS = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "Referrer-Policy": "no-referrer"}


def application(page: Page) -> web.Application:
    """The page server, not yet listening."""
    app = web.Application(middlewares=[_answer_errors, access.guard(page.home)])
    app[PAGE] = page
    app[diffs.LISTINGS] = {}
    app[result.CACHE] = result.OutstandingCache()
    app.cleanup_ctx.append(_connect_to_nodes)
    app.on_response_prepare.append(_add_headers)
    for routes in ROUTES:
        app.add_routes(routes)
    return app


async def _connect_to_nodes(app: web.Application) -> AsyncIterator[None]:
    nodes = app[node_reads.NODES] = node_reads.Nodes(app[PAGE].home.membership())
    yield
    await nodes.close()


async def _add_headers(request: web.Request, response: web.StreamResponse) -> None:
    for name, value in _HEADERS.items():
        response.headers.setdefault(name, value)


@web.middleware
async def _answer_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        return await handler(request)
    except Exception as error:
        return _explained(error, request).response()


def _explained(error: Exception, request: web.Request) -> PageError:
    match error:
        case PageError():
            return error
        case web.HTTPException():
            return PageError(HTTPStatus(error.status), f"{request.method} {request.path[:200]}: {error.reason}.")
        case Unavailable() | NotSent() | Lost():
            return PageError(HTTPStatus.SERVICE_UNAVAILABLE, f"The cluster does not answer ({error}).")
        case ClientError():
            return PageError(HTTPStatus.BAD_GATEWAY, f"The cluster refused to answer ({error}).")
        case RepositoryError() | OSError():
            return PageError(HTTPStatus.INTERNAL_SERVER_ERROR, str(error))
        case _:
            request.app[PAGE].log("".join(traceback.format_exception(error)))
            sentence = f"Unexpected {error!r}. Please report it, with the traceback in .git/swoosh/up.log."
            return PageError(HTTPStatus.INTERNAL_SERVER_ERROR, sentence)
