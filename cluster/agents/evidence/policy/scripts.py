"""Follows a check command through make, just and package.json to the scripts that it runs and the files that they name.

This only reads text, so it misses a name that a script computes. file_roles.py does not rely on it being complete.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from posixpath import basename, dirname

from cluster.agents.policy.ecosystems.javascript import PACKAGE_JSON
from cluster.agents.policy.ecosystems.model import ProjectFiles
from cluster.agents.policy.ecosystems.table import TASK_RUNNER_FILES
from cluster.agents.policy.paths import find_named_paths

_EXECUTED_WORD_PATTERN = re.compile(
    r"(?:^[ \t@+-]*+|[;&|(]|(?:\b(?:(?:ba|z)?sh|python[\d.]*|node|tsx|ruby|perl|php|run|exec|source|then|do)"
    r"|PYTHON[)}]?|(?<!\S)\.)(?: -[\w-]++)* )[ \t]*+(?:\w++=\S*+ ++)*+(?=((?:\$\([^)\n]*+\)|[^\s;&|()])++))",
    re.MULTILINE,
)
"""Matches a word of a command line that names a program or script to execute, as opposed to an argument."""
_RECIPE_PATTERN = re.compile(r"^([^\s#:=][^:=\n]*+)(?::*=|:)(.*+)((?:\n++[ \t].*+)*+)", re.MULTILINE)
"""Matches a rule or a variable of make or just: its names, its prerequisites or value, and its commands."""
_MAKE_CALL_PATTERN = re.compile(r"(?:\b(?:make|just)\b|\$[({]MAKE[)}])([^;&|\n]*)")
_NPM_CALL_PATTERN = re.compile(r"\b(?:npm|pnpm|yarn|bun|turbo|lerna|run-[sp])\b([^;&|\n]*)")
_RECIPE_FILE_NAMES = {name for names in TASK_RUNNER_FILES.values() for name in names}


@dataclass(frozen=True, slots=True)
class FileReferences:
    """Says who refers to a repository's files.

    Attributes:
        scripts: The check or the setup executes these, directly or through another script.
        named_by_check: Their commands name these.
        named_by_code: The project's code or tests name these.
    """

    scripts: frozenset[str] = frozenset()
    named_by_check: frozenset[str] = frozenset()
    named_by_code: frozenset[str] = frozenset()


def has_named_commands(path: str) -> bool:
    """Return whether the file defines commands that are called by name, as a Makefile does."""
    return basename(path) in (*_RECIPE_FILE_NAMES, PACKAGE_JSON) or path.endswith((".mk", ".just"))


def trace_commands(commands: str, files: ProjectFiles) -> FileReferences:
    """Return the files that the shell text ``commands`` leads to, as far as ``files`` has the content of scripts."""
    scripts = set[str]()
    named = set[str]()
    done = set[tuple[str, str]]()
    waiting = [("", commands)]
    while waiting:
        if (item := waiting.pop()) in done:
            continue
        done.add(item)
        folder = item[0]
        text = re.sub(r"(?m)^[ \t]*#.*", "", item[1]).replace("\\\n", " ")
        folders = [folder, *re.findall(r"\bcd +([\w./-]+)", text)]
        modules = (f"{name.replace('.', '/')}.py" for name in re.findall(r" -m +([\w.]+)", text))
        executed = find_named_paths(" ".join([*_EXECUTED_WORD_PATTERN.findall(text), *modules]), folders, files.paths)
        scripts |= executed
        named |= find_named_paths(text, folders, files.paths)
        waiting += [(dirname(path), files.get_file_content(path)) for path in executed if not has_named_commands(path)]
        for path in filter(has_named_commands, files.contents):
            find = _find_called_npm_scripts if basename(path) == PACKAGE_JSON else _find_called_recipes
            waiting += [(dirname(path), each) for each in find(text, path, files)]
    return FileReferences(frozenset(scripts), frozenset(named))


def _find_called_npm_scripts(text: str, path: str, files: ProjectFiles) -> Iterator[str]:
    names = set(re.findall(r"[\w:.-]+", " ".join(_NPM_CALL_PATTERN.findall(text)))) - {"run"}
    for name, script in files.read_config_table(path, "scripts").items() if names else ():
        if names & {name, name.removeprefix("pre"), name.removeprefix("post"), f"{name.partition(':')[0]}:"}:
            yield str(script)


def _find_called_recipes(text: str, path: str, files: ProjectFiles) -> Iterator[str]:
    if not (calls := _MAKE_CALL_PATTERN.findall(text)):
        return
    names = set(" ".join(calls).split())
    content = files.get_file_content(path).replace("\\\n", " ")
    recipes = _RECIPE_PATTERN.findall(content)
    values = {head.strip(" \t?+"): value.strip() for head, value, body in recipes if not body}
    if any(all(word.startswith("-") for word in call.split()) for call in calls):
        names.update(re.findall(r"(?m)^(\w[\w-]*+) *+:(?!=)", content)[:1])  # the default target
    for head, prerequisites, body in recipes:
        if names.intersection(head.split()):
            script = f"make {head} {prerequisites.partition('#')[0]}{body}"
            yield re.sub(r"\$[({](\w+)[)}]", lambda found: values.get(found[1], found[0]), script)
