"""Serves what the work on a task changes: first the list of files, then the lines of those that come into view.

``GET local/diff?task=&commit=&since=``: a ``DiffResponse``. Without ``commit`` it is about the latest work. ``since``
is the commit of an earlier review. Without ``task``, it is about all merged work that the user has not taken.

``GET local/diff/lines?task=&commit=&since=&version=&files=0,1&colours=1``: for each of these files, by its position in
the list, its sections (``changes/rows.py``). Colours take longer, so the page asks without them first.
"""

from http import HTTPStatus
from typing import NamedTuple

import msgspec
from aiohttp import web

from cluster.agents.changes.comments import PlacedComment, locate_past_comments_in_diff
from cluster.agents.changes.comparison import (
    NoWorkToShow,
    ShownWorkKind,
    TaskCommitReader,
    WorkComparison,
    list_verdicts_on_earlier_submissions,
)
from cluster.agents.changes.edits import load_file_diffs
from cluster.agents.changes.files import PAGE_FILE_BYTES_MAX, ChangedFile, DiffCollapseReason, read_changed_files
from cluster.agents.changes.isolated import open_isolated_repository
from cluster.agents.changes.listing import ChangedFileJson, build_file_json
from cluster.agents.changes.rendering import DiffRenderJob, render_diff_json
from cluster.agents.page.context import get_requested_page
from cluster.agents.page.responses import PageError, build_json_response, format_as_sentence, require_query_parameter
from cluster.agents.take.outstanding import compare_with_merged_work
from cluster.common.text import SHORT_COMMIT_DIGITS
from swoosh import limits
from swoosh.text import replace_unprintable

routes = web.RouteTableDef()
_FILE_LINES_MAX = 500_000
"""Limits the number of lines of a file whose diff is sent to the page, because a longer file would take all the
memory of a browser tab.
"""
_CACHED_LISTINGS_MAX = 8
"""Limits how many lists of changed files are cached for the page's later requests for the lines of those files."""


class EarlierReview(msgspec.Struct, frozen=True):
    """Identifies a verdict on an earlier submission."""

    commit: str
    by: str
    given_ms: int


class EarlierComment(msgspec.Struct, frozen=True):
    """Holds a line comment of a past verdict, with its position in the current diff.

    ``is_outdated`` means that the current work no longer has the line that the comment is about.
    """

    file: int | None
    file_name: str
    line: int
    removed: bool
    is_outdated: bool
    text: str
    quote: str
    by: str
    given_ms: int


class CommentLimits(msgspec.Struct, frozen=True):
    """Holds the board's limits on the comments of one verdict."""

    count: int = limits.COMMENTS_MAX
    text_chars: int = limits.TEXT_CHARS_MAX


class DiffResponse(msgspec.Struct, frozen=True):
    """Lists the changed files of a diff for the page. ``WorkComparison`` explains the first fields.

    The page sends ``version`` with its requests for the files' lines. ``reviews`` lists the earlier reviews whose
    commit can be chosen as ``since``, with the usual choice first.
    """

    work: ShownWorkKind
    commit: str
    since: str | None
    notices: tuple[str, ...]
    version: str
    files: list[ChangedFileJson]
    reviews: list[EarlierReview]
    comments: list[EarlierComment]
    limits: CommentLimits = CommentLimits()


class _DiffListing(NamedTuple):
    comparison: WorkComparison
    files: list[ChangedFile]

    @property
    def version(self) -> str:
        return f"{self.comparison.old}..{self.comparison.head}"


LISTING_CACHE_APP_KEY = web.AppKey("diff listings", dict[str, _DiffListing])
"""Identifies, in the web application, the cache of recent lists of changed files.

The cache is keyed by version, oldest first.

The lists are cached because building one may need a request to the remote.
"""


