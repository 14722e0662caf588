"""A small project for each package manager. `SOURCE` in a file stands for the address of the local package source."""

import json
from typing import NamedTuple


class Dependency(NamedTuple):
    """How a package is added without a network and with one, and what then shows that the lock file fits."""

    edit: str
    add: str
    test: tuple
    lock_fits: str


class Project(NamedTuple):
    """The number 4 in the file ``code`` is what its test expects. ``lock`` is what its user has run before."""

    program: str
    check: str
    files: dict
    code: str
    lock: str = "true"
    dependency: Dependency | None = None
    is_kept: bool = True


_PACKAGE = {
    "src/atlas/__init__.py": "",
    "src/atlas/sizes.py": "WIDTH = 4\n",
    "tests/test_sizes.py": "from atlas.sizes import WIDTH\n\n\ndef test_width():\n    assert WIDTH == 4\n",
}
_METADATA = '[project]\nname = "atlas"\nversion = "1"\nrequires-python = ">=3.11"\ndependencies = []\n'


def _python(program, check, files, **more):
    return Project(program, check, _PACKAGE | files, "src/atlas/sizes.py", **more)


def _pyproject(requires, backend, rest=""):
    return {
        "pyproject.toml": f'{_METADATA}[build-system]\nrequires = ["{requires}"]\nbuild-backend = "{backend}"\n{rest}'
    }


def _python_dependency(name, tool, lock_fits):
    edit = f"""sed -i 's/^dependencies = ../dependencies = ["{name}"]/' pyproject.toml"""
    test = ("tests/test_new.py", f"import {name}\n\n\ndef test_new():\n    assert {name}\n")
    return Dependency(edit, f"{tool} add {name}", test, f"""{lock_fits} && grep 'name = "{name}"' {tool}.lock""")


def _javascript(program, lock_file, install):
    files = {
        "package.json": json.dumps({"name": "atlas", "version": "1.0.0", "scripts": {"test": "node --test"}}),
        ".npmrc": "registry=SOURCE\naudit=false\nupdate-notifier=false\n",
        "sizes.js": 'require("base");\nexports.WIDTH = 4;\n',
        "sizes.test.js": 'require("node:assert").equal(require("./sizes").WIDTH, 4);\n',
    }
    test = ("new.test.js", 'require("node:assert").equal(require("pad").WIDTH, 4);\n')
    fits = f"{install} && grep pad {lock_file}"
    dependency = Dependency("npm pkg set dependencies.pad=^1.0.0", f"{program} add pad", test, fits)
    return Project(program, f"{program} test", files, "sizes.js", f"{program} add base", dependency)


_SETUPTOOLS = _pyproject("setuptools", "setuptools.build_meta")
_UV_SETTINGS = (
    '[dependency-groups]\ndev = ["pytest"]\n[tool.uv]\nenvironments = ["sys_platform == \'linux\'"]\n'
    'no-index = true\nfind-links = ["SOURCE/wheels/"]\n'
)

PROJECTS = {
    "uv": _python(
        "uv",
        "uv run pytest",
        _pyproject("uv_build", "uv_build", _UV_SETTINGS),
        lock="uv lock",
        dependency=_python_dependency("pad", "uv", "uv lock --check"),
    ),
    "poetry": _python(
        "poetry",
        "poetry run pytest",
        _pyproject("poetry-core", "poetry.core.masonry.api", '[tool.poetry.group.dev.dependencies]\npytest = "*"\n'),
        lock="poetry lock",
        dependency=_python_dependency("six", "poetry", "poetry check --lock"),
    ),
    "pip": _python("python3", ".venv/bin/python -m pytest", {**_SETUPTOOLS, "requirements.txt": "pytest\n"}),
    "tox": _python("tox", "tox -e py", {**_SETUPTOOLS, "tox.ini": "[testenv]\ndeps = pytest\ncommands = pytest\n"}),
    "npm": _javascript("npm", "package-lock.json", "npm ci"),
    "pnpm": _javascript("pnpm", "pnpm-lock.yaml", "pnpm install --frozen-lockfile"),
    "cargo": Project(
        "cargo",
        "cargo test",
        {
            "Cargo.toml": '[package]\nname = "atlas"\nversion = "1.0.0"\nedition = "2021"\n',
            "src/lib.rs": "pub const WIDTH: u32 = 4;\n",
            "tests/sizes.rs": "#[test]\nfn width() {\n    assert_eq!(atlas::WIDTH, 4);\n}\n",
        },
        "src/lib.rs",
        "cargo generate-lockfile",
        is_kept=False,
    ),
    "go": Project(
        "go",
        "go test ./...",
        {
            "go.mod": "module example.org/atlas\n\ngo 1.21\n",
            "sizes.go": "package atlas\n\nconst Width = 4\n",
            "sizes_test.go": 'package atlas\n\nimport "testing"\n\n'
            "func TestWidth(t *testing.T) {\n\tif Width != 4 {\n\t\tt.Fail()\n\t}\n}\n",
        },
        "sizes.go",
        is_kept=False,
    ),
    "cmake": Project(
        "cmake",
        "cmake -B cmake-build && cmake --build cmake-build && ctest --test-dir cmake-build",
        {
            "CMakeLists.txt": "cmake_minimum_required(VERSION 3.20)\nproject(atlas C)\nenable_testing()\n"
            "add_executable(test_sizes sizes.c test_sizes.c)\nadd_test(NAME sizes COMMAND test_sizes)\n",
            "Makefile": "test: example\n\t./example\n\nexample:\n\t$(CC) -o example example.c\n",
            "example.c": "int main(void) { return 0; }\n",
            "sizes.c": "int width = 4;\n",
            "test_sizes.c": "extern int width;\nint main(void) { return width != 4; }\n",
        },
        "sizes.c",
    ),
}
