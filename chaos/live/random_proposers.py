"""Runs many callers at once: some propose correctly, some too early or on old states, and some without permission.

Each caller uses a random node and a random project. It has its own random numbers, so a seed repeats the choices of a
run, but not its timing. The callers share their last view of each project, and therefore often decide on a state that
is no longer HEAD. Every attempt is written to the history; nothing is checked here.

A missing response means "unknown": the caller retries with the same idempotency key, or leaves the outcome open.
"""

import asyncio
import random
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from chaos.live.moves import ROLES, SIGNERS, TOOL, TOOL_VERSION, Move, PreparationMoves
from cluster.chaos.checker.history import Attempt, ProposalResponseKind, Read
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.live_cluster import LiveCluster
from swoosh import canonical, hlc
from swoosh.client import Key, retry
from swoosh.client.transport import HttpReply, HttpTransport, RequestNotSent, ResponseLost
from swoosh.hashing import GENESIS_STATE_HASH
from swoosh.hlc import HLC
from swoosh.proposal import PREVIOUS_STATE_REF, inputs_hash
from swoosh.state import EMPTY_PROJECT_STATE_HASH

ATTEMPT_SECONDS = 5.0
READ_SHARE = 0.05
FACT_SHARE = 0.02
SHARED_PROJECT_SHARE = 0.15
LEFT_UNKNOWN_SHARE = 0.3
BATCH_MAX = 6
HELD_MAX = 64
PROJECTS = 20

_JSON = {"Content-Type": "application/json"}


class SignedRequest(NamedTuple):
    """Holds a complete request. Each attempt sends the same bytes."""

    path: str
    body: bytes
    proposals: tuple[dict[str, Any], ...]
    """Lists the signed proposals in the request."""


@dataclass(slots=True)
class ProjectView:
    """Holds the callers' view of one project. If ``regions`` is None, the next caller must read the state again."""

    head: str = GENESIS_STATE_HASH
    hlc: HLC = hlc.ZERO_HLC
    regions: dict[str, Any] | None = None
    known_heads: list[str] = field(default_factory=list)
    callers: int = 0
    """Counts the callers that work on the project now."""

    @property
    def exists(self) -> bool:
        return self.head != GENESIS_STATE_HASH


