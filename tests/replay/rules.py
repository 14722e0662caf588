"""Computes a digest of each released guard, effect and type of inputs. `make rules` records them in rules.json.

A rule's digest covers its syntax tree and those of all the helpers and constants that it uses. It does not depend on
their files or on the names of the helpers. So a rule keeps its digest when it is copied to the retired rules, unless
something is changed or forgotten on the way.

The imports of the rules decide which modules count. The type of a variable is not known here, so a rule that reads an
attribute is taken to call every method or property of that name in those modules, and any rule may call an operator.

Comments, docstrings, the type annotations of functions and the words of a refusal decide nothing, and are left out. The
words of a guard that passes stay in, because the WAL record has them.
"""

import ast
import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import swoosh
from swoosh.catalog import TABLES
from swoosh.hashing import compute_hex_digest
from tests.replay.comparison.logs import released_charts

RECORDED = Path(__file__).with_name("rules.json")
CORE = Path(swoosh.__file__).parent
_KINDS = ("guard", "effect", "choice", "condition", "inputs")
_DECIDES_NOTHING = {"returns", "type_params", "ctx", "kind", "lineno", "col_offset"}
_CONSTRUCTORS = {"__init__", "__post_init__", "__new__"}
_OPERATORS = "operators"


class Definition(NamedTuple):
    """Holds a definition's digest, and the attributes that it or its helpers read."""

    digest: str
    attributes: frozenset[str]


class Rules:
    """Computes the digests of the rules in some modules, which are given as {module name: source text}."""

    def __init__(self, sources: Mapping[str, str]) -> None:
        self._definitions: dict[str, ast.stmt] = {}
        self._imports: dict[str, str] = {}
        self._methods: dict[str, list[str]] = defaultdict(list)
        self._finished: dict[str, Definition] = {}
        self._unfinished: dict[str, set[str]] = {}
        self._in_cycle: set[str] = set()
        for module, text in sources.items():
            tree = ast.parse(text)
            self._imports |= {f"{module}.{name}": path for name, path in _list_imports(tree)}
            for node in tree.body:
                self._definitions |= {f"{module}.{name}": node for name in _defined_names(node)}
                if isinstance(node, ast.ClassDef) and ".regions." not in module and not _is_rule(node):
                    self._separate_methods(module, node)

    def _separate_methods(self, module: str, owner: ast.ClassDef) -> None:
        """Make each method a definition of its own, so that it counts only for the rules that may call it."""
        for node in list(owner.body):
            if isinstance(node, ast.FunctionDef) and node.name not in _CONSTRUCTORS:
                owner.body.remove(node)
                path = f"{module}.{owner.name}:{node.name}:{node.lineno}"
                self._definitions[path] = node
                self._methods[_OPERATORS if node.name.startswith("__") else node.name].append(path)

    def digests(self) -> dict[str, str]:
        """Return the digest of each registered rule, under the full name of its definition."""
        return {path: self._digest_with_methods(path) for path, node in self._definitions.items() if _is_rule(node)}

    def _digest_with_methods(self, path: str) -> str:
        rule = self._describe(path)
        methods = set()
        visited = set()
        attributes = {_OPERATORS, *rule.attributes}
        while names := attributes - visited:
            visited |= names
            for method in (self._describe(each) for name in names for each in self._methods[name]):
                methods.add(method.digest)
                attributes |= method.attributes
        return _hash([rule.digest, *sorted(methods)])

    def _describe(self, path: str) -> Definition:
        if path in self._finished:
            return self._finished[path]
        if path in self._unfinished:
            callers = list(self._unfinished)
            if callers[-1] != path:  # their digests depend on where the cycle was entered, so they are not cached
                self._in_cycle.update(callers[callers.index(path) :])
            return Definition("itself", frozenset())
        module, _, name = path.rpartition(".")
        node = self._definitions[path]
        self._unfinished[path] = set()
        match node:
            case ast.Assign(targets=[ast.Tuple(elts=names)]):
                shape = [[each.id for each in names].index(name), self._shape(node.value, module, set())]
            case ast.Assign() | ast.AnnAssign():
                shape = self._shape(node.value, module, set())
            case _:
                shape = [part for part in self._shape(node, module, set()) if part != ["name", name]]
        definition = Definition(_hash(shape), frozenset(self._unfinished.pop(path)))
        if path not in self._in_cycle:
            self._finished[path] = definition
        return definition

    def _digest(self, path: str) -> str:
        helper = self._describe(path)
        self._note_attributes(helper.attributes)
        return helper.digest

    def _note_attributes(self, names: Iterable[str]) -> None:
        next(reversed(self._unfinished.values())).update(names)

    def _shape(self, node: Any, module: str, local_names: set[str]) -> Any:
        """Return the tree as lists, which are the same in every version of Python."""
        match node:
            case ast.Call(func=ast.Name(id="refused")):
                return "refused"
            case ast.Expr(value=ast.Constant()) | ast.Call(func=ast.Name(id="retired")):
                return None
            case ast.Name(id=name) if name in _KINDS and name not in local_names:  # a decorator that registers a rule
                return None
            case ast.arg(arg=name):
                return name
            case ast.Name(id=name, ctx=ast.Load()) if name not in local_names:
                path = self._resolve(module, name)
                return self._digest(path) if path in self._definitions else path.rpartition(".")[2]
            case ast.Attribute(value=ast.Name(id=name), attr=member) if name not in local_names and (
                (path := self._resolve(self._resolve(module, name), member)) in self._definitions
            ):
                return self._digest(path)
            case ast.AST():
                self._note_attributes(
                    [node.attr] if isinstance(node, ast.Attribute) else getattr(node, "kwd_attrs", ())
                )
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
        while self._imports.get(path, path) != path:
            path = self._imports[path]
        return path


