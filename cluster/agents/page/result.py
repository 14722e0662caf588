"""Serves ``GET /local/result``, which lists the work that the user has not taken yet, and ``POST
/local/actions/revert``, which undoes a task.
"""

from http import HTTPStatus

import msgspec
from aiohttp import web

from cluster.agents.page.context import PageContext, get_requested_page
from cluster.agents.page.responses import PageError, build_json_response, format_as_sentence
from cluster.agents.policy.status.result import WorkMissingFromUserBranch, summarize_untaken_work
from cluster.agents.revert.request import revert_task
from cluster.agents.take.outstanding import read_user_branch_tip, read_work_missing_from_user_branch
from cluster.git.errors import RepositoryError
from swoosh.client.tasks import FullBoardSnapshot
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.state import TaskState
from swoosh.subjects import Mark

routes = web.RouteTableDef()


class UntakenWorkCache:
    """Caches the merged work that the user has not taken into their branch yet.

    Every open tab asks for that work often, but it changes only when the user's branch moves or a task is merged.
    """

    def __init__(self) -> None:
        self._last: dict[object, WorkMissingFromUserBranch] = {}

    async def get(self, page: PageContext, snapshot: FullBoardSnapshot) -> WorkMissingFromUserBranch | None:
        """Return the work that the user has not taken yet, or None if there is no clone that git can read."""
        board = snapshot.board
        queue = snapshot.queue
        try:
            if (home := await page.find_clone()) is None:
                return None
            key = (
                page.board.project,
                await read_user_branch_tip(home, board.rules),
                queue.commit,
                board.count_in(TaskState.MERGED),
            )
            if key not in self._last:
                work = await read_work_missing_from_user_branch(home, board, queue, has_joined=page.is_own_project)
                self._last = {key: work}
        except RepositoryError, OSError:
            return None
        return self._last[key]


OUTSTANDING_CACHE_APP_KEY = web.AppKey("outstanding work", UntakenWorkCache)


class _RevertRequest(msgspec.Struct, frozen=True):
    """Holds the body of a request to revert a task.

    The request needs no idempotency key, because a repeated revert continues from the board's current state.
    """

    task: str
    reason: str = ""
    seen: Mark | None = None


@routes.get("/local/result")
async def get_untaken_work_view(request: web.Request) -> web.Response:
    """Respond with the view of the merged work that the user has not taken yet."""
    page = get_requested_page(request)
    snapshot = await page.read_snapshot()
    return build_json_response(
        summarize_untaken_work(snapshot.board, await request.app[OUTSTANDING_CACHE_APP_KEY].get(page, snapshot))
    )


@routes.post("/local/actions/revert")
async def post_revert(request: web.Request) -> web.Response:
    """Put the revert of a merged task into the merge queue. Unlike the other actions, it needs the repository."""
    page = get_requested_page(request)
    warnings = list[str]()
    try:
        sent = msgspec.json.decode(await request.read(), type=_RevertRequest)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise PageError(HTTPStatus.BAD_REQUEST, f"The request is not valid: {error}.") from None
    home = await page.require_clone()
    home.folder.mkdir(mode=0o700, exist_ok=True)
    try:
        reverted = await revert_task(home, page.board, page.clock, sent.task, sent.reason, warnings.append, sent.seen)
    except ValueError as error:
        raise PageError(HTTPStatus.CONFLICT, format_as_sentence(str(error))) from None
    return build_json_response({"message": reverted.message, "task": reverted.task, "warnings": warnings})
