"""The client: signs proposals, sends them, retries, and returns their outcomes.

What a caller may rely on:

* One call is one intent under one idempotency key, however many attempts it takes. It is applied at most once,
  unless it goes on for longer than the project's retention period.
* ``Refused`` means that no attempt of this call was applied or will be. While the result of an earlier attempt is
  unknown, a refusal counts only if it rules out that attempt too; else the client keeps trying until time runs out, and
  returns ``Unknown``. One exception: ``STALE_STATE`` for a part that is back as it was within ``max_skew_ms``. A
  delayed attempt may then be applied, on exactly what the caller had seen (docs/decisions/0038).
* The HLC of every proposal is after everything the cluster has answered to this client.

A client belongs to one event loop. Pass your own clock, random source and transport to make a run repeatable.
"""

from __future__ import annotations

import json
import logging
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import count
from os import PathLike
from types import TracebackType
from typing import Any, Literal, NamedTuple, Self, TypeVar
from unicodedata import normalize
from urllib.parse import urlencode, urlsplit

from swoosh import canonical
from swoosh.client import answers, retry
from swoosh.client.answers import Accepted, FactAccepted, Invalid, Outcome, Refused, State, Unknown, Windows
from swoosh.client.retry import Fate, Pauses, Policy
from swoosh.client.signing import Key
from swoosh.client.stamps import Stamps
from swoosh.client.transport import (
    Clock,
    Declined,
    Entropy,
    HttpTransport,
    Lost,
    NotSent,
    Reply,
    SystemClock,
    SystemEntropy,
    Transport,
)
from swoosh.errors import Malformed
from swoosh.hashing import GENESIS
from swoosh.outcome import CONDITIONS, SETTLING, Code
from swoosh.proposal import DEFAULT_PROJECT, PREVIOUS, inputs_hash

T = TypeVar("T", bound=answers.Stamped)
OnStale = Literal["refuse", "resubmit"]
WATCH_IDLE_SECONDS = 60.0
READY_SECONDS = 0.1
AT_ONCE = "0.999999999999999"
"""``watch`` after this event, which no project ever has, begins at once with the news that events may be missing. Who
reads the state then, and after each event, misses nothing."""
HEARTBEAT = "still here"
"""The comment that a node sends on an idle stream."""
_WAL_PAGE = 500

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Draft:
    """A proposal before it gets a time stamp and a signature.

    ``decided_on`` is the state hash the caller's decision is based on; without it, the present state counts.
    ``idem_key`` identifies the operation; without it, the client makes a new one. Pass your own to be able to propose
    again after ``Unknown``.
    """

    transition: str
    inputs: Mapping[str, Any] | None = None
    project: str = DEFAULT_PROJECT
    window_id: str = ""
    evidence: Sequence[str] = ()
    idem_key: str | None = None
    decided_on: str | None = None


class Event(NamedTuple):
    """One accepted transition, from ``watch``. ``id`` is ``index.seq``; pass it to ``watch`` to resume there.

    If events may be missing, one without ``id`` and ``transition`` comes first: read the state again.
    """

    id: str
    data: dict[str, Any]
    """The record of it, as ``GET /wal`` returns it."""

    @property
    def transition(self) -> str:
        """The name of the transition; empty if events may be missing."""
        return str(self.data.get("transition_name", ""))

    @property
    def project(self) -> str:
        """The project that it changed."""
        return str(self.data.get("project", ""))


class _Delivery(NamedTuple):
    """The result of sending one request.

    ``reply`` is None if time ran out: then ``last`` describes the last attempt, and ``heard`` is the last answer, if
    there was one. ``doubt`` means that an earlier attempt may have been applied.
    """

    reply: Reply | None
    doubt: bool
    last: str = ""
    heard: Reply | None = None


