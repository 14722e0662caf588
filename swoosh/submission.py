"""SubmissionRecord: the record of a submission for SLURP, made from its WAL record and the state after it.

It never holds content: artifacts are listed by hash and address. Every replica holds identical bytes, and the id is the
hash of the record without it, as with Decision Records.
"""

from __future__ import annotations

from typing import Any

import msgspec

from swoosh import canonical, decision
from swoosh.errors import UNREADABLE, Corrupt
from swoosh.hashing import PREFIX, digest, digest_hex
from swoosh.state import Project, ProjectRegions
from swoosh.wal import WalRecord

SCHEMA = "swoosh.submission.v1"
SUBMITTED = "EXECUTION_SUBMITTED"
SUBMITTING = (SUBMITTED, "CYCLE_SUBMITTED")
"""The transitions that have a submission record."""


class Artifact(msgspec.Struct, frozen=True):
    """One artifact of a submission."""

    ucxl_address: str
    content_hash: str


class Delivered(msgspec.Struct, frozen=True):
    """One task that a council on the board has delivered. ``DeliveredWork`` explains the fields."""

    task: str
    commit: str
    merged: str
    pull_request: str


class SubmissionRecord(msgspec.Struct, frozen=True):
    """A submission: the signer, the artifacts, the plan and the window.

    ``content_hash`` is the typed hash of the artifacts' hashes in the order given, ``decision`` the id of the Decision
    Record that justifies it, ``evidence`` as the submitter gave it. A council on the board lists the commits and pull
    requests that it has ``delivered``, and that list is its artifact.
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
    delivered: tuple[Delivered, ...] | msgspec.UnsetType = msgspec.UNSET


def derive(record: WalRecord, dr_id: str, after: Project) -> SubmissionRecord | None:
    """The submission that ``record`` accepted, from the state ``after`` it; None if it accepted something else."""
    if record.transition_name not in SUBMITTING or not isinstance(after.regions, ProjectRegions):
        return None
    submitted = after.regions.execution.submissions[-1]
    artifacts = [Artifact(_artifact_address(record, each), each) for each in submitted.artifacts]
    fields: dict[str, Any] = {
        "schema": SCHEMA,
        "ucxl_address": ucxl_address(record.project, record.seq),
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
        fields["delivered"] = tuple(Delivered(*msgspec.structs.astuple(each)) for each in plan.board.delivered)
    return SubmissionRecord(submission_id=PREFIX + digest_hex("submission", canonical.encode(fields)), **fields)


def encode(submission: SubmissionRecord) -> bytes:
    """Canonical bytes: what is stored and delivered."""
    return canonical.encode(submission)


def check(data: bytes | None, record: WalRecord, dr_id: str) -> None:
    """Check the stored submission of ``record``. Only a replay can check its content.

    Raises:
        Corrupt: it is missing or should not exist, its id does not match its content, or it names another decision.
    """
    if (data is not None) != (record.transition_name in SUBMITTING):
        raise Corrupt(f"{record.transition_name} has {'no' if data is None else 'a'} submission record")
    if data is None:
        return
    try:
        held = msgspec.json.decode(data, type=SubmissionRecord)
    except UNREADABLE as error:
        raise Corrupt(f"submission record does not decode: {error}") from None
    fields = {name: value for name, value in msgspec.to_builtins(held).items() if name != "submission_id"}
    found = PREFIX + digest_hex("submission", canonical.encode(fields))
    if found != held.submission_id:
        raise Corrupt(f"submission record: it says {held.submission_id} and hashes to {found}")
    if held.decision != dr_id:
        raise Corrupt(f"submission record: it names decision {held.decision}, expected {dr_id}")


def ucxl_address(project: str, seq: int) -> str:
    """The strict UCXL address of the submission accepted by a project's n-th record."""
    return f"ucxl://swoosh:orchestrator@{decision.component(project)}:submission/*~{seq}/submission.json"


def _artifact_address(record: WalRecord, content_hash: str) -> str:
    artifacts = ucxl_address(record.project, record.seq).removesuffix("submission.json")
    return f"{artifacts}artifacts/{content_hash.removeprefix(PREFIX)}"
