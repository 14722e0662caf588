"""The mapping from codes to statuses and texts."""

import pytest

from cluster.http import responses
from swoosh.outcome import ADVICE, Code, Refused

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
