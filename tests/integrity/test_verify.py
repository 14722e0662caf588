"""Verification finds nothing in a correct store, and finds every planted error.

Planted rows have correct checksums; only their content is wrong.
"""

import shutil
import sys
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from chaos.workload.solo import Solo, key_of, next_chart
from cluster.integrity import background, verify
from cluster.integrity.stored import IntegrityFinding
from cluster.integrity.verify import IntegrityReport
from cluster.runtime import exits
from cluster.runtime.clock import ManualClock
from cluster.runtime.exits import ExitCode
from cluster.storage import layout, store
from cluster.storage.kv import (
    ColumnFamily,
    DeleteOperation,
    DeleteRangeOperation,
    KeyValue,
    MemoryKeyValue,
    PutOperation,
    RocksKeyValue,
)
from cluster.storage.snapshot_taker import SnapshotTaker
from cluster.storage.snapshots import DiskSnapshotStorage
from cluster.storage.store import StateHashDivergence, Store
from swoosh import canonical, genesis, proposal, signing, snapshot, state
from swoosh import entry as log_entry
from swoosh.entry import CheckpointItem, FactItem, HashRequestItem, Item, LogEntry, Note, ProposalItem, SignedBatchItem
from swoosh.machine import Machine
from swoosh.principal import format_principal
from tests.helpers.node.store_history import (
    advance,
    create,
    forge,
    forge_record,
    history,
    overwrite,
    plant,
    recorded,
    write_log,
)

PEOPLE = Solo(history().chart).names


def examine(kv: KeyValue) -> IntegrityReport:
    return verify.verify_store(kv, history().chart)


def replayed(kv: KeyValue, base: KeyValue | None = None) -> IntegrityReport:
    return verify.verify_by_replay(kv, history().chart, base, audited=True)


def checks(findings: tuple[IntegrityFinding, ...]) -> set[str]:
    return {finding.check for finding in findings}


# --- honest stores ----------------------------------------------------------------------------------------------------


def test_a_correct_store_has_no_findings() -> None:
    kv = MemoryKeyValue()
    recorded(kv)
    everything = IntegrityReport(len(history().entries), ())
    assert examine(kv) == everything
    assert replayed(kv) == everything


def test_a_new_store_has_no_findings() -> None:
    kv = MemoryKeyValue()
    create(kv)
    assert examine(kv) == replayed(kv) == IntegrityReport(0, ())


@pytest.mark.parametrize("base", [1, 17, 40])
def test_a_replay_can_start_at_any_snapshot(base: int) -> None:
    earlier, later = MemoryKeyValue(), MemoryKeyValue()
    recorded(earlier, upto=base)
    recorded(later)
    assert replayed(later, earlier).findings == ()


def test_a_missing_replay_is_reported_and_is_not_a_finding() -> None:
    kv = MemoryKeyValue()
    recorded(kv)
    overwrite(kv, DeleteRangeOperation(ColumnFamily.LOG, b"", layout.encode_number_key(10)))
    report = replayed(kv)
    assert report.findings == ()
    assert "begins at index 10" in report.unchecked[0]
    assert "before index 10" in examine(kv).unchecked[0]


def test_a_store_with_another_chart_does_not_count_as_diverged() -> None:
    """A node that lacks the chart in force stores the log and does not apply it; its replay proves nothing."""
    kv = MemoryKeyValue()
    told = history()
    recorded(kv)
    other = told.chart._replace(hash="sha256-" + "0" * 64)
    report = verify.verify_by_replay(kv, other)
    assert report.findings == ()
    assert "chart" in report.unchecked[0]


# --- planted lies: replay ---------------------------------------------------------------------------------------------


def another_result(kv: KeyValue) -> None:
    """Records and head hashes are correct, but a region has another content, as after a wrong computation."""
    project = Store(kv).project("apollo")
    assert project is not None
    region = msgspec.structs.replace(state.as_project(project.regions).meta, brief="computed otherwise")
    after_regions, hashes, state_hash = state.apply_region_changes(project, {"meta": region})
    after = msgspec.structs.replace(project, regions=after_regions, region_hashes=hashes, state_hash=state_hash)
    for path, data in state.iter_changed_rows(project, after):
        assert data is not None
        plant(kv, *layout.build_row_key(path), data)


