"""Defines the Python ecosystems: uv, Poetry, tox, pip, and pytest in the user's own environment."""

import re
from collections.abc import Mapping
from dataclasses import replace

from cluster.agents.policy.ecosystems.model import (
    Ecosystem,
    KnownTestRunner,
    LanguageConventions,
    PackageInstallRecipe,
    ProjectFiles,
    ToolCache,
    prefix_subcommands_with_program,
)
from cluster.agents.policy.ecosystems.python_layouts import (
    TOP_LEVEL_TEST_PATTERN,
    build_nox_layout,
    find_nox_session,
    list_python_layouts,
)

_PYPROJECT_TOML = "pyproject.toml"
_MANIFEST_FILE_NAMES = (_PYPROJECT_TOML, "setup.py", "setup.cfg")
_REQUIREMENTS_FILE_GLOBS = ("*requirements*.txt", "**/requirements/*.txt", "constraints*.txt")
_TEST_REQUIREMENTS_FILE_PATTERN = re.compile(
    r"requirements(?:[-_./](?:dev|tests?|testing))?\.txt|(?:dev|tests?)[-_/]requirements\.txt"
)
_PYTEST_SECTION_BY_FILE = {_PYPROJECT_TOML: "[tool.pytest", "setup.cfg": "[tool:pytest]", "tox.ini": "[pytest]"}
_BUILD_STEP_PATTERN = re.compile(
    r"ext[-_]modules|cmdclass|cffi_modules|maturin|setuptools[-_]rust|scikit[-_]build|mesonpy|force-include"
    r"|hatch\.build\.[\w.]*hooks\.(?!vcs)|tool\.poetry\.build|^build *= *\"[^\"]*\.py\"|backend-path"
    r"|= *\{(?![^}]*\b(?:editable|develop) *= *true)[^}]*\bpath *=|@ *file:",
    re.MULTILINE,
)
_LOCAL_PACKAGE_PATTERN = re.compile(r"^(?:\.|file:)|@ *file:", re.MULTILINE)
_DEV_TOOL_NAMES = "pytest unittest coverage tox nox ruff black isort flake8 pylint mypy pyright basedpyright ty pyrefly"
_PYTHON_COMMANDS = ("python", "python3", ".venv/bin/python")

PYTHON = LanguageConventions(
    "Python",
    tests=("tests.py",),
    check_settings=(
        *("conftest.py", "pytest.ini", ".pytest.ini", "pytest.toml", ".pytest.toml"),
        *("tox.ini", "tox.toml", "noxfile.py", ".coveragerc"),
    ),
    check_sections={
        _PYPROJECT_TOML: ("tool.pytest", "tool.tox", "tool.coverage"),
        "setup.cfg": ("tool:pytest", "coverage"),
    },
    dependency_sections={_PYPROJECT_TOML: ("project", "dependency-groups", "build-system", "tool.uv", "tool.poetry")},
    generated=(".venv", ".tox", ".nox", "__pycache__", "*.egg-info", ".pytest_cache", ".mypy_cache", ".ruff_cache"),
    tools=(
        *(f"{folder}{tool}" for folder in ("", ".venv/bin/") for tool in _DEV_TOOL_NAMES.split() if tool != "unittest"),
        *(
            command
            for python in _PYTHON_COMMANDS
            for command in prefix_subcommands_with_program(f"{python} -m", _DEV_TOOL_NAMES)
        ),
    ),
    runners=(KnownTestRunner.PYTEST,),
    test_programs=("pytest", "py.test", "unittest", "tox", "nox", "hatch", "manage.py"),
    programs=("coverage",),
    own_setup="venv",
)


def find_pytest_config_file(files: ProjectFiles) -> str | None:
    """Return the name of the file that configures pytest, or None."""
    found = [name for name, section in _PYTEST_SECTION_BY_FILE.items() if section in files.get_file_content(name)]
    found += [name for name in ("pytest.ini", "pytest.toml", "conftest.py", "tests/conftest.py") if name in files.paths]
    return next(iter(found), None)


def _find_file_indicating_pytest_tests(files: ProjectFiles) -> str | None:
    tests = filter(TOP_LEVEL_TEST_PATTERN.fullmatch, sorted(files.paths))
    return find_pytest_config_file(files) or next(tests, None)


def _find_file_indicating_uv_or_poetry_tests(files: ProjectFiles) -> str | None:
    return (
        _PYPROJECT_TOML
        if "pytest" in files.get_file_content(_PYPROJECT_TOML)
        else _find_file_indicating_pytest_tests(files)
    )


def _find_tox_config_file(files: ProjectFiles) -> str | None:
    if "[testenv" in files.get_file_content("tox.ini"):
        return "tox.ini"
    return (
        _PYPROJECT_TOML
        if files.read_config_table(_PYPROJECT_TOML, "tool.tox")
        else files.find_top_level_file("tox.toml")
    )


def _find_file_indicating_pip_tests(files: ProjectFiles) -> str | None:
    return (
        _find_file_indicating_pytest_tests(files)
        if _find_test_requirements_files(files) or _find_extra_with_pytest(files) or _find_test_dependency_group(files)
        else None
    )