@routes.get("/local/diff")
async def get_diff(request: web.Request) -> web.Response:
    """Respond with the list of changed files, or with ``{"nothing": SENTENCE}`` if there is no work or no clone."""
    page = get_requested_page(request)
    if await page.find_clone() is None:
        return build_json_response({"nothing": await page.explain_missing_clone(), "title": "The diff needs a clone"})
    work = await _create_requested_task_reader(request)
    try:
        listing = await _build_and_cache_diff_listing(request, work)
    except NoWorkToShow as why:
        if request.query.get("commit") or request.query.get("since"):
            raise PageError(HTTPStatus.NOT_FOUND, f"There is nothing to show: {why}.") from None
        return build_json_response({"nothing": f"Task {why}." if work else format_as_sentence(str(why))})
    comparison = listing.comparison
    files = [build_file_json(each) for each in listing.files]
    plain = DiffResponse(
        comparison.work, comparison.commit, comparison.since, comparison.notices, listing.version, files, [], []
    )
    if work is None:
        return build_json_response(plain)
    with open_isolated_repository(work.home, comparison.commit) as git:
        comments = await locate_past_comments_in_diff(git, work, comparison, listing.files)
    user = page.board.client.principal
    names = await page.board.names() if work.task.past_verdicts else {}
    names = {principal: "you" if principal == user else replace_unprintable(name) for principal, name in names.items()}
    reviews = [
        EarlierReview(each.commit, names.get(each.by, each.by[-SHORT_COMMIT_DIGITS:]), each.given_ms)
        for each in list_verdicts_on_earlier_submissions(work.task, comparison.commit, user)
    ]
    earlier = [
        _build_earlier_comment(each, names.get(each.verdict.by, each.verdict.by[-SHORT_COMMIT_DIGITS:]))
        for each in comments
    ]
    return build_json_response(msgspec.structs.replace(plain, reviews=reviews, comments=earlier))


@routes.get("/local/diff/lines")
async def get_diff_lines(request: web.Request) -> web.Response:
    """Respond with the diff rows of some changed files.

    The query parameter ``version`` identifies a list of changed files, and ``files`` selects files from that list.
    """
    version = require_query_parameter(request, "version")
    listing = request.app[LISTING_CACHE_APP_KEY].get(version)
    if listing is None:
        try:
            listing = await _build_and_cache_diff_listing(request, await _create_requested_task_reader(request))
        except NoWorkToShow:
            listing = None
    if listing is None or listing.version != version:
        raise PageError(HTTPStatus.CONFLICT, "The work has changed since this list was made. Load the page again.")
    by_position = {str(position): each for position, each in enumerate(listing.files) if each.has_loadable_lines}
    asked = require_query_parameter(request, "files").split(",")
    files = [by_position[each] for each in asked if each in by_position]
    if len(files) != len(asked) or sum(each.size for each in files) > PAGE_FILE_BYTES_MAX:
        raise PageError(
            HTTPStatus.BAD_REQUEST, f"Ask for files that have lines, and for {PAGE_FILE_BYTES_MAX:,} bytes at most."
        )
    with open_isolated_repository(await get_requested_page(request).require_clone(), listing.comparison.commit) as git:
        job = DiffRenderJob(await load_file_diffs(git, files), colours=request.query.get("colours") == "1")
    if any(max(each.old.count(b"\n"), each.new.count(b"\n")) > _FILE_LINES_MAX for each in job.files):
        raise PageError(HTTPStatus.UNPROCESSABLE_ENTITY, DiffCollapseReason.TOO_LARGE)
    return web.Response(body=await render_diff_json(job), content_type="application/json")


async def _create_requested_task_reader(request: web.Request) -> TaskCommitReader | None:
    if "task" not in request.query:
        return None
    page = get_requested_page(request)
    name = require_query_parameter(request, "task")
    board = (await page.read_snapshot()).board
    if name not in board.tasks:
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no task {replace_unprintable(name[:200])}.")
    return TaskCommitReader(await page.require_clone(), board.rules, name, board.tasks[name])


async def _build_and_cache_diff_listing(request: web.Request, work: TaskCommitReader | None) -> _DiffListing:
    page = get_requested_page(request)
    home = await page.require_clone()
    if work is None:
        comparison = await compare_with_merged_work(home, (await page.read_snapshot()).board.rules)
    else:
        comparison = await work.build_comparison(request.query.get("commit"), request.query.get("since"))
    with open_isolated_repository(home, comparison.commit) as git:
        listing = _DiffListing(comparison, await read_changed_files(git, comparison))
    listings = request.app[LISTING_CACHE_APP_KEY]
    listings.pop(listing.version, None)
    listings[listing.version] = listing
    if len(listings) > _CACHED_LISTINGS_MAX:
        del listings[next(iter(listings))]
    return listing


def _build_earlier_comment(place: PlacedComment, by: str) -> EarlierComment:
    comment = place.comment
    is_outdated = bool(comment.line) and (not place.line or (place.removed and not comment.removed))
    texts = replace_unprintable(comment.text), replace_unprintable(comment.quote)
    return EarlierComment(
        place.file,
        replace_unprintable(comment.file),
        place.line,
        place.removed,
        is_outdated,
        *texts,
        by,
        place.verdict.given_ms,
    )
