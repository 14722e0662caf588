"""Makes the id of a task from its title or short name. Checklists and issues get the same id for the same text."""

import re
import unicodedata

from swoosh.hashing import digest

_TASK_ID_CHARS_MAX = 64
_HASH_SUFFIX_DIGITS = 8
_PROJECT_SUFFIX_DIGITS = 6


def derive_task_id(value: str) -> str:
    """Derive a task's id on the board from its title or short name."""
    return slugify(value, _TASK_ID_CHARS_MAX)


def qualify_task_id_by_project(task: str, project: str) -> str:
    """Append a few digits of the project's hash to a task's id, unless the id already ends with them.

    A task's branches are named after its id alone, so projects on one repository need different ids.
    """
    suffix = "-" + digest("project", project).removeprefix("sha256-")[:_PROJECT_SUFFIX_DIGITS]
    return task if task.endswith(suffix) else task[: _TASK_ID_CHARS_MAX - len(suffix)] + suffix


def slugify(value: str, longest: int = _TASK_ID_CHARS_MAX + 1 + _HASH_SUFFIX_DIGITS) -> str:
    """Convert the text to lower-case ASCII words joined by hyphens.

    If it has no such words, or is too long, append a few digits of its hash.
    """
    ascii_text = unicodedata.normalize("NFKD", value).encode("ascii", "ignore").decode().lower()
    name = "-".join(re.findall(r"[a-z0-9]+", ascii_text))
    if name and len(name) <= _TASK_ID_CHARS_MAX:
        return name
    digits = digest("task", value).removeprefix("sha256-")[:_HASH_SUFFIX_DIGITS]
    return f"{name[: longest - 1 - _HASH_SUFFIX_DIGITS].rstrip('-') or 'task'}-{digits}"
