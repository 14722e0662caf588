"""Reads the file in which an agent has judged a commit against the criteria of a brief."""

from __future__ import annotations

import re
from typing import NamedTuple

import msgspec

from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.brief_plans import CriterionJson, find_errors_in_criteria
from cluster.agents.policy.text import sanitize_text, to_short_line
from swoosh import briefs, limits
from swoosh.state import BoardTask, Criterion, CriterionResult, CriterionVerdict
from swoosh.task_ids import derive_task_id

VERIFICATION_JSON_FILE = "swoosh-verification.json"
"""An agent that verifies a brief writes its results to this file in its workspace."""


class _ResultJson(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    id: str
    verdict: str
    evidence: str

    def to_result(self) -> CriterionResult:
        verdict = re.sub(r"[ -]", "_", self.verdict.strip().lower())
        return CriterionResult(derive_task_id(self.id), verdict, sanitize_text(self.evidence).strip())


class _VerificationJson(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    results: tuple[_ResultJson, ...]
    missed: tuple[CriterionJson, ...] = ()


class ParsedVerification(NamedTuple):
    """Holds a result for each criterion, and the further criteria that the verifier proposes. Secrets are redacted."""

    results: tuple[CriterionResult, ...]
    missed: tuple[Criterion, ...]


def parse_verification_file(data: bytes | None, goal: BoardTask) -> ParsedVerification:
    """Parse and validate a verification of the brief ``goal``. Raise ``InvalidAgentFile`` with all its errors."""
    try:
        written = msgspec.convert(proposals.parse_json_file(data, VERIFICATION_JSON_FILE, "result"), _VerificationJson)
    except (ValueError, msgspec.ValidationError) as error:
        raise proposals.InvalidAgentFile(to_short_line(str(error), 400)) from None
    brief, results = briefs.get_brief(goal), tuple(each.to_result() for each in written.results)
    parsed = ParsedVerification(results, tuple(each.to_criterion() for each in written.missed))
    faults = [
        *briefs.find_result_errors(brief, [each.id for each in results]),
        *find_errors_in_criteria(goal, (*brief.criteria, *parsed.missed)),
        *proposals.find_size_errors((), 0, len(msgspec.json.encode(parsed))),
    ]
    most = limits.CRITERION_EVIDENCE_CHARS_MAX
    for each in results:
        if each.verdict not in list(CriterionVerdict):
            faults.append(f"{each.id}: the verdict must be one of {', '.join(CriterionVerdict)}")
        if not 0 < len(each.evidence) <= most:
            faults.append(f"{each.id}: say what you ran or read as evidence, in at most {most} characters")
    if faults:
        raise proposals.InvalidAgentFile(*faults)
    return parsed
