"""The records of decisions: log entries, WAL records, Decision Records, rows. They are read back as written."""

from functools import cache
from random import Random
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from chaos.workload.solo import Solo, the_chart
from chaos.workload.steer import collect_current_hashes, drive
from swoosh import addresses, canonical, decision, entry, state, submission, wal
from swoosh.addresses import AddressGrammar
from swoosh.entry import (
    CheckpointItem,
    FactItem,
    HashRequestItem,
    LogEntry,
    OutboxDeliveredItem,
    OutboxSkippedItem,
    ProposalItem,
    SignedBatchItem,
)
from swoosh.errors import CorruptDataError
from swoosh.hashing import HASH_PREFIX, compute_hex_digest, digest
from swoosh.outcome import Accepted
from tests.helpers.core.walk import At, walk

SENT = st.binary(max_size=40)
WHO = st.text(max_size=10)
PROPOSALS = st.builds(ProposalItem, SENT, st.booleans(), st.lists(WHO, max_size=3).map(tuple))
ITEMS = (
    PROPOSALS
    | st.builds(FactItem, SENT)
    | st.builds(SignedBatchItem, WHO, WHO, st.lists(PROPOSALS, max_size=3).map(tuple))
)
NOTES = (
    st.builds(HashRequestItem)
    | st.builds(CheckpointItem, st.integers(0, 2**63), WHO, st.lists(WHO, max_size=3).map(tuple))
    | st.builds(OutboxDeliveredItem, WHO, st.lists(st.tuples(WHO, st.integers(0, 2**63)), max_size=3).map(tuple))
    | st.builds(OutboxSkippedItem, WHO, WHO, st.integers(0, 2**63), WHO, WHO)
)
ENTRIES = st.builds(
    LogEntry, WHO, WHO, st.integers(0, 2**63), st.integers(0, 2**63), st.lists(ITEMS | NOTES, max_size=4).map(tuple)
)


@cache
def lived() -> Solo:
    """A project after one complete turn of the loop."""
    solo = Solo(the_chart())
    solo.project = "atlas"
    drive(solo, lambda r: len(r.execution.history) == 1)
    return solo


def records() -> list[bytes]:
    return lived().source.records["atlas"]


# --- entries ----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@given(ENTRIES)
def test_an_entry_is_read_back_as_it_was_written(written: LogEntry) -> None:
    data = entry.encode(written)
    assert entry.decode_entry(data) == written
    assert entry.read_entry_stamp_us(data) == written.stamp_us
    assert entry.encode(entry.decode_entry(data)) == data


@pytest.mark.slow
@given(st.lists(ITEMS, max_size=4))
def test_items_are_read_back_as_they_were_forwarded(items: list[Any]) -> None:
    assert entry.unpack_items(entry.pack_items(items)) == items


@given(st.binary(max_size=80))
def test_any_bytes_are_an_entry_or_corrupt(data: bytes) -> None:
    for read in (entry.decode_entry, entry.read_entry_stamp_us, entry.unpack_items):
        try:
            read(data)
        except CorruptDataError as error:
            assert str(error)


# --- WAL records ------------------------------------------------------------------------------------------------------


def test_the_records_of_a_project_are_one_chain() -> None:
    wal.check_record_chain(records(), state_pre_hash=state.EMPTY_PROJECT_STATE_HASH)
    decoded = [wal.decode_wal_record(data) for data in records()]
    assert [record.seq for record in decoded] == list(range(1, len(decoded) + 1))
    assert decoded[-1].state_post_hash == lived().head("atlas")
    assert [wal.encode(record) for record in decoded] == records()


def test_a_later_part_of_the_chain_can_be_checked_alone() -> None:
    wal.check_record_chain(records()[5:], prev_record_hash=wal.compute_record_hash(records()[4]))


def broken_at(position: int, **changes: Any) -> list[bytes]:
    chain = list(records())
    chain[position] = wal.encode(msgspec.structs.replace(wal.decode_wal_record(chain[position]), **changes))
    return chain


