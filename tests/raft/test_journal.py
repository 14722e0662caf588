"""The journal alone: what survives a crash, which stores are refused, and how much it keeps in memory."""

import copy
from collections.abc import Callable, Iterator

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from cluster.raft import journal as under_test
from cluster.raft.journal import SLICE_BYTES_MAX, SLICE_ENTRIES_MAX, Journal, RaftEntry
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode, FatalExit
from cluster.runtime.randomness import SeededEntropy
from cluster.storage.kv import ColumnFamily, DeleteOperation, KeyValueBatch, MemoryKeyValue, PutOperation
from cluster.storage.sync_marker import MemorySyncMarker, SyncMark
from swoosh.errors import CorruptDataError
from tests.helpers.node.store_history import overwrite


@pytest.fixture(autouse=True)
def stops_are_raised() -> Iterator[None]:
    with exits.raise_instead_of_exiting():
        yield
    exits.disarm_failpoints()


class Disk:
    """A store and its witness, which can be opened repeatedly."""

    def __init__(self, *, rejoining: bool = False) -> None:
        self.kv = MemoryKeyValue()
        self.witness = MemorySyncMarker()
        Journal.create(
            self.kv, self.witness, cluster_id="c", node="n0", incarnation=b"0123456789abcdef", rejoining=rejoining
        )

    def open(self, *, node: str = "n0", memory_entries: int = 8) -> Journal:
        return Journal.open(self.kv, self.witness, cluster_id="c", node=node, memory_entries=memory_entries)

    def crash(self, seed: int = 0) -> None:
        self.kv.simulate_power_cut(SeededEntropy(seed).random())


def entries_of(journal: Journal) -> list[RaftEntry]:
    return (
        [journal.get_entry(index) for index in range(journal.first_index, journal.last_index + 1)]
        if len(journal)
        else []
    )


def filled(count: int, disk: Disk | None = None) -> Journal:
    journal = (disk or Disk()).open()
    for index in range(1, count + 1):
        journal.add(b"\0%d" % index, index, 1)
    journal.sync_changes_blocking()
    return journal


@pytest.fixture
def disk() -> Disk:
    return Disk()


# --- what survives ----------------------------------------------------------------------------------------------------


def test_a_vote_is_durable_after_one_sync_with_its_term(disk: Disk) -> None:
    journal = disk.open()
    before = journal.last_promise_batch_number
    journal.setCurrentTerm(3, None)
    journal.setCurrentTerm(3, "n2")
    assert journal.begin_syncing_changes()
    assert journal.last_promise_batch_number == before + 1
    disk.crash()
    journal = disk.open()
    assert (journal.getCurrentTerm(), journal.getVotedForNodeId()) == (3, "n2")


def test_a_commit_over_an_unsynced_entry_of_our_own_syncs_it_first(disk: Disk) -> None:
    """The leader counts its own copy, alone in a group of one, or before its own sync if its followers were faster."""
    journal = filled(1, disk)
    journal.add(b"\0two", 2, 1)
    journal.setRaftCommitIndex(2)
    assert journal.durable_index == 2
    disk.crash()
    assert disk.open().last_index == 2


def test_a_cut_and_its_replacement_are_one_step(disk: Disk) -> None:
    journal = filled(5, disk)
    journal.deleteEntriesFrom(3)
    journal.add(b"\0other", 4, 2)
    before = disk.open()
    assert [term for _, _, term in entries_of(before)] == [1, 1, 1, 1, 1]
    journal.sync_changes_blocking()
    disk.crash()
    assert [term for _, _, term in entries_of(disk.open())] == [1, 1, 1, 2]


def test_the_commit_index_never_goes_back_and_never_points_beyond_the_log(disk: Disk) -> None:
    journal = filled(5, disk)
    journal.setRaftCommitIndex(5)
    journal.setRaftCommitIndex(3)
    assert journal.highest_commit_index == 5
    journal.setCurrentTerm(2, None)
    journal.sync_changes_blocking()
    assert disk.open().getRaftCommitIndex() == 5
    assert Disk().open().getRaftCommitIndex() == 1


def test_each_start_counts_a_boot_and_each_barrier_with_a_promise_a_batch(disk: Disk) -> None:
    journal = disk.open()
    assert (journal.start_count, journal.last_promise_batch_number) == (1, 1)
    journal.force_sync()
    assert journal.last_promise_batch_number == 1, "nothing is promised, nothing to count"
    journal.setCurrentTerm(1, None)
    journal.sync_changes_blocking()
    assert journal.last_promise_batch_number == 2
    assert disk.witness.read() == SyncMark(b"0123456789abcdef", 2)
    assert disk.open().start_count == 2


