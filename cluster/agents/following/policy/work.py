"""Splits what the target has beyond the user's branch into changes that can be applied to another base.

A task's change is the difference that its merge commit has made. A foreign commit is a change, too. The user's own
commits never are, so what they have dropped is not carried over.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property

from cluster.agents.policy.commits.model import Change, Commit, Committer
from cluster.agents.policy.merging.target import is_merge_of
from swoosh.state import BoardTask, TakenWork, TaskState


class Doubt(StrEnum):
    """Why SWOOSH cannot tell whether the user wants a change."""

    REMOVED = "removed"
    PARTLY_TAKEN = "partly_taken"
    CONFLICT = "conflict"
    ENTANGLED = "entangled"
    GONE = "gone"

    @property
    def reason(self) -> str:
        """The doubt as a clause."""
        return {
            Doubt.REMOVED: "you had this work, and have removed or altered it",
            Doubt.PARTLY_TAKEN: "your branch has only a part of this work",
            Doubt.CONFLICT: "this work conflicts with your branch, perhaps because you took and edited it",
            Doubt.ENTANGLED: "this work includes commits that you have removed",
            Doubt.GONE: "you had this work and have removed it, and git no longer has its merge",
        }[self]

    @property
    def can_be_kept(self) -> bool:
        """Whether the change could be carried over as it is."""
        return self not in (Doubt.CONFLICT, Doubt.GONE)


@dataclass(frozen=True, slots=True)
class Work:
    """One change on the target, or one that was there.

    Attributes:
        id: the commit by which the log knows it: the merge of its ``task``, or a foreign commit.
        commit: that commit, or its copy if the user has rewritten the target. None if git no longer has it.
        change: what it changes. None if ``commit`` is.
        submitted: the commits that came with it, oldest first.
        was_in: the commit with which the user had taken it, if their branch no longer has that.
    """

    id: str
    task: str | None
    commit: Commit | None
    change: Change | None
    submitted: tuple[Commit, ...] = ()
    was_in: str | None = None
    doubt: Doubt | None = None


@dataclass(frozen=True)
class Histories:
    """The commits in which the target and the user's branch differ. Each list has parents before their children.

    Attributes:
        ours: what only the target has.
        theirs: what only the user's branch has.
        dropped: commits that the user's branch has had, and no longer has.
        unsearched: commits of the user that both have, and in which nobody has looked for taken work yet.
        moved: if somebody has moved the target away from its recorded commit, what it has there that the recorded one
            lacks. ``ours`` are then those of the recorded commit.
        others: by id, commits in none of the lists that the log names for work which the user had taken.
    """

    ours: Sequence[Commit]
    theirs: Sequence[Commit] = ()
    dropped: Set[str] = frozenset()
    unsearched: Sequence[Commit] = ()
    moved: Sequence[Commit] = ()
    others: Mapping[str, Commit] = field(default_factory=dict)

    @cached_property
    def line(self) -> list[Commit]:
        """``ours``, without the commits that came only with a submission."""
        return outside_submissions(self.ours)

    @cached_property
    def copies(self) -> dict[str, Commit]:
        """By a merge of ``ours``: its copy from a rewrite of history, as with `git filter-branch`."""
        merges = {each.receipt: each for each in (*self.moved, *self.theirs) if each.task and each.receipt}
        return {each.id: merges[each.receipt] for each in self.line if each.task and each.receipt in merges}

    @cached_property
    def removed(self) -> list[str]:
        """The oldest commits of ``ours`` that the user has dropped or rewritten. Whatever contains one is outdated."""
        old = {each.id for each in self.line if each.id in self.dropped}
        for merge in self.line:
            if merge.id in self.copies:
                old |= {merge.id, *set(merge.parents[1:]) - set(self.copies[merge.id].parents)}
        roots, outdated = [], set[str]()
        for each in self.ours:
            if not outdated.isdisjoint(each.parents):
                outdated.add(each.id)
            elif each.id in old:
                outdated.add(each.id)
                roots.append(each.id)
        return roots


def outside_submissions(commits: Sequence[Commit]) -> list[Commit]:
    """The last of these commits, and those that it reaches without entering the submission of a task."""
    reached = {each.id for each in commits[-1:]}
    for each in reversed(commits):
        if each.id in reached:
            reached.update(each.parents[:1] if each.task else each.parents)
    return [each for each in commits if each.id in reached]


def ancestors(commits: Mapping[str, Commit], tip: str) -> list[Commit]:
    """``tip`` and its ancestors, as far as they are among ``commits``. ``tip`` comes last."""
    found: dict[str, Commit] = {}
    waiting = [tip]
    while waiting:
        if (name := waiting.pop()) in commits and name not in found:
            found[name] = commits[name]
            waiting += commits[name].parents
    return list(found.values())[::-1]


def taken_records(tasks: Mapping[str, BoardTask]) -> Iterator[tuple[str, TakenWork]]:
    """Each task's id with each record of a copy of its work."""
    return ((name, each) for name, task in tasks.items() for each in task.taken or ())


