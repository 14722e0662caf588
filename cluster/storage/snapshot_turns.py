"""Divides among the members the work of taking snapshots and of replaying the log between them.

The log is divided into sections of equal length, and they belong to the members in turn. A snapshot is due where a
section begins. Its new owner takes the snapshot first, and the owner of the section before takes it last. So the
snapshots of each owner enclose its section, and together the members replay every entry.

A member that was down replays what it missed when it has caught up. It cannot if it had to fetch a peer's snapshot.
"""

from typing import NamedTuple

LOG_SECTION_ENTRIES = 10_000


class SnapshotSchedule(NamedTuple):
    """Says which sections of the log one member replays, and when it takes its snapshots.

    ``place`` is the member's number among the ``members``, from 0. ``section`` is the number of entries in a section.
    """

    place: int = 0
    members: int = 1
    section: int = LOG_SECTION_ENTRIES

    def compute_next_section_start(self, index: int) -> int:
        """Return the first log index of the section after the section that contains the log index ``index``."""
        return (index // self.section + 1) * self.section

    def count_members_with_earlier_turn(self, index: int) -> int:
        """Return how many other members take the snapshot at the log index ``index`` before this member does."""
        return (self.place - index // self.section) % self.members

    def should_replay_between_snapshots(self, base: int, target: int) -> bool:
        """Return whether this member replays the entries between its snapshots at ``base`` and ``target``."""
        first = base // self.section
        sections = range(first, max(target // self.section, first + 1))
        return any(section % self.members == self.place for section in sections)


SINGLE_MEMBER_SCHEDULE = SnapshotSchedule()