class Client:
    """A caller of one cluster, through one endpoint (a load balancer) or several (its nodes).

    Args:
        endpoints: base URLs, or a single one; the one that answered last is asked first.
        key: signs the proposals. Reads need none.
        token: a bearer token, for clusters whose reads need one.
        cluster_id: the cluster that signatures are bound to; if None, read from the first node that answers, and again
            after the cluster was restored from a backup.
        ca_file: the certificate authorities to trust for https://, in place of the system's.
    """

    def __init__(
        self,
        endpoints: Sequence[str] | str,
        *,
        key: Key | None = None,
        token: str | None = None,
        cluster_id: str | None = None,
        policy: Policy | None = None,
        clock: Clock | None = None,
        entropy: Entropy | None = None,
        transport: Transport | None = None,
        ca_file: str | PathLike[str] | None = None,
    ) -> None:
        self._endpoints = [base_url(each) for each in ([endpoints] if isinstance(endpoints, str) else endpoints)]
        if not self._endpoints:
            raise Invalid("a client needs at least one endpoint")
        self._key = key
        self._cluster_id = cluster_id
        self._follows = cluster_id is None
        self._policy = policy or Policy()
        self._clock = clock or SystemClock()
        self._entropy = entropy or SystemEntropy()
        try:
            self._transport = transport or HttpTransport(bearer=token, ca_file=ca_file)
        except OSError as error:
            raise Invalid(f"ca_file {ca_file}: expected a file of PEM certificates ({error})") from None
        self._stamps = Stamps(self._clock)
        self._left = ("", "")
        """The project that accepted this client's last proposal, and the HEAD after it."""
        self._on_state = set[str]()
        """Transitions that were refused because the caller named no state."""
        self._sequence = count()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Release the connections."""
        await self._transport.close()

    @property
    def principal(self) -> str:
        """The principal that signs."""
        return self._signer().principal

    def sign_statement(self, statement: bytes) -> str:
        """The signature of a statement for a receipt; see ``swoosh.statements``. Nothing is sent."""
        return self._signer().sign_statement(statement)

    # --- proposals ----------------------------------------------------------------------------------------------------

    async def propose(
        self,
        transition: str,
        *,
        inputs: Mapping[str, Any] | None = None,
        project: str = DEFAULT_PROJECT,
        window_id: str = "",
        evidence: Sequence[str] = (),
        idem_key: str | None = None,
        decided_on: str | None = None,
        on_stale: OnStale = "refuse",
        dry_run: bool = False,
    ) -> Outcome:
        """Propose one transition.

        ``decided_on`` is the ``state_hash`` that the decision is based on, or the hash of the part that the transition
        concerns, such as a task: then other steps of the project do not matter. Without it, the present state counts.
        ``on_stale`` says what to do when that has changed: return the refusal, so that the caller can decide again, or
        propose the same on the new state, in turn with all others that do. ``dry_run`` asks for the verdict and applies
        nothing.

        Raises:
            Unavailable: no node could be asked for the cluster id; nothing was sent.
        """
        draft = self._keyed(Draft(transition, inputs, project, window_id, evidence, idem_key, decided_on))
        key = draft.idem_key or ""
        deadline = self._deadline()
        in_turn = on_stale == "resubmit" and not dry_run
        head, is_guess = decided_on or self._guess(project, transition), decided_on is None
        path = "/transition?dry_run=true" if dry_run else "/transition"
        body, doubt, is_set_right, pauses = b"", False, False, Pauses(self._policy, 1, self._entropy)
        while True:
            # While an attempt is in doubt, it is repeated as it was: once it is too old to be applied, it is settled.
            body = body or await self._signed(draft, head, deadline)
            delivery = await self._deliver(path, body, deadline, prefer=", turn" if in_turn else "")
            doubt = not dry_run and (doubt or delivery.doubt)  # a dry run is never applied
            if delivery.reply is None:
                return _out_of_budget(key, delivery, doubt or delivery.doubt)
            outcome = answers.outcome(delivery.reply, key, Accepted)
            self._learn(outcome)
            if isinstance(outcome, Accepted):
                return outcome
            doubt = doubt and outcome.code not in SETTLING
            may = "resubmit" if is_guess else on_stale
            overtaken = _may_resend(outcome, may) or (
                is_set_right := await self._is_set_right(outcome, delivery.reply, deadline, again=is_set_right)
            )
            if not doubt and not overtaken:
                return outcome
            if outcome.code == Code.STALE_STATE:
                if head == GENESIS:
                    self._on_state.add(transition)
                head, is_guess = outcome.part_hash or outcome.state_hash, False
            body = body if doubt and not overtaken else b""
            # A refusal that names the new HEAD must be used at once: after a pause, it would be out of date again.
            if not await retry.pause(self._clock, 0.0 if overtaken else pauses.after(delivery.reply), deadline):
                return Unknown(key, str(outcome)) if doubt else outcome

    async def batch(self, drafts: Sequence[Draft]) -> list[Outcome]:
        """Propose many transitions under one signature, in order, as one log entry; one outcome each.

        A draft that follows another one of the same project is decided on the state that one produces (``@prev``). If a
        draft is refused, the later ones of its project are refused as well.

        Raises:
            Unavailable: as for ``propose``.
        """
        deadline = self._deadline()
        named = [self._keyed(draft) for draft in drafts]
        keys = [draft.idem_key or "" for draft in named]
        body = await self._signed_batch(named, deadline)
        doubt, is_set_right, pauses = False, False, Pauses(self._policy, 1, self._entropy)
        while True:
            delivery = await self._deliver("/transitions", body, deadline)
            doubt = doubt or delivery.doubt
            if delivery.reply is None:
                return [_out_of_budget(key, delivery, doubt) for key in keys]
            outcomes = answers.outcomes(delivery.reply, keys)
            for outcome in outcomes:
                self._learn(outcome)
            if outcomes and (
                is_set_right := await self._is_set_right(outcomes[0], delivery.reply, deadline, again=is_set_right)
            ):
                body = await self._signed_batch(named, deadline)
                continue
            if all(_settled(named, outcomes, doubt)):
                return outcomes
            doubt = doubt or any(isinstance(outcome, Unknown) for outcome in outcomes)
            if not await retry.pause(self._clock, pauses.after(delivery.reply), deadline):
                if not doubt:
                    return outcomes
                settled = _settled(named, outcomes, doubt)
                return [each if final else _unsettled(each) for each, final in zip(outcomes, settled, strict=True)]

    # --- messages -----------------------------------------------------------------------------------------------------

    async def message(self, message: Mapping[str, Any]) -> dict[str, Any]:
        """Send one message of a council (HMMM): a vote, a proposal, or one that changes nothing. Returns what the node
        did with it. Repeating a message is harmless, so this retries until a node gives a final answer.

        Raises:
            Unavailable: no node gave a final answer in time, or it was refused after an attempt that may have worked.
            Rejected: it was refused.
        """
        delivery = await self._deliver("/hmmm/messages", canonical.encode(message), self._deadline())
        if delivery.reply is None:
            raise answers.Unavailable(f"no answer to a message: {delivery.last}")
        try:
            return answers.read(delivery.reply, dict[str, Any])
        except answers.Rejected as refused:
            if delivery.doubt and refused.code not in SETTLING:
                raise answers.Unavailable(
                    f"an earlier attempt may have been accepted before this refusal: {refused}"
                ) from None
            raise

    # --- facts --------------------------------------------------------------------------------------------------------

    async def fact(
        self, kind: str, subject: str, body: Mapping[str, Any], *, valid_ms: int = 600_000
    ) -> FactAccepted | Refused | Unknown:
        """Report an observation made just now; it is valid for ``valid_ms`` milliseconds.

        Raises:
            Unavailable: as for ``propose``.
        """
        deadline, name, doubt, is_set_right = self._deadline(), f"{kind}/{subject}", False, False
        while True:
            fact = await self._signed_fact(kind, subject, body, valid_ms, deadline)
            delivery = await self._deliver("/admin/facts", fact, deadline)
            doubt = doubt or delivery.doubt
            if delivery.reply is None:
                return _out_of_budget(name, delivery, doubt)
            answer = answers.outcome(delivery.reply, name, FactAccepted)
            if isinstance(answer, FactAccepted):
                return answer
            if is_set_right := await self._is_set_right(answer, delivery.reply, deadline, again=is_set_right):
                continue
            if not doubt:
                return answer
            # If an earlier attempt was stored after all, its repeat is refused as not newer: report a new observation.
            if answer.code != Code.FACT_REFUSED or not delivery.doubt:
                return Unknown(name, str(answer))

    async def announce(
        self, name: str, *, capabilities: Sequence[str] = (), endpoint: str = "", valid_ms: int = 60_000
    ) -> None:
        """Report that this agent is present, for as long as this runs. Renews the signer's own ``agent`` fact after a
        third of its lifetime, so that one lost answer does no harm. The signer needs the role ``provider:agent``.

        Raises:
            Rejected: the signer may not report this fact.
        """
        body = {"name": name, "capabilities": list(capabilities), "endpoint": endpoint}
        while True:
            try:
                answer = await self.fact("agent", self.principal, body, valid_ms=valid_ms)
            except answers.Unavailable:
                answer = None
            if isinstance(answer, Refused) and not answer.retryable and answer.code != Code.FACT_REFUSED:
                raise answers.Rejected(answer.code, answer.reasons)
            await self._clock.sleep(valid_ms / 3_000)

    # --- orders to one node -------------------------------------------------------------------------------------------

    async def order(self, name: str, node: str, endpoint: str, *, to: str | None = None) -> dict[str, Any]:
        """Give one node an admin's order: ``transfer-leadership`` (to the member ``to``, or to the best one) or
        ``snapshot``.

        Sent once, to that node's own ``endpoint``: an order concerns a node and leaves nothing in the log.

        Raises:
            Unavailable: the node may or may not have received it; look at the cluster before you repeat it.
            Rejected: it was refused.
        """
        is_set_right = False
        while True:
            deadline, body = self._deadline(), await self.signed_order(name, node, to=to)
            try:
                reply = await self._once(f"/admin/{name}", body, deadline, endpoint=endpoint)
            except (NotSent, Lost) as error:
                raise answers.Unavailable(f"no answer to the order {name}: {error}") from None
            if retry.fate(reply) is Fate.IN_DOUBT:
                raise answers.Unavailable(f"the order {name} may have been received: {retry.says(reply)}")
            is_set_right = self._stamps.corrected(retry.problem(reply).get("code"), reply, again=is_set_right)
            if not is_set_right:
                return answers.read(reply, dict[str, Any])

    async def signed_order(self, name: str, node: str, *, to: str | None = None) -> bytes:
        """The body of an order, for a caller that reads the answer by itself.

        Raises:
            Unavailable: no node could be asked for the cluster id.
        """
        order = {"order": name, "node": node, "hlc": str(self._stamps.next()), "signer": self._signer().principal}
        if to is not None:
            order["to"] = to
        return canonical.encode(self._signer().sign_order(order, await self._cluster(self._deadline())))

    # --- reads --------------------------------------------------------------------------------------------------------

    async def state(
        self,
        project: str = DEFAULT_PROJECT,
        *,
        projection: Sequence[str] = (),
        consistency: str = "linearizable",
        min_index: int = 0,
    ) -> State | None:
        """A project's state, with all regions or those named; None if the project does not exist.

        Raises:
            Unavailable: no node answered in time.
            Rejected: the request was refused.
        """
        query = {"project": project, "consistency": consistency}
        if projection:
            query["projection"] = ",".join(projection)
        if min_index:
            query["min_index"] = str(min_index)
        return await self._state(query, self._deadline())

    async def windows(self, project: str = DEFAULT_PROJECT) -> Windows:
        """The time classes that are open in a project now, by the answering node's clock. The leader's clock decides.

        Raises:
            Unavailable: no node answered in time.
            Rejected: there is no such project.
        """
        return answers.read(await self._get(_with_query("/windows", {"project": project}), self._deadline()), Windows)

    async def ready(self, project: str = DEFAULT_PROJECT) -> State:
        """Wait until a new project has its license and takes steps. Returns its state.

        Raises:
            Rejected: there is no such project.
            Unavailable: it is not ready in time, or no node answered.
        """
        deadline = self._deadline()
        while True:
            state = await self._state({"project": project, "projection": "Lifecycle,Boot"}, deadline)
            if state is None:
                raise answers.Rejected(Code.UNKNOWN_PROJECT, (f"there is no project {project}",))
            if state.projection["Lifecycle"]["Phase"] != "BOOT":
                return state
            if not await retry.pause(self._clock, READY_SECONDS, deadline):
                phase = state.projection["Boot"]["Phase"]
                raise answers.Unavailable(
                    f"{project} is still in {phase}; GET /health of the leader says what it waits for"
                )

    async def health(self, endpoint: str | None = None) -> dict[str, Any]:
        """One node's report on itself and the cluster: the node at ``endpoint``, or the first that answers.

        Raises:
            Unavailable: no node answered in time.
        """
        return answers.read(await self._get("/health", self._deadline(), endpoint=endpoint), dict[str, Any])

    async def get(self, path: str, **query: str) -> Any:
        """The JSON of any other route that answers with JSON.

        Raises:
            Invalid: the path does not begin with a slash.
            Unavailable: no node answered in time.
            Rejected: the request was refused, or the address does not exist.
        """
        if not path.startswith("/"):
            raise Invalid(f"path {path!r}: expected one that begins with /, such as /health")
        return answers.read(await self._get(_with_query(path, query), self._deadline()), Any)

    async def recorded(self, idem_key: str, project: str = DEFAULT_PROJECT) -> Accepted | None:
        """What was applied under a key; None if nothing was applied yet. That may still change.

        In a project with a retention period, it is also None for a key that is older than the period.

        Raises:
            Unavailable, Rejected: as for ``get``.
        """
        reply = await self._get(answers.result_path(idem_key, project), self._deadline())
        return None if reply.status == 404 else answers.read(reply, Accepted)

    async def wal(
        self, project: str = DEFAULT_PROJECT, *, start: int = 1, skip_removed: bool = False
    ) -> AsyncIterator[dict[str, Any]]:
        """A project's WAL records in order, from sequence number ``start`` to the newest one.

        With ``skip_removed``, records that the cluster has removed are left out; ``seq`` then shows the gap.

        Raises:
            Rejected: with the code NOT_KEPT if the next record was removed. Otherwise as for ``get``.
            Unavailable: as for ``get``.
        """
        following: int | None = start
        while following is not None:
            query = {"project": project, "from": str(following), "limit": str(_WAL_PAGE)}
            reply = await self._get(_with_query("/wal", query), self._deadline())
            if skip_removed and reply.status == 410:  # not at once: nodes of earlier releases refuse the parameter
                reply = await self._get(_with_query("/wal", query | {"skip_removed": "true"}), self._deadline())
            page = answers.read(reply, answers.Records)
            for record in page.records:
                yield record
            following = page.next

    async def watch(self, project: str = DEFAULT_PROJECT, *, after: str = "") -> AsyncIterator[Event]:
        """Accepted transitions as they happen, for ever; ``after`` is the id of the last one seen.

        Use events as a hint to read the state, not as proof of it. ``watch`` reconnects to any node that answers, and
        resumes after the last event. It waits for a project that does not exist yet, and logs a warning. In place of
        records that were removed, it yields one event without a transition.

        Raises:
            Rejected: the request was refused.
        """
        pauses = Pauses(self._policy, len(self._endpoints), self._entropy)
        while True:
            reply: Reply | None = None
            headers = {"Accept": "text/event-stream"} | ({"Last-Event-ID": after} if after else {})
            url = self._endpoints[0] + _with_query("/watch", {"project": project})
            try:
                async for event in _events(self._transport.lines(url, headers=headers, idle=WATCH_IDLE_SECONDS)):
                    after = event.id or after
                    pauses = Pauses(self._policy, len(self._endpoints), self._entropy)
                    yield event
            except Declined as error:
                reply = error.reply
                if retry.fate(reply) is Fate.FINAL:
                    answers.read(reply, dict[str, Any])  # raises
                self._turn_away()
            except (NotSent, Lost):
                self._turn_away()
            await self._clock.sleep(pauses.after(reply))

    # --- one request --------------------------------------------------------------------------------------------------

    async def _get(self, path: str, deadline: float, *, endpoint: str | None = None) -> Reply:
        """Ask until a node answers or the deadline passes."""
        delivery = await self._deliver(path, None, deadline, endpoint=endpoint)
        if delivery.reply is None:
            reason, pause = f"no answer to {path}: {delivery.last}", retry.asked_for(delivery.heard)
            raise answers.Unavailable(reason, retry_after=pause)
        return delivery.reply

    async def _deliver(
        self, path: str, body: bytes | None, deadline: float, *, prefer: str = "", endpoint: str | None = None
    ) -> _Delivery:
        """Send one request until a node gives a final answer or the deadline passes. Without a body, it is a read."""
        pauses = Pauses(self._policy, 1 if endpoint else len(self._endpoints), self._entropy)
        heard, doubt = None, False
        while True:
            reply: Reply | None = None
            try:
                heard = reply = await self._once(path, body, deadline, prefer=prefer, endpoint=endpoint)
                fate, last = retry.fate(reply), retry.says(reply)
            except NotSent as error:
                fate, last = Fate.NOT_ADMITTED, str(error)
            except Lost as error:
                fate, last = Fate.IN_DOUBT, str(error)
            if reply is not None and fate is Fate.FINAL:
                return _Delivery(reply, doubt)
            doubt = doubt or fate is Fate.IN_DOUBT
            if endpoint is None:
                self._turn_away()
            if not await retry.pause(self._clock, pauses.after(reply), deadline):
                return _Delivery(None, doubt, last, heard)

    async def _once(
        self, path: str, body: bytes | None, deadline: float, *, prefer: str = "", endpoint: str | None = None
    ) -> Reply:
        seconds = min(self._policy.attempt, max(0.01, deadline - self._clock.monotonic()))
        headers = {"Accept": "application/json", "Prefer": retry.wait_of(seconds) + prefer}
        if body is not None:
            headers["Content-Type"] = "application/json"
        url, method = (endpoint or self._endpoints[0]).rstrip("/") + path, "GET" if body is None else "POST"
        return await self._transport.request(method, url, headers=headers, body=body, timeout=seconds)

    def _turn_away(self) -> None:
        """Ask another endpoint first from now on."""
        self._endpoints.append(self._endpoints.pop(0))

    def _deadline(self) -> float:
        return self._clock.monotonic() + self._policy.budget

    # --- what to sign -------------------------------------------------------------------------------------------------

    async def _signed(self, draft: Draft, head: str, deadline: float) -> bytes:
        cluster_id = await self._cluster(deadline)
        return canonical.encode(self._signer().sign_proposal(self._proposal(draft, head), cluster_id))

    async def _signed_batch(self, drafts: Sequence[Draft], deadline: float) -> bytes:
        heads = await self._heads(drafts, deadline)
        proposals = [self._proposal(draft, head) for draft, head in zip(drafts, heads, strict=True)]
        return canonical.encode(self._signer().sign_batch(proposals, await self._cluster(deadline)))

    async def _signed_fact(
        self, kind: str, subject: str, body: Mapping[str, Any], valid_ms: int, deadline: float
    ) -> bytes:
        cluster_id, now_ms = await self._cluster(deadline), self._stamps.now_ms()
        fact = {
            "kind": kind,
            "subject": subject,
            "observed_at": now_ms,
            "seq": next(self._sequence),
            "expires_at": now_ms + valid_ms,
            "provider": self._signer().principal,
        }
        with _checking():
            fact["body"] = _composed(dict(body))
            canonical.check(fact, "fact")
            return canonical.encode(self._signer().sign_fact(fact, cluster_id))

    def _proposal(self, draft: Draft, head: str) -> dict[str, Any]:
        with _checking():
            inputs = _composed(dict(draft.inputs or {}))
            canonical.check(inputs, "inputs")
            proposal = {
                "current_state_hash": head,
                "transition": draft.transition,
                "inputs": inputs,
                "inputs_hash": inputs_hash(inputs),
                "signer": self._signer().principal,
                "idem_key": draft.idem_key,
                "hlc": str(self._stamps.next()),
                "window_id": draft.window_id,
                "evidence": _composed(list(draft.evidence)),
                "project": draft.project,
            }
            canonical.check(proposal, "proposal")
        return proposal

    def _keyed(self, draft: Draft) -> Draft:
        """The draft with a key. An empty key must not become a new one: the caller's next attempt would apply again."""
        if draft.idem_key == "":
            raise Invalid("idem_key is empty: give 1 to 200 characters, or None for a new key")
        if draft.idem_key is not None:
            return draft
        return replace(draft, idem_key=self.new_key(draft.project, draft.transition, draft.window_id))

    def new_key(self, project: str, transition: str, window_id: str = "") -> str:
        """A new idempotency key, ``goal:window:class:uuid`` (Brief §5). ``propose`` makes one if it gets none."""
        window = window_id.replace(":", "-")[:32] or "-"
        return f"{project}:{window}:{transition}:{self._entropy.uuid()}"

    async def _heads(self, drafts: Sequence[Draft], deadline: float) -> list[str]:
        """The state each draft is decided on: the one it names, ``@prev`` after another of its project, else HEAD as
        read."""
        heads: list[str] = []
        for position, draft in enumerate(drafts):
            follows = any(earlier.project == draft.project for earlier in drafts[:position])
            heads.append(draft.decided_on or (PREVIOUS if follows else await self._head(draft.project, deadline)))
        return heads

    def _guess(self, project: str, transition: str) -> str:
        """What to name as the present state without asking for it. Many steps need none; the refusal of another one
        tells it."""
        return self._left[1] if transition in self._on_state and self._left[0] == project else GENESIS

    async def _head(self, project: str, deadline: float) -> str:
        state = await self._state({"project": project, "projection": "HLCLast"}, deadline)
        return GENESIS if state is None else state.state_hash

    async def _state(self, query: Mapping[str, str], deadline: float) -> State | None:
        reply = await self._get(_with_query("/state", query), deadline)
        if retry.problem(reply).get("code") == Code.UNKNOWN_PROJECT:
            return None
        state = answers.read(reply, State)
        self._stamps.hear(state.hlc_last)
        return state

    async def _read(self, kind: type[T], path: str, query: Mapping[str, str]) -> T:
        """The answer of a route that tells the project's ``hlc_last``, which later proposals then follow."""
        answer = answers.read(await self._get(_with_query(path, query), self._deadline()), kind)
        self._stamps.hear(answer.hlc_last)
        return answer

    async def _cluster(self, deadline: float) -> str:
        if self._cluster_id is None:
            self._cluster_id = answers.read(await self._get("/health", deadline), answers.Health).cluster_id
        return self._cluster_id

    async def _is_set_right(self, outcome: Outcome, reply: Reply, deadline: float, *, again: bool) -> bool:
        """Whether a refusal has shown that this client had the time or the cluster wrong, and it now has them right.
        ``again`` says that it had been set right for this call before."""
        if not isinstance(outcome, Refused):
            return False
        return self._stamps.corrected(outcome.code, reply, again=again) or await self._was_restored(outcome, deadline)

    async def _was_restored(self, refused: Refused, deadline: float) -> bool:
        """Whether a signature was refused because the nodes now serve another cluster, restored from the one this
        client knew. It then signs for the new one, unless the caller named the cluster."""
        if not self._follows or refused.code != Code.BAD_SIGNATURE:
            return False
        known, self._cluster_id = self._cluster_id, None
        try:
            return await self._cluster(deadline) != known
        except answers.Unavailable:
            return False

    def _signer(self) -> Key:
        if self._key is None:
            raise Invalid("this client was made without a key: it can read, but not propose")
        return self._key

    def _learn(self, outcome: Outcome) -> None:
        if isinstance(outcome, Accepted):
            self._stamps.hear(outcome.hlc)
            self._left = (outcome.project, outcome.state_post_hash)
        elif isinstance(outcome, Refused):
            self._stamps.hear(outcome.hlc_last)


