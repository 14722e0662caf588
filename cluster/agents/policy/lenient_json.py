"""Reads other programs' JSON leniently: a missing, null or wrongly typed field is empty, and never an error.

Forges deviate from their own documentation, for example after a user or a branch was deleted. One such item must not
make a whole list fail. The settings of coding agents are written by hand, and may hold anything.
"""

import json
import re
from datetime import datetime
from typing import Any

from cluster.common.received_text import sanitize_text

GHOST_LOGIN = "ghost"
"""Is the login name used for an author whose account was deleted or is unknown. This login never has write access."""
_COMMIT_ID_PATTERN = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


class LenientJson:
    """Wraps a JSON value. Its accessors return an empty value if the JSON value has the wrong type.

    Indexing it by a field's name gives another ``LenientJson``, which is null if the field is missing.
    """

    __slots__ = ("value",)

    def __init__(self, value: object = None) -> None:
        self.value = value

    @classmethod
    def from_json_bytes(cls, body: bytes) -> LenientJson:
        """Parse a response body, and return a null value if the body is not JSON.

        This uses the standard library's parser, because that parser accepts unpaired Unicode surrogates.
        """
        try:
            return cls(json.loads(body.decode(errors="replace")))
        except ValueError, RecursionError:
            return cls()

    def __getitem__(self, name: str) -> LenientJson:
        return LenientJson(self.value.get(name) if isinstance(self.value, dict) else None)

    def __bool__(self) -> bool:
        return bool(self.value)

    @property
    def as_objects(self) -> list[LenientJson]:
        """Return the JSON objects in this array, and skip its other elements."""
        return (
            [LenientJson(each) for each in self.value if isinstance(each, dict)] if isinstance(self.value, list) else []
        )

    @property
    def as_strings(self) -> list[str]:
        """Return the strings in this array, and skip its other elements."""
        elements = self.value if isinstance(self.value, list) else []
        return [LenientJson(each).text for each in elements if isinstance(each, str)]

    @property
    def text(self) -> str:
        """Return this value as a string that UTF-8 can encode, or an empty string if it is not a string.

        CRLF line ends, which browsers submit, are converted to LF.
        """
        if not isinstance(self.value, str):
            return ""
        return self.value.encode(errors="replace").decode().replace("\r\n", "\n")

    @property
    def as_sanitized_text(self) -> str:
        """Return this string or number as sanitized text that is safe to send to the cluster in a proposal.

        Return an empty string for any other type.
        """
        return sanitize_text(str(self.value)) if type(self.value) in (str, int, float) else ""

    @property
    def as_dict(self) -> dict[str, Any]:
        """Return this JSON object as a dictionary, or an empty dictionary if the value is not an object."""
        return self.value if isinstance(self.value, dict) else {}

    @property
    def user_login(self) -> str:
        """Return the login name in this user object, or ``GHOST_LOGIN`` if the object has no login name."""
        return self["login"].text or self["username"].text or GHOST_LOGIN

    @property
    def number(self) -> int:
        """Return this value as an integer, or 0 if it is negative or not an integer."""
        return max(self.value, 0) if type(self.value) is int else 0

    @property
    def as_commit_id(self) -> str | None:
        """Return this value if it is a full commit id, and otherwise None."""
        return self.text if _COMMIT_ID_PATTERN.fullmatch(self.text) else None

    @property
    def as_epoch_ms(self) -> int:
        """Return this RFC 3339 timestamp in milliseconds since the epoch, or 0 if it is not valid."""
        try:
            return max(round(datetime.fromisoformat(self.text).timestamp() * 1000), 0)
        except ValueError, OverflowError:
            return 0
