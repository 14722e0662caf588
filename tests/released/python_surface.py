"""The public Python names: those that are exported or in the manual, and all types that they take, return or raise.

It imports no other module of the tests, so that it can also describe an earlier release that is first on `sys.path`.
"""

from __future__ import annotations

import ast
import importlib
import inspect
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from functools import cache
from pathlib import Path
from textwrap import dedent
from types import ModuleType
from typing import Any, get_args, get_origin

from msgspec import Struct

import swoosh
from swoosh import client
from swoosh.state import Project

ROOT = Path(swoosh.__file__).parents[1]
NEEDS = "needs "
PACKAGES = ("swoosh", "cluster")


def describe_python(recorded: Iterable[str]) -> dict[str, list[str]]:
    """Describe every public name, and each of the recorded names that still exists."""
    exported = {f"{module.__name__}.{name}" for module in (swoosh, client) for name in module.__all__}
    waiting = {*exported, *_named_in_docs(), *recorded}
    found: dict[str, list[str]] = {}
    while waiting:
        name = waiting.pop()
        thing = _imported(name)
        if name in found or thing is None or isinstance(thing, ModuleType):
            continue
        found[name] = list(_signature(thing)) if callable(thing) and not _is_subclass(thing, Enum) else []
        if isinstance(thing, type):
            found[name] += _class_lines(thing)
            waiting |= {f"{name}.{each}" for each in _members(thing) if _is_method(thing, each)}
        waiting |= {f"{kind.__module__}.{kind.__qualname__}" for kind in _types_of(thing) if kind.__name__[0] != "_"}
    return found


# --- names ------------------------------------------------------------------------------------------------------------


def _named_in_docs() -> Iterator[str]:
    """What the pages for users name; architecture.md leads those who change the code through it."""
    for page in [ROOT / "README.md", *ROOT.glob("tests/docs/sdk_programs.md"), *(ROOT / "docs").rglob("*.md")]:
        if page.name.lower() == "architecture.md":
            continue
        text = page.read_text(encoding="utf-8")
        yield from re.findall(r"\b(?:swoosh|cluster)(?:\.\w+)+", text)
        for _, code in re.findall(r"^( *)```python\n(.*?)^\1```", text, re.DOTALL | re.MULTILINE):
            yield from _used(ast.parse(dedent(code)))


def _imported_names(program: ast.Module) -> dict[str, str]:
    """The full name of everything that a program imports from our packages, even only for the type checker."""
    return {
        alias.asname or alias.name: f"{node.module}.{alias.name}"
        for node in ast.walk(program)
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(PACKAGES)
        for alias in node.names
    }


def _used(program: ast.Module) -> Iterator[str]:
    """What a program imports from our packages, and what it takes from an imported module."""
    names = _imported_names(program)
    yield from names.values()
    for node in ast.walk(program):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in names:
            yield f"{names[node.value.id]}.{node.attr}"


@cache
def _imported(name: str) -> Any:
    """What a dotted name stands for, or None."""
    module, _, attribute = name.rpartition(".")
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError:
        return getattr(_imported(module), attribute, None) if module else None


# --- members and parameters -------------------------------------------------------------------------------------------


def _is_subclass(thing: Any, base: type) -> bool:
    return isinstance(thing, type) and issubclass(thing, base)


def _is_ours(thing: Any) -> bool:
    return getattr(thing, "__module__", "").startswith(PACKAGES)


def _is_method(kind: type, member: str) -> bool:
    return callable(found := getattr(kind, member, None)) and inspect.isroutine(found)


def _class_lines(kind: type) -> Iterator[str]:
    yield from (f".{member}" for member in _members(kind) if not _is_method(kind, member))
    if issubclass(kind, Exception):  # under each name by which a program can catch it
        for base in filter(_is_ours, kind.__mro__):
            yield from (f"is a {name}" for name, each in vars(sys.modules[base.__module__]).items() if each is base)
    if getattr(kind, "_is_protocol", False):  # callers implement it, so each member is also asked of them
        yield from (f"{NEEDS}.{member}" for member in _members(kind))


@cache
def _members(kind: type) -> set[str]:
    """The public members of a class, including the attributes that its methods set."""
    names = set(kind.__members__) if issubclass(kind, Enum) else set()
    for base in filter(_is_ours, kind.__mro__):
        names |= {*vars(base), *(name for name, _ in _attributes(base))}
    return {name for name in names if not name.startswith("_")}


