"""Reads the user's settings for a platform, and writes the input of the platform's tools."""

import re
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from functools import reduce
from operator import getitem
from pathlib import Path
from typing import Any

import msgspec
import yaml

from cluster.config.values import Misconfigured
from swoosh import yaml_text
from swoosh.settings_errors import convert_settings, refuse_no_break_spaces
from swoosh.text import decode_text_file, describe_read_error

GENERATED_NOTICE = "# `swoosh prepare` writes this file anew each time. Do not edit it.\n"
_NUMBER_IN_GO = re.compile(r"[-+]?((\.\d+|\d[\d_]*\.?\d*)([eE][-+]?\d+)?|0o[0-7]+)")

YamlChanges = Mapping[tuple[str, ...], object]
"""Maps the keys that lead to a setting to its new value."""


def parse_yaml(text: str) -> Any:
    """Return the document in ``text`` as the platforms' tools read it. Raise ValueError if it has a key twice."""
    return yaml_text.parse_yaml(text, has_octal_numbers=True)


def read_settings[SettingsT](path: Path, kind: type[SettingsT]) -> SettingsT:
    """Read the YAML file at ``path``. Raise ``Misconfigured`` unless it has the form ``kind``."""
    try:
        text = decode_text_file(path.read_bytes())
        refuse_no_break_spaces(text)
        return convert_settings(parse_yaml(text), kind)
    except OSError as error:
        raise Misconfigured(f"{path}: {describe_read_error(error)}") from None
    except ValueError as error:
        raise Misconfigured(f"{path}: {error}") from None


def set_yaml_values(text: str, changes: YamlChanges, path: Path) -> str:
    """Return the ``text`` of the file ``path`` with new values for existing settings, and with its comments."""
    expected = parse_yaml(text)
    try:
        for keys, value in changes.items():
            reduce(getitem, keys[:-1], expected)[keys[-1]] = parse_yaml(quote_yaml(value))
            start, end = _locate_value(text, keys)
            text = f"{text[:start]}: {quote_yaml(value)}{text[end:]}"
        if parse_yaml(text) == expected:
            return text
    except KeyError, ValueError, yaml.YAMLError:
        pass
    settings = ", ".join(keys[-1] for keys in changes)
    raise Misconfigured(f"{path} cannot be changed; write each of {settings} on a line of its own, without anchors")


def _locate_value(text: str, keys: Sequence[str]) -> tuple[int, int]:
    """Return where a setting's key ends, and where its value ends."""
    node: Any = yaml.compose(text, yaml.SafeLoader)
    start = 0
    for name in keys:
        key, node = {key.value: (key, value) for key, value in node.value}[name]
        start = key.end_mark.index
    while isinstance(node, yaml.CollectionNode) and not node.flow_style:  # a block ends only at the next key
        node = node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1]
    return start, node.end_mark.index


def describe_unknown_key(table: str, key: object, known: Sequence[str]) -> str:
    """Say that ``table`` has no such key, and which one may be meant."""
    if similar := get_close_matches(str(key), known, n=1, cutoff=0.7):
        return f"{table}.{key} is unknown; did you mean {similar[0]}?"
    return f"{table}.{key} is unknown; known here: {', '.join(known)}"


def quote_yaml(value: object) -> str:
    """Write a value on one line, so that YAML reads it back unchanged."""
    return msgspec.json.format(msgspec.json.encode(value), indent=0).decode()


class _Dumper(yaml.SafeDumper):
    """Also quotes the texts that only Docker and Helm would read as numbers, such as the digest 586606295e52."""

    def represent_text(self, text: str) -> yaml.ScalarNode:
        """Return the node for ``text``."""
        return yaml.ScalarNode("tag:yaml.org,2002:str", text, style="'" if _NUMBER_IN_GO.fullmatch(text) else None)


_Dumper.add_representer(str, _Dumper.represent_text)


def render_yaml(document: object) -> bytes:
    """Write a generated file, without anchors."""
    text = yaml.dump(msgspec.to_builtins(document), Dumper=_Dumper, sort_keys=False, width=120)
    return (GENERATED_NOTICE + text).encode()
