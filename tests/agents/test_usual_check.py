"""The usual test command of a repository is found from its files."""

import json

import pytest

from cluster.agents.policy.usual_check import FILES_READ, usual_check

JEST = json.dumps({"scripts": {"test": "jest"}, "devDependencies": {"jest": "30"}})
PLACEHOLDER = json.dumps({"scripts": {"test": 'echo "Error: no test specified" && exit 1'}})
PYTEST = "[tool.pytest.ini_options]\n"


def found_in(files):
    return usual_check(files.keys(), {name: text for name, text in files.items() if name in FILES_READ})


@pytest.mark.parametrize(
    ("files", "command", "setup"),
    [
        ({"Makefile": "build:\n\tcc\ntest: build\n\t./run\n", "go.mod": ""}, "make test", None),
        ({"Makefile": "lint test:\n\t./run\n"}, "make test", None),
        ({"Makefile": "check:\n\tlint\n", "justfile": "test *flags:\n  run\n"}, "just test", None),
        ({"GNUmakefile": "check::\n\t./run\n", "Makefile": "test:\n"}, "make check", None),
        ({"Makefile": "test:\n\tnpx jest\n", "package-lock.json": ""}, "make test", "npm ci"),
        ({"Makefile": "test:\n\tgo test\n", "package-lock.json": ""}, "make test", None),
        ({"package.json": JEST, "package-lock.json": ""}, "npm test", "npm ci"),
        ({"package.json": JEST}, "npm test", "npm install --no-package-lock"),
        ({"package.json": '{"scripts": {"test": "node --test"}}'}, "npm test", None),
        ({"package.json": JEST, "pnpm-lock.yaml": ""}, "pnpm test", "pnpm install --frozen-lockfile"),
        ({"package.json": JEST, "yarn.lock": ""}, "yarn test", "yarn install --frozen-lockfile"),
        ({"package.json": JEST, "yarn.lock": "", ".yarnrc.yml": ""}, "yarn test", "yarn install --immutable"),
        ({"package.json": JEST, "bun.lock": ""}, "bun run test", "bun install --frozen-lockfile"),
        ({"package.json": PLACEHOLDER, "Cargo.toml": ""}, "cargo test", None),
        ({"pyproject.toml": PYTEST}, "python3 -m pytest", None),
        ({"pyproject.toml": 'dev = ["pytest"]', "uv.lock": "", "tox.ini": "[testenv]"}, "uv run pytest", None),
        ({"pyproject.toml": PYTEST, "poetry.lock": ""}, "poetry run pytest", "poetry install --no-interaction"),
        ({"tox.ini": "[tox]\n[testenv]\n[pytest]\n"}, "tox -e py", None),
        ({"tests/test_parser.py": ""}, "python3 -m pytest", None),
        ({"tests/test_bindings.py": "", "go.mod": ""}, "go test ./...", None),
        ({"pom.xml": "", "mvnw": ""}, "./mvnw --batch-mode test", None),
        ({"build.gradle.kts": "", "gradlew": ""}, "./gradlew test", None),
        ({"mix.exs": ""}, "mix test", "mix deps.get"),
        ({"Atlas.sln": ""}, "dotnet test", None),
    ],
)
def test_a_check_is_found_with_the_setup_that_it_needs(files, command, setup):
    found = found_in(files)
    assert (found.command, found.setup) == (command, setup)
    assert found.source in files


@pytest.mark.parametrize(
    "files",
    [
        {},
        {"Makefile": ".PHONY: test\ntest := 1\ntest ::= 1\nunit-test:\ntest-all:\n# test:\nall: test\n\ttest: x\n"},
        {"justfile": "test name:\n  run\ntest := 'x'\n"},
        {"package.json": PLACEHOLDER, "package-lock.json": ""},
        {"package.json": "{"},
        {"package.json": '{"scripts": ["test"]}'},
        {"package.json": "[" * 100_000},
        {"tox.ini": "[flake8]\n", "pyproject.toml": "[project]\n", "uv.lock": ""},
        {"tests/Atlas.sln": ""},
    ],
)
def test_nothing_is_made_up(files):
    assert found_in(files) is None
