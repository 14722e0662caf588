"""Lists the CI systems that SWOOSH knows, and so which files count as CI files.

A change to a CI file is pointed out to the reviewer, and is not pushed before a person has allowed that.
Patterns have the syntax of .gitignore, so a folder includes everything below it.
"""

from typing import NamedTuple


class CiSystem(NamedTuple):
    """Describes the files of one CI system.

    Attributes:
        pipelines: These are its YAML files, in which `swoosh up` also looks for test commands.
        other_files: These are the other files that it reads or runs.
    """

    name: str
    pipelines: tuple[str, ...] = ()
    other_files: tuple[str, ...] = ()


CI_SYSTEMS = (
    CiSystem("GitHub Actions", ("/.github/workflows/*.y*ml",), ("/.github/workflows", "/.github/actions")),
    CiSystem("Gitea Actions", ("/.gitea/workflows/*.y*ml",), ("/.gitea/workflows", "/.gitea/actions")),
    CiSystem("Forgejo Actions", ("/.forgejo/workflows/*.y*ml",), ("/.forgejo/workflows", "/.forgejo/actions")),
    CiSystem("GitLab CI", ("/.gitlab-ci.yml",), ("/.gitlab/ci",)),
    CiSystem("Azure Pipelines", ("/azure-pipelines.y*ml",)),
    CiSystem("Bitbucket Pipelines", ("/bitbucket-pipelines.yml",)),
    CiSystem("Buildkite", other_files=("/.buildkite",)),
    CiSystem("CircleCI", ("/.circleci/config.yml",), ("/.circleci",)),
    CiSystem("Drone", ("/.drone.y*ml",)),
    CiSystem("Jenkins", other_files=("/Jenkinsfile",)),
    CiSystem("Travis CI", ("/.travis.yml",)),
    CiSystem("Woodpecker", ("/.woodpecker.y*ml", "/.woodpecker/*.y*ml"), ("/.woodpecker*",)),
    CiSystem("scripts for any system", other_files=("/.ci",)),
)
CI_PIPELINE_PATTERNS = tuple(pattern for system in CI_SYSTEMS for pattern in system.pipelines)
CI_FILE_PATTERNS = tuple(pattern for system in CI_SYSTEMS for pattern in (*system.pipelines, *system.other_files))
