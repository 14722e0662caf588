"""Splits the target branch's extra commits into changes that can be applied to another base.

The extra commits are those that the user's branch lacks.

A task's change is the diff of its merge commit. A foreign commit, which somebody has put on the target branch directly,
is a change too, and so are the edits that somebody has made within a merge commit. The user's own commits never count
as changes, so a commit that the user has dropped is not applied again.
"""

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property

from cluster.agents.policy.commits.model import CommitChange, CommitterKind, HistoryCommit
from cluster.agents.policy.merging.target import is_merge_of_submission
from swoosh.state import BoardTask, TakenWork, TaskState


class UnclearWorkReason(StrEnum):
    """Says why SWOOSH cannot tell whether the user wants a change that is on the target branch."""

    REMOVED = "removed"
    PARTLY_TAKEN = "partly_taken"
    CONFLICT = "conflict"
    ENTANGLED = "entangled"
    GONE = "gone"
    UNKNOWN_ORIGIN = "unknown_origin"

    @property
    def reason(self) -> str:
        """Return the reason for the doubt, worded as a clause for a message to the user."""
        return {
            UnclearWorkReason.REMOVED: "you had this work, and have removed or altered it",
            UnclearWorkReason.PARTLY_TAKEN: "your branch has only a part of this work",
            UnclearWorkReason.CONFLICT: "this work conflicts with your branch, perhaps because you took and edited it",
            UnclearWorkReason.ENTANGLED: "this work includes commits that you have removed",
            UnclearWorkReason.GONE: "you had this work and have removed it, and git no longer has its merge",
            UnclearWorkReason.UNKNOWN_ORIGIN: "you may have added this by hand, or have removed it from your branch",
        }[self]

    @property
    def can_be_kept(self) -> bool:
        """Return whether a change with this doubt can still be applied unchanged when the target branch is rebuilt."""
        return self not in (UnclearWorkReason.CONFLICT, UnclearWorkReason.GONE)


@dataclass(frozen=True, slots=True)
class TargetChange:
    """One change that is or was on the target: the merge of a task, or a foreign commit.

    Attributes:
        id: the commit by which the log knows the change.
        commit: that commit, or its copy if the user has rewritten the target. It is None if git no longer has it.
        change: the commits before and after the change. It is None if ``commit`` is None.
        submitted: the commits that came with the change, oldest first.
        formerly_taken_in: the commit with which the user had taken the change, if their branch no longer has it.
    """

    id: str
    task: str | None
    commit: HistoryCommit | None
    change: CommitChange | None
    submitted: tuple[HistoryCommit, ...] = ()
    formerly_taken_in: str | None = None
    doubt: UnclearWorkReason | None = None


