"""Serves the routes for proposals: `POST /transition`, `POST /transitions` and `GET /transitions/{key}`.

A handler parses the body strictly, lets the module `checks` admit the proposals, submits them to the node, and lets the
module `responses` build the response. A handler never retries, and never responds before the cluster has decided.
Status 202 means the same as 200 and is sent no earlier.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import checks, responses
from cluster.http.advice import add_advice
from cluster.http.authorisation import requires
from cluster.http.rate import charge_address_rate_limit, delay_overload_refusals, get_client_address
from cluster.http.request import (
    METRICS_APP_KEY,
    NODE_APP_KEY,
    TRACES_APP_KEY,
    RequestContext,
    get_committed_project,
    get_request_context,
    get_request_deadline,
    parse_bool_parameter,
    parse_project_parameter,
    read_body,
    wait_for_requested_consistency,
)
from cluster.http.request_admission import extract_claimed_caller
from cluster.http.responses import EarlyResponse
from cluster.node.node import Node
from cluster.security.permissions import Permission
from swoosh import canonical, idempotency, limits, wal
from swoosh import proposal as proposals
from swoosh.entry import Item, ProposalItem, SignedBatchItem, count_proposals_and_facts
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.hlc import format_timestamp
from swoosh.outcome import Accepted, Answer, Code, Refused, Unavailable

routes = web.RouteTableDef()

PARSED_BYTES_PER_SLICE = 16 * 1024
"""This many bytes of proposals are parsed before other requests get a turn, which takes about a millisecond."""


@routes.post("/transition")
@requires(Permission.SIGNED_BODY, any_host=True)
async def post_transition(request: web.Request) -> web.Response:
    """Submit one proposal (Brief §5). With `?dry_run=true`, evaluate it without committing it."""
    context = get_request_context(request)
    body = await read_proposal_body(request)
    context.client_address = get_client_address(request)
    answer = await decide_proposal(request.app, context, request.headers, request.remote or "", body)
    return build_proposal_response(context, answer)


async def decide_proposal(
    app: web.Application, context: RequestContext, headers: Mapping[str, str], address: str, body: bytes
) -> Answer:
    """Parse, check and submit the proposal in ``body``, and return its outcome. The fast path calls this too.

    Raises:
        Malformed: `parse_proposal` refuses the body.
        EarlyResponse: The node is overloaded.
    """
    node = app[NODE_APP_KEY]
    dry_run = context.dry_run
    # Parsing and verifying take most of the time, which an overloaded node does not have.
    if refusal := node.submitter.find_overload_refusal(extract_claimed_caller(body, address)):
        raise EarlyResponse(refusal)
    document = parse_proposal(context, headers, body)
    admit = node.admission.admit_or_refuse_proposal
    item: checks.AdmissionResult[ProposalItem]
    item = await checks.check_document_for_admission(app, context, headers, admit, document)
    received = node.clock.monotonic()
    if isinstance(item, ProposalItem):
        if not dry_run:
            _remember_trace(app, [item], headers)
        in_turn = "turn" in context.preferences and not dry_run
        [answer] = await node.submitter.submit([item], context.due, dry_run=dry_run, in_turn=in_turn)
        if isinstance(answer, Refused):
            [answer] = await add_advice(app, [answer])
    else:
        answer = _redact_and_complete_refusal(node, context, item)
    if not dry_run:
        _record_outcome_telemetry(app, context, answer, received)
    if isinstance(answer, Unavailable):
        await delay_overload_refusals(app, context, [answer])
    return answer


def build_proposal_response(context: RequestContext, answer: Answer) -> web.Response:
    """Build the response for an outcome of `decide_proposal`."""
    if isinstance(answer, Accepted) and "respond-async" in context.preferences and not context.dry_run:
        return responses.build_async_accepted_response(answer)
    return responses.build_outcome_response(answer)


async def read_proposal_body(request: web.Request) -> bytes:
    """Read the body of a request that holds one proposal, and record whether the request asks for a dry run.

    Raises:
        Malformed: `read_body` refuses the body, or `dry_run` is not a boolean.
    """
    get_request_context(request).dry_run = parse_bool_parameter(request, "dry_run")
    return await read_body(request, limits.BODY_BYTES_MAX, responses.JSON_MEDIA_TYPE)


def parse_proposal(context: RequestContext, headers: Mapping[str, str], body: bytes) -> Any:
    """Parse the proposal in the body and the headers of a request.

    Raises:
        Malformed: The body is not strict JSON, or a header contradicts it.
    """
    document = canonical.parse(body)
    if isinstance(document, dict):
        _merge_headers_into_proposal(headers, document)
        context.record_project_id(document.get("project", proposals.DEFAULT_PROJECT))
    return document


async def check_and_submit_proposals(request: web.Request, documents: Sequence[Any]) -> list[Answer]:
    """Check parsed proposals and submit them. Return the outcomes in order."""
    admitted = await checks.check_documents_for_admission(
        request, request.app[NODE_APP_KEY].admission.admit_or_refuse_proposal, documents
    )
    return await submit_admitted_items(request, admitted)


async def submit_admitted_items(
    request: web.Request, admitted: Sequence[Item | Refused | Unavailable], *, are_facts: bool = False
) -> list[Answer]:
    """Submit the items that have passed the admission checks. Return the outcomes in order, one per proposal or fact.

    A refusal in ``admitted`` keeps its place among the outcomes, and the project's current state is added to it.
    """
    answers = await _submit_without_refusal_delay(request, admitted, are_facts=are_facts)
    await delay_overload_refusals(request.app, get_request_context(request), answers)
    return answers


async def _submit_without_refusal_delay(
    request: web.Request, admitted: Sequence[Item | Refused | Unavailable], *, are_facts: bool = False
) -> list[Answer]:
    """Submit the items that have passed the admission checks, and return the outcomes in order.

    Unlike ``submit_admitted_items``, do not delay refusals that are due to overload or a rate limit.
    """
    node = request.app[NODE_APP_KEY]
    dry_run = get_request_context(request).dry_run
    received = node.clock.monotonic()
    items = [item for item in admitted if not isinstance(item, Refused | Unavailable)]
    if not dry_run:
        _remember_trace(request.app, items, request.headers)
    submitted = node.submitter.submit(items, get_request_deadline(request), dry_run=dry_run) if items else None
    judged = iter(await add_advice(request.app, await submitted) if submitted else ())
    answers: list[Answer] = []
    for item in admitted:
        if isinstance(item, Refused | Unavailable):
            answers.append(_redact_and_complete_refusal(node, get_request_context(request), item))
        else:
            answers.extend(islice(judged, count_proposals_and_facts(item)))
    for answer in answers if not dry_run else ():
        if not are_facts:
            _record_outcome_telemetry(request.app, get_request_context(request), answer, received)
        if len(answers) > 1 and isinstance(answer, Refused | Unavailable):  # a single one is counted as a response
            request.app[METRICS_APP_KEY].count_refusal(answer.code)
    return answers


def count_early_refusal(request: web.Request, code: str) -> None:
    """Count a request of proposals that was refused before they were read, as under overload. It counts as one."""
    has_proposals = request.method == "POST" and request.path in ("/transition", "/transitions")
    if has_proposals and not get_request_context(request).is_outcome_counted:
        with suppress(Malformed):
            if not parse_bool_parameter(request, "dry_run"):
                request.app[METRICS_APP_KEY].count_unaccepted_proposal(code)


def _remember_trace(app: web.Application, items: Sequence[Item], headers: Mapping[str, str]) -> None:
    app[NODE_APP_KEY].trace_parents.remember_request(items, headers)
    if (traces := app[TRACES_APP_KEY]) is not None:
        traces.remember_trace_contexts(items, headers)


def _record_outcome_telemetry(app: web.Application, context: RequestContext, answer: Answer, received: float) -> None:
    """Record a proposal's outcome in the metrics and traces. ``received`` is the monotonic time of its arrival."""
    context.is_outcome_counted = True
    app[METRICS_APP_KEY].record_proposal_outcome(answer, app[NODE_APP_KEY].clock.monotonic() - received)
    traces = app[TRACES_APP_KEY]
    if traces is not None:
        traces.forget_trace_if_refused(answer)


