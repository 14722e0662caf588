"""Finds the open pull requests that conflict with the base branch, and sends their tasks back.

A request is merged on trial once, and again only when the base branch has changed one of its files. So a move of that
branch costs one git process, however many requests are open.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from cluster.agents.forges.interface import Forge, NotFound
from cluster.agents.git.branches import task_branch
from cluster.agents.merging.batches import Batches
from cluster.agents.merging.interfaces import Conflict, Merged, MergeRepository
from cluster.agents.merging.log import QueueLog, Snapshot
from cluster.agents.merging.reasons import file_conflict
from cluster.agents.merging.target import Progress
from cluster.agents.policy.target import Target
from swoosh.state import PullState


class PullConflicts:
    """Examines the delivered submissions of one project."""

    def __init__(self, forge: Forge, repository: MergeRepository, log: QueueLog, batches: Batches) -> None:
        self._forge, self._repository, self._log, self._batches = forge, repository, log, batches
        self._tip: str | None = None
        self._fitting: dict[str, tuple[str, frozenset[str]]] = {}
        """For each task whose request merges into that tip: its submission, and the files that the request changes."""

    async def base_moved(self, target: Target) -> None:
        """Forget the results that may not hold for this commit of the base branch."""
        if self._fitting and self._tip and self._tip != target.tip:
            changed = frozenset(await self._repository.changed_files(self._tip, target.tip))
            touched = changed | _folders(changed)
            self._fitting = {
                name: (commit, files)
                for name, (commit, files) in self._fitting.items()
                if files and files.isdisjoint(touched) and changed.isdisjoint(_folders(files))
            }
        self._tip = target.tip

    async def examine(self, snapshot: Snapshot, target: Target, name: str) -> Progress:
        """Send a delivered task back if its request conflicts."""
        task, repository = snapshot.waiting[name], self._repository
        if name in self._fitting and self._fitting[name][0] == task.commit:
            return Progress.NOTHING
        assert task.pull_request, "the task is delivered"
        merged = await self._merge(snapshot, target, name, task.commit)
        if isinstance(merged, Conflict):  # it may have been merged since, or people may have solved the conflict
            head = await self._head(task.pull_request.number, target)
            merged = await self._merge(snapshot, target, name, head) if head else None
        if isinstance(merged, Conflict):
            await self._log.conflicts(name, task, await file_conflict(repository, task.commit, merged.files, target))
            return Progress.CHANGED
        files = await repository.changed_files(target.tip, merged.commit) if merged else ()
        self._fitting[name] = task.commit, frozenset(files)
        return Progress.NOTHING

    async def _merge(self, snapshot: Snapshot, target: Target, name: str, commit: str) -> Merged | Conflict | None:
        """The merge as a forge would make it, for which entries of changelogs conflict. None without the commit."""
        if not await self._repository.has(commit, task_branch(name)):
            return None
        merged = await self._batches.merge(target.tip, commit, snapshot)
        return Conflict(merged.resolved) if isinstance(merged, Merged) and merged.resolved else merged

    async def _head(self, number: int, target: Target) -> str | None:
        """The newest commit of a request that is still open for the base branch."""
        with suppress(NotFound):
            pull = await self._forge.pull(number)
            return pull.head if (pull.state, pull.base) == (PullState.OPEN, target.rules.base) else None
        return None


def _folders(files: Iterable[str]) -> set[str]:
    """The folders above these files. A file conflicts with a folder of the same name."""
    return {path[:at] for path in files for at, character in enumerate(path) if character == "/"}
