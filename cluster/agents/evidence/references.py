"""Reads from git which scripts a check runs, and which changed files the project's code names."""

from collections.abc import Collection
from dataclasses import replace
from posixpath import basename, dirname

from cluster.agents.evidence.policy.file_roles import (
    FileRole,
    find_file_role,
    is_project_code,
    is_single_test,
    is_test_path,
)
from cluster.agents.evidence.policy.scripts import FileReferences, has_named_commands, trace_commands
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.source_files import is_likely_tool_output, is_source_file
from cluster.git.command import Git

_SCRIPT_BYTES_MAX = 64 << 10


async def read_file_references(
    git: Git, base: str, commit: str, changed: Collection[str], commands: str
) -> FileReferences:
    """Find what the check's ``commands`` run on ``base``, and which ``changed`` files the code of ``commit`` names."""
    references = await _trace_check(git, base, changed, commands)
    roles = (FileRole.TOOL_SETTINGS, FileRole.POSSIBLE_SETTINGS)
    spellings = {path: _list_spellings(path) for path in changed if find_file_role(path, references) in roles}
    if not spellings:
        return references
    options = ("-FIoz", "--no-color", "--no-line-number", "--no-column", "--no-recurse-submodules", "-f", "-")
    patterns = "".join(f"{each}\n" for names in spellings.values() for each in names)
    _, output = await git.run_yes_no_command("grep", *options, commit, "--", send=patterns)
    matches = {line.removeprefix(f"{commit}:").partition("\0") for line in output.split("\n")}
    named = {name for path, _, name in matches if is_project_code(path, references)}
    return replace(references, named_by_code=frozenset(path for path, names in spellings.items() if names & named))


async def _trace_check(git: Git, base: str, changed: Collection[str], commands: str) -> FileReferences:
    entries = (line.partition("\t") for line in await git.read_nul_terminated_entries("ls-tree", "-rz", base))
    blobs = {path: about.split()[2] for about, _, path in entries if " blob " in about}
    paths = {*blobs, *changed}
    contents = dict[str, str]()
    unread = [path for path in blobs if has_named_commands(path) and not is_likely_tool_output(path)]
    while True:
        for path, content in zip(unread, await git.read_blobs(blobs[x] for x in unread) if unread else (), strict=True):
            contents[path] = content[:_SCRIPT_BYTES_MAX].partition(b"\0")[0].decode(errors="replace")
        found = trace_commands(commands, ProjectFiles(paths, contents))
        scripts = frozenset(path for path in found.scripts if not is_single_test(path))
        if not (
            unread := [path for path in scripts if path in blobs and path not in contents and _may_run_tools(path)]
        ):
            return replace(found, scripts=scripts)


def _may_run_tools(script: str) -> bool:
    """Return whether to follow a script further. A program, or a script among the tests, often runs the product."""
    return (script.endswith(".sh") or not is_source_file(script)) and not is_test_path(dirname(script))


def _list_spellings(path: str) -> set[str]:
    """Return the ways in which code refers to a file, but prose in a comment does not."""
    name = basename(path).replace("\n", " ")
    module = name.rpartition(".")[0] if is_source_file(name) else name
    return {f'"{name}"', f"'{name}'", f"/{name}", f"-r {name}", f'/{module}"', f"/{module}'"}
