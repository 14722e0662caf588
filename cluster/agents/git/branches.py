"""Reads and moves the branches that all agents of a project share, in the user's repository or on a remote.

A branch is moved only if it is still at the expected commit, and never while somebody has it checked out. So
nobody's files change unexpectedly, and no work is overwritten. These branches hold the work on tasks:

    swoosh/tasks/ID          the work on a task, by whoever had the task last
    swoosh/kept/ID/rework    the same while the task has a pull request, whose branch has only accepted work
    swoosh/kept/ID/COMMIT    other work on the task, such as that of an agent that had lost its claim unknowingly

A call that cannot reach the remote raises ``GitRemoteUnavailable``, and may be retried. See remote.py for others.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from cluster.agents.git.remote import (
    UNKNOWN_COMMIT_PATTERN,
    PushBanned,
    PushBlockedByScan,
    PushContentRefused,
    PushNotCompleted,
    RefUpdate,
    SharedRemote,
)
from cluster.agents.policy.submissions.pushes import SECRETS_ONLY_SCAN, PushScanOptions
from cluster.git.command import Git, GitError, run_git_in_folder
from cluster.runtime.paths import exists

RECORDED_TARGET_REF = "refs/swoosh/target"
"""Names the ref that points to the commit that the cluster has recorded for the target branch.

The ref's reflog keeps the earlier commits until git expires them.
"""
_FORMER_TIPS_MAX = 200
_HEADS = "refs/heads/"
_KEPT_BRANCH_COMMIT_DIGITS = 12


def format_task_branch_name(task: str) -> str:
    """Return the name of a task's own branch."""
    return f"swoosh/tasks/{task}"


def format_rework_branch_name(task: str) -> str:
    """Return the name of the branch for new work on a task while the task's own branch is used by a pull request."""
    return f"swoosh/kept/{task}/rework"


def format_kept_branch_name(task: str, commit: str) -> str:
    """Return the name of the backup branch ``swoosh/kept/TASK/COMMIT``.

    That branch preserves work that is not on the task's own branch.
    """
    return f"swoosh/kept/{task}/{commit[:_KEPT_BRANCH_COMMIT_DIGITS]}"


def build_task_branch_patterns(task: str) -> tuple[str, str]:
    """Return patterns for ``SharedBranches.read_branch_tips`` that match all branches with work on a task."""
    return format_task_branch_name(task), f"swoosh/kept/{task}/*"


