"""Proposals: `POST /transition`, `POST /transitions`, `GET /transitions/{key}`.

A handler parses the body strictly, has `checks` admit the proposals, submits them to the node, and has `responses`
build the answer. It never retries, and never answers before the cluster has decided: a 202 means the same as a 200 and
is sent no earlier.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import checks, responses
from cluster.http.rate import charge, client_address, delay_refusals
from cluster.http.request import (
    METRICS,
    NODE,
    TRACES,
    about,
    consistent,
    context_of,
    deadline,
    flag,
    head_of,
    project_of,
    read_body,
)
from cluster.http.request_admission import claimed_caller
from cluster.http.responses import Ended
from cluster.http.windows import with_opening
from cluster.node.node import Node
from swoosh import canonical, idempotency, limits, wal
from swoosh import proposal as proposals
from swoosh.entry import BatchItem, Item, answer_count
from swoosh.errors import UNREADABLE, Malformed
from swoosh.hlc import time_text
from swoosh.outcome import Accepted, Answer, Code, Refused, Unavailable

routes = web.RouteTableDef()

PARSED_PER_SLICE = 16 * 1024
"""How many bytes of proposals are parsed before other requests get a turn: about a millisecond of work."""


@routes.post("/transition")
async def post_transition(request: web.Request) -> web.Response:
    """Submit one proposal (Brief §5). `?dry_run=true` judges it without committing it."""
    body = await read_proposal(request)
    # Parsing and verifying take most of the time, which an overloaded node does not have.
    refusal = request.app[NODE].submitter.check_overload(claimed_caller(body, request.remote or ""))
    if refusal is not None:
        raise Ended(refusal)
    document = parse_proposal(request, body)
    dry_run, preferred = context_of(request).dry_run, context_of(request).preferences
    [answer] = await propose(request, [document], in_turn="turn" in preferred and not dry_run)
    if isinstance(answer, Accepted) and "respond-async" in preferred and not dry_run:
        return responses.accepted_later(answer)
    return responses.respond(answer)


async def read_proposal(request: web.Request) -> bytes:
    """The body of a request that holds one proposal. Notes whether it asks for a dry run.

    Raises:
        Malformed: as `read_body` does, or `dry_run` is no boolean.
    """
    context_of(request).dry_run = flag(request, "dry_run")
    return await read_body(request, limits.BODY_BYTES_MAX, responses.JSON)


def parse_proposal(request: web.Request, body: bytes) -> Any:
    """The proposal in the body and the headers of a request.

    Raises:
        Malformed: the body is not strict JSON, or a header contradicts it.
    """
    document = canonical.parse(body)
    if isinstance(document, dict):
        _apply_headers(request, document)
        about(request, document.get("project", proposals.DEFAULT_PROJECT))
    return document


async def propose(request: web.Request, documents: Sequence[Any], *, in_turn: bool = False) -> list[Answer]:
    """Check parsed proposals and submit them. Returns the answers in order."""
    admitted = await checks.admit(request, request.app[NODE].admission.check_proposal, documents)
    return await submit(request, admitted, in_turn=in_turn)


async def submit(
    request: web.Request, admitted: Sequence[Item | Refused | Unavailable], *, in_turn: bool = False
) -> list[Answer]:
    """Submit the admitted items and return the answers in order, one per proposal or fact.

    Items that were already refused keep their place, and their answers get the project's current state.
    """
    answers = await _decide(request, admitted, in_turn=in_turn)
    await delay_refusals(request, answers)
    return answers


async def _decide(
    request: web.Request, admitted: Sequence[Item | Refused | Unavailable], *, in_turn: bool = False
) -> list[Answer]:
    """As ``submit``, without the delay of refusals."""
    node, traces, dry_run = request.app[NODE], request.app[TRACES], context_of(request).dry_run
    received = node.clock.monotonic()
    items = [item for item in admitted if not isinstance(item, Refused | Unavailable)]
    if traces is not None and not dry_run:
        traces.on_received(items, request.headers)
    submitted = node.submitter.submit(items, deadline(request), dry_run=dry_run, in_turn=in_turn) if items else None
    judged = iter(await submitted if submitted else ())
    answers: list[Answer] = []
    for item in admitted:
        if isinstance(item, Refused | Unavailable):
            answers.append(_completed(request, item))
        else:
            answers.extend(with_opening(node, answer) for answer in islice(judged, answer_count(item)))
    for answer in answers if not dry_run else ():
        count(request.app, answer, received)
        if len(answers) > 1 and isinstance(answer, Refused | Unavailable):  # a single one is counted as a response
            request.app[METRICS].on_refusal(answer.code)
    return answers


def count(app: web.Application, answer: Answer, received: float) -> None:
    """Count the answer to a proposal; ``received`` is the monotonic time of its arrival."""
    app[METRICS].on_answer(answer, app[NODE].clock.monotonic() - received)
    traces = app[TRACES]
    if traces is not None:
        traces.on_answer(answer)


def respond(request: web.Request, answer: Answer) -> web.Response:
    """The response for an answer that was given before the node was asked."""
    return responses.respond(_completed(request, answer))


def _completed(request: web.Request, answer: Answer) -> Answer:
    """As ``with_head``. A request for a foreign host may come from anybody, so it does not get the project's state."""
    node = request.app[NODE]
    if context_of(request).is_foreign and isinstance(answer, Refused):
        return node.secret_check.redact_refusal(answer)
    return with_head(node, answer)


