"""What the table says about a repository's files: which ecosystems they show, and which are tests or manifests.

The constants are patterns for ``policy.paths.matches``. They cover all ecosystems, since a repository may mix them.
"""

from __future__ import annotations

from collections.abc import Collection
from fnmatch import filter as matching

from cluster.agents.policy.ecosystems.model import Ecosystem, subcommands
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS, LANGUAGES, TASK_RUNNERS

TEST_FILES = (
    *("test", "tests", "spec", "test_*", "*_test.*", "*_spec.*", "*.test.*", "*.spec.*", "*Test.*"),
    *(pattern for each in LANGUAGES for pattern in each.tests),
)
TEST_DATA = ("testdata", "test-data", "fixtures", "__fixtures__", "__snapshots__", "*.snap", "*.golden")
"""Data of tests that may lie outside their folders."""
INLINE_TESTS = tuple(pattern for each in LANGUAGES for pattern in each.inline_tests)
CHECK_SETTINGS = (
    *(name for names in TASK_RUNNERS.values() for name in names),
    "Taskfile.y*ml",
    *(pattern for each in LANGUAGES for pattern in each.check_settings),
)
CHECK_SECTIONS = {name: sections for each in LANGUAGES for name, sections in each.check_sections.items()}
DEPENDENCY_SECTIONS = {name: sections for each in LANGUAGES for name, sections in each.dependency_sections.items()}
MANIFESTS = tuple(dict.fromkeys(pattern for each in ECOSYSTEMS for pattern in each.manifests))
LOCK_FILES = tuple(dict.fromkeys(name for each in ECOSYSTEMS for name in each.locks))
GENERATED = tuple(pattern for each in LANGUAGES for pattern in each.generated)
_ORDINARY_TARGETS = "test tests check lint format fmt typecheck build"


def ecosystems_in(paths: Collection[str]) -> tuple[Ecosystem, ...]:
    """The ecosystems that a repository with these files may use, in any of its folders."""
    names = {path.rpartition("/")[2] for path in paths}
    return tuple(
        each
        for each in ECOSYSTEMS
        if any(matching(names, marker) if "*" in marker else marker in names for marker in each.markers)
    )


def configured_for(paths: Collection[str]) -> tuple[Ecosystem, ...]:
    """The ecosystems whose variables are set in a workspace: nearly all, since an agent may begin to use any."""
    used = [each for each in ecosystems_in(paths) if each.disturbs_others]
    return (*(each for each in ECOSYSTEMS if not each.disturbs_others), *used[:1])


def ordinary_commands(paths: Collection[str]) -> tuple[str, ...]:
    """How the commands begin that an agent ordinarily needs in a repository with these files, git aside."""
    commands = [command for each in ecosystems_in(paths) for command in (*each.commands, *each.language.tools)]
    for program, names in TASK_RUNNERS.items():
        if any(name in paths for name in names):
            commands += subcommands(program, _ORDINARY_TARGETS)
    if ".pre-commit-config.yaml" in paths:
        commands.append("pre-commit run")
    return tuple(dict.fromkeys(commands))
