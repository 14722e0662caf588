"""Serves ``GET /local/check-output``, which returns the output of a check that ran on this machine."""

import os
import re
from http import HTTPStatus
from typing import BinaryIO

import msgspec
from aiohttp import web

from cluster.agents.checks.output import get_check_output_path
from cluster.agents.page.context import get_requested_page
from cluster.agents.page.responses import PageError, build_json_response, require_query_parameter
from cluster.agents.transcripts.scrubbing import build_transcript_scrubber

routes = web.RouteTableDef()

START_BYTES, END_BYTES = 64 << 10, 448 << 10
"""How much is sent of a longer output. Programs say at the end what went wrong."""
_NOT_HERE = "This machine does not have the output. The check ran elsewhere, or its output has been deleted."
_OUTPUT_HASH_PATTERN = re.compile(r"sha256-[0-9a-f]{64}")


class CheckOutput(msgspec.Struct, frozen=True):
    """Holds a check's output without secrets and colours.

    ``left_out`` is the number of bytes that were omitted from the middle of the output. A line in ``text`` marks the
    gap.
    """

    text: str
    left_out: int
    file: str


@routes.get("/local/check-output")
async def get_check_output(request: web.Request) -> web.Response:
    """Respond with the check output whose hash is the query parameter ``output``."""
    page = get_requested_page(request)
    output = require_query_parameter(request, "output")
    if not _OUTPUT_HASH_PATTERN.fullmatch(output):
        raise PageError(HTTPStatus.BAD_REQUEST, "The parameter output must be a hash, sha256-….")
    if page.home is None or page.transcripts_folder is None:
        raise PageError(HTTPStatus.NOT_FOUND, _NOT_HERE)
    path = get_check_output_path(page.home, output)
    try:
        with path.open("rb") as file:
            start, left_out, end = _read_head_and_tail(file)
    except FileNotFoundError:
        raise PageError(HTTPStatus.NOT_FOUND, _NOT_HERE) from None
    gap = f"[{left_out:,} bytes are left out here. The whole output is in {path}]\n" if left_out else ""
    scrub = build_transcript_scrubber(page.transcripts_folder).redact_secrets
    text = scrub(start.decode(errors="replace")) + gap + scrub(end.decode(errors="replace"))
    return build_json_response(CheckOutput(text, left_out, str(path)))


def _read_head_and_tail(file: BinaryIO) -> tuple[bytes, int, bytes]:
    """Return the first lines, the number of omitted bytes, and the last lines.

    Cut only at line ends, since a partial line could contain part of a secret.
    """
    size = os.fstat(file.fileno()).st_size
    if size <= START_BYTES + END_BYTES:
        return file.read(), 0, b""
    start = file.read(START_BYTES)
    file.seek(size - END_BYTES)
    start, end = start[: start.rfind(b"\n") + 1], file.read(END_BYTES).partition(b"\n")[2]
    return start, size - len(start) - len(end), end
