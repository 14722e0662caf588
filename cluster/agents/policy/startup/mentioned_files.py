"""Finds the files that a task may tell its agent to read."""

import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence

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


def find_mentioned_paths(tasks: Iterable[BoardTask], start: str, plan_files: Mapping[str, Sequence[str]]) -> set[str]:
    """Return every path that ``tasks`` may refer to, relative to the top of the repository.

    Most of these paths do not exist.

    A name in a task may be relative to the top of the repository, to the task's plan file, or to ``start``. That is the
    folder in which the user has typed the command. The plan files themselves are left out, since the tasks contain
    their text. ``plan_files`` has the files of each plan, which may be a folder.
    """
    plans = {file for files in plan_files.values() for file in files}
    lists = (folder for folder, name in map(posixpath.split, plans) if name == "tasks.md")
    paths = {posixpath.join(folder, name) for folder in lists for name in _TASKS_MD_COMPANION_FILES}
    plan_folders = {plan: {*map(posixpath.dirname, files)} for plan, files in plan_files.items()}
    for task in tasks:
        text = f"{task.title}\n{task.text}"
        folders = {".", start}
        words = (word.rstrip(".") for word in (*_PATH_WORD_PATTERN.findall(text), *_QUOTED_NAME_PATTERN.findall(text)))
        names = {word for word in words if "." in word or "/" in word}
        if task.origin:
            folders |= plan_folders[task.origin.file]
        paths |= {posixpath.normpath(posixpath.join(folder, name)) for folder in folders for name in names}
    return {
        path
        for path in paths
        if path.split("/")[0] not in ("", ".", "..", ".git") and path not in plans and path not in plan_files
    }
