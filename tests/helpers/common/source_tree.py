"""Reads and parses the files of this repository, for tests about the source and the manual."""

import ast
import re
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
NOT_COMMITTED = re.compile(
    r"\.git|\.venv|\..*_cache|\.hypothesis|__pycache__|.*\.egg-info|build|dist|data|out|my-cluster"
)


@dataclass(frozen=True, slots=True)
class Source:
    """One Python file: its path from the root of the repository, its text, its syntax tree."""

    path: str
    text: str
    tree: ast.Module


@cache
def sources(*folders: str) -> tuple[Source, ...]:
    """Every Python file below the folders, parsed once."""
    found = []
    for folder in folders:
        found += [parsed(path) for path in sorted((ROOT / folder).rglob("*.py"))]
    return tuple(found)


@cache
def parsed(path: Path) -> Source:
    text = path.read_text(encoding="utf-8")
    return Source(path.relative_to(ROOT).as_posix(), text, ast.parse(text, path))


def read_manifest() -> list[str]:
    """The paths of the project's own files."""
    return (ROOT / ".ci" / "manifest").read_text(encoding="utf-8").splitlines()


def product() -> tuple[Source, ...]:
    return sources("swoosh", "cluster")


@cache
def committed() -> tuple[tuple[str, str], ...]:
    """Path and text of every text file that belongs to the repository, the lock file left out."""
    found = []
    tops = [each for each in ROOT.iterdir() if not NOT_COMMITTED.fullmatch(each.name)]
    for path in sorted([*tops, *(path for top in tops for path in top.rglob("*"))]):
        relative = path.relative_to(ROOT)
        if not path.is_file() or relative.name == "uv.lock" or any(map(NOT_COMMITTED.fullmatch, relative.parts)):
            continue
        try:
            found.append((relative.as_posix(), path.read_text(encoding="utf-8")))
        except UnicodeDecodeError:
            continue  # an image, a recorded log
    return tuple(found)


@cache
def nodes(tree: ast.AST) -> tuple[ast.AST, ...]:
    """Every node of a tree, walked once for all rules."""
    return tuple(ast.walk(tree))
