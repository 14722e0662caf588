"""Runs a single Machine without nodes, disk or network, and with a clock that the caller moves.

It gives the Machine the same input as a cluster: signed proposals and facts, verified votes, one entry per call, and
increasing time stamps. Scenarios, property tests, recorded logs and the benchmark of the core use it. It contains no
rules: only the Machine refuses proposals. Keys are made from names, so every run writes the same bytes.
"""

from collections.abc import Iterable, Mapping
from copy import copy
from functools import cache
from pathlib import Path
from typing import Any, cast

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from swoosh import canonical, entry, genesis, principal, proposal, quorum, signing, state, windows
from swoosh.chart import Chart, load_chart
from swoosh.entry import FactItem, Item, LogEntry, ProposalItem, SignedBatchItem
from swoosh.hashing import compute_raw_sha256, digest
from swoosh.hlc import HLC, compute_next_hlc
from swoosh.machine import Applied, Machine, MemorySource, Position
from swoosh.outcome import Accepted, FactAccepted, Refused
from swoosh.proposal import CLUSTER, DEFAULT_PROJECT
from swoosh.state import ProjectRegions

CHART = Path(__file__).resolve().parents[2] / "statechart.yaml"
START_MS = 1_767_225_600_000  # 2026-01-01T00:00:00Z
TERM = 1
FACT_LIFE_MS = 5 * 60_000

PEOPLE: dict[str, tuple[str, ...]] = {
    "op": ("operator",),
    "root": ("admin",),
    "pol": ("policy",),
    "pam": ("proposer:*",),
    "ivy": ("proposer:ingestion",),
    "alice": ("agent",),
    "bob": ("agent",),
    "carol": ("agent",),
    "dave": ("agent",),
    "ed": ("elector",),
    "eli": ("elector",),
    "eva": ("elector",),
    "n1": ("node", "provider:*"),
    "probe": ("provider:*",),
    "scan": ("provider:policy",),
}
ELECTORS = ("ed", "eli", "eva")
# The default signer for each role: it is used for the first entry of the chart's `by` that is listed here.
_SIGNERS = {
    "proposer": "pam",
    "proposer:any": "pam",
    "proposer:ingestion": "pam",
    "operator": "op",
    "agent": "alice",
    "policy": "pol",
    "admin": "root",
    "node": "n1",
    "provider:policy": "scan",
}


def key_of(name: str) -> Ed25519PrivateKey:
    """Return the private key that belongs to a name. It is the same everywhere, and not secret."""
    return Ed25519PrivateKey.from_private_bytes(compute_raw_sha256(b"solo/" + name.encode()))


@cache
def the_chart() -> Chart:
    """Return the statechart of this repository."""
    return load_chart(CHART.read_text(encoding="utf-8"))


def _build_next_text() -> str:
    """Return a statechart.yaml that a later release might have, in which CONTROL_PAUSED has the alias HOLD."""
    version = int(the_chart().version)
    text = CHART.read_text(encoding="utf-8").replace(f'version: "{version}"', f'version: "{version + 1}"', 1)
    return text.replace("    CONTROL_PAUSED:\n", "    CONTROL_PAUSED:\n      aliases: [HOLD]\n", 1)


@cache
def next_chart() -> Chart:
    """Return the statechart that ``_build_next_text`` describes."""
    return load_chart(_build_next_text())


def next_build() -> Chart:
    """Return the statecharts of that later release: its own, and today's."""
    return next_chart()._replace(others=(the_chart(),))


