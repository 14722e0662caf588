"""The folder in which one agent tries one task: a git worktree, apart from what people and other agents have checked
out. It is on no branch, so whatever happens in it moves none.
"""

from __future__ import annotations

import os
import re
import shutil
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import NamedTuple

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import GitError, git, signing_as, succeeds
from cluster.agents.policy.text import tail
from cluster.agents.process import Failed

_MARK = "^>>>>>>> [0-9a-f]{40}"
"""Ends a conflict in a file, after a merge of a commit that was named in full."""
OTHER = ".other-version"
"""Ends the name of what others have made of a file in which git cannot mark conflicts, such as a picture."""
OPENED = "refs/worktree/opened"
"""Each worktree has its own refs. Only that of an agent has this one, and may be taken off a branch."""
_BEGUN = "refs/worktree/begun"
"""The commit on which the agent began."""
_EARLIER = "refs/worktree/earlier"
"""The earlier work from which it goes on, without what was merged into that to bring it up to date."""
_ONTO = "refs/worktree/onto"
"""The same, if the agent goes on from earlier work: the commit before all of it."""
_UNFINISHED = {"rebase-merge": "rebase", "rebase-apply": "rebase", "sequencer": "cherry-pick", "BISECT_LOG": "bisect"}
"""What git has in its folder while it does something in several steps. Until then, HEAD lacks some of the commits."""
_MOVED = re.compile(
    r"(?:reset|[^:]* \((?:start|abort|finish)\)):|(?!commit)[^:(]*: [Ff]ast-forward$|swoosh$"  # `detach` logs that
)
"""What git logs if HEAD moves to a commit that was there before. A checkout is another matter."""
_UNSAVED = """
top() { git -C "$toplevel" "$@" 2>&1; }
if test "$(git rev-parse HEAD)" != "$(top rev-parse "refs/worktree/begun:$sm_path")"
then test -z "$(git rev-list --max-count=1 HEAD --not --remotes --tags)"
else git diff --quiet HEAD || test "$(top status --porcelain --ignore-submodules)" ||
  test "$(top rev-parse HEAD)" != "$(top rev-parse refs/worktree/begun)"
fi || echo "$displaypath"
"""
"""Names a submodule with commits that nobody else has. Edits count only if nothing else was done: builds make some."""


class Begun(NamedTuple):
    """What an agent finds: whether somebody has worked on the task, the files with conflicts, and branches with other
    work on it."""

    earlier: bool = False
    conflicts: tuple[str, ...] = ()
    others: tuple[str, ...] = ()


def delete(folder: Path) -> None:
    """Delete a folder as far as possible, also parts that nobody may change, such as the modules of Go."""
    for place, _, _ in os.walk(folder):
        with suppress(OSError):
            Path(place).chmod(0o700)
    shutil.rmtree(folder, ignore_errors=True)


async def detach(folder: Path) -> None:
    """Take a worktree off the branch to which its agent has switched, so that we neither move that branch nor are kept
    from it. Files, index and an unfinished merge stay as they are."""
    if await succeeds(folder, "rev-parse", "--quiet", "--verify", "HEAD"):  # else the branch has no commit yet
        await git(folder, "update-ref", "-m", "swoosh", "--no-deref", "HEAD", "HEAD", "HEAD")


