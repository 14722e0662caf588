"""Defines the interface of providers.

A provider watches an outside system, or acts on it, while its node is the leader.

Guards read only committed facts (Brief §17). So every observation becomes a signed fact, and every consequence of an
outside system's answer becomes a signed proposal. Both go through the log as usual. A provider is started when its node
becomes the leader, and cancelled when the node stops leading. It receives a `LeaderTermContext`, which gives it the
committed state and lets it sign and submit in the current term.

A provider must never block the event loop, change the state machine directly, keep anything that the next leader would
miss, or contact outside systems other than through `cluster.network.outbound`. A provider that raises an exception is
started again after a pause, and never stops the node.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Protocol, Required, TypedDict, Unpack, runtime_checkable

from cluster.providers.time_observer import TimeObserver
from cluster.runtime.clock import Clock
from cluster.security.node_key import NodeKey
from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
from cluster.storage.project_loader import ProjectLoader
from swoosh import canonical, hlc, log_time, parts, signing
from swoosh.catalog import SharedRegistry
from swoosh.entry import FactItem, Item, Note, ProposalItem
from swoosh.facts import StoredFact
from swoosh.hashing import GENESIS_STATE_HASH
from swoosh.hlc import HLC, ZERO_HLC
from swoosh.machine import Applied, Machine
from swoosh.outcome import Answer, Code, Refused
from swoosh.proposal import encode_for_log, inputs_hash
from swoosh.quorum import SubmittedVote
from swoosh.regions.council import CouncilPoll
from swoosh.state import Project

SUBMIT_TIMEOUT_SECONDS = 5.0
CONFLICT_CODES = frozenset({Code.STALE_STATE, Code.HLC_REGRESSION, Code.HLC_TIE})
"""These refusal codes mean that another proposal was applied first, so that the refused proposal was signed for an
outdated state.
"""
_DEFAULT_SCANNER = Scanner(BUILT_IN)

NoteEnqueuer = Callable[[Note, Callable[[bool], None]], None]
"""Puts a note into this leader's queue. The second argument is called with whether the note was committed."""

QueueSubmitter = Callable[[Sequence[Item], float], Awaitable[list[Answer]]]
"""Puts items into this leader's queue. The second argument is the deadline in monotonic seconds."""


class Provider(Protocol):
    """Watches an outside system or acts on it, as a background task of the leader."""

    name: str
    problem: str | None
    """Says what is wrong with the outside system or the connection to it, as text for `/health`.

    It is None if nothing is wrong.
    """

    async def run(self, leadership: LeaderTermContext) -> None:
        """Do the provider's work until cancelled."""
        ...


@runtime_checkable
class CountingProvider(Protocol):
    """Describes a provider that counts events for the metrics, under a fixed set of names."""

    counts: Counter[str]


class SigningOptions(TypedDict, total=False):
    """Lists the keyword arguments of `NodeSigner.sign_proposal_document`."""

    key: Required[str]
    window_id: str
    after: HLC
    behalf: str | None
    in_log_time: bool
    evidence: Sequence[str]


