"""Defines the types that make up the table of ecosystems. Path patterns work as in .gitignore; see ``policy.paths``."""

import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from fnmatch import filter as matching

from swoosh.text import parse_json, parse_toml


@dataclass(frozen=True, slots=True)
class ProjectFiles:
    """Holds the paths of a project's files, and the text of those whose content is needed."""

    paths: Collection[str]
    contents: Mapping[str, str]

    def get_file_content(self, name: str) -> str:
        """Return the content of a file, or an empty string if it is missing."""
        return self.contents.get(name, "")

    def select_folder(self, folder: str) -> ProjectFiles:
        """Return the files below ``folder``, with paths that are relative to it."""
        start = f"{folder}/"
        return ProjectFiles(
            {path.removeprefix(start) for path in self.paths if path.startswith(start)},
            {path.removeprefix(start): text for path, text in self.contents.items() if path.startswith(start)},
        )

    def find_top_level_file(self, *patterns: str) -> str | None:
        """Return the project's top-level file that matches the earliest of ``patterns``, or None if no file matches."""
        top = sorted(path for path in self.paths if "/" not in path)
        return next((name for pattern in patterns for name in matching(top, pattern)), None)

    def read_config_value(self, name: str, keys: str) -> object:
        """Return the value at a dotted key, such as ``scripts.test``, in a JSON or TOML file.

        Return None if it is missing or the file is malformed.
        """
        try:
            value = (parse_json if name.endswith(".json") else parse_toml)(
                self.get_file_content(name).removeprefix("\ufeff")
            )
        except ValueError:
            return None
        for key in keys.split("."):
            value = value.get(key) if isinstance(value, dict) else None
        return value

    def read_config_table(self, name: str, keys: str) -> Mapping[str, object]:
        """Return the table at the dotted key ``keys`` in the JSON or TOML file ``name``.

        Return an empty mapping if the value is missing or is not a table.
        """
        value = self.read_config_value(name, keys)
        return value if isinstance(value, dict) else {}


class KnownTestRunner(StrEnum):
    """Names a test runner that can report the results of individual tests."""

    PYTEST = "pytest"
    UNITTEST = "unittest"
    NODE = "node"
    JEST = "jest"
    VITEST = "vitest"
    MOCHA = "mocha"
    CARGO = "cargo"
    GO = "go"
    CTEST = "ctest"
    MAVEN = "mvn"
    GRADLE = "gradle"


@dataclass(frozen=True, slots=True)
class LanguageConventions:
    """Describes the conventions that all ecosystems of one programming language share.

    Attributes:
        tests: These patterns match test files, besides those that all languages use.
        check_settings: These patterns match files that only configure the tests.
        check_sections: It maps the name of a multi-purpose file to its sections that configure the tests.
        dependency_sections: It maps the name of a manifest to its sections that decide which packages are installed.
        generated: These patterns match files that tools generate, which are never an agent's work.
        tools: These are the command prefixes of test runners, linters, formatters and type checkers.
        inline_tests: These patterns match files that contain both code and tests.
        test_programs: These programs only run tests.
        programs: These other programs show that a script needs the project's packages.
        own_setup: This word shows that a Makefile installs those packages itself.
    """

    name: str
    tests: tuple[str, ...] = ()
    check_settings: tuple[str, ...] = ()
    check_sections: Mapping[str, tuple[str, ...]] = field(default_factory=dict, compare=False)
    dependency_sections: Mapping[str, tuple[str, ...]] = field(default_factory=dict, compare=False)
    generated: tuple[str, ...] = ()
    tools: tuple[str, ...] = ()
    runners: tuple[KnownTestRunner, ...] = ()
    inline_tests: tuple[str, ...] = ()
    test_programs: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()
    own_setup: str | None = None

    def is_needed_by_script(self, script: str) -> bool:
        """Return whether a shell script needs the project's packages for this language."""
        return any(_mentions_program(script, each) for each in (*self.test_programs, *self.programs))


@dataclass(frozen=True, slots=True)
class ToolCache:
    """Describes a folder outside the project that a tool writes to, and the environment variable that relocates it.

    Attributes:
        name: It identifies the folder among SWOOSH's caches.
        usual: It is the default location, relative to the home folder.
        settings: These are the user's files in it, which the tool must still find.
        only_strict: It also holds data that cannot be downloaded again, so it moves only if it would be read-only.
        option: If the variable is a list of options, this option names the folder.
    """

    name: str
    variable: str
    usual: str
    settings: tuple[str, ...] = ()
    only_strict: bool = False
    option: str | None = None


