"""Parses the YAML that people write for SWOOSH. A repeated key is refused, since its first value would be lost."""

from itertools import chain
from typing import Any

import yaml

YAML_NODES_MAX = 10_000
"""Limits the number of lists and mappings in a YAML document. libyaml crashes the process if about ten times as
many are nested.
"""
YAML_DEPTH_MAX = 100
YAML_VALUES_MAX = 1_000_000
"""Limits the values of a document, with each alias counted as what it stands for."""
_TOO_DEEP = f"it is nested too deeply; the limit is {YAML_DEPTH_MAX} levels"


def parse_yaml(text: str, *, has_octal_numbers: bool = False) -> Any:
    """Return the document in ``text`` as plain values, or None if it is empty.

    ``010`` means ten. Set ``has_octal_numbers`` for a file that Ansible, Helm or Docker reads too, since they take that
    for eight.

    Raises:
        ValueError: it does not parse, exceeds a limit, or has a key twice. The message names the line.
    """
    if sum(map(text.count, ("[", "{", "- ", "? "))) > YAML_NODES_MAX:
        raise ValueError(f"it has more than {YAML_NODES_MAX} lists and mappings")
    loader = (_StrictLoader if has_octal_numbers else _DecimalLoader)(text)
    try:
        if (root := loader.get_single_node()) is None:
            return None
        if _measure_node(root, {}, 0)[1] > YAML_VALUES_MAX:
            raise ValueError(f"it has more than {YAML_VALUES_MAX} values, with those that its aliases repeat")
        return loader.construct_document(root)
    except yaml.YAMLError as error:
        raise ValueError(_describe_error(text, error)) from None
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None


def _measure_node(node: yaml.Node, known: dict[yaml.Node, tuple[int, int]], level: int) -> tuple[int, int]:
    """Return the depth of a node and the number of its values. Raise ValueError if it reaches too deep."""
    if isinstance(node, yaml.ScalarNode):
        return 0, 1
    if node not in known and level < YAML_DEPTH_MAX:
        children = chain.from_iterable(node.value) if isinstance(node, yaml.MappingNode) else node.value
        measured = [_measure_node(each, known, level + 1) for each in children]
        known[node] = 1 + max((depth for depth, _ in measured), default=0), 1 + sum(count for _, count in measured)
    if node not in known or level + known[node][0] > YAML_DEPTH_MAX:
        raise ValueError(_TOO_DEEP)
    return known[node]


def _describe_error(text: str, error: yaml.YAMLError) -> str:
    """Describe a YAML error, with its line number if that is known."""
    if isinstance(error, yaml.reader.ReaderError):
        return f"line {text.count('\n', 0, error.position) + 1}: {error.reason}"
    if not isinstance(error, yaml.MarkedYAMLError) or error.problem_mark is None:
        return str(error)
    mark = error.problem_mark
    lines = text.splitlines()
    is_tab = mark.line < len(lines) and lines[mark.line][mark.column :].startswith("\t")
    number = min(mark.line + 1, max(1, len(lines)))  # libyaml reports the end of the text as a further line
    return f"line {number}: {'indent with spaces, not with a tab' if is_tab else error.problem}"


class _StrictLoader(yaml.CSafeLoader):
    """Refuses repeated keys. It uses libyaml's parser, which is ten times as fast as the Python parser."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._checked: set[yaml.Node] = set()

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        try:
            return super().construct_object(node, deep=deep)
        except ValueError:
            problem = f"{str(node.value)[:40]!r} looks like a date or a number, but is none; text needs quotes"
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=node.start_mark) from None

    def flatten_mapping(self, node: yaml.MappingNode) -> None:
        """Check a mapping's own keys before those of ``<<`` are added, which it may override."""
        if node not in self._checked:
            self._checked.add(node)
            self._refuse_repeated_key(node)
        super().flatten_mapping(node)

    def _refuse_repeated_key(self, node: yaml.MappingNode) -> None:
        earlier = set()
        for key, _ in node.value:
            if not isinstance(key, yaml.ScalarNode):  # PyYAML refuses it
                continue
            value = key.value if key.value in ("<<", "=") else self.construct_object(key)
            if value in earlier:
                problem = f"the key {key.value} is there twice; remove one"
                raise yaml.MarkedYAMLError(problem=problem, problem_mark=key.start_mark)
            earlier.add(value)


class _DecimalLoader(_StrictLoader):
    """Ignores the leading zeros of a number, as YAML 1.2 does."""

    def construct_integer(self, node: yaml.ScalarNode) -> int:
        """Return the number that ``node`` stands for."""
        is_decimal = node.value.lstrip("+-").isdecimal()
        return int(node.value) if is_decimal else self.construct_yaml_int(node)


_DecimalLoader.add_constructor("tag:yaml.org,2002:int", _DecimalLoader.construct_integer)
