"""Finds the summary of a command without importing its module. Importing all of them for `--help` takes a second."""

from __future__ import annotations

import ast
from functools import cache
from importlib.util import find_spec
from pathlib import Path


def read_function_docstring(module: str, function: str) -> str | None:
    """Read the docstring of a module's top-level function from its source. Return None if the source shows none."""
    return _parse_function_docstrings(module).get(function)


@cache
def _parse_function_docstrings(module: str) -> dict[str, str | None]:
    spec = find_spec(module)
    if spec is None or not spec.origin or not spec.origin.endswith(".py"):
        return {}
    body = ast.parse(Path(spec.origin).read_bytes()).body
    return {each.name: ast.get_docstring(each) for each in body if isinstance(each, ast.FunctionDef)}
