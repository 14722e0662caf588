"""Detects the commands with which a repository is usually set up and tested, from its committed files.

A make or just target that the project wrote itself is preferred to an ecosystem's standard command, because the target
also covers the project's flags and its other languages. A target that does not run the project's test suite, but only
builds an example or runs a linter, is not preferred.
"""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import groupby

from cluster.agents.policy.ecosystems.files import MANIFEST_FILE_PATTERNS, SHARED_LOCK_FILE_NAMES
from cluster.agents.policy.ecosystems.model import Ecosystem, LanguageConventions, ProjectFiles
from cluster.agents.policy.ecosystems.packages import (
    FOREIGN_FOLDERS,
    MODULE_LIST_FILES,
    find_unconfirmed_packages,
    is_built_from_top_level,
    list_packages_with_tests,
)
from cluster.agents.policy.ecosystems.setups import PLAIN_FOLDER_PATTERN, build_setup_command, run_in_folder
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS, TASK_RUNNER_FILES
from cluster.agents.policy.ecosystems.targets import TaskRunnerTarget, find_test_targets
from cluster.agents.policy.paths import matches_path_patterns

_CONTENT_FILE_PATTERNS = (
    *(name for names in TASK_RUNNER_FILES.values() for name in names),
    *MANIFEST_FILE_PATTERNS,
    *SHARED_LOCK_FILE_NAMES,
    *MODULE_LIST_FILES,
    *("tox.ini", "noxfile.py", "tests.py", "CMakeLists.txt"),
)
_AUXILIARY_FOLDERS = (*FOREIGN_FOLDERS, "doc", "docs", "example*")
"""The tests of a project in such a folder say nothing about the repository's own code."""
_FOLDER_DEPTH_MAX = 2
_COMMAND_CHARS_MAX = 1_000
_INVOKED_SCRIPT_PATTERN = re.compile(
    r"(?m)(?:^[ \t@+-]*|[;&|] *|\b(?:(?:ba)?sh|python3?|node|perl|run) +)(?:\./)?([\w./-]+)"
)
_DELEGATING_PROGRAM_PATTERN = re.compile(r"\b(?:make|just|docker|podman)\b")


@dataclass(frozen=True, slots=True)
class DetectedCheckCommand:
    """Holds a detected test command, and the file that suggests it.

    Attributes:
        setup: It is the setup command that must run first.
        missing: It lists the programs that either command needs but that are not installed.
        ignored_locks: It lists the lock files of other package managers for the same packages.
        omitted_suites: These files show tests in other languages, which the command does not run.
        is_standard: The project has its tool's standard layout, so agents certainly need the setup too.
        unconfirmed: These further packages have tests, which the command is not known to run.
    """

    command: str
    source: str
    setup: str | None = None
    missing: tuple[str, ...] = ()
    ignored_locks: tuple[str, ...] = ()
    omitted_suites: tuple[str, ...] = ()
    is_standard: bool = True
    unconfirmed: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _TestSuite:
    """Holds one way to run an ecosystem's tests, and the file that suggests it."""

    ecosystem: Ecosystem
    command: str
    source: str


@dataclass(frozen=True, slots=True)
class _FolderCheck:
    """Holds the command for a project in a folder. The top level's runner may find tests in its own language too."""

    check: DetectedCheckCommand
    has_other_language: bool


def is_content_needed_for_detection(path: str) -> bool:
    """Return whether detecting the test command requires the content of the file at ``path``, and not just its name."""
    return path.count("/") <= _FOLDER_DEPTH_MAX + 1 and matches_path_patterns(_CONTENT_FILE_PATTERNS, path)


def detect_check_commands(files: ProjectFiles, is_installed: Callable[[str], bool]) -> list[DetectedCheckCommand]:
    """Return the most likely test command of a repository, followed by other ways to run the same tests.

    ``files`` also has the paths of folders. The list is empty if nothing suggests a command.
    """
    packages = list_packages_with_tests(files)
    named = []
    for check in _list_check_commands(files, packages, is_installed):
        others = [x for x in packages if not any(source.startswith(f"{x}/") for source in check.omitted_suites)]
        more = find_unconfirmed_packages(check.command, others, files)
        named.append(replace(check, unconfirmed=(*check.unconfirmed, *more)))
    return named


