"""Describes the shape of the state document, and computes the hash that ``Meta.SchemaHash`` pins (Brief §7).

The shape is derived from the types in state/ by this module's own rule. A library's JSON Schema might change between
releases, but this hash is part of the replicated state and must stay the same.
"""

import types
import typing
from collections.abc import Iterator
from functools import cache, partial
from typing import Any

import msgspec

from swoosh.hashing import digest
from swoosh.merkle import MerkleMap
from swoosh.state import ADDED_REGIONS, ProjectRegions

_SCALAR_TYPE_NAMES = {str: "text", int: "integer", bool: "boolean", Any: "any", types.NoneType: "null"}


def describe_type_shape(kind: Any, *, with_added_fields: bool = False) -> Any:
    """Describe a type with builtin values.

    A scalar is described by its name, a container as ``{list: …}``, ``{map: …}`` or ``{collection: …}``, a union as
    ``{any_of: […]}``, and a Struct as a map from served field names to their shapes. Fields that were added after
    the first release would change the hash, so they are described only ``with_added_fields``.
    """
    if kind in _SCALAR_TYPE_NAMES:
        return _SCALAR_TYPE_NAMES[kind]
    describe = partial(describe_type_shape, with_added_fields=with_added_fields)
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is tuple:
        return {"list": describe(arguments[0])}
    if origin is dict:
        return {"map": describe(arguments[1])}
    if origin is MerkleMap:
        return {"collection": describe(arguments[0])}
    if origin in (types.UnionType, typing.Union):
        shapes = [describe(argument) for argument in arguments if argument is not msgspec.UnsetType]
        return {"any_of": shapes} if len(shapes) > 1 else shapes[0]
    hints = typing.get_type_hints(kind)
    return {
        info.encode_name: describe(hints[info.name])
        for info in msgspec.structs.fields(kind)
        if with_added_fields
        or (
            msgspec.UnsetType not in typing.get_args(hints[info.name])
            and not (kind is ProjectRegions and info.name in ADDED_REGIONS)
        )
    }


SCHEMA_HASH = digest("schema", describe_type_shape(ProjectRegions))


@cache
def format_type_shape(kind: Any) -> str:
    """Describe a type on one line, as in ``{reason: text, sources?: [text]}``. A question mark means optional."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if kind in _SCALAR_TYPE_NAMES:
        return _SCALAR_TYPE_NAMES[kind]
    if origin is tuple:
        return f"[{format_type_shape(arguments[0])}]"
    if origin is dict:
        return f"{{NAME: {format_type_shape(arguments[1])}}}"
    if origin is not None:
        return " or ".join(format_type_shape(each) for each in arguments if each is not msgspec.UnsetType)
    hints, fields = typing.get_type_hints(kind), msgspec.structs.fields(kind)
    parts = (
        f"{each.encode_name}{'' if each.required else '?'}: {format_type_shape(hints[each.name])}" for each in fields
    )
    return f"{{{', '.join(parts)}}}"


def iter_field_paths(kind: Any) -> Iterator[str]:
    """Yield the path of every value that a type can hold, in served field names.

    Entries of a map or a list have no name of their own, so their fields follow the name of the map or list:
    ``Council.Claims.Agent``.

    Unlike ``describe_type_shape``, this includes fields that were added after the first release.
    """
    for info in msgspec.structs.fields(kind):
        below = [
            path
            for part in _iter_struct_types(typing.get_type_hints(kind)[info.name])
            for path in iter_field_paths(part)
        ]
        yield from (f"{info.encode_name}.{path}" for path in below)
        if not below:
            yield info.encode_name


def _iter_struct_types(kind: Any) -> Iterator[Any]:
    """Yield the Struct types that a type annotation contains."""
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct) and not typing.get_args(kind):
        yield kind
    for argument in typing.get_args(kind):
        yield from _iter_struct_types(argument)