@dataclass(frozen=True, slots=True)
class PackageInstallRecipe:
    """Describes how an ecosystem installs a project's packages.

    Attributes:
        command: It is the start of the command. If ``folder`` is set, SWOOSH recognizes its own choice by this
            spelling.
        So it must differ from what a user would type, and from what version 0.7 has stored.
        arguments: It returns the rest of the command for a given project.
        folder: Packages are installed there. Without one, the command only fills a cache, and there is nothing to keep.
        inputs: These patterns match the files that it reads, besides manifests and lock files.
        outlines: These patterns match the files of which it reads only the names and a version number.
        interpreters: Its result also depends on these programs.
        variables: Its result depends on environment variables with these upper-case prefixes.
        user_settings: Its result depends on these files in the home folder.
        builds: It says whether the project's own code is built too, so that the result may depend on any file.
        unset: These variables would make the tool use an environment outside the workspace.
        programs: It is the folder of the installed programs, if that belongs on the PATH.
        serves_targets: It says whether a Makefile that calls the language's tools finds them afterwards.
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
class LayoutMatch:
    """Holds the file ``source`` that shows a project's layout, and the ``argument`` for that layout's command."""

    source: str
    argument: str = ""


@dataclass(frozen=True, slots=True)
class ProjectLayout:
    """Describes a kind of project, such as a monorepo, whose tests the usual command of its ecosystem may not run.

    Attributes:
        check: It is the test command, with ``{0}`` where the argument of a match goes.
        find: It returns a match if a project has this layout.
        is_preferred: The command is tried before the usual one.
    """

    name: str
    check: str
    find: Callable[[ProjectFiles], LayoutMatch | None]
    is_preferred: bool = False


@dataclass(frozen=True, slots=True)
class Ecosystem:
    """Describes a package manager or build tool.

    Attributes:
        program: This program must be installed.
        markers: Any of these file names shows that a project uses it.
        check: It is the usual test command.
        suite: It finds the file which shows that ``check`` has tests to run. Without it, a marker is enough.
        layouts: These kinds of projects have test commands of their own.
        manifests: These patterns match the files in which people declare dependencies.
        locks: These are the names of its lock files.
        fits_lock: It says whether a project's lock file has this tool's format, if another tool uses the same name.
        is_named: It says whether a project's settings name this tool, which decides between two lock files.
        update_lock: This shell command makes the lock file match the manifests, and upgrades no more than it must.
        variables: These are the default variables for every command in a workspace.
        offline: These variables are set for a command that has no network.
        commands: These are the command prefixes that an agent usually needs, besides the language's ``tools``.
        disturbs_others: Another tool misreads its variables, so they are set only in a project that uses it.
    """

    name: str
    language: LanguageConventions
    program: str
    markers: tuple[str, ...]
    check: str
    suite: Callable[[ProjectFiles], str | None] | None = None
    layouts: tuple[ProjectLayout, ...] = ()
    setup: PackageInstallRecipe | None = None
    manifests: tuple[str, ...] = ()
    locks: tuple[str, ...] = ()
    fits_lock: Callable[[ProjectFiles], bool] = lambda _: True
    is_named: Callable[[ProjectFiles], bool] = lambda _: False
    update_lock: str | None = None
    caches: tuple[ToolCache, ...] = ()
    variables: Mapping[str, str] = field(default_factory=dict, compare=False)
    offline: Mapping[str, str] = field(default_factory=dict, compare=False)
    commands: tuple[str, ...] = ()
    disturbs_others: bool = False

    def is_mentioned_in_script(self, script: str) -> bool:
        """Return whether a shell script mentions this ecosystem's program."""
        return _mentions_program(script, self.program)

    def are_tests_run_by_script(self, script: str) -> bool:
        """Return whether a shell script starts one of this ecosystem's test runners."""
        programs = {self.program, self.check.split()[0].removeprefix("./")}
        lines = (line for line in script.splitlines() if any(_mentions_program(line, each) for each in programs))
        has_subcommand = any(re.search(r"\s(?:test|verify)(?![\w./])", line) for line in lines)
        return has_subcommand or any(_mentions_program(script, each) for each in self.language.test_programs)


def _mentions_program(script: str, program: str) -> bool:
    return re.search(rf"(?<![\w.-]){re.escape(program)}(?![\w.-])", script) is not None


def prefix_subcommands_with_program(program: str, names: str) -> tuple[str, ...]:
    """Return the command ``PROGRAM NAME`` for each word of ``names``.

    An agent's allowed subcommands are listed individually, so that subcommands such as `publish` and `login` are not
    allowed.
    """
    return tuple(f"{program} {name}" for name in names.split())
