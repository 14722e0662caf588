"""``POST /local/proposal``: the view of a proposal that the user is editing. It changes nothing.

The browser keeps the edits until they are accepted. So validation, layout and Markdown stay in one place, here.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from http import HTTPStatus
from itertools import chain, count
from typing import Annotated

import msgspec
from aiohttp import web

from cluster.agents.page.context import PAGE
from cluster.agents.page.responses import PageError, json_response
from cluster.agents.policy.views.goal import Draft, proposal_view
from cluster.agents.policy.views.slices import in_slices
from swoosh import limits
from swoosh.client.tasks import Seen
from swoosh.errors import UNREADABLE
from swoosh.state import ProposedTask
from swoosh.task_ids import name_of

routes = web.RouteTableDef()
_ID_CHARS = 48


class Edited(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of the request. A task without an id gets one from its title."""

    tasks: Annotated[tuple[Draft, ...], msgspec.Meta(max_length=2 * limits.PROPOSED_TASKS_MAX)]


@routes.post("/local/proposal")
async def post_proposal(request: web.Request) -> web.Response:
    """The tasks as they would be added, with their graph and their faults."""
    page = request.app[PAGE]
    try:
        edited = msgspec.json.decode(await request.read(), type=Edited)
    except UNREADABLE as error:
        raise PageError(HTTPStatus.BAD_REQUEST, f"The request is not valid: {error}.") from None
    board = (await page.snapshot()).board
    tasks = list(_with_ids([each.proposed for each in edited.tasks], board))
    return json_response(await in_slices(proposal_view(tasks, board), page.clock.sleep))


def _with_ids(tasks: Sequence[ProposedTask], board: Seen) -> Iterator[ProposedTask]:
    taken = {task.id for task in tasks}
    for task in tasks:
        stem = name_of(task.title)[:_ID_CHARS].rstrip("-")
        names = chain([stem], (f"{stem}-{number}" for number in count(2)))
        name = task.id or next(each for each in names if each not in taken and each not in board.tasks)
        taken.add(name)
        yield msgspec.structs.replace(task, id=name)
