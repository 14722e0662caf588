"""`GET /windows`: the current window, and which classes of transitions are open in it.

The answer is what the guard `window_open` would decide now, by this node's clock. The guard itself uses the time of the
log entry, so the result may differ near the edge of a window. Callers can use it to avoid proposals that would be
refused.
"""

from __future__ import annotations

from typing import Any

from aiohttp import web
from msgspec.structs import replace

from cluster.http import responses
from cluster.http.request import NODE, project_read, provenance
from cluster.node.node import Node
from swoosh import retry_hints, state, windows
from swoosh.errors import Malformed
from swoosh.outcome import Answer, Code, Refused
from swoosh.settings import WINDOW_CLASSES

routes = web.RouteTableDef()


@routes.get("/windows")
async def get_windows(request: web.Request) -> web.Response:
    """The windows of one project. `reverb` depends on the window in which the project was last active."""
    node = request.app[NODE]
    project = await project_read(request)
    if not isinstance(project.regions, state.ProjectRegions):
        raise Malformed(f"{project.id} has no windows")
    found = outlook(project.regions.execution.active_window_id, node.machine.registry, node.clock.wall_us() // 1000)
    return responses.ok({"project": project.id, **found, **provenance(request)})


def outlook(active: str, board: windows.Board, now_ms: int) -> dict[str, Any]:
    """What is open now for a project that was last active in the window ``active``."""
    window = windows.current(board, now_ms)
    current = None if window is None else window.id
    return {
        "pressure_percent": retry_hints.pressure_percent(board, now_ms),
        "source": board.setting("window_source"),
        "window_id": current,
        "active_window_id": active,
        "classes": {name: _opening(name, current, active, board, now_ms) for name in WINDOW_CLASSES},
    }


def _opening(name: str, current: str | None, active: str, board: windows.Board, now_ms: int) -> dict[str, Any]:
    """Whether one class is open, which window a proposal must name, and when the class opens if that is known."""
    named = active if name == "reverb" else current
    callers_choice = "a window" if name != "reverb" else ""  # where windows are always open
    verdict = windows.verdict(name, named or callers_choice, active, board, now_ms)
    tidal = board.setting("window_source") == "tidal"
    opens_in = windows.opens_in_ms(board.setting("tidal_schedule"), name, now_ms) if tidal else None
    return {
        "open": verdict.ok,
        "window_id": named or None,
        "reason": verdict.reason,
        "opens_in_ms": 0 if verdict.ok else opens_in,
    }


def with_opening(node: Node, answer: Answer) -> Answer:
    """Add to a refusal when the window of its transition opens, if that is closed now or has refused it.

    A refusal for the phase gets it too, since a project often enters a phase only when that window opens.
    """
    if not isinstance(answer, Refused) or answer.code not in (Code.GUARD_REJECTED, Code.WRONG_PHASE):
        return answer
    transition = node.chart.of(answer.project).transitions.get(answer.transition)
    board, now_ms = node.machine.registry, node.clock.wall_us() // 1000
    if transition is None or board.setting("window_source") == "always_open":
        return answer
    if answer.failing_guard == "new_window":
        wait_ms = retry_hints.until_next_window_ms(board, now_ms)
    elif (
        transition.window and answer.failing_guard != "authorised" and (project := node.machine.project(answer.project))
    ):
        active = state.as_project(project.regions).execution.active_window_id
        wait_ms = retry_hints.until_open_ms(transition.window, active, board, now_ms)
    else:
        return answer
    has_just_opened = wait_ms == 0 and answer.failing_guard == "window_open"
    return replace(answer, opens_in_ms=wait_ms) if wait_ms is not None and (wait_ms or has_just_opened) else answer