def with_head(node: Node, refused: Answer) -> Answer:
    """Add the project's current state to a refusal that was made without it, and remove any secret that the refusal
    quotes.
    """
    if not isinstance(refused, Refused):
        return refused
    refused = node.secret_check.redact_refusal(refused)
    if refused.head or not refused.project:
        return refused
    project = head_of(node, refused.project)
    if project is None:
        return refused
    return msgspec.structs.replace(
        refused,
        head=project.state_hash,
        hlc_last=project.regions.hlc_last.hlc,
        quarantined=project.quarantined,
    )


def _apply_headers(request: web.Request, document: dict[str, Any]) -> None:
    """Take the signature from its header, and check that other headers agree with the body."""
    signature = request.headers.get("X-HMMM-Signature")
    if signature is not None and document.setdefault("signature", signature) != signature:
        raise Malformed("X-HMMM-Signature differs from signature in the body", Code.HEADER_MISMATCH)
    for member, headers in proposals.HEADERS.items():
        for header in headers:
            stated = request.headers.get(header)
            # Some clients send the value as a structured field (RFC 8941), in quotes.
            if stated is not None and document.get(member) not in (stated, stated.strip('"')):
                raise Malformed(f"{header} differs from {member} in the body", Code.HEADER_MISMATCH)


# --- batches ----------------------------------------------------------------------------------------------------------


class _SignedBatch(msgspec.Struct, forbid_unknown_fields=True):
    proposals: msgspec.Raw
    signer: str
    signature: str


_array = msgspec.json.Decoder(list[msgspec.Raw])
_signed = msgspec.json.Decoder(_SignedBatch)


@routes.post("/transitions")
async def post_transitions(request: web.Request) -> web.Response:
    """Submit up to 512 proposals, for any projects: a JSON array, NDJSON, or one object with a single signature."""
    body = await read_body(request, limits.BATCH_BODY_BYTES_MAX, responses.JSON, responses.NDJSON)
    context_of(request).dry_run = flag(request, "dry_run")
    lines = request.content_type == responses.NDJSON
    caller = claimed_caller(body, client_address(request))
    async with request.app[NODE].batch_limit.slot(caller, len(body), deadline(request)) as refusal:
        if refusal is not None:
            raise Ended(refusal)
        answers = await _decide(request, await _checked_batch(request, body, lines=lines))
    await delay_refusals(request, answers)  # after the block, so that a delayed refusal keeps no other batch waiting
    return responses.outcomes(answers, lines=lines)


async def _checked_batch(request: web.Request, body: bytes, *, lines: bool) -> Sequence[Item | Refused | Unavailable]:
    """Parse and check a batch in any of its three forms."""
    if not lines and body.lstrip()[:1] == b"{":
        return [await _signed_batch(request, body)]
    members = [line for line in body.splitlines() if line.strip()] if lines else _members(body)
    return await checks.admit(request, request.app[NODE].admission.check_proposal, await _parsed(request, members))


