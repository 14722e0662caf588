"""Reads a command's help text from its source code, without importing its module.

Importing the modules of all commands for `--help` would take a second.
"""

import ast
from functools import cache
from importlib.util import find_spec
from pathlib import Path


def read_function_docstring(module: str, function: str) -> str | None:
    """Return the docstring of the top-level ``function`` in ``module``, by parsing the module's source without
    importing it. Return None if the source has no such docstring.
    """
    return _parse_function_docstrings(module).get(function)


@cache
def _parse_function_docstrings(module: str) -> dict[str, str | None]:
    spec = find_spec(module)
    if spec is None or not spec.origin or not spec.origin.endswith(".py"):
        return {}
    body = ast.parse(Path(spec.origin).read_bytes()).body
    return {each.name: ast.get_docstring(each) for each in body if isinstance(each, ast.FunctionDef)}
