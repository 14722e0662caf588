"""``GET /local/result``: the work that the user has not taken yet. ``POST /local/actions/revert`` undoes a task."""

from __future__ import annotations

from http import HTTPStatus

import msgspec
from aiohttp import web

from cluster.agents.interfaces import RepositoryError
from cluster.agents.page.context import PAGE, Page
from cluster.agents.page.responses import PageError, as_sentence, json_response
from cluster.agents.policy.status.result import Outstanding, result_of
from cluster.agents.revert.request import revert_task
from cluster.agents.take.outstanding import read_outstanding_work, read_user_tip
from swoosh.client.tasks import Snapshot
from swoosh.errors import UNREADABLE
from swoosh.state import TaskState

routes = web.RouteTableDef()


class OutstandingCache:
    """Git's last answer. Every open tab asks often, but the answer changes only with the user's branch or a merge."""

    def __init__(self) -> None:
        self._last: dict[object, Outstanding] = {}

    async def get(self, page: Page, snapshot: Snapshot) -> Outstanding | None:
        """None if git cannot tell now."""
        board, queue = snapshot.board, snapshot.queue
        try:
            key = await read_user_tip(page.home, board.rules), queue.commit, board.count_in(TaskState.MERGED)
            if key not in self._last:
                self._last = {key: await read_outstanding_work(page.home, board, queue)}
        except (RepositoryError, OSError):
            return None
        return self._last[key]


CACHE = web.AppKey("outstanding work", OutstandingCache)


class _Revert(msgspec.Struct, frozen=True):
    """The body of the request. A repeated revert goes on from what the board says, so it needs no idempotency key."""

    task: str
    reason: str = ""


@routes.get("/local/result")
async def get_result(request: web.Request) -> web.Response:
    """A ``Result``."""
    page = request.app[PAGE]
    snapshot = await page.snapshot()
    return json_response(result_of(snapshot.board, await request.app[CACHE].get(page, snapshot)))


@routes.post("/local/actions/revert")
async def post_revert(request: web.Request) -> web.Response:
    """Put the revert of a merged task into the merge queue. Unlike the other actions, it needs the repository."""
    page, warnings = request.app[PAGE], list[str]()
    try:
        sent = msgspec.json.decode(await request.read(), type=_Revert)
    except UNREADABLE as error:
        raise PageError(HTTPStatus.BAD_REQUEST, f"The request is not valid: {error}.") from None
    try:
        reverted = await revert_task(page.home, page.board, page.clock, sent.task, sent.reason, warnings.append)
    except ValueError as error:
        raise PageError(HTTPStatus.CONFLICT, as_sentence(str(error))) from None
    return json_response({"message": reverted.message, "task": reverted.task, "warnings": warnings})
