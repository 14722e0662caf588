"""The usual test command of a repository is found from its files."""

import json
import re

import pytest

from cluster.agents.policy.ecosystems.detection import detect_check_commands, is_content_needed_for_detection
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.python import POETRY
from cluster.agents.policy.ecosystems.setups import recognize_setup_command

JEST = json.dumps({"scripts": {"test": "jest"}, "devDependencies": {"jest": "30"}})
PLACEHOLDER = json.dumps({"scripts": {"test": 'echo "Error: no test specified" && exit 1'}})
PYTEST = "[tool.pytest.ini_options]\n"
CTEST = {"CMakeLists.txt": 'option(ATLAS_BUILD_TESTS "Build the tests" OFF)\nenable_testing()\n'}
EXAMPLE = "EXAMPLE = demo\ntest: $(EXAMPLE)\n\t./$(EXAMPLE)\n\n$(EXAMPLE): test.c\n\t$(CC) test.c\n"
DJANGO = {"manage.py": "", "requirements.txt": "", "shop/__init__.py": "", "shop/tests.py": "def test_price(): ..."}
WORKSPACES = {"package.json": '{"workspaces": ["packages/*"]}', "packages/a/package.json": JEST}
IN_VENV = ".venv/bin/python -m pytest"


def all_found_in(files, missing=()):
    paths = {*files, *(path.split("/")[0] for path in files)}
    contents = {name: text for name, text in files.items() if is_content_needed_for_detection(name)}
    return detect_check_commands(ProjectFiles(paths, contents), lambda program: program not in missing)


def found_in(files, missing=()):
    return next(iter(all_found_in(files, missing)), None)


