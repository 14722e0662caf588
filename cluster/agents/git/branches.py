"""The branches that all agents of a project see: those of the user's repository, or of a remote that machines share.

A branch is moved only from where it was last seen, and never while somebody has it checked out. So nobody's files
change under their hands, and no work is overwritten:

    swoosh/tasks/ID          the work on a task, by whoever had the task last
    swoosh/kept/ID/rework    takes its place while the task has a pull request, which shows only accepted work
    swoosh/kept/ID/COMMIT    other work on it, such as that of an agent that had lost the task without knowing it

A call that cannot reach the remote raises ``Away``, and may be repeated. remote.py has the other errors.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from cluster.agents.git.command import Git, GitError, git
from cluster.agents.git.remote import ContentRefused, NotPushed, SharedRemote, Update, Withheld
from cluster.agents.policy.submissions.pushes import SECRETS_ONLY, Scan

RECORDED = "refs/swoosh/target"
"""The target's recorded commit. Its reflog keeps the earlier ones for as long as git keeps reflogs."""
_FORMER_TIPS = 200
_HEADS = "refs/heads/"
_DIGITS = 12
_UNKNOWN_COMMIT = re.compile(
    r"not our ref|unadvertised object|(?:find|no such) remote ref|want \w+ not valid|unable to find", re.IGNORECASE
)
"""What remotes say if they lack a commit that was asked for, or hand out only those of branches."""


def task_branch(task: str) -> str:
    """The name of a task's own branch."""
    return f"swoosh/tasks/{task}"


def rework_branch(task: str) -> str:
    """The name of the branch for work on a task whose own branch is that of a pull request."""
    return f"swoosh/kept/{task}/rework"


def kept_branch(task: str, commit: str) -> str:
    """The name of the branch that keeps one commit of other work on a task."""
    return f"swoosh/kept/{task}/{commit[:_DIGITS]}"


def task_patterns(task: str) -> tuple[str, str]:
    """Patterns for ``Branches.tips`` that match all branches with work on a task."""
    return task_branch(task), f"swoosh/kept/{task}/*"


