"""Finds the source files in a workspace that git ignores.

No commit contains these files, so they are lost when the workspace is deleted.
"""

import os
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from cluster.agents.policy.ecosystems.source_files import exclude_compiled_files, is_likely_tool_output, is_source_file
from cluster.git.command import Git, GitError
from swoosh.text import replace_unprintable

_IGNORED_FOLDER_FILES_MAX = 5_000
"""Limits the search for ignored source files.

An ignored folder with this many files or more is assumed to hold data or packages, and is skipped.
"""
_GENERATED_FOLDER_MARKERS = frozenset({"pyvenv.cfg", "CACHEDIR.TAG", "CMakeCache.txt"})


async def list_ignored_source_files(git: Git) -> tuple[str, ...]:
    """Return the paths of the git-ignored source files, without the output of builds and package managers.

    Return an empty tuple on an error, since a damaged git index must not prevent the work from being saved.
    """
    try:
        return tuple(sorted(map(replace_unprintable, await _find_ignored_source_files(git))))
    except GitError, OSError:
        return ()


async def _find_ignored_source_files(git: Git) -> list[str]:
    found = list[str]()
    for entry in await git.read_nul_terminated_entries(
        "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"
    ):
        if not is_likely_tool_output(entry.rstrip("/")):
            paths = (
                list(islice(_walk_non_generated_files(git.folder, entry), _IGNORED_FOLDER_FILES_MAX))
                if entry.endswith("/")
                else [entry]
            )
            if len(paths) < _IGNORED_FOLDER_FILES_MAX:
                found += (path for path in paths if is_source_file(path) and not is_likely_tool_output(path))
    if not found:
        return []
    others = await git.read_nul_terminated_entries("ls-files", "-z", "--cached", "--others", "--exclude-standard")
    return exclude_compiled_files(found, others)


def _walk_non_generated_files(top: Path, start: str) -> Iterator[str]:
    for place, folders, names in os.walk(top / start):
        folder = os.path.relpath(place, top)
        if is_likely_tool_output(folder) or not _GENERATED_FOLDER_MARKERS.isdisjoint(names):
            folders.clear()
        else:
            yield from (f"{folder}/{name}" for name in names)
