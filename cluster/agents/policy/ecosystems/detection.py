"""Finds the commands with which a repository is usually set up and tested, from its committed files.

A target that the project wrote itself (make, just) comes before the command of an ecosystem, because it also knows the
flags and the other languages of the project. That does not hold for a target which leaves out the project's suite, as
one does that only builds an example or runs a linter.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from cluster.agents.policy.ecosystems.files import MANIFESTS
from cluster.agents.policy.ecosystems.model import Ecosystem, ProjectFiles
from cluster.agents.policy.ecosystems.setups import setup_command
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS, TASK_RUNNERS
from cluster.agents.policy.ecosystems.targets import Target, suite_targets
from cluster.agents.policy.paths import matches

_FILES_READ = (*(name for names in TASK_RUNNERS.values() for name in names), *MANIFESTS, "tox.ini", "CMakeLists.txt")
_SCRIPT = re.compile(r"(?m)(?:^[ \t@+-]*|[;&|] *|\b(?:(?:ba)?sh|python3?|node|perl|run) +)(?:\./)?([\w./-]+)")
_DELEGATES = re.compile(r"\b(?:make|just|docker|podman)\b")


@dataclass(frozen=True, slots=True)
class UsualCheck:
    """A test command, and the file that suggests it.

    Attributes:
        setup: the setup command without which it cannot run.
        missing: the programs that either needs and that are not installed.
        ignored_locks: the lock files of other package managers for the same packages.
    """

    command: str
    source: str
    setup: str | None = None
    missing: tuple[str, ...] = ()
    ignored_locks: tuple[str, ...] = ()


def is_read(path: str) -> bool:
    """Whether the content of a file matters here. Of all others, the name is enough."""
    return ("/" not in path or path.endswith(".txt")) and path.count("/") < 2 and matches(_FILES_READ, path)


def usual_checks(files: ProjectFiles, is_installed: Callable[[str], bool]) -> list[UsualCheck]:
    """The likeliest test command of a repository, followed by other ways to run the same tests.

    ``files`` has the paths of folders too. The list is empty if nothing suggests a command.
    """
    used = _in_order([each for each in ECOSYSTEMS if _is_used(each, files)], files, is_installed)
    suites = [(each, source) for each in used if (source := _suite(each, files))]
    suites.sort(key=lambda suite: matches(("test_*.py",), suite[1]))  # projects of all languages have such scripts

    def found(command: str, source: str, needed: Sequence[Ecosystem]) -> UsualCheck:
        setup = " && ".join(setup_command(each.setup, files) for each in needed if each.setup)
        missing = tuple(each.program for each in needed if not is_installed(each.program))
        return UsualCheck(command, source, setup or None, missing, _ignored_locks(needed, files))

    for target in suite_targets(files):
        if not suites or _runs_a_suite(target, files, used):
            needed = list(_needed_by(target, files, used))
            checks = [found(target.command, target.source, needed)]
            is_optional = needed and not any(each.locks for each in needed)
            return [*checks, replace(checks[0], setup=None, missing=())] if is_optional else checks
    if not suites:
        return []
    first = suites[0][0]
    same = suites[:1] if first.locks else [suite for suite in suites if suite[0].language == first.language]
    return list({each.check: found(each.check, source, [each]) for each, source in same}.values())


def _is_used(ecosystem: Ecosystem, files: ProjectFiles) -> bool:
    return bool(files.first(*ecosystem.markers) or (not ecosystem.setup and ecosystem.suite and ecosystem.suite(files)))


def _suite(ecosystem: Ecosystem, files: ProjectFiles) -> str | None:
    return ecosystem.suite(files) if ecosystem.suite else files.first(*ecosystem.markers)


def _in_order(used: Sequence[Ecosystem], files: ProjectFiles, is_installed: Callable[[str], bool]) -> list[Ecosystem]:
    """Of two package managers with lock files, the one that the project names wins, and else one that is installed."""
    languages = [each.language for each in used]

    def rank(each: Ecosystem) -> tuple[int, bool, bool, bool]:
        place = languages.index(each.language)
        if not each.locks:
            return place, True, False, False
        return place, False, not each.is_named(files), not is_installed(each.program)

    return sorted(used, key=rank)


def _ignored_locks(needed: Sequence[Ecosystem], files: ProjectFiles) -> tuple[str, ...]:
    languages, own = {each.language for each in needed}, {name for each in needed for name in each.locks}
    names = {name for each in ECOSYSTEMS if each.language in languages for name in each.locks}
    return tuple(sorted(name for name in names - own if name in files.paths))


def _runs_a_suite(target: Target, files: ProjectFiles, used: Sequence[Ecosystem]) -> bool:
    """Whether it starts a test runner, or a script of the project's, or anything else that may start one."""
    if _DELEGATES.search(target.script) or any(each.runs_tests(target.script) for each in used):
        return True
    return any(word in files.paths for word in _SCRIPT.findall(target.script))


def _needed_by(target: Target, files: ProjectFiles, used: Sequence[Ecosystem]) -> Iterator[Ecosystem]:
    """For each language, the ecosystem that installs what the target runs."""
    text = files.text(target.source)
    for language in dict.fromkeys(each.language for each in used):
        rows = [each for each in used if each.language == language and each.setup and each.setup.serves_targets]
        named = [each for each in rows if each.locks and each.is_used_by(target.script)]
        if named or (language.is_used_by(target.script) and not (language.own_setup and language.own_setup in text)):
            yield from (named or [each for each in rows if each.locks or _suite(each, files)])[:1]
