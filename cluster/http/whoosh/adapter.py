"""Turns a request on a route of WHOOSH into a transition on behalf of its caller, seldom into two.

All routes share these steps: identify the caller, read the body, work out what it means for the project's current
state, and sign a proposal for the caller. From there on, it is a proposal like any other.

Callers send no idempotency key, so one is derived from method, path, caller, body and *generation*: the part of the
project's state that tells a repeat from a new request. A repeated request gets its first answer, from any node. This
module must never answer from uncommitted state, and never propose one request under two keys.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Any, NamedTuple

from aiohttp import web

from cluster.http import checks, responses, transition
from cluster.http.access import Denied, authorise
from cluster.http.request import NODE, context_of, deadline, read_body
from cluster.node.node import Node
from cluster.providers import lenient
from cluster.providers.provider import ProposalRetry
from cluster.providers.whoosh_settings import PREFIX
from cluster.security.bearer_tokens import Caller
from swoosh import limits, state, windows
from swoosh.errors import Malformed
from swoosh.hashing import digest_hex
from swoosh.hlc import HLC, ZERO
from swoosh.outcome import Accepted, Answer, Code, Refused, Unavailable, not_admitted, unknown
from swoosh.proposal import HEADERS, LEGACY_KEY
from swoosh.regions.license import is_active
from swoosh.state import Project, ProjectRegions

TRIES = 64
BOOT_SECONDS = 2.0
EPOCHS_SEARCHED = 256
"""For how many steps of a region a repeat finds its first answer, if its generation is an epoch."""
_ANY_WINDOW = "any"
"""The window to name where windows are always open: any name will do."""

Generation = tuple[int | str, ...]


class Call(NamedTuple):
    """A request as read: its caller, the principal it is for, and its body."""

    caller: Caller
    principal: str
    body: bytes
    document: dict[str, Any]

    @property
    def agent(self) -> str:
        """The id of the agent that the request is for."""
        return self.principal.removeprefix(PREFIX)


class Intent(NamedTuple):
    """The transition that a request stands for, given the project's current state.

    Attributes:
        generation: the part of the state that would make the same request a new one.
        repeats: earlier generations under which it was the same request.
        says: fields for the answer if the proposal is accepted.
        created: whether success is answered with 201.
        asked: what the caller said, if `inputs` also hold values that differ between nodes or over time.
        late: why the request is refused unless it is a repeat: what was right the first time may be over by now.
        prepares: the request needs another transition once this one is accepted.
        may_be_overtaken: a guard may refuse it because another request has just done the same.
    """

    transition: str
    inputs: dict[str, Any]
    generation: Generation = ()
    repeats: tuple[Generation, ...] = ()
    says: Mapping[str, Any] = MappingProxyType({})
    created: bool = False
    asked: Mapping[str, Any] | None = None
    late: str = ""
    prepares: bool = False
    may_be_overtaken: bool = False


class AlreadyDone(NamedTuple):
    """The project is already as the request wants it, so there is nothing to propose.

    If this very request has made it so, in one of the ``generations``, it gets its first answer again. ``says`` and
    ``asked`` are as in ``Intent``.
    """

    says: Mapping[str, Any]
    generations: Iterable[Generation]
    asked: Mapping[str, Any] | None = None


Decision = Intent | AlreadyDone | web.Response
IntentFor = Callable[[Project], Decision]
"""Works out what a request means for a project. A response refuses or ignores the request."""


# --- reading a request ------------------------------------------------------------------------------------------------


async def read(request: web.Request, *roles: str) -> Call:
    """Read a request whose caller acts for itself and has one of the roles.

    Raises:
        Denied: the caller is unknown or lacks the role.
        Malformed: the body is not valid.
    """
    caller = authorise(request, *roles)
    body = await read_body(request, limits.BODY_BYTES_MAX, responses.JSON)
    return Call(caller, PREFIX + caller.name, body, lenient.parse(body))


async def read_for_agent(request: web.Request, named: str = "") -> Call:
    """Read a request from an agent, or from a service for an agent. ``named`` is the agent in the path, if any.

    Raises:
        Denied: the caller is unknown or may not act for that agent.
        Malformed: the body is not valid, or names no agent.
    """
    call = await read(request, "agent")
    said = lenient.get_text(call.document, "agent_id", "agent", "id", "agent_name", max_chars=limits.NAME_CHARS_MAX)
    return call._replace(principal=PREFIX + speaks_for(call.caller, named or said))


def speaks_for(caller: Caller, agent: str) -> str:
    """The agent that a request is for.

    Raises:
        Denied: the caller is another agent.
        Malformed: no agent is named, or the name is not valid.
    """
    found = agent or caller.agent
    if not found or not lenient.is_name(PREFIX + found):
        most = limits.NAME_CHARS_MAX - len(PREFIX)
        raise Malformed(f"agent_id: expected 1 to {most} printable ASCII characters without spaces, got {found[:80]!r}")
    if caller.agent and caller.agent != found:
        raise Denied(Code.NOT_AUTHORISED, f"the token belongs to {caller.agent}, which cannot act for {found}")
    return found


# --- proposing --------------------------------------------------------------------------------------------------------


async def propose(
    request: web.Request,
    call: Call,
    project_id: str,
    intent_for: IntentFor,
    *,
    is_current: bool = False,
    optimistic: bool = False,
) -> web.Response:
    """Propose the transition of a request once, and answer. If the project has changed meanwhile, work it out again.

    ``is_current``: the caller has just done a linearizable read, so the first attempt needs none.
    ``optimistic``: the first attempt uses this node's state without such a read. That is only for a transition that
    names the hash of all it was worked out from, which the leader refuses if it is stale. What the leader has not
    judged, such as a repeat, is worked out again after a read.
    """
    node = request.app[NODE]
    context_of(request).project = project_id
    attempts = ProposalRetry()
    refused_inputs = None
    for attempt in range(TRIES):
        needs_read, may_be_stale = attempt or not (is_current or optimistic), optimistic and not attempt
        if needs_read and (missing := await node.reader.read("linearizable", deadline(request))) is not None:
            return responses.respond(missing)
        intent = intent_for(node.machine.project(project_id) or state.absent(project_id))
        if not isinstance(intent, Intent):
            if may_be_stale:
                continue
            return answer_repeat(request, call, project_id, intent) if isinstance(intent, AlreadyDone) else intent
        answer = await _propose_once(request, call, project_id, intent, in_log_time=attempts.in_log_time)
        if may_be_stale and _rests_on_key(answer):
            continue
        if isinstance(answer, Refused) and answer.code is Code.NOT_LICENSED and await _has_booted(request, project_id):
            continue
        is_rejected = isinstance(answer, Refused) and answer.code is Code.GUARD_REJECTED
        if is_rejected and intent.may_be_overtaken and intent.inputs != refused_inputs:
            refused_inputs = intent.inputs
            continue
        if not attempts.should_retry(answer) and not (intent.prepares and isinstance(answer, Accepted)):
            return responses.for_whoosh(answer, intent.says, created=intent.created)
    crowded = not_admitted(Code.OVERLOADED, f"{project_id} changes faster than this request can follow")
    return responses.respond(crowded)


def _rests_on_key(answer: Answer) -> bool:
    """Whether the idempotency key has decided an answer, so that nobody has looked at the hash of the state."""
    if isinstance(answer, Refused):
        return answer.code is Code.IDEM_KEY_REUSED
    return isinstance(answer, Accepted) and answer.duplicate


async def _has_booted(request: web.Request, project_id: str) -> bool:
    """Wait until a new project takes steps, since callers use it as soon as they have created it. False if that takes
    long, or if there is no license."""
    node = request.app[NODE]
    until = min(deadline(request), node.clock.monotonic() + BOOT_SECONDS)
    while is_active(node.machine.registry.fact("license", node.machine.cluster_id), node.clock.wall_us() // 1000):
        project = node.machine.project(project_id)
        if project is not None and state.as_project(project.regions).lifecycle.phase != "BOOT":
            return True
        if node.clock.monotonic() >= until:
            break
        await node.clock.sleep(BOOT_SECONDS / 40)
    return False


def answer_repeat(request: web.Request, call: Call, project_id: str, done: AlreadyDone) -> web.Response:
    """Answer with the recorded outcome of the request. If another request has done the same, just report success."""
    if (first := first_answer(request, call, project_id, done)) is not None:
        return first
    project = request.app[NODE].machine.project(project_id) or state.absent(project_id)
    return responses.ok({"success": True, "duplicate": True, "state_hash": project.state_hash, **done.says})


def first_answer(request: web.Request, call: Call, project_id: str, done: AlreadyDone) -> web.Response | None:
    """Return the answer that this request got in one of the generations, if it was applied in any."""
    for generation in done.generations:
        for key in dict.fromkeys(_key(request, call, project_id, asked, generation) for asked in (done.asked, None)):
            if first := transition.recorded(request.app[NODE], project_id, key):
                return responses.for_whoosh(first, done.says, created=False)
    return None


def epochs_before(project: Project, region: str) -> range:
    """The latest epochs of a region in which a request may have been applied, newest first."""
    epoch = project.regions.epoch.get(region, 0)
    return range(epoch - 1, max(epoch - 1 - EPOCHS_SEARCHED, -1), -1)


def warned(warnings: Sequence[str]) -> dict[str, Any]:
    """The field of an answer that says what was not kept as it was sent. It is left out if all was."""
    return {"warnings": list(warnings)} if warnings else {}


async def _propose_once(
    request: web.Request, call: Call, project_id: str, intent: Intent, *, in_log_time: bool
) -> Answer:
    """Return the recorded answer if the same request came before, else propose it now."""
    node = request.app[NODE]
    key = _key(request, call, project_id, intent.asked, intent.generation)
    # A caller may use its own key for two requests by mistake. The reducer notices, unless the inputs vary.
    is_known_by_key = intent.asked is not None or _said(request, "idem_key") is None
    earlier = [_key(request, call, project_id, intent.asked, generation) for generation in intent.repeats]
    for each in (*earlier, key) if is_known_by_key else ():
        first = transition.recorded(node, project_id, each)
        if first is not None:
            return first
    if intent.late:
        return Refused(Code.MALFORMED, (intent.late,), project_id, intent.transition)
    project = node.machine.project(project_id) or state.absent(project_id)
    document = node.signer.sign_proposal_document(
        *(project, intent.transition, intent.inputs),
        key=key,
        window_id=_window(request, node, project, intent.transition),
        after=HLC.parse(_said(request, "hlc") or str(ZERO)),
        behalf=call.principal,
        in_log_time=in_log_time,
    )
    admitted = await checks.admit(request, partial(node.admission.check_proposal, signed_here=True), [document])
    [answer] = await transition.submit(request, admitted)
    if isinstance(answer, Refused) and answer.code is Code.IDEM_KEY_REUSED and is_known_by_key:
        # Only this request has this key: another node received it too, and read the project at another moment.
        return await _recorded_outcome(request, project_id, key) or answer
    return answer


async def _recorded_outcome(request: web.Request, project_id: str, key: str) -> Accepted | Unavailable | None:
    node = request.app[NODE]
    missing = await node.reader.read("linearizable", deadline(request))
    if missing is not None:
        return unknown(f"another node received the same request, and its outcome cannot be read: {missing.reason}")
    return transition.recorded(node, project_id, key)


def _key(
    request: web.Request, call: Call, project_id: str, asked: Mapping[str, Any] | None, generation: Generation
) -> str:
    """The idempotency key. It is always hashed, so that no caller can use the key of another caller or of a node.

    If the inputs vary, the reducer cannot see whether a caller used its own key twice, so the key then includes the
    request.
    """
    own = _said(request, "idem_key")
    what = ["body", digest_hex("body", call.body), *generation] if own is None else ["key", own, asked]
    who = [project_id, call.caller.name, call.principal, request.method, request.path]
    return LEGACY_KEY + digest_hex("legacy", json.dumps([*who, *what]).encode())


def _said(request: web.Request, member: str) -> str | None:
    """The value that a header gives for a field of the proposal; None if there is no such header."""
    return next((request.headers[name] for name in HEADERS[member] if name in request.headers), None)


def _window(request: web.Request, node: Node, project: Project, name: str) -> str:
    """The window that the caller names, else the one that is open for this transition."""
    shape = node.chart.of(project.id).transitions[name]
    stated = _said(request, "window_id")
    if stated is not None or shape.window is None or not isinstance(project.regions, ProjectRegions):
        return stated or ""
    active = project.regions.execution.active_window_id
    if shape.window == "reverb":
        return active
    current = windows.current(node.machine.registry, node.clock.wall_us() // 1000)
    return active or _ANY_WINDOW if current is None else current.id
