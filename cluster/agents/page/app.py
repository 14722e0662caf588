"""Puts the routes of the page server together. Whatever goes wrong in a request becomes an error response."""

from __future__ import annotations

import traceback
from collections.abc import AsyncIterator, Callable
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
from cluster.agents.page.address import token_of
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
    membership = page.home.membership
    app = guarded_application(
        lambda: token_of(page.home), lambda: node_reads.Nodes(membership().endpoints, membership().read_token())
    )
    app[PAGE], app[actions.BOARD] = page, page.board
    app[diffs.LISTINGS] = {}
    app[result.CACHE] = result.OutstandingCache()
    for routes in ROUTES:
        app.add_routes(routes)
    return app


def guarded_application(token: Callable[[], str], connect: Callable[[], node_reads.Nodes]) -> web.Application:
    """Return an application without routes that lets only the user in, and turns errors into responses."""

    async def connected(app: web.Application) -> AsyncIterator[None]:
        nodes = app[node_reads.NODES] = connect()
        yield
        await nodes.close()

    app = web.Application(middlewares=[_answer_errors, access.guard(token)])
    app.cleanup_ctx.append(connected)
    app.on_response_prepare.append(_add_headers)
    return app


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
        case _ if PAGE not in request.app:
            traceback.print_exception(error)
            return PageError(HTTPStatus.INTERNAL_SERVER_ERROR, f"Unexpected {error!r}. Please report it.")
        case _:
            request.app[PAGE].log("".join(traceback.format_exception(error)))
            sentence = f"Unexpected {error!r}. Please report it, with the traceback in .git/swoosh/up.log."
            return PageError(HTTPStatus.INTERNAL_SERVER_ERROR, sentence)
