"""Removes records from the nodes, after their retention period or when their project is erased.

Guards cannot see the records, the archive or the sinks. So the leader reads those, and signs a proposal with what it
has found. The guards check that proposal against the retention policy: the removed records must be few enough, old
enough, and archived if the policy requires that.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta
from msgspec.structs import asdict, replace

from swoosh import limits, retention, state
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.errors import Malformed
from swoosh.hlc import HLC, duration_text, format_timestamp
from swoosh.inputs import Inputs, Word, check_hashes
from swoosh.state import Erasure, ProjectRegions, RemovedRecords, RetentionPolicy, RetentionRegion

PositiveInteger = Annotated[int, Meta(ge=1, le=limits.INTEGER_MAX)]

# --- the period -------------------------------------------------------------------------------------------------------


@inputs
class Period(Inputs, frozen=True):
    """Gives the retention period, for which records stay on the nodes."""

    period_ms: Annotated[int, Meta(ge=0, le=limits.RETENTION_MS_MAX)] = 0
    """How long you want records, idempotency keys and finished tasks to stay, in milliseconds. 0 means forever, and any
    other value must be at least 1000."""
    archive: bool = False
    """Whether you want records and tasks removed only after they are archived."""
    allow_short: bool = False
    """It must be true for a period under a day. A request that is retried after the period is applied again."""


@inputs
class ProjectPeriod(Period, frozen=True):
    """Says for how long a project's records stay on the nodes."""

    follow_cluster: bool = False
    """Whether you want the cluster's retention policy to apply. If so, leave out ``period_ms`` and ``archive``."""

    def __post_init__(self) -> None:
        if self.follow_cluster and (self.period_ms or self.archive):
            raise ValueError("follow_cluster: leave out period_ms and archive, since those of the cluster apply")


@guard
def period_sound(c: Context[Period]) -> Verdict:
    """Reads the inputs; refuses a period under a second, and one under a day unless that is allowed."""
    period = c.inputs.period_ms
    if not period:
        return passed("no period is named")
    if period < limits.RETENTION_MS_MIN:
        return refused(f"a period of {period} ms is too short; the shortest is {limits.RETENTION_MS_MIN} ms")
    if period < limits.RETENTION_MS_USUAL_MIN and not c.inputs.allow_short:
        return refused(
            f"a period of {duration_text(period)} is under a day, and a request that is retried after the period is "
            "applied again; name a longer one, or override this with allow_short (--allow-short)"
        )
    return passed(f"the period is {period} ms")


@effect
def set_retention(c: Context[ProjectPeriod]) -> Mapping[str, Any]:
    """Record the project's own retention policy, or remove that policy so that the cluster's policy applies."""
    policy = UNSET if c.inputs.follow_cluster else RetentionPolicy(c.inputs.period_ms, c.inputs.archive)
    return {"retention": replace(c.regions.retention, policy=policy)}


@effect
def set_cluster_retention(c: Context[Period]) -> Mapping[str, Any]:
    """Record the cluster's retention policy, which applies to all projects that have no policy of their own."""
    policy = RetentionPolicy(c.inputs.period_ms, c.inputs.archive) if c.inputs.period_ms else UNSET
    return {"settings": replace(c.registry.cluster.settings, retention=policy)}


# --- gaps in the log's time -------------------------------------------------------------------------------------------


class TimeGapInput(Inputs, frozen=True):
    """Names a span of the log's time that no leader has observed, by its start and its end."""

    start_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)]
    """The start of the span, in milliseconds since 1970. Copy it from ``time_gaps`` in ``GET /health``."""
    end_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)]
    """The end of the span, in milliseconds since 1970. Copy it from the same item of ``time_gaps``."""


@inputs
class TimeGaps(Inputs, frozen=True):
    """Lists spans of the log's time that no leader has observed."""

    gaps: Annotated[tuple[TimeGapInput, ...], Meta(min_length=1, max_length=limits.TIME_GAPS_MAX)]
    """The spans to accept, exactly as ``time_gaps`` in ``GET /health`` has them. The leader refuses any others."""


@effect
def accept_time_gaps(c: Context[TimeGaps]) -> Mapping[str, Any]:
    """Record that an admin has accepted these gaps in the observed time, so that they count toward the age of records.

    Only the newest accepted gaps are kept, because the leader soon forgets an accepted gap.
    """
    settings = c.registry.cluster.settings
    gaps = (*(settings.accepted_gaps or ()), *((gap.start_ms, gap.end_ms) for gap in c.inputs.gaps))
    return {"settings": replace(settings, accepted_gaps=gaps[-limits.TIME_GAPS_MAX :])}


# --- removing records -------------------------------------------------------------------------------------------------


