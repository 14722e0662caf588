"""The repository from which a private one is made: the user's, or one of its submodules."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from cluster.agents.git.command import Git, GitError
from cluster.agents.git.settings import Setting, read_settings

_COPIED_REFS = ("refs/heads", "refs/tags", "refs/remotes", "refs/replace")


@dataclass(frozen=True, slots=True)
class Source:
    """A repository as it was when it was read.

    Attributes:
        top: its checkout, or its git folder if it has none.
        git_folder: the git folder that all its worktrees share.
        refs: {ref: object} of its branches, tags and remote refs.
        symbolic_refs: {ref: the ref that it names}, such as ``origin/HEAD``.
    """

    top: Path
    git_folder: Path
    settings: Sequence[Setting]
    refs: Mapping[str, str]
    symbolic_refs: Mapping[str, str]

    @classmethod
    async def read(cls, top: Path, git_folder: Path) -> Source:
        """Read settings and refs."""
        git = _git_in(top, git_folder)
        listing = git("for-each-ref", "--format=%(refname) %(objectname) %(symref)", *_COPIED_REFS)
        settings, listed = await asyncio.gather(read_settings(git), listing)
        rows = [line.split(" ") for line in listed.split("\n") if line]
        refs = {name: held for name, held, target in rows if not target}
        return cls(top.resolve(), git_folder.resolve(), settings, refs, {row[0]: row[2] for row in rows if row[2]})

    def without_replacements(self) -> Source:
        """The same without the refs of `git replace`, which would give a commit other files."""
        return replace(self, refs={ref: held for ref, held in self.refs.items() if not ref.startswith("refs/replace/")})

    @property
    def git(self) -> Git:
        """Runs git there."""
        return _git_in(self.top, self.git_folder)

    @property
    def has_checkout(self) -> bool:
        """Whether it has files, unlike a bare repository."""
        return self.top != self.git_folder

    def values(self, key: str) -> list[str]:
        """All values of a setting."""
        return [each.value or "" for each in self.settings if each.key == key]

    def value(self, key: str) -> str | None:
        """The value of a setting that counts."""
        return next(reversed(self.values(key)), None)

    def path(self, value: str) -> Path:
        """The place that a setting names. It may begin with ``~``, or be relative to the checkout."""
        return Path(os.path.normpath(self.top / os.path.expanduser(value)))

    @property
    def own_git_folder(self) -> Path:
        """The git folder of this checkout. That of a linked worktree is not the shared one."""
        link = self.top / ".git"
        if not link.is_file():
            return self.git_folder
        return (self.top / _first_line(link).removeprefix("gitdir: ")).resolve()

    @property
    def lfs_folder(self) -> Path:
        """Where Git LFS keeps its objects."""
        return self.git_folder / (self.value("lfs.storage") or "lfs")

    def checkouts(self) -> list[Path]:
        """The main checkout and all linked worktrees."""
        found = [self.top]
        if self.git_folder.name == ".git":
            found.append(self.git_folder.parent)
        for link in self.git_folder.glob("worktrees/*/gitdir"):
            with suppress(OSError):  # it is just being deleted
                found.append((link.parent / _first_line(link)).resolve().parent)
        return list(dict.fromkeys(found))

    async def fetch_missing(self, commit: str) -> None:
        """In a partial clone, fetch the files of a commit. Otherwise each workspace would download them again."""
        keys = (each.key for each in self.settings if each.key.startswith("remote.") and each.value == "true")
        remotes = [key.removeprefix("remote.").rpartition(".")[0] for key in keys if key.endswith(".promisor")]
        for remote in remotes or self.values("extensions.partialclone"):
            with suppress(GitError):  # the checkout tries again, and reports what is wrong
                listed = await self.git("rev-list", "--objects", "--no-walk", "--missing=print", commit)
                if missing := "".join(f"{line[1:]}\n" for line in listed.split("\n") if line.startswith("?")):
                    words = ("--quiet", "--no-tags", "--no-write-fetch-head", "--filter=blob:none", "--stdin", remote)
                    await self.git("-c", "fetch.negotiationAlgorithm=noop", "fetch", *words, send=missing)


def _git_in(top: Path, git_folder: Path) -> Git:
    """The git folder of a submodule may name a checkout that no longer exists, and git would fail to enter it."""
    is_module = top == git_folder and "modules" in git_folder.parts
    return Git(top).with_variables(GIT_DIR=".", GIT_WORK_TREE=".") if is_module else Git(top)


def _first_line(path: Path) -> str:
    return os.fsdecode(path.read_bytes()).partition("\n")[0]
