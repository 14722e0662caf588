"""Defines facts, which are signed observations of the outside world, and the board that keeps the newest of each.

Guards know the outside world only through facts (Brief §17: cached, signed facts). A fact enters through the log, so
that every replica uses the same one. It replaces the stored fact only if it is newer, so sending an old one again
changes nothing. Bodies hold integers, never floats, and times are milliseconds since 1970 UTC.

A fact leaves the board a day after it can no longer matter: when another fact arrives, the outdated ones in its leaf of
the tree are removed. All nodes therefore remove the same facts at the same entry, need no clock, and search only one
leaf. The fact about the cluster's license always matters, because a denial holds until the authority says otherwise.
"""

from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import Meta

from swoosh import limits
from swoosh.errors import DECODE_ERRORS, Malformed
from swoosh.hashing import digest
from swoosh.hlc import duration_text
from swoosh.merkle import MerkleMap
from swoosh.principal import normalise

Name = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
Address = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]
Text = Annotated[str, Meta(max_length=limits.TEXT_CHARS_MAX)]

KEPT_MS = 24 * 3_600_000
"""Sets how long the cluster keeps a fact after the fact can no longer affect any decision."""


class Body(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Serves as the base class of fact bodies. Each kind of fact has one subclass."""


class LicenseFact(Body, frozen=True):
    """Reports the cluster's license, from the license server KACHING or from a file.

    Its subject is the ``cluster_id`` of ``GET /health``. A node may report it, and so may a key with the role
    ``provider:license`` or ``provider:*`` that is not limited to projects.

    With the status ``active``, the guard ``license_active`` passes until ``valid_until`` or ``expires_at``,
    whichever is earlier. The leader then proposes BOOT_LICENSE_GRANTED for new projects, and LICENSE_RENEWED for
    those in GRACE or EXPIRED. After ``denied`` or ``suspended``, it proposes LICENSE_EXPIRED at once, which stops
    all work. Such a denial holds until a newer fact arrives, even after ``expires_at``. In every other case the
    leader proposes LICENSE_GRACE, and LICENSE_EXPIRED when the grace period ends.
    """

    license_id: Text
    """The license authority's id for the license. It appears in the reasons that guards give."""
    status: Text
    """``active``, ``grace``, ``suspended``, ``expired`` or ``denied``. ``denied`` means that the server has refused the
    license, not that it failed to respond."""
    valid_until: int
    """When the license ends, in ms since 1970."""
    grace_until: int = 0
    """The end of a grace period that the authority grants, in ms since 1970, or 0. It can only lengthen the period that
    the setting ``license_grace_ms`` gives."""
    features: tuple[Name, ...] = ()
    """The names of the licensed features. No guard reads them."""
    max_nodes: int | None = None
    """The licensed number of nodes, or null if the license names none. It is not enforced."""
    token_fingerprint: Text = ""
    """The SHA-256 of KACHING's token as 64 hex digits without a prefix, or empty. No guard reads it."""


class BeatFact(Body, frozen=True):
    """Reports one beat of BACKBEAT, whose phase decides which windows are open.

    Its subject is the word ``backbeat``. A node may report it, and so may a key with the role ``provider:beat`` or
    ``provider:*`` that is not limited to projects.

    The guards ``window_open`` and ``new_window`` read it if the setting ``window_source`` is ``backbeat``. The
    ``phase`` ``plan`` or ``execute`` opens the time classes plan, work and reverb. ``review`` opens only review,
    and any other word opens none. The current window is unknown from ``expires_at``, or ``beat_stale_after_beats``
    beats after ``observed_at`` if that is earlier. Deadlines in beats use the newest fact however old it is, and
    with any ``window_source``.
    """

    cluster_id: Text
    """BACKBEAT's name for its own cluster, which is not SWOOSH's cluster id. No guard reads it."""
    beat_index: int
    """The number of the beat. The deadlines in beats of plans and claims are compared with it."""
    downbeat: bool
    """True for the first beat of a bar. No guard reads it."""
    phase: Text
    """The phase of the beat: ``plan``, ``execute`` or ``review``."""
    deadline_at: int
    """When ``phase`` ends, in ms since 1970. From then on, every time class is closed until the next fact."""
    tempo_mbpm: int
    """The tempo in thousandths of a beat per minute: 60000 is one beat a second. With 0 or less, no window opens."""
    window_id: Text
    """The id of the current window, which proposals then send as their ``window_id``."""


class BarReportFact(Body, frozen=True):
    """Holds BACKBEAT's report on the latest bar, which is a group of beats.

    Its subject is the word ``backbeat``, so that only one report is kept. A node may report it, and so may a key
    with the role ``provider:bar_report`` or ``provider:*`` that is not limited to projects.

    If the setting ``window_source`` is ``backbeat``, the guard ``window_open`` takes it as proof that the window
    has ended. Transitions of the time class reverb then need not wait for a beat of the next window. The guard
    reads only ``window_id``, for as long as the fact is stored, even after ``expires_at``.
    """

    window_id: Text
    """The id of the window that has ended. It is compared with ``Execution.ActiveWindowID``."""
    from_beat: int
    """The index of the bar's first beat."""
    to_beat: int
    """The index of the bar's last beat, inclusive."""
    agents_reporting: int = 0
    """How many agents reported to BACKBEAT during the bar."""
    on_time_reviews: int = 0
    """BACKBEAT's count of the reviews that were on time."""
    help_promises_fulfilled: int = 0
    """BACKBEAT's count of the promises of help that were fulfilled."""
    secret_rotations_ok: bool = True
    """Whether BACKBEAT reports the rotations of secrets as successful."""
    drift_ms: int = 0
    """BACKBEAT's ``tempo_drift_ms``, rounded to whole milliseconds. It may be negative."""


class PolicyVersionFact(Body, frozen=True):
    """Reports the version and hash of the leader's policy for secrets.

    Its subject is the word ``policy``. The leader reports it by itself. A key with the role ``provider:policy`` or
    ``provider:*`` that is not limited to projects may report it too.

    No guard or automatic transition reads it, and it changes no policy. In ``GET /health``, each node shows whether
    its own policy agrees with the stored fact, even after ``expires_at``.
    """

    version: Text
    """The version that the policy states."""
    policy_hash: Text
    """The hash of the policy: ``sha256-`` and 64 lower-case hex digits."""


class Finding(Body, frozen=True):
    """Reports a scanner's finding in one version of a project's content.

    Its subject is the content hash, spelled exactly as in ``Ingestion.Candidate``, so it applies to every project
    with that content. A later report replaces a blocking finding only if it has the same provider, rule, location and
    value hash. A node may report it, and so may
    a key with the role ``provider:finding`` or ``provider:*`` that is not limited to projects.

    Until ``expires_at``, the guard ``content_clear`` refuses INGESTION_VALIDATED for that content if the severity
    blocks, unless the finding is in ``Policy.Released`` or ``Policy.Allowed``. The fact does not quarantine a
    project, which takes INGESTION_REJECTED, and it does not affect content that is already validated.
    """

    rule: Text
    """The name of the scanner's rule that has matched."""
    severity: Text
    """Usually ``low``, ``medium``, ``high``, ``critical`` or ``quarantine``. Every word blocks except ``none``,
    ``info``, ``informational``, ``note``, ``negligible``, ``low``, ``minor``, ``warning``, ``moderate`` and ``medium``,
    in upper or lower case."""
    location: Text = ""
    """Where the value was found, such as ``path:line``, or empty."""
    value_hash: Text = ""
    """A hash of the value, as ``sha256-`` and 64 lower-case hex digits; never the value itself. A released finding is
    recognised by ``rule`` and this hash, or by ``rule`` and ``location`` if this is empty."""
    policy_version: Text = ""
    """The version of the policy that the scanner used, or empty. No guard reads it."""


class Tool(Body, frozen=True):
    """Reports the result of probing an MCP server.

    Its subject is the tool's name, as a key of ``pins`` in COUNCIL_TOOLING_SYNCED. A node may report it, and so may
    a key with the role ``provider:tool`` or ``provider:*`` that is not limited to projects.

    The guard ``tools_green`` refuses that transition unless each pinned tool is reachable and matches its pin. The
    fact counts until ``expires_at``, and only while it is younger than the setting ``tool_age_ms``, or
    ``tool_age_beats`` while beats arrive. A later fact does not change the phase of a council that is READY.

    Until a day after any such fact expires, the guard ``tools_pinned_or_unneeded`` refuses empty ``pins``, unless
    an operator signs or the council was last ready without tools.
    """

    reachable: bool
    """Whether the server can be used. The leader's probe reports true once the server's responses have stayed the same
    for the setting ``tool_dwell_ms``."""
    version: Text
    """The version that the server reports. It is compared with the version or range of the pin."""
    tools_hash: Text = ""
    """The hash of the names, descriptions and schemas of the server's tools, as ``sha256-`` and 64 lower-case hex
    digits, or empty. If the pin has a part after ``#``, it must equal that."""
    name: Text = ""
    """The name that the server reports, which may differ from the subject. No guard reads it."""
    protocol_version: Text = ""
    """The version of MCP that the server speaks, or empty. No guard reads it."""
    detail: Text = ""
    """Why the server does not count as reachable, or empty."""


class CapacityFact(Body, frozen=True):
    """Reports how many units are free for the assets of environments.

    Its subject is the pool's name. Guards read only the pool ``default``, for every project. A node may report it,
    and so may a key with the role ``provider:capacity`` or ``provider:*`` that is not limited to projects.

    The guard ``capacity_available`` refuses ENVIRONMENT_CAPACITY_ALLOCATED unless an unexpired fact has enough free
    units. Until a day after ``expires_at``, the guard ``assets_present_or_unneeded`` lets only an operator skip
    the allocation, by proposing ENVIRONMENT_HEALTHY in the phase ALLOCATE.
    """

    units_free: int
    """The free capacity, 0 or more, in the same unit as the ``units`` of assets. An allocation does not reduce it; only
    a newer fact does."""


class Health(Body, frozen=True):
    """Reports the health of a project's environment.

    Its subject is the project id. A node may report it, and so may a key with the role ``provider:health`` or
    ``provider:*``. A key that is limited to projects may report only on those.

    It counts until ``expires_at``. While it is green, the guard ``no_fault_reported`` allows ENVIRONMENT_HEALTHY,
    for which a project with assets needs such a fact. Once content is pinned, the leader proposes that transition
    in HEALTHCHECK and DEGRADED, and in READY if the content has changed, unless an operator has taken the
    environment out of service.

    While it is amber or red, the guard ``unhealthy_or_operator`` allows ENVIRONMENT_DEGRADED, which the leader
    proposes in HEALTHCHECK and READY. The expiry of a fact does not degrade an environment.
    """

    status: Text
    """``green``, ``amber`` or ``red``. ``amber`` and ``red`` have the same effect."""
    detail: Text = ""
    """What is wrong, as text for people, or empty."""


RequestHashes = Annotated[tuple[Name, ...], Meta(max_length=limits.REQUEST_HASHES_KEPT)]


class AgentReports(Body, frozen=True):
    """Says when an agent without a key has sent what is stored about it, so that no late request replaces that."""

    registered_ms: int = 0
    """When its newest registration reached the cluster, in ms since 1970, or 0."""
    status_ms: int = 0
    """When its newest status or registration reached the cluster, in ms since 1970, or 0."""
    requests: RequestHashes = ()
    """The hashes of its latest idempotency keys, newest last."""


class AgentPresenceFact(Body, frozen=True):
    """Reports that an agent is present.

    Its subject is the agent's principal, or ``whoosh:<id>`` if a node reports an agent that has no key. A node may
    report it, and so may a key with the role ``provider:agent`` or ``provider:*``; the role ``agent`` is not
    enough. A key that is limited to projects may report only keys that are limited to some or all of those
    projects, including itself.

    The agent is present until ``expires_at``, whatever the body says. The guards ``elected_council_below_quorum``
    and ``quorate_or_formed`` count the present members of a council whose ``Council.Formation`` is null. During
    execution, the leader proposes EXECUTION_QUORUM_LOST if they are no majority, and CONTROL_RECOVERED once they
    are. So the members of such a council must keep reporting.

    In a council on the board that the nodes elect, the guard ``seat_vacant`` lets another agent claim the seat of a
    member whose fact has expired. During an election, the leader releases the claim of an absent agent that has no
    key. The fact does not extend the claim to a task.
    """

    name: Name
    """The name that the agent gives itself."""
    capabilities: Annotated[tuple[Name, ...], Meta(max_length=limits.AGENT_CAPABILITIES_MAX)] = ()
    """What the agent can do, in its own words. No guard reads them."""
    endpoint: Address = ""
    """The base URL of the agent's HTTP server, as ``http(s)://host:port``, or empty. The leader sends offers of open
    roles there, if its configuration allows the address."""
    multiaddrs: Annotated[tuple[Address, ...], Meta(max_length=limits.AGENT_ADDRESSES_MAX)] = ()
    """The agent's libp2p multiaddresses, best first."""
    transport: Name = ""
    """The transport that the agent prefers, or empty."""
    certificate_hash: Name = ""
    """The hash of the agent's certificate, in any form, or empty. Nodes pass it on, and do not check it."""
    status: Name = ""
    """The status that the agent reports, in its own words. It does not affect whether the agent is present."""
    reports: AgentReports | None = None
    """Leave it out. Nodes set it for the callers of WHOOSH's routes, since statechart 12."""


class IssueValue(Body, frozen=True):
    """Holds the newest value that a forge's events have shown for one property of an issue."""

    value: Text = ""
    """The value, or a hash of it."""
    updated_ms: int = 0
    """The issue's ``updated_at`` in the newest such event, in ms since 1970, or 0 if there was none."""
    received_ms: int = 0
    """When that event reached the cluster, in ms since 1970. It orders events with the same ``updated_ms``."""


class IssueEventsFact(Body, frozen=True):
    """Records the newest webhooks about an issue, so that they take effect in the forge's order. It needs
    statechart 12, and nodes report it by themselves.

    Its subject is a hash of the issue's identity. Its ``seq`` must be one more than that of the stored fact, or 0 if
    there is none. Its times count from its log entry. It expires after seven days, unless the issue has a task. Beyond
    10,000 such facts, a new one displaces an old one.
    """

    state: IssueValue = IssueValue()
    """Whether the issue is ``open`` or ``closed``."""
    labels: IssueValue = IssueValue()
    """Those of the issue's labels that make it a task or a brief, separated by line breaks."""
    text: IssueValue = IssueValue()
    """A hash of the newest title and text that may be given to agents."""
    reopening: IssueValue = IssueValue()
    """The hash of the event that may reopen the issue's task, or empty since the issue was closed."""
    received: RequestHashes = ()
    """The hashes of the latest events, newest last. Since statechart 13, each may end with that of its delivery id."""
    processed: RequestHashes = ()
    """The hashes of the latest events that must not be acted on again, newest last."""


class HeartbeatFact(Body, frozen=True):
    """Renews the lease of a runner or of a pool of agents, without a record. It needs statechart 11, and has no fields.

    Its subject is ``runner/PROJECT/PRINCIPAL`` or ``pool/PROJECT/PRINCIPAL``. Only that principal may report it, with
    the role that RUNNER_REPORTED or AGENTS_PRESENT needs, after it has proposed that transition with ``heartbeats``.
    If the fact is refused, propose the transition again. The setting ``agent_age_ms`` limits its age.

    It lasts for ``expires_at`` minus ``observed_at``, at most a day. That time counts from its log entry, so a wrong
    clock does not change it. Afterwards, the leader ends the lease with LEASES_EXPIRED.
    """


class LeaseHolder(StrEnum):
    """Says what kind of thing has a lease."""

    RUNNER = "runner"
    POOL = "pool"


class LeaseId(NamedTuple):
    """Names the lease that a heartbeat renews."""

    holder: LeaseHolder
    project: str
    principal: str

    @property
    def subject(self) -> str:
        """Return the subject of the lease's heartbeats."""
        return "/".join(self)

    @classmethod
    def parse(cls, subject: str) -> LeaseId:
        """Read a heartbeat's subject, or raise ``Malformed``."""
        try:
            holder, project, principal = subject.split("/", 2)
            return cls(LeaseHolder(holder), project, principal)
        except ValueError:
            raise Malformed("fact: subject: expected runner/PROJECT/PRINCIPAL or pool/PROJECT/PRINCIPAL") from None

    def explain_denial(self, provider: str, roles: Iterable[str]) -> str | None:
        """Return why a key may not renew this lease, or None if it may."""
        if provider != self.principal:
            return "only the key that has a lease may send its heartbeats"
        needed = ("operator",) if self.holder is LeaseHolder.RUNNER else ("agent", "operator")
        if set(needed).isdisjoint(roles):
            return f"the heartbeat of a {self.holder} needs the role {' or '.join(needed)}"
        return None


KINDS: dict[str, type[Body]] = {
    "license": LicenseFact,
    "beat": BeatFact,
    "bar_report": BarReportFact,
    "policy": PolicyVersionFact,
    "finding": Finding,
    "tool": Tool,
    "capacity": CapacityFact,
    "health": Health,
    "agent": AgentPresenceFact,
}
"""Lists the kinds that every statechart knows. Each has a role and a setting, which released rules derive from this."""
HEARTBEAT_KIND = "heartbeat"
HEARTBEAT_VALID_MS_MAX = 24 * 3_600_000
KINDS_WITH_HEARTBEATS: dict[str, type[Body]] = {**KINDS, HEARTBEAT_KIND: HeartbeatFact}
ISSUE_KIND = "issue"
ALL_KINDS: dict[str, type[Body]] = {**KINDS_WITH_HEARTBEATS, ISSUE_KIND: IssueEventsFact}


def get_age_setting_name(kind: str) -> str:
    """Return the name of the setting that limits how old a fact of this kind may be."""
    return "agent_age_ms" if kind in (HEARTBEAT_KIND, ISSUE_KIND) else f"{kind}_age_ms"


class SubmittedFact(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Holds the JSON body of ``POST /admin/facts``, which is a signed observation of the outside world.

    The cluster keeps only the newest fact for each kind and subject, and the findings that still block. A fact no
    longer counts once its provider's key is revoked, unless that happened because a node left the cluster.
    """

    kind: str
    """``license``, ``beat``, ``bar_report``, ``policy``, ``finding``, ``tool``, ``capacity``, ``health``,
    ``agent``, ``heartbeat`` or ``issue``."""
    subject: str
    """What the fact is about, as the description of its kind defines it: 1 to 200 characters other than NUL. A wrong
    subject may be accepted, and the fact then has no effect."""
    observed_at: int
    """When the observation was made, in ms since 1970. It may be ahead of the cluster's clock by at most the setting
    ``max_skew_ms``, and behind it by at most the setting ``<kind>_age_ms``."""
    seq: int
    """A number from 0 that orders facts with the same ``observed_at``. The pair of ``observed_at`` and ``seq`` must be
    greater than that of the stored fact of this kind and subject."""
    expires_at: int
    """When the fact expires, in ms since 1970. There is no value for "never": with 0 it has already expired."""
    body: dict[str, Any]
    """The observation, with the fields of its ``kind``. Unknown fields are refused."""
    provider: str
    """The principal of the key that signs. Except for a heartbeat, it needs the role ``provider:<kind>`` or
    ``provider:*``."""
    gathered_term: int | None = None
    """Leave it out. Only the leader sets it, to its Raft term, so that the fact is refused in any other term."""
    signature: str | None = None
    """The provider's Ed25519 signature, in base64url without padding (docs/reference/signatures.md#what-is-signed)."""


class StoredFact(msgspec.Struct, frozen=True):
    """Holds an accepted fact, with its provider, its times, and the digest that guards cite."""

    kind: str
    subject: str
    observed_at: int
    seq: int
    expires_at: int
    body: dict[str, Any]
    provider: str
    digest: str
    earlier: tuple[StoredFact, ...] | msgspec.UnsetType = msgspec.UNSET
    """For a finding, the earlier ones about the same content that still blocked it. Since statechart 10."""

    def list_with_earlier(self) -> tuple[StoredFact, ...]:
        """List the earlier facts that are kept with this one, and then this one alone."""
        return (*self.earlier, msgspec.structs.replace(self, earlier=msgspec.UNSET)) if self.earlier else (self,)


_decoder = msgspec.json.Decoder(SubmittedFact)
_ALLOWED_FIELD_VALUES = {
    ("finding", "severity"): ("low", "medium", "high", "quarantine"),
    ("health", "status"): ("green", "amber", "red"),
}
"""Maps a fact's kind and the name of one of its fields to the values of that field that guards understand."""


def decode_fact(sent: bytes, kinds: Mapping[str, type[Body]] = ALL_KINDS) -> SubmittedFact:
    """Decode a fact from the canonical bytes that were sent.

    Raises:
        Malformed: the kind is unknown, or a field is invalid. The reason names the field.
    """
    try:
        fact = _decoder.decode(sent)
    except DECODE_ERRORS as error:
        raise Malformed(f"fact: {error}") from None
    if fact.kind not in kinds:
        raise Malformed(f"fact: unknown kind {fact.kind[:40]!r}; the kinds are {', '.join(sorted(kinds))}")
    if not 0 < len(fact.subject) <= limits.SIGNER_CHARS_MAX or "\0" in fact.subject:
        raise Malformed(f"fact: subject: expected 1 to {limits.SIGNER_CHARS_MAX} characters other than NUL")
    if min(fact.observed_at, fact.seq, fact.expires_at) < 0:
        raise Malformed("fact: observed_at, seq and expires_at must not be negative")
    try:
        msgspec.convert(fact.body, kinds[fact.kind])
    except msgspec.ValidationError as error:
        raise Malformed(f"fact of kind {fact.kind}: {error}") from None
    if fact.kind == HEARTBEAT_KIND:
        LeaseId.parse(fact.subject)
        if not 0 < fact.expires_at - fact.observed_at <= HEARTBEAT_VALID_MS_MAX:
            raise Malformed("fact of kind heartbeat: expires_at must be after observed_at, by at most a day")
    if "reports" in fact.body and ISSUE_KIND not in kinds:
        raise Malformed("fact of kind agent: the field reports needs statechart 12")
    if fact.kind == "agent":  # guards look up the canonical principal, whatever spelling was sent
        return msgspec.structs.replace(fact, subject=normalise(fact.subject))
    return fact


def check_new_fact_values(fact: SubmittedFact, *, any_severity: bool = False) -> None:
    """Check that a newly submitted fact has only values that guards understand.

    These checks are separate from decoding, because the log may hold older facts that would fail them.

    ``any_severity`` means that the active statechart understands every severity.

    Raises:
        Malformed: the fact has a value that guards would misunderstand.
    """
    for (kind, member), words in _ALLOWED_FIELD_VALUES.items():
        is_free = any_severity and member == "severity"
        if fact.kind == kind and not is_free and fact.body[member] not in words:
            found = fact.body[member][:40]
            raise Malformed(f"fact of kind {kind}: {member} is {found!r}; expected one of {', '.join(words)}")
    if fact.kind == "capacity" and fact.body["units_free"] < 0:
        raise Malformed(f"fact of kind capacity: units_free is {fact.body['units_free']}; it must not be negative")


def build_stored_fact(fact: SubmittedFact, provider: str) -> StoredFact:
    """Convert an accepted fact to the form in which it is stored. ``provider`` is the canonical principal."""
    cited = digest("fact", {"kind": fact.kind, "subject": fact.subject, "observed_at": fact.observed_at,
                            "seq": fact.seq, "body": fact.body, "provider": provider})  # fmt: skip
    return StoredFact(fact.kind, fact.subject, fact.observed_at, fact.seq, fact.expires_at, fact.body, provider, cited)


class NewestFacts:
    """Stores the newest fact for each kind and subject. It is immutable, so ``set`` returns a new instance."""

    __slots__ = ("entries",)

    def __init__(self, entries: MerkleMap[StoredFact] | None = None) -> None:
        self.entries: MerkleMap[StoredFact] = MerkleMap() if entries is None else entries

    def get(self, kind: str, subject: str) -> StoredFact | None:
        """Return the newest fact of this ``kind`` and ``subject``, even if it has expired, or None if there is none.

        Guards check the fact's age themselves, against the time stamp of the log entry.
        """
        return self.entries.get(f"{kind}/{subject}")

    def iter_facts_in_same_leaf(self, kind: str, subject: str) -> Iterator[StoredFact]:
        """Yield the other facts that are stored in the same leaf of the Merkle tree as the fact with this ``kind`` and
        ``subject``.

        When that fact arrives, only these facts are checked for removal. There are few of them, and they are the same
        on every node.
        """
        return (
            known for key, known in self.entries.iter_leaf_entries(f"{kind}/{subject}") if key != f"{kind}/{subject}"
        )

    def without_facts(self, outdated: Iterable[StoredFact]) -> NewestFacts:
        """Return a copy of this fact board without the facts in ``outdated``, all of which must be on the board."""
        entries = self.entries
        for known in outdated:
            entries = entries.without_key(f"{known.kind}/{known.subject}")
        return NewestFacts(entries)

    def set(self, fact: StoredFact) -> NewestFacts:
        """Return a copy of the board in which ``fact`` replaces the fact of the same kind and subject."""
        return NewestFacts(self.entries.set(f"{fact.kind}/{fact.subject}", fact))


def explain_fact_refusal(
    fact: SubmittedFact, held: StoredFact | None, *, now_ms: int, max_skew_ms: int, max_age_ms: int, term: int
) -> str | None:
    """Return why ``fact`` may not replace the stored fact ``held`` at this time, or None if it may.

    All times are in milliseconds.
    """
    if held is not None and (fact.observed_at, fact.seq) <= (held.observed_at, held.seq):
        return f"the fact is not newer than the known one, which has observed_at {held.observed_at} and seq {held.seq}"
    if held is not None and "reports" in held.body and "reports" in fact.body and fact.seq <= held.seq:
        return f"the fact was made without knowledge of the known one, which has seq {held.seq}"
    if fact.observed_at > now_ms + max_skew_ms:
        ahead = fact.observed_at - now_ms
        return f"observed_at is {ahead} ms ahead of the cluster's clock; at most {max_skew_ms} ms are allowed"
    if now_ms - fact.observed_at > max_age_ms:
        age, most = duration_text(now_ms - fact.observed_at), duration_text(max_age_ms)
        return f"the fact was observed {age} ago; {fact.kind} facts may be {most} old at most"
    if fact.gathered_term is not None and fact.gathered_term != term:
        return f"the leader of term {fact.gathered_term} gathered this fact, but the term is now {term}"
    return None
