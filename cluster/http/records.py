"""Reads of records: WAL and Decision Records of accepted transitions, and the refusals of this node.

WAL and Decision Records are sent as the exact bytes that were hashed. Refusals are kept on each node for a short time
and belong to no hash. They show who was refused here, and why.

A page that would begin with removed records is refused, unless the caller asks to skip them. A caller that knows
nothing of retention would otherwise take the rest for the whole history, or count its way to the same page for ever.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import chain

import msgspec
from aiohttp import web
from msgspec.msgpack import Decoder

from cluster.http import responses
from cluster.http.members import MEMBER_REPORTS
from cluster.http.request import NODE, consistent, flag, number, project_of, provenance
from cluster.network.peer_calls import PeerCall
from swoosh import hashing, limits, principal
from swoosh.errors import Malformed
from swoosh.outcome import Code

routes = web.RouteTableDef()

REJECTIONS = PeerCall[str, list[bytes]]("/peer/rejections", None, Decoder(list[bytes]))
PAGE = 100
PAGE_MAX = 1_000
PAGE_BYTES_MAX = 1 << 20
"""The maximum size of the records in one answer, so that reads delay no other request and many answers fit into memory.
"""


class _Refusal(msgspec.Struct):
    """What is read from a stored refusal here."""

    at: int = 0
    idem_key: str | None = None


_refusal = msgspec.json.Decoder(_Refusal)


@routes.get("/wal")
async def get_wal(request: web.Request) -> web.Response:
    """WAL records of one project, from sequence number `from` on (Brief §7)."""
    return await _page(request, request.app[NODE].store.wal)


@routes.get("/decisions")
async def get_decisions(request: web.Request) -> web.Response:
    """Decision Records of one project, from sequence number `from` on (Brief §9)."""
    return await _page(request, request.app[NODE].store.decisions)


async def _page(request: web.Request, read: Callable[[str, int, int], Iterable[bytes]]) -> web.Response:
    project = project_of(request)
    start = max(1, number(request, "from", 1))
    limit = max(1, number(request, "limit", PAGE, PAGE_MAX))
    skips_removed = flag(request, "skip_removed")
    await consistent(request)
    first = request.app[NODE].store.first_seq(project)
    if start < first and not skips_removed:
        reason = f"records 1 to {first - 1} of {project} were removed; the oldest that is kept is {first}"
        to_do = f"Begin at from={first}, or add skip_removed=true. An archive may have the earlier records."
        return responses.refuse(Code.NOT_KEPT, reason, first_seq=first, help=to_do)
    start = max(start, first)
    found, is_whole = _filled(read(project, start, limit + 1), limit)
    if _wants_lines(request):
        response = responses.ndjson(found)
    else:
        page = {"records": [msgspec.Raw(data) for data in found], "next": None if is_whole else start + len(found)}
        response = responses.ok({"project": project, **page, "first_seq": first, **provenance(request)})
    response.headers[responses.FIRST_SEQ] = str(first)
    return response


def _filled(records: Iterable[bytes], limit: int) -> tuple[list[bytes], bool]:
    """Fill a page with at least one record. Also returns whether these were all."""
    found: list[bytes] = []
    room = PAGE_BYTES_MAX
    for data in records:
        room -= len(data)
        if len(found) == limit or (found and room < 0):
            return found, False
        found.append(data)
    return found, True


@routes.get("/decisions/{id}")
async def get_decision(request: web.Request) -> web.Response:
    """One Decision Record by its id: `sha256-<hex>`, bare hex, or the last part of `bubble://dr/<hex>`."""
    node = request.app[NODE]
    dr_id = hashing.normalise(request.match_info["id"], "decision id")
    await consistent(request)
    data = node.store.decision(dr_id)
    if data is None:
        index = node.machine.position.index
        to_do = (
            "Check the id. The record may also have been removed: GET /decisions of its project says whether any were, "
            "and an archive may have it."
        )
        reason = f"no decision {dr_id} as of index {index}"
        return responses.refuse(Code.NOT_FOUND, reason, as_of_index=index, help=to_do)
    return responses.record(data)


@routes.get("/rejections")
async def get_rejections(request: web.Request) -> web.Response:
    """Recent refusals of this node, newest first, optionally only those of `project`, `signer` or `idem_key`. With
    `everywhere`, those of the other members that answer are among them.
    """
    limit = max(1, number(request, "limit", PAGE, PAGE_MAX))
    found = await _rejections(request, limit)
    if flag(request, "everywhere"):
        others = await request.app[MEMBER_REPORTS].others(REJECTIONS, request.rel_url.raw_query_string)
        every = [*found, *chain.from_iterable(others)]
        found = sorted(every, key=lambda each: _refusal.decode(each).at, reverse=True)[:limit]
    if _wants_lines(request):
        return responses.ndjson(found)
    node_id = request.app[NODE].config.node_id
    return responses.ok({"node": node_id, "rejections": [msgspec.Raw(data) for data in found]})


async def rejections_here(request: web.Request, peer: str, question: str) -> list[bytes]:
    """The refusals of this node, for another member."""
    return await _rejections(request, max(1, number(request, "limit", PAGE, PAGE_MAX)))


async def _rejections(request: web.Request, limit: int) -> list[bytes]:
    node = request.app[NODE]
    project = project_of(request) if "project" in request.query else None
    signer = request.query.get("signer")
    if signer is not None and not 0 < len(signer) <= limits.SIGNER_CHARS_MAX:
        raise Malformed(f"signer: expected 1 to {limits.SIGNER_CHARS_MAX} characters")
    name, key = None if signer is None else principal.normalise(signer), request.query.get("idem_key")
    found: list[bytes] = []
    for matching in node.store.rejections(project, name):
        wanted = matching if key is None else [each for each in matching if _refusal.decode(each).idem_key == key]
        found += wanted[: limit - len(found)]
        if len(found) == limit:
            break
        await node.clock.sleep(0)
    return found


def _wants_lines(request: web.Request) -> bool:
    return responses.NDJSON in request.headers.get("Accept", "")