def build_response_before_submission(request: web.Request, answer: Answer) -> web.Response:
    """Build the response for an outcome that was reached before anything was submitted to the node."""
    node = request.app[NODE_APP_KEY]
    context = get_request_context(request)
    return responses.build_outcome_response(_redact_and_complete_refusal(node, context, answer))


def _redact_and_complete_refusal(node: Node, context: RequestContext, answer: Answer) -> Answer:
    """Prepare a refusal for the caller: redact any secret that it quotes, and add the project's current state.

    Return any other outcome unchanged.

    The state is left out unless the caller may read the project.
    """
    if isinstance(answer, Refused) and answer.project not in context.scope:
        return node.secret_check.redact_refusal(answer)
    return add_project_state_to_refusal(node, answer)


def add_project_state_to_refusal(node: Node, refused: Answer) -> Answer:
    """Add the project's current state to a refusal that was made without it, and remove any secret that the refusal
    quotes.
    """
    if not isinstance(refused, Refused):
        return refused
    refused = node.secret_check.redact_refusal(refused)
    if refused.head or not refused.project:
        return refused
    project = get_committed_project(node, refused.project)
    if project is None:
        return refused
    return msgspec.structs.replace(
        refused,
        head=project.state_hash,
        hlc_last=project.regions.hlc_last.hlc,
        quarantined=project.quarantined,
    )


