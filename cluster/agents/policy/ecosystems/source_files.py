"""Which files are source code, and which of the ignored ones somebody has written and no tool has generated."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from cluster.agents.policy.ecosystems.files import GENERATED
from cluster.agents.policy.paths import matches
from swoosh.state import BoardTask, FindingKind

_SUFFIXES = """
    py pyx js jsx mjs cjs ts tsx mts cts vue svelte css scss rs go c cc cpp cxx h hpp java kt scala cs fs rb php swift
    ex exs hs ml zig lua dart pl sh sql proto
"""
_ENDINGS = tuple(f".{each}" for each in _SUFFIXES.split())
_BUILD_FOLDERS = ("build", "_build", "build-*", "cmake-build*", "dist", "out", "obj", "target", "coverage", "vendor")
_TOOL_OUTPUT = (
    *_BUILD_FOLDERS,
    *(f"!**/src/**/{each}" for each in _BUILD_FOLDERS),
    *GENERATED,
    *(".*", "venv", "site-packages", "htmlcov", "CMakeFiles", "/site", "/deps", "/tmp", "*.min.*", "_version.py"),
)
_COMMON_NAMES = ("__init__", "index", "main", "mod")


def is_source(path: str) -> bool:
    """Whether this is the name of a file with code."""
    return path.endswith(_ENDINGS)


def is_tool_output(path: str) -> bool:
    """Whether this file or folder, if git ignores it, usually comes from a build or a package manager."""
    return matches(_TOOL_OUTPUT, path)


def without_compiled(ignored: Iterable[str], others: Collection[str]) -> list[str]:
    """The ignored sources, without those that are made from one of the ``others``, as lib/a.js is from src/a.ts."""
    stems = {tuple(_without_suffixes(path)) for path in others if is_source(path)}

    def is_compiled(parts: list[str]) -> bool:
        places = [(at, at + depth) for depth in (1, 2) for at in range(len(parts) - depth)]
        return tuple(parts) in stems or any((*parts[:start], "src", *parts[end:]) in stems for start, end in places)

    return [path for path in ignored if not is_compiled(_without_suffixes(path))]


def ignored_earlier(task: BoardTask, in_snapshot: Iterable[str]) -> list[str]:
    """The ignored sources that resumed work has lost: with its last submission, and when it was saved since."""
    found = (each.subjects for each in task.findings or () if each.kind == FindingKind.IGNORED_SOURCES)
    return sorted({*in_snapshot, *next(found, ())})


def still_missing(ignored: Iterable[str], changed: Collection[str]) -> list[str]:
    """Those that are not among the ``changed`` files. A file of the same name may have been put in another folder."""
    names = {path.rpartition("/")[2] for path in changed if _without_suffixes(path)[-1] not in _COMMON_NAMES}
    return [path for path in ignored if path not in changed and path.rpartition("/")[2] not in names]


def _without_suffixes(path: str) -> list[str]:
    *folders, name = path.split("/")
    return [*folders, name.partition(".")[0]]
