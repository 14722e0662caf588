"""Turns a request on a route of WHOOSH into a transition on behalf of its caller, or rarely into two transitions.

All routes share these steps: identify the caller, read the body, work out what the request means for the project's
current state, and sign a proposal for the caller. The signed proposal is then handled like any other.

Callers send no idempotency key, so a key is derived from the method, path, caller, body and *generation*. The
generation is the part of the project's state that tells a retry from a new request. A repeated request gets its first
response, from any node. A copy that arrives in a later generation is told from a new request by when it was sent
(lateness.py). Each proposal names the state on which that was decided. This module must never respond from uncommitted
state, and never propose one request under two keys.
"""

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Any, NamedTuple

import msgspec
from aiohttp import web

from cluster.common import lenient
from cluster.common.versions import explain_outdated_statechart
from cluster.http import checks, responses, transition
from cluster.http.access import HttpAccessDenied
from cluster.http.authorisation import get_whoosh_caller
from cluster.http.request import NODE_APP_KEY, get_request_context, get_request_deadline, read_body
from cluster.http.whoosh import arrival, stated_times
from cluster.http.whoosh.lateness import Lateness, OrderedRequest, SendTime, judge_lateness
from cluster.node.node import Node
from cluster.providers.provider import ProposalRetryPolicy
from cluster.providers.whoosh_settings import WHOOSH_PRINCIPAL_PREFIX
from cluster.security.bearer_tokens import BearerCaller
from cluster.security.permissions import WHOOSH_ROLE_ADVICE
from swoosh import limits, state, wal, windows
from swoosh.entry import FactItem
from swoosh.errors import Malformed
from swoosh.hashing import compute_hex_digest
from swoosh.hlc import HLC, ZERO_HLC
from swoosh.outcome import (
    Accepted,
    Answer,
    Code,
    Refused,
    Unavailable,
    build_not_admitted_response,
    build_unknown_outcome_response,
)
from swoosh.proposal import FIELD_HEADERS, LEGACY_KEY, inputs_hash
from swoosh.regions.license import is_license_active
from swoosh.state import Project, ProjectRegions
from swoosh.wal import WalRecord

QUICKLY_PARSED_BYTES = 64 * 1024
QUICKLY_READ_BYTES = 8 * 1024
"""Cleaning a body's fields and searching them for secrets can take fifteen times as long as parsing its JSON."""
IS_LATE_KEY = web.ResponseKey("is_late", bool)
"""Marks the response to a late request, which has changed nothing whatever its status."""
IS_APPLIED_KEY = web.ResponseKey("is_applied", bool)
"""Marks the response to a request whose transition has just been applied, and not by an earlier copy."""
PROPOSAL_ATTEMPTS_MAX = 64
BOOT_WAIT_SECONDS = 2.0
EPOCHS_SEARCHED_MAX = 256
"""Limits how far back a node looks for the first response to a retried request.

Some idempotency keys are derived from a region's epoch. For such a request, at most this many past epochs are tried.
"""
_ANY_WINDOW_ID = "any"
"""If a cluster's windows are always open, it accepts every window id. Proposals then use this id."""

IdempotencyGeneration = tuple[int | str, ...]


class WhooshRequest(NamedTuple):
    """Holds a parsed request: its caller, the principal on whose behalf it is made, and its body."""

    caller: BearerCaller
    principal: str
    body: bytes
    document: dict[str, Any]
    body_digest: str

    @classmethod
    def parse(cls, caller: BearerCaller, body: bytes, *, allows_repeats: bool = True) -> WhooshRequest:
        """Parse the request of a caller that acts for itself, as ``lenient.parse_json_object`` does."""
        document = lenient.parse_json_object(body, allows_repeats=allows_repeats)
        return cls(caller, WHOOSH_PRINCIPAL_PREFIX + caller.name, body, document, compute_hex_digest("body", body))

    @property
    def agent_id(self) -> str:
        """Return the id of the agent on whose behalf the request is made."""
        return self.principal.removeprefix(WHOOSH_PRINCIPAL_PREFIX)


