"""Classifies a repository's files with the table of ecosystems: which ecosystems they indicate, and which are tests or
manifests.

The constants are gitignore-style patterns for ``policy.paths``. They cover all ecosystems, since a repository may mix
them.
"""

from collections.abc import Collection
from fnmatch import filter as matching

from cluster.agents.policy.ecosystems.model import Ecosystem, ProjectFiles, prefix_subcommands_with_program
from cluster.agents.policy.ecosystems.table import ECOSYSTEMS, LANGUAGES, TASK_RUNNER_FILES

TEST_FILE_PATTERNS = (
    *("test", "tests", "spec", "test_*", "*_test.*", "*_spec.*", "*.test.*", "*.spec.*", "*Test.*", "*.t"),
    *(pattern for each in LANGUAGES for pattern in each.tests),
)
TEST_DATA_PATTERNS = ("testdata", "test-data", "fixtures", "__fixtures__", "__snapshots__", "*.snap", "*.golden")
"""These patterns match test data, which may lie outside the test folders."""
INLINE_TEST_FILE_PATTERNS = tuple(pattern for each in LANGUAGES for pattern in each.inline_tests)
CHECK_SETTINGS_FILE_PATTERNS = (
    *(name for names in TASK_RUNNER_FILES.values() for name in names),
    "Taskfile.y*ml",
    *(pattern for each in LANGUAGES for pattern in each.check_settings),
)
CHECK_SECTIONS_BY_FILE = {name: sections for each in LANGUAGES for name, sections in each.check_sections.items()}
DEPENDENCY_SECTIONS_BY_FILE = {
    name: sections for each in LANGUAGES for name, sections in each.dependency_sections.items()
}
MANIFEST_FILE_PATTERNS = tuple(dict.fromkeys(pattern for each in ECOSYSTEMS for pattern in each.manifests))
LOCK_FILE_NAMES = tuple(dict.fromkeys(name for each in ECOSYSTEMS for name in each.locks))
SHARED_LOCK_FILE_NAMES = tuple(name for name in LOCK_FILE_NAMES if sum(name in each.locks for each in ECOSYSTEMS) > 1)
"""Several tools use these names, so only the first lines of such a file tell whose it is."""
GENERATED_FILE_PATTERNS = tuple(pattern for each in LANGUAGES for pattern in each.generated)
_COMMON_TARGET_NAMES = "test tests check lint format fmt typecheck build"


def detect_ecosystems(paths: Collection[str]) -> tuple[Ecosystem, ...]:
    """Return the ecosystems that a repository with these files may use, in any of its folders."""
    names = {path.rpartition("/")[2] for path in paths}
    return tuple(
        each
        for each in ECOSYSTEMS
        if any(matching(names, marker) if "*" in marker else marker in names for marker in each.markers)
    )


def select_ecosystems_to_configure(files: ProjectFiles) -> tuple[Ecosystem, ...]:
    """Select the ecosystems whose environment variables are set in a workspace with these files.

    Nearly all ecosystems are included, since an agent may begin to use any of them. An ecosystem whose variables
    disturb other tools is included only if the repository uses it.
    """
    used = [each for each in detect_ecosystems(files.paths) if each.disturbs_others and each.fits_lock(files)]
    return (*(each for each in ECOSYSTEMS if not each.disturbs_others), *used[:1])


def list_usual_command_prefixes(
    paths: Collection[str], planned: Collection[str] = (), check: str = ""
) -> tuple[str, ...]:
    """List the prefixes of the commands that an agent usually needs, apart from git.

    They depend on the repository's files, which ``paths`` lists. If these show no ecosystem, the project is new,
    and its ``planned`` files and its ``check`` count too.
    """
    if not (used := detect_ecosystems(paths)):
        paths = (*paths, *planned)
        checked = (each for each in ECOSYSTEMS if check == each.check or each.is_mentioned_in_script(check))
        used = (*detect_ecosystems(planned), *checked)
    commands = [command for each in used for command in (*each.commands, *each.language.tools)]
    for program, names in TASK_RUNNER_FILES.items():
        if any(name in paths for name in names):
            commands += prefix_subcommands_with_program(program, _COMMON_TARGET_NAMES)
    if ".pre-commit-config.yaml" in paths:
        commands.append("pre-commit run")
    return tuple(dict.fromkeys(commands))
