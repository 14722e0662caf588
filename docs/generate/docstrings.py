"""Reads the docstrings and comments that describe classes, fields and the members of enums."""

from __future__ import annotations

import ast
import inspect
import re
from enum import Enum
from itertools import pairwise
from typing import Any


def read_summary(thing: Any) -> str:
    """Return the first paragraph of a docstring as one line of Markdown."""
    return _summarize(inspect.getdoc(thing) or "")


def read_field_descriptions(kind: type[Any]) -> dict[str, str]:
    """Map each field of a class to the comment behind it, or to the docstring below it."""
    declaring = [each for each in kind.__mro__ if "__annotations__" in vars(each) and each.__module__ != "msgspec"]
    source = "".join(map(inspect.getsource, declaring))
    found = re.findall(r'^    (\w+): .+?(?:  # (.+)|\n    """((?:.|\n)+?)""")$', source, re.MULTILINE)
    return {name: " ".join((behind or below).split()) for name, behind, below in found}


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