def another_fact(kv: KeyValue) -> None:
    fact = next(Store(kv).facts())
    forge(kv, ColumnFamily.REGISTRY, layout.join_key_parts(fact.kind, fact.subject), expires_at=fact.expires_at + 1)


def an_earlier_index(kv: KeyValue) -> None:
    """The next start would apply entries a second time."""
    before = history().applied[-3].position
    plant(kv, ColumnFamily.META, layout.APPLIED_POSITION_KEY, store._pack_applied_position(before, Store(kv).last_hlc))


@pytest.mark.parametrize(
    ("lie", "reason"),
    [
        pytest.param(lambda kv: forge_record(kv, 7, window_id="another"), "another", id="a changed record"),
        (another_result, "sha256-"),
        (another_fact, "sha256-"),
        (an_earlier_index, ""),
    ],
)
def test_replay_finds_what_the_log_does_not_give(lie: Callable[[KeyValue], None], reason: str) -> None:
    kv = MemoryKeyValue()
    recorded(kv)
    lie(kv)
    first, *more = replayed(kv).findings
    assert checks((first, *more)) == {"replay"} and reason in first.reason


def with_checkpoint(cluster_hash: str) -> MemoryKeyValue:
    """A store whose log ends with a mark, and the checkpoint that says what the nodes computed there."""
    told = history()
    kv = MemoryKeyValue()
    index, term, _ = told.entries[-1]
    stamp = max(log_entry.decode_entry(data).stamp_us for _, _, data in told.entries if data is not None)
    notes: tuple[Note, ...] = (HashRequestItem(), CheckpointItem(index + 1, cluster_hash, ("n1", "n2")))
    entries = list(told.entries)
    for after, note in enumerate(notes, 1):
        entry = LogEntry(next_chart().hash, "n1", term, stamp + after, (note,))
        entries.append((index + after, term, log_entry.encode(entry)))
    write_log(kv, entries)
    store = create(kv)
    machine = told.machine(store)
    for each in entries:
        store.commit_applied_entry(machine.apply(*each))
    return kv


def test_replay_compares_with_what_the_nodes_agreed_on() -> None:
    honest = with_checkpoint(history().hashes[-1])
    other = with_checkpoint("sha256-" + "0" * 64)
    assert replayed(honest).findings == ()
    (finding,) = replayed(other).findings
    assert finding.check == "replay" and "n1, n2 agreed on sha256-0000" in finding.reason
    found = examine(honest)
    assert found.findings == () and found.checkpoint is not None
    assert found.checkpoint.cluster_hash == history().hashes[-1]


def test_a_store_marked_as_diverged_never_verifies() -> None:
    kv = MemoryKeyValue()
    recorded(kv).mark_diverged(StateHashDivergence(7, "sha256-ours", "sha256-theirs"))
    (finding,) = examine(kv).findings
    assert finding.place == "index 7" and "sha256-theirs" in finding.reason


# --- planted lies: chains ---------------------------------------------------------------------------------------------


ZERO = "sha256-" + "0" * 64
FOURTH = layout.build_record_key("apollo", 4)


def first_key(kv: KeyValue, family: ColumnFamily) -> bytes:
    return next(kv.iterate(family, *layout.build_prefix_range("apollo")))[0]


def index_another_decision(kv: KeyValue) -> None:
    dr_id = msgspec.json.decode(next(Store(kv).iterate_decision_records("apollo", 4, 1)))["dr_id"]
    plant(kv, ColumnFamily.DECISION, layout.build_decision_id_key(dr_id), layout.build_record_key("apollo", 5))


def change_the_last_record(kv: KeyValue) -> None:
    head = Store(kv).read_project_head("apollo")
    assert head is not None
    forge_record(kv, head.seq, timestamp=1)


