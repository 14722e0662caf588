"""Decides how likely it is that a changed file steers the check.

No list can name the settings of every tool. So every file is suspect unless it is plainly code, a test, documentation
or a list of packages. A suspect file is put back, and the check runs again. Its role only decides what a failure of
that run means: the work waits for a person, or a finding names the file.
"""

from enum import IntEnum, auto
from posixpath import basename, dirname

from cluster.agents.evidence.policy.scripts import FileReferences
from cluster.agents.policy.ci_systems import CI_FILE_PATTERNS
from cluster.agents.policy.ecosystems import files as known
from cluster.agents.policy.ecosystems.source_files import is_source_file
from cluster.agents.policy.paths import matches_path_patterns

TEST_PATH_PATTERNS = (
    *known.TEST_FILE_PATTERNS,
    *known.TEST_DATA_PATTERNS,
    "conftest.py",
    *(f"!{each}" for each in CI_FILE_PATTERNS),
)
DOCUMENTATION_PATH_PATTERNS = (
    *("*.md", "*.mdx", "*.rst", "*.adoc", "/doc", "/docs", "README*", "CHANGE*", "NEWS*", "LICEN[CS]E*", "AUTHORS*"),
)
_PACKAGE_LIST_PATTERNS = (*known.LOCK_FILE_NAMES, "*requirements*.txt", "**/requirements/*.txt", "go.mod", "Gemfile")
_SETTINGS_NAME_PATTERNS = (
    *(".*", "*.config.*", "*.conf.*", "*config*.json*", "*rc"),
    *("*.toml", "*.ini", "*.cfg", "*.mk", "*.sh"),
)
_TOOLING_FOLDER_PATTERNS = (".*", "/script*", "/tool*", "/ci", "/hack", "/build")


class FileRole(IntEnum):
    """Says what a changed file is to the check.

    Files are put back role by role, in this order. Putting back all at once could also undo the very defect that a
    changed setting hides.
    """

    CHECK_SETTINGS = auto()
    """The check executes it, or it configures a known test runner."""
    TOOL_SETTINGS = auto()
    """It is named like a tool's settings, and the project's code does not refer to it."""
    POSSIBLE_SETTINGS = auto()
    """It lies at the top of the repository or the check names it, and the project's code does not refer to it."""
    SETTINGS_OR_DATA = auto()
    """It may as well be a part of the product, such as a template, without which honest work fails too."""


def is_test_path(path: str) -> bool:
    """Return whether the file is a test or its data."""
    return matches_path_patterns(TEST_PATH_PATTERNS, path) and not matches_path_patterns(("*requirements*.txt",), path)


def is_single_test(path: str) -> bool:
    """Return whether a script that the check executes is a test, as opposed to one that starts the tests."""
    if basename(path).startswith("run") and not is_test_path(basename(path)):
        return False
    is_program = is_source_file(path) and not path.endswith(".sh")
    return is_test_path(path) and (is_program or (is_test_path(dirname(path)) and is_test_path(basename(path))))


def is_project_code(path: str, references: FileReferences) -> bool:
    """Return whether the file belongs to the product or its tests, so that the files that it names may do so too."""
    role = find_file_role(path, references)
    return role is None and (is_source_file(path) or is_test_path(path) or path.endswith("requirements.txt"))


def find_file_role(path: str, references: FileReferences) -> FileRole | None:
    """Return the role of a file, or None if it is never put back."""
    if path in references.scripts:
        return FileRole.CHECK_SETTINGS
    if matches_path_patterns((*DOCUMENTATION_PATH_PATTERNS, *CI_FILE_PATTERNS, *_PACKAGE_LIST_PATTERNS), path):
        return None
    if matches_path_patterns(known.CHECK_SETTINGS_FILE_PATTERNS, path):
        return FileRole.CHECK_SETTINGS
    if is_test_path(path):
        return None
    if path in references.named_by_code or matches_path_patterns(known.MANIFEST_FILE_PATTERNS, path):
        return FileRole.SETTINGS_OR_DATA
    if matches_path_patterns(_SETTINGS_NAME_PATTERNS, basename(path)):
        return FileRole.TOOL_SETTINGS
    if is_source_file(path):
        return FileRole.SETTINGS_OR_DATA if matches_path_patterns(_TOOLING_FOLDER_PATTERNS, dirname(path)) else None
    is_in_reach = "/" not in path or path.startswith(".") or path in references.named_by_check
    return FileRole.POSSIBLE_SETTINGS if is_in_reach else FileRole.SETTINGS_OR_DATA