class Branches:
    """The branches of ``repository``, or of its remote named ``remote``."""

    def __init__(self, repository: Path, remote: str = "") -> None:
        self.repository, self.remote = repository, remote
        if repository.name == ".git":  # the address of a remote, such as ../atlas.git, is relative to the checkout
            self.repository = repository.parent
        self.git = Git(self.repository).having(GIT_NO_REPLACE_OBJECTS="1")
        """Reads commits as every clone has them, whatever `git replace` says here."""
        self.shared = SharedRemote(self.git, remote)

    async def tips(self, *patterns: str) -> dict[str, str]:
        """{branch: commit} for the branches that match. Commits of a remote are fetched."""
        names = [_HEADS + each for each in patterns]
        if self.remote:
            found = await self.shared.tips(*names)
        else:
            listed = await git(self.repository, "for-each-ref", "--format=%(objectname) %(refname)", *names)
            found = {name: commit for commit, name in map(str.split, listed.splitlines())}
        return {name.removeprefix(_HEADS): commit for name, commit in found.items()}

    async def fetch(self, *names: str) -> None:
        """Get commits from the remote without moving any ref."""
        await self.shared.fetch(*names)

    async def tip(self, branch: str) -> str:
        """The newest commit of a branch; empty if there is no such branch."""
        return (await self.tips(branch)).get(branch, "") if branch else ""

    async def checked_out(self, branch: str) -> str:
        """The folder in which a branch is checked out. Empty if there is none, and for the branches of a remote."""
        if self.remote:
            return ""
        where = await git(self.repository, "for-each-ref", "--format=%(worktreepath)", _HEADS + branch)
        if not Path(where).exists():  # git remembers a deleted folder for months
            return ""
        is_bare = where and await git(Path(where), "rev-parse", "--is-bare-repository") == "true"
        return "" if is_bare else where

    async def main(self) -> str:
        """The branch that is checked out in the repository, or the remote's default branch; empty if there is none."""
        if not self.remote:
            return await git(self.repository, "branch", "--show-current")
        return (await self.shared.default_ref() or "").removeprefix(_HEADS)

    async def move(self, branch: str, commit: str, old: str, scan: Scan = SECRETS_ONLY) -> bool:
        """Point a branch to ``commit``, unless it is checked out or no longer at ``old``. Returns whether it moved.

        An empty ``old`` creates the branch, and an empty ``commit`` deletes it.
        """
        name = _HEADS + branch
        if await self.checked_out(branch):
            return False
        try:
            if self.remote:
                await self.shared.push([Update(name, commit, old)], scan)
            else:
                words = (name, commit, old) if commit else ("-d", name, old)
                await git(self.repository, "update-ref", "-m", "swoosh", *words)
        except (Withheld, ContentRefused):
            raise
        except GitError as error:
            tip = await self.tip(branch)  # a push may have succeeded although its answer was lost
            if tip == old and "checked out" not in str(error):
                raise
            return tip == commit
        return True

    async def contains(self, commit: str, other: str) -> bool:
        """Whether ``other`` is ``commit`` or one of its ancestors. One that this repository lacks is not.

        Raises:
            GitError: git cannot tell.
        """
        try:
            return (await self.git.answer("merge-base", "--is-ancestor", other, commit))[0]
        except GitError:
            if await self.has(commit) and not (await self.git.answer("cat-file", "-e", other))[0]:
                return False
            raise

    async def outside(self, tips: Mapping[str, str], commits: Sequence[str]) -> dict[str, str]:
        """Those of ``tips``, {branch: commit}, that none of the commits contains."""
        if not tips:
            return {}
        found = set((await self.git("rev-list", *tips.values(), "--not", *commits, "--")).split())
        return {branch: tip for branch, tip in tips.items() if tip in found}

    async def has(self, commit: str) -> bool:
        """Whether this repository has a commit."""
        return await self.git.resolve(f"{commit}^{{commit}}") is not None

    async def obtain(self, commit: str) -> bool:
        """Whether this repository has a commit, if need be after fetching it from the remote."""
        if await self.has(commit):
            return True
        if not self.remote:
            return False
        try:
            await self.fetch(commit)
        except GitError as error:
            if not _UNKNOWN_COMMIT.search(str(error)):
                raise
        return await self.has(commit)

    async def shared_beyond(self, commit: str, others: Sequence[str], tips: Sequence[str]) -> list[str]:
        """The newest ancestors that ``commit`` has in common with any of ``others``, and that no tip contains."""
        shared = (await self.git.answer("merge-base", "--all", commit, *others))[1].split() if others else []
        return [each for each in shared if not any([await self.contains(tip, each) for tip in tips])]

    async def former_tips(self, ref: str) -> list[str]:
        """The latest commits at which a ref of this repository has been, according to its reflog."""
        words = ("rev-list", "--walk-reflogs", "--ignore-missing", f"--max-count={_FORMER_TIPS}", ref, "--")
        return (await self.git(*words)).split()

    async def departure(self, target: str, work: str) -> str | None:
        """The commit at which ``work`` left the target, if the target has been rebuilt without that commit since."""
        lost = await self.shared_beyond(work, await self.former_tips(RECORDED), [target])
        return lost[0] if len(lost) == 1 and lost != [work] else None

    async def fork(self, onto: str, work: str) -> str:
        """The merge base of two commits, or ``onto`` if they have no common history."""
        try:
            return await git(self.repository, "merge-base", onto, work)
        except GitError:
            return onto

    # --- the work on a task -------------------------------------------------------------------------------------------

    async def keep(
        self, task: str, commit: str, scan: Scan = SECRETS_ONLY, *, snapshot: str | None = None, rework: bool = False
    ) -> str:
        """Put the work of a task's owner on the task's branch, or its ``rework`` branch. Returns the one that has it.

        What was on the branch first gets a kept branch, unless ``commit`` contains it, or the ``snapshot`` from which
        ``commit`` was made. If the task's branch is checked out, ``commit`` gets a kept branch instead.
        """
        own = rework_branch(task) if rework else task_branch(task)
        old = await self.tip(own)
        if old == commit:
            return own
        if old and not await self.contains(commit, old) and not (snapshot and await self.contains(snapshot, old)):
            await self.keep_separately(task, old)
        return own if await self.move(own, commit, old, scan) else await self.keep_separately(task, commit, scan)

    async def keep_separately(self, task: str, commit: str, scan: Scan = SECRETS_ONLY) -> str:
        """Put work on a task on a kept branch of its own, and return the branch's name."""
        branch = kept_branch(task, commit)
        if not await self.tip(branch):
            await self.move(branch, commit, "", scan)
        return branch

    async def keep_submission(self, task: str, commit: str) -> None:
        """Keep a submission on the remote, on a ref for which no CI runs, or else on a kept branch."""
        try:
            await self.shared.push([Update(f"refs/swoosh/submissions/{task}", commit)], SECRETS_ONLY, "--force")
        except NotPushed:
            await self.keep_separately(task, commit)

    async def delete_merged(self, tasks: Sequence[str], tip: str) -> None:
        """Delete the branches of these tasks that ``tip`` contains and nobody has checked out. Errors are ignored."""
        patterns = [pattern for task in tasks for pattern in task_patterns(task)]
        with suppress(GitError):
            if patterns:
                await (self._delete_on_remote if self.remote else self._delete_here)(patterns, tip)

    async def _delete_here(self, patterns: Sequence[str], tip: str) -> None:
        words = ("for-each-ref", f"--merged={tip}", "--format=%(refname) %(objectname) %(worktreepath)%00")
        listed = await self.git.entries(*words, *(_HEADS + each for each in patterns))
        rows = (each.removeprefix("\n").split(" ", 2) for each in listed)
        lines = [f"delete {name} {commit}\n" for name, commit, where in rows if not (where and Path(where).exists())]
        if lines and not await self._update_refs(lines):  # one of them has moved, or is locked
            for line in lines:
                await self._update_refs([line])

    async def _update_refs(self, lines: Sequence[str]) -> bool:
        try:
            await self.git("update-ref", "--stdin", send="".join(lines))
        except GitError:
            return False
        return True

    async def _delete_on_remote(self, patterns: Sequence[str], tip: str) -> None:
        tips = await self.tips(*patterns)
        unmerged = await self.outside(tips, [tip])
        if merged := {branch: commit for branch, commit in tips.items() if branch not in unmerged}:
            await self.shared.push([Update(_HEADS + branch, "", commit) for branch, commit in merged.items()])
