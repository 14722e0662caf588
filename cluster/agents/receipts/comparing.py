"""Reads from git what an audit needs besides the commits: their changes, and whether merges have extra edits.

Merges are repeated in a temporary repository that borrows the audited repository's objects. So the audited repository
stays as it is, and none of its settings or merge drivers can make a merge look clean.
"""

import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.git.change_id import ChangeFingerprint, CommitPair, compute_change_fingerprints, compute_path_hashes
from cluster.agents.receipts.audit import AuditedHistory, AuditRepositoryFacts, find_commits_outside_submissions
from cluster.agents.receipts.change_format import StoredReceipt
from cluster.agents.receipts.changes import CommitSeries, UnverifiedStatus, iter_commit_series_ending_at
from cluster.agents.receipts.format import RawCommit
from cluster.agents.receipts.history import RAW_OBJECT_VARIABLES
from cluster.agents.receipts.store import ReceiptStore
from cluster.git.command import Git, GitError
from cluster.runtime.paths import exists

REPEATED_MERGES_MAX = 500
"""An audit repeats at most this many merges to look for extra edits, unless the user asks for all merges.

A project's history may have tens of thousands of merges.
"""
_IGNORE_GIT_CONFIG_VARIABLES = {
    "GIT_ATTR_NOSYSTEM": "1",
    "GIT_CONFIG_COUNT": "0",
    "GIT_CONFIG_GLOBAL": os.devnull,
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_CONFIG_PARAMETERS": "",
}


async def read_repository_facts(folder: Path, history: AuditedHistory, *, all_merges: bool) -> AuditRepositoryFacts:
    """Read the facts that an audit needs from the repository in ``folder``.

    Read the stored receipts. For the commits that belong to no submission, compute their fingerprints and repeat their
    merges. Also find the commits that HEAD lacks.

    Raises:
        GitError: Git has failed.
    """
    git = Git(folder, variables=RAW_OBJECT_VARIABLES)
    outside = find_commits_outside_submissions(history) - {*history.cut}
    commits = {name: each for name, each in history.commits.items() if name in outside}
    stored = await ReceiptStore(folder).read()
    merges = [each for each in commits.values() if len(each.parents) > 1 and not each.has_receipt]
    without = [*history.excluded, *filter(None, [await git.resolve_revision("HEAD")])]
    repeated = merges if all_merges else merges[:REPEATED_MERGES_MAX]
    return AuditRepositoryFacts(
        stored,
        await _fingerprint_candidate_series(git, commits, stored) if stored else {},
        await _compare_merges_with_automatic_merge(git, repeated) if merges else {},
        frozenset((await git("rev-list", *history.tips, "--not", *without, "--")).split()),
    )


async def _fingerprint_candidate_series(
    git: Git, commits: dict[str, RawCommit], stored: Sequence[StoredReceipt]
) -> dict[CommitSeries, ChangeFingerprint]:
    def pairs(some: Sequence[CommitSeries]) -> list[CommitPair]:
        return [(commits[each[0]].parents[0], each[-1]) for each in some]

    receipt_paths = {change.paths for each in stored for change in each.content.changes}
    series = [each for commit in commits.values() for each in iter_commit_series_ending_at(commit, commits)]
    likely = [
        each
        for each, paths in zip(series, await compute_path_hashes(git, pairs(series)), strict=True)
        if paths in receipt_paths
    ]
    return dict(zip(likely, await compute_change_fingerprints(git, pairs(likely)), strict=True))


async def _compare_merges_with_automatic_merge(source: Git, merges: Sequence[RawCommit]) -> dict[str, UnverifiedStatus]:
    arguments = ("--show-object-format", "--path-format=absolute", "--git-path", "objects", "--git-path", "shallow")
    form, objects, shallow = (await source("rev-parse", *arguments)).split("\n")
    with TemporaryDirectory() as name:
        git = Git(Path(name), variables={**_IGNORE_GIT_CONFIG_VARIABLES, "XDG_CONFIG_HOME": name})
        await git("init", "--quiet", "--bare", "--template=", f"--object-format={form}")
        (git.folder / "objects" / "info" / "alternates").write_bytes(os.fsencode(objects))
        (git.folder / "info").mkdir(exist_ok=True)
        if is_shallow := exists(Path(shallow)):
            shutil.copy(shallow, git.folder / "shallow")
        options = () if is_shallow else ("--allow-unrelated-histories",)
        return {each.id: await _compare_merge_with_automatic_merge(git, each, options) for each in merges}


async def _compare_merge_with_automatic_merge(git: Git, merge: RawCommit, options: Sequence[str]) -> UnverifiedStatus:
    async def is_same(attributes: bytes) -> bool:
        (git.folder / "info" / "attributes").write_bytes(attributes)
        return await git.run_yes_no_command("merge-tree", "--write-tree", *options, *merge.parents) == (
            True,
            merge.tree,
        )

    try:
        if await is_same(b""):
            return UnverifiedStatus.CLEAN_MERGE
        file = await git.resolve_revision(f"{merge.parents[0]}:.gitattributes")  # it may name git's own driver `union`
        return (
            UnverifiedStatus.CLEAN_MERGE
            if file and await is_same(*await git.read_blobs([file]))
            else UnverifiedStatus.CHANGED_MERGE
        )
    except GitError:  # git is older than 2.38, there are more than two parents, or objects are missing
        return UnverifiedStatus.MERGE_NOT_COMPARED