@pytest.mark.parametrize(
    ("files", "command", "setup"),
    [
        ({"Makefile": "build:\n\tcc\ntest: build\n\t./run\n", "run": "", "go.mod": ""}, "make test", None),
        ({"Makefile": "lint test:\n\t./run\n"}, "make test", None),
        ({"Makefile": "check:\n\tlint\n", "justfile": "test *flags:\n  run\n"}, "just test", None),
        ({"GNUmakefile": "check::\n\t./run\n", "Makefile": "test:\n"}, "make check", None),
        ({"Makefile": "test:\n\tnpx jest\n", "package-lock.json": ""}, "make test", "npm ci"),
        ({"Makefile": "test:\n\tgo test\n", "package-lock.json": ""}, "make test", None),
        ({"Makefile": "GO ?= go\ntest: unit\nunit:\n\t$(GO) test ./...\n", "go.mod": ""}, "make test", "go list"),
        ({"Makefile": "test:\n\tpytest\n", "uv.lock": "", "pyproject.toml": PYTEST}, "make test", "uv sync"),
        ({"Makefile": "test: venv\n\tvenv/bin/pytest\n", "requirements.txt": "", "conftest.py": ""}, "make test", None),
        ({"Makefile": "check:\n\tuv run ruff check\n", "uv.lock": "", "pyproject.toml": PYTEST}, "uv run pytest", "uv"),
        ({"Makefile": EXAMPLE, "test.c": "", **CTEST}, "cmake -B", "cmake -B cmake-build -S . -DATLAS_BUILD_TESTS=ON"),
        ({"Makefile": "test:\n\tcd build && ctest\n", **CTEST}, "make test", None),
        ({"package.json": JEST, "package-lock.json": ""}, "npm test", "npm ci"),
        ({"package.json": JEST}, "npm test", "npm install --no-package-lock"),
        ({"package.json": JEST, "pnpm-lock.yaml": ""}, "pnpm test", "pnpm install --frozen-lockfile"),
        ({"package.json": JEST, "yarn.lock": "# yarn lockfile v1"}, "yarn test", "--no-progress --frozen-lockfile"),
        ({"package.json": JEST, "yarn.lock": "__metadata:"}, "yarn test", "yarn install --immutable"),
        ({"package.json": JEST, "yarn.lock": "", ".yarnrc.yml": ""}, "yarn test", "yarn install --immutable"),
        ({"package.json": JEST, "bun.lock": ""}, "bun run test", "bun install --frozen-lockfile"),
        ({"package.json": PLACEHOLDER, "Cargo.toml": ""}, "cargo test", "cargo fetch"),
        ({"pyproject.toml": PYTEST}, "python3 -m pytest", None),
        ({"pyproject.toml": 'dev = ["pytest"]', "uv.lock": "", "tox.ini": "[testenv]"}, "uv run pytest", "uv sync"),
        ({"pyproject.toml": PYTEST, "poetry.lock": ""}, "poetry run pytest", "poetry install"),
        ({"tox.ini": "[tox]\n[testenv]\n[pytest]\n"}, "tox -e py", "tox --notest"),
        ({"requirements.txt": "", "tests/unit/test_parser.py": ""}, IN_VENV, "install -r requirements.txt pytest"),
        ({"requirements/dev.txt": "a --hash=sha256:0", "conftest.py": ""}, IN_VENV, "install -r requirements/dev.txt"),
        ({"pyproject.toml": PYTEST + '[project.optional-dependencies]\ntest = ["pytest"]'}, IN_VENV, "-e '.[test]'"),
        ({"pyproject.toml": PYTEST + '[dependency-groups]\ntests = ["pytest"]'}, IN_VENV, "--group tests"),
        ({"tests/test_parser.py": ""}, "python3 -m pytest", None),
        ({"tests/test_bindings.py": "", "go.mod": ""}, "go test ./...", "go list"),
        ({"pom.xml": "", "mvnw": ""}, "./mvnw --batch-mode test", None),
        ({"build.gradle.kts": "", "gradlew": ""}, "./gradlew test", None),
        (DJANGO, ".venv/bin/python ./manage.py test", "-r requirements.txt"),
        ({**DJANGO, "uv.lock": ""}, "uv run python ./manage.py test", "uv sync"),
        ({**DJANGO, "requirements.txt": "pytest-django"}, f"{IN_VENV} shop/tests.py", "-r requirements.txt"),
        ({"requirements.txt": "", "tests.py": "def test_a(): ..."}, f"{IN_VENV} tests.py", "-r requirements.txt"),
        ({"setup.py": "", "tests/tests_maps.py": ""}, f"{IN_VENV} tests/test*.py", "-e . pytest"),
        ({"setup.py": "", "noxfile.py": "def tests(session): ..."}, ".venv/bin/nox -s tests", "install nox"),
        (WORKSPACES, "npm run --workspaces --if-present test", "npm install"),
        ({"pnpm-lock.yaml": "", "pnpm-workspace.yaml": "packages:\n- 'a'", "a/package.json": JEST}, "pnpm -r", "pnpm"),
        ({"Cargo.toml": '[workspace]\nmembers=["*"]\ndefault-members=["b"]'}, "cargo test --workspace", "cargo fetch"),
        ({"Cargo.toml": '[package]\nname="a"\n[workspace]'}, "cargo test --workspace", "cargo fetch"),
        ({"Cargo.toml": '[package]\nname="a"'}, "cargo test", "cargo fetch"),
        ({"Cargo.toml": '[package]\nname="a"\n[workspace]\nmembers=["b"]'}, "cargo test --workspace", "cargo fetch"),
        ({"Gemfile": "", "bin/rails": "", "test/a_test.rb": ""}, "bin/rails test", "bundle install"),
        ({"composer.json": "{}", "phpunit.xml": ""}, "vendor/bin/phpunit", "composer install"),
        ({"mix.exs": ""}, "mix test", "mix deps.get"),
        ({"Atlas.sln": ""}, "dotnet test", None),
    ],
)
def test_a_check_is_found_with_the_setup_that_it_needs(files, command, setup):
    found = found_in(files)
    assert found.command.startswith(command) and found.source in files
    assert (setup in found.setup and recognize_setup_command(found.setup)) if setup else found.setup is None


def test_tests_that_fail_are_tried_again_after_a_build():
    found = all_found_in({"package.json": '{"scripts": {"test": "jest", "build": "tsc"}}'})
    assert [each.command for each in found] == ["npm test", "npm run build && npm run test"]


