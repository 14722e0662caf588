"""Reads the file in which an agent has judged a commit against the criteria of a brief."""

import re
from collections.abc import Iterator, Sequence
from textwrap import wrap
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from cluster.agents.policy.plans import proposals
from cluster.agents.policy.plans.brief_plans import CriterionJson, find_errors_in_criteria
from cluster.agents.policy.plans.verdict_basis import VerifierTranscript
from cluster.agents.policy.runs import FinishedAgentRun
from cluster.agents.policy.scrubbing import SecretScrubber, redact_known_secrets
from cluster.common.text import sanitize_last_lines, sanitize_text, to_short_line
from swoosh import briefs, limits
from swoosh.state import BoardTask, Criterion, CriterionResult, CriterionVerdict, VerdictBasis
from swoosh.task_ids import derive_task_id

VERIFICATION_JSON_FILE = "swoosh-verification.json"
"""An agent that verifies a brief writes its results to this file in its workspace."""
_SOURCE_CHARS_MAX = 200


class _ResultJson(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    id: str
    verdict: str
    evidence: str
    source: str | tuple[str, ...] | None = None

    def to_result(self, transcript: VerifierTranscript | None, secrets: Sequence[str]) -> CriterionResult:
        verdict = re.sub(r"[ -]", "_", self.verdict.strip().lower())
        result = CriterionResult(derive_task_id(self.id), verdict, _redact(self.evidence, secrets))
        if transcript is None:
            return result
        sources = (self.source,) if isinstance(self.source, str) else self.source or ()
        if (found := transcript.find_basis(sources, self.evidence)) is None:
            return replace(result, basis=VerdictBasis.NOTHING.value)
        source = to_short_line(_redact(found.source, secrets), _SOURCE_CHARS_MAX)
        return replace(result, basis=found.basis.value, source=source or msgspec.UNSET)


def _redact(text: str, secrets: Sequence[str]) -> str:
    return sanitize_text(SecretScrubber().redact_secrets(redact_known_secrets(text, secrets))).strip()


class _VerificationJson(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    results: tuple[_ResultJson, ...]
    missed: tuple[CriterionJson, ...] = ()


class ParsedVerification(NamedTuple):
    """Holds a result for each criterion, and the further criteria that the verifier proposes. Secrets are redacted."""

    results: tuple[CriterionResult, ...]
    missed: tuple[Criterion, ...]
    notes: tuple[str, ...] = ()
    denied: tuple[str, ...] = ()

    def list_unfounded_verdict_errors(self) -> list[str]:
        """Return an error for each "met" that names nothing from the transcript."""
        return [
            f"{each.id}: it is `met`, but names no command that you have run and no file that you have read. A refused "
            "command does not count. Try it now, and copy the command into `source`, or else say `cannot_tell`"
            for each in filter(_is_unfounded, self.results)
        ]

    def without_unfounded_verdicts(self) -> ParsedVerification:
        """Return a copy in which each such verdict is "cannot tell"."""
        unknown = CriterionVerdict.CANNOT_TELL.value
        return self._replace(
            results=tuple(replace(x, verdict=unknown) if _is_unfounded(x) else x for x in self.results)
        )


def _is_unfounded(result: CriterionResult) -> bool:
    return (result.verdict, result.basis) == (CriterionVerdict.MET, VerdictBasis.NOTHING)


def parse_verification_file(
    data: bytes | None, goal: BoardTask, runs: Sequence[FinishedAgentRun] = (), secrets: Sequence[str] = ()
) -> ParsedVerification:
    """Parse and validate a verification of the brief ``goal``, and compare it with the verifier's ``runs``.

    Raise ``InvalidAgentFile`` with all its errors.
    """
    try:
        written = msgspec.convert(proposals.parse_json_file(data, VERIFICATION_JSON_FILE, "result"), _VerificationJson)
    except (ValueError, msgspec.ValidationError) as error:
        raise proposals.InvalidAgentFile(to_short_line(str(error), 400)) from None
    uses = [use for run in runs for use in run.tool_uses]
    transcript = VerifierTranscript(uses, VERIFICATION_JSON_FILE) if any(run.structured for run in runs) else None
    brief = briefs.get_brief(goal)
    results = tuple(each.to_result(transcript, secrets) for each in written.results)
    parsed = ParsedVerification(
        results,
        tuple(each.to_criterion() for each in written.missed),
        _fit_to_limit([*_list_notes(runs, secrets)], limits.VERIFIER_NOTES_MAX),
        _fit_to_limit([*_list_denials(runs, results)], limits.VERIFIER_DENIALS_MAX),
    )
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


def _list_notes(runs: Sequence[FinishedAgentRun], secrets: Sequence[str]) -> Iterator[str]:
    """Yield the last message of each run, in pieces that the board takes. That of a correction replaces no other."""
    for run in runs:
        reply = _redact(run.reply, secrets)
        reply = reply if run.structured or run.conversational else sanitize_last_lines(reply)
        yield from wrap(reply, limits.TEXT_CHARS_MAX, replace_whitespace=False, expand_tabs=False)


def _list_denials(runs: Sequence[FinishedAgentRun], results: Sequence[CriterionResult]) -> Iterator[str]:
    is_all_tried = all(each.basis == VerdictBasis.TRIED for each in results)
    for run in runs:
        if run.closed_network and (run.closed_network.was_in_the_way or not is_all_tried):
            yield f"the network: {run.closed_network.advice}"
        yield from filter(None, map(sanitize_text, (*run.denied, *run.denied_tools)))


def _fit_to_limit(texts: Sequence[str], most: int) -> tuple[str, ...]:
    distinct = tuple(dict.fromkeys(texts))
    return distinct if len(distinct) <= most else (*distinct[: most - 1], "… and more, which `swoosh task logs` shows")
