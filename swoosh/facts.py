"""Defines facts, which are signed observations of the outside world, and the board that keeps the newest of each.

Guards know the outside world only through facts (Brief §17: cached, signed facts). A fact enters through the log, so
that every replica uses the same one. It replaces the stored fact only if it is newer, so sending an old one again
changes nothing. Bodies hold integers, never floats, and times are milliseconds since 1970 UTC.

A fact leaves the board a day after it can no longer matter: when another fact arrives, the outdated ones in its leaf of
the tree are removed. All nodes therefore remove the same facts at the same entry, need no clock, and search only one
leaf. The fact about the cluster's license always matters, because a denial holds until the authority says otherwise.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Annotated, Any

import msgspec
from msgspec import Meta

from swoosh import limits
from swoosh.errors import DECODE_ERRORS, Malformed
from swoosh.hashing import digest
from swoosh.hlc import duration_text
from swoosh.merkle import MerkleMap
from swoosh.old_names import restore_old_names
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

    Its subject is the cluster id. ``denied`` means that the server has refused the license, not that it failed to
    respond.
    """

    license_id: Text
    status: Text  # active | grace | suspended | expired | denied
    valid_until: int
    grace_until: int = 0
    features: tuple[Name, ...] = ()
    max_nodes: int | None = None
    token_fingerprint: Text = ""


class BeatFact(Body, frozen=True):
    """Reports one beat of BACKBEAT, whose phase decides which windows are open.

    Its subject is ``backbeat``. ``tempo_mbpm`` is in thousandths of a beat per minute.
    """

    cluster_id: Text
    beat_index: int
    downbeat: bool
    phase: Text  # plan | execute | review
    deadline_at: int
    tempo_mbpm: int
    window_id: Text


class BarReportFact(Body, frozen=True):
    """Holds BACKBEAT's report on the latest bar, which is a group of beats.

    Its subject is ``backbeat``, so that only one report is kept.
    """

    window_id: Text
    from_beat: int
    to_beat: int
    agents_reporting: int = 0
    on_time_reviews: int = 0
    help_promises_fulfilled: int = 0
    secret_rotations_ok: bool = True
    drift_ms: int = 0


class PolicyVersionFact(Body, frozen=True):
    """Reports the version and hash of the leader's policy. Its subject is ``policy``."""

    version: Text
    policy_hash: Text


class Finding(Body, frozen=True):
    """Reports a scanner's finding in one version of a project's content. Its subject is the content hash."""

    rule: Text
    severity: Text  # low | medium | high | critical | quarantine
    location: Text = ""
    value_hash: Text = ""
    policy_version: Text = ""


class Tool(Body, frozen=True):
    """Reports the result of probing an MCP server.

    Its subject is the tool's name. ``reachable`` is true once the server's responses have stayed the same for the
    setting ``tool_dwell_ms``.
    """

    reachable: bool
    version: Text
    tools_hash: Text = ""
    name: Text = ""  # the name that the server reports
    protocol_version: Text = ""
    detail: Text = ""  # why it does not count as reachable


class CapacityFact(Body, frozen=True):
    """Reports how many units are free for the assets of environments. Its subject is the pool's name (``default``)."""

    units_free: int


class Health(Body, frozen=True):
    """Reports the health of a project's environment. Its subject is the project id."""

    status: Text  # green | amber | red
    detail: Text = ""


class AgentPresenceFact(Body, frozen=True):
    """Reports that an agent is present.

    Its subject is the agent's principal, or ``whoosh:<id>`` if a node reports an agent that has no key.
    """

    name: Name
    capabilities: Annotated[tuple[Name, ...], Meta(max_length=limits.AGENT_CAPABILITIES_MAX)] = ()
    endpoint: Address = ""  # base URL of its HTTP server
    multiaddrs: Annotated[tuple[Address, ...], Meta(max_length=limits.AGENT_ADDRESSES_MAX)] = ()  # best first
    transport: Name = ""  # the transport that it prefers
    certificate_hash: Name = ""
    status: Name = ""  # the status that it reports, in its own words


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


class SubmittedFact(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Holds the JSON body of ``POST /admin/facts``. Only the leader sets ``gathered_term``, to its Raft term."""

    kind: str
    subject: str
    observed_at: int
    seq: int
    expires_at: int
    body: dict[str, Any]
    provider: str
    gathered_term: int | None = None
    signature: str | None = None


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


_decoder = msgspec.json.Decoder(SubmittedFact)
_ALLOWED_FIELD_VALUES = {
    ("finding", "severity"): ("low", "medium", "high", "quarantine"),
    ("health", "status"): ("green", "amber", "red"),
}
"""Maps a fact's kind and the name of one of its fields to the values of that field that guards understand."""


def decode_fact(sent: bytes) -> SubmittedFact:
    """Decode a fact from the canonical bytes that were sent.

    Raises:
        Malformed: the kind is unknown, or a field is invalid. The reason names the field.
    """
    try:
        fact = _decoder.decode(sent)
    except DECODE_ERRORS as error:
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
    if fact.observed_at > now_ms + max_skew_ms:
        ahead = fact.observed_at - now_ms
        return f"observed_at is {ahead} ms ahead of the cluster's clock; at most {max_skew_ms} ms are allowed"
    if now_ms - fact.observed_at > max_age_ms:
        age, most = duration_text(now_ms - fact.observed_at), duration_text(max_age_ms)
        return f"the fact was observed {age} ago; {fact.kind} facts may be {most} old at most"
    if fact.gathered_term is not None and fact.gathered_term != term:
        return f"the leader of term {fact.gathered_term} gathered this fact, but the term is now {term}"
    return None


restore_old_names(__name__)