@pytest.mark.parametrize(
    ("chain", "reason"),
    [
        (lambda: records()[1:], "atlas seq 2: prev_record_hash"),
        (lambda: [records()[0], *records()[2:]], "atlas seq 3: prev_record_hash"),
        (lambda: [records()[0], records()[2], records()[1]], "atlas seq 3: prev_record_hash"),
        (lambda: broken_at(3, signer="somebody else"), "atlas seq 5: prev_record_hash"),
        (lambda: broken_at(-1, state_pre_hash="sha256-" + "0" * 64), "the chain stood at"),
        (lambda: [b"{}"], "does not decode"),
    ],
    ids=["first cut off", "one left out", "two exchanged", "one rewritten", "another state", "no record"],
)
def test_a_broken_chain_is_refused_with_the_place_of_the_fault(chain: Any, reason: str) -> None:
    with pytest.raises(CorruptDataError, match=reason):
        wal.check_record_chain(chain())


# --- Decision Records -------------------------------------------------------------------------------------------------


def decisions() -> list[decision.DecisionRecord]:
    found = [msgspec.json.decode(data, type=decision.DecisionRecord) for data in lived().source.decisions.values()]
    return sorted((each for each in found if each.project == "atlas"), key=lambda each: each.index)


def test_a_decision_record_depends_only_on_its_wal_record() -> None:
    previous = ""
    for data, held in zip(records(), decisions(), strict=True):
        derived = decision.derive_decision_record(wal.decode_wal_record(data), wal.compute_record_hash(data), previous)
        assert decision.encode(derived) == lived().source.decisions[held.dr_id]
        previous = derived.dr_id


def test_the_id_of_a_decision_record_is_its_hash_without_the_id() -> None:
    for held in decisions():
        fields = {name: value for name, value in msgspec.to_builtins(held).items() if name != "dr_id"}
        assert held.dr_id == HASH_PREFIX + compute_hex_digest("dr", canonical.encode(fields))


@pytest.mark.parametrize("path", ["guards.quorum_certificate.reasons", "guards.quorum_certificate", "guards.*.reasons"])
def test_redaction_replaces_texts_and_keeps_the_proof(path: str) -> None:
    data = next(each for each in records() if wal.decode_wal_record(each).transition_name == "COUNCIL_QUORUM_CERT")
    record = wal.decode_wal_record(data)
    link = wal.compute_record_hash(data)
    (said,) = (outcome.reasons for outcome in record.guard_outcomes if outcome.name == "quorum_certificate")
    whole = decision.derive_decision_record(record, link, "")
    derived = decision.derive_decision_record(record, link, "", [path, "signer", "state_post_hash", "no.such.path"])
    assert said[0] in whole.justification and whole.redactions == ()
    assert said[0].encode() not in decision.encode(derived), "nor in the justification, which is made of the reasons"
    named = {f"guards.{outcome.name}.reasons" for outcome in record.guard_outcomes if outcome.reasons}
    assert set(derived.redactions) == (named if "*" in path else {path})
    assert (derived.signer, derived.state_post_hash, derived.record_hash) == (whole.signer, whole.state_post_hash, link)
    assert decision.derive_decision_record(record, link, "", derived.redactions) == derived, "as verify derives it"
    silent = decision.derive_decision_record(record, link, "", ["justification"])
    assert (silent.justification, silent.redactions) == (decision.REDACTED_PLACEHOLDER, ("justification",))


@pytest.mark.parametrize(
    ("key", "op_class"), [("goal:7:elect:1", "elect"), ("goal:7:elect:1:2", "elect"), ("a:b:c", ""), ("key", "")]
)
def test_the_op_class_is_the_third_part_of_a_key_of_four(key: str, op_class: str) -> None:
    assert decision.extract_operation_class(key) == op_class


# --- rows -------------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_a_project_is_read_back_from_its_rows(seed: int) -> None:
    """Each transition writes only what it changed; the store holds the live project after every one of them."""
    solo = Solo(the_chart())
    rng = Random(seed)
    solo.project = "atlas"
    for edge in walk(At(solo, rng, seats=3)):
        solo.propose("TASKS_CONFIGURED", {"approvals": rng.choice([1, 2])})  # often changes nothing but hash and epoch
        assert solo.source.project("atlas") == solo.machine.project("atlas"), edge


