"""Computes a digest of each released guard, effect and type of inputs. `make rules` records them in rules.json.

A rule's digest covers its syntax tree and those of all the helpers and constants that it uses. It does not depend on
their files or on the names of the helpers. So a rule keeps its digest when it is copied to the retired rules, unless
something is changed or forgotten on the way.

Comments, docstrings, the type annotations of functions and the words of a refusal decide nothing, and are left out. The
words of a guard that passes stay in, because the WAL record has them.
"""

from __future__ import annotations

import ast
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import swoosh
from swoosh.chart import load_chart
from swoosh.hashing import compute_hex_digest

RECORDED = Path(__file__).with_name("rules.json")
CORE = Path(swoosh.__file__).parent
SHARED = (
    *(
        "guards",
        "inputs",
        "limits",
        "windows",
        "quorum",
        "pins",
        "budgets",
        "delegation",
        "approvals",
        "gate_conditions",
    ),
    *("board_council", "council_description", "council_review", "member_submissions", "removed_tasks", "retention"),
)
"""These modules outside of regions/ hold code that rules use."""
_KINDS = ("guard", "effect", "choice", "condition", "inputs")
_DECIDES_NOTHING = {"returns", "type_params", "ctx", "kind", "lineno", "col_offset"}


class Rules:
    """Computes the digests of the rules in some modules, which are given as {module name: source text}."""

    def __init__(self, sources: Mapping[str, str]) -> None:
        self._definitions: dict[str, ast.stmt] = {}
        self._imports: dict[str, str] = {}
        self._digests: dict[str, str] = {}
        for module, text in sources.items():
            for node in ast.parse(text).body:
                self._definitions |= {f"{module}.{name}": node for name in _defined_names(node)}
                if isinstance(node, ast.ImportFrom):
                    for each in node.names:
                        self._imports[f"{module}.{each.asname or each.name}"] = f"{node.module}.{each.name}"

    def digests(self) -> dict[str, str]:
        """Return the digest of each registered rule, under a key such as ``guard task_ready``."""
        return {
            f"{decorator.id} {node.name}": self._digest(path)
            for path, node in self._definitions.items()
            for decorator in getattr(node, "decorator_list", ())
            if isinstance(decorator, ast.Name) and decorator.id in _KINDS
        }

    def _digest(self, path: str) -> str:
        if path not in self._digests:
            self._digests[path] = "itself"  # stands for a definition inside its own tree
            module, _, name = path.rpartition(".")
            node = self._definitions[path]
            match node:
                case ast.Assign(targets=[ast.Tuple(elts=names)]):
                    shape = [[each.id for each in names].index(name), self._shape(node.value, module, set())]
                case ast.Assign() | ast.AnnAssign():
                    shape = self._shape(node.value, module, set())
                case _:
                    shape = [part for part in self._shape(node, module, set()) if part != ["name", name]]
            self._digests[path] = compute_hex_digest("rule", json.dumps(shape).encode())[:16]
        return self._digests[path]

    def _shape(self, node: Any, module: str, local_names: set[str]) -> Any:
        """Return the tree as lists, which are the same in every version of Python."""
        match node:
            case ast.Call(func=ast.Name(id="refused")):
                return "refused"
            case ast.Expr(value=ast.Constant()):
                return None
            case ast.Name(id=name) if name in _KINDS and name not in local_names:  # a decorator that registers a rule
                return None
            case ast.arg(arg=name):
                return name
            case ast.Name(id=name, ctx=ast.Load()) if name not in local_names:
                path = self._resolve(module, name)
                return self._digest(path) if path in self._definitions else path.rpartition(".")[2]
            case ast.Attribute(value=ast.Name(id=name), attr=member) if name not in local_names and (
                (path := f"{self._resolve(module, name)}.{member}") in self._definitions
            ):
                return self._digest(path)
            case ast.AST():
                skipped = _DECIDES_NOTHING | ({"annotation"} if local_names else set())  # a field's type decides
                inner = local_names | _bound_names(node) if isinstance(node, ast.FunctionDef) else local_names
                fields = ((name, value) for name, value in ast.iter_fields(node) if name not in skipped)
                shapes = ([name, self._shape(value, module, inner)] for name, value in fields)
                return [type(node).__name__, *(each for each in shapes if each[1] not in (None, []))]
            case list():
                return [shape for each in node if (shape := self._shape(each, module, local_names)) is not None]
            case _:
                return node if node is None or isinstance(node, str | int) else repr(node)

    def _resolve(self, module: str, name: str) -> str:
        """Return the full name of what a name in this module stands for."""
        path = f"{module}.{name}"
        while path in self._imports:
            path = self._imports[path]
        return path


def _defined_names(node: ast.stmt) -> Iterator[str]:
    match node:
        case ast.FunctionDef(name=name) | ast.ClassDef(name=name):
            yield name
        case ast.Assign(targets=[target]) | ast.AnnAssign(target=target):
            yield from (each.id for each in ast.walk(target) if isinstance(each, ast.Name))


def _bound_names(function: ast.FunctionDef) -> set[str]:
    """Return the names of a function's arguments and variables."""
    arguments = {node.arg for node in ast.walk(function) if isinstance(node, ast.arg)}
    names = (node for node in ast.walk(function) if isinstance(node, ast.Name))
    return arguments | {node.id for node in names if isinstance(node.ctx, ast.Store)}


def present_digests() -> dict[str, str]:
    """Return the digest of each rule in the working tree."""
    paths = (*sorted(CORE.glob("regions/**/*.py")), *(CORE / f"{name}.py" for name in SHARED))
    modules = {".".join(path.relative_to(CORE.parent).with_suffix("").parts): path for path in paths}
    return Rules({module: path.read_text(encoding="utf-8") for module, path in modules.items()}).digests()


def released_rules() -> list[str]:
    """Return the key of each rule that a released statechart names."""
    charts = [load_chart(path.read_text(encoding="utf-8")) for path in CORE.glob("charts/*.yaml")]
    return sorted(
        {f"{kind} {name}" for chart in charts for kind, names in chart.collect_rule_names().items() for name in names}
    )


def main() -> None:
    """Record the released rules as they are now."""
    digests = present_digests()
    RECORDED.write_text(json.dumps({key: digests[key] for key in released_rules()}, indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
