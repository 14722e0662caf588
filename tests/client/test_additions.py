"""The values added to a request, their places, and that nothing else changes."""

import json
from collections.abc import Mapping
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swoosh import canonical
from swoosh.client.additions import (
    SHIM_KEY_PREFIX,
    AmendedRequest,
    OriginalRequest,
    Place,
    add_missing_request_fields,
    derive_idempotency_key,
    get_place_for_added_fields,
)
from swoosh.hlc import HLC
from swoosh.proposal import FIELD_HEADERS, decode_proposal, normalize_proposal, validate_idem_key

OWN = {"idem_key": "shim:1", "hlc": "2026-01-01T00:00:00.000+00:00#1", "window_id": "W-9"}
JSON = {"Content-Type": "application/json"}
PROPOSAL = {
    "current_state_hash": "a" * 64,
    "transition": "LICENSE_GRANTED",
    "inputs_hash": "b" * 64,
    "signer": "node-001",
    "evidence": ["ucxl://proof/123"],
}
TEXTS = st.text(st.characters(codec="utf-8"), max_size=20)
MEMBERS = st.sampled_from(["idem_key", "hlc", "window_id", "signer", "evidence", "project", "signature", "inputs"])
VALUES = st.one_of(st.none(), st.integers(0, 9), TEXTS, st.lists(TEXTS, max_size=2))
DOCUMENTS = st.dictionaries(MEMBERS, VALUES, max_size=6)


def own(member: str) -> str:
    return OWN[member]


def amended(path: str, body: Any, headers: Mapping[str, str] | None = None) -> AmendedRequest:
    sent = body if isinstance(body, bytes) else json.dumps(body).encode()
    return add_missing_request_fields(OriginalRequest(path, {**JSON, **(headers or {})}, sent), own)


def document(body: bytes) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(body)
    return found


# --- where ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("path", "place"),
    [
        ("/transition", Place.BODY),
        ("/transitions", Place.BODY),
        ("/api/v1/tasks/atlas.build/claim", Place.HEADERS),
        ("/webhooks/gitea", Place.HEADERS),
        ("/admin/facts", Place.NOWHERE),
        ("/admin/transfer-leadership", Place.NOWHERE),
        ("/hmmm/messages", Place.NOWHERE),
        ("/command", Place.NOWHERE),
    ],
)
def test_each_route_gets_added_values_in_one_place(path: str, place: Place) -> None:
    assert get_place_for_added_fields(path) is place
    found = amended(path, {"agent_id": "ada"})
    assert bool(found.headers) is (place is Place.HEADERS)
    assert (found.body != b'{"agent_id": "ada"}') is (path == "/transition")


# --- headers ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("name", [name.swapcase() for names in FIELD_HEADERS.values() for name in names])
def test_headers_set_by_the_caller_are_kept_in_any_spelling(name: str) -> None:
    [member] = [member for member, names in FIELD_HEADERS.items() if name.swapcase() in names]
    found = amended("/api/v1/tasks/ingest", {}, {name: "his own"})
    assert member not in found.own and FIELD_HEADERS[member][0] not in found.headers
    assert set(found.own) == set(FIELD_HEADERS) - {member}


# --- a proposal -------------------------------------------------------------------------------------------------------


def test_an_unsigned_proposal_is_completed() -> None:
    found = document(amended("/transition", PROPOSAL).body)
    assert found.pop("idem_key").startswith(SHIM_KEY_PREFIX)
    assert found == {**PROPOSAL, "hlc": OWN["hlc"], "window_id": OWN["window_id"]}


def test_a_completed_proposal_is_accepted_by_the_machine() -> None:
    form = normalize_proposal(decode_proposal(canonical.encode(document(amended("/transition", PROPOSAL).body))))
    assert form.hlc == HLC.parse(OWN["hlc"]) and form.window_id == OWN["window_id"]


def test_an_empty_text_counts_as_a_missing_value() -> None:
    body = {**PROPOSAL, "idem_key": "", "hlc": "", "window_id": ""}
    found = amended("/transition", body)
    assert set(found.own) == {"idem_key", "hlc", "window_id"}
    assert document(found.body)["idem_key"] == derive_idempotency_key(PROPOSAL)


def test_a_header_is_copied_into_the_body() -> None:
    found = amended("/transition", PROPOSAL, {"Idempotency-Key": "his", "X-Swoosh-HLC": "7-0-0", "window_id": "W-1"})
    assert document(found.body) == {**PROPOSAL, "idem_key": "his", "hlc": "7-0-0", "window_id": "W-1"}
    assert found.own == {} and found.headers == {}


