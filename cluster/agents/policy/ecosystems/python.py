"""The rows for Python: uv, Poetry, tox, pip, and pytest in the user's own environment."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace

from cluster.agents.policy.ecosystems.model import Cache, Ecosystem, Language, ProjectFiles, Runner, Setup, subcommands

_PYPROJECT = "pyproject.toml"
_MANIFESTS = (_PYPROJECT, "setup.py", "setup.cfg")
_REQUIREMENTS = ("*requirements*.txt", "**/requirements/*.txt", "constraints*.txt")
_TEST_REQUIREMENTS = re.compile(
    r"requirements(?:[-_./](?:dev|tests?|testing))?\.txt|(?:dev|tests?)[-_/]requirements\.txt"
)
_PYTEST_SECTIONS = {_PYPROJECT: "[tool.pytest", "setup.cfg": "[tool:pytest]", "tox.ini": "[pytest]"}
_BUILD_STEPS = re.compile(
    r"ext[-_]modules|cmdclass|cffi_modules|maturin|setuptools[-_]rust|scikit[-_]build|mesonpy|force-include"
    r"|hatch\.build\.[\w.]*hooks\.(?!vcs)|tool\.poetry\.build|^build *= *\"[^\"]*\.py\"|backend-path"
    r"|= *\{(?![^}]*\b(?:editable|develop) *= *true)[^}]*\bpath *=|@ *file:",
    re.MULTILINE,
)
_LOCAL_PACKAGE = re.compile(r"^(?:\.|file:)|@ *file:", re.MULTILINE)
_TOOLS = "pytest unittest coverage tox nox ruff black isort flake8 pylint mypy pyright basedpyright ty pyrefly"
_PYTHONS = ("python", "python3", ".venv/bin/python")

PYTHON = Language(
    "Python",
    tests=("tests.py",),
    check_settings=(
        *("conftest.py", "pytest.ini", ".pytest.ini", "pytest.toml", ".pytest.toml"),
        *("tox.ini", "tox.toml", "noxfile.py", ".coveragerc"),
    ),
    check_sections={_PYPROJECT: ("tool.pytest", "tool.tox", "tool.coverage"), "setup.cfg": ("tool:pytest", "coverage")},
    dependency_sections={_PYPROJECT: ("project", "dependency-groups", "build-system", "tool.uv", "tool.poetry")},
    generated=(".venv", ".tox", "__pycache__", "*.egg-info", ".pytest_cache", ".mypy_cache", ".ruff_cache"),
    tools=(
        *(f"{folder}{tool}" for folder in ("", ".venv/bin/") for tool in _TOOLS.split() if tool != "unittest"),
        *(command for python in _PYTHONS for command in subcommands(f"{python} -m", _TOOLS)),
    ),
    runners=(Runner.PYTEST,),
    test_programs=("pytest", "py.test", "unittest", "tox", "nox", "hatch", "manage.py"),
    programs=("coverage",),
    own_setup="venv",
)


def pytest_settings(files: ProjectFiles) -> str | None:
    """The file that configures pytest."""
    found = [name for name, section in _PYTEST_SECTIONS.items() if section in files.text(name)]
    found += [name for name in ("pytest.ini", "pytest.toml", "conftest.py", "tests/conftest.py") if name in files.paths]
    return next(iter(found), None)


def _pytest_suite(files: ProjectFiles) -> str | None:
    tests = (path for path in sorted(files.paths) if re.fullmatch(r"(?:tests?/(?:\w+/)*)?test_\w+\.py", path))
    return pytest_settings(files) or next(tests, None)


def _locked_suite(files: ProjectFiles) -> str | None:
    return _PYPROJECT if "pytest" in files.text(_PYPROJECT) else _pytest_suite(files)


def _tox_suite(files: ProjectFiles) -> str | None:
    if "[testenv" in files.text("tox.ini"):
        return "tox.ini"
    return _PYPROJECT if files.table(_PYPROJECT, "tool.tox") else files.first("tox.toml")


def _pip_suite(files: ProjectFiles) -> str | None:
    return _pytest_suite(files) if _requirements(files) or _test_extra(files) or _test_group(files) else None


def _package_suite(files: ProjectFiles) -> str | None:
    return _pytest_suite(files) if _is_package(files) else None


def _is_package(files: ProjectFiles) -> bool:
    return "setup.py" in files.paths or bool(files.table(_PYPROJECT, "build-system"))


def _requirements(files: ProjectFiles) -> list[str]:
    return sorted(filter(_TEST_REQUIREMENTS.fullmatch, files.paths))


def _with_pytest(groups: Mapping[str, object]) -> str | None:
    """The group of dependencies that has pytest. ``dev`` comes first, since it has the linters too."""
    names = [name for name, group in groups.items() if re.fullmatch(r"\w[\w.-]*", name) and "'pytest" in repr(group)]
    return min(names, key=lambda name: (name != "dev", not name.startswith("test")), default=None)


def _test_extra(files: ProjectFiles) -> str | None:
    return _with_pytest(files.table(_PYPROJECT, "project.optional-dependencies"))


def _test_group(files: ProjectFiles) -> str | None:
    return _with_pytest(files.table(_PYPROJECT, "dependency-groups"))


def _uv_arguments(files: ProjectFiles) -> list[str]:
    members = ["--all-packages"] if files.table(_PYPROJECT, "tool.uv.workspace") else []
    if group := _test_group(files):
        return members if group == "dev" else [*members, "--group", group]
    return [*members, "--extra", extra] if (extra := _test_extra(files)) else members


def _poetry_arguments(files: ProjectFiles) -> list[str]:
    if group := _with_pytest(files.table(_PYPROJECT, "tool.poetry.group")):
        return ["--with", group] if files.section(_PYPROJECT, f"tool.poetry.group.{group}.optional") else []
    return ["--extras", extra] if (extra := _test_extra(files)) else []


def _pip_arguments(files: ProjectFiles) -> list[str]:
    words = [word for name in _requirements(files) for word in ("-r", name)]
    if any("--hash=" in files.text(name) for name in _requirements(files)):  # pip then refuses all that has no hash
        return words
    if extra := _test_extra(files):
        return [*words, "-e", f".[{extra}]"]
    words += ["-e", "."] if _is_package(files) else []
    return [*words, "--group", group] if (group := _test_group(files)) else [*words, "pytest"]


def _builds(files: ProjectFiles) -> bool:
    """A package from a folder of the project counts too, unless it is editable: the environment has a copy of it."""
    texts = files.contents.items()
    return any(_BUILD_STEPS.search(text) for path, text in texts if path.endswith(_MANIFESTS)) or any(
        _LOCAL_PACKAGE.search(text) for path, text in texts if path.endswith(".txt")
    )


_IN_VENV = Setup(
    "",
    folder=".venv",
    inputs=(*_MANIFESTS, *_REQUIREMENTS, ".python-version", "uv.toml", "poetry.toml", "tox.ini", "tox.toml"),
    outlines=("/*/__init__.py", "/src/*/__init__.py", "__about__.py", "_version.py", "version.py", "/VERSION*"),
    interpreters=("python3",),
    variables=("PIP_", "UV_", "POETRY_", "TOX", "VIRTUALENV_", "PYENV_VERSION", "SETUPTOOLS_"),
    user_settings=(
        *(".config/pip/pip.conf", ".pip/pip.conf", ".config/uv/uv.toml", ".config/uv/.python-version"),
        *(".config/pypoetry/config.toml", ".pyenv/version"),
    ),
    builds=_builds,
    programs=".venv/bin",
)
_PIP_CACHE = Cache("pip", "PIP_CACHE_DIR", ".cache/pip")
_VIRTUALENV_CACHE = Cache("virtualenv", "VIRTUALENV_OVERRIDE_APP_DATA", ".local/share/virtualenv")

UV = Ecosystem(
    "uv",
    PYTHON,
    program="uv",
    markers=("uv.lock",),
    check="uv run pytest",
    suite=_locked_suite,
    setup=replace(
        _IN_VENV,
        command="uv sync --compile-bytecode --no-progress",
        arguments=_uv_arguments,
        unset=("VIRTUAL_ENV", "UV_PROJECT_ENVIRONMENT"),
    ),
    manifests=(_PYPROJECT,),
    locks=("uv.lock",),
    is_named=lambda files: "[tool.uv" in files.text(_PYPROJECT),
    update_lock="uv lock",
    caches=(
        Cache("uv", "UV_CACHE_DIR", ".cache/uv"),
        Cache("uv-tools", "UV_TOOL_DIR", ".local/share/uv/tools", only_strict=True),
    ),
    variables={"UV_LINK_MODE": "copy"},  # through a hard link, an agent's edit would change the cache
    offline={"UV_OFFLINE": "1", "UV_NO_SYNC": "1"},
    commands=(*subcommands("uv", "run add remove sync lock tree export build format venv pip"), "uvx"),
)
POETRY = Ecosystem(
    "Poetry",
    PYTHON,
    program="poetry",
    markers=("poetry.lock",),
    check="poetry run pytest",
    suite=_locked_suite,
    setup=replace(
        _IN_VENV,
        command="poetry install --no-ansi --compile --no-interaction",
        arguments=_poetry_arguments,
        unset=("VIRTUAL_ENV", "CONDA_PREFIX", "POETRY_VIRTUALENVS_CREATE", "POETRY_VIRTUALENVS_IN_PROJECT"),
    ),
    manifests=(_PYPROJECT,),
    locks=("poetry.lock",),
    is_named=lambda files: "[tool.poetry" in files.text(_PYPROJECT),
    update_lock="poetry lock --no-update 2>/dev/null || poetry lock",  # Poetry 1 needs the option, and 2 refuses it
    caches=(Cache("poetry", "POETRY_CACHE_DIR", ".cache/pypoetry"), _VIRTUALENV_CACHE),
    variables={"POETRY_VIRTUALENVS_IN_PROJECT": "true"},
    commands=subcommands("poetry", "run add remove install sync lock update show check build"),
)
TOX = Ecosystem(
    "tox",
    PYTHON,
    program="tox",
    markers=("tox.ini", "tox.toml", _PYPROJECT),
    check="tox -e py",  # one interpreter: few machines have all that a project supports
    suite=_tox_suite,
    # The check installs the project's own code again, so it does not matter what the setup has built.
    setup=replace(
        _IN_VENV,
        command="tox --notest -q -e py",
        folder=".tox",
        builds=lambda _: False,
        programs=None,
        serves_targets=False,
    ),
    manifests=(*_MANIFESTS, *_REQUIREMENTS),
    caches=(_PIP_CACHE, _VIRTUALENV_CACHE),
)
PIP = Ecosystem(
    "pip",
    PYTHON,
    program="python3",
    markers=("*requirements*.txt", "requirements", *_MANIFESTS),
    check=".venv/bin/python -m pytest",
    suite=_pip_suite,
    setup=replace(
        _IN_VENV,
        command="python3 -m venv --upgrade-deps .venv && .venv/bin/pip --no-input install",  # older ones lack --group
        arguments=_pip_arguments,
    ),
    manifests=(*_MANIFESTS, *_REQUIREMENTS),
    caches=(_PIP_CACHE,),
    commands=(".venv/bin/pip", ".venv/bin/python"),  # a bare `pip` would install into the user's environment
)
PIP_FOR_ANY_PACKAGE = replace(PIP, suite=_package_suite)
"""For a package that does not say what its tests need. The user's own environment is tried first."""
PYTEST = Ecosystem(
    "pytest",
    PYTHON,
    program="python3",
    markers=("*.py", "pytest.ini", "pytest.toml", "tox.ini", *_MANIFESTS),
    check="python3 -m pytest",  # unlike `pytest`, it imports the workspace's code first
    suite=_pytest_suite,
)
