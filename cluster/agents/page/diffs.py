"""Serves what the work on a task changes: first the list of files, then the lines of those that come into view.

``GET local/diff?task=&commit=&since=``: a ``Diff``. Without ``commit`` it is about the latest work. ``since`` is the
commit of an earlier review. Without ``task``, it is about all merged work that the user has not taken.

``GET local/diff/lines?task=&commit=&since=&version=&files=0,1&colours=1``: for each of these files, by its position in
the list, its sections (``changes/rows.py``). Colours take longer, so the page asks without them first.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import NamedTuple

import msgspec
from aiohttp import web

from cluster.agents.changes.comments import Placed, placed
from cluster.agents.changes.comparison import Comparison, NothingToShow, TaskWork, Work, earlier_reviews
from cluster.agents.changes.edits import sources
from cluster.agents.changes.files import BYTES_MAX, ChangedFile, Fold, changed_files
from cluster.agents.changes.isolated import isolated
from cluster.agents.changes.listing import ListedFile, listed
from cluster.agents.changes.rendering import Job, render
from cluster.agents.page.context import PAGE
from cluster.agents.page.responses import PageError, as_sentence, json_response, parameter
from cluster.agents.policy.text import SHORT
from cluster.agents.take.outstanding import compare_with_merged_work
from swoosh import limits
from swoosh.text import legible

routes = web.RouteTableDef()
_LINES_MAX = 500_000
"""A file with more lines would take all the memory of a browser tab."""
_KEPT = 8
"""How many lists of files are remembered for the requests for their lines."""


class Review(msgspec.Struct, frozen=True):
    """A verdict on an earlier submission."""

    commit: str
    by: str
    given_ms: int


class EarlierComment(msgspec.Struct, frozen=True):
    """A comment of a past verdict. ``file``, ``line`` and ``removed`` are as in ``Placed``.

    It ``is_outdated`` if the work no longer has the line that it is about.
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
    """What the board accepts with one verdict."""

    count: int = limits.COMMENTS_MAX
    text_chars: int = limits.TEXT_CHARS_MAX


class Diff(msgspec.Struct, frozen=True):
    """The changed files. ``Comparison`` explains the first members.

    ``version`` goes into the requests for lines. ``reviews`` can be chosen as ``since``; the first is the usual one.
    """

    work: Work
    commit: str
    since: str | None
    notices: tuple[str, ...]
    version: str
    files: list[ListedFile]
    reviews: list[Review]
    comments: list[EarlierComment]
    limits: CommentLimits = CommentLimits()


class _Listing(NamedTuple):
    comparison: Comparison
    files: list[ChangedFile]

    @property
    def version(self) -> str:
        return f"{self.comparison.old}..{self.comparison.head}"


LISTINGS = web.AppKey("diff listings", dict[str, _Listing])
"""The latest lists of files by version, oldest first. Making one may mean asking the remote."""


@routes.get("/local/diff")
async def diff(request: web.Request) -> web.Response:
    """The list of files. If the task has no work yet, ``{"nothing": SENTENCE}``."""
    page, work = request.app[PAGE], await _work(request)
    try:
        listing = await _list(request, work)
    except NothingToShow as why:
        if request.query.get("commit") or request.query.get("since"):
            raise PageError(HTTPStatus.NOT_FOUND, f"There is nothing to show: {why}.") from None
        return json_response({"nothing": f"Task {why}." if work else as_sentence(str(why))})
    comparison, files = listing.comparison, [listed(each) for each in listing.files]
    plain = Diff(
        comparison.work, comparison.commit, comparison.since, comparison.notices, listing.version, files, [], []
    )
    if work is None:
        return json_response(plain)
    with isolated(page.home, comparison.commit) as git:
        comments = await placed(git, work, comparison, listing.files)
    user = page.board.client.principal
    names = await page.board.names() if work.task.past_verdicts else {}
    names = {principal: "you" if principal == user else legible(name) for principal, name in names.items()}
    reviews = [
        Review(each.commit, names.get(each.by, each.by[-SHORT:]), each.given_ms)
        for each in earlier_reviews(work.task, comparison.commit, user)
    ]
    earlier = [_earlier(each, names.get(each.verdict.by, each.verdict.by[-SHORT:])) for each in comments]
    return json_response(msgspec.structs.replace(plain, reviews=reviews, comments=earlier))


@routes.get("/local/diff/lines")
async def lines(request: web.Request) -> web.Response:
    """The rows of some files of a list."""
    version = parameter(request, "version")
    listing = request.app[LISTINGS].get(version)
    if listing is None:
        try:
            listing = await _list(request, await _work(request))
        except NothingToShow:
            listing = None
    if listing is None or listing.version != version:
        raise PageError(HTTPStatus.CONFLICT, "The work has changed since this list was made. Load the page again.")
    by_position = {str(position): each for position, each in enumerate(listing.files) if each.has_lines}
    asked = parameter(request, "files").split(",")
    files = [by_position[each] for each in asked if each in by_position]
    if len(files) != len(asked) or sum(each.size for each in files) > BYTES_MAX:
        raise PageError(HTTPStatus.BAD_REQUEST, f"Ask for files that have lines, and for {BYTES_MAX:,} bytes at most.")
    with isolated(request.app[PAGE].home, listing.comparison.commit) as git:
        job = Job(await sources(git, files), colours=request.query.get("colours") == "1")
    if any(max(each.old.count(b"\n"), each.new.count(b"\n")) > _LINES_MAX for each in job.files):
        raise PageError(HTTPStatus.UNPROCESSABLE_ENTITY, Fold.TOO_LARGE)
    return web.Response(body=await render(job), content_type="application/json")


async def _work(request: web.Request) -> TaskWork | None:
    if "task" not in request.query:
        return None
    page, name = request.app[PAGE], parameter(request, "task")
    board = (await page.snapshot()).board
    if name not in board.tasks:
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no task {legible(name[:200])}.")
    return TaskWork(page.home, board.rules, name, board.tasks[name])


async def _list(request: web.Request, work: TaskWork | None) -> _Listing:
    page = request.app[PAGE]
    if work is None:
        comparison = await compare_with_merged_work(page.home, (await page.snapshot()).board.rules)
    else:
        comparison = await work.compare(request.query.get("commit"), request.query.get("since"))
    with isolated(page.home, comparison.commit) as git:
        listing = _Listing(comparison, await changed_files(git, comparison))
    kept = request.app[LISTINGS]
    kept.pop(listing.version, None)
    kept[listing.version] = listing
    if len(kept) > _KEPT:
        del kept[next(iter(kept))]
    return listing


def _earlier(place: Placed, by: str) -> EarlierComment:
    comment = place.comment
    is_outdated = bool(comment.line) and (not place.line or (place.removed and not comment.removed))
    texts = legible(comment.text), legible(comment.quote)
    return EarlierComment(
        place.file, legible(comment.file), place.line, place.removed, is_outdated, *texts, by, place.verdict.given_ms
    )
