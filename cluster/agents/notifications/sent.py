"""Remembers which events were sent to each destination, so that a restart repeats none.

An event is recorded after its message was accepted. If the process dies in between, the event is sent again.
"""

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import msgspec

from cluster.runtime.durable import replace_file_atomically
from swoosh.errors import DECODE_OR_DEPTH_ERRORS
from swoosh.hashing import compute_hex_digest

PAST_EVENTS_KEPT = 1_000
"""Sets how many sent events are remembered after they have left the board.

This keeps an event that vanishes and returns from being sent again. For example, a submission needs a person only while
no reviewer runs.
"""


class SentEventStore:
    """Stores the keys of the events that were sent to one notification URL.

    The file is named by a hash of the URL, which is too short to reveal the URL's secrets.
    """

    def __init__(self, folder: Path, url: str) -> None:
        self._path = folder / f"{compute_hex_digest('notify', url.encode(errors='replace'))[:8]}.json"
        self._keys: dict[str, None] = {}
        with suppress(FileNotFoundError, *DECODE_OR_DEPTH_ERRORS):
            self._keys = dict.fromkeys(msgspec.json.decode(self._path.read_bytes(), type=list[str]))

    def __contains__(self, key: str) -> bool:
        return key in self._keys

    def mark_events_sent(self, present: Collection[str]) -> None:
        """Record that all ``present`` events have been sent.

        This process remembers that even if the file cannot be written.

        Raises:
            OSError: The file cannot be written.
        """
        latest = dict.fromkeys(present)
        past = [key for key in self._keys if key not in latest][-PAST_EVENTS_KEPT:]
        self._keys = dict.fromkeys(past) | latest
        self._path.parent.mkdir(exist_ok=True)
        with replace_file_atomically(self._path) as draft:
            draft.write_bytes(msgspec.json.encode(list(self._keys)))
