"""What released guards and effects do, as digests of their syntax trees: `make rules` records them in rules.json.

Comments, docstrings, type annotations and the words of a refusal decide nothing and are left out. The words of a guard
that holds stay in, because the WAL record has them.
"""

from __future__ import annotations

import ast
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import swoosh
from swoosh.hashing import digest_hex

RECORDED = Path(__file__).with_name("rules.json")
CORE = Path(swoosh.__file__).parent
SHARED = ("guards", "windows", "quorum", "pins", "budgets", "delegation", "council_review")
FILES = (*sorted(CORE.glob("regions/*.py")), *(CORE / f"{name}.py" for name in SHARED))
_SAYS_NOTHING = {"annotation", "returns", "type_params", "ctx", "kind", "lineno", "col_offset"}


def rules() -> dict[str, str]:
    """{file: name: digest} of every definition in the files that hold guards, effects and what they share."""
    return {
        f"{path.relative_to(CORE)}: {name}": digest_hex("rule", json.dumps(_shape(node)).encode())[:16]
        for path in FILES
        for node in ast.parse(path.read_text(encoding="utf-8")).body
        for name in _defined(node)
        if name != "__all__"  # a new file of rules changes none
    }


def _defined(node: ast.stmt) -> Iterator[str]:
    match node:
        case ast.FunctionDef(name=name) | ast.ClassDef(name=name):
            yield name
        case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
            yield name
        case _:
            pass


def _shape(node: Any) -> Any:
    """The tree as lists, the same in every version of Python."""
    match node:
        case ast.Call(func=ast.Name(id="refused")):
            return "refused"
        case ast.Expr(value=ast.Constant()):
            return None
        case ast.AST():
            fields = ((name, _shape(value)) for name, value in ast.iter_fields(node) if name not in _SAYS_NOTHING)
            return [type(node).__name__, *([name, shape] for name, shape in fields if shape not in (None, []))]
        case list():
            return [shape for each in node if (shape := _shape(each)) is not None]
        case _:
            return node if node is None or isinstance(node, str | int) else repr(node)


def main() -> None:
    """Record the rules as they are now."""
    RECORDED.write_text(json.dumps(rules(), indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
