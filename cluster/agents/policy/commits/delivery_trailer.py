"""Reads and writes the trailer of SWOOSH's commits in a pull request. It has the submission and a change id."""

from __future__ import annotations

import re
from typing import NamedTuple

from cluster.agents.policy.commits.change_trailer import ChangeName

_TRAILER = "Swoosh-Delivery"
_DIGITS = 12
_LINE = re.compile(rf"^{_TRAILER}: (\S+)@([0-9a-f]{{{_DIGITS}}}) ([0-9a-f]{{{_DIGITS}}})$\n?", re.MULTILINE)
_ENDS_WITH_TRAILERS = re.compile(r"\n\n(?:[\w-]+: .*\n?)+\Z")


class Trailer(NamedTuple):
    """What a commit says of itself: that it delivers the submission ``name``, and how its change id begins."""

    name: ChangeName
    change: str

    def fits(self, change_id: str) -> bool:
        """Whether a commit with this change is still as SWOOSH has written it."""
        return change_id.startswith(self.change)


def trailer_in(message: str) -> Trailer | None:
    """The last such trailer in a commit message."""
    found = _LINE.findall(message)
    return Trailer(ChangeName(*found[-1][:2]), found[-1][2]) if found else None


def with_trailer(message: str, name: ChangeName, change_id: str) -> str:
    """The message with this trailer, in place of any earlier one."""
    text = _LINE.sub("", message).rstrip()
    separator = "\n" if _ENDS_WITH_TRAILERS.search(text) else "\n\n"
    return f"{text}{separator}{_TRAILER}: {name.task}@{name.submission} {change_id[:_DIGITS]}\n"