def open_work(histories: Histories, tasks: Mapping[str, BoardTask], branch: str) -> list[Work]:
    """The changes that the user's ``branch`` is not known to have, in the order in which they must be applied."""
    found = {each.id: each for each in _on_target(histories, tasks)}
    earlier = []
    for name, record in sorted(taken_records(tasks), key=lambda each: tasks[each[0]].since_ms):
        if record.commit not in histories.dropped or record.branch != branch:
            found.pop(record.merge, None)
        elif record.merge in found:
            found[record.merge] = replace(found[record.merge], was_in=record.commit, doubt=Doubt.REMOVED)
        elif merge := histories.others.get(record.merge):
            earlier.append(Work(merge.id, name, merge, merge.change, was_in=record.commit, doubt=Doubt.REMOVED))
        else:
            earlier.append(Work(record.merge, name, None, None, was_in=record.commit, doubt=Doubt.GONE))
    return [*earlier, *_as_moved(list(found.values()), histories)]


def _on_target(histories: Histories, tasks: Mapping[str, BoardTask]) -> Iterator[Work]:
    dropped, on_line = histories.dropped, {each.id: each for each in histories.line}
    inside = {each.id: each for each in histories.ours if each.id not in on_line}
    for commit in histories.line:
        if not (name := commit.task):
            if commit.id not in dropped and len(commit.parents) == 1:
                yield Work(commit.id, None, commit, commit.change, (commit,))
            continue
        task, head = tasks.get(name), commit.parents[-1]
        if histories.moved and task and task.state == TaskState.ACCEPTED and is_merge_of(commit, name, task):
            continue  # it was not reported yet, so the queue merges it again
        work = Work(commit.id, name, commit, commit.change, tuple(ancestors(inside, head)))
        if head in dropped and head in on_line:  # the user's branch had the submission before it was merged
            change = Change(task.base, head) if task and task.base and task.commit == head else on_line[head].change
            work = replace(work, change=change, submitted=(on_line[head],), was_in=head, doubt=Doubt.REMOVED)
        elif commit.id in dropped:
            work = replace(work, was_in=commit.id, doubt=Doubt.REMOVED)
        elif head not in dropped and any(x.id in dropped and x.committer is Committer.PERSON for x in work.submitted):
            work = replace(work, doubt=Doubt.ENTANGLED)
        yield work


def _as_moved(work: Sequence[Work], histories: Histories) -> list[Work]:
    """The work as the user has left it on a target that they have moved or rewritten, and what they have added."""
    users = {each.id for each in histories.theirs}
    moved = [each for each in outside_submissions(histories.moved) if each.id not in users]
    places = {each.id: place for place, each in enumerate(moved)}
    is_rewritten = any(each.id in places for each in histories.copies.values())
    known = {each.message for each in histories.ours if each.id in histories.dropped or not is_rewritten}
    added = [
        Work(each.id, None, each, each.change, (each,))
        for each in moved
        if len(each.parents) == 1 and not each.task and each.id not in histories.dropped and each.message not in known
    ]
    if not is_rewritten:
        return [*work, *added]
    ours = {each.id: each for each in histories.ours}
    joints = {parent for each in histories.moved for parent in each.parents if parent in ours}
    unchanged = {each.id for joint in joints for each in ancestors(ours, joint)}
    found = []
    for each in work:
        if copy := histories.copies.get(each.id):
            found.append(replace(each, commit=copy, change=copy.change))
        elif each.id in unchanged:
            found.append(each)
        elif each.task:
            found.append(replace(each, doubt=Doubt.REMOVED))
    return sorted([*found, *added], key=lambda each: places.get(each.commit.id, -1) if each.commit else -1)