class RandomProposers:
    """Runs ``callers`` concurrent callers on a few ``projects``. Together they send at least ``proposals``.

    A ``lost_share`` of the attempts is dropped: half of them before the node, and half on the way back.
    """

    def __init__(
        self,
        cluster: LiveCluster,
        journal: HistoryJournal,
        callers: int,
        seed: int = 0,
        proposals: int = 0,
        *,
        moves: PreparationMoves | None = None,
        lost_share: float = 0.0,
        projects: int = PROJECTS,
        pause_seconds: float = 0.0,
    ) -> None:
        self.cluster_id = cluster.cluster_id
        self.nodes = cluster.nodes
        self._journal = journal
        self._keys = {name: cluster.load_key(name) for name in SIGNERS}
        self.proposals = proposals
        self.seed = seed
        self.sent = self.duplicated = self.reordered = self.dropped = 0
        self._moves = moves or PreparationMoves(cluster)
        self._lost_share = lost_share
        self._pause_seconds = pause_seconds
        self._callers = [random.Random(f"{seed}/{number}") for number in range(callers)]
        self._views = {f"p-{number:02}": ProjectView() for number in range(projects)}
        self._names = {key.principal: name for name, key in self._keys.items()}
        self._transport = HttpTransport()
        self._serial = 0
        self._past: list[SignedRequest] = []
        self._held: list[SignedRequest] = []

    async def run(self, until: asyncio.Event) -> None:
        """Send until the event is set.

        At the end, every proposal has a response, or was left with an unknown outcome.
        """
        try:
            async with asyncio.TaskGroup() as callers:
                for number, rng in enumerate(self._callers):
                    callers.create_task(self._run_caller(f"c{number}", rng, until))
        finally:
            await self._transport.close()

    async def _run_caller(self, name: str, rng: random.Random, until: asyncio.Event) -> None:
        while not until.is_set() or self.sent < self.proposals:
            project = self._pick_project(rng)
            view = self._views[project]
            view.callers += 1
            try:
                await self._make_one_call(project, name, rng)
            finally:
                view.callers -= 1
            await asyncio.sleep(self._pause_seconds)

    def _pick_project(self, rng: random.Random) -> str:
        """Choose a project, mostly one without another caller: on shared projects, most proposals would be refused."""
        quiet = [project for project, view in self._views.items() if not view.callers]
        return rng.choice(quiet if quiet and rng.random() > SHARED_PROJECT_SHARE else list(self._views))

    async def _make_one_call(self, project: str, name: str, rng: random.Random) -> None:
        if self._views[project].regions is None or rng.random() < READ_SHARE:
            await self._read_project(project, rng)
        if rng.random() < FACT_SHARE:
            await self._report_fact(project, rng)
        kind = rng.choices(_KINDS, _WEIGHTS)[0]
        request = kind(self, project, name, rng)
        self.sent += len(request.proposals)
        self._past.append(request)
        await self._send_until_decided(request, rng)

    # --- kinds of requests --------------------------------------------------------------------------------------------

    def _build_valid(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Propose the transition that the project seems to need next, on its HEAD."""
        return self._sign_proposal(project, name, rng.choice(self._list_likely_moves(project, rng)))

    def _build_in_wrong_phase(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Propose any transition. Most are refused because of the phase, a gate or a guard."""
        moves = self._moves.list_misplaced(project, self._views[project].regions or {}, rng)
        return self._sign_proposal(project, name, rng.choice(moves))

    def _build_on_stale_head(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Propose on a state that is no longer HEAD."""
        heads = self._views[project].known_heads or [GENESIS_STATE_HASH]
        return self._sign_proposal(
            project, name, rng.choice(self._list_likely_moves(project, rng)), head=rng.choice(heads)
        )

    def _build_with_old_timestamp(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Propose with a clock value from the past."""
        past = str(HLC(self._views[project].hlc.ms // 2, 0))
        return self._sign_proposal(project, name, rng.choice(self._list_likely_moves(project, rng)), stamp=past)

    def _pick_exact_repeat(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Send the same bytes as an earlier request."""
        self.duplicated += bool(self._past)
        return rng.choice(self._past) if self._past else self._build_valid(project, name, rng)

    def _build_resigned_retry(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Repeat an earlier operation with a new time stamp and signature."""
        earlier = [each for each in self._past[-200:] if each.path == "/transition"]
        if not earlier:
            return self._build_valid(project, name, rng)
        [sent] = rng.choice(earlier).proposals
        move = Move(sent["transition"], sent["inputs"], self._names[sent["signer"]])
        return self._sign_proposal(sent["project"], name, move, key=sent["idem_key"])

    def _build_with_reused_key(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Use a key that most likely belongs to another operation."""
        if not self._past:
            return self._build_valid(project, name, rng)
        earlier = rng.choice(self._past[-200:]).proposals[0]
        other = Move("CONTROL_PAUSED", {"reason": f"reused by {name}"}, "operator")
        return self._sign_proposal(earlier["project"], name, other, key=earlier["idem_key"])

    def _pick_reordered(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Send a proposal that was signed earlier, and keep a new one for later."""
        self._held.append(self._build_valid(project, name, rng))
        if len(self._held) > HELD_MAX:
            self.reordered += 1
            return self._held.pop(rng.randrange(len(self._held)))
        return self._build_valid(project, name, rng)

    def _build_unauthorized(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Propose without permission, with a forged signature, or with an unknown signer."""
        move = rng.choice(self._list_likely_moves(project, rng))
        match rng.randrange(4):
            case 0:
                return self._sign_proposal(project, name, move._replace(signer="elector-1"))
            case 1:
                return self._sign_proposal(project, name, move, signature_of="policy")
            case 2:
                return self._sign_proposal(project, name, Move("EVERYTHING_DONE", {}))
            case _:
                return self._sign_proposal(project, name, move._replace(inputs={**move.inputs, "surprise": 1}))

    def _build_batch(self, project: str, name: str, rng: random.Random) -> SignedRequest:
        """Propose several transitions under one signature, each on the state that the previous one produces."""
        turn = [Move("CONTROL_PAUSED", {"reason": "batch"}), Move("CONTROL_RESUMED", {"reason": "batch"})]
        view = self._views[project]
        moves = (turn * BATCH_MAX)[: rng.randint(2, BATCH_MAX)]
        heads = [view.head, *[PREVIOUS_STATE_REF] * (len(moves) - 1)]
        documents = []
        last = view.hlc
        for move, head in zip(moves, heads, strict=True):
            last = hlc.compute_next_hlc(_now_ms(), last)
            key = self._create_idempotency_key(project, name)
            documents.append(self._build_document(project, move, head, str(last), key, self._keys["operator"]))
        body = canonical.encode(self._keys["operator"].sign_batch(documents, self.cluster_id))
        return SignedRequest("/transitions", body, tuple(documents))

    def _sign_proposal(
        self,
        project: str,
        name: str,
        move: Move,
        *,
        head: str | None = None,
        stamp: str | None = None,
        key: str | None = None,
        signature_of: str | None = None,
    ) -> SignedRequest:
        """Return a request with one signed proposal. Its default HEAD is the last one that the callers know."""
        view = self._views[project]
        stamp = stamp or str(hlc.compute_next_hlc(_now_ms(), view.hlc))
        signer = self._keys[move.signer]
        document = self._build_document(
            project, move, head or view.head, stamp, key or self._create_idempotency_key(project, name), signer
        )
        signed = self._keys[signature_of or move.signer].sign_proposal(document, self.cluster_id)
        return SignedRequest("/transition", canonical.encode(signed), (document,))

    def _build_document(self, project: str, move: Move, head: str, stamp: str, key: str, signer: Key) -> dict[str, Any]:
        return {
            "current_state_hash": head,
            "transition": move.transition,
            "inputs": dict(move.inputs),
            "inputs_hash": inputs_hash(dict(move.inputs)),
            "signer": signer.principal,
            "idem_key": key,
            "hlc": stamp,
            "project": project,
            "window_id": move.window_id,
        }

    def _create_idempotency_key(self, project: str, name: str) -> str:
        self._serial += 1
        return f"{project}:{name}:{self._serial}"

    # --- what a project may need --------------------------------------------------------------------------------------

    def _list_likely_moves(self, project: str, rng: random.Random) -> Sequence[Move]:
        view = self._views[project]
        if not view.exists:
            return [Move("PROJECT_CREATED", {"brief": f"made in run {self.seed}", "planned_roles": list(ROLES)})]
        return self._moves.list_likely(project, view.regions or {}, rng)

    # --- sending ------------------------------------------------------------------------------------------------------

    async def _send_until_decided(self, request: SignedRequest, rng: random.Random) -> None:
        """Send the request through random nodes until every outcome is known. Sometimes leave an unknown one open."""
        pause = 0.02
        while True:
            node = rng.choice(list(self.nodes))
            start = time.monotonic()
            try:
                self._drop_sometimes(rng)
                reply = await self._send_request("POST", node, request.path, request.body)
                self._drop_sometimes(rng)
                verdicts = self._handle_response(request, node, start, reply)
            except RequestNotSent:
                verdicts = [ProposalResponseKind.NOT_ADMITTED]
            except ResponseLost:
                verdicts = [ProposalResponseKind.UNKNOWN] * len(request.proposals)
                self._record_attempts(request, node, start, verdicts, [{}] * len(verdicts))
            if not {ProposalResponseKind.NOT_ADMITTED, ProposalResponseKind.UNKNOWN} & set(verdicts):
                return
            if ProposalResponseKind.UNKNOWN in verdicts and rng.random() < LEFT_UNKNOWN_SHARE:
                return
            await asyncio.sleep(pause * (0.5 + rng.random()))
            pause = min(2 * pause, 0.5)

    def _drop_sometimes(self, rng: random.Random) -> None:
        if self._lost_share and rng.random() < self._lost_share / 2:
            self.dropped += 1
            raise ResponseLost("dropped on purpose")

    def _handle_response(
        self, request: SignedRequest, node: str, start: float, reply: HttpReply
    ) -> list[ProposalResponseKind]:
        document = retry.parse_error_body(reply)
        answers = document.get("outcomes") if request.path == "/transitions" else [document | {"status": reply.status}]
        if answers is None:
            answers = [document | {"status": reply.status}] * len(request.proposals)
        verdicts = [_classify_response(answer) for answer in answers]
        self._record_attempts(request, node, start, verdicts, answers)
        for answer, verdict, proposal in zip(answers, verdicts, request.proposals, strict=True):
            self._update_view(self._views[proposal["project"]], verdict, answer)
        return verdicts

    def _record_attempts(
        self,
        request: SignedRequest,
        node: str,
        start: float,
        verdicts: list[ProposalResponseKind],
        answers: list[dict[str, Any]],
    ) -> None:
        end = time.monotonic()
        for proposal, verdict, answer in zip(request.proposals, verdicts, answers, strict=True):
            attempt = Attempt(
                project=proposal["project"],
                key=proposal["idem_key"],
                transition=proposal["transition"],
                inputs_hash=proposal["inputs_hash"],
                node=node,
                start=start,
                end=end,
                verdict=verdict,
                code=answer.get("code", ""),
                state_pre_hash=answer.get("state_pre_hash", ""),
                state_post_hash=answer.get("state_post_hash", ""),
                seq=answer.get("seq", 0),
                head="" if verdict is ProposalResponseKind.ACCEPTED else answer.get("state_hash", ""),
            )
            self._journal.record_event(attempt)

    def _update_view(self, view: ProjectView, verdict: ProposalResponseKind, answer: dict[str, Any]) -> None:
        """Note the new HEAD after a transition from the known one.

        After most responses, the state must be read again.
        """
        if verdict is ProposalResponseKind.REFUSED and answer.get("state_hash") == view.head:
            return
        view.regions = None
        if (
            verdict is ProposalResponseKind.ACCEPTED
            and not answer["duplicate"]
            and answer["state_pre_hash"] == view.head
        ):
            view.head = answer["state_post_hash"]
            view.hlc = HLC.parse(answer["hlc"])
            view.known_heads.append(view.head)

    async def _read_project(self, project: str, rng: random.Random) -> None:
        """Read the project linearizably from a random node, and update the callers' view."""
        node = rng.choice(list(self.nodes))
        start = time.monotonic()
        try:
            reply = await self._send_request("GET", node, f"/state?project={project}{self._moves.query}", None)
        except RequestNotSent, ResponseLost:
            return
        document = retry.parse_error_body(reply)
        view = self._views[project]
        if reply.status == 404:
            self._journal.record_event(Read(project, node, start, time.monotonic(), EMPTY_PROJECT_STATE_HASH))
        elif reply.status == 200:
            self._journal.record_event(Read(project, node, start, time.monotonic(), document["state_hash"]))
            view.head = document["state_hash"]
            view.regions = document["projection"]
            view.hlc = HLC.parse(document["hlc_last"])
            view.known_heads.append(view.head)

    async def _report_fact(self, project: str, rng: random.Random) -> None:
        """Send a fact once. Its outcome only shows in the state."""
        kind, subject, body = rng.choice(
            (
                ("tool", TOOL, {"reachable": True, "version": rng.choice((TOOL_VERSION, "2.47"))}),
                ("capacity", "default", {"units_free": rng.randrange(9)}),
                ("health", project, {"status": rng.choice(("green", "amber"))}),
            )
        )
        now = _now_ms()
        key = self._keys["provider"]
        self._serial += 1
        fact = {
            "kind": kind,
            "subject": subject,
            "observed_at": now,
            "seq": self._serial,
            "expires_at": now + 600_000,
            "body": body,
            "provider": key.principal,
        }
        body_bytes = canonical.encode(key.sign_fact(fact, self.cluster_id))
        try:
            await self._send_request("POST", rng.choice(list(self.nodes)), "/admin/facts", body_bytes)
        except RequestNotSent, ResponseLost:
            return

    async def _send_request(self, method: str, node: str, path: str, body: bytes | None) -> HttpReply:
        return await self._transport.request(
            method, self.nodes[node] + path, headers=_JSON if body else {}, body=body, timeout=ATTEMPT_SECONDS
        )


_SHARES: dict[Callable[[RandomProposers, str, str, random.Random], SignedRequest], int] = {
    RandomProposers._build_valid: 58,
    RandomProposers._build_in_wrong_phase: 7,
    RandomProposers._build_on_stale_head: 5,
    RandomProposers._build_with_old_timestamp: 3,
    RandomProposers._pick_exact_repeat: 8,
    RandomProposers._build_resigned_retry: 4,
    RandomProposers._build_with_reused_key: 2,
    RandomProposers._pick_reordered: 5,
    RandomProposers._build_unauthorized: 4,
    RandomProposers._build_batch: 2,
}
_KINDS = list(_SHARES)
_WEIGHTS = list(_SHARES.values())


def _classify_response(answer: Mapping[str, Any]) -> ProposalResponseKind:
    """Classify a response. As in swoosh/client/retry.py, "not admitted" counts only if a node says so."""
    status = answer["status"]
    if status < 300:
        return ProposalResponseKind.ACCEPTED
    if status in (408, 429) or (status == 503 and answer.get("admitted") is False):
        return ProposalResponseKind.NOT_ADMITTED
    return ProposalResponseKind.UNKNOWN if status >= 500 else ProposalResponseKind.REFUSED


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
