"""Serves the WAL records and Decision Records of accepted transitions, and the refusals of this node.

WAL records and Decision Records are sent as the exact bytes that were hashed. Refusals are kept on each node for a
short time, and no hash covers them. They show who was refused by this node, and why.

Old records are removed after the retention period. A request for a page that would begin with removed records is
refused, unless the caller asks to skip them. A caller that knows nothing of retention would otherwise take the
remaining records for the whole history, or request the same page for ever.
"""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import chain

import msgspec
from aiohttp import web
from msgspec.msgpack import Decoder

from cluster.http import responses
from cluster.http.authorisation import requires
from cluster.http.bodies.records import build_record_page, search_records, take_page_of_records
from cluster.http.members import MEMBER_REPORTS
from cluster.http.request import (
    NODE_APP_KEY,
    build_read_origin_fields,
    get_request_context,
    parse_bool_parameter,
    parse_int_parameter,
    parse_project_parameter,
    wait_for_requested_consistency,
)
from cluster.http.shared_state import is_cluster_record_visible
from cluster.network.peer_calls import PeerCall
from cluster.security.permissions import ALL_PROJECTS, Permission, ProjectScope
from cluster.storage.store import Store
from swoosh import hashing, limits, principal
from swoosh.errors import Malformed
from swoosh.outcome import Code

routes = web.RouteTableDef()

REJECTIONS_CALL = PeerCall[str, list[bytes]]("/peer/rejections", None, Decoder(list[bytes]))
DEFAULT_PAGE_SIZE = 100
PAGE_SIZE_MAX = 1_000
SEARCHED_TEXTS_MAX = 8


class _StoredRefusalFields(msgspec.Struct):
    """Holds the fields of a stored refusal that this module sorts and filters by."""

    at: int = 0
    idem_key: str | None = None
    project: str = ""
    code: str = ""


class _ProjectField(msgspec.Struct):
    project: str = ""


_refusal_decoder = msgspec.json.Decoder(_StoredRefusalFields)
_project_decoder = msgspec.json.Decoder(_ProjectField)


@routes.get("/wal")
@requires(Permission.READ_PROJECT_OR_SHARED)
async def get_wal_records(request: web.Request) -> web.Response:
    """Respond with the WAL records of one project, starting at sequence number `from` (Brief §7)."""
    return await _serve_record_page(request, request.app[NODE_APP_KEY].store.wal)


@routes.get("/decisions")
@requires(Permission.READ_PROJECT)
async def get_decision_records(request: web.Request) -> web.Response:
    """Respond with the Decision Records of one project, starting at sequence number `from` (Brief §9)."""
    return await _serve_record_page(request, request.app[NODE_APP_KEY].store.iterate_decision_records)


async def _serve_record_page(request: web.Request, read: Callable[[str, int, int], Iterable[bytes]]) -> web.Response:
    project = parse_project_parameter(request)
    start = max(1, parse_int_parameter(request, "from", 1))
    limit = max(1, parse_int_parameter(request, "limit", DEFAULT_PAGE_SIZE, PAGE_SIZE_MAX))
    end = parse_int_parameter(request, "to", limits.INTEGER_MAX)
    skips_removed = parse_bool_parameter(request, "skip_removed")
    texts = [each.encode(errors="replace") for each in request.query.get("search", "").split(",") if each]
    if len(texts) > SEARCHED_TEXTS_MAX:
        raise Malformed(f"search: expected at most {SEARCHED_TEXTS_MAX} texts, got {len(texts)}")
    await wait_for_requested_consistency(request)
    first = request.app[NODE_APP_KEY].store.read_first_stored_seq(project)
    if start < first and not skips_removed:
        reason = f"records 1 to {first - 1} of {project} were removed; the oldest that is kept is {first}"
        to_do = f"Begin at from={first}, or add skip_removed=true. An archive may have the earlier records."
        return responses.build_refusal_response(Code.NOT_KEPT, reason, first_seq=first, help=to_do)
    start = max(start, first)
    scope = get_request_context(request).scope
    identities = request.app[NODE_APP_KEY].machine.registry.cluster.identities.entries
    sees_all = project in scope

    def is_visible(data: bytes) -> bool:
        return sees_all or is_cluster_record_visible(data, scope, identities)

    records = read(project, start, max(0, end - start + 1))
    if texts and sees_all:
        found, following = search_records(records, start, partial(_contains_any, texts), limit)
    else:  # a search would tell, by where it stops, what the hidden records contain
        found, following = take_page_of_records(records, start, limit)
        found = [data for data in found if is_visible(data) and (not texts or _contains_any(texts, data))]
    page = build_record_page(project, found, following, first)
    if _accepts_ndjson(request):
        response = responses.build_ndjson_response(found)
    else:
        response = responses.build_ok_response(page | build_read_origin_fields(request))
    response.headers[responses.FIRST_SEQ_HEADER] = str(first)
    return response


def _contains_any(texts: Iterable[bytes], data: bytes) -> bool:
    for text in texts:  # noqa: SIM110  (a search calls this for each record, and `any` takes twice as long)
        if text in data:
            return True
    return False


