"""Serves `GET /windows`, which shows the current time window, and which classes of transitions are allowed in it.

The response shows how the guard `window_open` would decide now, by this node's clock. The guard itself uses the time of
the log entry, so its result may differ near the edge of a window. Callers can use the response to avoid proposals that
would be refused.
"""

from typing import Any

from aiohttp import web

from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.request import NODE_APP_KEY, build_read_origin_fields, read_requested_project
from cluster.security.permissions import Permission
from swoosh import retry_hints, state, windows
from swoosh.errors import Malformed
from swoosh.settings import WINDOW_CLASSES

routes = web.RouteTableDef()


@routes.get("/windows")
@requires(Permission.READ_PROJECT)
async def get_windows(request: web.Request) -> web.Response:
    """Respond with the current window of one project, and with whether each window class is open.

    Whether the class `reverb` is open depends on the window in which the project was last active.
    """
    node = request.app[NODE_APP_KEY]
    project = await read_requested_project(request)
    if not isinstance(project.regions, state.ProjectRegions):
        raise Malformed(f"{project.id} has no windows")
    found = describe_open_windows(
        project.regions.execution.active_window_id, node.machine.registry, node.clock.wall_us() // 1000
    )
    return responses.build_ok_response({"project": project.id, **found, **build_read_origin_fields(request)})


def describe_open_windows(active: str, board: windows.Board, now_ms: int) -> dict[str, Any]:
    """Describe which window classes are open now for a project.

    ``active`` is the window in which the project was last active.
    """
    window = windows.find_current_window(board, now_ms)
    current = None if window is None else window.id
    return {
        "pressure_percent": retry_hints.compute_retry_delay_increase_percent(board, now_ms),
        "source": board.setting("window_source"),
        "window_id": current,
        "active_window_id": active,
        "classes": {name: _describe_window_class(name, current, active, board, now_ms) for name in WINDOW_CLASSES},
    }


def _describe_window_class(
    name: str, current: str | None, active: str, board: windows.Board, now_ms: int
) -> dict[str, Any]:
    """Say whether the window class ``name`` is open, which window id a proposal of that class must name, and when
    the class opens if that is known.
    """
    named = active if name == "reverb" else current
    callers_choice = "a window" if name != "reverb" else ""  # where windows are always open
    verdict = windows.verdict(name, named or callers_choice, active, board, now_ms)
    tidal = board.setting("window_source") == "tidal"
    opens_in = windows.compute_ms_until_tide_opens(board.setting("tidal_schedule"), name, now_ms) if tidal else None
    return {
        "open": verdict.ok,
        "window_id": named or None,
        "reason": verdict.reason,
        "opens_in_ms": 0 if verdict.ok else opens_in,
    }