class TransitionIntent(NamedTuple):
    """Describes the transition that a request stands for, given the project's current state.

    Attributes:
        generation: If this part of the state changes, the same request counts as a new one.
        repeats: Lists earlier generations under which it was the same request.
        says: These fields go into the response if the proposal is accepted.
        created: If it is true, success has the status 201.
        asked: Holds the caller's own values, if `inputs` also hold values that differ between nodes or over time.
        refusal: This is the response unless the request was applied before, when it may have been valid.
        prepares: The request needs another transition once this one is accepted.
        may_be_overtaken: A guard may refuse it because another request has just done the same.
        ordered_as: Says by which steps the request can be overtaken, if by any.
        copies: Lists earlier generations, newest first. If the same body was applied in one of them after the request
            was sent, the request is a late copy.
        is_earlier_form: Says whether a record with other inputs is what this request stood for in an earlier state.
        evidence: Holds the addresses that the proposal cites.
        says_again: These fields replace those of `says` if the request was applied before.
    """

    transition: str
    inputs: dict[str, Any]
    generation: IdempotencyGeneration = ()
    repeats: tuple[IdempotencyGeneration, ...] = ()
    says: Mapping[str, Any] = MappingProxyType({})
    created: bool = False
    asked: Mapping[str, Any] | None = None
    refusal: web.Response | None = None
    prepares: bool = False
    may_be_overtaken: bool = False
    ordered_as: OrderedRequest | None = None
    copies: Iterable[IdempotencyGeneration] = ()
    is_earlier_form: Callable[[WalRecord], bool] = lambda record: False
    evidence: tuple[str, ...] = ()
    says_again: Mapping[str, Any] = MappingProxyType({})


class AlreadyDoneDecision(NamedTuple):
    """Says that the project is already in the requested state, so there is nothing to propose.

    ``generations`` lists the values from which the request's idempotency key may have been derived earlier. If the same
    request was applied under such a key, it gets its first response again. ``says`` holds the extra fields of the
    response, and ``asked`` holds the caller's own values that go into the idempotency key. Any other request gets
    the ``refusal``, if there is one, because it says something that the project lacks.
    """

    says: Mapping[str, Any]
    generations: Iterable[IdempotencyGeneration]
    asked: Mapping[str, Any] | None = None
    refusal: web.Response | None = None


RequestDecision = TransitionIntent | AlreadyDoneDecision | web.Response
IntentResolver = Callable[[Project], RequestDecision]
"""Works out which transition a request stands for, given the project's state.

If the function returns an HTTP response instead, the request is refused or ignored.
"""


# --- reading a request ------------------------------------------------------------------------------------------------


async def read_whoosh_request(request: web.Request) -> WhooshRequest:
    """Read a request whose caller acts for itself.

    Raises:
        Malformed: The body is not valid.
    """
    arrival.record_arrival(request)
    caller = get_whoosh_caller(request)
    node = request.app[NODE_APP_KEY]
    keeps_reports = node.chart.keeps_reports  # if not, nodes of 0.14.0 may still serve
    bytes_max = limits.WHOOSH_BODY_BYTES_MAX if keeps_reports else limits.BODY_BYTES_MAX
    body = await read_body(request, bytes_max, responses.JSON_MEDIA_TYPE)
    parse = partial(WhooshRequest.parse, caller, body, allows_repeats=not keeps_reports)
    return await compute_from_body(node, body, parse, QUICKLY_PARSED_BYTES)


async def compute_from_body[T](
    node: Node, body: bytes, work: Callable[[], T], quick_bytes: int = QUICKLY_READ_BYTES
) -> T:
    """Run ``work``, whose cost grows with ``body``. For a long body, run it beside the event loop."""
    return work() if len(body) <= quick_bytes else await node.compute(work)


async def read_agent_request(request: web.Request, named: str = "") -> WhooshRequest:
    """Read a request from an agent, or from a service on behalf of an agent.

    ``named`` is the agent in the path, if any.

    Raises:
        HttpAccessDenied: The caller may not act for that agent.
        Malformed: The body is not valid, or names no agent.
    """
    call = await read_whoosh_request(request)
    agent_in_body = lenient.get_first_text_field(
        call.document, "agent_id", "agent", "id", "agent_name", max_chars=limits.NAME_CHARS_MAX
    )
    principal = WHOOSH_PRINCIPAL_PREFIX + resolve_acting_agent(call.caller, named or agent_in_body)
    hlc = get_proposal_header(request, "hlc") or ""
    stated_times.record_stated_time(request, principal, hlc)
    return call._replace(principal=principal)


