"""The names of the packages that a manifest asks for. Versions are left out: an upgrade adds no dependency."""

from __future__ import annotations

import re
from collections.abc import Iterator

from swoosh.text import parse_json, parse_toml

_SECTION = re.compile(r"(?i)(?:[\w-]*dependencies|dependency-groups|requires?|require-dev|imports|libraries|deps)")
_REQUIREMENT = re.compile(r"\s*+(?:-e ++)?([\w+]++://\S++|[A-Za-z0-9][\w.-]*+)")
_INI_LIST = re.compile(r"(?m)^(?:\w++(?<=_requires)|tests_require|deps) *+=(.*+(?:\n[ \t].*+)*+)")
_PYTHON_LIST = re.compile(r"""_requires? *+= *+\[((?:[^\]"']|"[^"]*+"|'[^']*+')*+)""")
_LINES = {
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
"""By the end of a manifest's name: how it names a package."""


def added_packages(path: str, before: str, after: str) -> list[str]:
    """The packages that only the newer text of a manifest names. None are, if a text cannot be parsed."""
    try:
        return sorted(set(_packages(path, after)) - set(_packages(path, before)))
    except (ValueError, RecursionError):
        return []


def _packages(path: str, text: str) -> Iterator[str]:
    if path.endswith((".json", ".toml")):
        yield from _in_document(parse_toml(text) if path.endswith(".toml") else parse_json(text or "{}"))
    elif path.endswith(".txt"):
        yield from _requirements(*text.splitlines())
    elif path.endswith((".cfg", ".ini")):
        yield from _requirements(*"\n".join(_INI_LIST.findall(text)).splitlines())
    elif path.endswith("setup.py"):
        items = re.findall(r""""[^"]*+"|'[^']*+'""", "".join(_PYTHON_LIST.findall(text)))
        yield from _requirements(*(each[1:-1] for each in items))
    for ending, pattern in _LINES.items():
        if path.endswith(ending):
            yield from re.findall(pattern, text)


def _in_document(value: object) -> Iterator[str]:
    for key, member in value.items() if isinstance(value, dict) else ():
        yield from _in_section(member) if _SECTION.fullmatch(key) else _in_document(member)


def _in_section(section: object) -> Iterator[str]:
    """A list of requirements, a table of such lists, or a table whose keys are the packages."""
    if isinstance(section, list):
        yield from _requirements(*(each for each in section if isinstance(each, str)))
    for key, member in section.items() if isinstance(section, dict) else ():
        if isinstance(member, list):
            yield from _in_section(member)
        elif not key.startswith("#"):  # an alias of the package's own files
            yield key


def _requirements(*lines: str) -> Iterator[str]:
    return (found[1].lower().replace("_", "-") for found in map(_REQUIREMENT.match, lines) if found)