def _may_resend(outcome: Refused, on_stale: OnStale) -> bool:
    """Whether the refusal was only about an old time stamp, or about an old HEAD and the caller accepts a new one."""
    if outcome.code == Code.STALE_STATE:
        return on_stale == "resubmit"
    return outcome.code in (Code.HLC_REGRESSION, Code.HLC_TIE)


def _settled(drafts: Sequence[Draft], outcomes: Sequence[Outcome], doubt: bool) -> list[bool]:
    """Which answers to a batch are final. A draft that follows another one of its project (``@prev``) is refused with
    it, so its refusal is final only if that one's is."""
    before: dict[str, bool] = {}
    settled = []
    for draft, outcome in zip(drafts, outcomes, strict=True):
        follows = draft.decided_on is None and not isinstance(outcome, Accepted)
        before[draft.project] = _is_final(outcome, doubt) and (not follows or before.get(draft.project, True))
        settled.append(before[draft.project])
    return settled


def _is_final(outcome: Outcome, doubt: bool) -> bool:
    """Whether an answer within a batch is final, if an earlier attempt may still be applied."""
    match outcome:
        case Accepted():
            return True
        case Refused(code=code):  # one about the condition of the cluster was not admitted, so a repeat may be
            return code not in CONDITIONS and (not doubt or code in SETTLING)
        case Unknown():
            return False


