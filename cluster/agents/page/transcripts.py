"""``GET /local/transcript``: a part of the transcript of an attempt, or of a ``reviewer``'s review of it.

Without a position it answers with the end. ``before`` and ``after`` ask for the part beside a position in the file of
that ``version``. With ``wait``, the answer is held until there is something new, but only briefly: a browser has six
connections to a server, for all its tabs.
"""

from __future__ import annotations

import re
from http import HTTPStatus
from pathlib import Path

import msgspec
from aiohttp import web

from cluster.agents.page.context import PAGE, Page
from cluster.agents.page.responses import PageError, json_response, parameter
from cluster.agents.policy.views.markdown import Node, markdown_tree
from cluster.agents.policy.views.slices import in_slices
from cluster.agents.transcripts import files, reader
from cluster.agents.transcripts.entries import Entry, Kind
from cluster.agents.transcripts.missing import why_missing

routes = web.RouteTableDef()

WAIT_SECONDS, LOOK_SECONDS = 1.0, 0.05
_MARKDOWN = (Kind.MESSAGE, Kind.PERSON)


class Shown(msgspec.Struct, frozen=True, omit_defaults=True):
    """An entry that begins at the position ``at``. It replaces an earlier one there, which it has continued."""

    at: int
    entry: Entry
    markdown: list[Node | str] | None = None


class Part(msgspec.Struct, frozen=True):
    """The entries from ``start`` to ``end`` of a file with ``size`` bytes.

    If ``version`` is not the one that was asked for, they are the file's end. ``missing`` says why there is no file.
    """

    entries: list[Shown] = []
    start: int = 0
    end: int = 0
    size: int = 0
    version: str | None = None
    missing: str | None = None


@routes.get("/local/transcript")
async def get_transcript(request: web.Request) -> web.Response:
    """The part that the query asks for."""
    page, task, reviewer = request.app[PAGE], parameter(request, "task"), request.query.get("reviewer") or None
    attempt, before, after = (_number(request, name) for name in ("attempt", "before", "after"))
    if attempt is None:
        raise PageError(HTTPStatus.BAD_REQUEST, "The request lacks the parameter attempt.")
    if not files.is_valid(name := files.name_of(task, attempt, reviewer)):
        raise PageError(HTTPStatus.BAD_REQUEST, "No task or reviewer can have this name.")
    if request.query.get("project", page.board.project) != page.board.project:
        return json_response(Part(missing="The transcripts of this project are in its own repository."))
    output, version = files.path_of(page.logs, name), request.query.get("version")
    due = page.clock.monotonic() + (WAIT_SECONDS if "wait" in request.query else 0)
    while (part := await _read(page, output, version, before, after)) is None or not part.entries:
        if page.clock.monotonic() >= due:
            break
        await page.clock.sleep(LOOK_SECONDS)
    return json_response(part or Part(missing=await _why_missing(page, task, attempt, reviewer)))


def _number(request: web.Request, name: str) -> int | None:
    if (text := request.query.get(name)) is None:
        return None
    if not re.fullmatch(r"[0-9]{1,15}", text):
        raise PageError(HTTPStatus.BAD_REQUEST, f"The parameter {name} must be a whole number.")
    return int(text)


async def _read(page: Page, output: Path, version: str | None, before: int | None, after: int | None) -> Part | None:
    with reader.opened(output) as transcript:
        if transcript is None:
            return None
        if version != transcript.version:
            before = after = None
        if after is None:
            lines = transcript.before(transcript.size if before is None else min(before, transcript.size))
        else:
            lines = transcript.with_first_pieces(transcript.after(after))
    shown = [Shown(start, entry, await _markdown(page, entry)) for start, _, entry in reader.joined(lines)]
    start, end = (lines[0].start, lines[-1].end) if lines else (after or 0, after or 0)
    return Part(shown, start, end, transcript.size, transcript.version)


async def _markdown(page: Page, entry: Entry) -> list[Node | str] | None:
    return await in_slices(markdown_tree(entry.text), page.clock.sleep) if entry.kind in _MARKDOWN else None


async def _why_missing(page: Page, name: str, attempt: int, reviewer: str | None) -> str:
    task = (await page.snapshot()).board.tasks.get(name)
    if task is None:
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no task {name}.")
    return why_missing(page.home, task, attempt, reviewer)