def test_a_store_without_the_row_of_default_rules_is_read() -> None:
    """Version 0.4 did not write it: the row was missing, or still had the rules before them."""
    solo = lived().fork()
    rows = []
    for approvals in (2, 1):
        assert isinstance(solo.propose("TASKS_CONFIGURED", {"approvals": approvals}), Accepted)
        project = solo.machine.project("atlas")
        assert project is not None
        rows.append({path: data for path, data in state.iter_changed_rows(None, project) if data is not None})
    board = ("atlas", "tasks")
    assert rows[1].pop(board) != rows[0][board]
    for left in ({}, {board: rows[0][board]}):
        assert state.load_project_from_rows("atlas", (rows[1] | left).items()) == solo.machine.project("atlas")


def test_a_transition_writes_only_the_rows_it_changed() -> None:
    solo = lived().fork()
    before = solo.machine.project("atlas")
    drive(solo, lambda r: r.execution.phase == "WORK")
    after = solo.machine.project("atlas")
    assert before is not None and after is not None
    written = {path[1] for path, _ in state.iter_changed_rows(before, after) if len(path) > 1}
    assert written == {"execution", "results", "epoch", "hlc_last"}


# --- submissions ------------------------------------------------------------------------------------------------------


def handed_over() -> list[submission.SlurpSubmissionRecord]:
    """The submissions of a new project: two in one window."""
    solo = Solo(the_chart())
    solo.project = "atlas"
    drive(solo, lambda r: r.execution.phase == "REVERB")
    found = []
    for name in ("one", "two"):
        plan = solo.regions().execution.plan
        assert plan is not None
        inputs = {"plan_hash": plan.plan_hash, "artifacts": [solo.named(f"{name}/{part}") for part in "ab"]}
        applied = solo.apply(solo.item(solo.document("EXECUTION_SUBMITTED", inputs, evidence=["ucxl://proof/123"])))
        ((seq, submitted),) = applied.submissions
        ((record, _),), ((decided, _),) = applied.records, applied.decisions
        assert (seq, submitted.decision) == (record.seq, decided.dr_id)
        assert [each.content_hash for each in submitted.artifacts] == inputs["artifacts"]
        assert (submitted.window_id, submitted.evidence) == (record.window_id, ("ucxl://proof/123",))
        found.append(submitted)
    return found


def test_each_submission_has_its_own_record_with_the_hash_as_id() -> None:
    first, second = handed_over()
    assert first.submission_id != second.submission_id
    for held in (first, second):
        fields = {name: value for name, value in msgspec.to_builtins(held).items() if name != "submission_id"}
        assert held.submission_id == HASH_PREFIX + compute_hex_digest("submission", canonical.encode(fields))
        assert held.content_hash == digest("artifacts", [each.content_hash for each in held.artifacts])
        for address in (held.ucxl_address, *(each.ucxl_address for each in held.artifacts)):
            addresses.check(address, "address", AddressGrammar.GO)


# --- free text stays out of Decision Records --------------------------------------------------------------------------


def test_decision_records_contain_no_free_text_of_the_inputs() -> None:
    """They only contain hashes of the inputs, so a secret in a reason needs no redaction."""
    solo = Solo(the_chart())
    solo.project = "atlas"
    assert isinstance(solo.propose("PROJECT_CREATED", {"brief": "canary"}), Accepted)
    drive(solo, lambda r: r.execution.phase == "PLAN")
    plan = collect_current_hashes(solo.regions()) | {"plan_hash": solo.named("plan"), "tasks": {"t1": "canary"}}
    assert isinstance(solo.propose("EXECUTION_PLAN_LOCKED", plan), Accepted)
    for transition in ("CONTROL_PAUSED", "CONTROL_RESUMED", "EXECUTION_PLAN_CHANGED", "COUNCIL_REELECTION_CALLED"):
        assert isinstance(solo.propose(transition, {"reason": "canary"}, signer="op"), Accepted)
    assert not any(b"canary" in data for data in solo.source.decisions.values())
