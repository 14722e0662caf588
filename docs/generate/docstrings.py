"""Reads the docstrings and comments that describe classes, fields and the members of enums."""

import ast
import inspect
import sys
from collections import defaultdict
from enum import Enum
from functools import cache
from itertools import pairwise, zip_longest
from typing import Any


def read_summary(thing: Any) -> str:
    """Return the first paragraph of a docstring as one line of Markdown."""
    return _summarize(inspect.getdoc(thing) or "")


def read_description(thing: Any) -> str:
    """Return a whole docstring as one line of Markdown."""
    return " ".join(map(_summarize, (inspect.getdoc(thing) or "").split("\n\n")))


def read_field_descriptions(kind: type[Any]) -> dict[str, str]:
    """Map each field of a class to the docstring below it, or to the comment behind it."""
    descriptions: dict[str, str] = {}
    for each in reversed(kind.__mro__):
        if each.__module__.startswith(("swoosh", "cluster")):
            descriptions |= _read_fields_of_module(each.__module__)[each.__name__]
    return descriptions


@cache
def _read_fields_of_module(module: str) -> dict[str, dict[str, str]]:
    source = inspect.getsource(sys.modules[module])
    lines = source.splitlines()
    classes = defaultdict[str, dict[str, str]](dict)
    for definition in (each for each in ast.parse(source).body if isinstance(each, ast.ClassDef)):
        for pair in zip_longest(definition.body, definition.body[1:]):
            match pair:
                case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                    classes[definition.name][name] = " ".join(text.split())
                case ast.AnnAssign(target=ast.Name(id=name), lineno=number), _ if "  # " in lines[number - 1]:
                    classes[definition.name][name] = lines[number - 1].partition("  # ")[2]
    return classes


def read_member_descriptions(kind: type[Enum]) -> dict[str, str]:
    """Map the name of each member that has a docstring to the first paragraph of that docstring."""
    [definition] = ast.parse(inspect.getsource(kind)).body
    descriptions = {}
    for pair in pairwise(ast.iter_child_nodes(definition)):
        match pair:
            case ast.Assign(targets=[ast.Name(id=name)]), ast.Expr(value=ast.Constant(value=str(text))):
                descriptions[name] = _summarize(text)
    return descriptions


def _summarize(docstring: str) -> str:
    return " ".join(docstring.partition("\n\n")[0].split()).replace("``", "`")
