"""Reads a forge's JSON leniently: a member that is missing, null or of another type is empty, and never an error.

Forges differ from their own descriptions, for example after a user or a branch was deleted. One such item must not
fail a list.
"""

from __future__ import annotations

import json
import re
from datetime import datetime
from typing import Any

from cluster.network.received_text import clean

GHOST = "ghost"
"""The author of an item whose account was deleted or is not known. It never has rights."""
_COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


class Document:
    """A JSON value. Indexing it by a member's name gives another one, which may be null."""

    __slots__ = ("value",)

    def __init__(self, value: object = None) -> None:
        self.value = value

    @classmethod
    def parse(cls, body: bytes) -> Document:
        """Null if the body is not JSON. The standard library is used because it accepts unpaired surrogates."""
        try:
            return cls(json.loads(body.decode(errors="replace")))
        except (ValueError, RecursionError):
            return cls()

    def __getitem__(self, name: str) -> Document:
        return Document(self.value.get(name) if isinstance(self.value, dict) else None)

    def __bool__(self) -> bool:
        return bool(self.value)

    @property
    def objects(self) -> list[Document]:
        """The objects in an array."""
        return [Document(each) for each in self.value if isinstance(each, dict)] if isinstance(self.value, list) else []

    @property
    def strings(self) -> list[str]:
        """The strings in an array."""
        found = self.value if isinstance(self.value, list) else []
        return [Document(each).text for each in found if isinstance(each, str)]

    @property
    def text(self) -> str:
        """A string that UTF-8 can encode, with the line ends of Unix. Browsers submit others."""
        if not isinstance(self.value, str):
            return ""
        return self.value.encode(errors="replace").decode().replace("\r\n", "\n")

    @property
    def cleaned(self) -> str:
        """A string or a number, as text that a proposal may contain."""
        return clean(str(self.value)) if type(self.value) in (str, int, float) else ""

    @property
    def members(self) -> dict[str, Any]:
        """An object as it is."""
        return self.value if isinstance(self.value, dict) else {}

    @property
    def login(self) -> str:
        """The name of a user's account."""
        return self["login"].text or self["username"].text or GHOST

    @property
    def number(self) -> int:
        """A number that is not negative."""
        return max(self.value, 0) if type(self.value) is int else 0

    @property
    def commit(self) -> str | None:
        """The full id of a commit."""
        return self.text if _COMMIT.fullmatch(self.text) else None

    @property
    def time_ms(self) -> int:
        """A time of RFC 3339, in milliseconds since the epoch."""
        try:
            return max(round(datetime.fromisoformat(self.text).timestamp() * 1000), 0)
        except (ValueError, OverflowError):
            return 0