class SharedBranches:
    """Reads and moves the branches of ``repository``, or those of its remote if ``remote`` names one."""

    def __init__(self, repository: Path, remote: str = "") -> None:
        self.repository = repository
        self.remote = remote
        if repository.name == ".git":  # the address of a remote, such as ../atlas.git, is relative to the checkout
            self.repository = repository.parent
        self.git = Git(self.repository).with_variables(GIT_NO_REPLACE_OBJECTS="1")
        """Runs git without replacement refs (`git replace`), so that it reads commits as every clone has them."""
        self.shared = SharedRemote(self.git, remote)

    async def read_branch_tips(self, *patterns: str) -> dict[str, str]:
        """Return the newest commit of each branch that matches a pattern. Commits of a remote are fetched."""
        names = [_HEADS + each for each in patterns]
        if self.remote:
            refs = await self.shared.fetch_ref_tips(*names)
        else:
            listed = await run_git_in_folder(
                self.repository, "for-each-ref", "--format=%(objectname) %(refname)", *names
            )
            refs = {name: commit for commit, name in map(str.split, listed.splitlines())}
        return {name.removeprefix(_HEADS): commit for name, commit in refs.items()}

    async def fetch_commits(self, *names: str) -> None:
        """Fetch commits from the remote without moving any ref."""
        await self.shared.fetch_commits(*names)

    async def read_branch_tip(self, branch: str) -> str:
        """Return the newest commit of a branch, or an empty string if there is no such branch."""
        return (await self.read_branch_tips(branch)).get(branch, "") if branch else ""

    async def read_recent_branch_tip(self, branch: str, seconds: float) -> str:
        """Do what ``read_branch_tip`` does, unless this process has read the branch in the last ``seconds``."""
        return self.shared.reads.find_recent_tip(_HEADS + branch, seconds) or await self.read_branch_tip(branch)

    async def require_readable(self) -> None:
        """Raise a ``GitError`` unless the branches can be read. Nothing is downloaded."""
        await self.read_branch_tip(format_task_branch_name("_"))

    async def find_checkout_folder(self, branch: str) -> str:
        """Return the folder in which a branch is checked out.

        Return an empty string if it is not checked out, and for the branches of a remote.
        """
        if self.remote:
            return ""
        folder = await run_git_in_folder(self.repository, "for-each-ref", "--format=%(worktreepath)", _HEADS + branch)
        if not exists(Path(folder)):  # git remembers a deleted folder for months
            return ""
        is_bare = folder and await run_git_in_folder(Path(folder), "rev-parse", "--is-bare-repository") == "true"
        return "" if is_bare else folder

    async def find_default_branch(self) -> str:
        """Return the checked-out branch, or the remote's default branch. Return an empty string if there is none."""
        if not self.remote:
            return await run_git_in_folder(self.repository, "branch", "--show-current")
        return (await self.shared.read_default_branch_ref() or "").removeprefix(_HEADS)

    async def move_branch_if_unchanged(
        self, branch: str, commit: str, old: str, scan: PushScanOptions = SECRETS_ONLY_SCAN
    ) -> bool:
        """Point a branch to ``commit``, unless it is checked out or no longer at ``old``. Return whether it moved.

        An empty ``old`` creates the branch, and an empty ``commit`` deletes it.
        """
        name = _HEADS + branch
        if await self.find_checkout_folder(branch):
            return False
        try:
            if self.remote:
                await self.shared.push([RefUpdate(name, commit, old)], scan)
            else:
                arguments = (name, commit, old) if commit else ("-d", name, old)
                await run_git_in_folder(self.repository, "update-ref", "-m", "swoosh", *arguments)
        except PushBanned, PushBlockedByScan, PushContentRefused:
            raise
        except GitError as error:
            tip = await self.read_branch_tip(branch)  # a push may have succeeded although its response was lost
            if tip == old and "checked out" not in str(error):
                raise
            return tip == commit
        return True

    async def has_ancestor(self, commit: str, other: str) -> bool:
        """Return whether ``other`` is ``commit`` or one of its ancestors.

        Return False if this repository lacks ``other``.

        Raises:
            GitError: git cannot determine the answer.
        """
        try:
            return (await self.git.run_yes_no_command("merge-base", "--is-ancestor", other, commit))[0]
        except GitError:
            if await self.has_commit(commit) and not (await self.git.run_yes_no_command("cat-file", "-e", other))[0]:
                return False
            raise

    async def find_unmerged_tips(self, tips: Mapping[str, str], commits: Sequence[str]) -> dict[str, str]:
        """Return the entries of ``tips`` ({branch: commit}) that none of ``commits`` contains."""
        if not tips:
            return {}
        unmerged = set((await self.git("rev-list", *tips.values(), "--not", *commits, "--")).split())
        return {branch: tip for branch, tip in tips.items() if tip in unmerged}

    async def has_commit(self, commit: str) -> bool:
        """Return whether a commit is in this repository."""
        return await self.git.resolve_revision(f"{commit}^{{commit}}") is not None

    async def fetch_commit_if_missing(self, commit: str) -> bool:
        """Fetch a commit from the remote unless this repository has it. Return whether the repository now has it."""
        if await self.has_commit(commit):
            return True
        if not self.remote:
            return False
        try:
            await self.fetch_commits(commit)
        except GitError as error:
            if not UNKNOWN_COMMIT_PATTERN.search(str(error)):
                raise
        return await self.has_commit(commit)

    async def find_merge_bases_not_in_tips(self, commit: str, others: Sequence[str], tips: Sequence[str]) -> list[str]:
        """Return the merge bases of ``commit`` with the commits ``others``.

        Leave out each merge base that one of ``tips`` contains.
        """
        shared = (
            (await self.git.run_yes_no_command("merge-base", "--all", commit, *others))[1].split() if others else []
        )
        return [each for each in shared if not any([await self.has_ancestor(tip, each) for tip in tips])]

    async def list_former_tips(self, ref: str) -> list[str]:
        """Return the most recent commits that a ref of this repository has pointed to, according to its reflog."""
        arguments = ("rev-list", "--walk-reflogs", "--ignore-missing", f"--max-count={_FORMER_TIPS_MAX}", ref, "--")
        return (await self.git(*arguments)).split()

    async def find_fork_point_lost_in_rebuild(self, target: str, work: str) -> str | None:
        """Return the commit at which ``work`` branched off the target branch, if a rebuild has since removed that
        commit from ``target``. Otherwise return None.
        """
        lost = await self.find_merge_bases_not_in_tips(work, await self.list_former_tips(RECORDED_TARGET_REF), [target])
        return lost[0] if len(lost) == 1 and lost != [work] else None

    async def find_merge_base(self, onto: str, work: str) -> str:
        """Return the merge base of two commits, or ``onto`` if they have no common history."""
        try:
            return await run_git_in_folder(self.repository, "merge-base", onto, work)
        except GitError:
            return onto

    # --- the work on a task -------------------------------------------------------------------------------------------

    async def publish_task_work(
        self,
        task: str,
        commit: str,
        scan: PushScanOptions = SECRETS_ONLY_SCAN,
        *,
        snapshot: str | None = None,
        rework: bool = False,
    ) -> str:
        """Put ``commit`` on the task's branch, or on its ``rework`` branch, and return the branch's name.

        ``commit`` is the work of the agent that holds the task. The branch's previous commit is first preserved on a
        branch below ``swoosh/kept``. That is skipped if ``commit`` contains it, or if the ``snapshot`` from which
        ``commit`` was made does.

        If the task's branch cannot be moved, for example because it is checked out, ``commit`` goes on a branch below
        ``swoosh/kept`` instead.
        """
        own = format_rework_branch_name(task) if rework else format_task_branch_name(task)
        old = await self.read_branch_tip(own)
        if old == commit:
            return own
        if (
            old
            and not await self.has_ancestor(commit, old)
            and not (snapshot and await self.has_ancestor(snapshot, old))
        ):
            await self.publish_on_kept_branch(task, old)
        return (
            own
            if await self.move_branch_if_unchanged(own, commit, old, scan)
            else await self.publish_on_kept_branch(task, commit, scan)
        )

    async def publish_on_kept_branch(self, task: str, commit: str, scan: PushScanOptions = SECRETS_ONLY_SCAN) -> str:
        """Put a commit on its own branch ``swoosh/kept/TASK/COMMIT``, and return the name of that branch."""
        branch = format_kept_branch_name(task, commit)
        if not await self.read_branch_tip(branch):
            await self.move_branch_if_unchanged(branch, commit, "", scan)
        return branch

    async def back_up_submission_on_remote(self, task: str, commit: str) -> None:
        """Preserve a submission on the remote by pushing it to a ref for which no CI runs.

        If the remote refuses that ref, put the submission on a branch below ``swoosh/kept``.
        """
        try:
            await self.shared.push([RefUpdate(f"refs/swoosh/submissions/{task}", commit)], SECRETS_ONLY_SCAN, "--force")
        except PushNotCompleted:
            await self.publish_on_kept_branch(task, commit)

    async def delete_merged_task_branches(self, tasks: Sequence[str], tip: str) -> None:
        """Delete the branches of these tasks that ``tip`` contains and nobody has checked out. Ignore errors."""
        patterns = [pattern for task in tasks for pattern in build_task_branch_patterns(task)]
        with suppress(GitError):
            if patterns:
                await (self._delete_merged_remote_branches if self.remote else self._delete_merged_local_branches)(
                    patterns, tip
                )

    async def _delete_merged_local_branches(self, patterns: Sequence[str], tip: str) -> None:
        arguments = ("for-each-ref", f"--merged={tip}", "--format=%(refname) %(objectname) %(worktreepath)%00")
        listed = await self.git.read_nul_terminated_entries(*arguments, *(_HEADS + each for each in patterns))
        rows = (each.removeprefix("\n").split(" ", 2) for each in listed)
        lines = [f"delete {name} {commit}\n" for name, commit, folder in rows if not (folder and exists(Path(folder)))]
        if lines and not await self._try_update_refs(lines):  # one of the branches has moved, or is locked
            for line in lines:
                await self._try_update_refs([line])

    async def _try_update_refs(self, lines: Sequence[str]) -> bool:
        try:
            await self.git("update-ref", "--stdin", send="".join(lines))
        except GitError:
            return False
        return True

    async def _delete_merged_remote_branches(self, patterns: Sequence[str], tip: str) -> None:
        tips = await self.read_branch_tips(*patterns)
        unmerged = await self.find_unmerged_tips(tips, [tip])
        if merged := {branch: commit for branch, commit in tips.items() if branch not in unmerged}:
            await self.shared.push([RefUpdate(_HEADS + branch, "", commit) for branch, commit in merged.items()])
