"""The findings and test runs of a submission, as a trailer of its merge commit. Pure.

It stands directly before the receipt, whose signature covers the whole message, so every release verifies the commit.
Names of tests and files are an agent's text. In base64, no forge or terminal acts on them.
"""

from __future__ import annotations

import base64
import re
from typing import NamedTuple

import msgspec

from cluster.agents.receipts.format import TRAILER, Count
from swoosh.errors import UNREADABLE, Malformed
from swoosh.state import EvidenceRun, Finding

_EVIDENCE = "Swoosh-Evidence"
_LINE = re.compile(rf"\n{_EVIDENCE}: (\S+)\n{TRAILER}:".encode())
_decoder = msgspec.msgpack.Decoder(tuple[list[tuple[str, tuple[str, ...], Count]], list[tuple[str, str, Count | None]]])


class _Finding(Finding, frozen=True, rename="lower"):
    """With the lower-case names that the audit's JSON has."""

    kind: str
    subjects: tuple[str, ...]
    more: int


class _Run(EvidenceRun, frozen=True, rename="lower", omit_defaults=True):
    """With the lower-case names that the audit's JSON has, and without the members that receipts do not keep."""

    kind: str
    outcome: str
    tests_passed: int | None


class Evidence(NamedTuple):
    """What a worker has reported with its submission."""

    findings: tuple[Finding, ...] = ()
    runs: tuple[EvidenceRun, ...] = ()


def with_evidence(text: str, evidence: Evidence) -> str:
    """``text``, which ends with trailers, and one more for the evidence if there is any."""
    findings = [(each.kind, each.subjects, each.more) for each in evidence.findings]
    runs = [(each.kind, each.outcome, each.tests_passed) for each in evidence.runs]
    if not findings and not runs:
        return text
    return f"{text}\n{_EVIDENCE}: {base64.b64encode(msgspec.msgpack.encode((findings, runs))).decode()}"


def parse_evidence(message: bytes) -> Evidence:
    """The evidence in the message of a merge.

    Raises:
        Malformed: it is damaged.
    """
    if not (line := _LINE.search(message)):
        return Evidence()
    try:
        findings, runs = _decoder.decode(base64.b64decode(line[1], validate=True))
    except (*UNREADABLE, ValueError):
        raise Malformed("the findings of the receipt are damaged") from None
    return Evidence(tuple(_Finding(*each) for each in findings), tuple(_Run(*each) for each in runs))
