"""Names the operating system's errors in events. Those names are fixed texts, so they never quote a project."""

import errno
import os
import re

_NUMBERS_BY_TEXT = {os.strerror(number).lower(): number for number in errno.errorcode}
_ERROR_REGEX = re.compile("|".join(map(re.escape, sorted(_NUMBERS_BY_TEXT, key=len, reverse=True))))


def name_system_error(number: int) -> str:
    """Return a text such as `Too many open files (EMFILE)`."""
    return f"{os.strerror(number)} ({errno.errorcode.get(number, number)})"


def append_system_error(text: str, details: str) -> str:
    """Append to ``text`` the name of the system's error that ``details`` mentions, if it mentions one."""
    found = _ERROR_REGEX.search(details.lower())
    return text if found is None else f"{text}: {name_system_error(_NUMBERS_BY_TEXT[found[0]])}"