@dataclass(frozen=True)
class BranchHistories:
    """The commits in which the target and the user's branch differ. Each list has parents before their children.

    Attributes:
        ours: the commits that only the target has.
        theirs: the commits that only the user's branch has.
        dropped: the commits that the user's branch once had, and no longer has.
        unsearched: the user's commits that both branches have, and that were never searched for taken work.
        moved: if somebody has moved the target away from its recorded commit, the commits that it has gained. ``ours``
            then refers to the recorded commit.
        others: by id, the commits that are in none of the lists, but that the log names for work which the user had
            taken.
        merge_edits: by id, how a person's merge commit differs from the automatic merge of its parents, as after
            `git commit --amend`.
    """

    ours: Sequence[HistoryCommit]
    theirs: Sequence[HistoryCommit] = ()
    dropped: Set[str] = frozenset()
    unsearched: Sequence[HistoryCommit] = ()
    moved: Sequence[HistoryCommit] = ()
    others: Mapping[str, HistoryCommit] = field(default_factory=dict)
    merge_edits: Mapping[str, CommitChange] = field(default_factory=dict)

    def list_foreign_changes(self, commit: HistoryCommit) -> list[TargetChange]:
        """Return the change that ``commit`` makes outside any task, or nothing if it only merges, or was dropped."""
        change = commit.first_parent_change if len(commit.parents) == 1 else self.merge_edits.get(commit.id)
        if not change or commit.task or commit.id in self.dropped:
            return []
        return [TargetChange(commit.id, None, commit, change, (commit,))]

    @cached_property
    def mainline_commits(self) -> list[HistoryCommit]:
        """Return the commits that only the target branch has, except the commits that came in through a task's
        submission.
        """
        return exclude_submitted_commits(self.ours)

    @cached_property
    def rewritten_merges_by_original_id(self) -> dict[str, HistoryCommit]:
        """Map the original id of each task merge on the target branch to its rewritten copy.

        A tool such as `git filter-branch` makes these copies.
        """
        merges = {
            each.receipt_signature: each for each in (*self.moved, *self.theirs) if each.task and each.receipt_signature
        }
        return {
            each.id: merges[each.receipt_signature]
            for each in self.mainline_commits
            if each.task and each.receipt_signature in merges
        }

    @cached_property
    def oldest_removed_commits(self) -> list[str]:
        """Return the oldest commits of the target branch that the user has dropped or rewritten.

        All descendants of those commits are outdated.
        """
        old = {each.id for each in self.mainline_commits if each.id in self.dropped}
        for merge in self.mainline_commits:
            if merge.id in self.rewritten_merges_by_original_id:
                old |= {merge.id, *set(merge.parents[1:]) - set(self.rewritten_merges_by_original_id[merge.id].parents)}
        roots = []
        outdated = set[str]()
        for each in self.ours:
            if not outdated.isdisjoint(each.parents):
                outdated.add(each.id)
            elif each.id in old:
                outdated.add(each.id)
                roots.append(each.id)
        return roots


def exclude_submitted_commits(commits: Sequence[HistoryCommit]) -> list[HistoryCommit]:
    """Return the last commit in ``commits`` and its ancestors in that list.

    Leave out the commits that came in through a task's submission.
    """
    reached = {each.id for each in commits[-1:]}
    for each in reversed(commits):
        if each.id in reached:
            reached.update(each.parents[:1] if each.task else each.parents)
    return [each for each in commits if each.id in reached]


def _order_for_replay(commits: Sequence[HistoryCommit]) -> list[HistoryCommit]:
    """Return ``commits`` in the order in which to apply them, without those that a task's merge has brought in.

    A task's merge comes as early as its ancestors allow. If the user has amended or rebased it and a merger has
    restored it, the work then still belongs to the task, and the user's version adds only their edits.
    """
    positions = {each.id: position for position, each in enumerate(commits)}
    remaining = {each.id: each for each in commits}
    ordered = list[HistoryCommit]()
    for merge in (each for each in exclude_submitted_commits(commits) if each.task):
        ordered += [*sorted(list_ancestors(remaining, merge.parents[0]), key=lambda each: positions[each.id]), merge]
        for each in list_ancestors(remaining, merge.id):
            del remaining[each.id]
    return [*ordered, *remaining.values()]


def list_ancestors(commits: Mapping[str, HistoryCommit], tip: str) -> list[HistoryCommit]:
    """Return ``tip`` and those of its ancestors that are among ``commits``. ``tip`` comes last."""
    visited: dict[str, HistoryCommit] = {}
    waiting = [tip]
    while waiting:
        if (name := waiting.pop()) in commits and name not in visited:
            visited[name] = commits[name]
            waiting += commits[name].parents
    return list(visited.values())[::-1]


def list_taken_work_records(tasks: Mapping[str, BoardTask]) -> Iterator[tuple[str, TakenWork]]:
    """Yield a task's id and a ``TakenWork`` record for each time that the user has copied that task's work into
    their branch.
    """
    return ((name, each) for name, task in tasks.items() for each in task.taken or ())


