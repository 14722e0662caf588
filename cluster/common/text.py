"""Makes text from users, agents and programs safe for the board, for terminals and for commit messages.

A project is quarantined when a secret reaches its log, so no program output is sent before it has been scanned with the
cluster's policy.
"""

import re
import unicodedata
from collections.abc import Sequence
from typing import TYPE_CHECKING

from swoosh.text import replace_unprintable

if TYPE_CHECKING:
    from cluster.shhh.scanner import Scanner

LINES = 12
CHARS = 1_000
SHORT_LINE_CHARS_MAX = 160
SHORT_COMMIT_DIGITS = 10
"""A commit hash is shortened to this many digits in messages, which is enough to identify the commit."""
_TERMINAL_ESCAPE_PATTERN = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[@-Z\\-_])")
"""This matches the escape sequences for colours, cursor movements and window titles (ECMA-48)."""
_SEPARATOR_ROW_PATTERN = re.compile(r"(?<!\S)([-=_*#~!^─━═⎯])\1{7,}+")
_NODE_DETAIL_PATTERN = re.compile(
    r"(?m)^ *+(?:at .*:\d+:\d+\)?(?: …)?|# (?:suites|cancelled|skipped|todo|duration_ms) [\d.]+)$"
)
"""This matches the stack frames and statistics with which Node's test runners end their output."""
_PYTEST_DIFF_PATTERN = re.compile(r"(?m)^(FAILED .*)(?:\n .*)+")
"""This matches a line of pytest's summary, in the first group, and the diff that follows it where CI is set."""
_FAILING_TESTS_PATTERN = re.compile(r"[^\n(]{,200}fail[^\n(]{,200} \(.+?\)\.(?!\S)")
"""This matches a first sentence such as "the work fails the check (test_a, test_b)."."""
_FAILING_TESTS_CHARS_MAX = 290
_LONG_STACK_PATTERN = re.compile(r"(?m)^(([ \t]++)at .*[\d)]\n\2at .*[\d)]$)(?:\n\2at .*[\d)]$){2,}")
"""This matches a stack trace of Node or Java, which follows its error. The first group has the two innermost frames."""
_ERROR_LINE_PATTERN = re.compile(
    r"(?m)^.{,200}?(?:(?:Error|Exception)\b|\b(?:ERROR|FAIL(?:ED)?|FATAL)\b|\b(?:error|fatal|panic):).*$"
)
"""This matches a line with which a program reports an error."""


def get_secret_scanner() -> Scanner:
    """Return the scanner that finds secrets with the cluster's policy."""
    from cluster.shhh.process_scanner import PROCESS_SCANNER

    return PROCESS_SCANNER.scanner


def strip_terminal_effects(text: str) -> str:
    """Return the text as a terminal would show it, without colours and without text that a carriage return has
    overwritten.
    """
    return "\n".join(
        line.rstrip("\r").rpartition("\r")[2].rstrip() for line in _TERMINAL_ESCAPE_PATTERN.sub("", text).split("\n")
    )


def sanitize_text(text: str) -> str:
    """Return ``text`` as a terminal would show it, without blank lines, control characters and secrets.

    The result is safe to write to the replicated log.
    """
    shown = strip_terminal_effects(text).split("\n")
    return get_secret_scanner().redact_text(
        unicodedata.normalize("NFC", replace_unprintable("\n".join(filter(None, shown))))
    )


def sanitize_last_lines(output: str, lines: int = LINES, chars: int = CHARS) -> str:
    """Return the sanitized last lines of a program's output, since programs report their errors at the end.

    If not everything fits, shorten stack traces first, so that they leave room for their error.
    """
    shown = sanitize_text(output)
    if len(shown) > chars or shown.count("\n") >= lines:
        shown = _LONG_STACK_PATTERN.sub(r"\1 …", shown)
    return "\n".join(shown.split("\n")[-lines:])[-chars:].strip()


def summarize_failed_output(output: str) -> str:
    """Return the sanitized last lines of a failed program's output.

    If they name no error, as when the program has cleaned up afterwards, begin with the last line that does.
    """
    end = sanitize_last_lines(output)
    if _ERROR_LINE_PATTERN.search(end) or not (errors := _ERROR_LINE_PATTERN.findall(sanitize_text(output))):
        return end
    error = to_short_line(errors[-1], CHARS // 4)
    return f"{error}\n…\n{sanitize_last_lines(output, 2, SHORT_LINE_CHARS_MAX)}"


def sanitize_text_beginning(text: str, chars: int = CHARS) -> str:
    """Return the sanitized beginning of a text, since people and agents put the most important part first."""
    return sanitize_text(text)[:chars].strip()


def to_one_line(text: str) -> str:
    """Collapse ``text`` to one line without control characters, so that untrusted text cannot imitate a line of
    SWOOSH's own output.
    """
    if text.isprintable():  # nearly all text is, and a large board has thousands of lines
        return " ".join(text.split())
    return replace_unprintable(" ".join(_TERMINAL_ESCAPE_PATTERN.sub("", text).split()))


def to_short_line(text: str, chars: int = SHORT_LINE_CHARS_MAX) -> str:
    """Convert the text to one line like ``to_one_line``, and leave out the middle if it is longer than ``chars``."""
    line = to_one_line(text)
    return line if len(line) <= chars else f"{line[: chars // 2 - 2]} … {line[1 - chars // 2 :]}"


def to_short_reason(text: str) -> str:
    """Shorten the reason for a failure like ``to_short_line``, without separator rows, stack frames and diffs.

    A first sentence that names the failing tests is kept.
    """
    plain = _PYTEST_DIFF_PATTERN.sub(r"\1", _NODE_DETAIL_PATTERN.sub("", text))
    plain = _SEPARATOR_ROW_PATTERN.sub("", plain)
    if not (found := _FAILING_TESTS_PATTERN.match(plain)):
        return to_short_line(plain)
    names = to_short_line(found[0], _FAILING_TESTS_CHARS_MAX)
    room = max(SHORT_LINE_CHARS_MAX - len(names), SHORT_LINE_CHARS_MAX // 2)
    return f"{names} {to_short_line(plain[found.end() :], room)}".strip()


def format_name_list(names: Sequence[str], most: int = 30) -> str:
    """Join the names with commas. For a long list, give the first ``most`` and say how many more there are."""
    more = len(names) - most
    return ", ".join(names[:most]) + (f" and {more} more" if more > 0 else "")


def format_path_list(paths: Sequence[str], most: int = 10) -> str:
    """Format the first of these paths as a list for a message. Each path is shortened and has no line breaks."""
    return format_name_list([to_short_line(path) for path in paths], most)


def format_as_quotation(text: str, chars: int | None = None) -> str:
    """Quote ``text`` by putting ``>`` before each line, whatever line endings the text uses.

    If ``chars`` is given, first truncate the text to that many characters.
    """
    cut = text if chars is None or len(text) <= chars else f"{text[:chars]}…"
    return "\n".join(f"> {replace_unprintable(line)}".rstrip() for line in cut.splitlines() or [""])


def format_count_with_noun(count: int, noun: str) -> str:
    """Format a count with its noun, such as ``1 task`` or ``2 tasks``."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
