"""Separates the test settings from the rest of a multi-purpose file, such as pyproject.toml.

A submission may pass the check only because it has changed those settings. To detect this, the check must run with the
old settings. That run still needs the submission's new dependencies and fixtures, or honest work would fail too.
"""

import ast
import json
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress

from cluster.agents.policy.ecosystems.build_files import BUILD_FILE_PATTERNS, revert_hunks_with_settings
from cluster.agents.policy.ecosystems.dependencies import find_added_packages
from cluster.agents.policy.ecosystems.files import CHECK_SECTIONS_BY_FILE
from cluster.agents.policy.paths import matches_path_patterns
from swoosh.text import parse_json, parse_toml

_CONFTEST_FILE_NAME = "conftest.py"
_PYTEST_HOOK_PATTERN = re.compile(r"(?:^|\bdef )(?:pytest_|collect_ignore)|\bautouse=True", re.MULTILINE)
_SECTION_START_PATTERN = re.compile(r"(?m)^(?=\[)")
_PACKAGING_SECTION_PATTERN_BY_FILE = {
    "package.json": (
        r"\w*[dD]ependencies\w*|name|version|overrides|resolutions|workspaces|pnpm|packageManager|engines"
        r"|type|main|module|browser|exports|imports|types|bin|files"
    ),
    "pyproject.toml": (
        r"project|dependency-groups|build-system"
        r"|tool\.(?:uv|poetry|flit|maturin|setuptools\w*|(?:hatch|pdm)\.(?:build|version|metadata|dev-dependencies))"
    ),
    "setup.cfg": r"metadata|options",
    "Cargo.toml": r"package|[\w-]*dependencies|features|lib|bin|example|bench|target|patch|workspace(?!\.lints)",
    "composer.json": r"name|version|(?:require|autoload)(?:-dev)?|repositories",
}
"""Matches the sections of a manifest that say what is installed and built. Any other may configure a tool."""


class InseparableSettingsError(Exception):
    """Signals that a file's old test settings cannot be combined with the rest of the file's new text."""


def mixes_test_and_other_settings(path: str) -> bool:
    """Return whether only a part of the file at ``path`` configures the project's tests, as in pyproject.toml or
    conftest.py.
    """
    return _get_file_name(path) == _CONFTEST_FILE_NAME or _get_file_name(path) in CHECK_SECTIONS_BY_FILE


def extract_check_settings(path: str, text: str) -> list[object]:
    """Extract the test settings from the ``text`` of a multi-purpose file, in a form that can be compared between
    versions.

    Return the whole text if it cannot be parsed.
    """
    if _get_file_name(path) != _CONFTEST_FILE_NAME:
        return extract_sections(path, text, CHECK_SECTIONS_BY_FILE[_get_file_name(path)])
    try:
        return [ast.dump(each) for each in ast.parse(text).body if _affects_all_tests(each)]
    except ValueError, SyntaxError, RecursionError, MemoryError:
        return [text]


def extract_sections(path: str, text: str, names: Sequence[str]) -> list[object]:
    """Extract the named sections of a file in INI, TOML or JSON. Return the whole text if it cannot be parsed."""
    try:
        if path.endswith(".cfg"):
            return [
                each.strip() for each in _SECTION_START_PATTERN.split(text) if _is_section_with_any_name(each, names)
            ]
        document = parse_toml(text) if path.endswith(".toml") else parse_json(text or "{}")
    except ValueError, SyntaxError, RecursionError, MemoryError:
        return [text]
    return [_get_nested_value(document, name) for name in names]


def restore_old_check_settings(path: str, before: str, after: str) -> str:
    """Return a file's new text ``after``, with its test settings replaced by those from the old text ``before``.

    Raises:
        InseparableSettingsError: The settings cannot be separated from the new dependencies or fixtures.
    """
    if (names := CHECK_SECTIONS_BY_FILE.get(_get_file_name(path))) is not None:
        combined = (
            _restore_json_sections(before, after, names)
            if path.endswith(".json")
            else _restore_ini_or_toml_sections(before, after, names)
        )
        if extract_check_settings(path, combined) == extract_check_settings(path, before):
            return combined
    if _find_fixture_names(after) - _find_fixture_names(before):
        raise InseparableSettingsError
    if not find_added_packages(path, before, after):
        return before
    if reverted := revert_hunks_with_settings(path, before, after):
        return reverted
    raise InseparableSettingsError