class Solo:
    """Holds a Machine, its log, and the keys of its signers.

    Args:
        nodes: member nodes in the genesis, 1 to 5.
        settings: the settings that differ from their defaults.
        insecure: whether unknown signers count as proposers.
        start_ms: the first time of the clock, in milliseconds since 1970 UTC.

    Attributes:
        log: (index, term, bytes) of every entry so far.
        project: the default project of all calls.
        names: the name of every principal; ``principals`` is the inverse.
        hashes: the name of every hash that ``named`` made.
    """

    def __init__(
        self,
        chart: Chart,
        *,
        nodes: int = 3,
        settings: Mapping[str, Any] | None = None,
        insecure: bool = False,
        start_ms: int = START_MS,
    ) -> None:
        self.keys = {name: key_of(name) for name in PEOPLE}
        self.names = {
            principal.format_principal(key.public_key().public_bytes_raw()): name for name, key in self.keys.items()
        }
        self.principals = {name: who for who, name in self.names.items()}
        identities = tuple(
            genesis.GenesisIdentity(name, self.principals[name], roles) for name, roles in PEOPLE.items()
        )
        self.genesis = genesis.Genesis(
            nonce="00" * genesis.NONCE_BYTES,
            nodes=tuple(f"n{number}" for number in range(1, nodes + 1)),
            identities=identities,
            settings=dict(settings or {}),
            chart_hash=chart.hash,
            insecure=insecure,
            created_ms=start_ms,
        )
        self.source = MemorySource(genesis.initial_projects(self.genesis, chart), Position(1, TERM, start_ms * 1000))
        self.machine = Machine(chart, genesis.cluster_id(self.genesis), self.source)
        self.log: list[tuple[int, int, bytes]] = []
        self.project = DEFAULT_PROJECT
        self.now_ms = start_ms
        self.hashes: dict[str, str] = {}
        self._signed = 0

    # --- reading the state --------------------------------------------------------------------------------------------

    @property
    def chart(self) -> Chart:
        """Return the active statechart."""
        return self.machine.chart

    def regions(self, project: str | None = None) -> ProjectRegions:
        """Return a project's regions, or the initial regions if the project does not exist."""
        name = project or self.project
        held = self.machine.project(name)
        return state.as_project((held or state.build_uncreated_project_state(name)).regions)

    def head(self, project: str | None = None) -> str:
        """Return the state hash that a proposal must name now."""
        name = project or self.project
        return (self.machine.project(name) or state.build_uncreated_project_state(name)).state_hash

    def window(self, window_class: str, project: str | None = None) -> str:
        """Return the window that a transition of this class must name now, or an empty text if that is unknown."""
        active = self.regions(project).execution.active_window_id
        if window_class == "reverb":
            return active
        current = windows.find_current_window(self.machine.registry, self.now_ms)
        if current is not None:
            return current.id
        return (active or "w1") if self.machine.registry.setting("window_source") == "always_open" else ""

    def named(self, name: str) -> str:
        """Return the hash of an imaginary content, plan or artifact with this name."""
        made = digest("solo", name)
        self.hashes[made] = name
        return made

    # --- writing documents --------------------------------------------------------------------------------------------

    def document(
        self,
        transition: str,
        inputs: Mapping[str, Any] | None = None,
        *,
        project: str | None = None,
        signer: str | None = None,
        head: str | None = None,
        key: str | None = None,
        hlc: str | None = None,
        window: str | None = None,
        behalf: str | None = None,
        evidence: Iterable[str] = (),
    ) -> dict[str, Any]:
        """Return an unsigned proposal. Fields that are not given get correct values."""
        found = self.chart.project.find_transition(transition)
        commanded = found is None and self.chart.cluster.find_transition(transition) is not None
        where = project or (CLUSTER if commanded else self.project)
        row = self.chart.get_statechart(where).find_transition(transition)
        who = signer or next((_SIGNERS[role] for role in (row.by if row else ()) if role in _SIGNERS), "pam")
        if window is None:
            window = self.window(row.window, where) if row is not None and row.window else ""
        self._signed += 1
        sent: dict[str, Any] = {
            "current_state_hash": head or self.head(where),
            "transition": transition,
            "inputs_hash": proposal.inputs_hash(dict(inputs or {})),
            "signer": self.principals.get(who, who),
            "idem_key": key or f"k{self._signed}",
            "hlc": hlc or str(self.next_hlc(where)),
            "project": where,
            "inputs": dict(inputs or {}),
        }
        optional = {"window_id": window, "on_behalf_of": behalf, "evidence": list(evidence)}
        return sent | {name: value for name, value in optional.items() if value}

    def next_hlc(self, project: str) -> HLC:
        """Return a clock value that follows everything applied in the project."""
        held = self.machine.project(project)
        return (
            compute_next_hlc(self.now_ms, HLC.parse(held.regions.hlc_last.hlc))
            if held
            else compute_next_hlc(self.now_ms)
        )

    def ballots(self, electors: Iterable[str], motion: str = quorum.APPROVE_MOTION, **claimed: Any) -> dict[str, Any]:
        """Return inputs with the named electors' votes on the current state of the project's council.

        ``claimed`` replaces ``election`` or ``member_set_hash`` both in the inputs and in what is signed.
        """
        council = self.regions().council
        claims = ((role, claim.agent, claim.principal) for role, claim in council.claims.items())
        held = quorum.member_set_hash(claims) if motion == quorum.APPROVE_MOTION else council.member_set_hash
        election = claimed.get("election", council.election)
        members = claimed.get("member_set_hash", held)
        covered = signing.build_vote_bytes_to_sign(self.machine.cluster_id, self.project, election, members, motion)
        votes = [
            {
                "voter": self.principals[name],
                "vote": motion,
                "signature": signing.sign_to_base64url(self.keys[name], covered),
            }
            for name in electors
        ]
        return {"election": election, "member_set_hash": members, "votes": votes}

    def item(self, sent: Mapping[str, Any], signed_by: str | None = None) -> ProposalItem:
        """Sign a proposal, and return it as an item of a log entry, with its votes verified."""
        name = signed_by or self.names.get(sent["signer"])
        whole = dict(sent)
        if name is not None:
            covered = signing.proposal_preimage(whole, self.machine.cluster_id)
            whole["signature"] = signing.sign_to_base64url(self.keys[name], covered)
        return ProposalItem(canonical.encode(whole), name is None, self._list_verified_voters(whole))

    def batch(self, sent: list[dict[str, Any]], signer: str) -> SignedBatchItem:
        """Return several proposals as one item with one signature."""
        covered = signing.build_batch_bytes_to_sign(sent, self.machine.cluster_id)
        members = tuple(ProposalItem(canonical.encode(each), False, self._list_verified_voters(each)) for each in sent)
        return SignedBatchItem(self.principals[signer], signing.sign_to_base64url(self.keys[signer], covered), members)

    def fact_item(
        self,
        kind: str,
        subject: str,
        body: Mapping[str, Any],
        *,
        by: str = "probe",
        observed_at: int | None = None,
        expires_at: int | None = None,
        term: int | None = None,
    ) -> FactItem:
        """Return a signed fact. By default it is observed now and valid for five minutes."""
        self._signed += 1
        sent: dict[str, Any] = {
            "kind": kind,
            "subject": subject,
            "observed_at": self.now_ms if observed_at is None else observed_at,
            "seq": self._signed,
            "expires_at": self.now_ms + FACT_LIFE_MS if expires_at is None else expires_at,
            "body": dict(body),
            "provider": self.principals.get(by, by),
        }
        if term is not None:
            sent["gathered_term"] = term
        sent["signature"] = signing.sign_to_base64url(
            self.keys[by], signing.build_fact_bytes_to_sign(sent, self.machine.cluster_id)
        )
        return FactItem(canonical.encode(sent))

    # --- changing the state -------------------------------------------------------------------------------------------

    def tick(self, ms: int) -> None:
        """Move the clock."""
        self.now_ms += ms

    def propose(self, transition: str, inputs: Mapping[str, Any] | None = None, **how: Any) -> Accepted | Refused:
        """Apply one proposal, and return its outcome. ``how`` has the keywords of ``document``."""
        (outcome,) = self.apply(self.item(self.document(transition, inputs, **how))).outcomes
        return cast("Accepted | Refused", outcome)

    def fact(self, kind: str, subject: str, body: Mapping[str, Any], **how: Any) -> FactAccepted | Refused:
        """Apply one fact, and return its outcome. ``how`` has the keywords of ``fact_item``."""
        (outcome,) = self.apply(self.fact_item(kind, subject, body, **how)).outcomes
        return cast("FactAccepted | Refused", outcome)

    def apply(self, *items: Item, chart_hash: str | None = None) -> Applied:
        """Apply one entry with these items and the current time stamp."""
        index = self.machine.position.index + 1
        stamp = max(self.machine.position.stamp_us + 1, self.now_ms * 1000)
        return self.feed(index, TERM, entry.encode(LogEntry(chart_hash or self.chart.hash, "n1", TERM, stamp, items)))

    def feed(self, index: int, term: int, data: bytes) -> Applied:
        """Apply any bytes as an entry, as Raft would deliver it."""
        applied = self.machine.apply(index, term, data)
        self.source.commit(applied)
        self.log.append((index, term, data))
        return applied

    def fork(self) -> Solo:
        """Return an independent copy with the same state."""
        other = copy(self)
        other.source = self.source.copy()
        other.machine = Machine(self.machine.build, self.machine.cluster_id, other.source)
        other.log = list(self.log)
        other.hashes = dict(self.hashes)
        return other

    def _list_verified_voters(self, sent: Mapping[str, Any]) -> tuple[str, ...]:
        row = self.chart.get_statechart(sent["project"]).find_transition(sent["transition"])
        votes = quorum.extract_votes(row.name if row else "", sent["inputs"], self.machine.cluster_id, sent["project"])
        return tuple(sorted({vote.voter for vote in votes if _has_valid_signature(vote)}))


def _has_valid_signature(vote: quorum.SignedVote) -> bool:
    key = principal.parse_public_key(vote.voter)
    return key is not None and signing.is_signature_valid(key, vote.preimage, vote.signature)
