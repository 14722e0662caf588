"""Computes what a user may expect of the target branch, given what they have done to their own branch.

This module knows only commits and lines of files, and nothing of how SWOOSH follows a branch. The simulation uses it
with its fake git, and tests/agents/following/test_random_histories.py uses it with the real one.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Set
from typing import NamedTuple

from chaos.simulation.agents.world import Guarantee
from swoosh.state import RebuildChoice


class Line(NamedTuple):
    """Identifies a line of a file. Nobody writes the same line twice."""

    path: str
    text: str


class Tip(NamedTuple):
    """Describes a branch: the user's own ``commits`` in its history, and how often each line is in its files."""

    commits: Set[str]
    lines: Counter[Line]


class Expectations:
    """Records what the user does, and says what is wrong with a target branch that has had time to follow."""

    def __init__(self, base: Tip) -> None:
        self.base = base
        self._removed_commits: set[str] = set()
        self._removed: set[Line] = set()
        """Holds the lines that the user has removed from their history, or has declined."""
        self._deleted: set[Line] = set()
        """Holds the lines that an ordinary commit of the user has deleted."""
        self._work: set[Line] = set()
        self._seen: set[Line] = set()
        """Holds the lines that the user's branch had when the target branch followed it."""
        self._unsure: set[Line] = set()
        """These lines may be on the target branch or not: the user may have taken and removed them between two polls.
        """

    def on_work(self, lines: Set[Line]) -> None:
        """Record the lines that a submission adds. If the user had removed one, an agent has written it again."""
        self._unsure |= lines & (self._removed | self._deleted)
        self._work |= lines

    def on_base_moved(self, new: Tip, *, is_rewrite: bool) -> None:
        """Record that the user has changed their branch."""
        old = self.base
        self.base = new
        self._removed_commits = (self._removed_commits | old.commits) - new.commits
        (self._removed if is_rewrite else self._deleted).update(old.lines)
        for lines in (self._removed, self._deleted, self._unsure):
            lines.difference_update(new.lines)
        if is_rewrite:
            self._unsure |= (self._removed | self._deleted) & self._work - self._seen

    def on_left_out(self, lines: Set[Line]) -> None:
        """Record lines that the user has edited out of a squash.

        Its message decides whether their task counts as taken.
        """
        self._deleted |= lines
        self._unsure |= lines

    def on_followed(self, base: Tip) -> None:
        """Record that the target branch has received this commit of the user's branch."""
        self._seen.update(base.lines)

    def on_answer(self, choice: RebuildChoice, lines: Set[Line]) -> None:
        """Record what the user has chosen to do about the work with these lines."""
        self._unsure -= lines
        if choice is RebuildChoice.KEEP:
            for each in (self._removed, self._deleted, self._seen):
                each.difference_update(lines)
        else:
            self._removed |= lines - self.base.lines.keys()

    @property
    def unwanted(self) -> set[Line]:
        """Return the lines that must not come back by themselves."""
        return (self._removed | self._deleted) - self._unsure

    def is_outdated(self, target: Tip) -> bool:
        """Return whether merging the target branch would bring back what the user has removed."""
        return bool(self._removed_commits & target.commits or self._removed - self._unsure & target.lines.keys())

    def find_returned_commits(self, old: Tip, new: Tip) -> set[str]:
        """Return the removed commits that a move of the target branch brings back."""
        return self._removed_commits & new.commits - old.commits

    def find_violations(self, target: Tip, merged: Mapping[str, Set[Line]]) -> Iterator[tuple[Guarantee, str]]:
        """Describe how the target differs from the user's branch plus the wanted lines of the ``merged`` tasks."""
        has = target.lines.keys()
        unwanted = self._removed | self._deleted
        if missing := sorted(self.base.commits - target.commits):
            yield Guarantee.FOLLOWS, f"the target lacks the user's commits {missing}"
        if back := sorted(self._removed_commits & target.commits):
            yield Guarantee.STAYS_REMOVED, f"the target has the removed commits {back}"
        if extra := has & self._removed - self._unsure:
            yield Guarantee.STAYS_REMOVED, f"the target has the removed {_format_lines(extra)}"
        if extra := has & self._deleted - self._unsure:
            yield (
                Guarantee.APPLIED_ONCE,
                f"the target offers {_format_lines(extra)} again, which the user took and deleted",
            )
        if twice := {line for line, count in target.lines.items() if count > 1}:
            yield Guarantee.APPLIED_ONCE, f"the target has {_format_lines(twice)} twice"
        for name, lines in merged.items():
            if lost := lines - unwanted - has:
                yield Guarantee.APPLIED_ONCE, f"{name} is merged, but the target lacks {_format_lines(lost)}"
        if lost := self.base.lines.keys() - has:
            yield Guarantee.FOLLOWS, f"the target lacks the user's {_format_lines(lost)}"


def _format_lines(lines: Set[Line]) -> str:
    return ", ".join(f"'{each.text}' in {each.path}" for each in sorted(lines))
