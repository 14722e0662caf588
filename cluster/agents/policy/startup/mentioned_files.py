"""The files that a task may send its agent to read."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

from swoosh.state import BoardTask

_WORD = re.compile(r"[\w./+-]+")
_QUOTED = re.compile(r'[`"<]([^`"<>\n]{1,200})[`">]')
_BESIDE_TASKS = ("spec.md", "plan.md", "research.md", "data-model.md", "contracts", "requirements.md", "design.md")
"""What Spec Kit and Kiro keep beside a tasks.md."""


def mentioned_paths(tasks: Iterable[BoardTask], start: str) -> set[str]:
    """Every path that these tasks may mean, from the top of the repository. Most of them do not exist.

    A name may be relative to the top, to the task's plan, or to ``start``, the folder where the user has typed the
    command. The plans themselves are left out, since the tasks contain what they say.
    """
    paths, plans = set[str](), set[str]()
    for task in tasks:
        text, folders = f"{task.title}\n{task.text}", {".", start}
        words = (word.rstrip(".") for word in (*_WORD.findall(text), *_QUOTED.findall(text)))
        names = {word for word in words if "." in word or "/" in word}
        if task.origin:
            plans.add(task.origin.file)
            folder, file = posixpath.split(task.origin.file)
            folders.add(folder)
            paths |= {posixpath.join(folder, name) for name in _BESIDE_TASKS if file == "tasks.md"}
        paths |= {posixpath.normpath(posixpath.join(folder, name)) for folder in folders for name in names}
    return {
        path
        for path in paths
        if path.split("/")[0] not in ("", ".", "..", ".git") and not {path, posixpath.dirname(path)} & plans
    }
