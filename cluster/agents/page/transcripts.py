"""Serves ``GET /local/transcript``, which returns a part of the transcript of an attempt, or of a ``reviewer``'s review
of that attempt.

Without a position, the route returns the end of the transcript. ``before`` and ``after`` ask for the part next to a
position in the file of the given ``version``. With ``wait``, the response is delayed until the transcript has new
entries. That delay is short, because a browser has only six connections to a server, for all its tabs.
"""

import re
from http import HTTPStatus
from pathlib import Path

import msgspec
from aiohttp import web

from cluster.agents.page.context import PageContext, get_requested_page
from cluster.agents.page.responses import PageError, build_json_response, require_query_parameter
from cluster.agents.policy.views.markdown import MarkdownNode, parse_markdown_tree
from cluster.agents.transcripts import files, reader
from cluster.agents.transcripts.entries import TranscriptEntry, TranscriptEntryKind
from cluster.agents.transcripts.missing import explain_missing_transcript, map_agents_to_machines
from cluster.common.slices import run_with_event_loop_pauses
from cluster.identities import read_identities

routes = web.RouteTableDef()

WAIT_SECONDS = 1.0
LOOK_SECONDS = 0.05
_MARKDOWN_ENTRY_KINDS = (TranscriptEntryKind.MESSAGE, TranscriptEntryKind.PERSON)


class PageTranscriptEntry(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds a transcript entry for the page, which begins at the position ``at`` in the transcript file.

    If the page already has an entry at that position, this entry is a longer version of it and replaces it.
    """

    at: int
    entry: TranscriptEntry
    markdown: list[MarkdownNode | str] | None = None


class TranscriptSlice(msgspec.Struct, frozen=True):
    """Holds a part of a transcript file: the entries from position ``start`` to ``end``. The file has ``size`` bytes.

    If the file's ``version`` is not the requested one, this holds the file's last entries instead. ``missing`` says why
    there is no transcript file.
    """

    entries: list[PageTranscriptEntry] = []
    start: int = 0
    end: int = 0
    size: int = 0
    version: str | None = None
    missing: str | None = None


@routes.get("/local/transcript")
async def get_transcript(request: web.Request) -> web.Response:
    """Respond with the requested part of a transcript."""
    page = get_requested_page(request)
    task = require_query_parameter(request, "task")
    reviewer = request.query.get("reviewer") or None
    attempt, before, after = (_parse_integer_parameter(request, name) for name in ("attempt", "before", "after"))
    if attempt is None:
        raise PageError(HTTPStatus.BAD_REQUEST, "The request lacks the parameter attempt.")
    if not files.is_valid_transcript_name(name := files.build_transcript_name(task, attempt, reviewer)):
        raise PageError(HTTPStatus.BAD_REQUEST, "No task or reviewer can have this name.")
    if page.transcripts_folder is None:
        await page.clock.sleep(WAIT_SECONDS if "wait" in request.query else 0)
        return build_json_response(
            TranscriptSlice(missing=await _explain_missing_transcript(page, task, attempt, reviewer))
        )
    output = files.get_raw_output_path(page.transcripts_folder, name)
    version = request.query.get("version")
    due = page.clock.monotonic() + (WAIT_SECONDS if "wait" in request.query else 0)
    while (part := await _read_transcript_slice(page, output, version, before, after)) is None or not part.entries:
        if page.clock.monotonic() >= due:
            break
        await page.clock.sleep(LOOK_SECONDS)
    return build_json_response(
        part or TranscriptSlice(missing=await _explain_missing_transcript(page, task, attempt, reviewer))
    )


def _parse_integer_parameter(request: web.Request, name: str) -> int | None:
    if (text := request.query.get(name)) is None:
        return None
    if not re.fullmatch(r"[0-9]{1,15}", text):
        raise PageError(HTTPStatus.BAD_REQUEST, f"The parameter {name} must be a whole number.")
    return int(text)


async def _read_transcript_slice(
    page: PageContext, output: Path, version: str | None, before: int | None, after: int | None
) -> TranscriptSlice | None:
    with reader.open_transcript(output) as transcript:
        if transcript is None:
            return None
        if version != transcript.version:
            before = after = None
        if after is None:
            lines = transcript.read_part_before(transcript.size if before is None else min(before, transcript.size))
        else:
            lines = transcript.prepend_start_of_split_message(transcript.read_part_after(after))
    shown = [
        PageTranscriptEntry(start, entry, await _parse_entry_markdown(page, entry))
        for start, _, entry in reader.join_message_pieces(lines)
    ]
    start, end = (lines[0].start, lines[-1].end) if lines else (after or 0, after or 0)
    return TranscriptSlice(shown, start, end, transcript.size, transcript.version)


async def _parse_entry_markdown(page: PageContext, entry: TranscriptEntry) -> list[MarkdownNode | str] | None:
    return (
        await run_with_event_loop_pauses(parse_markdown_tree(entry.text), page.clock.sleep)
        if entry.kind in _MARKDOWN_ENTRY_KINDS
        else None
    )


async def _explain_missing_transcript(page: PageContext, name: str, attempt: int, reviewer: str | None) -> str:
    task = (await page.read_snapshot()).board.tasks.get(name)
    if task is None:
        raise PageError(HTTPStatus.NOT_FOUND, f"There is no task {name}.")
    machines = map_agents_to_machines(await read_identities(page.board.client))
    return explain_missing_transcript(page.home if page.is_own_project else None, task, attempt, reviewer, machines)