def _merge_headers_into_proposal(headers: Mapping[str, str], document: dict[str, Any]) -> None:
    """Copy the signature from its request header into the proposal ``document``.

    Raise ``Malformed`` if any header contradicts the document.
    """
    signature = headers.get("X-HMMM-Signature")
    if signature is not None and document.setdefault("signature", signature) != signature:
        raise Malformed("X-HMMM-Signature differs from signature in the body", Code.HEADER_MISMATCH)
    for member, names in proposals.FIELD_HEADERS.items():
        for header in names:
            stated = headers.get(header)
            # Some clients send the value as a structured field (RFC 8941), in quotes.
            if stated is not None and document.get(member) not in (stated, stated.strip('"')):
                raise Malformed(f"{header} differs from {member} in the body", Code.HEADER_MISMATCH)


# --- batches ----------------------------------------------------------------------------------------------------------


class _SignedBatch(msgspec.Struct, forbid_unknown_fields=True):
    proposals: msgspec.Raw
    signer: str
    signature: str


_proposal_array_decoder = msgspec.json.Decoder(list[msgspec.Raw])
_signed_batch_decoder = msgspec.json.Decoder(_SignedBatch)


@routes.post("/transitions")
@requires(Permission.SIGNED_BODY, any_host=True)
async def post_transitions(request: web.Request) -> web.Response:
    """Submit up to 512 proposals for any projects.

    The body is a JSON array, NDJSON, or one object with a single signature.
    """
    body = await read_body(request, limits.BATCH_BODY_BYTES_MAX, responses.JSON_MEDIA_TYPE, responses.NDJSON_MEDIA_TYPE)
    get_request_context(request).dry_run = parse_bool_parameter(request, "dry_run")
    lines = request.content_type == responses.NDJSON_MEDIA_TYPE
    caller = extract_claimed_caller(body, get_client_address(request))
    async with request.app[NODE_APP_KEY].batch_limit.slot(caller, len(body), get_request_deadline(request)) as refusal:
        if refusal is not None:
            raise EarlyResponse(refusal)
        answers = await _submit_without_refusal_delay(request, await _parse_and_check_batch(request, body, lines=lines))
    # This comes after the block, so that a delayed refusal keeps no other batch waiting.
    await delay_overload_refusals(request.app, get_request_context(request), answers)
    return responses.build_batch_response(answers, lines=lines)


async def _parse_and_check_batch(
    request: web.Request, body: bytes, *, lines: bool
) -> Sequence[Item | Refused | Unavailable]:
    """Parse and check a batch of proposals, which is a JSON array, NDJSON (if ``lines`` is true), or one object
    with a single signature.
    """
    if not lines and body.lstrip()[:1] == b"{":
        return [await _parse_signed_batch(request, body)]
    members = [line for line in body.splitlines() if line.strip()] if lines else _split_json_array(body)
    return await checks.check_documents_for_admission(
        request,
        request.app[NODE_APP_KEY].admission.admit_or_refuse_proposal,
        await _parse_batch_proposals(request, members),
    )


async def _parse_signed_batch(request: web.Request, body: bytes) -> SignedBatchItem:
    """Parse and check a batch of proposals that has a single signature.

    The enclosing object is parsed as strictly as the proposals, so no field name may appear twice. Raise
    ``EarlyResponse`` if the batch is refused as a whole, and ``Malformed`` if the body is not a signed batch.
    """
    try:
        proposals = bytes(_signed_batch_decoder.decode(body).proposals)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise Malformed(f"a signed batch is {{proposals, signer, signature}}: {error}") from None
    around = body.replace(proposals, b"[]", 1)
    if len(around) > limits.BODY_BYTES_MAX:
        raise Malformed(f"signer and signature take {len(around)} bytes", Code.TOO_LARGE)
    document = canonical.parse(around, "batch")
    members = await _parse_batch_proposals(request, _split_json_array(proposals), "proposals")
    wrong = next((member for member in members if isinstance(member, Refused)), None)
    if wrong is not None:
        raise EarlyResponse(wrong)
    signed = {**document, "proposals": members}
    admit: checks.AdmissionCheck[SignedBatchItem] = request.app[NODE_APP_KEY].admission.admit_or_refuse_batch
    [batch] = await checks.check_documents_for_admission(request, admit, [signed])
    if not isinstance(batch, SignedBatchItem):
        raise EarlyResponse(batch)
    return batch


