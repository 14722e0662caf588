"""Merges files as the repository's attributes ask, and keeps the entries that both sides have added to a changelog.

No setting of the user makes git resolve anything else, so a merge gives the same files on every machine.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping
from enum import Enum, auto
from typing import NamedTuple

from cluster.agents.git.command import Git, GitError, zero_ended
from cluster.agents.policy.changelogs.entries import apply_entries
from cluster.agents.policy.changelogs.merge import is_changelog, merge_changelog

BASE, OURS, THEIRS = "1", "2", "3"
"""The stages of a file with a conflict."""
_SETTINGS = {
    "branch.HEAD.mergeOptions": "",  # what git reads on no branch
    "core.hooksPath": os.devnull,
    "merge.default": "text",
    "merge.directoryRenames": "conflict",
    "merge.renames": "true",
    "merge.renormalize": "false",
}
PLAIN_MERGE = tuple(word for name, value in _SETTINGS.items() for word in ("-c", f"{name}={value}"))
"""Put before a git command that merges."""
_FILE_MODES = ("100644", "100755")


class Changelogs(Enum):
    """Which conflicts in changelogs are resolved."""

    MERGE = auto()
    """Both sides have added entries in the same place."""
    APPLY = auto()
    """Also, their side adds or removes entries next to others that only one side has."""
    APPLY_OR_CREATE = auto()
    """Also, our side does not have the file yet."""


class Version(NamedTuple):
    """One version of a file."""

    mode: str
    object: str


Unmerged = dict[str, dict[str, Version]]
"""{path: {stage: version}} of the files with conflicts."""


def parse_unmerged(lines: Iterable[str]) -> Unmerged:
    """Read lines in the format of ``git ls-files --unmerged``."""
    found: Unmerged = {}
    for line in lines:
        about, _, path = line.partition("\t")
        mode, held, stage = about.split()
        found.setdefault(path, {})[stage] = Version(mode, held)
    return found


async def merge_into_checkout(
    git: Git, commit: str, *options: str, changelogs: Changelogs = Changelogs.MERGE
) -> Unmerged:
    """Merge a commit into the files and the index, without committing. Returns the conflicts that are left.

    Raises:
        GitError: git failed for another reason than conflicts in files.
    """
    try:
        await git(*PLAIN_MERGE, "merge", "--quiet", "--strategy=ort", "--no-commit", "--no-autostash", *options, commit)
    except GitError:
        if not (unmerged := parse_unmerged(await git.entries("ls-files", "-z", "--unmerged"))):
            raise
    else:
        return {}
    special = await with_attributes(git, [path for path in unmerged if is_changelog(path)], "merge", "filter")
    ordinary = {path: unmerged[path] for path in unmerged if path not in special}
    if resolved := await merge_changelogs(git, ordinary, changelogs):
        await stage(git, resolved)
        await git(*PLAIN_MERGE, "checkout-index", "--force", "--index", "-z", "--stdin", send=zero_ended(resolved))
    return {path: stages for path, stages in unmerged.items() if path not in resolved}


async def with_attributes(git: Git, paths: Collection[str], *names: str) -> set[str]:
    """Those of the paths for which the repository sets or unsets one of these attributes, according to the index."""
    if not paths:
        return set()
    words = ("-c", f"core.attributesFile={os.devnull}", "check-attr", "--cached", "-z", "--stdin", *names)
    fields = await git.having(GIT_ATTR_NOSYSTEM="1").entries(*words, send=zero_ended(paths))
    return {path for path, value in zip(fields[::3], fields[2::3], strict=True) if value != "unspecified"}


async def merge_changelogs(git: Git, unmerged: Unmerged, how: Changelogs = Changelogs.MERGE) -> dict[str, Version]:
    """Store the merged version of each changelog among these files that needs no decision."""
    resolved = {}
    for path, stages in unmerged.items():
        modes = {version.mode for version in stages.values()}
        if is_changelog(path) and len(stages) > 1 and len(modes) == 1 and modes <= {*_FILE_MODES}:
            content = dict(zip(stages, await git.blobs(each.object for each in stages.values()), strict=True))
            if (merged := _merged_changelog(content, how)) is not None:
                blob = await git("hash-object", "-w", "--stdin", send=merged.decode(errors="surrogateescape"))
                resolved[path] = Version(modes.pop(), blob)
    return resolved


def _merged_changelog(content: Mapping[str, bytes], how: Changelogs) -> bytes | None:
    versions = [content.get(each, b"") for each in (BASE, OURS, THEIRS)]
    merged = merge_changelog(*versions) if {OURS, THEIRS} <= content.keys() else None
    if merged is not None or how is Changelogs.MERGE or (OURS not in content and how is Changelogs.APPLY):
        return merged
    return apply_entries(*versions)


async def stage(git: Git, files: Mapping[str, Version]) -> None:
    """Put these versions into the index, in place of any conflicts."""
    lines = (f"{version.mode} {version.object}\t{path}" for path, version in files.items())
    await git(*PLAIN_MERGE, "update-index", "-z", "--index-info", send=zero_ended(lines))
