"""The work that belongs on branches of the shared remote, and is only in this repository because it was not pushed.

    refs/swoosh/unpushed/ID/work        what the task's owner would have put on the task's branch
    refs/swoosh/unpushed/ID/snapshot    the snapshot from which that was made
    refs/swoosh/unpushed/ID/COMMIT      other work on the task

These are no branches, so `git push --all` leaves them alone. The next attempt on this machine resumes them.
"""

from dataclasses import dataclass

from cluster.agents.git.branches import SharedBranches
from cluster.common.text import SHORT_COMMIT_DIGITS

UNPUSHED_REF_PREFIX = "refs/swoosh/unpushed/"
_WORK = "work"
_SNAPSHOT = "snapshot"


@dataclass(frozen=True, slots=True)
class TaskOwnerWork:
    """Holds the work of the agent that owns a task.

    ``commit`` is a submission or a snapshot, and ``snapshot`` is the snapshot from which ``commit`` was made.
    """

    commit: str
    snapshot: str


class UnpushedWorkRefs:
    """Manages the refs that hold the unpushed work on one task."""

    def __init__(self, branches: SharedBranches, task: str) -> None:
        self._branches = branches
        self._prefix = f"{UNPUSHED_REF_PREFIX}{task}/"

    async def read(self) -> tuple[TaskOwnerWork | None, dict[str, str]]:
        """Return the task's unpushed work in two parts.

        The first is the work of the task's owner, or None if there is none. The second maps short ref names to commits
        for all other unpushed work.
        """
        listed = await self._branches.git("for-each-ref", "--format=%(refname:lstrip=4) %(objectname)", self._prefix)
        refs = dict(line.split() for line in listed.splitlines())
        commit = refs.pop(_WORK, None)
        snapshot = refs.pop(_SNAPSHOT, None)
        return TaskOwnerWork(commit, snapshot or commit) if commit else None, refs

    async def store_owner_work(self, work: TaskOwnerWork) -> None:
        """Store ``work`` as the newest unpushed work of the task's owner, and delete the refs that it supersedes."""
        await self._update_refs(
            await self._plan_deletion_of_superseded_refs(work) | {_WORK: work.commit, _SNAPSHOT: work.snapshot}
        )

    async def store_other_work(self, commit: str) -> None:
        """Store ``commit`` under a separate ref, as unpushed work that is not the current work of the task's owner."""
        await self._update_refs({commit[:SHORT_COMMIT_DIGITS]: commit})

    async def mark_as_pushed(self, work: TaskOwnerWork) -> None:
        """Record that ``work`` has been pushed to the remote, by deleting the refs of the unpushed commits that it
        contains.
        """
        await self._update_refs(await self._plan_deletion_of_superseded_refs(work))

    async def _plan_deletion_of_superseded_refs(self, work: TaskOwnerWork) -> dict[str, str | None]:
        """Return the ref changes that delete the unpushed refs whose commits ``work`` contains.

        A value of None deletes a ref.

        If ``work`` does not contain the previously stored work of a task owner, the changes move that older work to a
        separate ref.
        """
        old, others = await self.read()
        contains = self._branches.has_ancestor
        changes: dict[str, str | None] = {name: None for name, x in others.items() if await contains(work.snapshot, x)}
        if old:
            changes |= {_WORK: None, _SNAPSHOT: None}
            if not (await contains(work.snapshot, old.commit) or await contains(work.snapshot, old.snapshot)):
                changes[old.commit[:SHORT_COMMIT_DIGITS]] = old.commit
        return changes

    async def _update_refs(self, refs: dict[str, str | None]) -> None:
        lines = [f"update {self._prefix}{n} {x}\n" if x else f"delete {self._prefix}{n}\n" for n, x in refs.items()]
        if lines:
            await self._branches.git("-c", "core.fsync=committed", "update-ref", "--stdin", send="".join(lines))
