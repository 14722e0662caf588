"""Takes secrets and control characters out of what agents say and print.

A secret is recognized by its form, or by its value if SWOOSH knows that. One that an agent has encoded, or that has no
known form and comes from a file, stays. So a transcript is shown only to those who may read the repository.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from cluster.agents.policy.text import as_shown, scanner
from cluster.shhh.scanner import REDACTED
from swoosh.text import legible

VALUE_CHARS_MIN = 8
"""A shorter value of a variable is a setting, such as ``true``, and would be found in ordinary words."""
_CONTEXT_CHARS = 200
SECRET_WORD = r"(?:TOKEN|SECRET|PASSW(?:OR)?D|PASSPHRASE|CREDENTIALS?|APIKEY|(?<![A-Z])(?:KEY|PASS|PAT|AUTH))(?![A-Z])"
_ENDS_A_VALUE = r"\s;&|$`<>"
"""What follows these in a command may be another command, which must stay visible."""
_BASE64 = "[A-Za-z0-9+/=]"
_MIXED = r"(?=[a-z0-9+/]{0,76}+[A-Z])(?=[A-Z0-9+/]{0,76}+[a-z])"
_END_OF_LINE = r"""(?=$|\\[nr]|["'])"""
_FORMS = tuple(
    re.compile(form, re.MULTILINE)
    for form in (
        # A line of a private key, also with a line number before it, and without the header that the scanner needs.
        rf"(\\n|(?<!{_BASE64})){_MIXED}(?=[A-Za-z+/]{{0,76}}+\d){_BASE64}{{64,77}}+{_END_OF_LINE}",
        # The shorter last line of a key.
        rf"({re.escape(REDACTED)}(?:\n|\\n)(?: *\d+[\t:|→] ?)? *)"
        rf"{_MIXED}(?![A-Z][a-z]+$){_BASE64}{{4,}}+{_END_OF_LINE}",
        rf"(://[^/\s:@]{{0,200}}+:)[^/@{_ENDS_A_VALUE}]{{1,400}}+(?=@)",
        r"([#?&]token=)[\w.~-]{16,}+",
        # A line of `env` or of a .env file.
        rf"""({SECRET_WORD}=["']?)(?![$/~`\[{{(<]|[\w.]+[(\[])[^"'{_ENDS_A_VALUE}]{{{VALUE_CHARS_MIN},}}+""",
    )
)
"""Forms of secrets that the log's scanner lets pass. The first group stays, and the rest of a match is replaced."""
_ESCAPE = re.compile(r"\\[nrt]")
_UNFINISHED_WORD = re.compile(r"(?<!\S)(?![^\W\d_]{1,20}[.!?…]\Z)\S++\Z")
"""The last word of a text, unless it is an ordinary word that ends a sentence."""


class Scrubber:
    """Removes the secrets of known forms, and these ``values``. Each line of a value is looked for by itself."""

    def __init__(self, values: Iterable[str] = ()) -> None:
        lines = {line.strip() for value in values for line in value.splitlines() if not line.startswith("-----")}
        self._values = sorted((each for each in lines if len(each) >= VALUE_CHARS_MIN), key=lambda each: -len(each))

    def scrub(self, text: str) -> str:
        """The text as a terminal would show it, with ``[REDACTED]`` in place of each secret."""
        marked = text.replace("\0", "") + "|"  # the mark keeps the spaces at the end of a fragment
        text = as_shown(marked).removesuffix("|")
        for value in self._values:
            text = text.replace(value, REDACTED)
        for form in _FORMS:
            text = form.sub(rf"\1{REDACTED}", text)
        text = scanner().redact_text(text)
        if _ESCAPE.search(text):  # the scanner finds a token only at the start of a word, and `\n` ends with a letter
            text = scanner().redact_text(_ESCAPE.sub("\\g<0>\0", text)).replace("\0", "")
        lines = text.split("\n")
        return "\n".join(line if line.isprintable() else legible(line) for line in lines)

    def scrub_after(self, before: str, text: str) -> str:
        """Scrub a text that continues the scrubbed text ``before``, which may end with the name of a secret."""
        before = before[-_CONTEXT_CHARS:]
        both = self.scrub(before + text)
        same = next((at for at, (old, new) in enumerate(zip(before, both, strict=False)) if old != new), len(before))
        return both[same:]

    def finished_length(self, text: str) -> int:
        """How much of a text that will be continued can be scrubbed now. The rest may be the start of a secret."""
        length = word.start() if (word := _UNFINISHED_WORD.search(text)) else len(text)
        for value in self._values:
            for start in range(max(length - len(value) + 1, 0), length):
                if text[start] == value[0] and value.startswith(text[start : start + len(value)]):
                    return self.finished_length(text[:start])
        return length
