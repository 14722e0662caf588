"""Defines a report, which holds a long result or reason, and a result's artifacts.

The state is in memory, so it has only a ``ReportReference``, and the report is stored beside the step's record. The
record has the report's hash. A report stays as long as that record does, or the state refers to it.
"""

from collections.abc import Mapping
from typing import Annotated, Any

import msgspec
from msgspec import Meta

from swoosh import canonical, limits
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.hashing import HASH_PREFIX, compute_hex_digest
from swoosh.inputs import Inputs

REPORT_INPUT = "report"


class JsonArtifact(Inputs, frozen=True):
    """Holds an artifact that is not a text, such as an object with a name and an address."""

    json: str
    """The artifact, encoded as JSON. So it may have floats, unlike the proposal around it."""


class StepReport(Inputs, frozen=True):
    """Holds the whole of a result or a reason, whose beginning is in another input."""

    text: str = ""
    """The result or the reason, as free text."""
    artifacts: Annotated[tuple[str | JsonArtifact, ...], Meta(max_length=limits.ARTIFACTS_MAX)] = ()
    """The result's artifacts, usually as addresses."""
    details: dict[str, str] = msgspec.field(default_factory=dict)
    """Further texts, by names of your choice."""


class _ReportInput(msgspec.Struct):
    """Decodes only the input ``report``, so that an error names it."""

    report: StepReport | None = None


def encode(report: StepReport) -> bytes:
    """Encode a report as the canonical bytes that are stored and hashed."""
    return canonical.encode(report)


def decode_report(data: bytes) -> StepReport:
    """Decode a stored report. Raise CorruptDataError if ``data`` is none."""
    try:
        return msgspec.json.decode(data, type=StepReport)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"report does not decode: {error}") from None


def compute_report_hash(data: bytes) -> str:
    """Compute the ``sha256-…`` hash of an encoded report."""
    return HASH_PREFIX + compute_hex_digest("step-report", data)


def split_off_report(inputs: Mapping[str, Any]) -> tuple[dict[str, Any], bytes | None]:
    """Return a proposal's other inputs, and its encoded report if it has one.

    Raises:
        msgspec.ValidationError: the report has the wrong form, or is too large.
    """
    report = msgspec.convert(inputs, _ReportInput).report
    data = None if report is None else encode(report)
    if data is not None and len(data) > limits.REPORT_BYTES_MAX:
        raise msgspec.ValidationError(f"report: it has {len(data)} bytes; at most {limits.REPORT_BYTES_MAX} are kept")
    return {name: value for name, value in inputs.items() if name != REPORT_INPUT}, data


def check(data: bytes | None, expected_hash: str | msgspec.UnsetType) -> None:
    """Raise CorruptDataError unless ``data`` is the report with this hash, or both are missing."""
    found = msgspec.UNSET if data is None else compute_report_hash(data)
    if found != expected_hash:
        raise CorruptDataError(f"report: stored is {found or 'none'}, expected {expected_hash or 'none'}")
