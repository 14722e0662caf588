"""Facts: signed observations of the outside world, and the board that keeps the newest of each.

Guards know the outside world only through facts (Brief §17: cached, signed facts). A fact enters through the log, so
that every replica uses the same one. It replaces the stored fact only if it is newer, so sending an old one again
changes nothing. Bodies hold integers, never floats; times are milliseconds since 1970 UTC.

A fact leaves the board a day after it can no longer matter: when another fact arrives, the outdated ones in its leaf of
the tree are removed. All nodes therefore remove the same facts at the same entry, need no clock, and search only one
leaf. The fact about the cluster's license always matters: a denial holds until the authority says otherwise.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Annotated, Any

import msgspec
from msgspec import Meta

from swoosh import limits
from swoosh.errors import UNDECODABLE, Malformed
from swoosh.hashing import digest
from swoosh.hlc import duration_text
from swoosh.merkle import MerkleMap
from swoosh.principal import normalise

Name = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
Address = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]
Text = Annotated[str, Meta(max_length=limits.TEXT_CHARS_MAX)]

KEPT_MS = 24 * 3_600_000
"""How long a fact stays on the board after it can no longer matter."""


class Body(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Base of the fact bodies; one subclass per kind."""


class License(Body, frozen=True):
    """The cluster's license, from the license server KACHING or from a file. Subject: the cluster id. ``denied`` means
    that the server has refused the license, not that it failed to answer."""

    license_id: Text
    status: Text  # active | grace | suspended | expired | denied
    valid_until: int
    grace_until: int = 0
    features: tuple[Name, ...] = ()
    max_nodes: int | None = None
    token_fingerprint: Text = ""


class Beat(Body, frozen=True):
    """One beat of BACKBEAT, whose phase decides which windows are open. Subject: ``backbeat``. ``tempo_mbpm`` is in
    thousandths of a beat per minute."""

    cluster_id: Text
    beat_index: int
    downbeat: bool
    phase: Text  # plan | execute | review
    deadline_at: int
    tempo_mbpm: int
    window_id: Text


class BarReport(Body, frozen=True):
    """BACKBEAT's report on the latest bar, a group of beats. Subject: ``backbeat``, so that only one report is kept."""

    window_id: Text
    from_beat: int
    to_beat: int
    agents_reporting: int = 0
    on_time_reviews: int = 0
    help_promises_fulfilled: int = 0
    secret_rotations_ok: bool = True
    drift_ms: int = 0


class PolicyFile(Body, frozen=True):
    """The version and hash of the leader's policy. Subject: ``policy``."""

    version: Text
    policy_hash: Text


class Finding(Body, frozen=True):
    """What a scanner found in one version of a project's content. Subject: the content hash."""

    rule: Text
    severity: Text  # low | medium | high | critical | quarantine
    location: Text = ""
    value_hash: Text = ""
    policy_version: Text = ""


class Tool(Body, frozen=True):
    """The result of probing an MCP server. Subject: the tool's name. ``reachable`` is true once its answers have
    stayed the same for the setting ``tool_dwell_ms``."""

    reachable: bool
    version: Text
    tools_hash: Text = ""
    name: Text = ""  # the name that the server reports
    protocol_version: Text = ""
    detail: Text = ""  # why it does not count as reachable


class Capacity(Body, frozen=True):
    """How many units are free for the assets of environments. Subject: the pool's name (``default``)."""

    units_free: int


class Health(Body, frozen=True):
    """Health of a project's environment. Subject: the project id."""

    status: Text  # green | amber | red
    detail: Text = ""


class Agent(Body, frozen=True):
    """An agent is present. Subject: its principal, or ``whoosh:<id>`` if a node reports an agent that has no key."""

    name: Name
    capabilities: Annotated[tuple[Name, ...], Meta(max_length=limits.AGENT_CAPABILITIES_MAX)] = ()
    endpoint: Address = ""  # base URL of its HTTP server
    multiaddrs: Annotated[tuple[Address, ...], Meta(max_length=limits.AGENT_ADDRESSES_MAX)] = ()  # best first
    transport: Name = ""  # the transport that it prefers
    certificate_hash: Name = ""
    status: Name = ""  # the status that it reports, in its own words


KINDS: dict[str, type[Body]] = {
    "license": License,
    "beat": Beat,
    "bar_report": BarReport,
    "policy": PolicyFile,
    "finding": Finding,
    "tool": Tool,
    "capacity": Capacity,
    "health": Health,
    "agent": Agent,
}


