"""Finds the summary of a command without importing its module. Importing all of them for `--help` takes a second."""

from __future__ import annotations

import ast
from functools import cache
from importlib.util import find_spec
from pathlib import Path


def docstring_of(module: str, function: str) -> str | None:
    """The docstring of a function at the top level of a module. None if its source does not show one."""
    return _docstrings(module).get(function)


@cache
def _docstrings(module: str) -> dict[str, str | None]:
    spec = find_spec(module)
    if spec is None or not spec.origin or not spec.origin.endswith(".py"):
        return {}
    body = ast.parse(Path(spec.origin).read_bytes()).body
    return {each.name: ast.get_docstring(each) for each in body if isinstance(each, ast.FunctionDef)}