# --- what is refused --------------------------------------------------------------------------------------------------


def stopped(code: ExitCode) -> pytest.RaisesExc[FatalExit]:
    return pytest.RaisesExc(FatalExit, check=lambda stop: stop.code is code)


def older(disk: Disk) -> None:
    kept = copy.deepcopy(disk.kv)
    filled(3, disk)
    disk.kv = kept


def without_an_entry(disk: Disk) -> None:
    filled(5, disk)
    overwrite(disk.kv, DeleteOperation(ColumnFamily.LOG, (3).to_bytes(8)))


def flipped(family: ColumnFamily) -> Callable[[Disk], None]:
    def flip(disk: Disk) -> None:
        filled(5, disk)
        key, value = next(disk.kv.iterate(family))
        overwrite(disk.kv, PutOperation(family, key, value[:-1] + bytes([value[-1] ^ 1])))

    return flip


REFUSED: dict[str, Callable[[Disk], None]] = {
    "behind its witness": older,
    "a flipped bit in term and vote": flipped(ColumnFamily.META),
    "a flipped bit in an entry": flipped(ColumnFamily.LOG),
    "a missing entry": without_an_entry,
    "no term and vote": lambda disk: setattr(disk, "kv", MemoryKeyValue()),
}


@pytest.mark.parametrize("damage", REFUSED.values(), ids=REFUSED)
def test_a_store_that_lost_something_is_refused(disk: Disk, damage: Callable[[Disk], None]) -> None:
    damage(disk)
    with stopped(ExitCode.DAMAGED):
        disk.open()


def test_a_store_of_another_node_is_refused_and_none_is_created_twice(disk: Disk) -> None:
    with stopped(ExitCode.MISCONFIGURED):
        disk.open(node="n1")
    for kv in (disk.kv, MemoryKeyValue()):
        with stopped(ExitCode.DAMAGED):
            Journal.create(kv, disk.witness, cluster_id="c", node="n0", incarnation=bytes(16))


def test_a_committed_entry_is_never_cut() -> None:
    journal = filled(5)
    journal.setRaftCommitIndex(4)
    journal.deleteEntriesFrom(4)
    assert journal.last_index == 4
    with stopped(ExitCode.DIVERGED):
        journal.deleteEntriesFrom(3)


@pytest.mark.parametrize(("index", "term"), [(5, 1), (7, 1), (6, 0)])
def test_an_entry_must_continue_the_log(index: int, term: int) -> None:
    journal = filled(5)
    with stopped(ExitCode.BUG):
        journal.add(b"\0", index, term)


# --- entries in memory ------------------------------------------------------------------------------------------------


def test_slices_are_bounded_and_hold_at_least_two_entries() -> None:
    journal = Disk().open(memory_entries=1 << 14)
    for index in range(1, 2 * SLICE_ENTRIES_MAX):
        journal.add(b"\0", index, 1)
    assert len(journal[0:]) == SLICE_ENTRIES_MAX
    large = Disk().open()
    for index in range(1, 6):
        large.add(b"\0" + bytes(SLICE_BYTES_MAX), index, 1)
    assert [index for _, index, _ in large[1:]] == [2, 3]
    assert [index for _, index, _ in large[4:]] == [5]
    assert large[5:] == []


