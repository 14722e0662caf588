"""Separates changes of settings from changes of dependencies in a file without sections, such as pom.xml.

Most of these files are programs, which only their own tools can parse. So they are split along the hunks of the diff.
"""

import re
from difflib import SequenceMatcher
from xml.etree import ElementTree

from cluster.agents.policy.ecosystems.dependencies import find_added_packages

BUILD_FILE_PATTERNS = ("pom.xml", "build.gradle*", "build.sbt", "mix.exs", "Package.swift", "*.[cf]sproj")
_BUILD_INPUT_PATTERN = re.compile(
    r"(?i)version|\d\.\d|dependenc|repositor|<module>|<scope>|Include=|\bproject\(|\blibs\.|\.target\("
)
"""Matches text that says what is installed and built."""
_LINES_MAX = 5_000


def revert_hunks_with_settings(path: str, before: str, after: str) -> str | None:
    """Return the new text ``after`` with only those changes that concern dependencies.

    Return None if there are no other changes, or if they cannot be separated.
    """
    old, new = before.splitlines(keepends=True), after.splitlines(keepends=True)
    if not (old and new) or max(len(old), len(new)) > _LINES_MAX:
        return None
    combined = ""
    for _, old_start, old_end, start, end in SequenceMatcher(None, old, new).get_opcodes():
        removed = "".join(old[old_start:old_end])
        added = "".join(new[start:end])
        without = "".join([*new[:start], removed, *new[end:]])
        is_input = _BUILD_INPUT_PATTERN.search(removed + added) or find_added_packages(path, without, after)
        combined += added if is_input and "<configuration>" not in added else removed  # Maven's plugins are packages
    return combined if combined != after and (combined == before or _is_well_formed(combined)) else None


def _is_well_formed(text: str) -> bool:
    """Return whether a mix of hunks has kept the file's structure. A broken file would hold honest work."""
    if not text.lstrip("\ufeff \n").startswith("<"):
        return all(text.count(opening) == text.count(closing) for opening, closing in (("(", ")"), ("{", "}")))
    try:
        return "<!DOCTYPE" not in text and ElementTree.fromstring(text) is not None
    except ElementTree.ParseError, ValueError:
        return False