def _unsettled(outcome: Outcome) -> Outcome:
    return Unknown(outcome.idem_key, str(outcome)) if isinstance(outcome, Refused) else outcome


def _out_of_budget(key: str, delivery: _Delivery, doubt: bool) -> Refused | Unknown:
    if doubt:
        return Unknown(key, f"no answer within the time limit: {delivery.last}")
    code = retry.problem(delivery.heard).get("code") if delivery.heard is not None else None
    reason = f"not admitted by any node within the time limit: {delivery.last}"
    return Refused(str(code or Code.NO_LEADER), (reason,), retryable=True, idem_key=key)


def base_url(text: str) -> str:
    """An endpoint without the slash at its end.

    Raises:
        Invalid: not the address of a server.
    """
    try:
        parts = urlsplit(text.strip())
        is_plain = len(text.split()) == 1 and not (parts.query or parts.fragment)
        if parts.scheme in ("http", "https") and parts.hostname and parts.port != 0 and is_plain:
            return text.strip().rstrip("/")
    except ValueError:
        pass
    raise Invalid(f"endpoint {text[:200]!r}: expected http://HOST:PORT")


@contextmanager
def _checking() -> Iterator[None]:
    """Turns what is wrong with a caller's values into Invalid."""
    try:
        yield
    except Malformed as error:
        raise Invalid(error.reason, error.code) from None
    except (TypeError, ValueError) as error:
        raise Invalid(f"a value has the wrong type: {error}") from None


def _composed(value: Any) -> Any:
    """A value whose texts are in Unicode normal form C, which signed bodies need; macOS often writes another."""
    match value:
        case str():
            return normalize("NFC", value)
        case Mapping():
            return {name: _composed(each) for name, each in value.items()}
        case list() | tuple():
            return [_composed(each) for each in value]
        case _:
            return value


def _with_query(path: str, query: Mapping[str, str]) -> str:
    return f"{path}?{urlencode(query)}" if query else path


async def _events(lines: AsyncIterator[bytes]) -> AsyncIterator[Event]:
    """Parses lines into server-sent events (HTML Living Standard §9.2.6). Comments other than heartbeats are logged."""
    identity, data, gap = "", list[str](), False
    async for line in lines:
        name, _, value = line.decode("utf-8", "replace").partition(":")
        value = value.removeprefix(" ")
        if not line and data:
            record = json.loads("\n".join(data))
            yield Event("", {"transition_name": "", **record}) if gap else Event(identity, record)
            data, gap = [], False
        elif not name and value not in ("", HEARTBEAT):
            _log.warning("%s", value)
        elif name == "event":
            gap = value == "gap"
        elif name == "id":
            identity = value
        elif name == "data":
            data.append(value)
