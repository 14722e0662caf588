"""Reads from git how the target relates to the user's branch. It changes no ref; policy/decision.py decides."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from cluster.agents.following.policy.decision import Comparison, compare
from cluster.agents.following.policy.taken_work import Found, Probe, Search, changes_to_read
from cluster.agents.following.policy.work import Doubt, Histories, Work, open_work, taken_records
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.policy.changelogs.merge import is_changelog
from cluster.agents.policy.commits.model import Commit
from cluster.agents.policy.merging.target import TARGET, Target
from cluster.agents.target_branch.keeper import lags_behind_reset
from swoosh.client.tasks import Seen
from swoosh.state import Following, MergeQueue, TaskState


class Replay(NamedTuple):
    """The result of applying changes to the user's newest commit, one after the other.

    ``applied`` has the tree after each. The ``needless`` ones changed nothing.
    """

    result: TrialMerge
    applied: list[tuple[Work, str]]
    needless: list[Work]
    conflicts: list[Work]


class Comparer:
    """Compares the branches as they were read in ``target``, given one reading of the board."""

    def __init__(self, repository: MergeRepository, board: Seen, queue: MergeQueue, target: Target) -> None:
        self._repository, self._tasks, self._queue, self._target = repository, board.tasks, queue, target
        self._following = queue.following or Following()
        self._recorded = queue.commit if queue.branch == target.branch else target.tip

    async def compare(self) -> Comparison:
        """Which work the user has taken, and what they have removed."""
        target, tasks = self._target, self._tasks
        is_pruned = self._recorded != target.tip and not await self._repository.fetch_if_missing(self._recorded)
        histories = await self._histories(target.tip if is_pruned else self._recorded)
        work = open_work(histories, tasks, target.rules.base)
        if is_pruned:
            work = self._by_recorded_ids(work)
        if self._following.branch not in ("", target.rules.base):  # what was taken stays on the former branch
            work = [each for each in work if not each.was_in]
        edits = await self._repository.read_edits(changes_to_read(histories, work))
        found = await self._search(Search(histories, work, edits, tasks, target.base_tip))
        for each in work:  # the user has undone a squash, and merged instead
            if each.id in histories.others and await self._repository.contains(target.base_tip, each.id):
                found.taken[each.id] = each.id
        comparison = compare(histories, work, found, edits, tasks, self._following)
        return replace(comparison, is_outdated=await self._is_copy_of_recorded()) if is_pruned else comparison

    async def replay(self, work: Sequence[Work]) -> Replay:
        """Apply these changes to the user's newest commit. Those that conflict are passed over."""
        base, rules = self._target.base_tip, self._target.rules
        replay = Replay(TrialMerge(base, await self._repository.tree(base)), [], [], [])
        for each in work:
            result = each.change and await self._repository.apply(replay.result.commit, each.change, rules)
            if not isinstance(result, TrialMerge):
                replay.conflicts.append(replace(each, doubt=Doubt.CONFLICT))
            elif result.tree == replay.result.tree:
                replay.needless.append(each)
            else:
                replay.applied.append((each, result.tree))
                replay = replay._replace(result=result)
        return replay

    async def _histories(self, recorded: str) -> Histories:
        repository, tip, base = self._repository, self._target.tip, self._target.base_tip
        moved: list[Commit] = []
        if tip != recorded and await lags_behind_reset(repository, self._queue, tip):
            tip = recorded
        elif tip != recorded and not await repository.contains(tip, recorded):
            moved, tip = await self._only_in(tip, recorded), recorded
        ours, theirs = await self._only_in(tip, base), await self._only_in(base, tip)
        records = [each for _, each in taken_records(self._tasks) if each.branch == self._target.rules.base]
        lost = await repository.find_missing_from(base, [each.commit for each in records])
        named = {commit for each in records if each.commit in lost for commit in (each.merge, each.commit)}
        others = await repository.read_commits(sorted(named - {each.id for each in ours}))
        unsearched = []
        if not self._following.commit and ours and ours[0].parents:
            new = {each.id for each in theirs}
            unsearched = [each for each in await self._only_in(base, ours[0].parents[0]) if each.id not in new]
        dropped = lost | await self._dropped() if ours else lost
        return Histories(ours, theirs, dropped, unsearched, moved, {each.id: each for each in others})

    async def _dropped(self) -> set[str]:
        """The log knows what the user's branch had when a merger last saw it, and the reflog what it had in between."""
        repository, target, followed = self._repository, self._target, self._following.commit
        dropped = set[str]()
        if target.branch == TARGET:  # people commit to a target of their own
            dropped = await repository.former_commits(target.rules.base) - set(self._queue.foreign)
        if followed not in ("", target.base_tip) and await repository.fetch_if_missing(followed):
            dropped |= {each.id for each in await self._only_in(followed, target.base_tip)}
        return dropped

    async def _only_in(self, tip: str, other: str) -> list[Commit]:
        return [] if tip == other else await self._repository.history(tip, without=[other], first_parent=False)

    async def _search(self, search: Search) -> Found:
        questions = search.run()
        try:
            probe = next(questions)
            while True:
                probe = questions.send(await self._changes_nothing(probe))
        except StopIteration as end:
            found: Found = end.value
            return found

    async def _changes_nothing(self, probe: Probe) -> bool:
        result = await self._repository.apply(probe.commit, probe.change, self._target.rules, runs_tools=False)
        if isinstance(result, MergeConflict):
            return False
        changed = await self._repository.changed_files(probe.commit, result.commit)
        return all(is_changelog(path) and not probe.counts_changelogs for path in changed)

    # --- after a tool such as `git filter-repo` has rewritten all refs, and deleted the old commits -------------------

    def _by_recorded_ids(self, work: Sequence[Work]) -> list[Work]:
        """The work on the target, under the ids that the log has for its merges."""
        last = {each.task: each.id for each in work}
        taken = {record.merge for _, record in taken_records(self._tasks)}
        found = []
        for each in work:
            if each.task in self._tasks and last[each.task] == each.id:
                found.append(replace(each, id=self._tasks[each.task].merged or each.id))
            elif each.task or self._queue.foreign:  # else it is a commit that the user has dropped since
                found.append(each)
        return [each for each in found if each.id not in taken]

    async def _is_copy_of_recorded(self) -> bool:
        """Whether the branch was rewritten. If this is just an outdated clone, it lacks the latest merge."""
        merged = {name: task for name, task in self._tasks.items() if task.state == TaskState.MERGED and not task.taken}
        if not merged:
            return bool(self._following.commit) and not await self._repository.fetch_if_missing(self._following.commit)
        name = max(merged, key=lambda each: merged[each].since_ms)
        history = await self._repository.history(self._target.tip, first_parent=False)
        merges = [each.id for each in history if each.task == name]
        return bool(merges) and merged[name].merged not in merges