class Fact(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The JSON object of ``POST /admin/facts``. Only the leader sets ``gathered_term``, to its Raft term."""

    kind: str
    subject: str
    observed_at: int
    seq: int
    expires_at: int
    body: dict[str, Any]
    provider: str
    gathered_term: int | None = None
    signature: str | None = None


class Known(msgspec.Struct, frozen=True):
    """A fact on the board: who said it, when, and the digest guards cite."""

    kind: str
    subject: str
    observed_at: int
    seq: int
    expires_at: int
    body: dict[str, Any]
    provider: str
    digest: str


_decoder = msgspec.json.Decoder(Fact)
_WORDS = {
    ("finding", "severity"): ("low", "medium", "high", "quarantine"),
    ("health", "status"): ("green", "amber", "red"),
}
"""{(kind, field): the words that guards know}."""


def decode(sent: bytes) -> Fact:
    """A Fact from canonical bytes as sent.

    Raises:
        Malformed: unknown kind, or members that do not fit; the reason names the member.
    """
    try:
        fact = _decoder.decode(sent)
    except UNDECODABLE as error:
        raise Malformed(f"fact: {error}") from None
    if fact.kind not in KINDS:
        raise Malformed(f"fact: unknown kind {fact.kind[:40]!r}; the kinds are {', '.join(sorted(KINDS))}")
    if not 0 < len(fact.subject) <= limits.SIGNER_CHARS_MAX or "\0" in fact.subject:
        raise Malformed(f"fact: subject: expected 1 to {limits.SIGNER_CHARS_MAX} characters other than NUL")
    if min(fact.observed_at, fact.seq, fact.expires_at) < 0:
        raise Malformed("fact: observed_at, seq and expires_at must not be negative")
    try:
        msgspec.convert(fact.body, KINDS[fact.kind])
    except msgspec.ValidationError as error:
        raise Malformed(f"fact of kind {fact.kind}: {error}") from None
    if fact.kind == "agent":  # guards look up the canonical principal, whatever spelling was sent
        return msgspec.structs.replace(fact, subject=normalise(fact.subject))
    return fact


def check_new(fact: Fact, *, any_severity: bool = False) -> None:
    """Check what only matters for a new fact; the log may hold older ones that do not pass. ``any_severity``: the chart
    in force understands every word for it.

    Raises:
        Malformed: a word or a number that guards would misunderstand.
    """
    for (kind, member), words in _WORDS.items():
        is_free = any_severity and member == "severity"
        if fact.kind == kind and not is_free and fact.body[member] not in words:
            found = fact.body[member][:40]
            raise Malformed(f"fact of kind {kind}: {member} is {found!r}; expected one of {', '.join(words)}")
    if fact.kind == "capacity" and fact.body["units_free"] < 0:
        raise Malformed(f"fact of kind capacity: units_free is {fact.body['units_free']}; it must not be negative")


def known(fact: Fact, provider: str) -> Known:
    """The board's form of an accepted fact; ``provider`` is the canonical principal."""
    cited = digest("fact", {"kind": fact.kind, "subject": fact.subject, "observed_at": fact.observed_at,
                            "seq": fact.seq, "body": fact.body, "provider": provider})  # fmt: skip
    return Known(fact.kind, fact.subject, fact.observed_at, fact.seq, fact.expires_at, fact.body, provider, cited)


class FactBoard:
    """The newest fact per (kind, subject). Immutable; ``set`` gives a new board."""

    __slots__ = ("entries",)

    def __init__(self, entries: MerkleMap[Known] | None = None) -> None:
        self.entries: MerkleMap[Known] = MerkleMap() if entries is None else entries

    def get(self, kind: str, subject: str) -> Known | None:
        """The newest fact, however old; guards judge its age by the stamp."""
        return self.entries.get(f"{kind}/{subject}")

    def beside(self, kind: str, subject: str) -> Iterator[Known]:
        """The facts that share a leaf of the tree with this one: a few, and the same on every node."""
        return (known for key, known in self.entries.beside(f"{kind}/{subject}") if key != f"{kind}/{subject}")

    def without(self, outdated: Iterable[Known]) -> FactBoard:
        """The board without these facts. It must hold them."""
        entries = self.entries
        for known in outdated:
            entries = entries.without(f"{known.kind}/{known.subject}")
        return FactBoard(entries)

    def set(self, fact: Known) -> FactBoard:
        """The board with ``fact`` in place of what it held for its kind and subject."""
        return FactBoard(self.entries.set(f"{fact.kind}/{fact.subject}", fact))


def refusal(fact: Fact, held: Known | None, *, now_ms: int, max_skew_ms: int, max_age_ms: int, term: int) -> str | None:
    """Why ``fact`` may not replace ``held`` at this stamp, or None. All times in milliseconds."""
    if held is not None and (fact.observed_at, fact.seq) <= (held.observed_at, held.seq):
        return f"the fact is not newer than the known one, which has observed_at {held.observed_at} and seq {held.seq}"
    if fact.observed_at > now_ms + max_skew_ms:
        ahead = fact.observed_at - now_ms
        return f"observed_at is {ahead} ms ahead of the cluster's clock; at most {max_skew_ms} ms are allowed"
    if now_ms - fact.observed_at > max_age_ms:
        age, most = duration_text(now_ms - fact.observed_at), duration_text(max_age_ms)
        return f"the fact was observed {age} ago; {fact.kind} facts may be {most} old at most"
    if fact.gathered_term is not None and fact.gathered_term != term:
        return f"the leader of term {fact.gathered_term} gathered this fact, but the term is now {term}"
    return None
