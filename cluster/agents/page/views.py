"""Serves ``GET /view/…``: the same views that a node serves, with the agents of this process added."""

from __future__ import annotations

from http import HTTPStatus

from aiohttp import web

from cluster.agents.page.context import PAGE_APP_KEY
from cluster.agents.page.responses import PageError, build_json_response, format_as_sentence
from cluster.agents.policy.views.routes import VIEW_NAMES, PageServerCapabilities, UnknownTaskError, select_view_builder
from cluster.agents.policy.views.slices import run_with_event_loop_pauses
from swoosh.client import Board, Rejected
from swoosh.errors import Malformed
from swoosh.outcome import Code

routes = web.RouteTableDef()


@routes.get("/view/session")
async def get_session(request: web.Request) -> web.Response:
    """Tell the page that this server can perform actions, for which project, and in which user's name."""
    page = request.app[PAGE_APP_KEY]
    user = (await page.read_key_names()).get(page.board.client.principal)
    return build_json_response(
        PageServerCapabilities(can_act=True, project=page.board.project, user=user, can_judge=True)
    )


@routes.get(f"/view/{{name:{'|'.join(VIEW_NAMES)}}}")
async def get_view(request: web.Request) -> web.Response:
    """Respond with a view of the repository's project, or of another project in its cluster."""
    page = request.app[PAGE_APP_KEY]
    project = request.query.get("project") or page.board.project
    try:
        make_view = select_view_builder(request.match_info["name"], request.query)
        source = await page.build_view_source(
            None if project == page.board.project else Board(page.board.client, project)
        )
        return build_json_response(await run_with_event_loop_pauses(make_view(source), page.clock.sleep))
    except Malformed as error:
        raise PageError(HTTPStatus.BAD_REQUEST, str(error)) from None
    except UnknownTaskError as error:
        raise PageError(HTTPStatus.NOT_FOUND, format_as_sentence(str(error))) from None
    except Rejected as error:
        if error.code != Code.UNKNOWN_PROJECT:
            raise
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no project {project[:80]!r}.", error.code) from None
