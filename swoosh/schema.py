"""The shape of the state document, and its hash: what ``Meta.SchemaHash`` pins (Brief §7).

The shape is made from the types in state/ by this module's own rule. A library's JSON Schema might change between
releases, but this hash is part of the replicated state and must stay the same.
"""

from __future__ import annotations

import types
import typing
from collections.abc import Iterator
from typing import Any

import msgspec

from swoosh.hashing import digest
from swoosh.merkle import MerkleMap
from swoosh.state import ADDED_REGIONS, ProjectRegions

_SCALARS = {str: "text", int: "integer", bool: "boolean", Any: "any", types.NoneType: "null"}


def shape(kind: Any) -> Any:
    """Builtins that describe a type.

    Scalars by name, ``{list: …}``, ``{map: …}``, ``{collection: …}``, ``{any_of: […]}``, and a Struct as
    {served member name: shape}.
    """
    if kind in _SCALARS:
        return _SCALARS[kind]
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is tuple:
        return {"list": shape(arguments[0])}
    if origin is dict:
        return {"map": shape(arguments[1])}
    if origin is MerkleMap:
        return {"collection": shape(arguments[0])}
    if origin in (types.UnionType, typing.Union):
        return {"any_of": [shape(argument) for argument in arguments]}
    hints = typing.get_type_hints(kind)
    return {
        info.encode_name: shape(hints[info.name])
        for info in msgspec.structs.fields(kind)
        if msgspec.UnsetType not in typing.get_args(hints[info.name])  # added after the first release
        and not (kind is ProjectRegions and info.name in ADDED_REGIONS)
    }


SCHEMA_HASH = digest("schema", shape(ProjectRegions))


def fields(kind: Any) -> Iterator[str]:
    """Every value that a type can hold, as a path of served member names. Entries of a map and of a list have no name
    of their own, so their members follow the name of the map or list: ``Council.Claims.Agent``.

    Unlike ``shape``, this includes members that were added after the first release.
    """
    for info in msgspec.structs.fields(kind):
        below = [path for part in _structs(typing.get_type_hints(kind)[info.name]) for path in fields(part)]
        yield from (f"{info.encode_name}.{path}" for path in below)
        if not below:
            yield info.encode_name


def _structs(kind: Any) -> Iterator[Any]:
    """The Structs that a type is made of."""
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct) and not typing.get_args(kind):
        yield kind
    for argument in typing.get_args(kind):
        yield from _structs(argument)
