"""Writes and reads the approval requirement of work that adds a secret.

The board stores it as text in ``BoardTask.holds``, also for agents of earlier releases. So this is a stored format.
"""

import re
from collections.abc import Collection
from typing import NamedTuple

from cluster.common.text import to_short_line

_PREFIX = "it adds what looks like a secret"
_PATTERN = re.compile(rf"{_PREFIX} \(([^)]*)(?:\) to )?(.*)")  # the end of a long requirement is cut off


class SecretApprovalRequirement(NamedTuple):
    """Says which of the scanner's ``rules`` have found a secret in which ``place``."""

    rules: Collection[str]
    place: str

    def __str__(self) -> str:
        return f"{_PREFIX} ({', '.join(sorted(self.rules))}) to {to_short_line(self.place)}"

    @classmethod
    def parse(cls, requirement: str) -> SecretApprovalRequirement | None:
        """Read one of a task's approval requirements. Return None if it has another cause."""
        found = _PATTERN.match(requirement)
        return cls(found[1].split(", "), found[2]) if found else None
