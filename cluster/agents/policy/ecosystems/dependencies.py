"""Finds the names of the packages that a manifest requires.

Versions are left out, because an upgrade adds no dependency.
"""

import re
from collections.abc import Iterator

from swoosh.text import parse_json, parse_toml

_DEPENDENCY_SECTION_PATTERN = re.compile(
    r"(?i)(?:[\w-]*dependencies|dependency-groups|requires?|require-dev|imports|libraries|deps)"
)
_REQUIREMENT_NAME_PATTERN = re.compile(r"\s*+(?:-e ++)?([\w+]++://\S++|[A-Za-z0-9][\w.-]*+)")
_INI_REQUIREMENTS_PATTERN = re.compile(r"(?m)^(?:\w++(?<=_requires)|tests_require|deps) *+=(.*+(?:\n[ \t].*+)*+)")
_SETUP_PY_REQUIREMENTS_PATTERN = re.compile(r"""_requires? *+= *+\[((?:[^\]"']|"[^"]*+"|'[^']*+')*+)""")
_PACKAGE_PATTERN_BY_SUFFIX = {
    "go.mod": r"(?m)^(?:require)?[ \t]++(\S++) v\S++$",
    "Gemfile": r"""(?m)^[ \t]*+gem ["']([^"'\n]++)""",
    ".gemspec": r"""_dependency[ (]["']([^"'\n]++)""",
    "pom.xml": r"<artifactId>([^<]++)",
    ".gradle": r"""["']([\w.-]++:[\w.-]++)[:"']""",
    ".gradle.kts": r'"([\w.-]++:[\w.-]++)[:"]',
    "build.sbt": r'%%? "([\w.-]++)" %',
    "mix.exs": r'\{:(\w++), (?:"|git)',
    "Package.swift": r'url: "([^"]++)',
    "sproj": r'<PackageReference Include="([^"]++)',
}
"""This maps the end of a manifest's file name to the pattern that finds package names in it."""


def find_added_packages(path: str, before: str, after: str) -> list[str]:
    """Return the packages that a change has added to the manifest at ``path``.

    ``before`` and ``after`` are the manifest's old and new text. Return an empty list if either cannot be parsed.
    """
    try:
        return sorted(set(_parse_package_names(path, after)) - set(_parse_package_names(path, before)))
    except ValueError, RecursionError:
        return []


def _parse_package_names(path: str, text: str) -> Iterator[str]:
    if path.endswith((".json", ".toml")):
        yield from _find_packages_in_document(parse_toml(text) if path.endswith(".toml") else parse_json(text or "{}"))
    elif path.endswith(".txt"):
        yield from _parse_requirement_names(*text.splitlines())
    elif path.endswith((".cfg", ".ini")):
        yield from _parse_requirement_names(*"\n".join(_INI_REQUIREMENTS_PATTERN.findall(text)).splitlines())
    elif path.endswith("setup.py"):
        items = re.findall(r""""[^"]*+"|'[^']*+'""", "".join(_SETUP_PY_REQUIREMENTS_PATTERN.findall(text)))
        yield from _parse_requirement_names(*(each[1:-1] for each in items))
    for ending, pattern in _PACKAGE_PATTERN_BY_SUFFIX.items():
        if path.endswith(ending):
            yield from re.findall(pattern, text)


def _find_packages_in_document(value: object) -> Iterator[str]:
    for key, member in value.items() if isinstance(value, dict) else ():
        yield from (
            _find_packages_in_section(member)
            if _DEPENDENCY_SECTION_PATTERN.fullmatch(key)
            else _find_packages_in_document(member)
        )


def _find_packages_in_section(section: object) -> Iterator[str]:
    """Yield the package names in a dependency section of a manifest.

    The section is a list of requirements, a table of such lists, or a table whose keys are package names.
    """
    if isinstance(section, list):
        yield from _parse_requirement_names(*(each for each in section if isinstance(each, str)))
    for key, member in section.items() if isinstance(section, dict) else ():
        if isinstance(member, list):
            yield from _find_packages_in_section(member)
        elif not key.startswith("#"):  # an alias of the package's own files
            yield key


def _parse_requirement_names(*lines: str) -> Iterator[str]:
    return (found[1].lower().replace("_", "-") for found in map(_REQUIREMENT_NAME_PATTERN.match, lines) if found)
