"""Merges files according to the repository's attributes, and keeps the changelog entries of both sides.

The user's settings cannot make git resolve any other conflict, so a merge gives the same files on every machine.
"""

import os
from collections.abc import Collection, Iterable, Mapping
from enum import Enum, auto
from typing import NamedTuple

from cluster.agents.policy.changelogs.entries import apply_changelog_entries
from cluster.agents.policy.changelogs.merge import is_changelog_path, merge_changelog
from cluster.git.command import Git, GitError, join_nul_terminated

BASE, OURS, THEIRS = "1", "2", "3"
"""The numbers of the index stages that hold the three versions of a conflicted file."""
_PLAIN_MERGE_SETTINGS = {
    "branch.HEAD.mergeOptions": "",  # git reads this setting while HEAD is detached
    "core.hooksPath": os.devnull,
    "merge.default": "text",
    "merge.directoryRenames": "conflict",
    "merge.renames": "true",
    "merge.renormalize": "false",
}
PLAIN_MERGE_OPTIONS = tuple(word for name, value in _PLAIN_MERGE_SETTINGS.items() for word in ("-c", f"{name}={value}"))
"""Holds the git options that override the user's merge settings. Put them before every git command that merges."""
_REGULAR_FILE_MODES = ("100644", "100755")


class ChangelogResolution(Enum):
    """Says which kinds of conflicts in changelog files a merge resolves automatically."""

    MERGE = auto()
    """Resolve conflicts in which both sides have added entries in the same place."""
    APPLY = auto()
    """Resolve the same conflicts as ``MERGE``, and also conflicts in which the incoming side adds or removes
    entries next to entries that only one side has.
    """
    APPLY_OR_CREATE = auto()
    """Resolve the same conflicts as ``APPLY``, and also create the changelog file if the current side does not have
    it yet.
    """


class FileVersion(NamedTuple):
    """Holds the mode and the git object id of one version of a file."""

    mode: str
    object: str


UnmergedFiles = dict[str, dict[str, FileVersion]]
"""Maps the path of each conflicted file to its versions by index stage, as {path: {stage: version}}."""


def parse_unmerged_files(lines: Iterable[str]) -> UnmergedFiles:
    """Read lines in the format of ``git ls-files --unmerged``."""
    unmerged: UnmergedFiles = {}
    for line in lines:
        metadata, _, path = line.partition("\t")
        mode, object_id, stage = metadata.split()
        unmerged.setdefault(path, {})[stage] = FileVersion(mode, object_id)
    return unmerged


async def merge_into_checkout(
    git: Git, commit: str, *options: str, changelogs: ChangelogResolution = ChangelogResolution.MERGE
) -> UnmergedFiles:
    """Merge a commit into the working tree and the index, without committing. Return the remaining conflicts.

    Raises:
        GitError: git failed for another reason than conflicts in files.
    """
    try:
        await git(
            *PLAIN_MERGE_OPTIONS,
            "merge",
            "--quiet",
            "--strategy=ort",
            "--no-commit",
            "--no-autostash",
            *options,
            commit,
        )
    except GitError:
        if not (
            unmerged := parse_unmerged_files(await git.read_nul_terminated_entries("ls-files", "-z", "--unmerged"))
        ):
            raise
    else:
        return {}
    special = await find_paths_with_attributes(
        git, [path for path in unmerged if is_changelog_path(path)], "merge", "filter"
    )
    ordinary = {path: unmerged[path] for path in unmerged if path not in special}
    if resolved := await resolve_changelog_conflicts(git, ordinary, changelogs):
        await stage_files(git, resolved)
        await git(
            *PLAIN_MERGE_OPTIONS,
            "checkout-index",
            "--force",
            "--index",
            "-z",
            "--stdin",
            send=join_nul_terminated(resolved),
        )
    return {path: stages for path, stages in unmerged.items() if path not in resolved}


async def find_paths_with_attributes(git: Git, paths: Collection[str], *names: str) -> set[str]:
    """Return the paths for which the repository sets or unsets one of these attributes, according to the index."""
    if not paths:
        return set()
    arguments = ("-c", f"core.attributesFile={os.devnull}", "check-attr", "--cached", "-z", "--stdin", *names)
    fields = await git.with_variables(GIT_ATTR_NOSYSTEM="1").read_nul_terminated_entries(
        *arguments, send=join_nul_terminated(paths)
    )
    return {path for path, value in zip(fields[::3], fields[2::3], strict=True) if value != "unspecified"}


async def resolve_changelog_conflicts(
    git: Git, unmerged: UnmergedFiles, how: ChangelogResolution = ChangelogResolution.MERGE
) -> dict[str, FileVersion]:
    """Resolve the conflicted changelogs that can be merged automatically, and return their new versions."""
    resolved = {}
    for path, stages in unmerged.items():
        modes = {version.mode for version in stages.values()}
        if is_changelog_path(path) and len(stages) > 1 and len(modes) == 1 and modes <= {*_REGULAR_FILE_MODES}:
            content = dict(zip(stages, await git.read_blobs(each.object for each in stages.values()), strict=True))
            if (merged := _merge_changelog_versions(content, how)) is not None:
                blob = await git("hash-object", "-w", "--stdin", send=merged.decode(errors="surrogateescape"))
                resolved[path] = FileVersion(modes.pop(), blob)
    return resolved


def _merge_changelog_versions(content: Mapping[str, bytes], how: ChangelogResolution) -> bytes | None:
    versions = [content.get(each, b"") for each in (BASE, OURS, THEIRS)]
    merged = merge_changelog(*versions) if {OURS, THEIRS} <= content.keys() else None
    if (
        merged is not None
        or how is ChangelogResolution.MERGE
        or (OURS not in content and how is ChangelogResolution.APPLY)
    ):
        return merged
    return apply_changelog_entries(*versions)


async def stage_files(git: Git, files: Mapping[str, FileVersion]) -> None:
    """Put these versions into the index, replacing any conflicts."""
    lines = (f"{version.mode} {version.object}\t{path}" for path, version in files.items())
    await git(*PLAIN_MERGE_OPTIONS, "update-index", "-z", "--index-info", send=join_nul_terminated(lines))
