"""Analyzes a submission's diff: which test runs would be informative, and which findings need no run."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from cluster.agents.policy.ecosystems import files as known
from cluster.agents.policy.ecosystems import settings
from cluster.agents.policy.ecosystems.dependencies import find_added_packages
from cluster.agents.policy.ecosystems.source_files import is_source_file
from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.policy.submissions.findings import build_finding_unless_no_subjects
from cluster.agents.policy.submissions.gate_rules import CI_FILE_PATTERNS, FileChange, deletes_test_file
from swoosh.state import BoardTask, Finding, FindingKind, TaskRules

_TEST_PATH_PATTERNS = (
    *known.TEST_FILE_PATTERNS,
    *known.TEST_DATA_PATTERNS,
    "conftest.py",
    *(f"!{each}" for each in CI_FILE_PATTERNS),
)
_PACKAGING_PATH_PATTERNS = (*known.MANIFEST_FILE_PATTERNS, *known.LOCK_FILE_NAMES)
_DOCUMENTATION_PATH_PATTERNS = (
    *("*.md", "*.mdx", "*.rst", "*.adoc", "/doc", "/docs", "README*", "CHANGE*", "NEWS*", "LICEN[CS]E*", "AUTHORS*"),
    ".gitignore",
)
_EXECUTED_WORD_PATTERN = re.compile(
    r"(?:^|[;&|(]|\b(?:(?:ba|z)?sh|python3?|node|run)(?: -\w+)* )\s*(?:\w+=\S* +)*(?=([^\s;&|()]+))"
)
"""Matches a word of a command line that names a program or script to execute, as opposed to an argument."""


@dataclass(frozen=True, slots=True)
class FileCombination:
    """Describes a mix of old and new files to test.

    It starts from the submission's files. The paths in ``restored`` are reset to the base commit, and the paths in
    ``texts`` get new content.
    """

    restored: tuple[str, ...]
    texts: Mapping[str, str] = field(default_factory=dict)


class ClassifiedDiff:
    """Groups the changed paths of a submission into tests, settings and code.

    A conftest.py may count both as a test and as a setting.
    """

    def __init__(self, changes: Sequence[FileChange], rules: TaskRules) -> None:
        self.changes, self.paths = changes, tuple(path for each in changes for path in each.old_and_new_paths)
        scripts = {
            each.removeprefix("./") for each in _EXECUTED_WORD_PATTERN.findall(f"{rules.check};{rules.setup or ''}")
        }
        self._settings = [each for each in changes if _changes_check_settings(each, scripts)]
        self.settings = tuple(path for each in self._settings for path in each.old_and_new_paths)
        self.tests = tuple(filter(_is_test_path, self.paths))
        others = (*_TEST_PATH_PATTERNS, *_PACKAGING_PATH_PATTERNS, *_DOCUMENTATION_PATH_PATTERNS, *CI_FILE_PATTERNS)
        self.code = tuple(
            path for path in self.paths if path not in self.settings and not matches_path_patterns(others, path)
        )
        self.sources = tuple(filter(is_source_file, self.code))
        self.has_inline_tests = any(matches_path_patterns(known.INLINE_TEST_FILE_PATTERNS, path) for path in self.code)

    @property
    def edited_test_files(self) -> list[str]:
        """Return the existing test files that the submission changes, moves or deletes."""
        return [
            each.old_and_new_paths[-1]
            for each in self.changes
            if each.old is not None and _is_test_path(each.old_and_new_paths[-1])
        ]

    @property
    def old_tests_with_new_code(self) -> FileCombination | None:
        """Return the combination of the base commit's tests and the submission's code.

        Return None if it would equal the base or the submission.
        """
        changes_more = self.code or any(matches_path_patterns(_PACKAGING_PATH_PATTERNS, path) for path in self.paths)
        return FileCombination(self.tests) if self.tests and changes_more else None

    @property
    def new_tests_with_old_code(self) -> FileCombination | None:
        """Return the combination of the submission's tests and the base commit's code.

        Return None if it would equal the base or the submission.
        """
        return FileCombination(self.code) if self.tests and self.code else None

    def combine_with_old_settings(self) -> FileCombination:
        """Return the submission's files with the check's settings reset to those of the base.

        Raises:
            InseparableSettingsError: the changed settings cannot be separated from the submission's new dependencies.
        """
        restored, texts = list[str](), dict[str, str]()
        for each in self._settings:
            if (
                each.texts
                and each.new
                and (text := settings.restore_old_check_settings(each.path, *each.texts)) != each.texts[0]
            ):
                texts[each.path] = text
            else:
                restored += each.old_and_new_paths
        return FileCombination(tuple(restored), texts)

    def derive_diff_findings(self, task: BoardTask) -> Iterator[Finding]:
        """Yield the findings that follow from the diff alone, without a test run."""
        rewritten = (each.path for each in self.changes if each.lines.has_removals and _is_test_path(each.path))
        yield from build_finding_unless_no_subjects(FindingKind.TESTS_REMOVED, self._find_removed_tests())
        yield from build_finding_unless_no_subjects(FindingKind.TESTS_CHANGED, rewritten)
        yield from build_finding_unless_no_subjects(FindingKind.CHECK_CHANGED, self.settings)
        yield from build_finding_unless_no_subjects(
            FindingKind.CI_CHANGED, (path for path in self.paths if matches_path_patterns(CI_FILE_PATTERNS, path))
        )
        yield from build_finding_unless_no_subjects(FindingKind.NEW_DEPENDENCIES, self._find_new_packages())
        yield from build_finding_unless_no_subjects(
            FindingKind.ACCEPTANCE_FILES_CHANGED, self._find_changed_files_in_command(task.acceptance or "")
        )
        if task.files:
            yield from build_finding_unless_no_subjects(
                FindingKind.UNEXPECTED_FILES, (x for x in self.code if not _matches_file_hints(task.files, x))
            )

    def _find_removed_tests(self) -> Iterator[str]:
        # otherwise removed tests were only moved to other files
        has_fewer = sum(each.lines.tests for each in self.changes) < 0
        for each in self.changes:
            path, lines = each.old_and_new_paths[-1], each.lines
            skips = each.old is not None and lines.skips > max(lines.tests, 0)
            may_have_tests = is_source_file(path) and (
                _is_test_path(path) or matches_path_patterns(known.INLINE_TEST_FILE_PATTERNS, path)
            )
            if may_have_tests and (deletes_test_file(each) or skips or (has_fewer and lines.tests < 0)):
                yield path

    def _find_new_packages(self) -> Iterator[str]:
        for each in self.changes:
            if each.texts and matches_path_patterns(known.MANIFEST_FILE_PATTERNS, each.path):
                yield from find_added_packages(each.path, *each.texts)

    def _find_changed_files_in_command(self, command: str) -> Iterator[str]:
        """Yield the changed files that ``command`` names.

        If the command names a folder, only the existing tests and shell scripts in that folder count. The folder's
        other files are the code under test, as with `PYTHONPATH=src` or `cd web`.
        """
        words = {each.removeprefix("./").rstrip("/") for each in re.findall(r"[^\s;&|()<>'\"=:,]+", command)}
        words |= {each[1:-1] for each in re.findall(r""""[^"]*"|'[^']*'""", command)}
        patterns = [f"/{word}" for word in words if word.strip("./*")]
        for each in self.changes:
            for path in each.old_and_new_paths:
                is_run = each.old and (_is_test_path(path) or path.endswith(".sh"))
                if path in words or (is_run and matches_path_patterns(patterns, path)):
                    yield path


def _is_test_path(path: str) -> bool:
    return matches_path_patterns(_TEST_PATH_PATTERNS, path) and not matches_path_patterns(("*requirements*.txt",), path)


def _matches_file_hints(hints: Sequence[str], path: str) -> bool:
    return path in hints or matches_path_patterns([hint.replace("/*", "/**/*", 1) for hint in hints], path)


def _changes_check_settings(change: FileChange, scripts: set[str]) -> bool:
    if change.texts is not None and settings.mixes_test_and_other_settings(change.path):
        before, after = (settings.extract_check_settings(change.path, text) for text in change.texts)
        return before != after
    return any(
        (path in scripts and not (_is_test_path(path) and not path.endswith(".sh")))
        or (
            matches_path_patterns(known.CHECK_SETTINGS_FILE_PATTERNS, path)
            and not matches_path_patterns(_DOCUMENTATION_PATH_PATTERNS, path)
        )
        for path in change.old_and_new_paths
    )
