"""Test commands are suggested from CI files and from instructions for agents."""

import json
import subprocess

import pytest

from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.startup.found_checks import build_operator_warning
from cluster.agents.policy.startup.suggested_checks import find_suggested_checks
from cluster.agents.policy.startup.trial_run import describe_suggested_check, format_check_options
from swoosh.state import TaskRules

WORKFLOW = """
jobs:
  unit:
    defaults: {run: {working-directory: server}}
    strategy: {matrix: {shell: [bash, dash], python: "${{ fromJSON(needs.plan.outputs.all) }}"}}
    steps:
      - run: pip install pytest
      - {run: ./live-test, env: {KEY: "${{ secrets.KEY }}"}}
      - run: nox -s test-${{ matrix.python }}
      - run: |
          echo running the tests
          ${{ matrix.shell }} ./run-tests \\
            --all
  release:
    steps:
      - run: npm test && npm publish
      - run: ./test-live --key ${{ secrets.KEY }}
      - run: make test || true
"""


def suggested(files, missing=()):
    return find_suggested_checks(ProjectFiles(files, files), lambda program: program not in missing)


def test_a_matrix_is_filled_in_if_known_and_steps_with_secrets_or_publishing_are_left_out():
    found = suggested({".github/workflows/ci.yml": WORKFLOW})
    assert [(each.command, each.has_placeholders) for each in found] == [
        ("cd server && echo running the tests && bash ./run-tests --all", False),
        ("cd server && nox -s test-${{ matrix.python }}", True),
    ]


@pytest.mark.parametrize(
    ("name", "text", "commands"),
    [
        (".gitlab-ci.yml", "unit:\r\n  script:\r\n  - cd app\r\n  - rake test\r\n", ["cd app && rake test"]),
        (".circleci/config.yml", "steps:\n- run: {name: Unit tests, command: lein test}", ["lein test"]),
        ("AGENTS.md", "Run `ruff check` in `tests/`.\n```sh\n$ bin/test # all\n```", ["bin/test", "ruff check"]),
        ("CLAUDE.md", "```python\nassert test()\n```\n`make test \x1b[2K`", []),
        (".travis.yml", "script: &a [*a, make test]", ["make test"]),
        pytest.param(".travis.yml", "- " * 2_000, [], id="deep"),
        ("AGENTS.md", "`tox run --notest`, `tox run --skip-pkg-install`", ["tox run --skip-pkg-install"]),
        ("AGENTS.md", "`cargo test --no-run`, `pytest --collect-only`, `pytest --cov`", ["pytest --cov"]),
        (".travis.yml", "a: 'b", []),
        (".travis.yml", "", []),
    ],
)
def test_commands_are_read(name, text, commands):
    assert [each.command for each in suggested({name: text})] == commands


def test_a_suggestion_comes_with_the_projects_packages():
    (found,) = suggested({"AGENTS.md": "`npm run test:unit`", "package-lock.json": "", "go.mod": ""})
    assert (
        format_check_options(found) == "--setup 'npm ci --no-fund --no-audit --no-progress' --check 'npm run test:unit'"
    )


@pytest.mark.parametrize(
    ("files", "indicates_tests"),
    [
        ({"AGENTS.md": "`ruff check`", "shop.py": ""}, False),
        ({"AGENTS.md": "`sh all-tests`"}, True),
        ({"AGENTS.md": "`./verify`", "test_shop.py": ""}, True),
    ],
)
def test_a_command_indicates_tests_by_its_words_or_by_the_projects_files(files, indicates_tests):
    assert [each.indicates_tests for each in suggested(files)] == [indicates_tests]


@pytest.mark.parametrize(
    ("script", "advice"),
    [("npm test\nnpm publish", "Remove what must not run"), ("nox -s $NAME", "Fill in its variables"), ("nox", "")],
)
def test_a_helper_says_what_a_command_needs_before_it_shows_the_step(script, advice):
    warning = build_operator_warning(suggest_step(script), "atlas", TaskRules(), has_sandbox=True)
    first_line = warning.advice.splitlines()[0]
    assert advice in first_line and ("not ready" in first_line) == bool(advice)


def suggest_step(script):
    (found,) = suggested({".github/workflows/ci.yml": json.dumps({"steps": [{"run": script}]})})
    return found


@pytest.mark.parametrize(
    ("script", "code"),
    [
        ("true test\n# compare\n\nexit 3\n", 3),
        ("true test # it's quick\nexit 3", 3),
        ("false test\nfalse || true", 1),
        ("true test\nif [[ a ]]; then\n  exit 3\nfi", 3),
        ("true test &&\n  true", 0),
    ],
)
def test_a_suggested_step_ends_as_it_does_in_ci(script, code):
    assert subprocess.run(["sh", "-c", suggest_step(script).command], check=False).returncode == code


def test_a_step_that_also_publishes_is_shown_whole_and_not_offered():
    found = suggest_step("npm test\nnpm publish")
    assert found.command == "npm test && npm publish" and found.needs_preparation


def test_a_command_whose_tool_is_missing_comes_last_and_is_not_offered():
    first, last = suggested({"AGENTS.md": "`cd dotnet && dotnet test` and `mvn test`"}, missing=["dotnet"])
    assert first.command == "mvn test" and not first.needs_preparation
    assert last.needs_preparation and "Install dotnet to use it: " in describe_suggested_check(last)
