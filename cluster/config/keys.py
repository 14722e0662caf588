"""The list of all keys, as their sections declare them: for the variables that override them, and for the manual."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Annotated, Any, Literal, NamedTuple, get_args, get_origin

import msgspec
from msgspec import Meta

from cluster.config.file import File

PREFIX = "SWOOSH_"
_TYPES = {
    str: "string",
    int: "integer",
    bool: "boolean",
    tuple[str, ...]: "array of strings",
    dict[str, str]: "table of strings",
}


class Key(NamedTuple):
    """One key.

    Attributes:
        name: with its tables, such as ``http.listen``; ``*`` stands for a name that the operator chooses.
        type: in the words of TOML.
        default: as TOML spells it; empty if the key is required.
        bounds: such as ``>= 1``; empty if there are none.
        variable: the environment variable that overrides it; empty if there is none.
        is_live: whether a running node reloads it.
    """

    name: str
    type: str
    default: str
    bounds: str
    variable: str
    is_live: bool


class Table(NamedTuple):
    """A table of the file: its name (empty for the keys above the first table), what declares it, and its keys."""

    name: str
    section: type[msgspec.Struct]
    keys: tuple[Key, ...]


def tables(section: type[msgspec.Struct] = File, name: str = "", *, is_live: bool = False) -> Iterator[Table]:
    """Every table with its keys; a table comes before those within it."""
    prefix = f"{name}." if name else ""
    keys: list[Key] = []
    inner: list[Iterator[Table]] = []
    for field in msgspec.structs.fields(section):
        kind, metas = declared(field.type)
        lives = is_live or live(metas)
        if is_section(kind):
            inner.append(tables(kind, prefix + field.name, is_live=lives))
        elif get_origin(kind) is dict and is_section(get_args(kind)[1]):
            inner.append(tables(get_args(kind)[1], f"{prefix}{field.name}.*", is_live=lives))
        else:
            keys.append(_key(prefix + field.name, field, kind, metas, lives))
    yield Table(name, section, tuple(keys))
    for each in inner:
        yield from each


def _key(name: str, field: msgspec.structs.FieldInfo, kind: Any, metas: tuple[Meta, ...], is_live: bool) -> Key:
    default = field.default_factory() if field.default is msgspec.NODEFAULT and not field.required else field.default
    if get_origin(kind) is Literal:  # a choice of words, which the key's sentence names
        kind = str
    return Key(
        name=name,
        type=_TYPES[kind],
        default="" if field.required else json.dumps(default),
        bounds=", ".join(f">= {meta.ge}" for meta in metas if meta.ge is not None),
        variable=PREFIX + name.replace(".", "_").upper() if kind in (str, int) and "*" not in name else "",
        is_live=is_live,
    )


def declared(kind: Any) -> tuple[Any, tuple[Meta, ...]]:
    """A field's type, and what is declared beside it."""
    if get_origin(kind) is not Annotated:
        return kind, ()
    plain, *metas = get_args(kind)
    return plain, tuple(metas)


def live(metas: tuple[Meta, ...]) -> bool:
    return any((meta.extra or {}).get("live") for meta in metas)


def is_section(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, msgspec.Struct)
