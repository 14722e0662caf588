"""Assigns the changed source files and the tests of a submission to their packages."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from posixpath import basename

from cluster.agents.evidence.policy.file_roles import is_single_test, is_test_path
from cluster.agents.policy.ecosystems.packages import FOREIGN_FOLDERS, find_own_package, find_package_folders
from cluster.agents.policy.ecosystems.source_files import is_source_file
from cluster.agents.policy.paths import matches_path_patterns

_TEST_SUPPORT_PATTERNS = (*FOREIGN_FOLDERS, "__init__.py", "conftest.py", "__mocks__")


@dataclass(frozen=True, slots=True)
class SourceLayout:
    """Describes the files of a submission. Links and deleted files are left out, since they cannot be made invalid.

    Attributes:
        packages: It maps each changed file to the folder of its package.
        tests: It maps the folder of a package to its test files. Those that are named like tests come first.
        only_comments: Nothing but comments has changed in these files.
    """

    packages: Mapping[str, str] = field(default_factory=dict)
    tests: Mapping[str, Sequence[str]] = field(default_factory=dict)
    only_comments: Collection[str] = ()


def build_source_layout(
    files: Collection[str], changed: Collection[str], only_comments: Collection[str]
) -> SourceLayout:
    """Build the layout of a submission that has these regular ``files``."""
    folders = find_package_folders(files)
    tests = defaultdict[str, list[str]](list)
    found = (x for x in files if is_source_file(x) and (is_single_test(x) or basename(x) == "tests.py"))
    for path in sorted(found, key=lambda each: (not is_test_path(basename(each)), each)):
        if not matches_path_patterns(_TEST_SUPPORT_PATTERNS, path):
            tests[find_own_package(path, folders)].append(path)
    return SourceLayout({x: find_own_package(x, folders) for x in changed if x in files}, dict(tests), only_comments)