LIES: dict[str, Callable[[KeyValue], None]] = {
    "a record": lambda kv: forge_record(kv, 3, signer="somebody else"),
    "the last record": change_the_last_record,
    "a missing record": lambda kv: overwrite(
        kv, DeleteOperation(ColumnFamily.WAL, layout.build_record_key("apollo", 5))
    ),
    "a decision": lambda kv: forge(kv, ColumnFamily.DECISION, FOURTH, justification="because"),
    "a decision, as if redacted": lambda kv: forge(
        kv, ColumnFamily.DECISION, FOURTH, justification="[REDACTED]", redactions=["justification"]
    ),
    "the index of decisions": index_another_decision,
    "a submission": lambda kv: forge(
        kv, ColumnFamily.SUBMISSION, first_key(kv, ColumnFamily.SUBMISSION), window_id="another"
    ),
    "the ledger": lambda kv: forge(kv, ColumnFamily.LEDGER, first_key(kv, ColumnFamily.LEDGER), intent=ZERO),
    "the head": lambda kv: forge(kv, ColumnFamily.HEAD, b"apollo", ledger_digest=ZERO),
}


@pytest.mark.parametrize("lie", LIES.values(), ids=LIES)
def test_a_wrong_record_in_a_chain_is_found(lie: Callable[[KeyValue], None]) -> None:
    kv = MemoryKeyValue()
    recorded(kv)
    lie(kv)
    findings = examine(kv).findings
    assert {(finding.check, finding.place) for finding in findings} == {("chain", "apollo")}


def test_a_snapshot_that_differs_from_its_manifest_is_found() -> None:
    kv = MemoryKeyValue()
    held = recorded(kv)
    index = held.position().index
    manifest = snapshot.build_manifest(history().machine(held), held.last_hlc)
    held.save_snapshot_manifest(index, snapshot.encode(manifest), oldest=0)
    assert examine(kv).findings == ()
    forged = msgspec.structs.replace(manifest, cluster_hash="sha256-" + "0" * 64)
    held.save_snapshot_manifest(index, snapshot.encode(forged), oldest=0)
    assert checks(examine(kv).findings) == {"state"}


@pytest.mark.parametrize("family", layout.REPLICATED_FAMILIES)
def test_a_checkpoint_with_a_flipped_bit_in_any_row_is_not_installed(family: ColumnFamily) -> None:
    """Every row is tested, not only those that a machine loads, because a peer would copy the damage."""
    kv = MemoryKeyValue()
    held = recorded(kv)
    manifest = snapshot.build_manifest(history().machine(held), held.last_hlc)
    assert verify.verify_checkpoint_against_manifest(kv, history().chart, manifest).findings == ()
    for key, row in list(kv.iterate(family)):
        overwrite(kv, PutOperation(family, key, row[:-1] + bytes([row[-1] ^ 1])))
        assert checks(verify.verify_checkpoint_against_manifest(kv, history().chart, manifest).findings) == {"state"}
        overwrite(kv, PutOperation(family, key, row))


# --- planted lies: signatures -----------------------------------------------------------------------------------------


def tampered(change: Change) -> tuple[MemoryKeyValue, int]:
    """A store whose log holds one changed item, and the index of its entry."""
    entries = list(history().entries)
    for position, (index, term, data) in enumerate(entries):
        if data is None:
            continue
        entry = log_entry.decode_entry(data)
        for number, item in enumerate(entry.items):
            changed = change(item)
            if changed is not None:
                items = (*entry.items[:number], changed, *entry.items[number + 1 :])
                entries[position] = (index, term, log_entry.encode(LogEntry(*entry[:4], items)))
                kv = MemoryKeyValue()
                write_log(kv, entries)
                advance(create(kv))
                return kv, index
    raise AssertionError("nothing in the history to tamper with")


def altered(sent: bytes, **changed: object) -> bytes:
    return canonical.encode(msgspec.json.decode(sent) | changed)


def signer_of(item: ProposalItem) -> str:
    """The name of the signer of a proposal."""
    return PEOPLE[proposal.decode_proposal(item.sent).signer]


