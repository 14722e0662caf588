"""The work that belongs on branches of the shared remote, and is only in this repository because it was not pushed.

    refs/swoosh/unpushed/ID/work        what the task's owner would have put on the task's branch
    refs/swoosh/unpushed/ID/snapshot    the snapshot from which that was made
    refs/swoosh/unpushed/ID/COMMIT      other work on the task

These are no branches, so `git push --all` leaves them alone. The next attempt on this machine resumes them.
"""

from __future__ import annotations

from dataclasses import dataclass

from cluster.agents.git.branches import Branches
from cluster.agents.policy.text import SHORT

PREFIX = "refs/swoosh/unpushed/"
_WORK, _SNAPSHOT = "work", "snapshot"


@dataclass(frozen=True, slots=True)
class OwnersWork:
    """A submission or a snapshot, and the ``snapshot`` from which it was made."""

    commit: str
    snapshot: str


class UnpushedWork:
    """The unpushed work on one task."""

    def __init__(self, branches: Branches, task: str) -> None:
        self._branches, self._prefix = branches, f"{PREFIX}{task}/"

    async def read(self) -> tuple[OwnersWork | None, dict[str, str]]:
        """The owner's work, and {short name: commit} for all other work."""
        listed = await self._branches.git("for-each-ref", "--format=%(refname:lstrip=4) %(objectname)", self._prefix)
        refs = dict(line.split() for line in listed.splitlines())
        commit, snapshot = refs.pop(_WORK, None), refs.pop(_SNAPSHOT, None)
        return OwnersWork(commit, snapshot or commit) if commit else None, refs

    async def keep(self, work: OwnersWork) -> None:
        """Note the newest work of the task's owner."""
        await self._change(await self._superseded_by(work) | {_WORK: work.commit, _SNAPSHOT: work.snapshot})

    async def keep_separately(self, commit: str) -> None:
        """Note other work."""
        await self._change({commit[:SHORT]: commit})

    async def note_pushed(self, work: OwnersWork) -> None:
        """Forget what the owner's work contains, now that it is on the remote."""
        await self._change(await self._superseded_by(work))

    async def _superseded_by(self, work: OwnersWork) -> dict[str, str | None]:
        """The changes that delete what ``work`` contains. An earlier owner's work that it lacks becomes other work."""
        (old, others), contains = await self.read(), self._branches.contains
        changes: dict[str, str | None] = {name: None for name, x in others.items() if await contains(work.snapshot, x)}
        if old:
            changes |= {_WORK: None, _SNAPSHOT: None}
            if not (await contains(work.snapshot, old.commit) or await contains(work.snapshot, old.snapshot)):
                changes[old.commit[:SHORT]] = old.commit
        return changes

    async def _change(self, refs: dict[str, str | None]) -> None:
        lines = [f"update {self._prefix}{n} {x}\n" if x else f"delete {self._prefix}{n}\n" for n, x in refs.items()]
        if lines:
            await self._branches.git("-c", "core.fsync=committed", "update-ref", "--stdin", send="".join(lines))
