"""Finds the commits with which the user has taken work without merging it: squashes, rebases and cherry-picks.

A commit has taken a change if its message says so, or if applying the change to it does nothing, while applying it to
its parent does. The user's later edits therefore do not matter. Changelogs are not compared, since people rearrange
their entries when they resolve a conflict.

Applying a change takes git. So the search is a generator, which yields each question and is sent the answer.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from cluster.agents.following.policy.work import Histories, Work
from cluster.agents.policy.changelogs.merge import is_changelog
from cluster.agents.policy.commits.change_trailer import ChangeName, changes_named
from cluster.agents.policy.commits.model import Change, Commit, Committer, FileEdit
from swoosh.state import BoardTask

PROBES_MAX = 500
"""After so many questions, the rest counts as not taken. If it was, it then changes nothing or conflicts."""


class Probe(NamedTuple):
    """The question whether applying a change to a commit leaves all files as they are, or all but changelogs."""

    change: Change
    commit: str
    counts_changelogs: bool


class Found(NamedTuple):
    """By ``Work.id``: the user's commit that has ``taken`` it, and the work of which they have only some files."""

    taken: dict[str, str]
    partly: set[str]


def changes_to_read(histories: Histories, work: Sequence[Work]) -> list[Change]:
    """The changes whose edits a ``Search`` needs."""
    dropped = (each for each in (*histories.line, *histories.others.values()) if each.id in histories.dropped)
    commits = (*histories.unsearched, *histories.theirs, *dropped) if work else ()
    return list(dict.fromkeys([*(each.change for each in work if each.change), *(each.change for each in commits)]))