class Worktree:
    """A worktree in ``folder``. Its commits name ``agent`` as their author."""

    def __init__(self, branches: Branches, folder: Path, agent: str) -> None:
        self._branches, self.folder, self._signed = branches, folder, signing_as(agent)

    @property
    def exists(self) -> bool:
        """Whether the folder is a worktree. An agent may have deleted it, and have made a new one in its place."""
        return (self.folder / ".git").exists()

    async def open(self, commit: str) -> None:
        """Make the folder, with the files of this commit."""
        self.folder.parent.mkdir(parents=True, exist_ok=True)
        words = ("worktree", "add", "--quiet", "--force", "--detach")  # git may still know one that was deleted here
        await git(self._branches.repository, *words, str(self.folder), commit)
        await git(self.folder, "update-ref", OPENED, "HEAD")

    async def begin(self, task: str, onto: str) -> Begun:
        """Make the folder with what was done on a task before, brought up to date with ``onto``."""
        earlier = await self._branches.earlier(task)
        await self.open(earlier.commit or onto)
        if earlier.commit:
            try:
                words = ("--quiet", "--ff", "--no-edit", "--no-verify", "--allow-unrelated-histories", onto)
                await git(self.folder, "merge", *words, **self._signed)
            except GitError:
                if not await self._is_merging():
                    raise
            await git(self.folder, "update-ref", _ONTO, onto)
            await git(self.folder, "update-ref", _EARLIER, earlier.commit)
        await git(self.folder, "update-ref", _BEGUN, "HEAD")
        conflicts = list(await self.conflicts(onto))
        unmerged = await git(self.folder, "diff", "-z", "--name-only", "--diff-filter=U")
        for name in sorted(set(filter(None, unmerged.split("\0"))) - set(conflicts)):
            conflicts += [name, *await self._lay_beside(name)]
        return Begun(bool(earlier.commit), tuple(conflicts), earlier.others)

    async def _lay_beside(self, name: str) -> list[str]:
        """Put what others have made of a file beside it, unless one side has deleted it: then the file is there.
        Returns the new name."""
        if await succeeds(self.folder, "rev-parse", "--quiet", f":2:{name}", f":3:{name}"):
            with suppress(GitError):  # it is a submodule
                made = await git(self.folder, "checkout-index", "--temp", "--stage=3", "--", name)
                (self.folder / made.partition("\t")[0]).rename(self.folder / f"{name}{OTHER}")
                return [f"{name}{OTHER}"]
        return []

    async def begun(self) -> str:
        """The commit on which the agent began; empty if it did not begin here."""
        return await self._at(_BEGUN) if self.exists else ""

    async def found(self, commit: str) -> str:
        """The earlier work, if ``commit`` is what the agent found here; empty if it has done something."""
        return await self._at(_EARLIER) if commit == await self.begun() else ""

    async def _at(self, ref: str) -> str:
        return await git(self.folder, "for-each-ref", "--format=%(objectname)", ref)

    async def conflicts(self, onto: str) -> tuple[str, ...]:
        """The files in which conflicts are still marked, and the versions of others that still lie beside a file."""
        marked = await git(self.folder, "diff", "-z", "--name-only", f"-G{_MARK}", onto)
        others = await git(self.folder, "ls-files", "-z", "--cached", "--others", f"*{OTHER}")
        left = (name for name in others.split("\0") if name and (self.folder / name).exists())
        return (*filter(None, marked.split("\0")), *dict.fromkeys(left))

    async def commit(self, message: str) -> str:
        """Commit what is not committed yet, and return the newest commit.

        Raises:
            Failed: git or one of the repository's hooks refused, or the folder is gone.
        """
        if not self.exists:
            raise Failed("its folder was deleted, with all work in it")
        state = Path(await git(self.folder, "rev-parse", "--absolute-git-dir"))
        if begun := [what for name, what in _UNFINISHED.items() if (state / name).exists()]:
            raise Failed(f"a {begun[0]} is unfinished; `git status` in {self.folder} says how to end it")
        try:
            await self._commit(message)
        except GitError:  # some hooks mend the files and refuse once
            try:
                await self._commit(message)
            except GitError as error:
                raise Failed(f"the work could not be committed: {tail(str(error))}") from None
        return await git(self.folder, "rev-parse", "HEAD")

    async def _commit(self, message: str) -> None:
        await detach(self.folder)
        await self._look_into_submodules()
        await self._stage()
        if await self._is_merging() or await self._has_staged():
            await git(self.folder, "commit", "--quiet", "--file=-", send=message, **self._signed)
        if onto := await self._at(_ONTO):
            await self._ask_hooks(message, onto)

    async def _look_into_submodules(self) -> None:
        """Refuse what no commit of this repository can keep.

        Raises:
            GitError: naming the submodules in which the agent has worked.
        """
        if (self.folder / ".gitmodules").exists():
            changed = await git(self.folder, "submodule", "--quiet", "foreach", "--recursive", _UNSAVED)
            if changed:
                raise GitError(
                    f"{', '.join(changed.splitlines())} is another repository; what changes it must be done there"
                )

    async def _stage(self, *words: str, **index: str) -> None:
        """Stage everything that git does not ignore.

        Of a repository that the agent has made in the folder, git would record only the commit, and its files would be
        lost with the folder. Once the index has an entry below it, git takes the files.
        """
        listed = await git(self.folder, "ls-files", "-z", "--cached", "--others", "--exclude-standard", **index)
        for name in (each.rstrip("/") for each in listed.split("\0") if each):
            if (self.folder / name / ".git").is_dir() and not await succeeds(self.folder, "submodule", "status", name):
                entry = f"100644,{await git(self.folder, 'rev-parse', 'HEAD')},{name}/.git-was-here"  # `add` drops it
                await git(self.folder, "update-index", "--add", "--replace", "--cacheinfo", entry, **index)
        await git(self.folder, "add", "--all", "--sparse", *words, **index)

    async def _ask_hooks(self, message: str, onto: str) -> None:
        """Have the hooks look at all the work since ``onto``. Unfinished work was kept without them."""
        head, begun = (await git(self.folder, "rev-parse", "HEAD", _BEGUN)).splitlines()
        if head != begun:  # some hooks want messages of a certain form, and the agent may have found it
            message = await git(self.folder, "log", "--max-count=1", "--format=%B")
        await git(self.folder, "reset", "--quiet", "--soft", onto)
        try:
            if await self._has_staged():
                await git(self.folder, "commit", "--quiet", "--file=-", send=message, **self._signed)
        finally:
            await git(self.folder, "reset", "--quiet", "--soft", head)
        if await self._has_staged():  # hooks have mended something
            await git(self.folder, "commit", "--quiet", "--no-verify", "--file=-", send=message, **self._signed)

    async def _has_staged(self) -> bool:
        return not await succeeds(self.folder, "diff", "--cached", "--quiet")

    async def snapshot(self) -> str:
        """A commit of everything in the folder, whatever state it is in; empty if nothing is new since the agent began.

        The folder and its index are only read, so a program may still be at work there. The same content gives the same
        commit.
        """
        begun = await self.begun()
        if not begun:
            return ""
        await self._look_into_submodules()
        words = ("HEAD", "HEAD^{tree}", "--path-format=absolute", "--git-path", "index")
        head, tree, index = (await git(self.folder, "rev-parse", *words)).splitlines()
        with NamedTemporaryFile(prefix="swoosh-") as copy:
            copy.write(Path(index).read_bytes())
            copy.flush()
            with suppress(GitError):  # some files may be unreadable: the others count
                await self._stage("--ignore-errors", GIT_INDEX_FILE=copy.name)
            found = await git(self.folder, "write-tree", GIT_INDEX_FILE=copy.name)
        merged = ("-p", await git(self.folder, "rev-parse", "MERGE_HEAD")) if await self._is_merging() else ()
        if found == tree and not merged:
            return "" if head == begun else head
        message = f"Unfinished work on {self.folder.name.rpartition('.')[0]}\n"
        date = f"@{int(Path(index).stat().st_mtime)} +0000"
        dated = {"GIT_AUTHOR_DATE": date, "GIT_COMMITTER_DATE": date}
        return await git(self.folder, "commit-tree", found, "-p", head, *merged, "-m", message, **self._signed, **dated)

    async def left_behind(self) -> list[str]:
        """The newest commits that the agent has made, and left by a checkout, or that an unfinished rebase is to
        replace. What it has thrown away or replaced itself, as by `git reset`, does not count."""
        if not await self.begun():
            return []
        logged = (await git(self.folder, "log", "--walk-reflogs", "--format=%H %gs")).splitlines()
        left, made = set[str](), set[str]()
        for (before, _, _), (commit, _, why) in pairwise(line.partition(" ") for line in reversed(logged)):
            if why.startswith("checkout:"):
                left = (left | {before}) - {commit}
            elif not _MOVED.match(why):
                made.add(commit)
        state = Path(await git(self.folder, "rev-parse", "--absolute-git-dir"))
        left |= {path.read_text().strip() for path in state.glob("rebase-*/orig-head")}
        left &= made  # others have made what it only looked at
        head = await git(self.folder, "rev-parse", "HEAD")
        newest = await git(self.folder, "merge-base", "--independent", head, *sorted(left))
        return [commit for commit in newest.split() if commit != head]

    async def remove(self) -> None:
        """Delete the folder."""
        try:
            await git(self._branches.repository, "worktree", "remove", "--force", "--force", str(self.folder))
        except GitError as error:
            if "failed to delete" in str(error):
                delete(self.folder)
            if self.folder.exists():
                raise

    async def discard(self) -> None:
        """Delete the folder as far as possible, also if a command has changed what makes it a worktree."""
        try:
            await self.remove()
        except GitError:
            delete(self.folder)
            await self.remove()

    async def _is_merging(self) -> bool:
        return await succeeds(self.folder, "rev-parse", "--quiet", "--verify", "MERGE_HEAD")
