"""Derives the record of a submission to SLURP from its WAL record and the state after it.

The record never holds content: artifacts are listed by hash and address. Every replica holds identical bytes. As with
Decision Records, the id is the hash of the record without the id.
"""

from typing import Any

import msgspec

from swoosh import canonical, decision
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.hashing import HASH_PREFIX, compute_hex_digest, digest
from swoosh.state import Project, ProjectRegions
from swoosh.wal import WalRecord

SUBMISSION_RECORD_SCHEMA = "swoosh.submission.v1"
SUBMITTED_TRANSITION = "EXECUTION_SUBMITTED"
SUBMITTING_TRANSITIONS = (SUBMITTED_TRANSITION, "CYCLE_SUBMITTED", "EXECUTION_SUBMISSION_FORWARDED")
"""Lists the transitions for which a submission record is stored."""


class Artifact(msgspec.Struct, frozen=True):
    """Identifies one artifact of a submission by its address and its hash."""

    ucxl_address: str
    content_hash: str


class DeliveredTaskRecord(msgspec.Struct, frozen=True):
    """Describes, in a submission record, one task that a council on the board has delivered.

    ``DeliveredWork`` explains the fields.
    """

    task: str
    commit: str
    merged: str
    pull_request: str


class SlurpSubmissionRecord(msgspec.Struct, frozen=True):
    """Records a council's submission to SLURP: the signer, the artifacts, the plan and the time window.

    ``content_hash`` is the typed hash of the artifacts' hashes, in the order given. ``decision`` is the id of the
    Decision Record that justifies the submission, and ``evidence`` is as the submitter gave it. A council that works on
    the task board lists its commits and pull requests in ``delivered``, and that list is its artifact.
    """

    schema: str
    submission_id: str
    ucxl_address: str
    project: str
    content_hash: str
    plan_hash: str
    artifacts: tuple[Artifact, ...]
    evidence: tuple[str, ...]
    submitted_by: str
    window_id: str
    hlc: str
    decision: str
    delivered: tuple[DeliveredTaskRecord, ...] | msgspec.UnsetType = msgspec.UNSET


def derive_submission_record(record: WalRecord, dr_id: str, after: Project) -> SlurpSubmissionRecord | None:
    """Derive the submission record for the WAL ``record``, from the project's state ``after`` that record.

    Return None if the record's transition submits nothing.
    """
    if record.transition_name not in SUBMITTING_TRANSITIONS or not isinstance(after.regions, ProjectRegions):
        return None
    submitted = after.regions.execution.submissions[-1]
    artifacts = [Artifact(_format_artifact_address(record, each), each) for each in submitted.artifacts]
    fields: dict[str, Any] = {
        "schema": SUBMISSION_RECORD_SCHEMA,
        "ucxl_address": format_submission_address(record.project, record.seq),
        "project": record.project,
        "content_hash": digest("artifacts", submitted.artifacts),
        "plan_hash": submitted.plan_hash,
        "artifacts": tuple(artifacts),
        "evidence": record.evidence,
        "submitted_by": submitted.submitter,
        "window_id": submitted.window_id,
        "hlc": record.hlc,
        "decision": dr_id,
    }
    if (plan := after.regions.execution.plan) and plan.board:
        fields["delivered"] = tuple(
            DeliveredTaskRecord(*msgspec.structs.astuple(each)) for each in plan.board.delivered
        )
    return SlurpSubmissionRecord(
        submission_id=HASH_PREFIX + compute_hex_digest("submission", canonical.encode(fields)), **fields
    )


def encode(submission: SlurpSubmissionRecord) -> bytes:
    """Encode a submission record as the canonical bytes that are stored and delivered."""
    return canonical.encode(submission)


def check(data: bytes | None, record: WalRecord, dr_id: str) -> None:
    """Check that a stored submission record is consistent with the WAL ``record`` that it belongs to.

    ``data`` is the stored submission record, or None if there is none. ``dr_id`` is the id of the WAL record's Decision
    Record. The submission's content can be checked only by replaying the log.

    Raises:
        CorruptDataError: the submission record is missing or should not exist, its id does not match its content, or it
            names another Decision Record.
    """
    if (data is not None) != (record.transition_name in SUBMITTING_TRANSITIONS):
        raise CorruptDataError(f"{record.transition_name} has {'no' if data is None else 'a'} submission record")
    if data is None:
        return
    try:
        held = msgspec.json.decode(data, type=SlurpSubmissionRecord)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"submission record does not decode: {error}") from None
    fields = {name: value for name, value in msgspec.to_builtins(held).items() if name != "submission_id"}
    found = HASH_PREFIX + compute_hex_digest("submission", canonical.encode(fields))
    if found != held.submission_id:
        raise CorruptDataError(f"submission record: it says {held.submission_id} and hashes to {found}")
    if held.decision != dr_id:
        raise CorruptDataError(f"submission record: it names decision {held.decision}, expected {dr_id}")


def format_submission_address(project: str, seq: int) -> str:
    """Format the UCXL address of a submission, in the strict grammar.

    ``seq`` is the sequence number of the project's record that accepted the submission.
    """
    return f"ucxl://swoosh:orchestrator@{decision.to_ucxl_component(project)}:submission/*~{seq}/submission.json"


def _format_artifact_address(record: WalRecord, content_hash: str) -> str:
    artifacts = format_submission_address(record.project, record.seq).removesuffix("submission.json")
    return f"{artifacts}artifacts/{content_hash.removeprefix(HASH_PREFIX)}"
