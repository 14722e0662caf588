"""Reads results and reasons back for WHOOSH's callers: from their reports, or else from the state.

A list reads one report at a time while it is sent, so that long results never fill the memory.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec
from aiohttp import web

from cluster.http import responses
from cluster.http.state import build_whole_or_streamed_body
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


def build_list_response(
    node: Node, fields: Mapping[str, Any], name: str, rows: Iterable[Mapping[str, Any]]
) -> web.Response:
    """Build a response with the ``fields``, and the list ``name``. Each of its ``rows`` is built when it is sent."""
    return responses.build_encoded_json_response(
        build_whole_or_streamed_body(node.clock, _encode_list(fields, name, rows))
    )


def _encode_list(fields: Mapping[str, Any], name: str, rows: Iterable[Mapping[str, Any]]) -> Iterator[bytes]:
    yield msgspec.json.encode({**fields, name: []}).removesuffix(b"]}")
    for position, row in enumerate(rows):
        separator = b"," if position > 0 else b""
        yield separator + msgspec.json.encode(row)
    yield b"]}"
