"""Defines what the project's check finds in a tree. That depends only on the files, so it is known for any commit."""

from chaos.simulation.agents.git import Link, Tree, split_lines
from swoosh.state import TaskRules

CHECK = "make test"
STRICT_CHECK = "make test lint"
BUG = "a bug"
"""The check fails on a line with this ending. Reviewers notice such a line only sometimes."""
UNTIDY = "untidy"
"""Only ``STRICT_CHECK`` fails on a line with this ending."""
FLAKY = "a flaky test"
"""A tree that has a line with this ending may fail once, although it has no defect."""
_CLASHES = " clashes with "


def format_clashing_line(task: str, partner: str) -> str:
    """Return a line that passes the check alone, but fails together with the line for ``partner`` and ``task``."""
    return f"{task}{_CLASHES}{partner}"


def find_defects(files: Tree, rules: TaskRules) -> set[str]:
    """Return the lines that make the check fail."""
    endings = (BUG, UNTIDY) if rules.check == STRICT_CHECK else (BUG,)
    found = {line for content in files.values() for line in split_lines(content)}
    return {line for line in found if line.endswith(endings) or _find_clashing_line(line) in found}


def is_flaky(files: Tree) -> bool:
    """Return whether the tree has a flaky test."""
    return any(line.endswith(FLAKY) for content in files.values() for line in split_lines(content))


def remove_lines(files: Tree, unwanted: set[str]) -> dict[str, str | Link]:
    """Return the same files without the ``unwanted`` lines."""
    return {
        path: content
        if isinstance(content, Link)
        else "".join(f"{x}\n" for x in split_lines(content) if x not in unwanted)
        for path, content in files.items()
    }


def _find_clashing_line(line: str) -> str | None:
    task, clashes, partner = line.partition(_CLASHES)
    return format_clashing_line(partner, task) if clashes else None