def resigned(item: Item | Note, name: str, *, cluster_id: str | None = None) -> Item:
    """The same proposal with another signer and that signer's signature."""
    key = key_of(name)
    cluster = cluster_id or history().cluster_id
    who = format_principal(key.public_key().public_bytes_raw())
    match item:
        case ProposalItem():
            document = msgspec.json.decode(item.sent) | {"signer": who}
            signature = signing.sign_to_base64url(key, signing.proposal_preimage(document, cluster))
            return item._replace(sent=canonical.encode(document | {"signature": signature}))
        case FactItem():
            document = msgspec.json.decode(item.sent) | {"provider": who}
            signature = signing.sign_to_base64url(key, signing.build_fact_bytes_to_sign(document, cluster))
            return FactItem(canonical.encode(document | {"signature": signature}))
        case SignedBatchItem():
            documents = [msgspec.json.decode(each.sent) | {"signer": who} for each in item.proposals]
            members = tuple(ProposalItem(canonical.encode(each)) for each in documents)
            return SignedBatchItem(
                who, signing.sign_to_base64url(key, signing.build_batch_bytes_to_sign(documents, cluster)), members
            )
        case _:
            raise AssertionError(f"{item} belongs to no table")


Change = Callable[[Item | Note], Item | None]
"""Returns a changed item, or None for an item that it leaves alone."""


def of[T](kind: type[T], change: Callable[[T], Item | None]) -> Change:
    return lambda item: change(item) if isinstance(item, kind) else None


def no_signature(item: ProposalItem) -> Item:
    document = msgspec.json.decode(item.sent)
    del document["signature"]
    return ProposalItem(canonical.encode(document), True, item.voters)


def forged_vote(item: ProposalItem) -> ProposalItem | None:
    """The proposer of a certificate adds a false vote. The proposer's own signature is valid."""
    if not item.voters:
        return None
    document = msgspec.json.decode(item.sent)
    inputs = document["inputs"]
    first, *others = inputs["votes"]
    inputs["votes"] = [{**first, "signature": others[0]["signature"]}, *others]
    document["inputs_hash"] = proposal.inputs_hash(inputs)
    forged = resigned(item._replace(sent=canonical.encode(document)), signer_of(item))
    assert isinstance(forged, ProposalItem)
    return forged


OTHER = "swoosh-another"
TAMPERING: dict[str, Change] = {
    "another word": of(ProposalItem, lambda item: item._replace(sent=altered(item.sent, evidence=["ucxl://else"]))),
    "no signature": of(ProposalItem, no_signature),
    "fewer voters": of(ProposalItem, lambda item: item._replace(voters=item.voters[1:]) if item.voters else None),
    "forged voter": of(ProposalItem, lambda item: item._replace(voters=("hmmm:pubkey:ed25519:" + "0" * 64,))),
    "forged vote": of(ProposalItem, forged_vote),
    "longer fact": of(FactItem, lambda item: FactItem(altered(item.sent, expires_at=1 << 50))),
    "batch with one less": of(SignedBatchItem, lambda item: item._replace(proposals=item.proposals[:1])),
    "another cluster's proposal": of(ProposalItem, lambda item: resigned(item, signer_of(item), cluster_id=OTHER)),
    "another cluster's fact": of(FactItem, lambda item: resigned(item, "probe", cluster_id=OTHER)),
    "another cluster's batch": of(SignedBatchItem, lambda item: resigned(item, "pam", cluster_id=OTHER)),
}


@pytest.mark.parametrize("change", TAMPERING.values(), ids=TAMPERING)
def test_an_unsigned_item_in_the_log_is_found(change: Change) -> None:
    kv, index = tampered(change)
    findings = examine(kv).findings
    assert checks(findings) == {"signature"}
    assert {finding.place.split(" item")[0] for finding in findings} == {f"index {index}"}


STRANGER = "mallory"


@pytest.mark.parametrize("kind", [ProposalItem, FactItem, SignedBatchItem], ids=lambda kind: kind.__name__)
def test_a_valid_signature_of_an_unregistered_key_is_found(kind: type[Item]) -> None:
    """A principal is a key, so the signature of an unregistered key is valid. Only the identities at that time show the
    error."""
    kv, index = tampered(lambda item: resigned(item, STRANGER) if isinstance(item, kind) else None)
    assert "signature" not in checks(examine(kv).findings)
    first, *more = replayed(kv).findings
    assert (first.check, first.place) == ("signature", f"index {index} item 0")
    assert "was not registered" in first.reason and checks(tuple(more)) <= {"replay"}
    assert "signature" not in checks(verify.verify_by_replay(kv, history().chart).findings), "that is for audits"