@pytest.mark.slow
@given(DOCUMENTS)
def test_members_with_a_value_are_not_changed(body: dict[str, Any]) -> None:
    before = json.dumps(body).encode()
    found = amended("/transition", before)
    after = document(found.body)
    assert {name: value for name, value in after.items() if body.get(name) not in (None, "")} == {
        name: value for name, value in body.items() if value not in (None, "")
    }
    assert set(after) - set(body) <= set(FIELD_HEADERS)
    if body.get("signature") is not None:
        assert found.body == before


@pytest.mark.slow
@given(DOCUMENTS)
def test_a_complete_proposal_stays_unchanged_to_the_byte(body: dict[str, Any]) -> None:
    once = amended("/transition", body)
    assert amended("/transition", once.body) == AmendedRequest({}, once.body, {})


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b"not json",
        b'{"transition": "A", "transition": "B"}',
        b'{"confidence": 0.5}',
        b'{"signature": ""}',
        b'\xff{"transition": "A"}',
        json.dumps({**PROPOSAL, "signature": "c2lnbmVk"}).encode(),
    ],
    ids=lambda body: body[:20].decode("utf-8", "replace"),
)
def test_signed_and_malformed_bodies_are_not_changed(body: bytes) -> None:
    assert amended("/transition", body) == AmendedRequest({}, body, {})


def test_a_body_with_its_signature_in_a_header_is_not_changed() -> None:
    found = amended("/transition", PROPOSAL, {"x-hmmm-signature": "c2lnbmVk"})
    assert document(found.body) == PROPOSAL and found.own == {}


# --- the key of a proposal --------------------------------------------------------------------------------------------


@pytest.mark.slow
@given(st.permutations(list(PROPOSAL)), TEXTS, TEXTS)
def test_the_same_proposal_always_gets_the_same_key(order: list[str], hlc: str, window: str) -> None:
    again = {name: PROPOSAL[name] for name in order} | {"hlc": hlc, "window_id": window, "idem_key": ""}
    assert derive_idempotency_key(again) == derive_idempotency_key(PROPOSAL)
    assert validate_idem_key(derive_idempotency_key(again)), "and the machine takes it for a key"


@given(st.sampled_from(sorted(PROPOSAL)), TEXTS)
def test_another_proposal_gets_another_key(name: str, value: str) -> None:
    other = {**PROPOSAL, name: [value] if name == "evidence" else value}
    assert (derive_idempotency_key(other) == derive_idempotency_key(PROPOSAL)) is (other == PROPOSAL)


def test_a_proposal_decided_on_genesis_is_another_one_with_each_call() -> None:
    """Some are accepted in many states, so the same words may be meant anew."""
    body = json.dumps([{**PROPOSAL, "current_state_hash": "genesis"}] * 2).encode()

    def keys(call: str) -> list[str]:
        found = add_missing_request_fields(OriginalRequest("/transitions", JSON, body), lambda _: call).body
        return [each["idem_key"] for each in json.loads(found)]

    assert keys("one") == keys("one")
    assert len({*keys("one"), *keys("two")}) == 4


def test_a_project_that_is_created_again_is_the_same_one() -> None:
    creation = {**PROPOSAL, "transition": "PROJECT_CREATED", "current_state_hash": "genesis"}
    assert derive_idempotency_key(creation, "one") == derive_idempotency_key(creation, "two")


# --- batches ----------------------------------------------------------------------------------------------------------


def test_each_proposal_of_a_batch_of_lines_is_completed_separately() -> None:
    body = b"".join(json.dumps({**PROPOSAL, "project": name}).encode() + b"\n" for name in ("a", "b"))
    headers = {"Content-Type": "application/x-ndjson; charset=utf-8", "Idempotency-Key": "of none of them"}
    found = add_missing_request_fields(OriginalRequest("/transitions", headers, body), own)
    lines = [document(line) for line in found.body.splitlines()]
    assert [(line["project"], line["hlc"]) for line in lines] == [("a", OWN["hlc"]), ("b", OWN["hlc"])]
    assert lines[0]["idem_key"] != lines[1]["idem_key"]


@pytest.mark.parametrize(
    "body",
    [
        b'{"proposals": [{}], "signer": "s", "signature": "c2lnbmVk"}',
        b"[1, 2",
        b'[{"a": 0.5}, {"signature": "x"}]',
        json.dumps([{**PROPOSAL, **OWN}]).encode(),
    ],
    ids=["under one signature", "no array", "nothing to complete", "complete"],
)
def test_a_complete_batch_stays_unchanged(body: bytes) -> None:
    assert amended("/transitions", body).body == body
