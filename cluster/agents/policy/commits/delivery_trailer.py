"""Reads and writes the trailer of SWOOSH's commits in a pull request. The trailer holds the submission and a change
id.
"""

import re
from typing import NamedTuple

from cluster.agents.policy.commits.change_trailer import SubmissionReference

_DELIVERY_TRAILER_KEY = "Swoosh-Delivery"
_HASH_PREFIX_DIGITS = 12
_TRAILER_LINE_PATTERN = re.compile(
    rf"^{_DELIVERY_TRAILER_KEY}: (\S+)@([0-9a-f]{{{_HASH_PREFIX_DIGITS}}}) ([0-9a-f]{{{_HASH_PREFIX_DIGITS}}})$\n?",
    re.MULTILINE,
)
_TRAILER_BLOCK_AT_END_PATTERN = re.compile(r"\n\n(?:[\w-]+: .*\n?)+\Z")


class DeliveryTrailer(NamedTuple):
    """Holds a parsed ``Swoosh-Delivery`` trailer.

    ``name`` identifies the submission that the commit delivers. ``change`` holds the first digits of the commit's
    change id.
    """

    name: SubmissionReference
    change: str

    def matches_change_id(self, change_id: str) -> bool:
        """Return whether ``change_id`` matches the change id in this trailer.

        If so, the commit is still as SWOOSH wrote it.
        """
        return change_id.startswith(self.change)


def parse_delivery_trailer(message: str) -> DeliveryTrailer | None:
    """Return the last delivery trailer in a commit message, or None."""
    found = _TRAILER_LINE_PATTERN.findall(message)
    return DeliveryTrailer(SubmissionReference(*found[-1][:2]), found[-1][2]) if found else None


def set_delivery_trailer(message: str, name: SubmissionReference, change_id: str) -> str:
    """Return ``message`` with a ``Swoosh-Delivery`` trailer for the submission ``name`` and ``change_id``,
    replacing any earlier such trailer.
    """
    text = _TRAILER_LINE_PATTERN.sub("", message).rstrip()
    separator = "\n" if _TRAILER_BLOCK_AT_END_PATTERN.search(text) else "\n\n"
    return (
        f"{text}{separator}{_DELIVERY_TRAILER_KEY}: {name.task}@{name.submission} {change_id[:_HASH_PREFIX_DIGITS]}\n"
    )