def restore_old_tool_settings(path: str, before: str, after: str) -> str | None:
    """Return a manifest's new text ``after``, with all but its packaging sections taken from the old text ``before``.

    Return None if nothing has changed besides those sections and the test settings.

    Raises:
        InseparableSettingsError: The file cannot be split, or the result would lack a new dependency.
    """
    if matches_path_patterns(BUILD_FILE_PATTERNS, path) and (
        reverted := revert_hunks_with_settings(path, before, after)
    ):
        return reverted
    if (packaging := _PACKAGING_SECTION_PATTERN_BY_FILE.get(_get_file_name(path))) is None:
        raise InseparableSettingsError
    for_tests = CHECK_SECTIONS_BY_FILE[_get_file_name(path)]
    excluded = re.compile(rf"(?:{'|'.join([packaging, *map(re.escape, for_tests)])})(?:[.:]|\Z)")
    old, new = _split_sections(path, before), _split_sections(path, after)
    if not (
        changed := [name for name in {**old, **new} if old.get(name) != new.get(name) and not excluded.match(name)]
    ):
        return None
    restore = _restore_json_sections if path.endswith(".json") else _restore_ini_or_toml_sections
    combined = restore(before, after, (*changed, *for_tests))
    is_restored = all(_split_sections(path, combined).get(name) == old.get(name) for name in changed)
    if not is_restored or find_added_packages(path, combined, after):
        raise InseparableSettingsError
    return combined


def _split_sections(path: str, text: str) -> Mapping[str, object]:
    if path.endswith(".json"):
        with suppress(ValueError):
            if isinstance(document := parse_json(text or "{}"), dict):
                return document
        raise InseparableSettingsError
    sections = defaultdict[str, list[str]](list)
    for part in _SECTION_START_PATTERN.split(text):
        name = part.partition("]")[0].strip("[ ") if part.startswith("[") else ""
        sections[name] += [line for line in part.splitlines() if line.strip() and not line.lstrip().startswith("#")]
    return sections


def _get_file_name(path: str) -> str:
    return path.rpartition("/")[2]


def _get_nested_value(document: object, keys: str) -> object:
    for key in keys.split("."):
        document = document.get(key) if isinstance(document, dict) else None
    return document


def _affects_all_tests(statement: ast.stmt) -> bool:
    is_call = isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Call)
    return is_call or bool(_PYTEST_HOOK_PATTERN.search(ast.unparse(statement)))


def _find_fixture_names(text: str) -> set[str]:
    """Return the names of the pytest fixtures that a test must request explicitly."""
    return set(re.findall(r"(?m)^@[\w.]*fixture\b(?!.*autouse).*+\n(?:[ )@].*+\n){0,9}(?:async )?def (\w+)", text))


def _is_section_with_any_name(part: str, names: Sequence[str]) -> bool:
    return part.startswith("[") and part.lstrip("[ ").startswith(tuple(name + end for name in names for end in "].:"))


def _restore_ini_or_toml_sections(before: str, after: str, names: Sequence[str]) -> str:
    kept = [each for each in _SECTION_START_PATTERN.split(after) if not _is_section_with_any_name(each, names)]
    return "".join(
        [
            *kept,
            "\n",
            *(each for each in _SECTION_START_PATTERN.split(before) if _is_section_with_any_name(each, names)),
        ]
    )


def _restore_json_sections(before: str, after: str, names: Sequence[str]) -> str:
    try:
        old, new = parse_json(before or "{}"), parse_json(after or "{}")
    except ValueError:
        raise InseparableSettingsError from None
    if not (isinstance(old, dict) and isinstance(new, dict)):
        raise InseparableSettingsError
    kept = {key: value for key, value in new.items() if key in old or key not in names}
    indent = re.search(r"\n([ \t]+)", after)  # the check may include a formatter
    combined = kept | {key: old[key] for key in names if key in old}
    return json.dumps(combined, indent=indent[1] if indent else None, ensure_ascii=False) + "\n"