def _list_check_commands(
    files: ProjectFiles, packages: Collection[str], is_installed: Callable[[str], bool]
) -> list[DetectedCheckCommand]:
    used = _list_used_ecosystems(files, is_installed)
    suites = list(_find_test_suites(used, files))
    at_top = _detect_at_top_level(files, used, suites, is_installed)
    if at_top and at_top[0].command in {each.command for each in find_test_targets(files)}:
        return at_top
    tested = {each.ecosystem.language for each in suites}
    unconfirmed = find_unconfirmed_packages(at_top[0].command if at_top else "", packages, files)
    separate = {each for each in unconfirmed if not is_built_from_top_level(each, files)}
    in_folders = _detect_in_folders(files, is_installed, tested, separate)
    if not in_folders:
        return at_top
    combined = [_combine_checks([*at_top[:1], *(each.check for each in in_folders)])]
    usable_at_top = [each for each in at_top if not each.missing]
    usable = [each.check for each in in_folders if not each.check.missing]
    if combined[0].missing and usable and (usable_at_top or not at_top):
        rest = _combine_checks([*usable_at_top[:1], *usable])
        unusable = tuple(each.check.source for each in in_folders if each.check.missing)
        combined.append(replace(rest, omitted_suites=rest.omitted_suites + unusable))
    omitted = tuple(each.check.source for each in in_folders if each.has_other_language)
    partial = [replace(each, omitted_suites=each.omitted_suites + omitted) for each in at_top]
    return [each for each in combined if max(len(each.command), len(each.setup or "")) <= _COMMAND_CHARS_MAX] + partial


def choose_setup_for_command(command: str, files: ProjectFiles) -> str | None:
    """Return the setup that installs the project's packages for a test ``command`` that is not in the table.

    A command that names no known tool, such as a script, may need the packages of any language.
    """
    used = _list_used_ecosystems(files, lambda _: True)
    named = [
        each for each in used if each.is_mentioned_in_script(command) or each.language.is_needed_by_script(command)
    ]
    rows = [each for each in named or used if each.setup and each.setup.serves_targets]
    return _join_setups([next(same) for _, same in groupby(rows, lambda each: each.language)], files)


def _detect_at_top_level(
    files: ProjectFiles, used: Sequence[Ecosystem], suites: Sequence[_TestSuite], is_installed: Callable[[str], bool]
) -> list[DetectedCheckCommand]:
    # Projects of all languages have scripts named test_*.py, but only those in Python declare packages for them.
    languages = {
        each.ecosystem.language
        for each in suites
        if each.ecosystem.setup or not matches_path_patterns(("test_*.py",), each.source)
    }
    suites = [each for each in suites if each.ecosystem.language in languages] or suites
    is_standard = any(_find_file_indicating_tests(each, files) for each in used)

    def found(command: str, source: str, needed: Sequence[Ecosystem]) -> DetectedCheckCommand:
        missing = tuple(each.program for each in needed if not is_installed(each.program))
        ignored = _find_other_managers_lock_files(needed, files)
        return DetectedCheckCommand(command, source, _join_setups(needed, files), missing, ignored)

    for target in find_test_targets(files):
        if not suites or _may_run_test_suite(target, files, used):
            needed = list(_find_required_ecosystems(target, files, used))
            run = {each.language for each in used if each.are_tests_run_by_script(target.script)}
            rest = {x.ecosystem.language: x.source for x in suites if x.ecosystem.language not in run}
            unconfirmed = tuple(rest.values()) if len(languages) > 1 else ()
            checks = [replace(found(target.command, target.source, needed), unconfirmed=unconfirmed)]
            is_optional = needed and not any(each.locks for each in needed)
            return [*checks, replace(checks[0], setup=None, missing=())] if is_optional else checks
    if not suites:
        return []
    first = suites[0].ecosystem
    same = [
        each
        for each in suites
        if (each.ecosystem is first if first.locks else each.ecosystem.language == first.language)
    ]
    checks = [replace(found(each.command, each.source, [each.ecosystem]), is_standard=is_standard) for each in same]
    others = {
        each.ecosystem.language: found(each.command, each.source, [each.ecosystem])
        for each in reversed(suites)
        if each.ecosystem.language != first.language
    }
    omitted = tuple(each.source for each in others.values())
    alone = list({(each.command, each.setup): replace(each, omitted_suites=omitted) for each in checks}.values())
    return [_combine_checks([checks[0], *others.values()]), *alone] if others else alone


def _detect_in_folders(
    files: ProjectFiles, is_installed: Callable[[str], bool], tested: set[LanguageConventions], separate: set[str]
) -> list[_FolderCheck]:
    """Return a command for each project in a folder, such as backend/.

    If its language is ``tested`` at the top level, it must be one of the ``separate`` packages.
    """
    manifests = (path for path in files.contents if matches_path_patterns(MANIFEST_FILE_PATTERNS, path))
    parts = dict[str, _FolderCheck]()
    for folder in sorted({path.rpartition("/")[0] for path in manifests}):
        if (
            not re.fullmatch(PLAIN_FOLDER_PATTERN, folder)
            or folder.count("/") >= _FOLDER_DEPTH_MAX
            or matches_path_patterns(_AUXILIARY_FOLDERS, folder)
            or folder.partition("/")[0] in parts
        ):
            continue
        inside = files.select_folder(folder)
        used = _list_used_ecosystems(inside, is_installed)
        has_other_language = not {each.language for each in used} <= tested
        if not (has_other_language or folder in separate):
            continue
        if found := _detect_at_top_level(inside, used, list(_find_test_suites(used, inside)), is_installed):
            best = min(found, key=lambda each: (bool(each.missing), each.setup is None))
            setup = best.setup and run_in_folder(folder, best.setup)
            command = run_in_folder(folder, best.command)
            source = f"{folder}/{best.source}"
            omitted = tuple(f"{folder}/{each}" for each in best.omitted_suites)
            more = tuple(f"{folder}/{each}" for each in best.unconfirmed)
            check = DetectedCheckCommand(command, source, setup, best.missing, omitted_suites=omitted, unconfirmed=more)
            parts[folder] = _FolderCheck(check, has_other_language)
    return list(parts.values())


