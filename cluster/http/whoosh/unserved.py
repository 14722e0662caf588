"""Handles the routes of WHOOSH that SWOOSH does not implement.

The response is a 501 with the reason and an alternative, in the error format of v1.0.0.
"""

from collections.abc import Awaitable, Callable

from aiohttp import web

from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.security.permissions import Permission

NO_TOKEN_ISSUING_REASON = "tokens are issued by your identity provider; SWOOSH only checks them"
UNSERVED_ROUTES: dict[tuple[str, str], tuple[str, str]] = {
    ("POST", "/command"): ("a command cannot be mapped to a single transition", "POST /transition"),
    ("POST", "/state"): ("state changes by transitions only", "POST /transition; GET /state reads it"),
    ("POST", "/api/v1/auth/login"): (NO_TOKEN_ISSUING_REASON, "the login of your identity provider"),
    ("POST", "/api/v1/auth/logout"): (NO_TOKEN_ISSUING_REASON, "the logout of your identity provider"),
    ("POST", "/api/v1/auth/refresh"): (NO_TOKEN_ISSUING_REASON, "the refresh of your identity provider"),
    ("POST", "/api/v1/auth/agent-register"): (NO_TOKEN_ISSUING_REASON, "POST /api/v1/agents/register, with a token"),
    ("GET", "/api/v1/auth/me"): (NO_TOKEN_ISSUING_REASON, "the token itself: its claims say who you are"),
    ("POST", "/api/v1/teams"): ("a team is the council of a project", "POST /api/v1/projects"),
    ("GET", "/api/v1/repositories"): ("repositories are not part of the state", "GET /api/v1/projects"),
    ("POST", "/api/v1/repositories"): ("repositories are not part of the state", "POST /api/v1/projects"),
    ("GET", "/api/v1/metrics"): ("metrics are served as Prometheus text", "GET /metrics"),
    ("GET", "/api/v1/backbeat/status"): ("the beat is a fact, and windows follow from it", "GET /windows"),
    ("POST", "/api/v1/scaling"): ("SWOOSH does not start or stop agents", "your container scheduler"),
}
"""Maps each method and path to the reason why it is not served, and to its alternative."""


def build_not_implemented_routes() -> list[web.RouteDef]:
    """Return the unserved routes, each with its own 501 response."""
    return [
        web.route(method, path, _build_not_implemented_handler(*why)) for (method, path), why in UNSERVED_ROUTES.items()
    ]


def _build_not_implemented_handler(reason: str, instead: str) -> Callable[[web.Request], Awaitable[web.Response]]:
    @requires(Permission.NONE)
    async def not_served(request: web.Request) -> web.Response:
        return responses.build_not_implemented_response(
            f"{request.method} {request.path} is not served", reason, instead
        )

    return not_served