@pytest.mark.parametrize(("packages", "collects"), [("whitenoise", True), ("whitenoise\ndjango-storages", False)])
def test_static_files_are_collected_only_if_they_stay_on_this_machine(packages, collects):
    assert ("collectstatic" in all_found_in({**DJANGO, "requirements.txt": packages})[-1].command) == collects


def test_an_application_is_also_tried_without_installing_it():
    first, second, _ = all_found_in(
        {"pyproject.toml": PYTEST + "[build-system]\nrequires = []", "requirements.txt": ""}
    )
    assert first.setup.endswith("-r requirements.txt -e . pytest") and second.setup.endswith("requirements.txt pytest")


@pytest.mark.parametrize(
    "more", [{"demo/manage.py": ""}, {"manage.py": "", "conftest.py": ""}, {"demo/__init__.py": ""}]
)
def test_no_layout_replaces_the_main_suite_with_a_part(more):
    found = all_found_in({"setup.py": "", "tests/test_all.py": "", "demo/test_one.py": "", **more})
    assert {each.command.partition(" ")[2] for each in found} == {"-m pytest"}


def test_a_folder_with_tests_of_its_own_is_tested_too():
    both, one = all_found_in({"package.json": JEST, "server/go.mod": "", "theme/package.json": JEST})
    assert both.command == "npm test && (cd server && go test ./...) && (cd theme && npm test)" and not both.unconfirmed
    assert (one.omitted_suites, one.unconfirmed) == (("server/go.mod",), ("theme",))


def monorepo(script):
    return {**WORKSPACES, "package.json": json.dumps({"workspaces": ["packages/*"], "scripts": {"test": script}})}


CRATE = {"a/Cargo.toml": "", "a/src/lib.rs": ""}
MODULE = {"a/pom.xml": "", "a/src/test/java/ATest.java": ""}


@pytest.mark.parametrize(
    ("files", "added", "named"),
    [
        ({"go.mod": "", "a/go.mod": "", "a/a_test.go": "", "tools/go.mod": ""}, ["a"], []),
        ({"Cargo.toml": "", **CRATE}, ["a"], []),
        ({"Cargo.toml": '[workspace]\nmembers = ["*"]', **CRATE}, [], []),
        ({"Cargo.toml": '[workspace]\nmembers = ["*"]\nexclude = ["a"]', **CRATE}, ["a"], []),
        ({"Cargo.toml": '[workspace]\nmembers = ["*"]\ndefault-members = ["b"]', **CRATE}, [], []),
        ({"pom.xml": "<module>a</module>", **MODULE}, [], []),
        ({"pom.xml": "<!-- <module>a</module> -->", **MODULE}, ["a"], []),
        (WORKSPACES, [], []),
        ({**WORKSPACES, "packages/b/package.json": "{}", "packages/b/b.test.js": ""}, [], ["packages/b"]),
        (monorepo("turbo run test"), [], []),
        (monorepo("turbo run test --filter=b"), [], ["packages/a"]),
        (monorepo("turbo run build && mocha test"), [], ["packages/a"]),
        ({"Makefile": "test:\n\tcd a && npm test\n", "a/package.json": JEST, "b/package.json": JEST}, [], ["b"]),
        ({"Makefile": "test:\n\tgo test\n", "go.mod": "", "package.json": JEST}, [], ["package.json"]),
        ({"go.mod": "", "a/b/c/package.json": JEST, "my app/package.json": JEST}, [], ["a/b/c", "my app"]),
        ({"a/package.json": JEST, "a/b/package.json": JEST, "a/fixtures/package.json": JEST}, ["a"], ["a/b"]),
        ({"package.json": JEST, "a/package.json": "{", "a/a.test.js": ""}, [], ["a"]),
        ({"package.json": "{", "a.test.js": "", "a/package.json": JEST}, ["a"], [""]),
        ({"tests/test_a.py": "", "tests/requirements.txt": ""}, [], []),
    ],
)
def test_every_package_with_tests_is_run_or_named(files, added, named):
    found = found_in(files)
    assert (re.findall(r"cd (\S+)", found.command), list(found.unconfirmed)) == (added, named)


