"""Reads the commits to audit from a repository, as they are stored. It fetches nothing and changes nothing."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from cluster.agents.git.command import Git, GitError
from cluster.agents.policy.merging.target import TARGET
from cluster.agents.receipts.audit import History
from cluster.agents.receipts.format import Commit, parse_commit

AS_STORED = {"GIT_NO_REPLACE_OBJECTS": "1", "GIT_GRAFT_FILE": os.devnull, "GIT_NO_LAZY_FETCH": "1"}
_COMMITS_AT_ONCE = 20_000


async def default_revisions(folder: Path) -> list[str]:
    """HEAD, and the branches ``swoosh/merged`` of this repository and of its remotes, as far as they exist."""
    git = Git(folder, variables=AS_STORED)
    patterns = (f"refs/heads/{TARGET}", f"refs/remotes/*/{TARGET}")
    branches = (await git("for-each-ref", "--format=%(refname:short)", *patterns)).split()
    return ["HEAD", *branches] if await git.resolve("HEAD") or not branches else branches


async def read_history(folder: Path, revisions: Sequence[str]) -> History:
    """The commits of these revisions. ``A..B`` leaves out those that A has, as in git.

    Raises:
        GitError: a revision does not exist or is ambiguous, or a commit cannot be read.
    """
    git = Git(folder, variables=AS_STORED)
    tips, excluded = [], []
    for revision in revisions:
        start, is_range, end = revision.rpartition("..")
        tips.append(await _commit(git, end or "HEAD", revision))
        if is_range:
            excluded.append(await _commit(git, start or "HEAD", revision))
    words = ("-c", "core.commitGraph=false", "rev-list", "--topo-order", "--parents", *tips, "--not", *excluded, "--")
    listed = [line.split() for line in (await git(*words)).splitlines()]
    commits = await read_commits(git, [each[0] for each in listed])
    cut = [commit for commit, *parents in listed if tuple(parents) != commits[commit].parents]
    return History(tips, commits, cut, excluded)


async def read_commits(git: Git, names: Sequence[str]) -> dict[str, Commit]:
    """These commits by their ids, in the same order. Raises GitError."""
    commits: dict[str, Commit] = {}
    for first in range(0, len(names), _COMMITS_AT_ONCE):
        asked = "".join(f"{each}\n" for each in names[first : first + _COMMITS_AT_ONCE])
        printed = await git("cat-file", "--batch", send=asked, **AS_STORED)
        commits.update((each.id, each) for each in _commits(printed.encode(errors="surrogateescape")))
    return commits


async def _commit(git: Git, name: str, revision: str) -> str:
    await _refuse_ambiguous(git, re.split(r"[~^:]|@\{", name)[0])
    found = await git.resolve(f"{name}^{{commit}}")
    if found is None or found.startswith("^"):
        raise GitError(f"{revision} names no commit of this repository; give a branch, a commit or a range A..B")
    return found


async def _refuse_ambiguous(git: Git, name: str) -> None:
    """Git prefers a tag to a branch, and a clone brings tags. One named ``origin/main`` could make a range empty."""
    refs = [f"refs/{kind}/{name}" for kind in ("tags", "heads", "remotes")]
    rows = (
        line.split(" ") for line in (await git("for-each-ref", "--format=%(refname) %(objectname)", *refs)).split("\n")
    )
    found = {row[0]: row[1] for row in rows if row[0] in refs}
    if len(set(found.values())) > 1:
        raise GitError(f"{name} can mean {' or '.join(found)}; give the full name of the one that you mean")


def _commits(printed: bytes) -> Iterator[Commit]:
    """The commits in the output of `git cat-file --batch`, of which ``Git`` has removed the last line feeds."""
    start = 0
    while start < len(printed):
        end = printed.index(b"\n", start)
        commit, kind, *size = printed[start:end].decode().split()
        if kind != "commit":
            raise GitError(f"the commit {commit} cannot be read; `git fsck` says what is damaged")
        start = end + 1 + int(size[0]) + 1
        yield parse_commit(commit, printed[end + 1 : start - 1].ljust(int(size[0]), b"\n"))
