"""The interface of providers. A provider watches an outside system, or acts on it, while its node leads.

Guards read only committed facts (Brief §17). So every observation becomes a signed fact, and every consequence of an
answer becomes a signed proposal; both go through the log as usual. A provider is started when its node becomes the
leader, and cancelled when the node stops leading. It receives a `Leadership`, which gives it the committed state and
lets it sign and submit in this term.

A provider must never block the loop, change the machine's state, keep anything that the next leader would miss, or
contact outside systems other than through `cluster.network.outbound`. If it raises, it is started again after a pause;
it never stops the node.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Protocol, runtime_checkable

from cluster.runtime.clock import Clock
from cluster.security.node_key import NodeKey
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
from swoosh import canonical, hlc, log_time, parts, signing
from swoosh.catalog import Registry
from swoosh.entry import FactItem, Item, Note, ProposalItem
from swoosh.facts import Known
from swoosh.hashing import GENESIS
from swoosh.hlc import HLC, ZERO
from swoosh.machine import Applied, Machine
from swoosh.outcome import Answer, Code, Refused
from swoosh.proposal import inputs_hash, to_sent
from swoosh.quorum import Vote
from swoosh.regions.council import Poll
from swoosh.state import Project

SUBMIT_SECONDS = 5.0
OVERTAKEN = frozenset({Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE})
"""Refusals which mean that another entry came first."""
_SCANNER = Scanner(BUILT_IN)

TakeNote = Callable[[Note, Callable[[bool], None]], None]
"""Puts a note into this leader's queue. The second argument is called with whether the note was committed."""

Submit = Callable[[Sequence[Item], float], Awaitable[list[Answer]]]
"""Puts items into this leader's queue. The second argument is the deadline in monotonic seconds."""


class Provider(Protocol):
    """Works with one outside system."""

    name: str
    trouble: str | None
    """What is wrong with the system or the connection to it, as text for `/health`; None while all is well."""

    async def run(self, leadership: Leadership) -> None:
        """Do the provider's work until cancelled."""
        ...


@runtime_checkable
class Counting(Protocol):
    """A provider that counts what it sees, under a fixed set of names."""

    counts: Counter[str]


