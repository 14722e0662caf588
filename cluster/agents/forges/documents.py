"""Reads a forge's JSON leniently: a field that is missing, null or of the wrong type is empty, and never an error.

Forges deviate from their own documentation, for example after a user or a branch was deleted. One such item must not
make a whole list fail.
"""

from __future__ import annotations

import json
import re
from datetime import datetime
from typing import Any

from cluster.network.received_text import sanitize_text

GHOST = "ghost"
"""The login for an author whose account was deleted or is unknown. It never has rights."""
_COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


class LenientJson:
    """A JSON value whose accessors return an empty value if it has the wrong type.

    Indexing it by a field's name gives another ``LenientJson``, which is null if the field is missing.
    """

    __slots__ = ("value",)

    def __init__(self, value: object = None) -> None:
        self.value = value

    @classmethod
    def parse(cls, body: bytes) -> LenientJson:
        """Parse a response body, and return null if it is not JSON.

        This uses the standard library, because that accepts unpaired surrogates.
        """
        try:
            return cls(json.loads(body.decode(errors="replace")))
        except (ValueError, RecursionError):
            return cls()

    def __getitem__(self, name: str) -> LenientJson:
        return LenientJson(self.value.get(name) if isinstance(self.value, dict) else None)

    def __bool__(self) -> bool:
        return bool(self.value)

    @property
    def objects(self) -> list[LenientJson]:
        """The objects in this array. Other elements are skipped."""
        return (
            [LenientJson(each) for each in self.value if isinstance(each, dict)] if isinstance(self.value, list) else []
        )

    @property
    def strings(self) -> list[str]:
        """The strings in this array. Other elements are skipped."""
        elements = self.value if isinstance(self.value, list) else []
        return [LenientJson(each).text for each in elements if isinstance(each, str)]

    @property
    def text(self) -> str:
        """This value as a string that UTF-8 can encode, with CRLF, which browsers submit, converted to LF."""
        if not isinstance(self.value, str):
            return ""
        return self.value.encode(errors="replace").decode().replace("\r\n", "\n")

    @property
    def cleaned(self) -> str:
        """This string or number as text that may go into a proposal."""
        return sanitize_text(str(self.value)) if type(self.value) in (str, int, float) else ""

    @property
    def members(self) -> dict[str, Any]:
        """This JSON object as a dictionary, which is empty for any other type."""
        return self.value if isinstance(self.value, dict) else {}

    @property
    def login(self) -> str:
        """The login name in this user object, or ``GHOST`` if it has none."""
        return self["login"].text or self["username"].text or GHOST

    @property
    def number(self) -> int:
        """This value as an integer, or 0 if it is negative or not an integer."""
        return max(self.value, 0) if type(self.value) is int else 0

    @property
    def commit(self) -> str | None:
        """This value if it is a full commit id, and otherwise None."""
        return self.text if _COMMIT.fullmatch(self.text) else None

    @property
    def time_ms(self) -> int:
        """This RFC 3339 timestamp in milliseconds since the epoch, or 0 if it is not valid."""
        try:
            return max(round(datetime.fromisoformat(self.text).timestamp() * 1000), 0)
        except (ValueError, OverflowError):
            return 0
