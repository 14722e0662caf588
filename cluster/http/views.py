"""What the page shows of a board: `GET /view/session`, `/view/board`, `/view/task`, `/view/usage` and `/view/graph`.

cluster/agents/policy/views/ makes the answers, in slices with other requests in between. `swoosh up` serves the same
views with what only it knows, such as its idle agents.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec
from aiohttp import web

from cluster.agents.policy.views.routes import Session, UnknownTask, view_for
from cluster.agents.policy.views.slices import in_slices
from cluster.agents.policy.views.source import Source
from cluster.http import earlier, responses
from cluster.http.board import project_with_tasks, projects_with_boards, snapshot_of, with_tasks
from cluster.http.request import NODE, consistent, existing, project_of
from swoosh import state
from swoosh.hlc import HLC

routes = web.RouteTableDef()

SESSION = "/view/session"


@routes.get(SESSION)
async def get_session(request: web.Request) -> web.Response:
    """A node takes no actions. It names the project that has a board, if there is exactly one."""
    found = await projects_with_boards(request.app)
    only = found.names[0] if found.is_complete and len(found.names) == 1 else None
    return responses.record(msgspec.json.encode(Session(project=only)))


@routes.get("/view/board")
@routes.get("/view/task")
@routes.get("/view/usage")
@routes.get("/view/graph")
async def get_view(request: web.Request) -> web.Response:
    """A view of a project's board as it is now, or as it was `at` an earlier place in the log."""
    node, is_earlier = request.app[NODE], "at" in request.query
    make_view = view_for(request.path.rpartition("/")[2], request.query)
    project = await (_earlier_project(request) if is_earlier else project_with_tasks(request))
    now_ms = HLC.parse(project.regions.hlc_last.hlc).ms if is_earlier else node.clock.wall_us() // 1000
    snapshot = await snapshot_of(request.app, project, at_ms=now_ms if is_earlier else None)
    source = Source(project.id, snapshot, now_ms, names=_Names(node.machine.registry.cluster.identities.entries))
    try:
        view = await in_slices(make_view(source), node.clock.sleep)
    except UnknownTask as error:
        return responses.missing_part(str(error))
    return responses.record(msgspec.json.encode(view))


async def _earlier_project(request: web.Request) -> state.Project:
    name = project_of(request)
    await consistent(request)
    seen = await earlier.see(request, name, earlier.place_of(request, "at"))
    return with_tasks(existing(seen.project, name))


class _Names(Mapping[str, str]):
    """The name of each principal, without a copy of all identities."""

    def __init__(self, identities: Mapping[str, state.Identity]) -> None:
        self._identities = identities

    def __getitem__(self, principal: str) -> str:
        return self._identities[principal].name

    def __iter__(self) -> Iterator[str]:
        return iter(self._identities)

    def __len__(self) -> int:
        return len(self._identities)
