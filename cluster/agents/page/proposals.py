"""Serves ``POST /local/proposal``, which returns the view of a proposed plan that the user is editing.

It changes nothing.

The browser keeps the edits until the user accepts the plan, and asks this route to render them. So validation, layout
and Markdown are implemented only on the server.
"""

from collections.abc import Iterator, Sequence
from http import HTTPStatus
from itertools import chain, count
from typing import Annotated

import msgspec
from aiohttp import web

from cluster.agents.page.context import get_requested_page
from cluster.agents.page.responses import PageError, build_json_response
from cluster.agents.policy.views.goal import ProposedTaskDraft, build_proposal_view
from cluster.common.slices import run_with_event_loop_pauses
from swoosh import limits
from swoosh.client.tasks import BoardSnapshot
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.state import ProposedTask
from swoosh.task_ids import slugify

routes = web.RouteTableDef()
_GENERATED_ID_CHARS_MAX = 48


class EditedProposal(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the edited tasks of a proposed plan, from the request's body.

    A task without an id gets an id that is derived from its title.
    """

    tasks: Annotated[tuple[ProposedTaskDraft, ...], msgspec.Meta(max_length=2 * limits.PROPOSED_TASKS_MAX)]


@routes.post("/local/proposal")
async def post_proposal_preview(request: web.Request) -> web.Response:
    """Respond with the tasks as they would be added, with their dependency graph and their validation errors."""
    page = get_requested_page(request)
    try:
        edited = msgspec.json.decode(await request.read(), type=EditedProposal)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise PageError(HTTPStatus.BAD_REQUEST, f"The request is not valid: {error}.") from None
    board = (await page.read_snapshot()).board
    tasks = list(_assign_missing_ids([each.proposed_task for each in edited.tasks], board))
    return build_json_response(await run_with_event_loop_pauses(build_proposal_view(tasks, board), page.clock.sleep))


def _assign_missing_ids(tasks: Sequence[ProposedTask], board: BoardSnapshot) -> Iterator[ProposedTask]:
    taken = {task.id for task in tasks}
    for task in tasks:
        stem = slugify(task.title)[:_GENERATED_ID_CHARS_MAX].rstrip("-")
        names = chain([stem], (f"{stem}-{number}" for number in count(2)))
        name = task.id or next(each for each in names if each not in taken and each not in board.tasks)
        taken.add(name)
        yield msgspec.structs.replace(task, id=name)
