"""Remembers which events each destination has been told of, so that a restart repeats none.

An event is recorded after its message was accepted. If the process dies in between, it is sent once more.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import msgspec

from cluster.runtime.durable import new_file
from swoosh.errors import UNREADABLE
from swoosh.hashing import digest_hex

PAST_EVENTS_KEPT = 1_000
"""Besides the present ones. A need can vanish and come back: a submission is one only while no reviewer runs."""


class SentEvents:
    """The keys of the events that were sent to one URL. The file is named by a hash that is too short to reveal it."""

    def __init__(self, folder: Path, url: str) -> None:
        self._path = folder / f"{digest_hex('notify', url.encode(errors='replace'))[:8]}.json"
        self._keys: dict[str, None] = {}
        with suppress(FileNotFoundError, *UNREADABLE):
            self._keys = dict.fromkeys(msgspec.json.decode(self._path.read_bytes(), type=list[str]))

    def __contains__(self, key: str) -> bool:
        return key in self._keys

    def record(self, present: Collection[str]) -> None:
        """Note that all present events have been sent. That holds for this run even if it cannot be stored.

        Raises:
            OSError: it cannot be stored.
        """
        latest = dict.fromkeys(present)
        past = [key for key in self._keys if key not in latest][-PAST_EVENTS_KEPT:]
        self._keys = dict.fromkeys(past) | latest
        self._path.parent.mkdir(exist_ok=True)
        with new_file(self._path) as draft:
            draft.write_bytes(msgspec.json.encode(list(self._keys)))
