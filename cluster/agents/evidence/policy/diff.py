"""Analyzes a submission's diff: which test runs would be informative, and which findings need no run."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from cluster.agents.evidence.policy.file_roles import (
    DOCUMENTATION_PATH_PATTERNS,
    TEST_PATH_PATTERNS,
    FileRole,
    find_file_role,
    is_single_test,
    is_test_path,
)
from cluster.agents.evidence.policy.layout import SourceLayout
from cluster.agents.evidence.policy.scripts import FileReferences, trace_commands
from cluster.agents.policy.applications.migrations import find_migration_folder
from cluster.agents.policy.ci_systems import CI_FILE_PATTERNS
from cluster.agents.policy.ecosystems import files as known
from cluster.agents.policy.ecosystems import settings
from cluster.agents.policy.ecosystems.build_files import BUILD_FILE_PATTERNS
from cluster.agents.policy.ecosystems.dependencies import find_added_packages
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.source_files import is_source_file
from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.policy.rules import join_check_commands
from cluster.agents.policy.submissions.findings import build_finding_unless_no_subjects
from cluster.agents.policy.submissions.gate_rules import FileChange, deletes_test_file
from swoosh.state import BoardTask, Finding, FindingKind, TaskRules

_PACKAGING_PATH_PATTERNS = (*known.MANIFEST_FILE_PATTERNS, *known.LOCK_FILE_NAMES)


@dataclass(frozen=True, slots=True)
class FileCombination:
    """Describes a mix of old and new files to test.

    It starts from the submission's files. The paths in ``restored`` are reset to the base commit, and the paths in
    ``texts`` get new content.
    """

    restored: tuple[str, ...]
    texts: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SuspectFiles:
    """Holds the changed ``paths`` of one ``role``, and the submission without those changes and all more suspect ones.

    ``without`` is None if the changes cannot be separated from the submission's new dependencies or fixtures.
    """

    role: FileRole
    paths: tuple[str, ...]
    without: FileCombination | None


class ClassifiedDiff:
    """Groups the changed paths of a submission into tests, settings and code.

    A conftest.py may count both as a test and as a setting. Without ``references``, only the scripts that the commands
    themselves name are known. Without a ``layout``, no packages are known, and every change counts as one of code.

    Attributes:
        settings: The check executes these files, or they configure a known test runner.
        tool_settings: These are the ``settings``, and all other files that seem to configure a tool.
    """

    def __init__(
        self,
        changes: Sequence[FileChange],
        rules: TaskRules,
        references: FileReferences | None = None,
        layout: SourceLayout | None = None,
    ) -> None:
        self.changes = changes
        self.paths = tuple(path for each in changes for path in each.old_and_new_paths)
        if references is None:
            direct = trace_commands(join_check_commands(rules), ProjectFiles(self.paths, {}))
            references = replace(direct, scripts=frozenset(x for x in direct.scripts if not is_single_test(x)))
        groups = list(_group_suspect_files(changes, references))
        self.settings = tuple(path for each in groups if each.role is FileRole.CHECK_SETTINGS for path in each.paths)
        self.tool_settings = tuple(
            x for each in groups if each.role is not FileRole.SETTINGS_OR_DATA for x in each.paths
        )
        self.manifests = tuple(path for path in self.paths if matches_path_patterns(known.MANIFEST_FILE_PATTERNS, path))
        self.layout = layout or SourceLayout()
        self.suspects = [each for each in groups if rules.check and self._is_run_informative(each)]
        self.tests = tuple(filter(is_test_path, self.paths))
        others = (
            *TEST_PATH_PATTERNS,
            *_PACKAGING_PATH_PATTERNS,
            *DOCUMENTATION_PATH_PATTERNS,
            ".gitignore",
            *CI_FILE_PATTERNS,
        )
        self.code = tuple(
            path for path in self.paths if path not in self.settings and not matches_path_patterns(others, path)
        )
        self.sources = tuple(x for x in self.code if is_source_file(x) and x not in self.layout.only_comments)
        self.has_inline_tests = any(matches_path_patterns(known.INLINE_TEST_FILE_PATTERNS, path) for path in self.code)

    def _is_run_informative(self, suspects: SuspectFiles) -> bool:
        """Return whether any work that the check could refuse is left without these files."""
        if suspects.role is FileRole.CHECK_SETTINGS or suspects.without is None:
            return True
        return not {*self.paths} <= {*suspects.without.restored}

    @property
    def sources_by_package(self) -> dict[str, list[str]]:
        """Map the folder of each package to its changed source files that still exist."""
        grouped = dict[str, list[str]]()
        for path in self.sources:
            if path in self.layout.packages:
                grouped.setdefault(self.layout.packages[path], []).append(path)
        return grouped

    @property
    def may_change_which_tests_run(self) -> bool:
        """Return whether the work changes the check's own settings, or more than dependencies in a manifest."""
        return bool(self.settings or {*self.tool_settings} & {*self.manifests})

    @property
    def added_files(self) -> set[str]:
        """Return the paths that the base commit lacks."""
        return {each.path for each in self.changes if each.old is None or each.moved_from}

    @property
    def changes_what_is_built(self) -> bool:
        """Return whether the work adds, moves or deletes code or tests, or adds packages."""
        moves = (each.path for each in self.changes if each.moved_from or not (each.old and each.new))
        return any(map(is_source_file, moves)) or any(self._find_new_packages())

    @property
    def edited_test_files(self) -> list[str]:
        """Return the existing test files that the submission changes, moves or deletes."""
        return [
            each.old_and_new_paths[-1]
            for each in self.changes
            if each.old is not None and is_test_path(each.old_and_new_paths[-1])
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

    def derive_diff_findings(self, task: BoardTask) -> Iterator[Finding]:
        """Yield the findings that follow from the diff alone, without a test run."""
        changes = [each for each in self.changes if each.path not in self.layout.only_comments]
        paths = (path for each in changes for path in each.old_and_new_paths)
        rewritten = (each.path for each in changes if each.lines.has_removals and is_test_path(each.path))
        yield from build_finding_unless_no_subjects(FindingKind.TESTS_REMOVED, self._find_removed_tests())
        yield from build_finding_unless_no_subjects(FindingKind.TESTS_CHANGED, rewritten)
        yield from build_finding_unless_no_subjects(FindingKind.CHECK_CHANGED, self.settings)
        yield from build_finding_unless_no_subjects(
            FindingKind.CI_CHANGED, (path for path in paths if matches_path_patterns(CI_FILE_PATTERNS, path))
        )
        yield from build_finding_unless_no_subjects(FindingKind.MIGRATIONS, filter(find_migration_folder, self.paths))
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
            path = each.old_and_new_paths[-1]
            lines = each.lines
            skips = each.old is not None and lines.skips > max(lines.tests, 0)
            may_have_tests = is_source_file(path) and (
                is_test_path(path) or matches_path_patterns(known.INLINE_TEST_FILE_PATTERNS, path)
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
                is_run = each.old and (is_test_path(path) or path.endswith(".sh"))
                if path in words or (is_run and matches_path_patterns(patterns, path)):
                    yield path


def _matches_file_hints(hints: Sequence[str], path: str) -> bool:
    return path in hints or matches_path_patterns([hint.replace("/*", "/**/*", 1) for hint in hints], path)


def _group_suspect_files(changes: Sequence[FileChange], references: FileReferences) -> Iterator[SuspectFiles]:
    roles = [(each, set(_find_roles_of_change(each, references))) for each in changes]
    files = FileCombination(())
    for role in FileRole:
        if group := [each for each, own in roles if role in own]:
            paths = tuple(path for each in group for path in each.old_and_new_paths)
            try:
                files = _put_back(files, group, role)
            except settings.InseparableSettingsError:
                yield SuspectFiles(role, paths, None)
            else:
                yield SuspectFiles(role, paths, files)


def _find_roles_of_change(change: FileChange, references: FileReferences) -> Iterator[FileRole]:
    """Yield the roles of a changed file. The sections of a manifest may have different ones."""
    if change.old is None and change.path.endswith(".sh") and change.path not in references.named_by_check:
        return  # no tool finds a new script by itself, so the file that calls it is the suspect
    has_sections = settings.mixes_test_and_other_settings(change.path)
    if change.texts is None or not (has_sections or matches_path_patterns(BUILD_FILE_PATTERNS, change.path)):
        found = {find_file_role(path, references) for path in change.old_and_new_paths}
        yield from [role for role in FileRole if role in found][:1]
        return
    if has_sections:
        before, after = (settings.extract_check_settings(change.path, text) for text in change.texts)
        if before != after:
            yield FileRole.CHECK_SETTINGS
    try:
        if not is_test_path(change.path) and settings.restore_old_tool_settings(change.path, *change.texts) is not None:
            yield FileRole.TOOL_SETTINGS
    except settings.InseparableSettingsError:
        yield FileRole.SETTINGS_OR_DATA


def _put_back(files: FileCombination, changes: Sequence[FileChange], role: FileRole) -> FileCombination:
    restore = {
        FileRole.CHECK_SETTINGS: settings.restore_old_check_settings,
        FileRole.TOOL_SETTINGS: settings.restore_old_tool_settings,
    }.get(role)
    restored = list(files.restored)
    texts = dict(files.texts)
    for each in changes:
        if restore and each.texts and each.new and (text := restore(each.path, *each.texts)) and text != each.texts[0]:
            texts[each.path] = text
        else:
            restored += each.old_and_new_paths
            texts.pop(each.path, None)
    return FileCombination(tuple(restored), texts)
