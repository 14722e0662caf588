"""The columns of the table of ecosystems. Patterns of paths are as in .gitignore; see ``policy.paths.matches``."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from fnmatch import filter as matching

from swoosh.text import parse_json, parse_toml


@dataclass(frozen=True, slots=True)
class ProjectFiles:
    """The paths of a project's files, and the text of those whose content matters."""

    paths: Collection[str]
    contents: Mapping[str, str]

    def text(self, name: str) -> str:
        """The content of a file; empty if it is missing."""
        return self.contents.get(name, "")

    def first(self, *patterns: str) -> str | None:
        """The file at the top that fits the earliest of these patterns."""
        top = sorted(path for path in self.paths if "/" not in path)
        return next((name for pattern in patterns for name in matching(top, pattern)), None)

    def section(self, name: str, keys: str) -> object:
        """A member of a JSON or TOML file, such as ``scripts.test``; None if it is missing or the file is malformed."""
        try:
            value = (parse_json if name.endswith(".json") else parse_toml)(self.text(name).removeprefix("\ufeff"))
        except ValueError:
            return None
        for key in keys.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        return value

    def table(self, name: str, keys: str) -> Mapping[str, object]:
        """A section that has members of its own; empty if it is missing or something else."""
        value = self.section(name, keys)
        return value if isinstance(value, dict) else {}


class Runner(StrEnum):
    """A test runner that can report single tests."""

    PYTEST = "pytest"
    NODE = "node"
    JEST = "jest"
    VITEST = "vitest"
    MOCHA = "mocha"
    CARGO = "cargo"
    GO = "go"
    CTEST = "ctest"


@dataclass(frozen=True, slots=True)
class Language:
    """What the ecosystems of one language share.

    Attributes:
        tests: patterns of test files, besides those that all languages use.
        check_settings: patterns of files that only say how the tests run.
        check_sections: {name of a file with several purposes: its sections that say how the tests run}.
        dependency_sections: {name of a manifest: its sections that decide which packages are installed}.
        generated: patterns of what its tools write into a project, which is never an agent's work.
        tools: how the commands of its test runners, linters, formatters and type checkers begin.
        inline_tests: patterns of the files that tests share with the code.
        test_programs: the programs that only run tests.
        programs: other programs which show that a script needs the project's packages.
        own_setup: a word which shows that a Makefile installs those packages itself.
    """

    name: str
    tests: tuple[str, ...] = ()
    check_settings: tuple[str, ...] = ()
    check_sections: Mapping[str, tuple[str, ...]] = field(default_factory=dict, compare=False)
    dependency_sections: Mapping[str, tuple[str, ...]] = field(default_factory=dict, compare=False)
    generated: tuple[str, ...] = ()
    tools: tuple[str, ...] = ()
    runners: tuple[Runner, ...] = ()
    inline_tests: tuple[str, ...] = ()
    test_programs: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()
    own_setup: str | None = None

    def is_used_by(self, script: str) -> bool:
        """Whether a shell script needs the project's packages of this language."""
        return any(_names(script, each) for each in (*self.test_programs, *self.programs))


@dataclass(frozen=True, slots=True)
class Cache:
    """A folder outside the project that a tool writes to, and the environment variable that moves it.

    Attributes:
        name: its name among SWOOSH's caches.
        usual: where it is otherwise, relative to the home folder.
        settings: the user's files in it, which the tool must still find.
        only_strict: it also holds what cannot be downloaded again, so it moves only if it would be read-only.
        option: if the variable is a list of options, the one that names the folder.
    """

    name: str
    variable: str
    usual: str
    settings: tuple[str, ...] = ()
    only_strict: bool = False
    option: str | None = None


@dataclass(frozen=True, slots=True)
class Setup:
    """How packages are installed.

    Attributes:
        command: how the command begins. If ``folder`` is set, this spelling is how SWOOSH recognizes its own choice.
            So it must differ from what a user would type, and from what version 0.7 has stored.
        arguments: what follows it in a given project.
        folder: where it installs. Without one, it only fills a cache, and there is nothing to keep.
        inputs: patterns of the files that it reads, besides manifests and lock files.
        outlines: patterns of the files of which it reads only the names, and a version number.
        interpreters: the other programs on which its result depends.
        variables: how the names of the environment variables begin on which its result depends, in upper case.
        user_settings: the files in the home folder on which its result depends.
        builds: whether it also builds the project's own code, so that its result may depend on any file.
        unset: variables with which the tool would use an environment outside the workspace.
        programs: the folder with the programs that it installs, if that belongs on the PATH.
        serves_targets: whether a Makefile that calls the language's tools finds them afterwards.
    """

    command: str
    arguments: Callable[[ProjectFiles], list[str]] = lambda _: []
    folder: str | None = None
    inputs: tuple[str, ...] = ()
    outlines: tuple[str, ...] = ()
    interpreters: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    user_settings: tuple[str, ...] = ()
    builds: Callable[[ProjectFiles], bool] = lambda _: False
    unset: tuple[str, ...] = ()
    programs: str | None = None
    serves_targets: bool = True


@dataclass(frozen=True, slots=True)
class Ecosystem:
    """A package manager or build tool.

    Attributes:
        program: what must be installed.
        markers: names of files, any of which shows that a project uses it.
        check: its usual test command.
        suite: finds the file which shows that ``check`` has tests to run. Without this, a marker is enough.
        manifests: patterns of the files in which people name dependencies.
        locks: the names of its lock files.
        is_named: whether a project's settings name it, which decides between two lock files.
        update_lock: a shell command that makes the lock file fit the manifests, and upgrades no more than it must.
        variables: defaults for every command in a workspace.
        offline: variables for a command that has no network.
        commands: how the commands begin that an agent ordinarily needs, besides the ``tools`` of the language.
        disturbs_others: another tool misreads its variables, so they are set only in a project that uses it.
    """

    name: str
    language: Language
    program: str
    markers: tuple[str, ...]
    check: str
    suite: Callable[[ProjectFiles], str | None] | None = None
    setup: Setup | None = None
    manifests: tuple[str, ...] = ()
    locks: tuple[str, ...] = ()
    is_named: Callable[[ProjectFiles], bool] = lambda _: False
    update_lock: str | None = None
    caches: tuple[Cache, ...] = ()
    variables: Mapping[str, str] = field(default_factory=dict, compare=False)
    offline: Mapping[str, str] = field(default_factory=dict, compare=False)
    commands: tuple[str, ...] = ()
    disturbs_others: bool = False

    def is_used_by(self, script: str) -> bool:
        """Whether a shell script names its program."""
        return _names(script, self.program)

    def runs_tests(self, script: str) -> bool:
        """Whether a shell script starts one of its test runners."""
        programs = {self.program, self.check.split()[0].removeprefix("./")}
        lines = (line for line in script.splitlines() if any(_names(line, each) for each in programs))
        has_subcommand = any(re.search(r"\s(?:test|verify)(?![\w./])", line) for line in lines)
        return has_subcommand or any(_names(script, each) for each in self.language.test_programs)


def _names(script: str, program: str) -> bool:
    return re.search(rf"(?<![\w.-]){re.escape(program)}(?![\w.-])", script) is not None


def subcommands(program: str, names: str) -> tuple[str, ...]:
    """``PROGRAM NAME`` for each word of ``names``. They are listed so that `publish` and `login` are left out."""
    return tuple(f"{program} {name}" for name in names.split())
