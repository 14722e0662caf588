"""Together the members replay every entry, and each of them only its share."""

from hypothesis import given
from hypothesis import strategies as st

from cluster.storage.snapshot_turns import SnapshotSchedule

SECTION, APART = 100, 7
"""``APART`` entries are applied between the snapshots of two members."""
LAST = 20 * SECTION


def replayed(turns: SnapshotSchedule, extra: set[int]) -> set[int]:
    """The entries that a member replays, if it takes a snapshot where one is due, and at ``extra`` entries."""
    due = [
        begin + 1 + APART * turns.count_members_with_earlier_turn(begin) for begin in range(SECTION, LAST + 1, SECTION)
    ]
    found = set[int]()
    base = 0
    for target in sorted({*due, *extra}):
        if turns.should_replay_between_snapshots(base, target):
            found.update(range(base + 1, target + 1))
        base = target
    return found


@given(st.integers(1, 5), st.sets(st.integers(1, LAST)))
def test_every_entry_is_replayed(members: int, extra: set[int]) -> None:
    shares = [replayed(SnapshotSchedule(place, members, SECTION), extra) for place in range(members)]
    assert set.union(*shares) >= set(range(1, LAST + 1))


def test_each_member_replays_its_share() -> None:
    shares = [replayed(SnapshotSchedule(place, 3, SECTION), set()) for place in range(3)]
    assert all(len(share) < LAST * 0.4 for share in shares)


def test_a_member_that_was_late_replays_the_section_it_missed() -> None:
    turns = SnapshotSchedule(1, 3, SECTION)
    assert not turns.should_replay_between_snapshots(5, 101)
    assert turns.should_replay_between_snapshots(5, 201)


def test_the_owner_of_a_section_is_first_at_its_beginning_and_last_at_its_end() -> None:
    assert [SnapshotSchedule(place, 3, SECTION).count_members_with_earlier_turn(2 * SECTION) for place in range(3)] == [
        1,
        2,
        0,
    ]
    assert [SnapshotSchedule(place, 3, SECTION).count_members_with_earlier_turn(3 * SECTION) for place in range(3)] == [
        0,
        1,
        2,
    ]
