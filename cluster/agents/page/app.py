"""Assembles the routes of the page server. Any exception in a request becomes an error response."""

import traceback
from collections.abc import AsyncIterator, Callable
from http import HTTPStatus

from aiohttp import web
from aiohttp.typedefs import Handler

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
from cluster.agents.page.address import load_or_create_token
from cluster.agents.page.context import PAGE_APP_KEY, PageContext
from cluster.agents.page.responses import PageError
from cluster.agents.policy.views.routes import PageCommand
from cluster.git.errors import RepositoryError
from swoosh.client import ClientError, Unavailable
from swoosh.client.transport import RequestNotSent, ResponseLost

ROUTE_TABLES = (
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
_DEFAULT_RESPONSE_HEADERS = {
    "Cache-Control": "no-store",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
}


def create_page_app(page: PageContext) -> web.Application:
    """Create the application for the page of `swoosh up`, whose token and cluster are stored in its repository."""
    home = page.home
    assert home, "`swoosh up` has a repository"
    return create_access_controlled_app(
        page,
        lambda: load_or_create_token(home),
        lambda: node_reads.NodeProxy(home.read_membership().endpoints, home.read_membership().load_credential()),
    )


def create_access_controlled_app(
    page: PageContext, token: Callable[[], str], connect: Callable[[], node_reads.NodeProxy]
) -> web.Application:
    """Create the page server's application, without listening yet.

    The middlewares admit only the user who started the server, and turn exceptions into error responses.
    """

    async def connected(app: web.Application) -> AsyncIterator[None]:
        nodes = app[node_reads.NODE_PROXY_APP_KEY] = connect()
        yield
        await nodes.close()

    app = web.Application(middlewares=[_error_middleware, access.create_access_middleware(token)])
    app.cleanup_ctx.append(connected)
    app.on_response_prepare.append(_add_default_headers)
    app[PAGE_APP_KEY] = page
    app[diffs.LISTING_CACHE_APP_KEY] = {}
    app[result.OUTSTANDING_CACHE_APP_KEY] = result.UntakenWorkCache()
    for routes in ROUTE_TABLES:
        app.add_routes(routes)
    return app


async def _add_default_headers(request: web.Request, response: web.StreamResponse) -> None:
    for name, value in _DEFAULT_RESPONSE_HEADERS.items():
        response.headers.setdefault(name, value)


@web.middleware
async def _error_middleware(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        return await handler(request)
    except Exception as error:
        return _to_page_error(error, request).to_response()


def _to_page_error(error: Exception, request: web.Request) -> PageError:
    match error:
        case PageError():
            return error
        case web.HTTPException():
            return PageError(HTTPStatus(error.status), f"{request.method} {request.path[:200]}: {error.reason}.")
        case Unavailable() | RequestNotSent() | ResponseLost():
            return PageError(HTTPStatus.SERVICE_UNAVAILABLE, f"The cluster does not answer ({error}).")
        case ClientError():
            return PageError(HTTPStatus.BAD_GATEWAY, f"The cluster refused to answer ({error}).")
        case RepositoryError() | OSError():
            return PageError(HTTPStatus.INTERNAL_SERVER_ERROR, str(error))
        case _:
            page = request.app[PAGE_APP_KEY]
            where = ".git/swoosh/up.log" if page.command is PageCommand.UP else "the terminal"
            page.log("".join(traceback.format_exception(error)))
            sentence = f"Unexpected {error!r}. Please report it, with the traceback in {where}."
            return PageError(HTTPStatus.INTERNAL_SERVER_ERROR, sentence)
