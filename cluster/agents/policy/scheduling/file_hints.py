"""Whether two tasks are expected to touch the same files.

A hint is a path from the top of the repository, which may be a folder, or a pattern with ``*`` or ``?``. Of a pattern,
only what stands before its first wildcard and after its last one is compared. So in doubt, two hints overlap. That
costs little, because hints only change the order of tasks.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swoosh.state import BoardTask

_WILDCARD = re.compile(r"[*?]")


class _Hint(NamedTuple):
    """The paths that it names begin with ``start`` if a slash is added to them, and end with ``end``."""

    start: str
    end: str
    is_pattern: bool

    @classmethod
    def of(cls, text: str) -> _Hint:
        path = "/".join(part for part in text.strip().split("/") if part not in ("", "."))
        first, *rest = _WILDCARD.split(f"/{path}")
        end = rest[-1] if rest else first
        is_file = "." in end.rpartition("/")[2] and not text.endswith("/")
        return cls(first if rest else f"{first.rstrip('/')}/", end if is_file else "", bool(rest))

    def includes_some_of(self, other: _Hint) -> bool:
        if not other.start.startswith(self.start):
            return False
        return not self.is_pattern or self.end.endswith(other.end) or other.end.endswith(self.end)

    def folders(self) -> Iterator[str]:
        """Each beginning of ``start`` that ends with a slash."""
        return (self.start[: place + 1] for place, letter in enumerate(self.start) if letter == "/")


class ExpectedFiles:
    """The files that some tasks are expected to touch: those in their hints, and those in which they had conflicts."""

    def __init__(self, tasks: Iterable[BoardTask]) -> None:
        self._hints = [_Hint.of(text) for text in {text for task in tasks for text in _hints_of(task)}]
        self._patterns = [hint for hint in self._hints if hint.is_pattern]
        self._paths = {hint.start for hint in self._hints if not hint.is_pattern}
        self._folders = {folder for hint in self._hints for folder in hint.folders()}
        self._answers: dict[str, bool] = {}

    def overlap(self, task: BoardTask) -> bool:
        """Whether this task is expected to touch one of them."""
        return bool(self._hints) and any(map(self._has, _hints_of(task)))

    def _has(self, text: str) -> bool:
        if text not in self._answers:
            hint = _Hint.of(text)
            others = self._hints if hint.is_pattern else self._patterns
            self._answers[text] = (
                (not hint.is_pattern and hint.start in self._folders)
                or not self._paths.isdisjoint(hint.folders())
                or any(hint.includes_some_of(other) or other.includes_some_of(hint) for other in others)
            )
        return self._answers[text]


def _hints_of(task: BoardTask) -> tuple[str, ...]:
    return (task.files or ()) + (task.conflicts or ())
