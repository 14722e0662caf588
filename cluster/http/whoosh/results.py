"""Parses what an agent reports: a result with its artifacts, or the reason for a failure or a verdict.

All of it is kept, or the request is refused. What does not fit into the state goes into a report (swoosh/reports.py).
"""

import json
import unicodedata
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from cluster.common import lenient
from cluster.common.received_text import sanitize_text
from cluster.http.whoosh.outcomes import ReportedTaskOutcome
from cluster.http.whoosh.redaction import TextRedactor
from cluster.shhh.scanner import Scanner
from swoosh import limits, reports
from swoosh.errors import Malformed
from swoosh.hashing import HASH_PREFIX, digest
from swoosh.outcome import Code
from swoosh.reports import JsonArtifact, StepReport
from swoosh.state import ReportReference

RESULT_FIELDS = ("result", "summary", "output")
REASON_FIELDS = ("error", "reason", "message")
_FURTHER_REASON_FIELDS = ("errors", "exit_code")
ARTIFACT_FIELDS = ("artifacts", "ucxl_address", "evidence")
REVIEW_FIELDS = ("reason", "comment")
EXCERPT_CHARS = 2_000
"""The state has this many characters of a text that is too long for it."""
UNKNOWN_FIELDS_WARNING = "result: missing, so the unknown fields count as the result; send result or artifacts"
_ENVELOPE_FIELDS = frozenset(
    {"agent_id", "agent", "id", "agent_name", "task_id", "status", "success", "error"}
    | {"version", "schema_version", "request_id", "attempt"}
)
_KNOWN_FIELDS = _ENVELOPE_FIELDS.union(RESULT_FIELDS, REASON_FIELDS, _FURTHER_REASON_FIELDS)
_EXCERPT_HASH_DIGITS = 12


class ReportedContent(NamedTuple):
    """Holds what an agent reports, in the form in which it is proposed.

    ``text`` is the result or the reason for the state, which is an excerpt if it is long. ``evidence`` is a short
    reference to a result. ``report`` has everything, and is None if those two say it all.
    """

    text: str
    evidence: str = ""
    warnings: tuple[str, ...] = ()
    report: StepReport | None = None

    @property
    def report_input(self) -> dict[str, Any]:
        """Return the report as inputs of a proposal, which are empty if there is none."""
        return {reports.REPORT_INPUT: msgspec.to_builtins(self.report)} if self.report else {}

    def is_stored_as(self, text: str, reference: ReportReference | msgspec.UnsetType) -> bool:
        """Return whether the state's ``text`` and ``reference`` already hold all of this content."""
        if self.report is None:
            return self.text in ("", text)
        return isinstance(reference, ReportReference) and reference.hash == _hash_report(self.report)


def parse_task_result(
    said: Mapping[str, Any],
    how: ReportedTaskOutcome,
    scanner: Scanner,
    *,
    needs_report: bool = False,
    artifact_fields: tuple[str, ...] = ARTIFACT_FIELDS,
) -> ReportedContent:
    """Parse the result in the request body ``said``, for work that has ended as ``how``.

    ``needs_report`` says that the state has no place for the text.

    Raises:
        Malformed: it exceeds a limit, which the reason names.
    """
    is_completed = how is ReportedTaskOutcome.COMPLETED
    warnings: tuple[str, ...] = ()
    said = lenient.lower_field_names(said, _KNOWN_FIELDS.union(artifact_fields))
    reason_fields = REASON_FIELDS if is_completed else REASON_FIELDS + _FURTHER_REASON_FIELDS
    unknown = _select_unknown_fields(said, artifact_fields)
    if is_completed and unknown.keys() - RESULT_FIELDS:
        warnings = (UNKNOWN_FIELDS_WARNING,)
        said = {"result": unknown, "error": said.get("error")}
    redactor = TextRedactor(scanner)
    fields = _protect_fields(said, (*RESULT_FIELDS, *reason_fields, *artifact_fields), redactor)
    addresses = {name: fields[name] for name in ARTIFACT_FIELDS if name in fields}
    name = _choose_text_field(fields, RESULT_FIELDS if is_completed else (*REASON_FIELDS, *RESULT_FIELDS, "errors"))
    listed_in = next((each for each in artifact_fields if each in fields), "")
    report = StepReport(
        text=_convert_to_text(fields.pop(name, ""), scanner),
        artifacts=_list_artifacts(listed_in, fields.pop(listed_in, []), scanner),
        details={field: _convert_to_text(value, scanner) for field, value in fields.items()},
    )
    evidence = choose_result_reference({"result": report.text, **addresses})
    if evidence not in report.artifacts:  # those are protected already
        evidence = scanner.redact_text(evidence)
    is_plain = not needs_report and not report.details and len(report.text) <= limits.TEXT_CHARS_MAX
    if is_plain:
        is_plain = list(report.artifacts) == (list_implied_artifacts(evidence, report.text) if is_completed else [])
    text, kept = _split_for_state(name or listed_in, report, scanner, is_plain=is_plain)
    return ReportedContent(text, evidence, (*warnings, *redactor.warnings), kept)


