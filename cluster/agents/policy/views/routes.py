"""The routes ``GET view/NAME`` that nodes and `swoosh up` both serve: their parameters, and which view answers.

A server reads the ``project`` parameter itself, makes a ``Source`` of that board, and sends the view as JSON:

    make_view = view_for("board", request.query)
    view = await in_slices(make_view(source), clock.sleep)
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from cluster.agents.policy.views import board, usage
from cluster.agents.policy.views.graph import graph_view
from cluster.agents.policy.views.slices import Sliced
from cluster.agents.policy.views.source import Source
from cluster.agents.policy.views.task import task_view
from swoosh.errors import Malformed
from swoosh.state import TaskState

VIEWS = ("board", "task", "usage", "graph")
SEARCH_CHARS_MAX = 200
OFFSET_MAX = 10**9


class UnknownTask(LookupError):
    """The board has no such task. The text is a sentence for the user."""


class Session(msgspec.Struct, frozen=True):
    """The answer to ``GET view/session``: what the server of the page can do.

    Attributes:
        can_act: whether it has the routes ``local/…``, with actions, diffs and transcripts.
        project: the one for which it has them.
        user: the name in which it signs actions.
        can_judge: whether it takes verdicts on the tasks of councils, in any project.
    """

    can_act: bool = False
    project: str | None = None
    user: str | None = None
    can_judge: bool = False


def view_for(name: str, query: Mapping[str, str]) -> Callable[[Source], Sliced[msgspec.Struct]]:
    """The function that makes one of the ``VIEWS`` with these parameters. It may raise ``UnknownTask``.

    Raises:
        Malformed: a parameter is wrong.
    """
    match name:
        case "board":
            return partial(board.board_view, selection=_selection(query))
        case "task" if query.get("task"):
            return partial(_task, name=query["task"])
        case "task":
            raise Malformed("task: give the id of a task")
        case "usage":
            limit = _number("limit", query.get("limit"), usage.SHOWN, usage.SHOWN_MAX)
            return partial(usage.usage_view, limit=limit)
        case "graph":
            return partial(graph_view, focus=query.get("task"))
        case _:
            raise Malformed(f"there is no view {name[:40]!r}; there are {', '.join(VIEWS)}")


def _task(source: Source, name: str) -> Sliced[msgspec.Struct]:
    if name not in source.board.tasks:
        raise UnknownTask(f"there is no task {name[:80]!r} in the project {source.project}")
    return task_view(source, name)


def _selection(query: Mapping[str, str]) -> board.Selection:
    search = query.get("q", "")
    if len(search) > SEARCH_CHARS_MAX:
        raise Malformed(f"q: expected at most {SEARCH_CHARS_MAX} characters, got {len(search)}")
    more = {}
    for part in filter(None, query.get("more", "").split(",")):
        which, _, count = part.partition(":")
        key = which if which == board.NEEDS else _state("more", which)
        more[key] = _number("more", count or "?", 0, board.SHOWN_MAX)
    return board.Selection(
        search=search,
        states=tuple(_state("state", each) for each in query.get("state", "").split(",") if each),
        agent=query.get("agent", ""),
        limit=_number("limit", query.get("limit"), board.SHOWN, board.SHOWN_MAX),
        more=more,
        offset=_number("offset", query.get("offset"), 0, OFFSET_MAX),
    )


def _state(parameter: str, text: str) -> TaskState:
    try:
        return TaskState(text.upper())
    except ValueError:
        raise Malformed(f"{parameter}: expected one of {', '.join(TaskState)}, got {text[:40]!r}") from None


def _number(parameter: str, text: str | None, default: int, most: int) -> int:
    if not text:
        return default
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(most)) and int(text) <= most):
        raise Malformed(f"{parameter}: expected a number from 0 to {most}, got {text[:40]!r}")
    return int(text)