def test_signatures_after_a_revocation_are_found_and_earlier_ones_stay_valid() -> None:
    def proposals(solo: Solo) -> None:
        solo.propose("PROJECT_CREATED", {"brief": "b"}, project="before", signer="ivy")
        solo.propose("IDENTITY_REVOKED", {"principal": solo.principals["ivy"]})
        solo.propose("PROJECT_CREATED", {"brief": "b"}, project="after", signer="ivy")

    kv, last = of_its_own(proposals)
    (finding,) = replayed(kv).findings
    assert (finding.check, finding.place) == ("signature", f"index {last} item 0")
    assert "was revoked" in finding.reason


def test_an_unsigned_item_with_a_registered_signer_is_found_in_an_insecure_cluster() -> None:
    def proposals(solo: Solo) -> None:
        stranger = solo.document("PROJECT_CREATED", {"brief": "b"}, project="first", signer="node-001")
        solo.apply(solo.item(stranger))
        document = solo.document("PROJECT_CREATED", {"brief": "b"}, project="second", signer="pam")
        solo.apply(ProposalItem(canonical.encode(document), trusted=True))

    kv, last = of_its_own(proposals, insecure=True)
    assert examine(kv).findings == ()
    (finding,) = replayed(kv).findings
    assert (finding.check, finding.place) == ("signature", f"index {last} item 0")
    assert "unsigned in the name of" in finding.reason


def test_a_certificate_that_replay_refuses_is_named_by_its_entry() -> None:
    """The recorded verdict is forged along with the vote, so that both agree; then too few have voted."""

    def disowned(item: ProposalItem) -> Item | None:
        forged = forged_vote(item)
        if forged is None:
            return None
        first = msgspec.json.decode(forged.sent)["inputs"]["votes"][0]["voter"]
        others = tuple(voter for voter in forged.voters if voter != first)
        return forged._replace(voters=others[:1])

    kv, index = tampered(of(ProposalItem, disowned))
    reasons = [finding for finding in replayed(kv).findings if finding.check == "replay"]
    assert [finding.place.endswith(f"index {index}") for finding in reasons] == [True]
    assert "GUARD_REJECTED" in reasons[0].reason


def of_its_own(proposals: Callable[[Solo], None], *, insecure: bool = False) -> tuple[MemoryKeyValue, int]:
    """A store of another cluster's log, and the index of its last entry."""
    solo = Solo(history().chart, insecure=insecure)
    kv = MemoryKeyValue()
    proposals(solo)
    write_log(kv, [(1, 0, None), *solo.log])
    rows = genesis.build_initial_rows(solo.genesis, solo.chart)
    held = Store.create(kv, rows, store.INITIAL_POSITION, {"genesis": genesis.encode(solo.genesis)})
    machine = Machine(solo.chart, solo.machine.cluster_id, held)
    for entry in [(1, 0, None), *solo.log]:
        held.commit_applied_entry(machine.apply(*entry))
    return kv, machine.position.index


def test_an_entry_that_does_not_decode_is_found() -> None:
    kv = MemoryKeyValue()
    (index, term, _) = history().entries[-1]
    write_log(kv, [*history().entries[:-1], (index, term, b"\xc1")])
    advance(create(kv))
    assert checks(examine(kv).findings) == {"signature"}


# --- the process of its own -------------------------------------------------------------------------------------------


async def taken(tmp_path: Path, *, damage: Callable[[KeyValue], None] | None = None) -> list[Path]:
    """Two snapshots of one node. The second has a planted error."""
    kv = RocksKeyValue.create(tmp_path / "store")
    told = history()
    write_log(kv, told.entries)
    held = create(kv)
    snapshots = SnapshotTaker(held, DiskSnapshotStorage(tmp_path / "snapshots"), told.chart, ManualClock())
    for upto in (20, told.activation):
        machine = told.machine(advance(held, upto))
        if upto > 20 and damage is not None:
            damage(kv)
        await snapshots.take_snapshot(machine)
    kv.close()
    return [tmp_path / "snapshots" / str(index) for index in (20, told.activation)]


