"""Updates the user's branch that receives the taken work, and that branch's checkout.

No other part of `swoosh take` changes the branch or the checkout.

The update is a single fast-forward, made once all commits exist. Git runs in its own session, so it finishes even if
SWOOSH is killed. In case git itself fails or is killed between two files, a journal records which files to restore.
"""

import asyncio
import os
import shlex
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from cluster.agents.workspace.snapshot import GITLINK_MODE
from cluster.common.text import format_path_list, to_one_line
from cluster.git.command import Git, GitError, create_temporary_git_folder, join_nul_terminated
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists, is_file, is_symlink

_BRANCH_REF_PREFIX = "refs/heads/"
_DISABLE_HOOKS_OPTIONS = ("-c", f"core.hooksPath={os.devnull}")
"""These git options turn hooks off, since a hook such as post-merge would run the agents' files outside the sandbox."""
_GIT_COMMAND_BY_PROGRESS_FILE = {
    "rebase-merge": "rebase",
    "rebase-apply/applying": "am",
    "rebase-apply": "rebase",
    "MERGE_HEAD": "merge",
    "REVERT_HEAD": "revert",
    "CHERRY_PICK_HEAD": "cherry-pick",
    "sequencer": "cherry-pick",
}
_NEW_BRANCH_ADVICE = "or take the work onto a new branch with --branch NAME"


class CheckoutUpdateInterrupted(RepositoryError):
    """Signals that git stopped while it was updating the user's checkout. The old files could not be restored yet."""


@dataclass(frozen=True, slots=True)
class DestinationBranch:
    """Represents the branch onto which `swoosh take` puts the merged work.

    It is either the checked-out branch, which is at the commit ``start``, or a new branch that starts at that commit.
    """

    home: RepositoryHome
    branch: str
    start: str
    is_new: bool

    @classmethod
    async def from_checkout_or_new_name(cls, home: RepositoryHome, new_branch: str | None) -> Self:
        """Return the user's checked-out branch as the destination of `swoosh take`, or a new branch if ``new_branch``
        gives its name.

        Raises:
            ValueError: The work cannot go onto that branch. The message says what to do.
        """
        git = Git(home.top)
        folder = await git.find_git_folder()
        for file, command in _GIT_COMMAND_BY_PROGRESS_FILE.items():
            if exists(folder / file):
                raise ValueError(
                    f"`git {command}` is in progress; end it with `git {command} --continue` or `git {command} --abort`"
                )
        start = await git.resolve_revision("HEAD")
        branch = new_branch or await git("branch", "--show-current")
        if start is None:
            raise ValueError("your branch has no commit yet; switch to the one on which the agents began")
        if not branch:
            raise ValueError(f"you are on no branch; switch to one, {_NEW_BRANCH_ADVICE}")
        if branch.startswith("swoosh/"):
            raise ValueError(f"{branch} is a name for SWOOSH's own branches; use a branch of yours")
        if new_branch and (
            "@{" in branch or not await git.does_command_succeed("check-ref-format", "--branch", branch)
        ):
            raise ValueError(f"{to_one_line(branch)} is not a valid name for a branch; choose another")
        if new_branch and await git.resolve_revision(_BRANCH_REF_PREFIX + branch):
            raise ValueError(f"the branch {branch} exists; choose another name, or switch to it and leave out --branch")
        return cls(home, branch, start, bool(new_branch))

    @property
    def undo_command(self) -> str:
        """This is the git command with which the user can undo `swoosh take` on this branch."""
        if self.is_new:
            return f"git branch -D {shlex.quote(self.branch)}"
        return f"git reset {'--keep' if self._has_working_tree else '--soft'} {self.start[:12]}"

    @property
    def _has_working_tree(self) -> bool:
        return not self.is_new and self.home.top != self.home.git_folder

    async def require_safe_to_move(self, commit: str) -> None:
        """Raise ``ValueError`` unless the branch can move to ``commit`` without harming the user's files or commits."""
        if self.is_new:
            return
        if await self.from_checkout_or_new_name(self.home, None) != self:
            raise ValueError("you have committed or switched branches meanwhile; run the command again")
        if not self._has_working_tree:
            return
        git = Git(self.home.top)
        if exists(lock := await git.find_git_folder() / "index.lock"):
            raise ValueError(f"another git command is running; wait for it, or if it has crashed, delete {lock}")
        # A fast-forward does not touch a submodule's checkout, which may still be behind an earlier `swoosh take`.
        arguments = ("status", "--porcelain", "-z", "--no-renames", "--untracked-files=no", "--ignore-submodules=all")
        if changed := [each[3:] for each in await git.read_nul_terminated_entries("--no-optional-locks", *arguments)]:
            raise ValueError(
                f"you have uncommitted changes in {format_path_list(changed)}; commit or stash them, "
                f"{_NEW_BRANCH_ADVICE}"
            )
        added, deleted = [await _list_changed_paths(git, self.start, commit, kind) for kind in "AD"]
        emptied = {str(folder) for path in deleted for folder in Path(path).parents}
        if occupied := sorted(path for path in added - emptied if os.path.lexists(self.home.top / path)):
            raise ValueError(
                f"the work would overwrite files that git does not track: {format_path_list(occupied)}; "
                f"move them, {_NEW_BRANCH_ADVICE}"
            )

    async def list_changed_submodules(self, commit: str) -> list[str]:
        """List the submodules that ``commit`` has added or moved. Git does not update their checkouts."""
        if not self._has_working_tree:
            return []
        entries = await Git(self.home.top).read_nul_terminated_entries("diff-tree", "-r", "-z", self.start, commit)
        changes = zip(entries[::2], entries[1::2], strict=True)
        return [path for modes, path in changes if modes.split()[1] == GITLINK_MODE]

    async def fast_forward_to(self, commit: str) -> None:
        """Fast-forward the branch and its checked-out files to ``commit``, or create the new branch there.

        Ctrl-C does not interrupt the move.

        Raises:
            GitError: The move has failed, and nothing has changed.
            CheckoutUpdateInterrupted: The move has failed, and the next `swoosh take` has to restore the files.
        """
        moving = asyncio.ensure_future(self._update_branch_and_checkout(commit))
        while not moving.done():
            with suppress(asyncio.CancelledError):
                await asyncio.shield(moving)
        moving.result()

    async def _update_branch_and_checkout(self, commit: str) -> None:
        git = Git(self.home.top)
        if not self._has_working_tree:
            old = "" if self.is_new else self.start
            await git(
                *_DISABLE_HOOKS_OPTIONS,
                "update-ref",
                "-m",
                "swoosh take",
                _BRANCH_REF_PREFIX + self.branch,
                commit,
                old,
            )
            return
        with replace_file_atomically(await _find_journal_path(git)) as draft:
            draft.write_text(f"{self.start} {commit}\n")
        options = ("--quiet", "--ff-only", "--no-squash", "--no-autostash", "--no-overwrite-ignore")
        try:
            await git(*_DISABLE_HOOKS_OPTIONS, "merge", *options, commit, GIT_REFLOG_ACTION="swoosh take")
        finally:
            await restore_interrupted_checkout(self.home)


