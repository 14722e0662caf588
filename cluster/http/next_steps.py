"""Serves `GET /next-steps`, which shows a project's place in the statechart and the steps that may come next.

As with `GET /windows`, time conditions are evaluated with this node's clock. A step that is really proposed is
evaluated with the leader's clock instead.
"""

from aiohttp import web

from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.bodies.next_steps import describe_next_steps
from cluster.http.project_status import STATUS_READER
from cluster.http.request import NODE_APP_KEY, build_read_origin_fields, read_requested_project
from cluster.security.permissions import Permission

routes = web.RouteTableDef()


@routes.get("/next-steps")
@requires(Permission.READ_PROJECT)
async def get_next_steps(request: web.Request) -> web.Response:
    """Respond with a project's phases, status and last step.

    Also list every step that can start from a current phase, with the step's guards.
    """
    node = request.app[NODE_APP_KEY]
    project = await read_requested_project(request)
    if await request.app[STATUS_READER].count_ahead(project):
        project = await read_requested_project(request)
    steps = describe_next_steps(node.machine.chart, project, node.machine.registry, node.store, node.clock.wall_us())
    return responses.build_ok_response(steps | build_read_origin_fields(request))
