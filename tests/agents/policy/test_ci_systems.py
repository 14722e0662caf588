"""The push and the search for a check agree on which files are CI files."""

import pytest

from cluster.agents.policy.ci_systems import CI_PIPELINE_PATTERNS
from cluster.agents.policy.startup.suggested_checks import may_name_test_commands
from cluster.agents.policy.submissions.pushes import is_ci_file


@pytest.mark.parametrize("pattern", CI_PIPELINE_PATTERNS)
def test_a_pipeline_that_is_searched_for_tests_is_withheld(pattern):
    path = pattern.removeprefix("/").replace("*", "a")
    assert may_name_test_commands(path)
    assert is_ci_file(path)


@pytest.mark.parametrize("path", [".github/actions/build/main.js", ".gitlab/ci/test.yml", "Jenkinsfile", ".ci/run"])
def test_other_files_that_ci_runs_are_withheld_too(path):
    assert is_ci_file(path)


@pytest.mark.parametrize("path", [".github/CODEOWNERS", "examples/bitbucket-pipelines.yml"])
def test_a_file_that_ci_does_not_read_is_no_ci_file(path):
    assert not is_ci_file(path)
