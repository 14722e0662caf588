"""The reducer returns the same outcome on every node for any input, and a refusal changes nothing."""

from functools import cache
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from chaos.workload.solo import TERM, Solo, the_chart
from chaos.workload.steer import drive, license_fact, step
from cluster.common.slices import run_without_pauses
from swoosh import canonical, entry, facts, invariants, limits, state
from swoosh.catalog import EFFECTS
from swoosh.entry import LogEntry, ProposalItem
from swoosh.errors import CorruptDataError, InvariantBroken
from swoosh.machine import Applied, Position
from swoosh.outcome import Accepted, Code, Refused
from swoosh.reducer import Place

ROOT = Path(__file__).resolve().parents[2]
JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53) + 1, 2**53 - 1) | st.text("aZ_-@:#0\u00e9 ", max_size=8),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.text("abc_", min_size=1, max_size=5), inner, max_size=3)
    ),
    max_leaves=8,
)


@cache
def at_work() -> Solo:
    solo = Solo(the_chart())
    drive(solo, lambda r: r.execution.phase == "WORK")
    return solo


def changed_nothing(applied: Applied) -> bool:
    return not (applied.rows or applied.ledger or applied.records or applied.decisions or applied.facts)


# --- total ------------------------------------------------------------------------------------------------------------


@given(st.binary(max_size=200))
def test_any_bytes_give_an_outcome_and_change_nothing(data: bytes) -> None:
    """As an entry, and as each kind of item in one."""
    solo = at_work()
    before = solo.machine.cluster_hash
    whole = solo.feed(solo.machine.position.index + 1, TERM, data)
    inside = solo.apply(
        ProposalItem(data), entry.FactItem(data), entry.SignedBatchItem("who", "", (ProposalItem(data),))
    )
    assert all(isinstance(outcome, Refused) for outcome in whole.outcomes) and len(inside.outcomes) == 3
    assert changed_nothing(whole) and changed_nothing(inside) and solo.machine.cluster_hash == before


@pytest.mark.slow
@given(st.data())
def test_any_inputs_of_any_transition_give_an_outcome(data: st.DataObject) -> None:
    """Inputs have any shape, some of them close to the right one. Refused inputs change nothing."""
    solo = at_work().fork()
    row = data.draw(st.sampled_from(list(the_chart().iter_transitions())))
    inputs = data.draw(st.dictionaries(st.text("abc_", min_size=1, max_size=5), JSON, max_size=3) | plausible())
    before = solo.machine.cluster_hash
    applied = solo.apply(solo.item(solo.document(row.name, inputs)))
    (outcome,) = applied.outcomes
    if isinstance(outcome, Refused):
        assert outcome.code is not Code.INTERNAL, outcome
        assert changed_nothing(applied)
        assert solo.machine.cluster_hash == before


def plausible() -> st.SearchStrategy[dict[str, Any]]:
    """Real member names of inputs, with values of any shape."""
    people = ("role", "agent", "principal", "roles", "votes", "election")
    things = ("content_hash", "task", "tasks", "assets", "asset", "effect", "evidence", "findings")
    names = ("reason", "name", "value", "project", "seq", *people, *things)
    return st.dictionaries(st.sampled_from(names), JSON, max_size=6)


@pytest.mark.slow
@given(JSON, st.sampled_from(["current_state_hash", "transition", "signer", "idem_key", "hlc", "window_id", "evidence",
                              "project", "inputs", "inputs_hash", "on_behalf_of", "signature"]))  # fmt: skip
def test_any_value_in_any_member_of_a_proposal_gives_an_outcome(value: Any, member: str) -> None:
    solo = at_work()
    sent = solo.document("CONTROL_PAUSED", {"reason": "why not"}) | {member: value}
    try:
        canonical.check(sent)
    except Exception:
        return
    (outcome,) = solo.fork().apply(ProposalItem(canonical.encode(sent))).outcomes
    assert isinstance(outcome, Accepted | Refused)