def list_untaken_changes(histories: BranchHistories, tasks: Mapping[str, BoardTask], branch: str) -> list[TargetChange]:
    """Return the target branch's changes that the user's ``branch`` is not known to have, in the order in which to
    apply them.
    """
    by_id = {each.id: each for each in _list_target_changes(histories, tasks)}
    earlier = []
    for name, record in sorted(list_taken_work_records(tasks), key=lambda each: tasks[each[0]].since_ms):
        if record.commit not in histories.dropped or record.branch != branch:
            by_id.pop(record.merge, None)
        elif record.merge in by_id:
            by_id[record.merge] = replace(
                by_id[record.merge], formerly_taken_in=record.commit, doubt=UnclearWorkReason.REMOVED
            )
        elif merge := histories.others.get(record.merge):
            earlier.append(
                TargetChange(
                    merge.id,
                    name,
                    merge,
                    merge.first_parent_change,
                    formerly_taken_in=record.commit,
                    doubt=UnclearWorkReason.REMOVED,
                )
            )
        else:
            earlier.append(
                TargetChange(
                    record.merge, name, None, None, formerly_taken_in=record.commit, doubt=UnclearWorkReason.GONE
                )
            )
    return [*earlier, *_adjust_for_moved_target(list(by_id.values()), histories)]


def _list_target_changes(histories: BranchHistories, tasks: Mapping[str, BoardTask]) -> Iterator[TargetChange]:
    dropped = histories.dropped
    mainline = {each.id: each for each in histories.mainline_commits}
    submitted_commits = {each.id: each for each in histories.ours if each.id not in mainline}
    for commit in _order_for_replay(histories.ours):
        if not (name := commit.task):
            yield from histories.list_foreign_changes(commit)
            continue
        task = tasks.get(name)
        head = commit.parents[-1]
        if histories.moved and task and task.state == TaskState.ACCEPTED and is_merge_of_submission(commit, name, task):
            continue  # the merge is not recorded yet, so the queue merges the task again
        work = TargetChange(
            commit.id, name, commit, commit.first_parent_change, tuple(list_ancestors(submitted_commits, head))
        )
        if head in dropped and head in mainline:  # the user's branch had the submission before it was merged
            change = (
                CommitChange(task.base, head)
                if task and task.base and task.commit == head
                else mainline[head].first_parent_change
            )
            work = replace(
                work,
                change=change,
                submitted=(mainline[head],),
                formerly_taken_in=head,
                doubt=UnclearWorkReason.REMOVED,
            )
        elif commit.id in dropped:
            work = replace(work, formerly_taken_in=commit.id, doubt=UnclearWorkReason.REMOVED)
        elif head not in dropped and any(
            x.id in dropped and x.committer is CommitterKind.PERSON for x in work.submitted
        ):
            work = replace(work, doubt=UnclearWorkReason.ENTANGLED)
        yield work


def _adjust_for_moved_target(work: Sequence[TargetChange], histories: BranchHistories) -> list[TargetChange]:
    """Adjust ``work`` after the user has moved or rewritten the target branch.

    The result also includes the commits that the user has added to that branch.
    """
    user_commits = {each.id for each in histories.theirs}
    moved = [each for each in _order_for_replay(histories.moved) if each.id not in user_commits]
    positions = {each.id: position for position, each in enumerate(moved)}
    ours = {each.id: each for each in histories.ours}
    joints = {parent for each in histories.moved for parent in each.parents if parent in ours}
    unchanged = {each.id for joint in joints for each in list_ancestors(ours, joint)}
    is_rewritten = any(each.id in positions for each in histories.rewritten_merges_by_original_id.values())
    if moved and all(each.id in unchanged for each in histories.mainline_commits if each.task):
        is_rewritten = True  # no merged work has to be restored, so the user's version of the branch counts
    known_messages = {
        each.message
        for each in histories.ours
        if each.id in histories.dropped or (len(each.parents) == 1 and not is_rewritten)
    }
    added = [
        change
        for each in moved
        if each.message not in known_messages
        for change in histories.list_foreign_changes(each)
    ]
    if not is_rewritten:
        return [*work, *added]
    remaining = []
    for each in work:
        if copy := histories.rewritten_merges_by_original_id.get(each.id):
            remaining.append(replace(each, commit=copy, change=copy.first_parent_change))
        elif each.id in unchanged:
            remaining.append(each)
        elif each.task:
            remaining.append(replace(each, doubt=UnclearWorkReason.REMOVED))
    return sorted([*remaining, *added], key=lambda each: positions.get(each.commit.id, -1) if each.commit else -1)