async def restore_interrupted_checkout(home: RepositoryHome) -> bool:
    """Restore the user's files if git was interrupted while `swoosh take` fast-forwarded their checkout.

    Return whether such a restore was needed.

    Raises:
        CheckoutUpdateInterrupted: The files cannot be restored now.
    """
    git = Git(home.top)
    if not exists(journal := await _find_journal_path(git)):
        return False
    start, commit = journal.read_text().split()
    is_unfinished = (
        await git.resolve_revision("HEAD") == start and await git.resolve_revision(f"{commit}^{{commit}}") is not None
    )
    if is_unfinished:
        try:
            await _restore_files(home, start, commit)
        except (GitError, OSError) as error:
            raise CheckoutUpdateInterrupted(
                f"git stopped while it updated your files, and they cannot be restored yet: {error}\n"
                "Your branch has not moved. Remove the cause, and run `swoosh take` again: it restores them first"
            ) from None
    journal.unlink()
    return is_unfinished


async def _restore_files(home: RepositoryHome, start: str, commit: str) -> None:
    """Restore the files of ``start`` after an interrupted fast-forward to ``commit``.

    Touch only files that are missing or exactly as in ``commit``, since the user may have edited others.
    """
    git = Git(home.top).with_variables(GIT_LITERAL_PATHSPECS="1")
    added, deleted, modified = [await _list_changed_paths(git, start, commit, kinds) for kinds in ("A", "D", "MT")]
    with create_temporary_git_folder(home.git_folder) as folder:
        new = git.with_variables(GIT_INDEX_FILE=str(folder / "index"))
        await new(*_DISABLE_HOOKS_OPTIONS, "read-tree", commit)
        await new(*_DISABLE_HOOKS_OPTIONS, "update-index", "-q", "--refresh")
        written = (added | modified) - set(await new.read_nul_terminated_entries("diff-files", "-z", "--name-only"))
    await git(*_DISABLE_HOOKS_OPTIONS, "read-tree", "--reset", start)
    for path in (home.top / each for each in added & written):
        if is_symlink(path) or is_file(path):
            path.unlink()
            with suppress(OSError):  # the folder has other files
                os.removedirs(path.parent)
    missing = set(await git.read_nul_terminated_entries("ls-files", "-z", "--deleted"))
    old = (modified & written) | ((modified | deleted) & missing)
    await git(
        *_DISABLE_HOOKS_OPTIONS, "checkout-index", "--force", "--index", "-z", "--stdin", send=join_nul_terminated(old)
    )


async def _find_journal_path(git: Git) -> Path:
    return await git.find_git_folder() / "SWOOSH_TAKE"


async def _list_changed_paths(git: Git, start: str, commit: str, kinds: str) -> set[str]:
    return set(
        await git.read_nul_terminated_entries(
            "diff-tree", "-r", "-z", "--name-only", f"--diff-filter={kinds}", start, commit
        )
    )
