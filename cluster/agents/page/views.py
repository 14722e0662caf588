"""Serves ``GET /view/…``: the same views that a node serves, with the agents of this process added."""

from http import HTTPStatus

from aiohttp import web
from msgspec import UNSET

from cluster.agents.page.context import PAGE_APP_KEY, get_requested_page
from cluster.agents.page.responses import PageError, build_json_response, format_as_sentence
from cluster.agents.policy.views.routes import VIEW_NAMES, PageServerCapabilities, UnknownTaskError, select_view_builder
from cluster.common.slices import run_with_event_loop_pauses
from cluster.identities import read_identities
from swoosh.client import Rejected
from swoosh.errors import Malformed
from swoosh.outcome import Code
from swoosh.proposal import DEFAULT_PROJECT

routes = web.RouteTableDef()
_ACTING_ROLES = ("operator", "proposer:*", "proposer:execution")


@routes.get("/view/session")
async def get_session(request: web.Request) -> web.Response:
    """Tell the page in which projects this server's key can perform actions, and in which user's name."""
    page = request.app[PAGE_APP_KEY]
    user = (await read_identities(page.board.client)).get(page.board.client.principal)
    roles = set(user.roles if user and not user.revoked else ())
    has_project = page.is_own_project or page.board.project != DEFAULT_PROJECT
    return build_json_response(
        PageServerCapabilities(
            can_act=not roles.isdisjoint(_ACTING_ROLES),
            project=page.board.project if has_project else None,
            user=user.name if user else None,
            can_judge="operator" in roles,
            projects=(user and user.projects) or UNSET,
            command=page.command,
        )
    )


@routes.get(f"/view/{{name:{'|'.join(VIEW_NAMES)}}}")
async def get_view(request: web.Request) -> web.Response:
    """Respond with a view of the repository's project, or of another project in its cluster."""
    page = get_requested_page(request)
    try:
        make_view = select_view_builder(request.match_info["name"], request.query)
        source = await page.build_view_source()
        return build_json_response(await run_with_event_loop_pauses(make_view(source), page.clock.sleep))
    except Malformed as error:
        raise PageError(HTTPStatus.BAD_REQUEST, str(error)) from None
    except UnknownTaskError as error:
        raise PageError(HTTPStatus.NOT_FOUND, format_as_sentence(str(error))) from None
    except Rejected as error:
        if error.code != Code.UNKNOWN_PROJECT:
            raise
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no project {page.board.project[:80]!r}.", error.code) from None