def resolve_acting_agent(caller: BearerCaller, agent: str) -> str:
    """Return the agent on whose behalf the caller makes a request.

    Raises:
        HttpAccessDenied: The caller is another agent.
        Malformed: No agent is named, or the name is not valid.
    """
    found = agent or caller.agent
    if not found or not lenient.is_valid_name(WHOOSH_PRINCIPAL_PREFIX + found):
        most = limits.NAME_CHARS_MAX - len(WHOOSH_PRINCIPAL_PREFIX)
        raise Malformed(f"agent_id: expected 1 to {most} printable ASCII characters without spaces, got {found[:80]!r}")
    if caller.agent and caller.agent != found:
        raise HttpAccessDenied(
            Code.NOT_AUTHORISED,
            f"the token belongs to {caller.agent}, which cannot act for {found}",
            do=WHOOSH_ROLE_ADVICE,
        )
    return found


# --- proposing --------------------------------------------------------------------------------------------------------


async def propose_and_respond(
    request: web.Request,
    call: WhooshRequest,
    project_id: str,
    intent_for: IntentResolver,
    *,
    is_current: bool = False,
    optimistic: bool = False,
) -> web.Response:
    """Propose the transition that a request stands for, and return the HTTP response.

    The transition is applied at most once.

    ``intent_for`` derives the transition from the project's state. If the project has changed meanwhile, derive the
    transition again.

    ``is_current`` says that the caller has just done a linearizable read, so the first attempt needs no such read.

    With ``optimistic``, the first attempt uses this node's state without a linearizable read. The leader refuses a
    stale hash, so this is safe only if the transition names the hash of all the state that it was derived from. If the
    leader has not checked that hash, as with a retried request, the transition is derived again after a read.
    """
    node = request.app[NODE_APP_KEY]
    get_request_context(request).project = project_id
    attempts = ProposalRetryPolicy()
    refused_inputs = None
    for attempt in range(PROPOSAL_ATTEMPTS_MAX):
        needs_read = attempt or not (is_current or optimistic)
        may_be_stale = optimistic and not attempt
        if (
            needs_read
            and (missing := await node.reader.read("linearizable", get_request_deadline(request))) is not None
        ):
            return responses.build_outcome_response(missing)
        intent = intent_for(await node.projects.load(project_id) or state.build_uncreated_project_state(project_id))
        if isinstance(intent, TransitionIntent):
            response = _find_response_without_proposal(request, call, project_id, intent)
            intent = intent if response is None else response
        if not isinstance(intent, TransitionIntent):
            if may_be_stale:
                continue
            return (
                build_already_done_response(request, call, project_id, intent)
                if isinstance(intent, AlreadyDoneDecision)
                else intent
            )
        answer = await _sign_and_submit(request, call, project_id, intent, in_log_time=attempts.in_log_time)
        if may_be_stale and _is_decided_by_idempotency_key(answer):
            continue
        if (
            isinstance(answer, Refused)
            and answer.code is Code.NOT_LICENSED
            and await _wait_for_project_boot(request, project_id)
        ):
            continue
        is_rejected = isinstance(answer, Refused) and answer.code is Code.GUARD_REJECTED
        if is_rejected and intent.may_be_overtaken and intent.inputs != refused_inputs:
            refused_inputs = intent.inputs
            continue
        if not attempts.should_retry(answer) and not (intent.prepares and isinstance(answer, Accepted)):
            response = responses.build_whoosh_response(answer, intent.says, created=intent.created)
            if isinstance(answer, Accepted) and not answer.duplicate:
                response[IS_APPLIED_KEY] = True
                arrival.record_step_of_connection(request, project_id, answer.seq)
            return response
    crowded = build_not_admitted_response(Code.OVERLOADED, f"{project_id} changes faster than this request can follow")
    return responses.build_outcome_response(crowded)


def _is_decided_by_idempotency_key(answer: Answer) -> bool:
    """Return whether the idempotency key alone has decided an outcome, so that the state hash was not checked."""
    if isinstance(answer, Refused):
        return answer.code is Code.IDEM_KEY_REUSED
    return isinstance(answer, Accepted) and answer.duplicate