class Search:
    """One search for ``work`` among the user's commits, of which ``tip`` is the newest."""

    def __init__(
        self,
        histories: Histories,
        work: Sequence[Work],
        edits: Mapping[Change, frozenset[FileEdit]],
        tasks: Mapping[str, BoardTask],
        tip: str,
    ) -> None:
        self._histories, self._work, self._edits, self._tasks, self._tip = histories, work, edits, tasks, tip
        self._commits = [*histories.unsearched, *histories.theirs] if work else []
        self._own = {each.id: _without_changelogs(edits[each.change]) if each.change else frozenset() for each in work}
        self._made_by: dict[FileEdit, list[str]] = defaultdict(list)
        """The user's commits that make each edit, and have not been matched with a change yet."""
        self._touching: dict[str, list[Commit]] = defaultdict(list)
        """The user's commits that change each file, also after they may have renamed it."""
        self._index_commits()
        self._old = {each.id: each for each in (*histories.line, *histories.others.values())}
        self._old_edits = {x for name in histories.dropped & self._old.keys() for x in self._edits_of(name)}
        self._places = {each.id: place for place, each in enumerate(self._commits)}
        self._taken: dict[str, str] = {}
        self._probes = 0

    def run(self) -> Generator[Probe, bool, Found]:
        """Try the ways that need no git first."""
        self._by_message()
        for work in self._left():
            self._by_same_edits(work)
        for change, group in self._groups():
            if any(each.id not in self._taken for each in group):
                yield from self._by_applying(change, group)
        for work in self._left():
            if work.change and self._new_edits(work):
                yield from self._by_applying(work.change, [work])
        for work in self._left():
            if work.was_in in self._old and work.change and not self._was_made_by(work, work.was_in):
                self._taken[work.id] = self._tip  # the log named that commit only because it was the newest
        new = {each.id for each in self._histories.theirs}
        partly = (w.id for w in self._left() for x in self._new_edits(w) if not new.isdisjoint(self._made_by[x]))
        return Found(self._taken, set(partly))

    def _index_commits(self) -> None:
        """A file that appears while one of the work disappears may be that one. A probe then lets git decide."""
        of_work = {path for edits in self._own.values() for path in _paths(edits)}
        former_names: dict[str, set[str]] = defaultdict(set)
        for commit in (each for each in self._commits if len(each.parents) < 2):
            edits = self._edits[commit.change]
            deleted = _paths(each for each in edits if each.new is None)
            renamed = (deleted & of_work).union(*(former_names[path] for path in deleted))
            for edit in edits:
                self._made_by[edit].append(commit.id)
                if edit.old is None:
                    former_names[edit.path] = renamed
            for path in _paths(edits).union(*(former_names[each.path] for each in edits)):
                self._touching[path].append(commit)

    def _left(self) -> list[Work]:
        return [each for each in self._work if each.id not in self._taken]

    def _edits_of(self, old: str) -> frozenset[FileEdit]:
        return self._edits.get(self._old[old].change, frozenset())

    def _was_made_by(self, work: Work, old: str) -> bool:
        return not _paths(self._own[work.id]).isdisjoint(_paths(self._edits_of(old)))

    def _new_edits(self, work: Work) -> frozenset[FileEdit]:
        """A rebase repeats the user's old edits. One of those is not a copy of work that came after it."""
        return self._own[work.id] if work.was_in else self._own[work.id] - self._old_edits

    def _note(self, work: Work, commit: str) -> None:
        self._taken.setdefault(work.id, commit)
        for edit in self._own[work.id]:
            if commit in self._made_by[edit]:
                self._made_by[edit].remove(commit)

    def _by_message(self) -> None:
        """The trailer of `swoosh take`, the receipt of the merge, or the messages of all submitted commits."""
        newest_first = self._commits[::-1]
        names = {name: each.id for each in newest_first for name in changes_named(each.message)}
        receipts = {receipt: each.id for each in newest_first for receipt in each.receipts}
        messages = {each.message.strip(): each.id for each in newest_first}
        uses = Counter(each.message.strip() for each in self._histories.ours)
        for work in self._work:
            if not work.task:
                continue
            submission = work.commit.submission if work.commit else self._tasks[work.task].commit
            texts = [each.message.strip() for each in work.submitted]
            names_task = any(f"Task: {work.task}" in text.splitlines() for text in texts)
            if commit := names.get(ChangeName.of(work.task, submission)):
                self._note(work, commit)
            elif work.commit and work.commit.receipt in receipts:
                self._note(work, receipts[work.commit.receipt])
            elif names_task and all(uses[text] == 1 and text in messages for text in texts):
                self._note(work, messages[texts[-1]])

    def _by_same_edits(self, work: Work) -> None:
        if self._new_edits(work):
            commits = set.intersection(*(set(self._made_by[edit]) for edit in self._own[work.id]))
            if commits:
                self._note(work, min(commits, key=self._places.__getitem__))

    def _groups(self) -> Iterator[tuple[Change, list[Work]]]:
        """Changes that are the sum of several, newest first. In a squash, later tasks hide the lines of earlier ones.

        These are each dropped commit that had taken work, and the target at each merge, since the user's last commit.
        """
        bits: dict[str, int] = defaultdict(int)
        for place, work in enumerate(self._work):
            for name in {work.id, work.was_in or work.id}:
                bits[name] |= 1 << place
        uses = Counter(edit.path for edits in self._own.values() for edit in edits)
        absent = sum(
            1 << place
            for place, work in enumerate(self._work)
            if any(uses[path] == 1 and not self._touching[path] for path in _paths(self._own[work.id]))
        )
        starts: dict[str, str] = {}
        below: dict[str, int] = defaultdict(int)
        groups = []
        for commit in (*self._histories.others.values(), *self._histories.line):
            for parent in commit.parents:
                below[commit.id] |= below[parent]
            below[commit.id] |= bits[commit.id]
            if commit.id in self._histories.dropped and commit.committer is not Committer.MERGER:
                if commit.parents:
                    brought = below[commit.id] & ~below[commit.parents[0]] | bits[commit.id]
                    groups.append((commit.change, brought))
            elif commit.parents:
                previous = commit.parents[0 if commit.task else -1]
                start = starts[commit.id] = starts.get(previous, previous)
                if (brought := below[commit.id] & ~below[start]).bit_count() > 1:
                    groups.append((Change(start, commit.id), brought))
        for change, members in reversed(groups):
            if not members & absent and len(self._taken) < len(self._work) and self._probes < PROBES_MAX:
                yield change, [work for place, work in enumerate(self._work) if members >> place & 1]

    def _by_applying(self, change: Change, group: Sequence[Work]) -> Generator[Probe, bool, None]:
        uses = Counter(edit.path for work in group for edit in self._own[work.id])
        certain = [path for path, count in uses.items() if count == 1]  # two edits of a file may cancel each other
        if not all(self._touching[path] for path in certain):
            return
        earliest = max((self._places[self._touching[path][0].id] for path in certain), default=0)
        places = {self._places[commit.id] for path in uses for commit in self._touching[path]}
        counts_changelogs = any(map(is_changelog, uses))
        for commit in (self._commits[place] for place in sorted(places) if place >= earliest):
            if self._probes >= PROBES_MAX:
                return
            self._probes += 1
            if not (yield Probe(change, commit.id, counts_changelogs)):
                continue
            if not commit.parents or not (yield Probe(change, commit.parents[0], counts_changelogs)):
                for work in group:
                    self._note(work, commit.id)
                return


def _without_changelogs(edits: frozenset[FileEdit]) -> frozenset[FileEdit]:
    """The edits of other files than changelogs, if there are any."""
    return frozenset(each for each in edits if not is_changelog(each.path)) or edits


def _paths(edits: Iterable[FileEdit]) -> set[str]:
    return {each.path for each in edits}