def test_a_slice_reads_no_more_than_it_returns(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = disk.open()
    read = list[int]()
    decode = under_test._decode_entry
    for index in range(1, 100):
        journal.add(bytes(SLICE_BYTES_MAX // 4), index, 1)
    journal.sync_changes_blocking()

    def counted(key: bytes, row: bytes) -> RaftEntry:
        read.append(len(row))
        return decode(key, row)

    monkeypatch.setattr(under_test, "_decode_entry", counted)
    assert len(journal[10:]) == len(read) == 4


def test_memory_is_bounded_in_bytes_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.raft.journal.CACHED_ENTRY_BYTES_MAX", 10)
    journal = filled(8)
    assert 0 < sum(len(command) for command, _, _ in journal._tail) <= 10
    assert entries_of(journal) == [(b"\0%d" % index, index, 1) for index in range(1, 9)]


steps = st.lists(
    st.one_of(
        st.tuples(st.just("add"), st.integers(1, 12)),
        st.tuples(st.just("cut"), st.integers(1, 12)),
        st.tuples(st.just("drop"), st.integers(1, 12)),
        st.tuples(st.just("commit"), st.integers(0, 6)),
        st.tuples(st.just("barrier"), st.just(0)),
        st.tuples(st.just("crash"), st.integers(0, 99)),
    ),
    max_size=30,
)


@settings(max_examples=150, deadline=None)
# A slice of entries on disk and entries not synced yet.
@example(steps=[("add", 5), ("barrier", 0), ("cut", 3), ("add", 2)])
@given(steps=steps)
def test_the_journal_behaves_like_a_list_and_keeps_synced_entries_after_a_crash(steps: list[tuple[str, int]]) -> None:
    """Compares the journal with two lists: the log, and the log at the last barrier."""
    disk = Disk()
    journal = disk.open(memory_entries=4)
    log: list[RaftEntry] = []
    durable: list[RaftEntry] = []
    commit = 0
    term = 1
    for step, number in steps:
        match step:
            case "add":
                following = log[-1][1] + 1 if log else 1
                for index in range(following, following + number):
                    log.append((b"\0%d.%d" % (index, term), index, term))
                    journal.add(*log[-1])
            case "cut" if log and log[-1][1] - number + 1 > max(commit, log[0][1]):
                term += 1
                journal.deleteEntriesFrom(len(log) - number)
                del log[len(log) - number :]
            case "drop" if log and log[0][1] + number <= commit:
                journal.deleteEntriesTo(number)
                del log[:number]
            case "commit" if log:
                synced = journal.durable_index
                commit = max(commit, log[-1][1] - number)
                journal.setRaftCommitIndex(commit)
                durable = list(log) if commit > synced else durable
            case "barrier":
                journal.sync_changes_blocking()
                durable = list(log)
                assert len(journal._tail) <= 4
            case "crash":
                disk.crash(number)
                journal = disk.open(memory_entries=4)
                log = list(durable)
                commit = min(commit, log[-1][1] if log else 0)
            case _:
                pass
        assert entries_of(journal) == log
        assert len(journal) == len(log)
        assert journal[:3] == log[:3]
        assert [journal.get_term_at_index(index) for _, index, _ in log] == [entry_term for _, _, entry_term in log]


# --- the beginning of the log -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("place", ["journal.barrier.before", "journal.barrier.after"])
def test_a_kill_during_a_barrier_keeps_what_was_or_all_that_is_new(disk: Disk, place: str) -> None:
    """Where the log begins and ends, and the term."""
    journal = filled(40, disk)
    journal.setRaftCommitIndex(40)
    journal.delete_entries_before(31)
    journal.add(b"\0new", 41, 4)

    def die() -> None:
        raise FatalExit(ExitCode.BUG, "kill", {})

    exits.arm_failpoint(place, 1, die)
    journal.setCurrentTerm(4, "n1")
    with pytest.raises(FatalExit):
        journal.sync_changes_blocking()
    disk.crash()
    again = disk.open()
    first, last, term = (1, 40, 0) if place.endswith("before") else (31, 41, 4)
    assert (again.first_index, again.last_index, again.getCurrentTerm()) == (first, last, term)
    assert [index for _, index, _ in entries_of(again)] == list(range(first, last + 1))


def test_a_cut_at_the_end_of_the_log_stops_the_node() -> None:
    journal = filled(40)
    journal.setRaftCommitIndex(40)
    with pytest.raises(FatalExit) as stopped:
        journal.delete_entries_before(40)
    assert stopped.value.code is ExitCode.BUG


def test_the_size_of_the_log_follows_every_change(disk: Disk) -> None:
    journal = filled(40, disk)
    journal.setRaftCommitIndex(20)
    journal.delete_entries_before(11)
    journal.deleteEntriesFrom(35 - journal.first_index)
    journal.add(b"\0" + bytes(100), 35, 2)
    journal.sync_changes_blocking()
    assert journal.size == sum(len(command) for command, _, _ in entries_of(journal)) == disk.open().size
    assert journal.find_first_index_within_size(101) == 35
    assert journal.find_first_index_within_size(0) == 35, "the last entry stays in any case"
    assert journal.find_first_index_within_size(101 + 2 * 3) == 33
    assert journal.find_first_index_within_size(1 << 30) == 11


# --- a store that came from a peer ------------------------------------------------------------------------------------


def checkpoint(last: int, *, term: int = 1, vote: str = "n1") -> MemoryKeyValue:
    """A peer's store after it applied `last` entries: with state, log, term and vote, and its own notes."""
    disk = Disk()
    journal = filled(last, disk)
    journal.setCurrentTerm(9, vote)
    batch = KeyValueBatch()
    batch.put(ColumnFamily.META, b"applied", b"position")
    batch.put(ColumnFamily.META, b"of the peer", b"x")
    batch.put(ColumnFamily.HEAD, b"p", b"state")
    batch.put(ColumnFamily.REJECTION, bytes(8), b"theirs")
    batch.put(ColumnFamily.SNAPSHOT, bytes(8), b"theirs")
    disk.kv.write(batch, sync=True)
    return disk.kv


def moved(journal: Journal, index: int, *, from_last: int | None = None) -> Journal:
    kv = checkpoint(from_last or index)
    journal.move_into_checkpoint(kv, index, 1)
    return Journal.open_read_only(kv, journal._witness, cluster_id="c", node="n0")


def test_a_node_keeps_its_own_term_and_vote_when_it_installs_a_checkpoint(disk: Disk) -> None:
    journal = filled(10, disk)
    journal.setCurrentTerm(5, "n2")
    disk.kv.write(_own_note(), sync=True)
    after = moved(journal, 40)
    assert (after.getCurrentTerm(), after.getVotedForNodeId()) == (5, "n2")
    assert (after.incarnation, after.start_count) == (journal.incarnation, journal.start_count)
    assert after.last_promise_batch_number == journal.last_promise_batch_number
    assert after.highest_commit_index == 40
    assert entries_of(after) == [(b"\0%d" % index, index, 1) for index in (39, 40)]
    kv = after._kv
    assert kv.get(ColumnFamily.META, b"of the peer") is None
    assert kv.get(ColumnFamily.META, b"of this node") == b"y"
    assert kv.get(ColumnFamily.META, b"applied") == b"position"
    assert kv.get(ColumnFamily.HEAD, b"p") == b"state"
    assert not list(kv.iterate(ColumnFamily.REJECTION))
    assert not list(kv.iterate(ColumnFamily.SNAPSHOT))


def _own_note() -> KeyValueBatch:
    batch = KeyValueBatch()
    batch.put(ColumnFamily.META, b"of this node", b"y")
    return batch


def test_a_rejoining_node_stays_rejoining_when_it_installs_a_checkpoint() -> None:
    assert moved(filled(10, Disk(rejoining=True)), 40).is_rejoining


def test_a_newer_term_of_a_checkpoint_is_adopted_without_its_vote(disk: Disk) -> None:
    disk.open().setCurrentTerm(2, "n2")
    kv = Disk()
    theirs = kv.open()
    theirs.add(b"\0a", 1, 1)
    theirs.add(b"\0b", 2, 7)
    theirs.sync_changes_blocking()
    journal = disk.open()
    journal.move_into_checkpoint(kv.kv, 2, 7)
    after = Journal.open_read_only(kv.kv, disk.witness, cluster_id="c", node="n0")
    assert (after.getCurrentTerm(), after.getVotedForNodeId()) == (7, None)


def test_entries_after_the_checkpoint_that_may_be_acknowledged_are_kept() -> None:
    journal = filled(50)
    after = moved(journal, 40)
    assert entries_of(after) == [(b"\0%d" % index, index, 1) for index in range(39, 51)]


def test_entries_that_do_not_follow_the_checkpoint_are_removed(disk: Disk) -> None:
    journal = filled(30, disk)
    for index in range(31, 51):
        journal.add(b"\0other", index, 2)
    journal.sync_changes_blocking()
    assert [index for _, index, _ in entries_of(moved(journal, 40))] == [39, 40]


def test_a_checkpoint_that_contradicts_what_is_committed_stops_the_node() -> None:
    journal = Disk().open()
    for index in range(1, 51):
        journal.add(b"\0other", index, 2)
    journal.setRaftCommitIndex(45)
    with pytest.raises(FatalExit) as stopped:
        moved(journal, 40)
    assert stopped.value.code is ExitCode.DIVERGED


def test_a_checkpoint_without_its_last_entry_is_refused() -> None:
    with pytest.raises(CorruptDataError):
        moved(filled(10), 40, from_last=39)


def test_a_checkpoint_can_be_installed_again() -> None:
    journal = filled(50)
    kv = checkpoint(40)
    journal.move_into_checkpoint(kv, 40, 1)
    once = {family: list(kv.iterate(family)) for family in ColumnFamily}
    journal.move_into_checkpoint(kv, 40, 1)
    assert {family: list(kv.iterate(family)) for family in ColumnFamily} == once
