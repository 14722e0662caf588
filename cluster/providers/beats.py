"""Defines the messages of BACKBEAT as their schemas do: INT-A BeatFrame, INT-B StatusClaim and INT-C BarReport.

A frame, and an issue in a report, may not have fields that the schema does not name. A report may have further fields,
since its schema names more fields than this module defines. Everything that the schema accepts is accepted, except
numbers that a fact cannot hold (above 2^53 - 1 in magnitude). The bodies of facts hold integers only, so tempo is in
thousandths of a beat per minute, and times are in milliseconds.

BACKBEAT's implementation notes differ from its schemas: the clock begins with Unix milliseconds, and the phase
`execute` is called `work`. Both forms are accepted.

The module `backbeat` decides what to do with a message that is new, old or from another cluster.
"""

import math
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any

import msgspec
from msgspec import Meta, Struct

from swoosh import facts
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.limits import INTEGER_MAX

MESSAGE_BYTES_MAX = 64 * 1024
BEAT_PHASES = ("plan", "execute", "review")
"""Lists the phases of a BACKBEAT beat, in order."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)

# `\Z`, because `$` would accept a line feed at the end.
CLUSTER_NAME_PATTERN = r"^[a-zA-Z0-9_-]{1,64}\Z"
AGENT_NAME_PATTERN = r"^[a-zA-Z0-9_:-]{1,128}\Z"
BeatIndex = Annotated[int, Meta(ge=0, le=INTEGER_MAX)]
Count = Annotated[int, Meta(ge=0, le=INTEGER_MAX)]
Hlc = Annotated[str, Meta(pattern=r"^[0-9a-fA-F]{4,16}(:[0-9a-fA-F]{1,16}){2}\Z")]
WindowId = Annotated[str, Meta(pattern=r"^[0-9a-fA-F]{32}\Z")]


class BeatFrame(
    Struct, frozen=True, forbid_unknown_fields=True, kw_only=True, tag_field="type", tag="backbeat.beatframe.v1"
):
    """Holds the message that BACKBEAT's Pulse service sends at each beat (INT-A).

    ``deadline_at`` is the end of the current phase, and not of the whole beat.
    """

    cluster_id: Annotated[str, Meta(pattern=CLUSTER_NAME_PATTERN)]
    beat_index: BeatIndex
    downbeat: bool
    phase: str
    hlc: Hlc
    deadline_at: Annotated[datetime, Meta(tz=True)]
    tempo_bpm: Annotated[float, Meta(ge=0.1, le=1000)]
    window_id: WindowId
    metadata: dict[str, Any] = {}

    def __post_init__(self) -> None:
        if self.phase == "work":
            msgspec.structs.force_setattr(self, "phase", "execute")
        if self.phase not in BEAT_PHASES:
            raise ValueError(f"phase: expected one of {', '.join(BEAT_PHASES)}, got {self.phase[:20]!r}")
        if not math.isclose(self.tempo_bpm * 10, round(self.tempo_bpm * 10), rel_tol=0, abs_tol=1e-9):
            raise ValueError(f"tempo_bpm: expected a multiple of 0.1, got {self.tempo_bpm!r}")

    def to_fact_body(self) -> facts.BeatFact:
        """Convert the frame to the body of a `beat` fact."""
        return facts.BeatFact(
            cluster_id=self.cluster_id,
            beat_index=self.beat_index,
            downbeat=self.downbeat,
            phase=self.phase,
            deadline_at=(self.deadline_at - _EPOCH) // _MILLISECOND,
            tempo_mbpm=round(self.tempo_bpm * 10) * 100,
            window_id=self.window_id,
        )


class BarReportIssue(Struct, frozen=True, forbid_unknown_fields=True):
    """Describes one kind of problem in a BACKBEAT bar, which is a group of beats, and counts how often it occurred."""

    severity: str
    category: str
    count: Count


class BarReport(Struct, frozen=True, kw_only=True, tag_field="type", tag="backbeat.barreport.v1"):
    """Holds the report that BACKBEAT's Reverb service sends about a finished bar, which is a group of beats (INT-C).

    The bar includes both ``from_beat`` and ``to_beat``.
    """

    window_id: WindowId
    from_beat: BeatIndex
    to_beat: BeatIndex
    agents_reporting: Count
    on_time_reviews: Count
    help_promises_fulfilled: Count
    secret_rotations_ok: bool
    tempo_drift_ms: Annotated[float, Meta(ge=-INTEGER_MAX, le=INTEGER_MAX)]
    issues: Annotated[tuple[BarReportIssue, ...], Meta(max_length=100)] = ()

    def __post_init__(self) -> None:
        if self.from_beat > self.to_beat:
            raise ValueError(f"to_beat: {self.to_beat} is before from_beat, {self.from_beat}")

    def to_fact_body(self) -> facts.BarReportFact:
        """Convert the report to the body of a `bar_report` fact."""
        return facts.BarReportFact(
            window_id=self.window_id,
            from_beat=self.from_beat,
            to_beat=self.to_beat,
            agents_reporting=self.agents_reporting,
            on_time_reviews=self.on_time_reviews,
            help_promises_fulfilled=self.help_promises_fulfilled,
            secret_rotations_ok=self.secret_rotations_ok,
            drift_ms=round(self.tempo_drift_ms),
        )


class BackbeatStatusMessage(
    Struct, frozen=True, forbid_unknown_fields=True, kw_only=True, tag_field="type", tag="backbeat.statusclaim.v1"
):
    """Holds the status that an agent publishes to BACKBEAT at each beat (INT-B).

    Only the fields that SWOOSH fills in are defined.
    """

    agent_id: Annotated[str, Meta(pattern=AGENT_NAME_PATTERN)]
    beat_index: BeatIndex
    state: str  # idle | planning | executing | reviewing | completed | failed | blocked | helping
    notes: Annotated[str, Meta(max_length=256)]
    hlc: Hlc


class LegacyBeatFormatError(Malformed):
    """Signals that a message has the old ``{bar, beat}`` format, which BACKBEAT used before its BeatFrame schema."""


_decoder: msgspec.json.Decoder[BeatFrame | BarReport] = msgspec.json.Decoder(BeatFrame | BarReport)


def decode_backbeat_message(data: bytes) -> BeatFrame | BarReport:
    """Decode a BACKBEAT message, which is either a beat frame or a bar report.

    Raise ``LegacyBeatFormatError`` if the message has the old ``{bar, beat}`` format. Raise ``Malformed``, naming the
    field, if the message has another type or does not match its schema.
    """
    if len(data) > MESSAGE_BYTES_MAX:
        raise Malformed(f"backbeat: {len(data)} bytes; at most {MESSAGE_BYTES_MAX} are read")
    try:
        return _decoder.decode(data)
    except DECODE_OR_DEPTH_ERRORS as error:
        if _has_legacy_format(data):
            raise LegacyBeatFormatError("backbeat: a {bar, beat} message from before INT-A") from None
        raise Malformed(f"backbeat: {error}") from None


def _has_legacy_format(data: bytes) -> bool:
    try:
        document = msgspec.json.decode(data)
    except DECODE_OR_DEPTH_ERRORS:
        return False
    return isinstance(document, dict) and "type" not in document and {"bar", "beat"} <= set(document)