async def _wait_for_project_boot(request: web.Request, project_id: str) -> bool:
    """Wait until a new project has left its BOOT phase and accepts steps, and then return True.

    Return False if the wait takes too long, or if the cluster has no active license.

    The wait is needed because callers use a project as soon as they have created it.
    """
    node = request.app[NODE_APP_KEY]
    until = min(get_request_deadline(request), node.clock.monotonic() + BOOT_WAIT_SECONDS)
    while is_license_active(
        node.machine.registry.get_newest_fact("license", node.machine.cluster_id), node.clock.wall_us() // 1000
    ):
        project = node.machine.read_outline(project_id)
        if project is not None and state.as_project(project.regions).lifecycle.phase != "BOOT":
            return True
        if node.clock.monotonic() >= until:
            break
        await node.clock.sleep(BOOT_WAIT_SECONDS / 40)
    return False


def build_already_done_response(
    request: web.Request, call: WhooshRequest, project_id: str, done: AlreadyDoneDecision
) -> web.Response:
    """Build the response to a request whose effect already exists.

    If the same request was applied before, respond with its recorded outcome. If another request had the same effect,
    just report success, unless the decision has a refusal.
    """
    generations = tuple(done.generations)
    for asked in (None,) if done.asked is None else (done.asked, None):
        if first := _find_outcome(request, call, project_id, asked, generations):
            return responses.build_whoosh_response(first, done.says, created=False)
    if done.refusal is not None:
        return done.refusal
    state_hash = request.app[NODE_APP_KEY].machine.get_state_hash(project_id) or state.EMPTY_PROJECT_STATE_HASH
    return responses.build_ok_response({"success": True, "duplicate": True, "state_hash": state_hash, **done.says})


def list_recent_epochs(project: Project, region: str) -> range:
    """Return the latest epochs of a region in which a request may have been applied, newest first."""
    epoch = project.regions.epoch.get(region, 0)
    return range(epoch - 1, max(epoch - 1 - EPOCHS_SEARCHED_MAX, -1), -1)


def build_warnings_field(warnings: Sequence[str]) -> dict[str, Any]:
    """Build the response field that warns of values which were not stored as sent.

    Return an empty dict if there are no warnings.
    """
    return {"warnings": list(warnings)} if warnings else {}


def _find_response_without_proposal(
    request: web.Request, call: WhooshRequest, project_id: str, intent: TransitionIntent
) -> web.Response | None:
    """Return the response if the request was applied before, is late or is refused. Return None to propose it."""
    if first := _find_first_outcome(request, call, project_id, intent):
        return responses.build_whoosh_response(first, {**intent.says, **intent.says_again}, created=False)
    if not intent.copies and _is_plainly_on_time(request, intent.ordered_as):
        return intent.refusal
    sent = arrival.estimate_send_time(request)
    if copied := _find_outcome_applied_since(request, call, project_id, intent, sent.possible_ms):
        first, applied_ms = copied
        if applied_ms <= sent.latest_ms:
            return _build_perhaps_late_response("this request may have waited here while a copy of it was applied")
        response = responses.build_whoosh_response(first, {**intent.says, **intent.says_again}, created=False)
        response[IS_LATE_KEY] = True
        return response
    if intent.refusal is not None or intent.ordered_as is None:
        return intent.refusal
    return find_late_refusal(intent.ordered_as, sent)


def _is_plainly_on_time(request: web.Request, ordered_as: OrderedRequest | None) -> bool:
    """Return whether a request is on time whatever the clocks say. Most are, and comparing clocks takes time."""
    if ordered_as is None:
        return True
    return judge_lateness(ordered_as, arrival.get_strictest_send_time(request)).lateness is Lateness.ON_TIME


def find_late_refusal(ordered_as: OrderedRequest, sent: SendTime) -> web.Response | None:
    """Return the refusal of a request that is late or may be late, and None if the request is on time."""
    verdict = judge_lateness(ordered_as, sent)
    match verdict.lateness:
        case Lateness.ON_TIME:
            return None
        case Lateness.PERHAPS_LATE:
            return _build_perhaps_late_response(verdict.reason)
        case Lateness.LATE:
            to_do = "Read the current state. If you still want this, send a new request."
            return responses.build_conflict_response(verdict.reason, help=to_do)


def _build_perhaps_late_response(reason: str) -> web.Response:
    return responses.build_outcome_response(build_not_admitted_response(Code.OVERLOADED, f"{reason}; send it again"))


