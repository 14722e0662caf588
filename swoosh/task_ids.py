"""Makes the id of a task from its title or short name. Checklists and issues get the same id for the same text.

An id keeps only ASCII letters and digits, so different titles may suggest the same one. Whoever adds a task must notice
that, and use a distinct id.
"""

import re
import unicodedata

from swoosh.hashing import digest

_TASK_ID_CHARS_MAX = 64
_HASH_SUFFIX_DIGITS = 8
_PROJECT_SUFFIX_DIGITS = 6
_STEM_CHARS_MAX = _TASK_ID_CHARS_MAX - (1 + _HASH_SUFFIX_DIGITS) - (1 + _PROJECT_SUFFIX_DIGITS)
_SEPARATOR_PATTERN = re.compile(r"""(?:[-\s_/.,:;'"`()\[\]*\u2010-\u2026\u3001\u3002]|[!?](?![=\w]))+""")
"""Matches white space, and the punctuation and markup that do not change what a title asks for."""


def derive_task_id(value: str) -> str:
    """Derive a task's id on the board from its title or short name."""
    return slugify(value, _TASK_ID_CHARS_MAX)


def derive_distinct_task_id(task: str, identity: str) -> str:
    """Return the id for a task whose usual id ``task`` is another task's. ``identity`` tells the two apart.

    The result is short enough to be qualified by a project.
    """
    digits = digest("task", ascii(identity)).removeprefix("sha256-")[:_HASH_SUFFIX_DIGITS]
    return f"{task[:_STEM_CHARS_MAX].rstrip('-')}-{digits}"


def normalize_wording(title: str) -> str:
    """Return a title without the differences that leave it the same title: case, spacing and punctuation."""
    return _SEPARATOR_PATTERN.sub(" ", unicodedata.normalize("NFKC", title).casefold()).strip()


def derive_spare_task_id(task: str, name: str) -> str | None:
    """Return the distinct id for a ``task`` that was derived from ``name``, or None if ``task`` shows all of it."""
    wording = normalize_wording(name)
    return None if re.fullmatch(r"[a-z0-9 ]*", wording) else derive_distinct_task_id(task, wording)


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
