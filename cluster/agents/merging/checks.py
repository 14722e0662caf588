"""A worktree of its own in which commits are merged and checked, so that nobody's files change.

Files that git ignores stay from one merge to the next: a check that builds something is quick the second time. After a
failed check everything is made anew, so that nothing of it spoils the next one.
"""

from __future__ import annotations

import os
import tempfile
from pathlib import Path
from typing import Self

from cluster.agents.git.command import GitError, git, signing_as, succeeds
from cluster.agents.home import Home
from cluster.agents.process import Failed, Output, run
from cluster.agents.workspace.workspace import delete
from cluster.runtime.clock import Clock

NAME = "swoosh"
"""The author of merges."""
_PREFIX = "merge-"
_LINES, _CHARS = 30, 3_000


class Conflict(Exception):
    """Two commits cannot be merged without a decision about these files; none if they have no common history."""

    def __init__(self, files: tuple[str, ...]) -> None:
        super().__init__(", ".join(files))
        self.files = files


class Workbench:
    """The worktree. A repository has one at a time, and the next one removes what a killed one has left."""

    def __init__(self, home: Home, clock: Clock) -> None:
        self._home, self._clock = home, clock
        self._place: Path | None = None
        self._variables = signing_as(NAME, **{"core.hooksPath": os.devnull})

    async def __aenter__(self) -> Self:
        for left in self._home.worktrees.glob(f"{_PREFIX}*"):
            await self._remove(left)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._clear()

    async def lay(self, commit: str) -> None:
        """Put the files of a commit there."""
        if self._place is not None:
            try:
                await self._git("reset", "--quiet", "--hard", commit)
                await self._git("clean", "--quiet", "-ffd")
                return
            except GitError:  # a check has left what cannot be deleted, such as files of root
                await self._clear()
        self._home.worktrees.mkdir(parents=True, exist_ok=True)
        self._place = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=self._home.worktrees))
        words = ("worktree", "add", "--quiet", "--detach", str(self._place), commit)
        await git(self._home.git_folder, *words, **self._variables)

    async def merge(self, commit: str, message: str) -> str:
        """Merge a commit into the one that lies there, and return the new commit.

        Raises:
            Conflict: that needs a decision.
            GitError: git failed for another reason.
        """
        try:
            await self._git("merge", "--quiet", "--no-ff", "--no-log", "--cleanup=whitespace", "-m", message, commit)
        except GitError as error:
            files = await self._git("diff", "--name-only", "--diff-filter=U", "-z")
            if files or "unrelated histories" in str(error):
                raise Conflict(tuple(filter(None, files.split("\0")))) from None
            raise
        return await self._git("rev-parse", "HEAD")

    async def check(self, command: str, seconds: float) -> str:
        """Run a shell command on the files. Returns what is wrong: nothing, or how it ended and its last lines."""
        if not command:
            return ""
        assert self._place is not None, "nothing lies here"
        output = Output(self._place.with_suffix(".log"))
        try:
            code = await run(
                ("sh", "-c", command), self._place, text=Path(os.devnull), variables={}, output=output,
                seconds=seconds, clock=self._clock,
            )  # fmt: skip
            why = f"`{command}` ended with {code}:\n{output.last(_LINES, _CHARS)}" if code else ""
        except Failed as error:
            why = f"`{command}`: {error}"
        # A branch that the check has switched to would be kept from moving, or be moved by the next merge.
        if why or await succeeds(self._place, "symbolic-ref", "--quiet", "HEAD"):
            await self._clear()
        return why

    async def _clear(self) -> None:
        if self._place is not None:
            place, self._place = self._place, None
            await self._remove(place)

    async def _remove(self, place: Path) -> None:
        place.with_suffix(".log").unlink(missing_ok=True)
        if not await succeeds(self._home.git_folder, "worktree", "remove", "--force", "--force", str(place)):
            delete(place)
            delete(self._home.git_folder / "worktrees" / place.name)  # to prune would forget those of others, too

    async def _git(self, *words: str) -> str:
        assert self._place is not None, "nothing lies here"
        return await git(self._place, *words, **self._variables)
