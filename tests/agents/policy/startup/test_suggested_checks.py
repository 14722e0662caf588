"""Test commands are suggested from CI files and from instructions for agents."""

import pytest

from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.startup.suggested_checks import find_suggested_checks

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


def suggested(files):
    return find_suggested_checks(ProjectFiles(files, files))


def test_a_matrix_is_filled_in_if_known_and_steps_with_secrets_or_publishing_are_left_out():
    found = suggested({".github/workflows/ci.yml": WORKFLOW})
    assert [(each.command, each.has_placeholders) for each in found] == [
        ("cd server && bash ./run-tests --all", False),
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
        (".travis.yml", "a: 'b", []),
        (".travis.yml", "", []),
    ],
)
def test_commands_are_read(name, text, commands):
    assert [each.command for each in suggested({name: text})] == commands


def test_a_suggestion_comes_with_the_projects_packages():
    (found,) = suggested({"AGENTS.md": "`npm run test:unit`", "package-lock.json": "", "go.mod": ""})
    assert found.options == "--check 'npm run test:unit' --setup 'npm ci --no-fund --no-audit --no-progress'"