class NodeSigner:
    """Signs proposals, votes and facts with the node's key, whether or not the node is the leader."""

    extra_fact_fields: Mapping[str, Any] = MappingProxyType({})
    """These fields, such as the leader's term, are added to every fact and signed with it."""

    def __init__(
        self,
        machine: Machine,
        clock: Clock,
        key: NodeKey,
        *,
        scanner: Scanner = _DEFAULT_SCANNER,
        projects: ProjectLoader | None = None,
    ) -> None:
        self.machine = machine
        self.clock = clock
        self._key = key
        self._scanner = scanner
        self.projects = projects or ProjectLoader(machine, clock)
        """Loads a project to sign a step on. To only look at one, use ``machine.read_outline``."""

    @property
    def principal(self) -> str:
        """Return the principal under which the node signs."""
        return self._key.principal

    @property
    def registry(self) -> SharedRegistry:
        """Return the registry of identities, settings and facts, as this node has applied it."""
        return self.machine.registry

    @property
    def now_ms(self) -> int:
        """Return the timestamp that a log entry would get now, in milliseconds."""
        return log_time.compute_entry_time_us(self.machine, self.clock.wall_us()) // 1000

    def set_key(self, key: NodeKey) -> None:
        """Sign with ``key`` from now on."""
        self._key = key

    def sign_json_message(self, data: bytes) -> str:
        """Sign a message for another system with the node's key, and return the signature in base64url.

        ``data`` must be a JSON object, so that it can never be mistaken for one of SWOOSH's own signed texts, which
        begin with ``swoosh/``.
        """
        return signing.sign_to_base64url(self._key.private, data)

    def sign_proposal(
        self, project: Project, transition: str, inputs: dict[str, Any], **options: Unpack[SigningOptions]
    ) -> ProposalItem:
        """Sign a proposal on the project's current state, as an item for the log.

        The options are those of `sign_proposal_document`.
        """
        return ProposalItem(encode_for_log(self.sign_proposal_document(project, transition, inputs, **options)))

    def sign_proposal_document(
        self,
        project: Project,
        transition: str,
        inputs: dict[str, Any],
        *,
        key: str,
        window_id: str = "",
        after: HLC = ZERO_HLC,
        behalf: str | None = None,
        in_log_time: bool = False,
        evidence: Sequence[str] = (),
    ) -> dict[str, Any]:
        """Sign a proposal on the project's current state, and return it as the JSON object that `POST /transition`
        takes.

        ``key`` is the idempotency key. The proposal's clock value is later than ``after``, the project's clock value
        and this node's clock. ``behalf`` names the principal for whom the proposal is made, if that is not the node.
        ``in_log_time`` uses the time of the newest log entry instead of this node's clock, which helps if that clock is
        ahead of the cluster's.
        """
        now_us = self.machine.position.stamp_us if in_log_time else self.clock.wall_us()
        now = hlc.compute_next_hlc(now_us // 1000, HLC.parse(project.regions.hlc_last.hlc), after)
        document = {
            "current_state_hash": self._choose_state_hash(project, transition, inputs),
            "transition": transition,
            "inputs": inputs,
            "inputs_hash": inputs_hash(inputs),
            "signer": self._key.principal,
            "idem_key": key,
            "hlc": str(now),
            "window_id": window_id,
            "evidence": list(evidence),
            "project": project.id,
            **({} if behalf is None else {"on_behalf_of": behalf}),
        }
        preimage = signing.proposal_preimage(document, self.machine.cluster_id)
        return {**document, "signature": signing.sign_to_base64url(self._key.private, preimage)}

    def _choose_state_hash(self, project: Project, transition: str, inputs: dict[str, Any]) -> str:
        """Return the value for a proposal's `current_state_hash`.

        The value is the hash of the part of the state that the transition concerns. If the active statechart has no
        parts, it is the hash of the whole project.

        Some transitions have guards that check everything that they depend on. These use `GENESIS_STATE_HASH` instead
        of the hash of a whole region, because any other step in that region would make the proposal stale.
        """
        shape = self.machine.chart.get_statechart(project.id).find_transition(transition)
        if shape is not None and shape.unseen and shape.entry is None:
            return GENESIS_STATE_HASH
        part = None if shape is None else parts.find_affected_part(self.machine.chart, shape, project, inputs)
        return project.state_hash if part is None else part.hash

    def sign_vote(self, poll: CouncilPoll) -> SubmittedVote:
        """Sign the node's vote for the poll's motion, election and member set."""
        ballot = (self.machine.cluster_id, poll.project, poll.election, poll.member_set_hash, poll.motion)
        signature = signing.sign_to_base64url(self._key.private, signing.build_vote_bytes_to_sign(*ballot))
        return SubmittedVote(*ballot, self.principal, signature)

    def sign_fact(
        self, kind: str, subject: str, body: dict[str, Any], *, lives_ms: int, clock_error_ms: int = 0
    ) -> FactItem:
        """Sign a fact that expires in ``lives_ms`` milliseconds. ``clock_error_ms`` is added to this node's time.

        Secrets in ``body`` are redacted first, as far as the policy recognises them.

        The new fact is always later than the recorded fact, even if an earlier leader's clock was fast. Raise
        ``Malformed`` if the body is not in canonical form, which can happen with data from outside systems.
        """
        canonical.check(body, f"{kind} fact")
        recorded = self.machine.registry.facts.get(kind, subject)
        now_ms = self.now_ms + clock_error_ms
        document = {
            "kind": kind,
            "subject": subject,
            "observed_at": now_ms if recorded is None else max(now_ms, recorded.observed_at),
            "seq": 0 if recorded is None else recorded.seq + 1,
            "expires_at": now_ms + lives_ms,
            "body": self._scanner.redact(body)[0],
            "provider": self._key.principal,
            **self.extra_fact_fields,
        }
        preimage = signing.build_fact_bytes_to_sign(document, self.machine.cluster_id)
        return FactItem(
            encode_for_log({**document, "signature": signing.sign_to_base64url(self._key.private, preimage)})
        )


class ProposalRetryPolicy:
    """Decides whether a refused proposal of this node should be signed and sent again.

    A retry helps if the project has changed meanwhile, or if the node's clock is ahead of the cluster's.
    """

    in_log_time = False
    """Says whether the next attempt must be signed with the time of the newest log entry instead of this node's
    clock.
    """

    def should_retry(self, answer: Answer) -> bool:
        """Return whether a proposal that got ``answer`` may be accepted if it is signed and sent again."""
        if not isinstance(answer, Refused):
            return False
        if answer.code is Code.HLC_SKEW and not self.in_log_time:
            self.in_log_time = True
            return True
        return answer.code in CONFLICT_CODES


class LeaderTermContext(NodeSigner):
    """Lets a provider read the state, sign, and submit to the log, during one term in which its node is the leader."""

    def __init__(
        self,
        term: int,
        machine: Machine,
        clock: Clock,
        key: NodeKey,
        submit: QueueSubmitter,
        *,
        enqueue_note: NoteEnqueuer = lambda note, done: done(False),
        scanner: Scanner = _DEFAULT_SCANNER,
        time_observer: TimeObserver | None = None,
        projects: ProjectLoader | None = None,
    ) -> None:
        super().__init__(machine, clock, key, scanner=scanner, projects=projects)
        self.time_observer = time_observer
        """The node's observer, which also knows the time before this term. None if there is no node, as in tests."""
        self.term = term
        self._submit = submit
        self._enqueue_note = enqueue_note
        self.extra_fact_fields = {"gathered_term": term}
        self.on_applied: list[Callable[[Applied], None]] = []
        """Called with each entry that is applied in this term."""

    @property
    def has_caught_up(self) -> bool:
        """Return whether this node has applied everything that earlier leaders committed.

        The node has done so once it has applied an entry of its own term.
        """
        return self.machine.position.term == self.term

    async def record_fact_if_changed_or_due(
        self, kind: str, subject: str, body: dict[str, Any], *, lives_ms: int
    ) -> Answer | None:
        """Record an observation as a fact, and return the cluster's answer.

        Return None without recording anything if the recorded fact has the same ``body`` and is not due for renewal.

        The fact expires in ``lives_ms`` milliseconds, and is due for renewal after two thirds of that time. Secrets
        that the policy recognises are redacted from ``body``, because data from outside systems may contain anything.
        """
        body, _ = self._scanner.redact(body)
        recorded = self.registry.get_newest_fact(kind, subject)
        if recorded is not None and recorded.body == body and not is_due_for_renewal(recorded, self.now_ms):
            return None
        return (await self.submit([self.sign_fact(kind, subject, body, lives_ms=lives_ms)]))[0]

    async def submit(self, items: Sequence[Item]) -> list[Answer]:
        """Submit items to the log, and return one answer for each proposal or fact, in order."""
        return await self._submit(items, self.clock.monotonic() + SUBMIT_TIMEOUT_SECONDS)

    async def commit_note(self, note: Note) -> bool:
        """Add ``note`` to the log, and return whether it was committed. If it was, this node has also applied it."""
        result: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._enqueue_note(note, lambda committed: None if result.done() else result.set_result(committed))
        return await result


def describe_fact_refusal(kind: str, answer: Answer | None) -> str | None:
    """Return a message for `/health` if the cluster refused a fact, and otherwise None."""
    return f"the cluster refuses the {kind} fact: {'; '.join(answer.reasons)}" if isinstance(answer, Refused) else None


def is_due_for_renewal(fact: StoredFact, now_ms: int) -> bool:
    """Return whether two thirds of a fact's lifetime are over, so that it should be renewed."""
    return now_ms >= compute_renewal_time_ms(fact)


def compute_renewal_time_ms(fact: StoredFact) -> int:
    """Return the time from which a fact is due for renewal."""
    return fact.observed_at + (fact.expires_at - fact.observed_at) * 2 // 3
