"""``GET /view/…``: the same views that a node serves, and with them the agents of this process."""

from __future__ import annotations

from http import HTTPStatus

from aiohttp import web

from cluster.agents.page.context import PAGE
from cluster.agents.page.responses import PageError, as_sentence, json_response
from cluster.agents.policy.views.routes import VIEWS, Session, UnknownTask, view_for
from cluster.agents.policy.views.slices import in_slices
from swoosh.client import Board, Rejected
from swoosh.errors import Malformed
from swoosh.outcome import Code

routes = web.RouteTableDef()


@routes.get("/view/session")
async def get_session(request: web.Request) -> web.Response:
    """Tells the page that it can act, for which project, and in whose name."""
    page = request.app[PAGE]
    user = (await page.names()).get(page.board.client.principal)
    return json_response(Session(can_act=True, project=page.board.project, user=user, can_judge=True))


@routes.get(f"/view/{{name:{'|'.join(VIEWS)}}}")
async def get_view(request: web.Request) -> web.Response:
    """A view of the repository's project, or of another one of its cluster."""
    page = request.app[PAGE]
    project = request.query.get("project") or page.board.project
    try:
        make_view = view_for(request.match_info["name"], request.query)
        source = await page.source(None if project == page.board.project else Board(page.board.client, project))
        return json_response(await in_slices(make_view(source), page.clock.sleep))
    except Malformed as error:
        raise PageError(HTTPStatus.BAD_REQUEST, str(error)) from None
    except UnknownTask as error:
        raise PageError(HTTPStatus.NOT_FOUND, as_sentence(str(error))) from None
    except Rejected as error:
        if error.code != Code.UNKNOWN_PROJECT:
            raise
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no project {project[:80]!r}.", error.code) from None