def _find_first_outcome(
    request: web.Request, call: WhooshRequest, project_id: str, intent: TransitionIntent
) -> Accepted | None:
    """Return the recorded outcome if the same request was applied before.

    A caller may use its own key for two requests by mistake. The reducer refuses the second, unless the inputs vary.
    """
    first = _find_outcome(request, call, project_id, intent.asked, (*intent.repeats, intent.generation))
    if first is None or intent.asked is not None or get_proposal_header(request, "idem_key") is None:
        return first
    record = _read_record(request.app[NODE_APP_KEY], project_id, first.seq)
    if record is None:
        return None
    is_same = (record.transition_name, record.inputs_hash) == (intent.transition, inputs_hash(intent.inputs))
    return first if is_same or intent.is_earlier_form(record) else None


def _find_outcome(
    request: web.Request,
    call: WhooshRequest,
    project_id: str,
    asked: Mapping[str, Any] | None,
    generations: Iterable[IdempotencyGeneration],
) -> Accepted | None:
    """Return the request's outcome in the first of ``generations`` that has one. A caller's own key needs none."""
    has_own_key = get_proposal_header(request, "idem_key") is not None
    for generation in [()] if has_own_key else generations:
        key = _derive_idempotency_key(request, call, project_id, asked, generation)
        if outcome := transition.find_recorded_outcome(request.app[NODE_APP_KEY], project_id, key):
            return outcome
    return None


def _find_outcome_applied_since(
    request: web.Request, call: WhooshRequest, project_id: str, intent: TransitionIntent, since_ms: int
) -> tuple[Accepted, int] | None:
    """Return the outcome and the time of a copy of this request that was applied after ``since_ms``, or None."""
    node = request.app[NODE_APP_KEY]
    if node.machine.position.stamp_us // 1000 <= since_ms or get_proposal_header(request, "idem_key") is not None:
        return None
    project = node.machine.read_outline(project_id)
    if not intent.copies or project is None or read_record_time_ms(node, project_id, project.seq) <= since_ms:
        return None
    newest = _find_outcome(request, call, project_id, intent.asked, intent.copies)
    applied_ms = read_record_time_ms(node, project_id, newest.seq) if newest else 0
    return (newest, applied_ms) if newest and applied_ms > since_ms else None


def read_record_time_ms(node: Node, project_id: str, seq: int) -> int:
    """Return the log's time at a project's record, or 0 if the record was removed after the retention period."""
    record = _read_record(node, project_id, seq)
    return 0 if record is None else record.timestamp // 1000


def _read_record(node: Node, project_id: str, seq: int) -> WalRecord | None:
    data = node.store.read_wal_record(project_id, seq)
    return None if data is None else wal.decode_wal_record(data)


async def submit_fact(request: web.Request, kind: str, subject: str, body: dict[str, Any], lives_ms: int) -> Answer:
    """Sign a fact that replaces the one that this node has now, submit it, and return its outcome.

    If the fact is refused, and this node's clock is far from the log's time, sign the fact again with the log's time.
    """
    node = request.app[NODE_APP_KEY]
    if refusal := _find_outdated_statechart_refusal(node):
        return refusal
    sign = partial(node.signer.sign_fact, kind, subject, body, lives_ms=lives_ms)
    replaced = node.machine.registry.facts.get(kind, subject)
    answer = await _submit_signed_fact(request, sign())
    if not isinstance(answer, Refused) or answer.code is not Code.FACT_REFUSED:
        return answer
    registry = node.machine.registry
    error_ms = node.machine.position.stamp_us // 1000 - node.signer.now_ms
    if abs(error_ms) <= registry.setting("max_skew_ms") or registry.facts.get(kind, subject) != replaced:
        return answer
    return await _submit_signed_fact(request, sign(clock_error_ms=error_ms))


def _find_outdated_statechart_refusal(node: Node) -> Unavailable | None:
    """Refuse every change until the activation, since an outdated statechart would accept only parts of a request."""
    reason = explain_outdated_statechart(node.chart.version)
    return build_not_admitted_response(Code.COLD, reason) if reason else None


async def _submit_signed_fact(request: web.Request, item: FactItem) -> Answer:
    node = request.app[NODE_APP_KEY]
    admitted = await checks.check_documents_for_admission(
        request, node.admission.admit_or_refuse_fact, [msgspec.json.decode(item.sent)]
    )
    [answer] = await transition.submit_admitted_items(request, admitted, are_facts=True)
    return answer