async def _signed_batch(request: web.Request, body: bytes) -> BatchItem:
    """Read a signed batch. The object around the proposals is parsed as strictly as they are: no name may appear twice.

    Raises:
        Ended: the batch is refused as a whole.
        Malformed: the body does not have this form.
    """
    try:
        proposals = bytes(_signed.decode(body).proposals)
    except UNREADABLE as error:
        raise Malformed(f"a signed batch is {{proposals, signer, signature}}: {error}") from None
    around = body.replace(proposals, b"[]", 1)
    if len(around) > limits.BODY_BYTES_MAX:
        raise Malformed(f"signer and signature take {len(around)} bytes", Code.TOO_LARGE)
    document = canonical.parse(around, "batch")
    members = await _parsed(request, _members(proposals), "proposals")
    wrong = next((member for member in members if isinstance(member, Refused)), None)
    if wrong is not None:
        raise Ended(wrong)
    signed = {**document, "proposals": members}
    [batch] = await checks.admit(request, request.app[NODE].admission.check_batch, [signed])
    if not isinstance(batch, BatchItem):
        raise Ended(batch)
    return batch


async def _parsed(request: web.Request, members: list[bytes], of: str = "") -> list[Any]:
    """Parse every proposal; one that cannot be parsed becomes a refusal. Reasons name a proposal as `of[position]`.

    Raises:
        Malformed: too many proposals, or none.
        Ended: too many proposals from this address.
    """
    most = limits.ENTRY_PROPOSALS_MAX
    if not 1 <= len(members) <= most:
        raise Malformed(f"{len(members)} proposals; 1 to {most} go into one request", Code.TOO_LARGE)
    charge(request, len(members) - 1)
    documents: list[Any] = []
    unpaused = 0
    for position, member in enumerate(members):
        documents.append(_parse(member, f"{of}[{position}]"))
        unpaused += len(member)
        if unpaused >= PARSED_PER_SLICE:
            unpaused = 0
            await request.app[NODE].clock.sleep(0)
    return documents


def _parse(member: bytes, what: str) -> Any:
    if len(member) > limits.BODY_BYTES_MAX:
        return Refused(Code.TOO_LARGE, (f"{what}: {len(member)} bytes; at most {limits.BODY_BYTES_MAX} are read",))
    try:
        return canonical.parse(member, what)
    except Malformed as error:
        return Refused(error.code, (error.reason,))


def _members(body: bytes) -> list[bytes]:
    try:
        return [bytes(member) for member in _array.decode(body)]
    except UNREADABLE as error:
        raise Malformed(f"expected a JSON array of proposals, or {{proposals, signer, signature}}: {error}") from None


# --- recorded outcomes ------------------------------------------------------------------------------------------------


@routes.get("/transitions")
@routes.get(r"/transitions/{key:[\s\S]+}")
async def get_outcome(request: web.Request) -> web.Response:
    """The outcome recorded for an idempotency key. A 404 names the entry up to which this node has looked, and is not
    final. It also says up to when keys are forgotten: a node cannot tell a removed key from one that was never used.
    """
    node = request.app[NODE]
    project_id = project_of(request)
    key = proposals.idem_key(request.match_info.get("key") or request.query.get("idem_key", ""))
    await consistent(request)
    found = recorded(node, project_id, key)
    if found is None:
        index = node.machine.position.index
        reason = f"no transition of {project_id} with this key is applied as of index {index}"
        to_do = "Check project and idem_key. A proposal that is still on its way may yet be applied."
        if (removed := node.store.removed_records(project_id)) is None:
            return responses.refuse(Code.NOT_FOUND, reason, as_of_index=index, help=to_do)
        until = time_text(removed.stamp_ms)
        gap = f"records 1 to {removed.seq} were removed with their keys, so it may have been applied up to {until}"
        return responses.refuse(Code.NOT_FOUND, reason, gap, as_of_index=index, removed_until=until, help=to_do)
    return responses.respond(found)


def recorded(node: Node, project_id: str, key: str) -> Accepted | None:
    """The outcome recorded for a key, as far as this node has applied the log; None if there is none yet."""
    entry = node.store.ledger(project_id, key)
    if entry is None:
        return None
    data = node.store.record(project_id, entry.seq)
    project = head_of(node, project_id)
    judged = wal.decode(data).guard_outcomes if data is not None else ()
    quarantined = project is not None and project.quarantined
    return idempotency.recorded(entry, project_id, key, quarantined=quarantined, guard_outcomes=judged)