def parse_review_reason(said: Mapping[str, Any], scanner: Scanner) -> ReportedContent:
    """Parse the reason for a verdict. Raise ``Malformed`` if it exceeds the limit."""
    redactor = TextRedactor(scanner)
    fields = _protect_fields(said, REVIEW_FIELDS, redactor)
    name = _choose_text_field(fields, REVIEW_FIELDS)
    report = StepReport(
        text=_convert_to_text(fields.pop(name, ""), scanner),
        details={field: _convert_to_text(value, scanner) for field, value in fields.items()},
    )
    text, kept = _split_for_state(name, report, scanner, is_plain=not report.details)
    return ReportedContent(text, warnings=redactor.warnings, report=kept)


def _protect_fields(said: Mapping[str, Any], names: Sequence[str], redactor: TextRedactor) -> dict[str, Any]:
    """Return those of the named fields that are not empty, with their texts protected."""
    protected = {name: redactor.protect_value(name, said[name]) for name in names if name in said}
    return {name: value for name, value in protected.items() if not _is_empty(name, value)}


def _is_empty(name: str, value: object) -> bool:
    if isinstance(value, str):
        return not value.strip()
    return value in (None, [], {}) or (value is False and name not in RESULT_FIELDS)


def _choose_text_field(fields: Mapping[str, Any], names: Sequence[str]) -> str:
    """Return the first of ``names`` that holds a text or a number, or else the first that holds anything."""
    present = [name for name in names if name in fields]
    return min(present, key=lambda name: isinstance(fields[name], dict | list | bool), default="")


def _convert_to_text(value: object, scanner: Scanner) -> str:
    """Return a protected text as it is, and any other value as JSON."""
    return value if isinstance(value, str) else scanner.redact_text(_encode_json(value))


def _encode_json(value: object) -> str:
    encoded = json.dumps(value, ensure_ascii=False)
    # A combining mark after an escape such as \n would be normalised together with the escape's letter.
    return encoded if unicodedata.is_normalized("NFC", encoded) else json.dumps(value)


def _list_artifacts(field: str, value: Any, scanner: Scanner) -> tuple[str | JsonArtifact, ...]:
    listed = value if isinstance(value, list) else [value]
    if field == "artifacts" and isinstance(value, str):
        listed = list(lenient.get_text_list_field({field: value}, field))
    if len(listed) > limits.ARTIFACTS_MAX:
        raise Malformed(f"{field}: {len(listed)} are listed; at most {limits.ARTIFACTS_MAX} can be kept")
    return tuple(each if isinstance(each, str) else JsonArtifact(_convert_to_text(each, scanner)) for each in listed)