async def _sign_and_submit(
    request: web.Request, call: WhooshRequest, project_id: str, intent: TransitionIntent, *, in_log_time: bool
) -> Answer:
    """Sign and submit a proposal for ``intent``, and return its outcome."""
    node = request.app[NODE_APP_KEY]
    if refusal := _find_outdated_statechart_refusal(node):
        return refusal
    key = _derive_idempotency_key(request, call, project_id, intent.asked, intent.generation)
    project = node.machine.project(project_id) or state.build_uncreated_project_state(project_id)
    document = node.signer.sign_proposal_document(
        *(project, intent.transition, intent.inputs),
        key=key,
        window_id=_choose_window_id(request, node, project, intent.transition),
        after=_choose_preceding_hlc(request, node, in_log_time=in_log_time),
        behalf=call.principal,
        in_log_time=in_log_time,
        evidence=intent.evidence,
    )
    admitted = await checks.check_documents_for_admission(
        request, partial(node.admission.admit_or_refuse_proposal, signed_here=True), [document]
    )
    [answer] = await transition.submit_admitted_items(request, admitted)
    if isinstance(answer, Refused) and answer.code is Code.IDEM_KEY_REUSED:
        # Another node may have received the same request, and have read the project at another moment.
        return await _read_first_outcome(request, call, project_id, intent) or answer
    return answer


async def _read_first_outcome(
    request: web.Request, call: WhooshRequest, project_id: str, intent: TransitionIntent
) -> Accepted | Unavailable | None:
    node = request.app[NODE_APP_KEY]
    missing = await node.reader.read("linearizable", get_request_deadline(request))
    if missing is not None:
        return build_unknown_outcome_response(
            f"another node received the same request, and its outcome cannot be read: {missing.reason}"
        )
    return _find_first_outcome(request, call, project_id, intent)


def _derive_idempotency_key(
    request: web.Request,
    call: WhooshRequest,
    project_id: str,
    asked: Mapping[str, Any] | None,
    generation: IdempotencyGeneration,
) -> str:
    """Derive the idempotency key of a request on a route of WHOOSH.

    The key is always a hash, so that no caller can use the key of another caller or of a node.

    If a transition's inputs vary between retries, the reducer cannot see whether a caller has used its own key for two
    different requests. The derived key then also covers ``asked``, the values that the caller sent.
    """
    own = get_proposal_header(request, "idem_key")
    what = ["body", call.body_digest, *generation] if own is None else ["key", own, asked]
    who = [project_id, call.caller.name, call.principal, request.method, request.path]
    return LEGACY_KEY + compute_hex_digest("legacy", json.dumps([*who, *what]).encode())


def get_proposal_header(request: web.Request, member: str) -> str | None:
    """Return the value that a header gives for a field of the proposal, or None if there is no such header."""
    return next((request.headers[name] for name in FIELD_HEADERS[member] if name in request.headers), None)


def _choose_preceding_hlc(request: web.Request, node: Node, *, in_log_time: bool) -> HLC:
    """Return the clock value that a proposal must follow, which the request's header names.

    Once the cluster has refused a proposal's time, a value from a fast clock is ignored, so that it refuses nothing.
    """
    header = get_proposal_header(request, "hlc")
    stated = stated_times.parse_hlc_header(header) if header else ZERO_HLC
    is_ahead = stated.ms > node.machine.position.stamp_us // 1000
    return ZERO_HLC if in_log_time and is_ahead else stated


def _choose_window_id(request: web.Request, node: Node, project: Project, name: str) -> str:
    """Return the window id that the request's header names, or else the id of the window that is open for the
    transition ``name``.
    """
    shape = node.chart.get_statechart(project.id).transitions[name]
    stated = get_proposal_header(request, "window_id")
    if stated is not None and not stated.isprintable():
        raise Malformed(f"window_id: expected printable text, got {stated[:80]!r}")
    if stated is not None or shape.window is None or not isinstance(project.regions, ProjectRegions):
        return stated or ""
    active = project.regions.execution.active_window_id
    if shape.window == "reverb":
        return active
    current = windows.find_current_window(node.machine.registry, node.clock.wall_us() // 1000)
    return active or _ANY_WINDOW_ID if current is None else current.id
