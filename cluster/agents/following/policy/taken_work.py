"""Finds the commits with which the user has taken work without merging it: squashes, rebases and cherry-picks.

A commit has taken a change if its message says so, or if applying the change has no effect on the commit but does have
one on its parent. The user's later edits therefore do not matter. Changelogs are not compared, since people rearrange
their entries when they resolve a conflict.

Applying a change needs git, which a policy cannot run. So the search is a generator, which yields each probe and is
sent its result.
"""

from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from cluster.agents.following.policy.work import BranchHistories, TargetChange
from cluster.agents.policy.changelogs.merge import is_changelog_path
from cluster.agents.policy.commits.change_trailer import SubmissionReference, parse_change_trailers
from cluster.agents.policy.commits.model import CommitChange, CommitterKind, FileEdit, HistoryCommit
from swoosh.state import BoardTask

CONTAINMENT_PROBES_MAX = 500
"""Limits how many times one search asks git whether a commit already contains a change.

After that many probes, the remaining work counts as not taken by the user.

If the user has taken such work after all, applying it later turns out to change nothing or to conflict.
"""


class ChangeContainmentQuery(NamedTuple):
    """Asks whether a commit already contains a change. It does if applying the change alters no file.

    Changelogs are ignored unless ``counts_changelogs`` is set.
    """

    change: CommitChange
    commit: str
    counts_changelogs: bool


class TakenWorkMatches(NamedTuple):
    """Holds the result of searching the user's commits for work that they have taken from the target branch.

    Changes are identified by ``TargetChange.id``.

    ``taken`` maps each taken change to the user's commit that contains it. ``partly`` holds the changes of which the
    user has only some files.
    """

    taken: dict[str, str]
    partly: set[str]


def list_changes_needed_for_search(histories: BranchHistories, work: Sequence[TargetChange]) -> list[CommitChange]:
    """Return the changes whose file edits a ``TakenWorkSearch`` needs."""
    dropped = (
        each for each in (*histories.mainline_commits, *histories.others.values()) if each.id in histories.dropped
    )
    commits = (*histories.unsearched, *histories.theirs, *dropped) if work else ()
    return list(
        dict.fromkeys([*(each.change for each in work if each.change), *(each.first_parent_change for each in commits)])
    )


