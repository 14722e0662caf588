"""Stores the findings and test runs of a submission in a trailer of its merge commit. This module is pure.

The trailer comes directly before the receipt, whose signature covers the whole message, so every release of SWOOSH can
verify the commit. The names of tests and files come from an agent. They are encoded in base64, so that no forge or
terminal acts on them.
"""

import base64
import re
from typing import NamedTuple

import msgspec

from cluster.agents.receipts.format import TRAILER, Count
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, Malformed
from swoosh.state import EvidenceRun, Finding

_EVIDENCE_TRAILER_KEY = "Swoosh-Evidence"
_EVIDENCE_LINE_PATTERN = re.compile(rf"\n{_EVIDENCE_TRAILER_KEY}: (\S+)\n{TRAILER}:".encode())
_evidence_decoder = msgspec.msgpack.Decoder(
    tuple[list[tuple[str, tuple[str, ...], Count]], list[tuple[str, str, Count | None]]]
)


class _AuditFinding(Finding, frozen=True, rename="lower"):
    """Holds a finding, with the lower-case field names that the audit's JSON output uses."""

    kind: str
    subjects: tuple[str, ...]
    more: int


class _AuditTestRun(EvidenceRun, frozen=True, rename="lower", omit_defaults=True):
    """Holds a test run of a submission for the audit's JSON output.

    It has only the fields that receipts store, and their names are in lower case.
    """

    kind: str
    outcome: str
    tests_passed: int | None


class ReceiptEvidence(NamedTuple):
    """Holds the findings and test runs that a worker has reported with its submission."""

    findings: tuple[Finding, ...] = ()
    runs: tuple[EvidenceRun, ...] = ()


def append_evidence_trailer(text: str, evidence: ReceiptEvidence) -> str:
    """Append a submission's findings and test runs to the commit message ``text``, as a trailer.

    The caller must pass a ``text`` that ends with trailers. Return it unchanged if ``evidence`` is empty.
    """
    findings = [(each.kind, each.subjects, each.more) for each in evidence.findings]
    runs = [(each.kind, each.outcome, each.tests_passed) for each in evidence.runs]
    if not findings and not runs:
        return text
    return f"{text}\n{_EVIDENCE_TRAILER_KEY}: {base64.b64encode(msgspec.msgpack.encode((findings, runs))).decode()}"


def parse_evidence_trailer(message: bytes) -> ReceiptEvidence:
    """Return the findings and test runs that the ``Swoosh-Evidence`` trailer of a merge commit's ``message`` stores.

    Raises:
        Malformed: The trailer is damaged.
    """
    if not (line := _EVIDENCE_LINE_PATTERN.search(message)):
        return ReceiptEvidence()
    try:
        findings, runs = _evidence_decoder.decode(base64.b64decode(line[1], validate=True))
    except (*DECODE_OR_DEPTH_ERRORS, ValueError):
        raise Malformed("the findings of the receipt are damaged") from None
    return ReceiptEvidence(
        tuple(_AuditFinding(*each) for each in findings), tuple(_AuditTestRun(*each) for each in runs)
    )