@inputs
class LastRemoved(Inputs, frozen=True):
    """Names the last of a project's old records to remove, and gives the hashes of its chains as of that record."""

    seq: PositiveInteger
    """The ``seq`` of the last WAL record to remove, from ``GET /wal``. It must be 1 to 256 above
    ``Retention.Removed.Seq`` (0 if missing)."""
    index: PositiveInteger
    """The log index of that WAL record, copied from its ``index``."""
    stamp_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)]
    """That WAL record's time in milliseconds since 1970: its ``timestamp`` divided by 1000, rounded down. It must be at
    least the retention period ago."""
    hlc: Word
    """A copy of that WAL record's ``hlc``."""
    record_hash: str
    """The hash of that WAL record: ``sha256-`` and ``H("wal", record)`` (docs/reference/hashes.md)."""
    decision: str
    """The ``dr_id`` of the same transition's Decision Record, from ``GET /decisions``."""
    state_hash: str
    """A copy of that WAL record's ``state_post_hash``."""
    ledger_digest: str
    """The rolling hash of the project's idempotency keys up to that record: ``sha256-`` and 64 lower-case hex digits.
    The leader computes it from ``Retention.Removed.LedgerDigest`` and the records to remove."""
    archived: bool = False
    """Whether the archive has all records up to that one. It must be true if the retention policy has ``Archive``."""

    def __post_init__(self) -> None:
        for name in ("record_hash", "decision", "state_hash", "ledger_digest"):
            check_hashes(name, getattr(self, name))
        try:
            HLC.parse(self.hlc)
        except Malformed as error:
            raise ValueError(error.reason) from None


@guard
def records_expired(c: Context[LastRemoved]) -> Verdict:
    """Reads the current policy and the time; refuses records that are too new, already removed, too many for one
    step, or not archived although the policy wants that."""
    sent, policy = c.inputs, retention.get_retention_policy(c.registry.cluster, c.regions)
    first = c.regions.retention.removed.seq + 1 if c.regions.retention.removed else 1
    last = min(first + limits.REMOVED_RECORDS_MAX - 1, c.before.seq)
    if not policy.period_ms:
        return refused(f"{c.project} keeps everything; an admin can set a period with `swoosh retention`")
    if not first <= sent.seq <= last or HLC.parse(sent.hlc) > HLC.parse(c.regions.hlc_last.hlc):
        return refused(f"the step must name one of the records {first} to {last}, with its own HLC")
    if sent.stamp_ms + policy.period_ms > c.now_ms:
        return refused(f"record {sent.seq} stays until {format_timestamp(sent.stamp_ms + policy.period_ms)}")
    if policy.archive and not sent.archived:
        return refused(f"the records of {c.project} must be archived before they are removed")
    return passed(f"records {first} to {sent.seq} are older than {policy.period_ms} ms")


@effect
def remove_records(c: Context[LastRemoved]) -> Mapping[str, Any]:
    """Record the last removed record, and the hashes from which the project's hash chains now start.

    Each node's store deletes the records and their idempotency keys when it applies this step.
    """
    last = {name: value for name, value in asdict(c.inputs).items() if name != "archived"}
    return {"retention": replace(c.regions.retention, removed=RemovedRecords(**last))}


# --- erasing a project ------------------------------------------------------------------------------------------------


@guard
def project_closed(c: Context[object]) -> Verdict:
    """Reads the lifecycle; refuses a project that has not ended."""
    if c.regions.lifecycle.phase != "TERMINATED":
        return refused(
            f"{c.project} is in use; only a closed project can be erased, so close it first (PROJECT_CLOSED)"
        )
    return passed(f"{c.project} is closed")


@effect
def erase_project(c: Context[object]) -> Mapping[str, Any]:
    """Empty every region, and remove all earlier records. The project keeps its id, and stays closed."""
    before, blank, held = c.before, ProjectRegions(), c.regions.meta
    # Only those that are not empty. Else the rows to write would depend on whether a node has read its state from disk.
    used = [name for name, region in state.get_regions_in_use(c.regions).items() if region != getattr(blank, name)]
    names = [name for name in used if name not in ("epoch", "hlc_last")]
    removed = RemovedRecords(
        seq=before.seq,
        index=c.log_index,
        stamp_ms=c.now_ms,
        hlc=c.regions.hlc_last.hlc,
        record_hash=before.wal_head,
        decision=before.dr_head,
        state_hash=before.state_hash,
        ledger_digest=before.ledger_digest,
    )
    return {
        **{name: getattr(blank, name) for name in names},
        "meta": state.MetaRegion(
            held.phase, held.version, held.schema_hash, held.chart_hash, c.project, held.created_hlc
        ),
        "lifecycle": state.LifecycleRegion(phase=c.regions.lifecycle.phase),
        "retention": RetentionRegion(removed=removed, erasure=Erasure(c.principal, c.now_ms, c.log_index)),
    }