class TakenWorkSearch:
    """Searches the user's commits, of which ``tip`` is the newest, for copies of ``work``."""

    def __init__(
        self,
        histories: BranchHistories,
        work: Sequence[TargetChange],
        edits: Mapping[CommitChange, frozenset[FileEdit]],
        tasks: Mapping[str, BoardTask],
        tip: str,
    ) -> None:
        self._histories = histories
        self._work = work
        self._edits = edits
        self._tasks = tasks
        self._tip = tip
        self._commits = [*histories.unsearched, *histories.theirs] if work else []
        self._work_edits = {
            each.id: _drop_changelog_edits(edits[each.change]) if each.change else frozenset() for each in work
        }
        self._commits_by_edit: dict[FileEdit, list[str]] = defaultdict(list)
        """For each edit, the user's commits that make it and have not been matched with a change yet."""
        self._commits_by_path: dict[str, list[HistoryCommit]] = defaultdict(list)
        """For each path, the user's commits that change the file, including under a name that it may have got since."""
        self._index_commits()
        self._old_commits = {each.id: each for each in (*histories.mainline_commits, *histories.others.values())}
        self._old_edits = {
            x for name in histories.dropped & self._old_commits.keys() for x in self._get_old_commit_edits(name)
        }
        self._positions = {each.id: position for position, each in enumerate(self._commits)}
        self._taken: dict[str, str] = {}
        self._probes = 0

    def search_user_commits(self) -> Generator[ChangeContainmentQuery, bool, TakenWorkMatches]:
        """Search the user's commits for copies of the work, starting with the methods that need no git.

        Yield each ``ChangeContainmentQuery`` for the caller to answer, and return the matches.
        """
        self._match_by_commit_message()
        self._unindex_files_matched_by_message()
        for work in self._list_unmatched_work():
            self._match_by_same_edits(work)
        for change, group in self._list_combined_changes():
            if any(each.id not in self._taken for each in group):
                yield from self._match_by_probing(change, group)
        for work in self._list_unmatched_work():
            if work.change and self._find_distinguishing_edits(work):
                yield from self._match_by_probing(work.change, [work])
        for work in self._list_unmatched_work():
            if (
                work.formerly_taken_in in self._old_commits
                and work.change
                and not self._shares_paths_with(work, work.formerly_taken_in)
            ):
                self._taken[work.id] = self._tip  # the log named that commit only because it was the newest
        new = {each.id for each in self._histories.theirs}
        partly = (
            w.id
            for w in self._list_unmatched_work()
            for x in self._find_distinguishing_edits(w)
            if not new.isdisjoint(self._commits_by_edit[x])
        )
        return TakenWorkMatches(self._taken, set(partly))

    def _index_commits(self) -> None:
        """Index the user's commits by their file edits and by the paths that they change.

        A commit that adds one file and deletes a file that the work changes may be a rename. It is indexed under both
        paths, so that a later probe lets git decide.
        """
        work_paths = {path for edits in self._work_edits.values() for path in _collect_edited_paths(edits)}
        former_names: dict[str, set[str]] = defaultdict(set)
        for commit in (each for each in self._commits if len(each.parents) < 2):
            edits = self._edits[commit.first_parent_change]
            deleted = _collect_edited_paths(each for each in edits if each.new is None)
            renamed = (deleted & work_paths).union(*(former_names[path] for path in deleted))
            for edit in edits:
                self._commits_by_edit[edit].append(commit.id)
                if edit.old is None:
                    former_names[edit.path] = renamed
            for path in _collect_edited_paths(edits).union(*(former_names[each.path] for each in edits)):
                self._commits_by_path[path].append(commit)

    def _list_unmatched_work(self) -> list[TargetChange]:
        return [each for each in self._work if each.id not in self._taken]

    def _get_old_commit_edits(self, old: str) -> frozenset[FileEdit]:
        return self._edits.get(self._old_commits[old].first_parent_change, frozenset())

    def _shares_paths_with(self, work: TargetChange, old: str) -> bool:
        return not _collect_edited_paths(self._work_edits[work.id]).isdisjoint(
            _collect_edited_paths(self._get_old_commit_edits(old))
        )

    def _find_distinguishing_edits(self, work: TargetChange) -> frozenset[FileEdit]:
        """Return the file edits that only ``work`` makes.

        Leave out the edits that the user had made themselves in a commit that is now dropped.

        A rebase repeats the user's own old edits. So such an edit in their branch does not show that they have taken
        ``work``.
        """
        return self._work_edits[work.id] if work.formerly_taken_in else self._work_edits[work.id] - self._old_edits

    def _record_match(self, work: TargetChange, commit: str) -> None:
        self._taken.setdefault(work.id, commit)
        for edit in self._work_edits[work.id]:
            if commit in self._commits_by_edit[edit]:
                self._commits_by_edit[edit].remove(commit)

    def _match_by_commit_message(self) -> None:
        """Mark work as taken if the user's commit messages name it.

        A message names work if it has the trailer of `swoosh take` for that work, or the receipt of its merge. Work is
        also taken if the messages of all its submitted commits occur in the user's commits.
        """
        newest_first = self._commits[::-1]
        names = {name: each.id for each in newest_first for name in parse_change_trailers(each.message)}
        receipts = {receipt: each.id for each in newest_first for receipt in each.receipt_signatures}
        messages = {each.message.strip(): each.id for each in newest_first}
        uses = Counter(each.message.strip() for each in self._histories.ours)
        for work in self._work:
            if not work.task:
                continue
            submission = work.commit.submitted_commit if work.commit else self._tasks[work.task].commit
            texts = [each.message.strip() for each in work.submitted]
            names_task = any(f"Task: {work.task}" in text.splitlines() for text in texts)
            if commit := names.get(SubmissionReference.from_commit(work.task, submission)):
                self._record_match(work, commit)
            elif work.commit and work.commit.receipt_signature in receipts:
                self._record_match(work, receipts[work.commit.receipt_signature])
            elif names_task and all(uses[text] == 1 and text in messages for text in texts):
                self._record_match(work, messages[texts[-1]])

    def _unindex_files_matched_by_message(self) -> None:
        """Stop a commit from matching other work in the same files, once its message has matched it with some work.

        Suppose that one task makes an edit, a second undoes it, and a third repeats it. Without this step, the third
        would count as taken together with the first.
        """
        commits = {each.id: each for each in self._commits}
        for work in (each for each in self._work if each.id in self._taken):
            commit = commits[self._taken[work.id]]
            paths = _collect_edited_paths(self._work_edits[work.id])
            for path in paths:
                if commit in self._commits_by_path[path]:
                    self._commits_by_path[path].remove(commit)
            for edit in self._edits.get(commit.first_parent_change, ()):
                if edit.path in paths and commit.id in self._commits_by_edit[edit]:
                    self._commits_by_edit[edit].remove(commit.id)

    def _match_by_same_edits(self, work: TargetChange) -> None:
        if self._find_distinguishing_edits(work):
            commits = set.intersection(*(set(self._commits_by_edit[edit]) for edit in self._work_edits[work.id]))
            if commits:
                self._record_match(work, min(commits, key=self._positions.__getitem__))

    def _list_combined_changes(self) -> Iterator[tuple[CommitChange, list[TargetChange]]]:
        """Yield changes that combine several items of work, newest first, each with the items that it combines.

        When the user squashes several tasks, later tasks overwrite lines of earlier tasks, so only their combined
        change can be recognized. A combined change is either a dropped commit of the user that had taken work, or the
        target branch's change from the user's last commit up to a merge.
        """
        bits: dict[str, int] = defaultdict(int)
        for position, work in enumerate(self._work):
            for name in {work.id, work.formerly_taken_in or work.id}:
                bits[name] |= 1 << position
        uses = Counter(edit.path for edits in self._work_edits.values() for edit in edits)
        absent = sum(
            1 << position
            for position, work in enumerate(self._work)
            if any(
                uses[path] == 1 and not self._commits_by_path[path]
                for path in _collect_edited_paths(self._work_edits[work.id])
            )
        )
        starts: dict[str, str] = {}
        below: dict[str, int] = defaultdict(int)
        groups = []
        for commit in (*self._histories.others.values(), *self._histories.mainline_commits):
            for parent in commit.parents:
                below[commit.id] |= below[parent]
            below[commit.id] |= bits[commit.id]
            if commit.id in self._histories.dropped and commit.committer is not CommitterKind.MERGER:
                if commit.parents:
                    brought = below[commit.id] & ~below[commit.parents[0]] | bits[commit.id]
                    groups.append((commit.first_parent_change, brought))
            elif commit.parents:
                previous = commit.parents[0 if commit.task else -1]
                start = starts[commit.id] = starts.get(previous, previous)
                if (brought := below[commit.id] & ~below[start]).bit_count() > 1:
                    groups.append((CommitChange(start, commit.id), brought))
        for change, members in reversed(groups):
            if not members & absent and len(self._taken) < len(self._work) and self._probes < CONTAINMENT_PROBES_MAX:
                yield change, [work for position, work in enumerate(self._work) if members >> position & 1]

    def _match_by_probing(
        self, change: CommitChange, group: Sequence[TargetChange]
    ) -> Generator[ChangeContainmentQuery, bool]:
        uses = Counter(edit.path for work in group for edit in self._work_edits[work.id])
        certain = [path for path, count in uses.items() if count == 1]  # two edits of a file may cancel each other
        if not all(self._commits_by_path[path] for path in certain):
            return
        earliest = max((self._positions[self._commits_by_path[path][0].id] for path in certain), default=0)
        positions = {self._positions[commit.id] for path in uses for commit in self._commits_by_path[path]}
        counts_changelogs = any(map(is_changelog_path, uses))
        for commit in (self._commits[position] for position in sorted(positions) if position >= earliest):
            if self._probes >= CONTAINMENT_PROBES_MAX:
                return
            self._probes += 1
            if not (yield ChangeContainmentQuery(change, commit.id, counts_changelogs)):
                continue
            if not commit.parents or not (yield ChangeContainmentQuery(change, commit.parents[0], counts_changelogs)):
                for work in group:
                    self._record_match(work, commit.id)
                return


def _drop_changelog_edits(edits: frozenset[FileEdit]) -> frozenset[FileEdit]:
    """Return the edits without those of changelog files. If all edits are of changelog files, return them unchanged."""
    return frozenset(each for each in edits if not is_changelog_path(each.path)) or edits


def _collect_edited_paths(edits: Iterable[FileEdit]) -> set[str]:
    return {each.path for each in edits}
