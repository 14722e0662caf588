"""The mapping from codes to statuses and texts."""

import pytest

from cluster.config import packaged_chart
from cluster.http import responses
from swoosh.outcome import ADVICE, Code, GuardOutcome, Refused

V1_TEXTS = {
    Code.GUARD_REJECTED: "guard rejected transition",
    Code.UNKNOWN_TRANSITION: "unknown transition",
    Code.QUARANTINED: "transition blocked by quarantine",
    Code.WRONG_PHASE: "invalid phase for transition",
    Code.STALE_STATE: "precondition failed",
    Code.PAUSED: "precondition failed",
}


@pytest.mark.parametrize("code", Code)
def test_every_code_has_a_status_a_text_and_advice(code: Code) -> None:
    status, body = responses.build_status_and_body(Refused(code, ("because",)))
    assert status in {400, 401, 403, 404, 408, 410, 413, 415, 429, 500, 501, 503}
    assert body["error"] == f"{responses.ERROR_PHRASE_BY_CODE[code]}: because"
    assert body["help"] == ADVICE[code].do and body["retryable"] is ADVICE[code].retryable


@pytest.mark.parametrize(("code", "text"), V1_TEXTS.items())
def test_refusals_have_the_texts_of_v1(code: Code, text: str) -> None:
    assert responses.build_status_and_body(Refused(code, ()))[1]["error"] == text


def test_only_a_bug_is_a_500() -> None:
    assert [code for code, status in responses.STATUS.items() if status == 500] == [Code.INTERNAL]


def test_the_guard_families_of_v1_are_guards_of_some_chart() -> None:
    named = set().union(*responses._V1_GUARD_FAMILIES.values())
    assert named <= set().union(*(chart.collect_rule_names()["guard"] for chart in packaged_chart().list_all_charts()))


@pytest.mark.parametrize(
    ("guard", "family"),
    [
        ("license_active", "LicenseOK"),
        ("window_open", "BackbeatOK"),
        ("quorum_certificate", "QuorumOK"),
        ("policy_clear", "PolicyOK"),
        ("content_clear", "PolicyOK"),
        ("tools_green", "MCPHealthy"),
        ("tools_green_or_unused_v2", "MCPHealthy"),
    ],
)
def test_a_refusing_guard_turns_its_family_false(guard: str, family: str) -> None:
    booleans = responses.compute_legacy_guard_flags(
        (GuardOutcome("authorised", True), GuardOutcome(guard, False, ("no",)))
    )
    assert [name for name, holds in booleans.items() if not holds] == [family]


def test_a_closed_gate_turns_its_family_false() -> None:
    assert responses.compute_legacy_guard_flags((), Code.NOT_LICENSED)["LicenseOK"] is False
    assert responses.compute_legacy_guard_flags((), Code.QUARANTINED)["PolicyOK"] is False
