"""Serves the web page's views of a board: `GET /view/session`, `/view/board`, `/view/task`, `/view/usage` and
`/view/graph`.

cluster/agents/policy/views/ builds each view in slices, and other requests are served between the slices. `swoosh up`
serves the same views with additional data that a node lacks, such as the idle agents.
"""

from collections.abc import Iterator, Mapping

import msgspec
from aiohttp import web

from cluster.agents.policy.views.routes import PageServerCapabilities, UnknownTaskError, select_view_builder
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.slices import run_with_event_loop_pauses
from cluster.http import earlier, responses
from cluster.http.authorisation import requires
from cluster.http.board import (
    load_board_snapshot,
    prepare_start_order,
    read_requested_project_with_board,
    scan_projects_with_boards,
)
from cluster.http.bodies.board import (
    require_project_can_have_board,
)
from cluster.http.request import (
    NODE_APP_KEY,
    get_request_context,
    parse_project_parameter,
    require_existing_project,
    wait_for_requested_consistency,
)
from cluster.security.callers import KeyCaller
from cluster.security.permissions import Permission
from swoosh import state
from swoosh.hlc import HLC
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT

routes = web.RouteTableDef()


@routes.get("/view/session")
@requires(Permission.READ_LIST, before_catch_up=True)
async def get_page_session(request: web.Request) -> web.Response:
    """Respond with the web page's session. When a node serves the page, the session offers the user no actions.

    The session names the project that has a board, if the caller may read no other project but `default`. It also
    names the caller's key, and the projects to which that key is limited.
    """
    context = get_request_context(request)
    found = await scan_projects_with_boards(request.app)
    visible = [name for name in found.project_ids if name in context.scope]
    only = visible[0] if found.is_scan_complete and len(visible) == 1 else None
    others = set(request.app[NODE_APP_KEY].machine.project_ids()) - {only, DEFAULT_PROJECT, CLUSTER}
    if any(name in context.scope for name in others):
        only = None  # the page then starts with the cluster, where it counts the projects that need a person
    session = PageServerCapabilities(
        project=only,
        user=context.caller.identity.name if isinstance(context.caller, KeyCaller) else None,
        projects=msgspec.UNSET if context.scope.is_all else tuple(sorted(context.scope.names)),
    )
    return responses.build_encoded_json_response(msgspec.json.encode(session))


@routes.get("/view/board")
@routes.get("/view/task")
@routes.get("/view/usage")
@routes.get("/view/graph")
@requires(Permission.READ_PROJECT)
async def get_board_view(request: web.Request) -> web.Response:
    """Respond with a view of a project's board as it is now, or as it was at the earlier log position `at`."""
    node = request.app[NODE_APP_KEY]
    is_earlier = "at" in request.query
    make_view = select_view_builder(request.path.rpartition("/")[2], request.query)
    project = await (_read_past_board_project(request) if is_earlier else read_requested_project_with_board(request))
    now_ms = HLC.parse(project.regions.hlc_last.hlc).ms if is_earlier else node.clock.wall_us() // 1000
    snapshot = await load_board_snapshot(request.app, project, at_ms=now_ms if is_earlier else None)
    if request.path == "/view/board":
        await prepare_start_order(request.app, snapshot)
    source = BoardViewInputs(
        project.id, snapshot, now_ms, names=_PrincipalNames(node.machine.registry.cluster.identities.entries)
    )
    try:
        view = await run_with_event_loop_pauses(make_view(source), node.clock.sleep)
    except UnknownTaskError as error:
        return responses.build_final_404_response(str(error))
    return responses.build_encoded_json_response(msgspec.json.encode(view))


async def _read_past_board_project(request: web.Request) -> state.Project:
    name = parse_project_parameter(request)
    await wait_for_requested_consistency(request)
    past = await earlier.read_past_project_state(request, name, earlier.parse_log_position(request, "at"))
    return require_project_can_have_board(require_existing_project(past.project, name))


class _PrincipalNames(Mapping[str, str]):
    """Maps each principal to its name, without copying all identities."""

    def __init__(self, identities: Mapping[str, state.Identity]) -> None:
        self._identities = identities

    def __getitem__(self, principal: str) -> str:
        return self._identities[principal].name

    def __iter__(self) -> Iterator[str]:
        return iter(self._identities)

    def __len__(self) -> int:
        return len(self._identities)