def test_an_entry_of_another_term_is_refused() -> None:
    solo = at_work().fork()
    stamp = solo.machine.position.stamp_us + 1
    data = entry.encode(LogEntry(solo.chart.hash, "n1", TERM, stamp, (ProposalItem(b""),)))
    (outcome,) = solo.feed(solo.machine.position.index + 1, TERM + 1, data).outcomes
    assert isinstance(outcome, Refused) and outcome.code is Code.INTERNAL


# --- laws -------------------------------------------------------------------------------------------------------------


def test_an_effect_on_another_region_gives_internal_and_changes_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(EFFECTS, "record_pause", lambda c: {"policy": c.regions.policy})
    solo = at_work().fork()
    applied = solo.apply(solo.item(solo.document("CONTROL_PAUSED", {"reason": "audit"})))
    (outcome,) = applied.outcomes
    assert isinstance(outcome, Refused) and outcome.code is Code.INTERNAL
    assert outcome.reasons == ("CONTROL_PAUSED: effect record_pause changed ['policy']",)
    assert changed_nothing(applied)


def test_an_effect_that_raises_gives_the_same_internal_error_on_every_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(EFFECTS, "record_pause", lambda c: c.registry.setting(str(id(c))))
    solo = at_work().fork()
    (outcome,) = solo.apply(solo.item(solo.document("CONTROL_PAUSED", {"reason": "audit"}))).outcomes
    assert isinstance(outcome, Refused) and outcome.code is Code.INTERNAL
    assert outcome.reasons == ("KeyError",), "no address, no text that differs between two builds"