def test_all_projects_in_folders_are_tested():
    (found,) = all_found_in({"services/api/go.mod": "", "web/package.json": JEST, "web/theme/package.json": JEST})
    assert found.command == "(cd services/api && go test ./...) && (cd web && npm test)"
    setup = recognize_setup_command(found.setup)
    assert "node_modules" in setup.list_generated_file_patterns([]) and not setup.is_result_reusable


def test_an_application_in_two_languages_is_tested_in_both():
    both, one = all_found_in({**DJANGO, "package.json": JEST})
    assert both.command == "npm test && .venv/bin/python ./manage.py test --noinput ." and not both.omitted_suites
    assert (one.command, one.omitted_suites) == ("npm test", ("manage.py",))


def test_a_target_gets_the_setup_of_each_language():
    files = {"Makefile": "test:\n\tuv run pytest\n\tnpm test\n", "uv.lock": "", "package-lock.json": ""}
    assert recognize_setup_command(found_in(files).setup).install_folders == ["node_modules", ".venv"]


@pytest.mark.parametrize(
    ("manager", "missing", "command", "ignored"),
    [
        ("", [], "pnpm test", "package-lock.json"),
        ("", ["pnpm"], "npm test", "pnpm-lock.yaml"),
        ("npm@11.0.0", [], "npm test", "pnpm-lock.yaml"),
        ("pnpm@10.0.0", ["pnpm"], "pnpm test", "package-lock.json"),
    ],
)
def test_of_two_lock_files_the_named_or_installed_one_counts(manager, missing, command, ignored):
    manifest = json.dumps({"scripts": {"test": "jest"}, "packageManager": manager})
    (found,) = all_found_in({"package.json": manifest, "package-lock.json": "", "pnpm-lock.yaml": ""}, missing)
    assert (found.command, found.ignored_locks) == (command, (ignored,))
    assert bool(found.missing) == (command.split()[0] in missing)


def test_python_without_a_lock_file_has_several_ways():
    found = all_found_in({"tox.ini": "[testenv]\n[pytest]", "setup.py": ""}, ["tox"])
    assert [(each.command, each.missing) for each in found] == [
        ("tox -e py", ("tox",)),
        ("python3 -m pytest", ()),
        (IN_VENV, ()),
    ]


@pytest.mark.parametrize(
    "command",
    [
        "",
        "npm ci",
        "poetry install --no-interaction",
        "npm install --no-package-lock",
        "npm ci --no-fund --no-audit --no-progress && npm run build",
        "npm ci --no-fund --no-audit --no-progress; make",
    ],
)
def test_a_setup_of_the_user_or_of_an_earlier_version_is_not_taken_for_a_known_one(command):
    assert recognize_setup_command(command) is None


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
        {**DJANGO, "shop/tests.py": "# Create your tests here."},
        {**WORKSPACES, "packages/a/package.json": "{}", "examples/b/package.json": JEST},
        {"a; touch b/go.mod": ""},
    ],
)
def test_nothing_is_made_up(files):
    assert found_in(files) is None


@pytest.mark.parametrize(
    ("line", "is_copied"),
    [
        ('include = [{ path = "tests", format = "sdist" }]', False),
        ('core = { path = "libs/core", develop = true }', False),
        ('core = { path = "libs/core" }', True),
    ],
)
def test_only_a_copied_local_package_makes_the_setup_depend_on_all_files(line, is_copied):
    assert POETRY.setup.builds(ProjectFiles(["pyproject.toml"], {"pyproject.toml": line})) == is_copied


@pytest.mark.parametrize(("top", "start"), [({}, ""), ({"Cargo.toml": ""}, "cargo test && ")])
def test_a_missing_tool_leaves_out_only_its_own_package(top, start):
    whole, rest, *_ = all_found_in({**top, "api/go.mod": "", "web/package.json": JEST}, missing=["go"])
    assert whole.missing == ("go",) and not rest.missing
    assert (rest.command, rest.omitted_suites) == (f"{start}(cd web && npm test)", ("api/go.mod",))


def test_a_package_of_an_unknown_tool_is_named():
    others = dict.fromkeys(("perl/cpanfile", "perl/t/sum.t", "app/pubspec.yaml", "app/test/sum_test.dart"), "")
    assert found_in({"package.json": JEST, **others}).unconfirmed == ("app", "perl")
