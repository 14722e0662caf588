"""A node without consensus: the real machine and the real admission, which apply each entry at once.

The HTTP tests use it. Tests simulate the effects of a cluster (elections, lost answers, a stopped clock) themselves.
"""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_network
from itertools import islice
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec.structs import asdict

from cluster.config.file import HttpSection
from cluster.events.credentials import RefusedCredentialLog
from cluster.events.file import MemoryEventFile
from cluster.events.history import EventHistory
from cluster.events.problems import NodeProblem, NodeProblemCode
from cluster.network.license_gate import LicenseGate
from cluster.network.outbound import OutboundRules
from cluster.network.seen_addresses import SeenAddresses
from cluster.node.cleanup import CleanupProgress
from cluster.node.disk_space import DiskSpaceForecaster
from cluster.node.election_log import ElectionLog
from cluster.node.health import ServingAbility
from cluster.node.leader_work import LeaderBackgroundWork
from cluster.node.refusal_log import RefusalLog
from cluster.node.reminders import Reminders
from cluster.node.slow_parts import SlowPartFinder
from cluster.proposals.admission import AdmissionChecker
from cluster.proposals.batch_limit import ConcurrentBatchLimiter
from cluster.proposals.heartbeat_check import refuse_heartbeat_without_lease
from cluster.proposals.project_quota import ProjectQuota
from cluster.proposals.secret_check import RequestSecretChecker
from cluster.providers.archive import ArchiveSettings
from cluster.providers.hmmm_votes import TallyResult, VoteCollector
from cluster.providers.issue_settings import DEFAULT_ISSUE_SETTINGS, IssueSettings
from cluster.providers.kaching import KachingSettings
from cluster.providers.provider import NodeSigner
from cluster.providers.time_observer import TimeObserver
from cluster.providers.whoosh_settings import DISABLED_WHOOSH_SETTINGS, WhooshSettings
from cluster.raft.driver import PeerStatus, Role
from cluster.raft.skew import ClockRange
from cluster.raft.timeouts import AdaptiveTimeouts, RaftTiming
from cluster.raft.transfer import Handover
from cluster.runtime.clock import Clock, SystemClock
from cluster.runtime.threads import compute_at_once
from cluster.security.node_key import NodeKey
from cluster.shhh.policy import BUILT_IN, SecretPolicy
from cluster.shhh.scanner import Scanner
from cluster.storage.between_syncs import run_at_once
from cluster.storage.kv import MemoryKeyValue
from cluster.storage.oldest_records import iterate_oldest_steps
from cluster.storage.snapshot_install import SnapshotFile
from cluster.storage.store import Store
from cluster.telemetry.trace_parents import TraceParents
from swoosh import entry as log_entry
from swoosh import genesis, hlc, principal, proposal, signing
from swoosh.chart import load_chart
from swoosh.entry import FactItem, Item, LogEntry, ProposalItem, list_item_signers
from swoosh.genesis import Genesis, GenesisIdentity
from swoosh.hashing import compute_file_digest
from swoosh.machine import Applied, Machine, Position
from swoosh.outcome import Accepted, Answer, Refused, Unavailable
from swoosh.quorum import SubmittedVote
from swoosh.reducer import Place
from swoosh.snapshot import SnapshotManifest

CHART = load_chart((Path(__file__).parents[3] / "statechart.yaml").read_text(encoding="utf-8"))
ROLES = {
    "admin": ("admin",),
    "operator": ("operator",),
    "proposer": ("proposer:*",),
    "agent": ("agent",),
    "provider": ("provider:*",),
    "node": ("node", "provider:*", "elector"),
    "ed": ("elector",),
    "eli": ("elector",),
    "eva": ("elector",),
    "policy": ("policy",),
}


class Key:
    """A key pair that is the same in every run."""

    def __init__(self, name: str) -> None:
        self.private = Ed25519PrivateKey.from_private_bytes(name.encode().ljust(32, b".")[:32])
        self.principal = principal.format_principal(self.private.public_key().public_bytes_raw())

    def sign(self, preimage: bytes) -> str:
        return signing.sign_to_base64url(self.private, preimage)


KEYS = {name: Key(name) for name in (*ROLES, "stranger")}


