"""Finds the packages of a repository, and decides which of them a command is known to test.

A package is a folder with a manifest. Reading a command cannot show that it leaves a package out, so the others are
only *unconfirmed*. The tests before a review find out by experiment.
"""

import re
from collections.abc import Collection, Container, Iterator
from posixpath import basename, dirname, join

from cluster.agents.policy.ecosystems import files as known
from cluster.agents.policy.ecosystems.javascript import PACKAGE_JSON, has_test_script, is_workspace_member
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.setups import IN_FOLDER_PATTERN
from cluster.agents.policy.ecosystems.source_files import is_source_file
from cluster.agents.policy.ecosystems.targets import find_test_targets
from cluster.agents.policy.paths import matches_path_patterns

FOREIGN_FOLDERS = (*known.TEST_DATA_PATTERNS, "vendor", "third_party", "node_modules")
MODULE_LIST_FILES = ("pom.xml", "settings.gradle", "settings.gradle.kts", "build.sbt", "*.sln")
"""These files name the modules that their build tool tests together."""
_PACKAGE_MANIFESTS = (
    *known.MANIFEST_FILE_PATTERNS,
    *("cpanfile", "Makefile.PL", "Build.PL", "dist.ini", "pubspec.yaml", "DESCRIPTION", "Project.toml", "rebar.config"),
    *("gleam.toml", "deps.edn", "project.clj", "elm.json", "*.nimble", "shard.yml", "*.rockspec"),
)
"""These include the manifests of tools whose test command SWOOSH does not know, so that it can name their packages."""
_MODULE_MANIFESTS = ("pom.xml", "build.gradle*", "build.sbt", "*.[cf]sproj")
_ALL_MODULES_PATTERN = re.compile(
    r"(?m)\b(?:mvnw?|gradlew?|sbt|dotnet)(?: --batch-mode| -\w)* (?:test|verify) *(?:&|$)"
)
_ALL_WORKSPACES_PATTERN = re.compile(
    r"(?m)(?:^|&)(?![^&\n]*--(?:filter[ =](?!'\*')|scope|ignore|exclude|include))(?=[^&\n]*\btest(?![\w:-]))"
    r"[^&\n]*(?:workspaces|pnpm (?:-r|--recursive)|--filter '\*'|\bturbo |\blerna )"
)


def find_package_folders(paths: Collection[str]) -> set[str]:
    """Return the folders that have a manifest, and the top level, which is the empty string."""
    return {"", *(dirname(x) for x in paths if matches_path_patterns(_PACKAGE_MANIFESTS, basename(x)))}


def find_own_package(path: str, packages: Container[str]) -> str:
    """Return the innermost of the folders ``packages`` that contains ``path``."""
    while (path := dirname(path)) and path not in packages:
        pass
    return path


def list_packages_with_tests(files: ProjectFiles) -> list[str]:
    """List the folders of the packages that have tests. File names are enough, so a manifest may be malformed."""
    scripted = {dirname(x) for x in files.contents if basename(x) == PACKAGE_JSON and has_test_script(files, x)}
    # A manifest among the tests usually lists their requirements, or belongs to their data.
    packages = scripted | {
        each for each in find_package_folders(files.paths) if not matches_path_patterns(("test", "tests"), each)
    }
    patterns = (*known.TEST_FILE_PATTERNS, *known.INLINE_TEST_FILE_PATTERNS, "tests.py")
    tests = (path for path in files.paths if is_source_file(path) and matches_path_patterns(patterns, path))
    found = scripted | {find_own_package(x, packages) for x in tests if not matches_path_patterns(FOREIGN_FOLDERS, x)}
    return sorted(each for each in found if not matches_path_patterns(FOREIGN_FOLDERS, each))


def is_built_from_top_level(folder: str, files: ProjectFiles) -> bool:
    """Return whether the package in ``folder`` belongs to a workspace or build that the top level declares."""
    return (
        is_workspace_member(files, join(folder, PACKAGE_JSON))
        or _is_listed(folder, files, "Cargo.toml", "workspace.members")
        or _is_listed(folder, files, "pyproject.toml", "tool.uv.workspace.members")
        or _is_listed_module(folder, files)
    )


def find_unconfirmed_packages(command: str, packages: Collection[str], files: ProjectFiles) -> Iterator[str]:
    """Yield those of the folders ``packages`` whose tests ``command`` is not known to run."""
    commands = {"": IN_FOLDER_PATTERN.sub("", command), **dict(IN_FOLDER_PATTERN.findall(command))}
    for start, own in commands.items():
        inside = files.select_folder(start) if start else files
        script = _expand_test_command(own, inside)
        for folder in packages:
            if find_own_package(f"{folder}/.".lstrip("/"), commands) == start:
                relative = folder.removeprefix(start).lstrip("/")
                if not (_does_script_test_folder(script, relative, inside) if relative else own):
                    yield folder


def _expand_test_command(command: str, files: ProjectFiles) -> str:
    script = "\n".join([command, *(each.script for each in find_test_targets(files) if each.command in command)])
    if re.search(r"\b(?:p?npm|yarn|bun)(?: run)? test(?!\S)", script):
        script += f"\n{files.read_config_value(PACKAGE_JSON, 'scripts.test') or ''}"
    return script


def _does_script_test_folder(script: str, folder: str, files: ProjectFiles) -> bool:
    place = rf"(?:\./)?{re.escape(folder)}/?(?![\w./-])"
    manifest = join(folder, PACKAGE_JSON)
    if re.search(rf"(?:\bcd {place} *(?:&&|;)|(?:-C|--prefix|--cwd|--dir)[ =]{place})[^&;\n]*test", script):
        return True
    if is_workspace_member(files, manifest):
        return has_test_script(files, manifest) and bool(_ALL_WORKSPACES_PATTERN.search(script))
    if _is_listed(folder, files, "Cargo.toml", "workspace.members"):
        has_default = any(files.read_config_value("Cargo.toml", x) for x in ("package", "workspace.default-members"))
        return bool(re.search(rf"(?m)\bcargo test(?: --workspace){'' if has_default else '?'} *(?:&|$)", script))
    return _is_listed_module(folder, files) and bool(_ALL_MODULES_PATTERN.search(script))


def _is_listed(folder: str, files: ProjectFiles, manifest: str, keys: str) -> bool:
    def list_patterns(keys: str, start: str) -> list[str]:
        globs = files.read_config_value(manifest, keys)
        return [f"{start}{join(str(x).removeprefix('./'), manifest)}" for x in globs] if isinstance(globs, list) else []

    patterns = list_patterns(keys, "/") + list_patterns(keys.replace("members", "exclude"), "!/")
    return (path := join(folder, manifest)) in files.paths and matches_path_patterns(patterns, path)


def _is_listed_module(folder: str, files: ProjectFiles) -> bool:
    if not any(dirname(x) == folder and matches_path_patterns(_MODULE_MANIFESTS, x) for x in files.contents):
        return False
    name = re.compile(rf"""(?:<module>|["':/\\]){re.escape(basename(folder))}(?:/?</module>|["'\\])""")
    for path, text in files.contents.items():
        parent = dirname(path)
        if folder.startswith(f"{parent}/".lstrip("/")) and matches_path_patterns(MODULE_LIST_FILES, path):
            active = re.sub(r"(?s)<!--.*?(?:-->|\Z)|<profiles>.*?(?:</profiles>|\Z)|(?<!\S)//[^\n]*", "", text)
            if name.search(active) and (not parent or _is_listed_module(parent, files)):
                return True
    return False
