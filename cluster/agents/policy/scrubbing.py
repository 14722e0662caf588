"""Removes secrets and control characters from the messages and output of agents.

A secret is recognized by its form, or by its value if SWOOSH knows the value. A secret is missed if an agent has
encoded it, or if it comes from a file and has no known form. So a transcript is shown only to people who may read the
repository.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

from cluster.common.text import get_secret_scanner, strip_terminal_effects
from cluster.shhh.scanner import REDACTED_PLACEHOLDER
from swoosh.text import replace_unprintable

SECRET_VALUE_CHARS_MIN = 8
"""A value must have at least this many characters to be redacted as a secret.

A shorter value of an environment variable is treated as a setting, such as ``true``, because it would also match
ordinary words.
"""
_PRECEDING_CONTEXT_CHARS = 200
SECRET_NAME_PATTERN = (
    r"(?:TOKEN|SECRET|PASSW(?:OR)?D|PASSPHRASE|CREDENTIALS?|APIKEY|(?<![A-Z])(?:KEY|PASS|PAT|AUTH))(?![A-Z])"
)
_VALUE_TERMINATOR_CHARS = r"\s;&|$`<>"
"""In a command line, a secret's value ends at any of these characters.

Another shell command may follow them, and it must not be redacted.
"""
_BASE64_CHAR_PATTERN = "[A-Za-z0-9+/=]"
_MIXED_CASE_LOOKAHEAD = r"(?=[a-z0-9+/]{0,76}+[A-Z])(?=[A-Z0-9+/]{0,76}+[a-z])"
_END_OF_LINE_LOOKAHEAD = r"""(?=$|\\[nr]|["'])"""
_EXTRA_SECRET_PATTERNS = tuple(
    re.compile(form, re.MULTILINE)
    for form in (
        # A line of a private key, also with a line number before it, and without the header that the scanner needs.
        rf"(\\n|(?<!{_BASE64_CHAR_PATTERN})){_MIXED_CASE_LOOKAHEAD}(?=[A-Za-z+/]{{0,76}}+\d){_BASE64_CHAR_PATTERN}{{64,77}}+{_END_OF_LINE_LOOKAHEAD}",
        # The shorter last line of a key.
        rf"({re.escape(REDACTED_PLACEHOLDER)}(?:\n|\\n)(?: *\d+[\t:|→] ?)? *)"
        rf"{_MIXED_CASE_LOOKAHEAD}(?![A-Z][a-z]+$){_BASE64_CHAR_PATTERN}{{4,}}+{_END_OF_LINE_LOOKAHEAD}",
        rf"(://[^/\s:@]{{0,200}}+:)[^/@{_VALUE_TERMINATOR_CHARS}]{{1,400}}+(?=@)",
        r"([#?&]token=)[\w.~-]{16,}+",
        # A line of `env` or of a .env file.
        rf"""({SECRET_NAME_PATTERN}=["']?)(?![$/~`\[{{(<]|[\w.]+[(\[])[^"'{_VALUE_TERMINATOR_CHARS}]{{{SECRET_VALUE_CHARS_MIN},}}+""",
    )
)
"""These patterns match secrets that the replicated log's secret scanner misses.

The first group of a match is kept, and the rest of the match is redacted.
"""
_BACKSLASH_ESCAPE_PATTERN = re.compile(r"\\[nrt]")
_UNFINISHED_WORD_PATTERN = re.compile(r"(?<!\S)(?![^\W\d_]{1,20}[.!?…]\Z)\S++\Z")
"""Matches the last word of a streamed text, which may be the incomplete start of a secret.

An ordinary word that ends a sentence does not match.
"""
_NON_SECRET_NAME_PATTERN = re.compile(r"_(?:FILE|PATH|DIR|SOCK|URL|NAME|TYPE|METHOD)$|^GIT_CONFIG_KEY_", re.IGNORECASE)
_EMBEDDED_PASSWORD_PATTERNS = (
    re.compile(r"://[^/\s:@]*+:([^/\s]+)@"),
    re.compile(r"(?i)\b(?:password|pwd)=([^\s;&]+)"),
)


def is_secret_variable(name: str) -> bool:
    """Return whether a variable's name says that its value is a secret."""
    is_named = re.search(rf"{SECRET_NAME_PATTERN}|^MYSQL_PWD$", name, re.IGNORECASE)
    return bool(is_named) and not _NON_SECRET_NAME_PATTERN.search(name)


def list_secret_values(variables: Mapping[str, str]) -> Iterator[str]:
    """Yield the values of the variables that are named like secrets, and the passwords in connection strings."""
    for name, value in variables.items():
        if value and is_secret_variable(name):
            yield value
        yield from (found for pattern in _EMBEDDED_PASSWORD_PATTERNS for found in pattern.findall(value))


def is_distinctive_secret(value: str) -> bool:
    """Return whether a secret can be redacted wherever it occurs, without harm to ordinary text.

    The password of a development database is often a plain word, such as "postgres" or the project's name.
    """
    return len(value) >= SECRET_VALUE_CHARS_MIN and not re.fullmatch(r"[a-z]{1,20}", value)


def redact_known_secrets(text: str, secrets: Iterable[str]) -> str:
    """Redact these ``secrets``, and change nothing else. A plain one is redacted only in a URL or after its name."""
    for secret in sorted((each for each in secrets if each in text), key=len, reverse=True):
        if is_distinctive_secret(secret):
            text = text.replace(secret, REDACTED_PLACEHOLDER)
        else:
            named = rf"""((?i:pass(?:word)?|pwd)["']? ?[=:] ?["']?){re.escape(secret)}(?!\w)"""
            text = re.sub(named, rf"\1{REDACTED_PLACEHOLDER}", text).replace(f":{secret}@", f":{REDACTED_PLACEHOLDER}@")
    return text


class SecretScrubber:
    """Redacts secrets in text, recognizing them by known formats and by the literal ``values`` that it is given.

    Each line of a multi-line value is searched for separately.
    """

    def __init__(self, values: Iterable[str] = ()) -> None:
        lines = {line.strip() for value in values for line in value.splitlines() if not line.startswith("-----")}
        self._values = sorted(
            (each for each in lines if len(each) >= SECRET_VALUE_CHARS_MIN), key=lambda each: -len(each)
        )

    def redact_secrets(self, text: str) -> str:
        """Return ``text`` as a terminal would show it, with ``[REDACTED]`` in place of each secret."""
        marked = text.replace("\0", "") + "|"  # the mark keeps the spaces at the end of a fragment
        text = strip_terminal_effects(marked).removesuffix("|")
        for value in self._values:
            text = text.replace(value, REDACTED_PLACEHOLDER)
        for form in _EXTRA_SECRET_PATTERNS:
            text = form.sub(rf"\1{REDACTED_PLACEHOLDER}", text)
        text = get_secret_scanner().redact_text(text)
        if _BACKSLASH_ESCAPE_PATTERN.search(text):
            # The scanner finds a token only at the start of a word, and `\n` ends with a letter.
            text = get_secret_scanner().redact_text(_BACKSLASH_ESCAPE_PATTERN.sub("\\g<0>\0", text)).replace("\0", "")
        lines = text.split("\n")
        return "\n".join(line if line.isprintable() else replace_unprintable(line) for line in lines)

    def redact_next_stream_chunk(self, before: str, text: str) -> str:
        """Redact the secrets in ``text``, the next piece of a stream.

        ``before`` is the already redacted text that precedes it. It serves as context, since it may end with the name
        of a secret whose value is in ``text``.
        """
        before = before[-_PRECEDING_CONTEXT_CHARS:]
        both = self.redact_secrets(before + text)
        same = next((at for at, (old, new) in enumerate(zip(before, both, strict=False)) if old != new), len(before))
        return both[same:]

    def measure_redactable_prefix(self, text: str) -> int:
        """Return how many leading characters of the incomplete ``text`` can be redacted and shown now.

        The remaining characters may be the start of a secret, so they must wait for more text.
        """
        length = word.start() if (word := _UNFINISHED_WORD_PATTERN.search(text)) else len(text)
        for value in self._values:
            for start in range(max(length - len(value) + 1, 0), length):
                if text[start] == value[0] and value.startswith(text[start : start + len(value)]):
                    return self.measure_redactable_prefix(text[:start])
        return length