@pytest.mark.system
@pytest.mark.timeout(600)  # that process only runs while the processors have nothing else to do
async def test_a_separate_process_replays_from_one_snapshot_to_the_next(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    base, target = await taken(tmp_path)
    assert await background.check_snapshot_in_background(base, target, True) is None
    assert await background.check_snapshot_in_background(None, target, True) is None
    said = capsys.readouterr().out
    assert said.count("replayed") == 2
    assert sorted(path.name for path in (tmp_path / "snapshots").iterdir()) == sorted([base.name, target.name])


@pytest.mark.system
@pytest.mark.timeout(600)
async def test_a_planted_difference_is_found_by_a_replay_alone(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    base, target = await taken(tmp_path, damage=lambda kv: forge_record(kv, 20, window_id="computed otherwise"))
    assert await background.check_snapshot_in_background(base, target, False) is None
    said = capsys.readouterr().out
    assert "snapshot checked" in said and "replayed" not in said
    report = await background.check_snapshot_in_background(base, target, True)
    assert report is not None and "computed otherwise" in report


@pytest.mark.system
@pytest.mark.timeout(600)
async def test_a_damaged_snapshot_stops_the_node(tmp_path: Path) -> None:
    head = layout.join_key_parts("apollo")
    base, target = await taken(
        tmp_path, damage=lambda kv: overwrite(kv, PutOperation(ColumnFamily.HEAD, head, b"0000{}"))
    )
    with pytest.raises(exits.FatalExit) as stopped:
        await background.check_snapshot_in_background(base, target, False)
    assert stopped.value.code is ExitCode.DAMAGED


@pytest.mark.timeout(600)
@pytest.mark.extended
async def test_a_failed_attempt_to_check_does_not_stop_the_node(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    base, target = await taken(tmp_path)
    tables = {path: path.read_bytes() for path in base.glob("*.sst")}

    def damage() -> None:
        for path, data in tables.items():
            path.unlink()  # the newer snapshot has the same file
            path.write_bytes(data[:10] + bytes([data[10] ^ 1]) + data[11:])

    for lose in (damage, max(tables).unlink, lambda: shutil.rmtree(base)):
        lose()
        assert await background.check_snapshot_in_background(base, target, True) is None
        said = capsys.readouterr().out
        assert "no determinism check" in said and "the snapshot before cannot be read" in said
    monkeypatch.setattr(sys, "executable", str(tmp_path / "replaced"))
    assert await background.check_snapshot_in_background(None, target, True) is None
    assert "No such file" in capsys.readouterr().out


async def test_a_check_that_is_killed_leaves_no_copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    _, target = await taken(tmp_path)
    program = tmp_path / "python"
    program.write_text(f'#!/bin/sh\nmkdir "{target}.reading-$$"\nkill -9 $$\n')
    program.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(program))
    before = sorted(target.parent.iterdir())
    assert await background.check_snapshot_in_background(None, target, True) is None
    assert sorted(target.parent.iterdir()) == before


@pytest.mark.timeout(600)
@pytest.mark.extended
async def test_a_skipped_replay_is_not_reported_as_done(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cut = DeleteRangeOperation(ColumnFamily.LOG, layout.encode_number_key(1), layout.encode_number_key(30))
    base, target = await taken(tmp_path, damage=lambda kv: overwrite(kv, cut))
    assert await background.check_snapshot_in_background(base, target, True) is None
    said = capsys.readouterr().out
    assert "the log begins at index 30" in said and "no determinism check" in said and "replayed" not in said


def test_an_audit_fails_if_it_lacks_the_statechart_of_the_log() -> None:
    kv = with_checkpoint(history().hashes[-1])
    other = next_chart()._replace(others=())
    (finding,) = verify.verify_by_replay(kv, other, audited=True).findings
    assert finding.place == "statechart" and "this build lacks" in finding.reason
    assert not verify.verify_by_replay(kv, other).findings, "a running node must not take that for damage"