def _find_file_indicating_package_tests(files: ProjectFiles) -> str | None:
    return _find_file_indicating_pytest_tests(files) if _is_installable_package(files) else None


def _is_installable_package(files: ProjectFiles) -> bool:
    return "setup.py" in files.paths or bool(files.read_config_table(_PYPROJECT_TOML, "build-system"))


def _find_test_requirements_files(files: ProjectFiles) -> list[str]:
    for_developers = [
        name for name in ("requirements/local.txt", "requirements/development.txt") if name in files.paths
    ]
    return sorted(filter(_TEST_REQUIREMENTS_FILE_PATTERN.fullmatch, files.paths)) or for_developers


def _find_group_with_pytest(groups: Mapping[str, object]) -> str | None:
    """Return the name of the dependency group that contains pytest. Prefer ``dev``, since it also has the linters."""
    names = [name for name, group in groups.items() if re.fullmatch(r"\w[\w.-]*", name) and "'pytest" in repr(group)]
    return min(names, key=lambda name: (name != "dev", not name.startswith("test")), default=None)


def _find_extra_with_pytest(files: ProjectFiles) -> str | None:
    return _find_group_with_pytest(files.read_config_table(_PYPROJECT_TOML, "project.optional-dependencies"))


def _find_test_dependency_group(files: ProjectFiles) -> str | None:
    return _find_group_with_pytest(files.read_config_table(_PYPROJECT_TOML, "dependency-groups"))


def _build_uv_sync_arguments(files: ProjectFiles) -> list[str]:
    members = ["--all-packages"] if files.read_config_table(_PYPROJECT_TOML, "tool.uv.workspace") else []
    if group := _find_test_dependency_group(files):
        return members if group == "dev" else [*members, "--group", group]
    return [*members, "--extra", extra] if (extra := _find_extra_with_pytest(files)) else members


def _build_poetry_install_arguments(files: ProjectFiles) -> list[str]:
    if group := _find_group_with_pytest(files.read_config_table(_PYPROJECT_TOML, "tool.poetry.group")):
        return (
            ["--with", group] if files.read_config_value(_PYPROJECT_TOML, f"tool.poetry.group.{group}.optional") else []
        )
    return ["--extras", extra] if (extra := _find_extra_with_pytest(files)) else []


def _build_application_install_arguments(files: ProjectFiles) -> list[str]:
    return _build_pip_install_arguments(
        ProjectFiles(set(files.paths) - {"setup.py"}, {**files.contents, _PYPROJECT_TOML: ""})
    )


def _build_pip_install_arguments(files: ProjectFiles) -> list[str]:
    words = [word for name in _find_test_requirements_files(files) for word in ("-r", name)]
    # With one hash, pip refuses every requirement that has none.
    if any("--hash=" in files.get_file_content(name) for name in _find_test_requirements_files(files)):
        return words
    words += ["nox"] if find_nox_session(files) else []
    if extra := _find_extra_with_pytest(files):
        return [*words, "-e", f".[{extra}]"]
    words += ["-e", "."] if _is_installable_package(files) else []
    return [*words, "--group", group] if (group := _find_test_dependency_group(files)) else [*words, "pytest"]


def _does_install_build_project(files: ProjectFiles) -> bool:
    """Return whether installing the project's Python dependencies also builds the project's own code.

    Installing a package from a folder of the project counts too, unless the install is editable, because the virtual
    environment then holds a copy of that package.
    """
    texts = files.contents.items()
    return any(_BUILD_STEP_PATTERN.search(text) for path, text in texts if path.endswith(_MANIFEST_FILE_NAMES)) or any(
        _LOCAL_PACKAGE_PATTERN.search(text) for path, text in texts if path.endswith(".txt")
    )


_VENV_SETUP_TEMPLATE = PackageInstallRecipe(
    "",
    folder=".venv",
    inputs=(
        *_MANIFEST_FILE_NAMES,
        *_REQUIREMENTS_FILE_GLOBS,
        ".python-version",
        "uv.toml",
        "poetry.toml",
        "tox.ini",
        "tox.toml",
    ),
    outlines=("/*/__init__.py", "/src/*/__init__.py", "__about__.py", "_version.py", "version.py", "/VERSION*"),
    interpreters=("python3",),
    variables=("PIP_", "UV_", "POETRY_", "TOX", "VIRTUALENV_", "PYENV_VERSION", "SETUPTOOLS_"),
    user_settings=(
        *(".config/pip/pip.conf", ".pip/pip.conf", ".config/uv/uv.toml", ".config/uv/.python-version"),
        *(".config/pypoetry/config.toml", ".pyenv/version"),
    ),
    builds=_does_install_build_project,
    programs=".venv/bin",
)
_PIP_CACHE = ToolCache("pip", "PIP_CACHE_DIR", ".cache/pip")
_VIRTUALENV_CACHE = ToolCache("virtualenv", "VIRTUALENV_OVERRIDE_APP_DATA", ".local/share/virtualenv")