async def _parse_batch_proposals(request: web.Request, members: list[bytes], of: str = "") -> list[Any]:
    """Parse every proposal, and turn one that cannot be parsed into a refusal.

    Reasons name a proposal as `of[position]`.

    Raises:
        Malformed: There are too many proposals, or none.
        EarlyResponse: This address has sent too many proposals.
    """
    most = limits.ENTRY_PROPOSALS_MAX
    if not 1 <= len(members) <= most:
        raise Malformed(f"{len(members)} proposals; 1 to {most} go into one request", Code.TOO_LARGE)
    charge_address_rate_limit(request, len(members) - 1)
    documents: list[Any] = []
    unpaused = 0
    for position, member in enumerate(members):
        documents.append(_parse_proposal_or_refuse(member, f"{of}[{position}]"))
        unpaused += len(member)
        if unpaused >= PARSED_BYTES_PER_SLICE:
            unpaused = 0
            await request.app[NODE_APP_KEY].clock.sleep(0)
    return documents


def _parse_proposal_or_refuse(member: bytes, what: str) -> Any:
    if len(member) > limits.BODY_BYTES_MAX:
        return Refused(Code.TOO_LARGE, (f"{what}: {len(member)} bytes; at most {limits.BODY_BYTES_MAX} are read",))
    try:
        return canonical.parse(member, what)
    except Malformed as error:
        return Refused(error.code, (error.reason,))


def _split_json_array(body: bytes) -> list[bytes]:
    try:
        return [bytes(member) for member in _proposal_array_decoder.decode(body)]
    except DECODE_OR_DEPTH_ERRORS as error:
        raise Malformed(f"expected a JSON array of proposals, or {{proposals, signer, signature}}: {error}") from None


# --- recorded outcomes ------------------------------------------------------------------------------------------------


@routes.get("/transitions")
@routes.get(r"/transitions/{key:[\s\S]+}")
@requires(Permission.READ_PROJECT)
async def get_recorded_outcome(request: web.Request) -> web.Response:
    """Respond with the outcome recorded for an idempotency key.

    A 404 response names the last log entry that this node has applied, and is not final. It also gives the time up to
    which old records were removed with their keys, because a node cannot tell a removed key from a key that was never
    used.
    """
    node = request.app[NODE_APP_KEY]
    project_id = parse_project_parameter(request)
    key = proposals.validate_idem_key(request.match_info.get("key") or request.query.get("idem_key", ""))
    await wait_for_requested_consistency(request)
    found = find_recorded_outcome(node, project_id, key)
    if found is None:
        index = node.machine.position.index
        reason = f"no transition of {project_id} with this key is applied as of index {index}"
        to_do = "Check project and idem_key. A proposal that is still on its way may yet be applied."
        if (removed := node.store.read_removed_records_summary(project_id)) is None:
            return responses.build_refusal_response(Code.NOT_FOUND, reason, as_of_index=index, help=to_do)
        until = format_timestamp(removed.stamp_ms)
        gap = f"records 1 to {removed.seq} were removed with their keys, so it may have been applied up to {until}"
        return responses.build_refusal_response(
            Code.NOT_FOUND, reason, gap, as_of_index=index, removed_until=until, help=to_do
        )
    return responses.build_outcome_response(found)


def find_recorded_outcome(node: Node, project_id: str, key: str) -> Accepted | None:
    """Return the outcome recorded for an idempotency key, or None if this node has not applied a proposal with that
    key yet.
    """
    entry = node.store.ledger(project_id, key)
    if entry is None:
        return None
    data = node.store.read_wal_record(project_id, entry.seq)
    project = get_committed_project(node, project_id)
    judged = wal.decode_wal_record(data).guard_outcomes if data is not None else ()
    quarantined = project is not None and project.quarantined
    return idempotency.build_duplicate_outcome(entry, project_id, key, quarantined=quarantined, guard_outcomes=judged)