class NodeSigner:
    """Signs proposals, votes and facts with the node's key, whether it leads or not."""

    bound: Mapping[str, Any] = MappingProxyType({})
    """Values that the node's facts are bound to, besides their time."""

    def __init__(self, machine: Machine, clock: Clock, key: NodeKey, *, scanner: Scanner = _SCANNER) -> None:
        self.machine, self.clock, self._key, self._scanner = machine, clock, key, scanner

    @property
    def principal(self) -> str:
        """The principal under which the node signs."""
        return self._key.principal

    @property
    def registry(self) -> Registry:
        """The identities, settings and facts that are applied on this node."""
        return self.machine.registry

    @property
    def now_ms(self) -> int:
        """The stamp that an entry made now would get, in milliseconds."""
        return log_time.now_us(self.machine, self.clock.wall_us()) // 1000

    def sign_with(self, key: NodeKey) -> None:
        """Sign with another key from now on."""
        self._key = key

    def sign(self, data: bytes) -> str:
        """The node's signature over a message for another system, base64url.

        ``data`` can never be mistaken for one of our own signed texts: those begin with ``swoosh/``, and a JSON object
        does not.
        """
        return signing.sign(self._key.private, data)

    def proposal(self, project: Project, transition: str, inputs: dict[str, Any], **how: Any) -> ProposalItem:
        """A signed proposal on the project's current state. For ``how`` see ``document``."""
        return ProposalItem(to_sent(self.document(project, transition, inputs, **how)))

    def document(
        self,
        project: Project,
        transition: str,
        inputs: dict[str, Any],
        *,
        key: str,
        window_id: str = "",
        after: HLC = ZERO,
        behalf: str | None = None,
        in_log_time: bool = False,
    ) -> dict[str, Any]:
        """The same proposal as the JSON object that `POST /transition` takes.

        Args:
            key: its idempotency key.
            after: a clock value that it must follow, besides the project's and this node's.
            behalf: the principal it is made for, if that is not the node.
            in_log_time: take the time of the newest entry, because this node's clock is ahead of the cluster's.
        """
        now_us = self.machine.position.stamp_us if in_log_time else self.clock.wall_us()
        now = hlc.merge(now_us // 1000, HLC.parse(project.regions.hlc_last.hlc), after)
        document = {
            "current_state_hash": self._seen(project, transition, inputs),
            "transition": transition,
            "inputs": inputs,
            "inputs_hash": inputs_hash(inputs),
            "signer": self._key.principal,
            "idem_key": key,
            "hlc": str(now),
            "window_id": window_id,
            "evidence": [],
            "project": project.id,
            **({} if behalf is None else {"on_behalf_of": behalf}),
        }
        preimage = signing.proposal_preimage(document, self.machine.cluster_id)
        return {**document, "signature": signing.sign(self._key.private, preimage)}

    def _seen(self, project: Project, transition: str, inputs: dict[str, Any]) -> str:
        """What a decision on this state rests on: the part that the transition concerns, or HEAD if the chart in force
        knows no parts. A step whose guards check everything never rests on a whole region, where any other step would
        make it stale."""
        shape = self.machine.chart.of(project.id).resolve(transition)
        if shape is not None and shape.unseen and shape.entry is None:
            return GENESIS
        part = None if shape is None else parts.concerned(self.machine.chart, shape, project, inputs)
        return project.state_hash if part is None else part.hash

    def vote(self, asked: Poll) -> Vote:
        """The node's vote for exactly this motion."""
        ballot = (self.machine.cluster_id, asked.project, asked.election, asked.member_set_hash, asked.motion)
        signature = signing.sign(self._key.private, signing.vote_preimage(*ballot))
        return Vote(*ballot, self.principal, signature)

    def fact(self, kind: str, subject: str, body: dict[str, Any], *, lives_ms: int) -> FactItem:
        """A signed fact without secrets, as far as policy recognises them. It is always later than the recorded one,
        even if an earlier leader's clock was fast.

        Raises:
            Malformed: the body is not in canonical form. This can happen with data from outside systems.
        """
        canonical.check(body, f"{kind} fact")
        held = self.machine.registry.facts.get(kind, subject)
        now_ms = self.now_ms
        document = {
            "kind": kind,
            "subject": subject,
            "observed_at": now_ms if held is None else max(now_ms, held.observed_at),
            "seq": 0 if held is None else held.seq + 1,
            "expires_at": now_ms + lives_ms,
            "body": self._scanner.redact(body)[0],
            "provider": self._key.principal,
            **self.bound,
        }
        preimage = signing.fact_preimage(document, self.machine.cluster_id)
        return FactItem(to_sent({**document, "signature": signing.sign(self._key.private, preimage)}))


class Attempts:
    """Says when to sign one proposal of this node again: the project has changed meanwhile, or the node's clock is
    ahead of the cluster's."""

    in_log_time = False
    """What to pass to `NodeSigner.document` next."""

    def need_another(self, answer: Answer) -> bool:
        """Whether the proposal, signed again, may be accepted after this answer."""
        if not isinstance(answer, Refused):
            return False
        if answer.code is Code.HLC_SKEW and not self.in_log_time:
            self.in_log_time = True
            return True
        return answer.code in OVERTAKEN


class Leadership(NodeSigner):
    """What a provider can do while its node leads, in one term: read the state, sign, and submit to the log."""

    def __init__(
        self,
        term: int,
        machine: Machine,
        clock: Clock,
        key: NodeKey,
        submit: Submit,
        *,
        take_note: TakeNote = lambda note, done: done(False),
        scanner: Scanner = _SCANNER,
    ) -> None:
        super().__init__(machine, clock, key, scanner=scanner)
        self.term, self._submit, self._take_note = term, submit, take_note
        self.bound = {"gathered_term": term}
        self.on_applied: list[Callable[[Applied], None]] = []
        """Called with each entry that is applied in this term."""

    @property
    def caught_up(self) -> bool:
        """Whether everything that earlier leaders committed is applied here. That is so once an entry of this term
        is applied."""
        return self.machine.position.term == self.term

    async def observe(self, kind: str, subject: str, body: dict[str, Any], *, lives_ms: int) -> Answer | None:
        """Record an observation made now. Returns None if the recorded fact says the same and is fresh enough.

        The fact expires ``lives_ms`` from now and is renewed at two thirds of that. ``body`` is recorded whole, but
        without secrets, as far as policy recognises them: data from outside systems may contain anything.
        """
        body, _ = self._scanner.redact(body)
        held = self.registry.fact(kind, subject)
        if held is not None and held.body == body and not is_aging(held, self.now_ms):
            return None
        return (await self.submit([self.fact(kind, subject, body, lives_ms=lives_ms)]))[0]

    async def submit(self, items: Sequence[Item]) -> list[Answer]:
        """Submit items. Returns one answer per proposal or fact, in order."""
        return await self._submit(items, self.clock.monotonic() + SUBMIT_SECONDS)

    async def note(self, note: Note) -> bool:
        """Add a note to the log. Returns whether it was committed; if so, it is also applied here."""
        told: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._take_note(note, lambda committed: None if told.done() else told.set_result(committed))
        return await told


def fact_refused(kind: str, answer: Answer | None) -> str | None:
    """A message for `/health` if the cluster refused a fact; None if it did not."""
    return f"the cluster refuses the {kind} fact: {'; '.join(answer.reasons)}" if isinstance(answer, Refused) else None


def is_aging(fact: Known, now_ms: int) -> bool:
    """Whether two thirds of a fact's life are over, so that it should be renewed."""
    return now_ms >= fact.observed_at + (fact.expires_at - fact.observed_at) * 2 // 3