@routes.get("/decisions/{id}")
@requires(Permission.READ_LIST)
async def get_decision_record(request: web.Request) -> web.Response:
    """Respond with one Decision Record.

    Its id may be `sha256-<hex>`, bare hex, or the last part of `bubble://dr/<hex>`.
    """
    node = request.app[NODE_APP_KEY]
    dr_id = hashing.normalise(request.match_info["id"], "decision id")
    await wait_for_requested_consistency(request)
    data = node.store.read_decision_by_id(dr_id)
    if data is None or not _is_in_scope(data, get_request_context(request).scope):
        index = node.machine.position.index
        to_do = (
            "Check the id. The record may also have been removed: GET /decisions of its project says whether any were, "
            "and an archive may have it."
        )
        reason = f"no decision {dr_id} as of index {index}"
        return responses.build_refusal_response(Code.NOT_FOUND, reason, as_of_index=index, help=to_do)
    return responses.build_encoded_json_response(data)


@routes.get("/reports/{seq}")
@requires(Permission.READ_PROJECT)
async def get_report(request: web.Request) -> web.Response:
    """Respond with the report of a project's step, as the bytes that were hashed."""
    project, named = parse_project_parameter(request), request.match_info["seq"]
    if not (named.isascii() and named.isdigit() and len(named) < limits.INTEGER_DIGITS_MAX):
        raise Malformed(f"seq: expected the sequence number of a record, got {named[:40]!r}")
    await wait_for_requested_consistency(request)
    data = request.app[NODE_APP_KEY].store.read_report(project, int(named))
    if data is None:
        to_do = "Only a record with a report_hash has a report. After the retention period, an archive may have it."
        return responses.build_refusal_response(Code.NOT_FOUND, f"{project} has no report {named}", help=to_do)
    return responses.build_encoded_json_response(data)


@routes.get("/rejections")
@requires(Permission.READ_LIST)
async def get_rejections(request: web.Request) -> web.Response:
    """Respond with this node's recent refusals, newest first, optionally filtered by the query parameters `project`,
    `signer` or `idem_key`.

    With the parameter `everywhere`, include the refusals of the other members that respond.
    Leave out a STALE_STATE refusal once its idempotency key has been accepted.
    """
    limit = max(1, parse_int_parameter(request, "limit", DEFAULT_PAGE_SIZE, PAGE_SIZE_MAX))
    scope = get_request_context(request).scope
    found = await _find_local_rejections(request, limit, scope)
    if parse_bool_parameter(request, "everywhere"):
        others = await request.app[MEMBER_REPORTS].broadcast_peer_call(
            REJECTIONS_CALL, request.rel_url.raw_query_string
        )
        store = request.app[NODE_APP_KEY].store
        every = [*found, *(each for each in chain.from_iterable(others) if _is_listed(each, scope, store))]
        found = sorted(every, key=lambda each: _refusal_decoder.decode(each).at, reverse=True)[:limit]
    if _accepts_ndjson(request):
        return responses.build_ndjson_response(found)
    node_id = request.app[NODE_APP_KEY].config.node_id
    return responses.build_ok_response({"node": node_id, "rejections": [msgspec.Raw(data) for data in found]})


async def serve_local_rejections(request: web.Request, peer: str, question: str) -> list[bytes]:
    """Return this node's refusals to another member."""
    return await _find_local_rejections(
        request, max(1, parse_int_parameter(request, "limit", DEFAULT_PAGE_SIZE, PAGE_SIZE_MAX)), ALL_PROJECTS
    )


async def _find_local_rejections(request: web.Request, limit: int, scope: ProjectScope) -> list[bytes]:
    node = request.app[NODE_APP_KEY]
    project = parse_project_parameter(request) if "project" in request.query else None
    signer = request.query.get("signer")
    if signer is not None and not 0 < len(signer) <= limits.SIGNER_CHARS_MAX:
        raise Malformed(f"signer: expected 1 to {limits.SIGNER_CHARS_MAX} characters")
    name = None if signer is None else principal.normalise(signer)
    key = request.query.get("idem_key")
    found: list[bytes] = []
    for matching in node.store.search_refusals(project, name):
        wanted = (
            matching if key is None else [each for each in matching if _refusal_decoder.decode(each).idem_key == key]
        )
        found += [each for each in wanted if _is_listed(each, scope, node.store)][: limit - len(found)]
        if len(found) == limit:
            break
        await node.clock.sleep(0)
    return found


def _is_listed(data: bytes, scope: ProjectScope, store: Store) -> bool:
    """Return whether a stored refusal is in ``scope``, and was more than a client's first guess of the state hash."""
    refusal = _refusal_decoder.decode(data)
    if not (scope.is_all or refusal.project in scope):
        return False
    if refusal.code != Code.STALE_STATE or not refusal.idem_key:
        return True
    removed = store.read_removed_records_summary(refusal.project)
    may_key_be_removed = removed is not None and refusal.at // 1000 <= removed.stamp_ms
    return not may_key_be_removed and store.ledger(refusal.project, refusal.idem_key) is None


def _is_in_scope(data: bytes, scope: ProjectScope) -> bool:
    """Return whether a Decision Record belongs to a project in ``scope``."""
    return scope.is_all or _project_decoder.decode(data).project in scope


def _accepts_ndjson(request: web.Request) -> bool:
    return responses.NDJSON_MEDIA_TYPE in request.headers.get("Accept", "")
