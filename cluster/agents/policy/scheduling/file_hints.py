"""Decides from their file hints whether two tasks are expected to touch the same files.

A file hint is a path from the top of the repository, which may be a folder, or a pattern with ``*`` or ``?``. Only the
text before a pattern's first wildcard and after its last wildcard is compared, so two hints may seem to overlap
although they do not. Such a mistake costs little, because hints only change the order of tasks.
"""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swoosh.state import BoardTask

_WILDCARD_PATTERN = re.compile(r"[*?]")


class _FileHint(NamedTuple):
    """Represents a file hint (a path or pattern that a task is expected to touch) by a prefix and a suffix.

    A path matches if it ends with ``end``, and if the path followed by a slash begins with ``start``.
    """

    start: str
    end: str
    is_pattern: bool

    @classmethod
    def parse_hint(cls, text: str) -> _FileHint:
        path = "/".join(part for part in text.strip().split("/") if part not in ("", "."))
        first, *rest = _WILDCARD_PATTERN.split(f"/{path}")
        end = rest[-1] if rest else first
        is_file = "." in end.rpartition("/")[2] and not text.endswith("/")
        return cls(first if rest else f"{first.rstrip('/')}/", end if is_file else "", bool(rest))

    def may_contain_hint(self, other: _FileHint) -> bool:
        if not other.start.startswith(self.start):
            return False
        return not self.is_pattern or self.end.endswith(other.end) or other.end.endswith(self.end)

    def iter_folder_prefixes(self) -> Iterator[str]:
        """Yield each prefix of ``start`` that ends with a slash."""
        return (self.start[: place + 1] for place, letter in enumerate(self.start) if letter == "/")


class FilesExpectedToChange:
    """Holds the files that a set of tasks is expected to touch.

    These are the files that the tasks' hints name, and the files in which the tasks had merge conflicts.
    """

    def __init__(self, tasks: Iterable[BoardTask]) -> None:
        self._hints = [
            _FileHint.parse_hint(text) for text in {text for task in tasks for text in _list_file_hints(task)}
        ]
        self._patterns = [hint for hint in self._hints if hint.is_pattern]
        self._paths = {hint.start for hint in self._hints if not hint.is_pattern}
        self._folders = {folder for hint in self._hints for folder in hint.iter_folder_prefixes()}
        self._answers: dict[str, bool] = {}

    def overlaps_files_of_task(self, task: BoardTask) -> bool:
        """Return whether ``task`` is expected to touch any of the files in this set."""
        return bool(self._hints) and any(map(self._overlaps_hint, _list_file_hints(task)))

    def _overlaps_hint(self, text: str) -> bool:
        if text not in self._answers:
            hint = _FileHint.parse_hint(text)
            others = self._hints if hint.is_pattern else self._patterns
            self._answers[text] = (
                (not hint.is_pattern and hint.start in self._folders)
                or not self._paths.isdisjoint(hint.iter_folder_prefixes())
                or any(hint.may_contain_hint(other) or other.may_contain_hint(hint) for other in others)
            )
        return self._answers[text]


def _list_file_hints(task: BoardTask) -> tuple[str, ...]:
    return (task.files or ()) + (task.conflicts or ())
