"""Detects the commands with which a repository is usually set up and tested, from its committed files.

A make or just target that the project wrote itself is preferred to an ecosystem's standard command, because the target
also covers the project's flags and its other languages. A target that does not run the project's test suite, but only
builds an example or runs a linter, is not preferred.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from cluster.agents.policy.ecosystems.files import MANIFEST_FILE_PATTERNS, SHARED_LOCK_FILE_NAMES
from cluster.agents.policy.ecosystems.model import Ecosystem, ProjectFiles
from cluster.agents.policy.ecosystems.setups import build_setup_command
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS, TASK_RUNNER_FILES
from cluster.agents.policy.ecosystems.targets import TaskRunnerTarget, find_test_targets
from cluster.agents.policy.paths import matches_path_patterns

_CONTENT_FILE_PATTERNS = (
    *(name for names in TASK_RUNNER_FILES.values() for name in names),
    *MANIFEST_FILE_PATTERNS,
    *SHARED_LOCK_FILE_NAMES,
    "tox.ini",
    "CMakeLists.txt",
)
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
    """

    command: str
    source: str
    setup: str | None = None
    missing: tuple[str, ...] = ()
    ignored_locks: tuple[str, ...] = ()


def is_content_needed_for_detection(path: str) -> bool:
    """Return whether detecting the test command requires the content of the file at ``path``, and not just its name."""
    return (
        ("/" not in path or path.endswith(".txt"))
        and path.count("/") < 2
        and matches_path_patterns(_CONTENT_FILE_PATTERNS, path)
    )


def detect_check_commands(files: ProjectFiles, is_installed: Callable[[str], bool]) -> list[DetectedCheckCommand]:
    """Return the most likely test command of a repository, followed by other ways to run the same tests.

    ``files`` also has the paths of folders. The list is empty if nothing suggests a command.
    """
    used = _sort_ecosystems_by_preference(
        [each for each in ECOSYSTEMS if _is_ecosystem_used(each, files)], files, is_installed
    )
    suites = [(each, source) for each in used if (source := _find_file_indicating_tests(each, files))]
    suites.sort(
        key=lambda suite: matches_path_patterns(("test_*.py",), suite[1])
    )  # projects of all languages have such scripts

    def found(command: str, source: str, needed: Sequence[Ecosystem]) -> DetectedCheckCommand:
        setup = " && ".join(build_setup_command(each.setup, files) for each in needed if each.setup)
        missing = tuple(each.program for each in needed if not is_installed(each.program))
        return DetectedCheckCommand(
            command, source, setup or None, missing, _find_other_managers_lock_files(needed, files)
        )

    for target in find_test_targets(files):
        if not suites or _may_run_test_suite(target, files, used):
            needed = list(_find_required_ecosystems(target, files, used))
            checks = [found(target.command, target.source, needed)]
            is_optional = needed and not any(each.locks for each in needed)
            return [*checks, replace(checks[0], setup=None, missing=())] if is_optional else checks
    if not suites:
        return []
    first = suites[0][0]
    same = suites[:1] if first.locks else [suite for suite in suites if suite[0].language == first.language]
    return list({each.check: found(each.check, source, [each]) for each, source in same}.values())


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
    languages, own = {each.language for each in needed}, {name for each in needed for name in each.locks}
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