def _hash(shape: object) -> str:
    return compute_hex_digest("rule", json.dumps(shape).encode())[:16]


def _is_rule(node: ast.stmt) -> bool:
    decorators = (each.func if isinstance(each, ast.Call) else each for each in getattr(node, "decorator_list", ()))
    return any(isinstance(each, ast.Name) and each.id in (*_KINDS, "retired") for each in decorators)


def _list_imports(tree: ast.Module) -> Iterator[tuple[str, str]]:
    """Yield each name that a module imports anywhere, with the full name of what it stands for."""
    for node in ast.walk(tree):
        if isinstance(node, ast.ImportFrom):
            yield from ((each.asname or each.name, f"{node.module}.{each.name}") for each in node.names)
        elif isinstance(node, ast.Import):
            yield from ((each.asname or each.name, each.name) for each in node.names)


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


def read_sources() -> dict[str, str]:
    """Return the text of each module that the rules import, directly or not, by the module's name."""
    files = {
        ".".join(path.relative_to(CORE.parent).with_suffix("").parts).removesuffix(".__init__"): path
        for path in CORE.rglob("*.py")
    }
    del files["swoosh"]  # it only offers names to users
    sources: dict[str, str] = {}
    imported = {"swoosh.all_rules"}
    while modules := sorted(imported & files.keys() - sources.keys()):
        for module in modules:
            sources[module] = files[module].read_text(encoding="utf-8")
            for _, path in _list_imports(ast.parse(sources[module])):
                imported |= {path, path.rpartition(".")[0]}
    return sources


def list_released_rules() -> dict[str, str]:
    """Map a key for each rule that a released statechart uses to the full name of its definition.

    A key such as ``guard task_ready`` has the name in the statechart. If a later statechart uses another rule under
    that name, the key of that rule ends with the version, as in ``guard task_ready since 13``.
    """
    found: dict[str, str] = {}
    latest: dict[str, str] = {}
    for version, chart in sorted(released_charts().items()):
        for kind, names in chart.collect_rule_names().items():
            for name in names:
                rule = TABLES[kind].find(name, version)
                path = f"{rule.__module__}.{rule.__name__}"
                key = f"{kind} {name}"
                if latest.get(key) != path:
                    found[f"{key} since {version}" if key in latest else key] = path
                    latest[key] = path
    return found


def compute_released_digests(sources: Mapping[str, str]) -> dict[str, str]:
    """Return the digest that each released rule has in these sources."""
    digests = Rules(sources).digests()
    return {key: digests[path] for key, path in sorted(list_released_rules().items())}


def main() -> None:
    """Record the released rules as they are now."""
    RECORDED.write_text(json.dumps(compute_released_digests(read_sources()), indent=1) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
