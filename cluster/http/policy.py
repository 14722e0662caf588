"""Serves `GET /policy`, from which agents, mergers and workers learn what the cluster scans for."""

from aiohttp import web

from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.request import NODE_APP_KEY
from cluster.security.permissions import Permission

routes = web.RouteTableDef()


@routes.get("/policy")
@requires(Permission.READ_LIST)
async def get_policy(request: web.Request) -> web.Response:
    """Respond with this node's policy for secrets, in the form of its file."""
    policy = request.app[NODE_APP_KEY].secret_check.scanner.policy
    return responses.build_ok_response({"policy": policy.document, "policy_hash": policy.hash})
