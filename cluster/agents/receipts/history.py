"""Reads the commits to audit from a repository, as they are stored. It fetches nothing and changes nothing."""

import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.agents.receipts.audit import AuditedHistory
from cluster.agents.receipts.format import RawCommit, parse_commit
from cluster.git.command import Git, GitError

RAW_OBJECT_VARIABLES = {"GIT_NO_REPLACE_OBJECTS": "1", "GIT_GRAFT_FILE": os.devnull, "GIT_NO_LAZY_FETCH": "1"}
_COMMITS_PER_GIT_CALL = 20_000


async def list_default_revisions(folder: Path) -> list[str]:
    """List the revisions that `swoosh audit` examines by default: HEAD, and any branch ``swoosh/merged`` of the
    repository in ``folder`` or of its remotes.
    """
    git = Git(folder, variables=RAW_OBJECT_VARIABLES)
    patterns = (f"refs/heads/{DEFAULT_TARGET_BRANCH}", f"refs/remotes/*/{DEFAULT_TARGET_BRANCH}")
    branches = (await git("for-each-ref", "--format=%(refname:short)", *patterns)).split()
    return ["HEAD", *branches] if await git.resolve_revision("HEAD") or not branches else branches


async def read_audited_history(folder: Path, revisions: Sequence[str]) -> AuditedHistory:
    """Read the commits of ``revisions`` from the repository in ``folder``.

    As in git, ``A..B`` leaves out the commits that A contains.

    Raises:
        GitError: A revision does not exist or is ambiguous, or a commit cannot be read.
    """
    git = Git(folder, variables=RAW_OBJECT_VARIABLES)
    tips = []
    excluded = []
    for revision in revisions:
        start, is_range, end = revision.rpartition("..")
        tips.append(await _resolve_commit(git, end or "HEAD", revision))
        if is_range:
            excluded.append(await _resolve_commit(git, start or "HEAD", revision))
    arguments = (
        "-c",
        "core.commitGraph=false",
        "rev-list",
        "--topo-order",
        "--parents",
        *tips,
        "--not",
        *excluded,
        "--",
    )
    listed = [line.split() for line in (await git(*arguments)).splitlines()]
    commits = await read_raw_commits(git, [each[0] for each in listed])
    cut = [commit for commit, *parents in listed if tuple(parents) != commits[commit].parents]
    return AuditedHistory(tips, commits, cut, excluded)


async def read_raw_commits(git: Git, names: Sequence[str]) -> dict[str, RawCommit]:
    """Read the commits in ``names`` as git stores them, and return them by id in the same order.

    Raise ``GitError`` if a commit cannot be read.
    """
    commits: dict[str, RawCommit] = {}
    for first in range(0, len(names), _COMMITS_PER_GIT_CALL):
        request = "".join(f"{each}\n" for each in names[first : first + _COMMITS_PER_GIT_CALL])
        output = await git("cat-file", "--batch", send=request, **RAW_OBJECT_VARIABLES)
        commits.update((each.id, each) for each in _parse_commits(output.encode(errors="surrogateescape")))
    return commits


async def _resolve_commit(git: Git, name: str, revision: str) -> str:
    await _refuse_ambiguous_ref(git, re.split(r"[~^:]|@\{", name)[0])
    commit = await git.resolve_revision(f"{name}^{{commit}}")
    if commit is None or commit.startswith("^"):
        raise GitError(f"{revision} names no commit of this repository; give a branch, a commit or a range A..B")
    return commit


async def _refuse_ambiguous_ref(git: Git, name: str) -> None:
    """Raise ``GitError`` if ``name`` matches several refs that point to different commits.

    Git prefers a tag to a branch, and cloning fetches tags. So a tag named ``origin/main`` could make an audited range
    empty.
    """
    refs = [f"refs/{kind}/{name}" for kind in ("tags", "heads", "remotes")]
    rows = (
        line.split(" ") for line in (await git("for-each-ref", "--format=%(refname) %(objectname)", *refs)).split("\n")
    )
    matches = {row[0]: row[1] for row in rows if row[0] in refs}
    if len(set(matches.values())) > 1:
        raise GitError(f"{name} can mean {' or '.join(matches)}; give the full name of the one that you mean")


def _parse_commits(output: bytes) -> Iterator[RawCommit]:
    """Parse the commits in the output of `git cat-file --batch`, whose trailing line feeds have been removed."""
    start = 0
    while start < len(output):
        end = output.index(b"\n", start)
        commit, kind, *size = output[start:end].decode().split()
        if kind != "commit":
            raise GitError(f"the commit {commit} cannot be read; `git fsck` says what is damaged")
        start = end + 1 + int(size[0]) + 1
        yield parse_commit(commit, output[end + 1 : start - 1].ljust(int(size[0]), b"\n"))
