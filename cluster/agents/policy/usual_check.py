"""Finds the command with which a repository is usually tested, from its committed files.

A target that the project wrote itself (make, just, a script in package.json) comes before the default of a language's
build tool, because it also knows the flags and the other languages of the project.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase

_MAKEFILES = ("GNUmakefile", "makefile", "Makefile")
_JUSTFILES = ("justfile", "Justfile", ".justfile")
_PYTEST_SECTIONS = {"pyproject.toml": "[tool.pytest", "setup.cfg": "[tool:pytest]", "tox.ini": "[pytest]"}
FILES_READ = (*_MAKEFILES, *_JUSTFILES, *_PYTEST_SECTIONS, "package.json", "composer.json")
"""The files whose content matters. Of all others, the name is enough."""

_NODE_TOOLS = re.compile(r"\b(?:npm|npx|pnpm|yarn|bunx?|node_modules)\b")
_NODE_LOCKS = (
    ("pnpm-lock.yaml", "pnpm", "pnpm install --frozen-lockfile"),
    (".yarnrc.yml", "yarn", "yarn install --immutable"),
    ("yarn.lock", "yarn", "yarn install --frozen-lockfile"),
    ("bun.lock", "bun", "bun install --frozen-lockfile"),
    ("bun.lockb", "bun", "bun install --frozen-lockfile"),
    ("package-lock.json", "npm", "npm ci"),
    ("npm-shrinkwrap.json", "npm", "npm ci"),
)
_BUILD_TOOLS = (
    ("Cargo.toml", "cargo test", None),
    ("go.mod", "go test ./...", None),
    ("mvnw", "./mvnw --batch-mode test", None),
    ("pom.xml", "mvn --batch-mode test", None),
    ("gradlew", "./gradlew test", None),
    ("build.gradle", "gradle test", None),
    ("build.gradle.kts", "gradle test", None),
    ("build.sbt", "sbt test", None),
    ("mix.exs", "mix test", "mix deps.get"),
    (".rspec", "bundle exec rspec", "bundle install"),
    ("deno.json", "deno test", None),
    ("Package.swift", "swift test", None),
    ("build.zig", "zig build test", None),
    ("stack.yaml", "stack test", None),
    ("dune-project", "dune test", None),
    ("*.sln", "dotnet test", None),
)
"""A file at the top of the repository, the check that it suggests, and the setup that this check needs."""


@dataclass(frozen=True, slots=True)
class UsualCheck:
    """A test command, the file that suggests it, and the setup command without which it cannot run."""

    command: str
    source: str
    setup: str | None = None


def usual_check(paths: Collection[str], contents: Mapping[str, str]) -> UsualCheck | None:
    """The most likely test command of a repository, or None if nothing suggests one.

    ``paths`` are its committed files, and ``contents`` has the text of those among them that are in ``FILES_READ``.
    """
    finders = (_task_runners, _package_scripts, _python, _build_tools, _python_test_files)
    return next((found for finder in finders for found in finder(paths, contents)), None)


def _task_runners(paths: Collection[str], contents: Mapping[str, str]) -> Iterator[UsualCheck]:
    runners = (
        ("make", _MAKEFILES, r"^(?:[\w./-]+ +)*{}(?: +[\w./-]+)* *:(?!:*=)"),
        ("just", _JUSTFILES, r"^@?{}(?: +(?:\*\$?\w+|[+$]*\w+=\S+))* *:(?!=)"),  # no parameter that must be given
    )
    for target in ("test", "tests", "check"):
        for program, names, rule in runners:
            name = next((each for each in names if each in contents), None)
            if name and re.search(rule.format(target), contents[name], re.MULTILINE):
                setup = _node(paths, contents)[1] if _NODE_TOOLS.search(contents[name]) else None
                yield UsualCheck(f"{program} {target}", name, setup)


def _package_scripts(paths: Collection[str], contents: Mapping[str, str]) -> Iterator[UsualCheck]:
    script = _member(contents.get("package.json", ""), "scripts", "test")
    if isinstance(script, str) and script.strip() and "no test specified" not in script:  # what `npm init` writes
        manager, setup = _node(paths, contents)
        yield UsualCheck("bun run test" if manager == "bun" else f"{manager} test", "package.json", setup)
    if _member(contents.get("composer.json", ""), "scripts", "test"):
        yield UsualCheck("composer test", "composer.json", "composer install --no-interaction")


def _node(paths: Collection[str], contents: Mapping[str, str]) -> tuple[str, str | None]:
    """The package manager of a Node.js project, and the command that installs its dependencies if it has any."""
    for lock, manager, setup in _NODE_LOCKS:
        if lock in paths:
            return manager, setup
    has_any = any(_member(contents.get("package.json", ""), kind) for kind in ("dependencies", "devDependencies"))
    return "npm", "npm install --no-package-lock" if has_any else None


def _python(paths: Collection[str], contents: Mapping[str, str]) -> Iterator[UsualCheck]:
    configured = [name for name, section in _PYTEST_SECTIONS.items() if section in contents.get(name, "")]
    configured += [name for name in ("pytest.ini", "conftest.py", "tests/conftest.py") if name in paths]
    is_locked = "uv.lock" in paths or "poetry.lock" in paths
    if is_locked and (configured or "pytest" in contents.get("pyproject.toml", "")):
        yield _pytest(paths, "pyproject.toml")
    if "[testenv" in contents.get("tox.ini", ""):
        yield UsualCheck("tox -e py", "tox.ini")  # one interpreter: few machines have all that a project supports
    if configured:
        yield _pytest(paths, configured[0])


def _pytest(paths: Collection[str], source: str) -> UsualCheck:
    if "uv.lock" in paths:
        return UsualCheck("uv run pytest", source)
    if "poetry.lock" in paths:
        return UsualCheck("poetry run pytest", source, "poetry install --no-interaction")
    return UsualCheck("python3 -m pytest", source)  # unlike `pytest`, it imports the workspace's code first


def _build_tools(paths: Collection[str], _: Mapping[str, str]) -> Iterator[UsualCheck]:
    top = sorted(path for path in paths if "/" not in path)
    for pattern, command, setup in _BUILD_TOOLS:
        yield from (UsualCheck(command, name, setup) for name in top if fnmatchcase(name, pattern))


def _python_test_files(paths: Collection[str], _: Mapping[str, str]) -> Iterator[UsualCheck]:
    yield from (_pytest(paths, path) for path in sorted(paths) if re.fullmatch(r"(?:tests?/)?test_\w+\.py", path))


def _member(text: str, *names: str) -> object:
    """A nested member of a JSON object; None if it is missing or the text is no JSON."""
    try:
        value = json.loads(text.removeprefix("\ufeff"))
    except (ValueError, RecursionError):
        return None
    for name in names:
        value = value.get(name) if isinstance(value, dict) else None
    return value