def _signature(thing: Callable[..., Any]) -> Iterator[str]:
    """How something is called: the place of each argument, its keyword, its default."""
    if inspect.iscoroutinefunction(thing):
        yield "await"
    try:
        parameters = [each for each in inspect.signature(thing).parameters.values() if each.name != "self"]
    except ValueError:  # a type alias
        return
    for place, each in enumerate(parameters, 1):
        if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            yield "*" if each.kind == each.VAR_POSITIONAL else "**"
            continue
        if each.kind != each.KEYWORD_ONLY:
            yield f"({place}) {each.name}"
        if each.kind != each.POSITIONAL_ONLY:
            yield f"{each.name}="
        if each.default is each.empty:
            yield f"{NEEDS}{each.name}"
        elif isinstance(each.default, Project):  # its text would also list the unused fields that later releases add
            yield f"{each.name}={each.default.state_hash}"
        elif not isinstance(each.default, Struct) or not type(each.default).__module__.startswith("swoosh.state"):
            yield re.sub(r" at 0x\w+", "", f"{each.name}={each.default!r}")


# --- the types that a name leads to -----------------------------------------------------------------------------------


def _types_of(thing: Any) -> Iterator[type]:
    """Our classes that a function takes, returns or raises, that a class has as attributes, or that a value has."""
    if inspect.isroutine(thing):
        function = inspect.unwrap(thing)
        if _is_ours(function):
            yield from _types_named(str(inspect.get_annotations(function).values()), function.__module__)
            raised = [ast.unparse(node) for node in _syntax(function) if isinstance(node, ast.Raise)]
            named = _types_named(f"{function.__doc__} {raised}", function.__module__)
            yield from (kind for kind in named if issubclass(kind, BaseException))
        return
    yield from _classes_in(thing if isinstance(thing, type) or get_origin(thing) else type(thing))
    for base in filter(_is_ours, getattr(thing, "__mro__", ())):
        if issubclass(base, BaseException):
            yield base
        for name, text in _attributes(base):
            yield from () if name.startswith("_") else _types_named(text, base.__module__)
        for name, member in vars(base).items():
            function = getattr(member, "fget", None) or getattr(member, "func", member)
            if inspect.isfunction(function) and (name.endswith("__") or not name.startswith("_")):
                yield from _types_of(function)


def _classes_in(hint: Any) -> Iterator[type]:
    if isinstance(kind := get_origin(hint) or hint, type) and _is_ours(kind):
        yield kind
    for argument in hint if isinstance(hint, list) else get_args(hint):
        yield from _classes_in(argument)


def _types_named(text: str, module: str) -> Iterator[type]:
    """Our classes that a text of the module names. Annotations are read as text, since some cannot be evaluated."""
    for name in set(re.findall(r"[A-Za-z_]\w*(?:\.\w+)*", text)):
        first = name.partition(".")[0]
        if first in PACKAGES or first in _imports(module):
            yield from _classes_in(_imported(_imports(module).get(first, first) + name.removeprefix(first)))
        else:
            yield from _classes_in(vars(sys.modules[module]).get(first))


def _attributes(kind: type) -> Iterator[tuple[str, str]]:
    """The attributes that a class declares or sets, each with a text that may name its type."""
    yield from ((name, str(hint)) for name, hint in inspect.get_annotations(kind).items())
    for node in _syntax(kind):
        if isinstance(node, ast.Assign | ast.AnnAssign):
            for each in ast.walk(node):
                match each:
                    case ast.Attribute(ast.Name("self"), name, ast.Store()):
                        yield name, ast.unparse(getattr(node, "annotation", node.value))


@cache
def _syntax(thing: Any) -> list[ast.AST]:
    """All nodes of the definition of a class or function; none if it is generated."""
    found = [_tree(thing.__module__)]
    for name in thing.__qualname__.split("."):
        found = [node for above in found for node in above.body if getattr(node, "name", None) == name]
    return [node for definition in found for node in ast.walk(definition)]


@cache
def _imports(module: str) -> dict[str, str]:
    return _imported_names(_tree(module))


@cache
def _tree(module: str) -> ast.Module:
    return ast.parse(inspect.getsource(sys.modules[module]))