@dataclass
class UnreplicatedNode:
    """The parts of a node that HTTP handlers use."""

    insecure: bool = False
    clock: Clock = field(default_factory=SystemClock)
    read_tokens: tuple[str, ...] = ()
    hosts: frozenset[str] = frozenset()
    rate_per_signer: int = 0
    rate_per_project: int = 0
    rate_per_ip: int = 0
    trusted_proxies: tuple[str, ...] = ()
    whoosh: WhooshSettings = DISABLED_WHOOSH_SETTINGS
    issues: IssueSettings = DEFAULT_ISSUE_SETTINGS
    unready_reasons: list[str] = field(default_factory=list)
    has_caught_up: bool = True
    stale_s: float = 0.0
    unreadable: Unavailable | None = None
    instead: Callable[[Sequence[Item]], list[Answer]] | None = None
    recovery_s: float | None = 0.25
    stopping: bool = False
    serving_ability: ServingAbility = ServingAbility.ABLE
    first_index: int = 1
    started_ms: int = 0
    running_seconds: float = 0.0
    policy: SecretPolicy = BUILT_IN
    settings: dict[str, Any] = field(default_factory=dict)
    plugins: Sequence[Any] = ()
    look_back: Any = None
    crowded: Unavailable | None = None
    kv: MemoryKeyValue | None = None
    """The disk of an earlier node, with which this one starts."""

    def __post_init__(self) -> None:
        people = tuple(GenesisIdentity(name, KEYS[name].principal, roles) for name, roles in ROLES.items())
        self.genesis = Genesis("ab" * 32, ("n1", "n2", "n3"), people, self.settings, CHART.hash, self.insecure, 0)
        self.cluster_id = genesis.cluster_id(self.genesis)
        self.chart = CHART
        self.submitter = self.reader = self.health = self
        self.addresses = SimpleNamespace(seen=SeenAddresses())
        self.batch_limit = ConcurrentBatchLimiter(self.clock)
        rates = {name: getattr(self, name) for name in ("rate_per_signer", "rate_per_project", "rate_per_ip")}
        self.config = SimpleNamespace(
            node_id="n1",
            read_tokens=self.read_tokens,
            hosts=self.hosts,
            trusted_proxies=tuple(map(ip_network, self.trusted_proxies)),
            whoosh=self.whoosh,
            issues=self.issues,
            file=SimpleNamespace(
                http=HttpSection(listen=":0", **rates), kaching=KachingSettings(), archive=ArchiveSettings()
            ),
        )
        rows = genesis.build_initial_rows(self.genesis, CHART)
        self.store = Store.create(MemoryKeyValue(), rows, Position(1, 1, 0), {}) if self.kv is None else Store(self.kv)
        self.machine = Machine(CHART, self.cluster_id, self.store)
        self.votes = VoteCollector(self.machine)
        self.outbound_rules = OutboundRules(self.clock, ())
        self.providers: tuple[Any, ...] = (self.votes,)
        self.bootstrap_hash = None
        self.compute = compute_at_once
        self.trace_parents = TraceParents()
        self.admission = AdmissionChecker(self.machine, insecure=self.insecure)
        self.signer = NodeSigner(self.machine, self.clock, NodeKey(KEYS["node"].private, KEYS["node"].principal))
        self.projects = self.signer.projects
        self.secret_check = RequestSecretChecker(Scanner(self.policy), self.signer, self.read, self.submit)
        self.on_applied: list[Callable[[Applied], None]] = []
        self.on_leader: list[Callable[[], None]] = []
        self.on_cannot_serve = []
        self.snapshots = FakeSnapshots()
        self.checkpoints = SimpleNamespace(halted=None, build_status=lambda: {"checkpoint": None, "halted": None})
        self.scrubber = SimpleNamespace(
            passes=0,
            steps=0,
            build_status=lambda: dict(passes=0, steps=0, steps_last_pass=0, reading="", age_s=None, period_s=86_400.0),
        )
        self.donor: Any = SimpleNamespace(active_download=None)
        self.reminders = Reminders(self.machine, ProjectQuota(CHART, (), 0), self.clock, self.genesis.created_ms)
        self.cleanup = SimpleNamespace(progress=CleanupProgress())
        self.time_observer = TimeObserver(self.machine, self.store, self.clock)
        self.installer = SimpleNamespace(progress=None)
        self.greetings = SimpleNamespace(is_removed=False)
        self.member_change = SimpleNamespace(build_status=lambda: None)
        self.raft = FakeRaft(self)
        self.events = EventHistory(MemoryEventFile(), self.clock, cluster=self.cluster_id, node="n1")
        self.refused_credentials = RefusedCredentialLog(self.events)
        self.slow_parts = SlowPartFinder(self.raft.timeouts.delays, lambda: ("n2", "n3"), dict, self.clock)
        self.disk = SimpleNamespace(is_low=False, problem=None, free_bytes=1 << 40, is_stalled=False)
        self.leader_work = LeaderBackgroundWork(self.clock, asyncio.create_task, dict, boots_default=False)
        self.disk_space = DiskSpaceForecaster(self.clock, min_free_bytes=0)
        self.certificate: Any = None
        self.caller_certificate: Any = None
        self.license, self.elections = LicenseGate(self.machine, self.clock), ElectionLog(self.events, self.raft)
        self.peer_checks = SimpleNamespace(
            unreachable={},
            list_members_with_low_disk=list,
            map_settings_to_differing_members=dict,
            differing_settings=dict,
            map_members_to_differing_settings=dict,
            list_broken_links=lambda is_linked: [],
        )
        self.keys_needing_restart: list[str] = []
        self.background: list[asyncio.Task[None]] = []

    @property
    def unready_reason(self) -> str | None:
        return "; ".join(self.unready_reasons) or None

    @property
    def reason(self) -> str | None:
        return self.unready_reason or self.disk.problem

    @property
    def refusals(self) -> RefusalLog:
        return RefusalLog(self.store.record_refusal, self.clock, run_at_once)

    def list_problems(self) -> list[NodeProblem]:
        return [NodeProblem(NodeProblemCode.CATCHING_UP, "n1", self.reason)] if self.reason else []

    def compute_staleness_seconds(self) -> float:
        return self.stale_s

    async def read(self, consistency: str, deadline: float, *, min_index: int = 0) -> Unavailable | None:
        return self.unreadable

    def find_overload_refusal(self, caller: str) -> Unavailable | None:
        return self.crowded

    starvation_limit = None

    def set_unread_request_count(self, requests: int) -> None:
        """Each item is an entry of its own here."""

    async def submit(
        self,
        items: Sequence[Item],
        deadline: float,
        *,
        dry_run: bool = False,
        in_turn: bool = False,
    ) -> list[Answer]:
        await asyncio.sleep(0)
        if self.instead is not None:
            return self.instead(items)
        if self.crowded is not None:
            return [self.crowded] * len(items)
        return [answer for item in items for answer in self._judge(item, dry_run)]

    async def recheck_and_submit_forwarded(
        self, items: Sequence[Item], deadline: float, *, dry_run: bool = False, in_turn: bool = False
    ) -> list[Answer]:
        return await self.submit(items, deadline, dry_run=dry_run, in_turn=in_turn)

    async def send_vote_and_get_tally(self, project: str, vote: SubmittedVote | None, deadline: float) -> TallyResult:
        return self.unreadable or self.votes.add_vote_and_get_tally(project, vote)

    tally_votes_as_leader = send_vote_and_get_tally

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        self.background.append(asyncio.ensure_future(work))
        return self.background[-1]

    def _judge(self, item: Item, dry_run: bool) -> Sequence[Answer]:
        position = self.machine.position
        index = position.index + 1
        stamp = max(self.clock.wall_us(), position.stamp_us + 1)
        layer = self.machine.pending.create_top_overlay()
        outcomes = refuse_heartbeat_without_lease(layer, layer.evaluate_item(Place(index, 1, stamp), item))
        changes = any(not isinstance(o, Refused) and not getattr(o, "duplicate", False) for o in outcomes)
        for outcome, signer in zip(outcomes, list_item_signers(item), strict=True):
            if isinstance(outcome, Refused):
                self.store.record_refusal(outcome, stamp, signer)
        if dry_run or not changes:
            return layer.attach_field_changes(outcomes) if dry_run else outcomes
        applied = self.machine.apply(index, 1, log_entry.encode(LogEntry(CHART.hash, "n1", 1, stamp, (item,))))
        self.store.commit_applied_entry(applied)
        for listener in self.on_applied:
            listener(applied)
        return applied.outcomes

    # --- what callers write -------------------------------------------------------------------------------------------

    def head(self, project: str = "default") -> str:
        held = self.machine.project(project)
        return "genesis" if held is None else held.state_hash

    def now_hlc(self, ahead_ms: int = 0) -> str:
        return str(hlc.HLC(self.clock.wall_us() // 1000 + ahead_ms, 0))

    def draft(self, transition: str, key: str, by: str = "proposer", **members: Any) -> dict[str, Any]:
        """An unsigned proposal on HEAD."""
        project = members.get("project", "default")
        inputs = members.pop("inputs", {})
        held = self.machine.project(project)
        last = hlc.ZERO_HLC if held is None else hlc.HLC.parse(held.regions.hlc_last.hlc)
        return {
            "current_state_hash": self.head(project),
            "transition": transition,
            "inputs": inputs,
            "inputs_hash": proposal.inputs_hash(inputs),
            "signer": KEYS[by].principal,
            "idem_key": key,
            "hlc": str(hlc.compute_next_hlc(self.clock.wall_us() // 1000, last)),
            **members,
        }

    def signed(self, draft: dict[str, Any], by: str | None = None) -> dict[str, Any]:
        """The signed proposal. The default signer is the one it names."""
        name = by or next(name for name, key in KEYS.items() if key.principal == draft["signer"])
        return {**draft, "signature": KEYS[name].sign(signing.proposal_preimage(draft, self.cluster_id))}

    def created(self, project: str, **members: Any) -> dict[str, Any]:
        """A signed PROJECT_CREATED."""
        inputs = {"brief": "a brief", "repository": "", "planned_roles": []}
        key = members.pop("idem_key", f"create:{project}")
        return self.signed(self.draft("PROJECT_CREATED", key, project=project, inputs=inputs, **members))

    def merges_and_does_again(self, task: str, commit: str) -> None:
        """Let a task of `default` be merged, opened again, and done with this commit."""
        claim = {"task": task, "agent": "ada", "lease_ms": 60_000}
        first = {"task": task, "commit": "a" * 40}
        self.does("default", "TASK_CLAIMED", claim, "agent")
        self.does("default", "TASK_DONE", first, "agent")
        self.does("default", "TASK_JUDGED", {**first, "verdict": "approve"})
        self.does("default", "TASK_MERGED", {**first, "merged": "b" * 40})
        self.does("default", "TASK_REOPENED", {"task": task, "reason": "once more"})
        self.does("default", "TASK_CLAIMED", claim, "agent")
        self.does("default", "TASK_DONE", {"task": task, "commit": commit}, "agent")

    def does(
        self, project: str, transition: str, inputs: dict[str, Any], by: str = "operator", window_id: str = "w"
    ) -> None:
        """Propose something that is accepted."""
        held = self.machine.project(project)
        key = f"{transition}:{held.seq if held else 0}"
        more = {"project": project, "inputs": inputs, "window_id": window_id}
        sent = self.signed(self.draft(transition, key, by, **more))
        admitted = self.admission.admit_or_refuse_proposal(sent)
        assert isinstance(admitted, ProposalItem), admitted
        (outcome,) = self._judge(admitted, False)
        assert isinstance(outcome, Accepted), outcome

    def removes(self, project: str, count: int) -> None:
        """Remove a project's oldest records. The step says that they are old enough, so no time has to pass."""
        self.does(project, "RETENTION_SET", {"period_ms": 1_000, "allow_short": True}, "admin")
        *_, (_, last) = islice(iterate_oldest_steps(self.store, project), count)
        self.does(project, "RECORDS_REMOVED", asdict(last) | {"stamp_ms": last.stamp_ms - 1_000}, "node")

    def states(self, kind: str, subject: str, body: dict[str, Any]) -> None:
        """Let a provider report a fact."""
        item = self.admission.admit_or_refuse_fact(self.fact(kind, subject, body))
        assert isinstance(item, FactItem), item
        self._judge(item, False)

    def begins(self, project: str, repository: str = "") -> None:
        """Bring a project to where work may be done."""
        if project != proposal.DEFAULT_PROJECT:
            self.does(project, "PROJECT_CREATED", {"brief": "a brief", "repository": repository}, "proposer")
        self.grant_license(project)

    def grant_license(self, project: str) -> None:
        """Let the authority grant what a project waits for."""
        until = self.clock.wall_us() // 1000 + 60_000
        self.states("license", self.cluster_id, {"license_id": "l", "status": "active", "valid_until": until})
        self.does(project, "BOOT_CONFIGURED", {"chart_hash": CHART.hash}, "node")
        self.does(project, "BOOT_LICENSE_GRANTED", {}, "node")

    def elect(self) -> None:
        """Bring `default` to where electors may vote: one role, claimed."""
        self.begins("default")
        electorate = [KEYS[name].principal for name in ("ed", "eli", "eva")]
        profiles = {"roles": ["lead"], "electorate": electorate, "threshold": 2}
        self.does("default", "COUNCIL_PROFILES_LOADED", profiles, "proposer")
        self.does("default", "COUNCIL_ROLE_CLAIMED", {"role": "lead", "agent": "al"}, "agent")

    def fact(self, kind: str, subject: str, body: dict[str, Any], by: str = "provider", seq: int = 1) -> dict[str, Any]:
        """A signed fact, observed now."""
        now = self.clock.wall_us() // 1000
        unsigned = {
            "kind": kind,
            "subject": subject,
            "observed_at": now,
            "seq": seq,
            "expires_at": now + 60_000,
            "body": body,
            "provider": KEYS[by].principal,
        }
        return {**unsigned, "signature": KEYS[by].sign(signing.build_fact_bytes_to_sign(unsigned, self.cluster_id))}

    def order(self, name: str, by: str = "admin", **members: Any) -> dict[str, Any]:
        """A signed order to this node."""
        unsigned = {"order": name, "node": "n1", "hlc": self.now_hlc(), "signer": KEYS[by].principal, **members}
        return {
            **unsigned,
            "signature": KEYS[by].sign(signing.build_admin_order_bytes_to_sign(unsigned, self.cluster_id)),
        }


class FakeSnapshots:
    """Makes no snapshots, and counts the orders for one."""

    seconds_in_current_check = 0.0

    newest_manifest = None

    def __init__(self) -> None:
        self.asked = 0

    async def replace_damaged_snapshots(self, machine) -> None:
        pass

    def request_urgent_snapshot(self) -> None:
        self.asked += 1

    def list_manifests(self) -> list[SnapshotManifest]:
        return [SnapshotManifest(7, 1, str(hlc.HLC(1, 0)), 2, "sha256-" + "a" * 64, CHART.hash)]


class FakeShelf:
    """One snapshot with a single file, which is read in small pieces."""

    content = bytes(range(97)) * 20

    def list_manifests(self) -> list[SnapshotManifest]:
        return FakeSnapshots().list_manifests()

    async def list_files(self, index: int) -> tuple[SnapshotFile, ...]:
        return (SnapshotFile("000001.sst", len(self.content), compute_file_digest([self.content])),)

    async def read(self, index: int, name: str, offset: int, size: int) -> bytes:
        return self.content[offset : offset + min(size, 300)]


class FakeRaft:
    """The visible state of consensus: n1 leads, n2 and n3 follow."""

    def __init__(self, node: UnreplicatedNode) -> None:
        self._node = node
        self.role = Role.LEADER
        self.term = 1
        self.leader: str | None = "n1"
        self.are_clocks_in_agreement = True
        self.clock_problem = None
        self.log_ahead_of_clock_us = 0
        self.suspended: str | None = None
        self.disk_stall_seconds: float | None = None
        self.timeouts = AdaptiveTimeouts(RaftTiming(), node.clock)
        self.down: set[str] = set()
        self.is_voter = True
        self.peer_ids = ("n2", "n3")
        self.last_heartbeat_at = float("-inf")
        self.last_handover = Handover(float("-inf"))
        self.do_clocks_block_writes = False
        self.first_index = 1
        self.retention = SimpleNamespace(list_active_leases=dict)
        self.behind = 0
        self.is_rejoining = False

    def has_recent_leader(self) -> bool:
        return self.leader is not None

    @property
    def applied_index(self) -> int:
        return self._node.machine.position.index

    @property
    def last_index(self) -> int:
        return self.commit_index

    @property
    def entries_behind_leader(self) -> int:
        return self.behind

    @property
    def commit_index(self) -> int:
        return self.applied_index + self.behind

    def list_peer_statuses(self) -> list[PeerStatus]:
        up = {peer: peer not in self.down for peer in ("n2", "n3")}
        return [PeerStatus(peer, up[peer], self.applied_index, 0, 5, up[peer], False, "5c" * 16) for peer in up]

    def estimate_leader_clocks(self) -> ClockRange | None:
        return ClockRange(0, 0)

    def has_quorum_contact(self) -> bool:
        return len(self.down) < 2

    async def transfer_leadership(self, to: str | None) -> bool:
        if self.role is not Role.LEADER:
            return False
        self.role, self.leader = Role.FOLLOWER, to or "n2"
        return True
