"""Describes the source repository from which a workspace's private repository is made.

The source is the user's repository, or one of its submodules.
"""

import asyncio
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from cluster.agents.git.settings import GitSetting, read_git_settings
from cluster.git.command import Git, GitError
from cluster.runtime.paths import is_file

_COPIED_REF_PREFIXES = ("refs/heads", "refs/tags", "refs/remotes", "refs/replace")


@dataclass(frozen=True, slots=True)
class SourceRepository:
    """Holds a repository's settings and refs as they were when it was read.

    Attributes:
        top: its checkout, or its git folder if it has none.
        git_folder: the git folder that all its worktrees share.
        refs: {ref: object} of its branches, tags and remote refs.
        symbolic_refs: {ref: the ref that it names}, such as ``origin/HEAD``.
    """

    top: Path
    git_folder: Path
    settings: Sequence[GitSetting]
    refs: Mapping[str, str]
    symbolic_refs: Mapping[str, str]

    @classmethod
    async def read(cls, top: Path, git_folder: Path) -> SourceRepository:
        """Read the repository's settings and refs."""
        git = _create_git_runner(top, git_folder)
        listing = git("for-each-ref", "--format=%(refname) %(objectname) %(symref)", *_COPIED_REF_PREFIXES)
        settings, listed = await asyncio.gather(read_git_settings(git), listing)
        rows = [line.split(" ") for line in listed.split("\n") if line]
        refs = {name: held for name, held, target in rows if not target}
        return cls(top.resolve(), git_folder.resolve(), settings, refs, {row[0]: row[2] for row in rows if row[2]})

    def copy_without_replace_refs(self) -> SourceRepository:
        """Return a copy of this description without the refs of `git replace`, which could make a commit appear to
        have different files.
        """
        return replace(self, refs={ref: held for ref, held in self.refs.items() if not ref.startswith("refs/replace/")})

    @property
    def git(self) -> Git:
        """Return a ``Git`` that runs in this repository."""
        return _create_git_runner(self.top, self.git_folder)

    @property
    def has_checkout(self) -> bool:
        """Return whether the repository has a working tree, which means that it is not bare."""
        return self.top != self.git_folder

    def get_setting_values(self, key: str) -> list[str]:
        """Return all values of a git setting."""
        return [each.value or "" for each in self.settings if each.key == key]

    def get_setting(self, key: str) -> str | None:
        """Return the effective value of a git setting, or None if it is not set."""
        return next(reversed(self.get_setting_values(key)), None)

    def resolve_setting_path(self, value: str) -> Path:
        """Resolve a path from a git setting. It may begin with ``~``, or be relative to the checkout."""
        return Path(os.path.normpath(self.top / os.path.expanduser(value)))

    @property
    def own_git_folder(self) -> Path:
        """Return the git folder that belongs to this checkout alone.

        For a linked worktree, that differs from ``git_folder``, which all worktrees share.
        """
        link = self.top / ".git"
        if not is_file(link):
            return self.git_folder
        return (self.top / _read_first_line(link).removeprefix("gitdir: ")).resolve()

    @property
    def lfs_folder(self) -> Path:
        """Return the folder where Git LFS keeps its objects."""
        return self.git_folder / (self.get_setting("lfs.storage") or "lfs")

    def list_checkouts(self) -> list[Path]:
        """Return the main checkout and all linked worktrees."""
        found = [self.top]
        if self.git_folder.name == ".git":
            found.append(self.git_folder.parent)
        for link in self.git_folder.glob("worktrees/*/gitdir"):
            with suppress(OSError):  # it is just being deleted
                found.append((link.parent / _read_first_line(link)).resolve().parent)
        return list(dict.fromkeys(found))

    async def fetch_missing_blobs(self, commit: str) -> None:
        """If this repository is a partial clone, fetch the missing files of ``commit`` into it, so that each
        workspace need not download them separately.
        """
        keys = (each.key for each in self.settings if each.key.startswith("remote.") and each.value == "true")
        remotes = [key.removeprefix("remote.").rpartition(".")[0] for key in keys if key.endswith(".promisor")]
        for remote in remotes or self.get_setting_values("extensions.partialclone"):
            with suppress(GitError):  # the checkout tries again, and reports what is wrong
                listed = await self.git("rev-list", "--objects", "--no-walk", "--missing=print", commit)
                if missing := "".join(f"{line[1:]}\n" for line in listed.split("\n") if line.startswith("?")):
                    words = ("--quiet", "--no-tags", "--no-write-fetch-head", "--filter=blob:none", "--stdin", remote)
                    await self.git("-c", "fetch.negotiationAlgorithm=noop", "fetch", *words, send=missing)


def _create_git_runner(top: Path, git_folder: Path) -> Git:
    """Return a ``Git`` that runs in the repository at ``top``.

    If ``top`` is a submodule's git folder, override the configured work tree, which may name a checkout that no longer
    exists.
    """
    is_module = top == git_folder and "modules" in git_folder.parts
    return Git(top).with_variables(GIT_DIR=".", GIT_WORK_TREE=".") if is_module else Git(top)


def _read_first_line(path: Path) -> str:
    return os.fsdecode(path.read_bytes()).partition("\n")[0]
