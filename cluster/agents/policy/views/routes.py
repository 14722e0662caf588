"""Parses the parameters of the routes ``GET view/NAME``, which nodes and `swoosh up` both serve, and selects the view.

A server reads the ``project`` parameter itself, makes a ``BoardViewInputs`` of that board, and sends the view as JSON:

    make_view = select_view_builder("board", request.query)
    view = await run_in_slices(make_view(source), clock.sleep)
"""

from collections.abc import Callable, Mapping
from enum import StrEnum
from functools import partial

import msgspec

from cluster.agents.policy.views import board, usage
from cluster.agents.policy.views.graph import build_graph_view
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.agents.policy.views.task import build_task_view
from cluster.common.slices import Sliced
from swoosh.errors import Malformed
from swoosh.state import TaskState

VIEW_NAMES = ("board", "task", "usage", "graph")
SEARCH_CHARS_MAX = 200
CARD_OFFSET_MAX = 10**9


class UnknownTaskError(LookupError):
    """The board has no such task. The error message is a sentence for the user."""


class PageCommand(StrEnum):
    """Names the commands that serve the page with a person's key."""

    UP = "swoosh up"
    OPEN = "swoosh open"


class PageServerCapabilities(msgspec.Struct, frozen=True):
    """Is the response to ``GET view/session``, and says what the server of the web page can do.

    Attributes:
        can_act: The server has a key that may change a board.
        project: The page begins with this project.
        user: The page reads, and the server signs actions, as this user.
        can_judge: The server accepts verdicts on the tasks of councils.
        projects: The key is limited to these projects.
        command: This command is the server. Unlike a node, it has the routes ``local/…``.
    """

    can_act: bool = False
    project: str | None = None
    user: str | None = None
    can_judge: bool = False
    projects: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    command: PageCommand | msgspec.UnsetType = msgspec.UNSET


def select_view_builder(name: str, query: Mapping[str, str]) -> Callable[[BoardViewInputs], Sliced[msgspec.Struct]]:
    """Return the function that builds the view ``name`` with the request parameters in ``query``.

    The returned function may raise ``UnknownTaskError``.

    Raises:
        Malformed: ``name`` is not in ``VIEW_NAMES``, or a parameter is invalid.
    """
    match name:
        case "board":
            return partial(board.build_board_view, selection=_parse_card_selection(query))
        case "task" if query.get("task"):
            return partial(_build_task_view_or_raise, name=query["task"])
        case "task":
            raise Malformed("task: give the id of a task")
        case "usage":
            limit = _parse_number_parameter("limit", query.get("limit"), usage.SHOWN, usage.SHOWN_MAX)
            return partial(usage.build_usage_view, limit=limit)
        case "graph":
            return partial(build_graph_view, focus=query.get("task"))
        case _:
            raise Malformed(f"there is no view {name[:40]!r}; there are {', '.join(VIEW_NAMES)}")


def _build_task_view_or_raise(source: BoardViewInputs, name: str) -> Sliced[msgspec.Struct]:
    if name not in source.board.tasks:
        raise UnknownTaskError(f"there is no task {name[:80]!r} in the project {source.project}")
    return build_task_view(source, name)


def _parse_card_selection(query: Mapping[str, str]) -> board.BoardCardFilter:
    search = query.get("q", "")
    if len(search) > SEARCH_CHARS_MAX:
        raise Malformed(f"q: expected at most {SEARCH_CHARS_MAX} characters, got {len(search)}")
    more = {}
    for part in filter(None, query.get("more", "").split(",")):
        which, _, count = part.partition(":")
        key = which if which == board.NEEDS_LIMIT_KEY else _parse_state_parameter("more", which)
        more[key] = _parse_number_parameter("more", count or "?", 0, board.SHOWN_MAX)
    return board.BoardCardFilter(
        search=search,
        states=tuple(_parse_state_parameter("state", each) for each in query.get("state", "").split(",") if each),
        agent=query.get("agent", ""),
        limit=_parse_number_parameter("limit", query.get("limit"), board.SHOWN, board.SHOWN_MAX),
        more=more,
        offset=_parse_number_parameter("offset", query.get("offset"), 0, CARD_OFFSET_MAX),
    )


def _parse_state_parameter(parameter: str, text: str) -> TaskState:
    try:
        return TaskState(text.upper())
    except ValueError:
        raise Malformed(f"{parameter}: expected one of {', '.join(TaskState)}, got {text[:40]!r}") from None


def _parse_number_parameter(parameter: str, text: str | None, default: int, most: int) -> int:
    if not text:
        return default
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(most)) and int(text) <= most):
        raise Malformed(f"{parameter}: expected a number from 0 to {most}, got {text[:40]!r}")
    return int(text)
