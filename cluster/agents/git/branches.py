"""The branches that all agents of a project see: those of the repository here, or of a remote that machines share.

A branch is moved only from where it was last seen, and never while somebody has it checked out. So nobody's files
change under their hands, and no work is overwritten:

    swoosh/tasks/ID          the work on a task, by whoever had the task last
    swoosh/kept/ID/COMMIT    other work on it, such as that of an agent that had lost the task without knowing it
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cluster.agents.git.command import GitError, git, succeeds
from cluster.agents.interfaces import RemoteAway

_HEADS = "refs/heads/"
_DIGITS = 12
_REFUSED = re.compile(
    r"rejected\]|denied|not allowed|read.only|write access|insufficient permission"
    r"|error: 40[13]|authentication failed|not read username",
    re.IGNORECASE,
)
"""What git, SSH and forges say if somebody may not do something. Waiting does not help then."""


class Earlier(NamedTuple):
    """What was done on a task before: the commit from which to go on, and branches with other work."""

    commit: str
    others: tuple[str, ...]


class Away(GitError, RemoteAway):
    """The remote did not answer."""


def _why(error: GitError) -> GitError:
    """What a failed call to a remote means: that it is away, unless it has refused."""
    said = re.sub(r"'[^']*'", "", str(error))  # without the address
    return error if _REFUSED.search(said) else Away(str(error))


async def once(call: Callable[[], Awaitable[str]]) -> str:
    """Ask a remote, and give up if it is away."""
    return await call()


class Branches:
    """The branches of ``repository``, or of its remote named ``remote``. ``ask`` makes each call to the remote, and
    decides what happens if one raises ``Away``."""

    def __init__(
        self, repository: Path, remote: str = "", ask: Callable[[Callable[[], Awaitable[str]]], Awaitable[str]] = once
    ) -> None:
        self.repository, self.remote, self._ask = repository, remote, ask
        if repository.name == ".git":  # a remote such as ../atlas.git is meant from the folder above
            self.repository = repository.parent

    async def tips(self, *patterns: str) -> dict[str, str]:
        """{branch: commit} for all that match. The commits are here when this returns."""
        names = [_HEADS + each for each in patterns]
        if self.remote:
            listed = await self._ask(lambda: self._fetch(*names))
        else:
            listed = await git(self.repository, "for-each-ref", "--format=%(objectname) %(refname)", *names)
        found = {name: commit for commit, name in map(str.split, listed.splitlines())}
        return {name.removeprefix(_HEADS): commit for name, commit in found.items()}

    async def _fetch(self, *names: str) -> str:
        """What the remote lists under these names. A branch may go before it is fetched: then all is asked again."""
        try:
            listed = await git(self.repository, "ls-remote", self.remote, *names)
            if listed:
                await self.fetch(*listed.split()[1::2])
        except GitError as error:
            raise _why(error) from None
        return listed

    async def fetch(self, *names: str) -> None:
        """Get commits from the remote, and move no branch."""
        quietly = ("--quiet", "--no-tags", "--no-write-fetch-head", "--refmap=")
        await git(self.repository, "fetch", *quietly, self.remote, *names)

    async def _push(self, name: str, commit: str, old: str) -> str:
        lease = f"--force-with-lease={name}:{old}"
        try:
            if commit and await self._has_large_files(commit):  # Git LFS sends them in the hook that we skip
                line = f"{name} {commit} {name} {old or '0' * len(commit)}\n"
                await git(self.repository, "lfs", "pre-push", self.remote, send=line)
            return await git(self.repository, "push", "--quiet", "--no-verify", lease, self.remote, f"{commit}:{name}")
        except GitError as error:
            raise _why(error) from None

    async def _has_large_files(self, commit: str) -> bool:
        """Whether Git LFS is in use here, and keeps files of this commit."""
        is_set_up = await succeeds(self.repository, "config", "--get", "filter.lfs.clean")
        words = ("grep", "--quiet", "filter=lfs", commit, "--", "*.gitattributes")
        return is_set_up and await succeeds(self.repository, *words)

    async def tip(self, branch: str) -> str:
        """The newest commit of a branch; empty if there is no such branch."""
        return (await self.tips(branch)).get(branch, "") if branch else ""

    async def checked_out(self, branch: str) -> str:
        """The folder in which a branch is checked out; empty if it is nowhere, or if a remote has it."""
        if self.remote:
            return ""
        where = await git(self.repository, "for-each-ref", "--format=%(worktreepath)", _HEADS + branch)
        if not Path(where).exists():  # git remembers a deleted folder for months
            return ""
        is_bare = where and await git(Path(where), "rev-parse", "--is-bare-repository") == "true"
        return "" if is_bare else where

    async def main(self) -> str:
        """The branch that is checked out in the repository, or the main one of the remote; empty if there is none."""
        if not self.remote:
            return await git(self.repository, "branch", "--show-current")
        listed = await git(self.repository, "ls-remote", "--symref", self.remote, "HEAD")
        return listed.partition("\t")[0].removeprefix(f"ref: {_HEADS}") if listed.startswith("ref: ") else ""

    async def move(self, branch: str, commit: str, old: str) -> bool:
        """Point a branch to ``commit``, unless somebody has it checked out or it no longer points to ``old``. Without a
        commit, it does not exist. Returns whether it moved.
        """
        name = _HEADS + branch
        if await self.checked_out(branch):
            return False
        try:
            if self.remote:
                await self._ask(lambda: self._push(name, commit, old))
            else:
                words = (name, commit, old) if commit else ("-d", name, old)
                await git(self.repository, "update-ref", "-m", "swoosh", *words)
        except GitError as error:
            tip = await self.tip(branch)  # of a push, only the answer may have been lost
            if tip == old and "checked out" not in str(error):
                raise
            return tip == commit
        return True

    async def contains(self, commit: str, other: str) -> bool:
        """Whether ``other`` is ``commit`` or comes before it."""
        return await succeeds(self.repository, "merge-base", "--is-ancestor", other, commit)

    async def fork(self, onto: str, work: str) -> str:
        """The commit at which ``work`` has left ``onto``, or ``onto`` if they have no common history."""
        try:
            return await git(self.repository, "merge-base", onto, work)
        except GitError:
            return onto

    # --- the work on a task -------------------------------------------------------------------------------------------

    async def keep(self, task: str, commit: str) -> str:
        """Put the work of the one who has the task on the task's branch, and return the branch's name. What somebody
        else had there is kept beside it, and so is this if a person has the branch checked out.
        """
        own = f"swoosh/tasks/{task}"
        old = await self.tip(own)
        if old and not await self.contains(commit, old):
            await self.keep_beside(task, old)
        return own if old == commit or await self.move(own, commit, old) else await self.keep_beside(task, commit)

    async def keep_beside(self, task: str, commit: str) -> str:
        """Put other work on a task on a branch of its own, and return the branch's name."""
        branch = f"swoosh/kept/{task}/{commit[:_DIGITS]}"
        if not await self.tip(branch):
            await self.move(branch, commit, "")
        return branch

    async def forget(self, task: str, merged: str) -> None:
        """Delete the branches of a task whose work is in the commit ``merged``, if git lets us."""
        with suppress(GitError):
            for branch, commit in (await self.tips(f"swoosh/tasks/{task}", f"swoosh/kept/{task}/*")).items():
                if await self.contains(merged, commit):
                    await self.move(branch, "", commit)

    async def earlier(self, task: str) -> Earlier:
        """What was done on a task before. What goes on from the task's own branch is newer than that."""
        own = f"swoosh/tasks/{task}"
        found = await self.tips(own, f"swoosh/kept/{task}/*")
        newest = found.get(own, "")
        for commit in found.values():
            if not newest or await self.contains(commit, newest):
                newest = commit
        others = [name for name, commit in found.items() if not await self.contains(newest, commit)]
        return Earlier(newest, tuple(others))