def _combine_checks(parts: Sequence[DetectedCheckCommand]) -> DetectedCheckCommand:
    return DetectedCheckCommand(
        " && ".join(each.command for each in parts),
        ", ".join(each.source for each in parts),
        " && ".join(each.setup for each in parts if each.setup) or None,
        tuple(dict.fromkeys(name for each in parts for name in each.missing)),
        tuple(name for each in parts for name in each.ignored_locks),
        tuple(name for each in parts for name in each.omitted_suites),
        is_standard=False,
        unconfirmed=tuple(name for each in parts for name in each.unconfirmed),
    )


def _join_setups(needed: Sequence[Ecosystem], files: ProjectFiles) -> str | None:
    return " && ".join(build_setup_command(each.setup, files) for each in needed if each.setup) or None


def _list_used_ecosystems(files: ProjectFiles, is_installed: Callable[[str], bool]) -> list[Ecosystem]:
    used = [each for each in ECOSYSTEMS if _is_ecosystem_used(each, files)]
    return _sort_ecosystems_by_preference(used, files, is_installed)


def _find_test_suites(used: Sequence[Ecosystem], files: ProjectFiles) -> Iterator[_TestSuite]:
    for each in used:
        source = _find_file_indicating_tests(each, files)
        suites = [_TestSuite(each, each.check, source)] if source else []
        for layout in each.layouts:
            if found := layout.find(files):
                suite = _TestSuite(each, layout.check.format(found.argument), found.source)
                suites.insert(0 if layout.is_preferred else len(suites), suite)
        yield from suites


def _is_ecosystem_used(ecosystem: Ecosystem, files: ProjectFiles) -> bool:
    return ecosystem.fits_lock(files) and bool(
        files.find_top_level_file(*ecosystem.markers)
        or (not ecosystem.setup and ecosystem.suite and ecosystem.suite(files))
    )


def _find_file_indicating_tests(ecosystem: Ecosystem, files: ProjectFiles) -> str | None:
    return ecosystem.suite(files) if ecosystem.suite else files.find_top_level_file(*ecosystem.markers)


def _sort_ecosystems_by_preference(
    used: Sequence[Ecosystem], files: ProjectFiles, is_installed: Callable[[str], bool]
) -> list[Ecosystem]:
    """Sort the ecosystems in ``used`` so that the best source of the project's test command comes first.

    If two package managers both have lock files, prefer the package manager that the project's settings name, and
    otherwise an installed package manager.
    """
    languages = [each.language for each in used]

    def rank(each: Ecosystem) -> tuple[int, bool, bool, bool]:
        place = languages.index(each.language)
        if not each.locks:
            return place, True, False, False
        return place, False, not each.is_named(files), not is_installed(each.program)

    return sorted(used, key=rank)


def _find_other_managers_lock_files(needed: Sequence[Ecosystem], files: ProjectFiles) -> tuple[str, ...]:
    languages = {each.language for each in needed}
    own = {name for each in needed for name in each.locks}
    names = {name for each in ECOSYSTEMS if each.language in languages for name in each.locks}
    return tuple(sorted(name for name in names - own if name in files.paths))


def _may_run_test_suite(target: TaskRunnerTarget, files: ProjectFiles, used: Sequence[Ecosystem]) -> bool:
    """Return whether the make or just ``target`` may run the project's tests.

    It may if it starts a test runner, a script of the project, or a program such as make or docker that could start a
    test runner.
    """
    if _DELEGATING_PROGRAM_PATTERN.search(target.script) or any(
        each.are_tests_run_by_script(target.script) for each in used
    ):
        return True
    return any(word in files.paths for word in _INVOKED_SCRIPT_PATTERN.findall(target.script))


def _find_required_ecosystems(
    target: TaskRunnerTarget, files: ProjectFiles, used: Sequence[Ecosystem]
) -> Iterator[Ecosystem]:
    """Yield the ecosystems that must be set up before the make or just ``target`` can run, one for each language.

    Their setup commands install the programs that the target runs.
    """
    text = files.get_file_content(target.source)
    for language in dict.fromkeys(each.language for each in used):
        rows = [each for each in used if each.language == language and each.setup and each.setup.serves_targets]
        named = [each for each in rows if each.locks and each.is_mentioned_in_script(target.script)]
        if named or (
            language.is_needed_by_script(target.script) and not (language.own_setup and language.own_setup in text)
        ):
            yield from (named or [each for each in rows if each.locks or _find_file_indicating_tests(each, files)])[:1]