def _split_for_state(
    field: str, report: StepReport, scanner: Scanner, *, is_plain: bool
) -> tuple[str, StepReport | None]:
    """Return the text for the state, and ``report`` unless that text is enough.

    ``is_plain`` says that the state has everything else. An excerpt names its report, so that different texts
    have different excerpts.
    """
    is_short = len(report.text) <= limits.TEXT_CHARS_MAX
    if (is_short and is_plain) or report == StepReport():
        return report.text, None
    if (size := len(reports.encode(report))) > limits.REPORT_BYTES_MAX:
        raise Malformed(
            f"{field or 'result'}: all texts and artifacts together have {size} bytes as JSON; at most "
            f"{limits.REPORT_BYTES_MAX} can be kept, so send a shorter text, with an address for the rest",
            Code.TOO_LARGE,
        )
    if is_short:
        return report.text, report
    name = _hash_report(report)[: len(HASH_PREFIX) + _EXCERPT_HASH_DIGITS]
    notice = (
        f"[This is only the beginning of report {name}, which has {len(report.text):,} characters. "
        "GET /api/v1/tasks/{id} has a task's newest report, and GET /reports/{seq} that of any step.]"
    )
    return scanner.redact_text(f"{report.text[:EXCERPT_CHARS]} …\n\n{notice}"), report


def _hash_report(report: StepReport) -> str:
    return reports.compute_report_hash(reports.encode(report))


def list_implied_artifacts(reference: str, text: str) -> list[str]:
    """Return the artifacts of a result without a report: its ``reference``, unless that only stands for its text."""
    is_hash_of_text = reference.startswith(HASH_PREFIX) and reference == hash_result_text(sanitize_text(text))
    return [] if is_hash_of_text or reference in ("", text) else [reference]


def choose_result_reference(said: Mapping[str, Any]) -> str:
    """Return a short reference to the result that the request body ``said`` reports.

    The reference is the first artifact address that is short enough to be stored. If there is no such address, the
    reference is the hash of the result's text or of the first artifact.
    """
    if unknown := select_unknown_result_fields(said):
        said = {"result": unknown}
    artifact_objects = lenient.get_object_list_field(said, "artifacts")
    listed = [
        *lenient.get_text_list_field(said, "artifacts")[:1],
        *(
            lenient.get_first_text_field(each, "ucxl_address", "address", "url", "cid", "path")
            for each in artifact_objects
        ),
        lenient.get_first_text_field(said, "ucxl_address", "evidence"),
    ]
    given = [each for each in listed if each]
    fitting = (each for each in given if len(each) <= limits.ADDRESS_CHARS_MAX)
    return next(fitting, None) or hash_result_text(
        find_first_text_field(said, RESULT_FIELDS)[1] or next(iter(given), "")
    )


def select_unknown_result_fields(said: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of the unknown fields from which a reference is derived. Numbers and booleans never were."""
    unknown = _select_unknown_fields(said, ARTIFACT_FIELDS)
    return {name: value for name, value in unknown.items() if isinstance(value, str | dict | list)}


def _select_unknown_fields(said: Mapping[str, Any], artifact_fields: tuple[str, ...]) -> dict[str, Any]:
    """Return the fields that may hold the result of completed work, if no known field has it.

    WHOOSH has not published this request's body, and its agents do not read warnings, so their work would be lost.
    """
    if any(not _is_empty(name, said.get(name)) for name in RESULT_FIELDS + artifact_fields):
        return {}
    return {
        name: value
        for name, value in sorted(said.items())
        if name not in _ENVELOPE_FIELDS and value not in (None, "", [], {})
    }


def find_first_text_field(said: Mapping[str, Any], fields: tuple[str, ...]) -> tuple[str, str]:
    """Return the name and the value of the first of ``fields`` that holds a text in the request body ``said``.

    If no field holds a text, use the first field that holds an object or a list, encoded as JSON.
    """
    for field in fields:
        if text := lenient.get_first_text_field(said, field):
            return field, text
    for field in fields:
        if isinstance(value := said.get(field), dict | list) and value:
            return field, sanitize_text(json.dumps(value, ensure_ascii=False))
    return fields[0], ""


def hash_result_text(text: str) -> str:
    """Return the hash that serves as the reference to a result without an artifact."""
    return digest("legacy-result", text)
