"""Makes the free text of a request safe for the log, and otherwise leaves it as it was sent.

A secret is redacted in place, and not refused: WHOOSH's agents may send their work only once.
"""

import re
from typing import Any

from cluster.common.received_text import find_invisible_characters, protect_text
from cluster.shhh.scanner import Scanner
from swoosh.errors import Malformed

_ESCAPE_PATTERN = re.compile(r"(?:\x1b|\\+u001b)\[[0-9;?]*+[A-Za-z]|\\++(?:u[0-9a-f]{4}|[bfnrt])?")
"""Matches a terminal's control sequence, or a character that is escaped as in JSON."""


class TextRedactor:
    """Protects the values of one request, and remembers in which fields it has redacted a secret."""

    def __init__(self, scanner: Scanner) -> None:
        self._scanner = scanner
        self._redacted_fields: dict[str, None] = {}

    @property
    def warnings(self) -> tuple[str, ...]:
        """Return a warning for each field that had a secret."""
        return tuple(f"{field}: what seems to be a secret was redacted; change it" for field in self._redacted_fields)

    def protect_value(self, field: str, value: Any, name: str = "") -> Any:
        """Protect each text in the JSON ``value`` of the request's ``field``. ``name`` is its key in an object.

        Raises:
            Malformed: two keys of an object differ only in what is removed.
        """
        if isinstance(value, str):
            return self.protect_text(field, value, name)
        if isinstance(value, list):
            return [self.protect_value(field, each) for each in value]
        if not isinstance(value, dict):
            return value
        protected = {self.protect_text(field, key): self.protect_value(field, each, key) for key, each in value.items()}
        if len(protected) < len(value):
            raise Malformed(f"{field}: two names in an object differ only in a secret or in control characters")
        return protected

    def protect_text(self, field: str, text: str, name: str = "") -> str:
        """Return a text of the request's ``field`` without its secrets, and in the form that the log takes.

        A result is often a program's output, in which a colour or a control character may be all that separates a
        token from a letter. So secrets are looked for both before and after such characters are removed.
        """
        if not text.isprintable() or "\\" in text:
            spaced = _ESCAPE_PATTERN.sub(lambda escape: " " * len(escape[0]), text)
            text = self._note_redaction(field, text, self._scanner.redact_text_seen_as(text, spaced))
        text = protect_text(text)
        if invisible := find_invisible_characters(text):
            visible = protect_text(text.translate(dict.fromkeys(map(ord, invisible))))
            if self._scanner.scan(visible):
                text = visible
        return self._note_redaction(field, text, self._scanner.redact_field(name, text))

    def _note_redaction(self, field: str, text: str, redacted: str) -> str:
        if redacted != text:
            self._redacted_fields[field] = None
        return redacted