def test_a_fact_check_that_raises_gives_internal(monkeypatch: pytest.MonkeyPatch) -> None:
    solo = at_work().fork()
    monkeypatch.setattr(facts, "explain_fact_refusal", lambda *_, **__: 1 // 0)
    outcome = solo.fact(*license_fact(solo))
    assert isinstance(outcome, Refused) and (outcome.code, outcome.reasons) == (Code.INTERNAL, ("ZeroDivisionError",))


@pytest.mark.parametrize("unwell", [MemoryError, RecursionError, OSError, SystemError, CorruptDataError])
def test_faults_of_the_process_are_raised_and_not_returned(
    monkeypatch: pytest.MonkeyPatch, unwell: type[Exception]
) -> None:
    def fails(*_: object, **__: object) -> None:
        raise unwell("planted")

    solo = at_work().fork()
    monkeypatch.setitem(EFFECTS, "record_pause", fails)
    monkeypatch.setattr(facts, "explain_fact_refusal", fails)
    before = solo.machine.position
    with pytest.raises(unwell):
        solo.apply(solo.item(solo.document("CONTROL_PAUSED", {"reason": "audit"})))
    with pytest.raises(unwell):
        solo.fact(*license_fact(solo))
    assert solo.machine.position == before


def test_notes_change_nothing_and_have_no_outcome() -> None:
    solo = at_work().fork()
    before = solo.machine.cluster_hash
    kept = entry.CheckpointItem(7, "sha256-x", ("n1", "n2"))
    data = entry.encode(
        LogEntry(solo.chart.hash, "n1", TERM, solo.machine.position.stamp_us + 1, (entry.HashRequestItem(), kept))
    )
    applied = solo.feed(solo.machine.position.index + 1, TERM, data)
    assert changed_nothing(applied) and applied.outcomes == () and solo.machine.cluster_hash == before
    assert applied.notes == (entry.HashRequestItem(), kept)


def test_a_node_cannot_forward_a_note_to_another() -> None:
    mixed = entry.encode(LogEntry("c", "n1", TERM, 1, (entry.HashRequestItem(),)))
    assert entry.decode_entry(mixed).items == (entry.HashRequestItem(),)
    with pytest.raises(CorruptDataError):
        entry.unpack_items(entry.pack_items([entry.HashRequestItem()]))  # type: ignore[list-item]


@pytest.mark.parametrize(
    ("spoil", "law"),
    [
        (lambda r: {"policy": state.Policy(quarantined=True)}, "Policy.Quarantined is True in phase CLEAR"),
        (lambda r: {"boot": state.BootRegion(phase="LICENSED")}, "Boot.Licensed is False in phase LICENSED"),
        (lambda r: {"execution": state.Execution(phase="WORK")}, "execution in WORK without a plan"),
        (lambda r: {"lifecycle": state.LifecycleRegion()}, "execution in WORK while the lifecycle is in BOOT"),
        (lambda r: {"council": state.Council(phase="READY")}, "the certificate does not match the elected set"),
        (lambda r: {"hlc_last": state.HlcLast()}, "time went from"),
        (lambda r: {"epoch": {}}, "epochs are {}, expected was"),
        (lambda r: {"council": state.Council(planned_roles=("r",) * 65)}, "65 roles, at most 64 are kept"),
    ],
)
def test_a_transition_that_breaks_a_law_is_stopped(spoil: Any, law: str) -> None:
    solo = at_work().fork()
    before = solo.regions()
    row = the_chart().project.transitions["CONTROL_PAUSED"]
    assert isinstance(solo.propose("CONTROL_PAUSED", {"reason": "audit"}), Accepted)
    after = solo.regions()
    invariants.check(row, before, after)
    with pytest.raises(InvariantBroken, match=law):
        invariants.check(row, before, msgspec.structs.replace(after, **spoil(after)))


@pytest.mark.slow
def test_lists_that_grow_for_ever_lose_their_oldest_entries() -> None:
    solo = Solo(the_chart(), settings={"window_source": "always_open"})
    drive(solo, lambda r: r.ingestion.phase == "READY")
    content = {"content_hash": solo.named("news")}
    outcomes = {"outcomes": {"schema": "ok"}}
    for _ in range(limits.VERSIONS_KEPT + 1):
        assert isinstance(solo.propose("INGESTION_REINDEX_REQUESTED", {"reason": "news"}), Accepted)
        for name, inputs in (("FETCHED", content), ("VALIDATED", outcomes), ("INDEXED", content)):
            assert isinstance(solo.propose(f"INGESTION_{name}", inputs), Accepted)
    drive(solo, lambda r: r.execution.phase == "REVERB")
    plan = solo.regions().execution.plan
    for number in range(limits.SUBMISSIONS_KEPT + 1):
        made = {"plan_hash": plan and plan.plan_hash, "artifacts": [solo.named(f"made {number}")]}
        assert isinstance(solo.propose("EXECUTION_SUBMITTED", made, signer="alice"), Accepted)


# --- deterministic ----------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_machine_started_from_stored_rows_gives_the_same_results() -> None:
    """State read back from rows behaves like state in memory."""
    solo = Solo(the_chart())
    for _ in range(45):
        fork = solo.fork()
        assert fork.machine.cluster_hash == solo.machine.cluster_hash
        seen = len(solo.log)
        step(solo)
        for index, term, data in solo.log[seen:]:
            fork.feed(index, term, data)
        assert fork.machine.cluster_hash == solo.machine.cluster_hash


# --- pending entries --------------------------------------------------------------------------------------------------


def test_a_leader_drops_pending_results_when_another_entry_is_committed() -> None:
    """What is behind the entry in flight is judged again, too. tests/proposals/test_queue.py has the usual case."""
    solo = at_work().fork()
    follower = solo.fork()
    pending = solo.machine.pending
    index = solo.machine.position.index + 1
    stamp = solo.machine.position.stamp_us + 1
    pause, other = (
        solo.item(solo.document(name, {"reason": "one of two"}))
        for name in ("CONTROL_PAUSED", "EXECUTION_PLAN_CHANGED")
    )
    layer = pending.create_top_overlay()
    place = Place(index, TERM, stamp)
    judged = layer.evaluate_item(place, pause)
    expected = run_without_pauses(layer.build_changes_in_steps(Position(index, TERM, stamp), judged))
    pending.add_pending_entry(entry.encode(LogEntry(solo.chart.hash, "n1", TERM, stamp, (pause,))), layer, expected)
    data = entry.encode(LogEntry(solo.chart.hash, "n2", TERM + 1, stamp + 1, (other, pause)))
    applied = solo.feed(index, TERM + 1, data)
    assert [type(outcome) for outcome in (*judged, *applied.outcomes)] == [Accepted, Accepted, Refused]
    assert follower.feed(index, TERM + 1, data) == applied
    assert pending.create_top_overlay().project("default") is solo.machine.project("default")
