"""Reads results and reasons back for WHOOSH's callers: from their reports, or else from the state."""

from typing import Any

import msgspec

from cluster.node.node import Node
from swoosh import reports
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.reports import JsonArtifact, StepReport
from swoosh.state import ReportReference


def read_report(node: Node, project_id: str, reference: ReportReference | msgspec.UnsetType) -> StepReport | None:
    """Return the report that ``reference`` names. Return None if there is none, or if it has just been removed."""
    data = node.store.read_report(project_id, reference.seq) if reference else None
    return None if data is None else reports.decode_report(data)


def build_artifact_fields(report: StepReport) -> dict[str, Any]:
    """Return the response fields with the artifacts and the further texts of a report."""
    return {"artifacts": list(map(_decode_artifact, report.artifacts)), "details": report.details}


def _decode_artifact(artifact: str | JsonArtifact) -> object:
    if isinstance(artifact, str):
        return artifact
    try:
        return msgspec.json.decode(artifact.json)
    except DECODE_OR_DEPTH_ERRORS:
        return artifact.json
