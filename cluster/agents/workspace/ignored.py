"""Finds the source files in a workspace that git ignores. No commit has them, so they are deleted with the folder."""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from cluster.agents.git.command import Git, GitError
from cluster.agents.policy.ecosystems.source_files import is_source, is_tool_output, without_compiled
from swoosh.text import legible

_FILES_MAX = 5_000
"""An ignored folder with more files holds data or packages."""
_TOOL_MARKS = frozenset({"pyvenv.cfg", "CACHEDIR.TAG", "CMakeCache.txt"})


async def ignored_sources(git: Git) -> tuple[str, ...]:
    """Their paths, without what builds and package managers have made. A damaged index must not hinder saving."""
    try:
        return tuple(sorted(map(legible, await _find(git))))
    except (GitError, OSError):
        return ()


async def _find(git: Git) -> list[str]:
    found = list[str]()
    for entry in await git.read_entries("ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory"):
        if not is_tool_output(entry.rstrip("/")):
            paths = list(islice(_files_in(git.folder, entry), _FILES_MAX)) if entry.endswith("/") else [entry]
            if len(paths) < _FILES_MAX:
                found += (path for path in paths if is_source(path) and not is_tool_output(path))
    if not found:
        return []
    others = await git.read_entries("ls-files", "-z", "--cached", "--others", "--exclude-standard")
    return without_compiled(found, others)


def _files_in(top: Path, start: str) -> Iterator[str]:
    for place, folders, names in os.walk(top / start):
        folder = os.path.relpath(place, top)
        if is_tool_output(folder) or not _TOOL_MARKS.isdisjoint(names):
            folders.clear()
        else:
            yield from (f"{folder}/{name}" for name in names)