UV = Ecosystem(
    "uv",
    PYTHON,
    program="uv",
    markers=("uv.lock",),
    check="uv run pytest",
    layouts=(*list_python_layouts("uv run python"), build_nox_layout("uvx nox")),
    suite=_find_file_indicating_uv_or_poetry_tests,
    setup=replace(
        _VENV_SETUP_TEMPLATE,
        command="uv sync --compile-bytecode --no-progress",
        arguments=_build_uv_sync_arguments,
        unset=("VIRTUAL_ENV", "UV_PROJECT_ENVIRONMENT"),
    ),
    manifests=(_PYPROJECT_TOML,),
    locks=("uv.lock",),
    is_named=lambda files: "[tool.uv" in files.get_file_content(_PYPROJECT_TOML),
    update_lock="uv lock",
    caches=(
        ToolCache("uv", "UV_CACHE_DIR", ".cache/uv"),
        ToolCache("uv-tools", "UV_TOOL_DIR", ".local/share/uv/tools", only_strict=True),
    ),
    variables={"UV_LINK_MODE": "copy"},  # through a hard link, an agent's edit would change the cache
    offline={"UV_OFFLINE": "1", "UV_NO_SYNC": "1"},
    commands=(
        *prefix_subcommands_with_program("uv", "run add remove sync lock tree export build format venv pip"),
        "uvx",
    ),
)
POETRY = Ecosystem(
    "Poetry",
    PYTHON,
    program="poetry",
    markers=("poetry.lock",),
    check="poetry run pytest",
    layouts=list_python_layouts("poetry run python"),
    suite=_find_file_indicating_uv_or_poetry_tests,
    setup=replace(
        _VENV_SETUP_TEMPLATE,
        command="poetry install --no-ansi --compile --no-interaction",
        arguments=_build_poetry_install_arguments,
        unset=("VIRTUAL_ENV", "CONDA_PREFIX", "POETRY_VIRTUALENVS_CREATE", "POETRY_VIRTUALENVS_IN_PROJECT"),
    ),
    manifests=(_PYPROJECT_TOML,),
    locks=("poetry.lock",),
    is_named=lambda files: "[tool.poetry" in files.get_file_content(_PYPROJECT_TOML),
    update_lock="poetry lock --no-update 2>/dev/null || poetry lock",  # Poetry 1 needs the option, and 2 refuses it
    caches=(ToolCache("poetry", "POETRY_CACHE_DIR", ".cache/pypoetry"), _VIRTUALENV_CACHE),
    variables={"POETRY_VIRTUALENVS_IN_PROJECT": "true"},
    commands=prefix_subcommands_with_program("poetry", "run add remove install sync lock update show check build"),
)
TOX = Ecosystem(
    "tox",
    PYTHON,
    program="tox",
    markers=("tox.ini", "tox.toml", _PYPROJECT_TOML),
    check="tox -e py",  # one interpreter: few machines have all that a project supports
    suite=_find_tox_config_file,
    # The check installs the project's own code again, so it does not matter what the setup has built.
    setup=replace(
        _VENV_SETUP_TEMPLATE,
        command="tox --notest -q -e py",
        folder=".tox",
        builds=lambda _: False,
        programs=None,
        serves_targets=False,
    ),
    manifests=(*_MANIFEST_FILE_NAMES, *_REQUIREMENTS_FILE_GLOBS),
    caches=(_PIP_CACHE, _VIRTUALENV_CACHE),
)
_PIP_SETUP = replace(
    _VENV_SETUP_TEMPLATE,
    command="python3 -m venv --upgrade-deps .venv && .venv/bin/pip --no-input install",  # older ones lack --group
    arguments=_build_pip_install_arguments,
)
PIP = Ecosystem(
    "pip",
    PYTHON,
    program="python3",
    markers=("*requirements*.txt", "requirements", *_MANIFEST_FILE_NAMES),
    check=".venv/bin/python -m pytest",
    suite=_find_file_indicating_pip_tests,
    layouts=list_python_layouts(".venv/bin/python"),
    setup=_PIP_SETUP,
    manifests=(*_MANIFEST_FILE_NAMES, *_REQUIREMENTS_FILE_GLOBS),
    caches=(_PIP_CACHE,),
    commands=(".venv/bin/pip", ".venv/bin/python"),  # a bare `pip` would install into the user's environment
)
PIP_FOR_APPLICATION = replace(
    PIP, markers=("requirements.txt",), setup=replace(_PIP_SETUP, arguments=_build_application_install_arguments)
)
"""Installs only the requirements. Many applications have a pyproject.toml, but cannot be built as a package."""
PIP_FOR_ANY_PACKAGE = replace(
    PIP, suite=_find_file_indicating_package_tests, layouts=(build_nox_layout(".venv/bin/nox"),)
)
"""Describes how pip installs and tests a Python package that does not declare its test dependencies.

It is a fallback: running pytest in the user's own environment is tried first.
"""
PYTEST = Ecosystem(
    "pytest",
    PYTHON,
    program="python3",
    markers=("*.py", "pytest.ini", "pytest.toml", "tox.ini", *_MANIFEST_FILE_NAMES),
    check="python3 -m pytest",  # unlike `pytest`, it imports the workspace's code first
    suite=_find_file_indicating_pytest_tests,
)
