"""The members share the work that snapshots cause.

The log is divided into sections of equal length, and they belong to the members in turn. A snapshot is due where a
section begins. Its new owner takes the snapshot first, and the owner of the section before takes it last. So the
snapshots of each owner enclose its section, and together the members replay every entry.

A member that was down replays what it missed when it has caught up. It cannot if it had to fetch a peer's snapshot.
"""

from __future__ import annotations

from typing import NamedTuple

SECTION_ENTRIES = 10_000


class Turns(NamedTuple):
    """Which sections belong to one member. ``place`` is its number among the ``members``, from 0, and ``section`` the
    number of entries in a section."""

    place: int = 0
    members: int = 1
    section: int = SECTION_ENTRIES

    def next_section(self, index: int) -> int:
        """Where the section after the one with this entry begins."""
        return (index // self.section + 1) * self.section

    def order(self, index: int) -> int:
        """How many members take the snapshot at this entry before this member."""
        return (self.place - index // self.section) % self.members

    def replays(self, base: int, target: int) -> bool:
        """Whether this member replays the entries between its snapshots at ``base`` and ``target``."""
        first = base // self.section
        sections = range(first, max(target // self.section, first + 1))
        return any(section % self.members == self.place for section in sections)


ALONE = Turns()
