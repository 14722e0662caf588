"""Finds the files that a task may tell its agent to read."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

from swoosh.state import BoardTask

_PATH_WORD_PATTERN = re.compile(r"[\w./+-]+")
_QUOTED_NAME_PATTERN = re.compile(r'[`"<]([^`"<>\n]{1,200})[`">]')
_TASKS_MD_COMPANION_FILES = (
    "spec.md",
    "plan.md",
    "research.md",
    "data-model.md",
    "contracts",
    "requirements.md",
    "design.md",
)
"""Spec Kit and Kiro keep these files beside a tasks.md."""


def find_mentioned_paths(tasks: Iterable[BoardTask], start: str) -> set[str]:
    """Return every path that ``tasks`` may refer to, relative to the top of the repository.

    Most of these paths do not exist.

    A name in a task may be relative to the top of the repository, to the task's plan file, or to ``start``. That is the
    folder in which the user has typed the command. The plan files themselves are left out, since the tasks contain
    their text.
    """
    paths, plans = set[str](), set[str]()
    for task in tasks:
        text, folders = f"{task.title}\n{task.text}", {".", start}
        words = (word.rstrip(".") for word in (*_PATH_WORD_PATTERN.findall(text), *_QUOTED_NAME_PATTERN.findall(text)))
        names = {word for word in words if "." in word or "/" in word}
        if task.origin:
            plans.add(task.origin.file)
            folder, file = posixpath.split(task.origin.file)
            folders.add(folder)
            paths |= {posixpath.join(folder, name) for name in _TASKS_MD_COMPANION_FILES if file == "tasks.md"}
        paths |= {posixpath.normpath(posixpath.join(folder, name)) for folder in folders for name in names}
    return {
        path
        for path in paths
        if path.split("/")[0] not in ("", ".", "..", ".git") and not {path, posixpath.dirname(path)} & plans
    }
