"""Generates the reference of facts, from the structs in swoosh/facts.py."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import msgspec
from msgspec import inspect as types

from docs.generate.docstrings import read_field_descriptions, read_summary
from docs.generate.markdown import render_page
from swoosh import facts


def render_facts_page() -> str:
    """List every kind of fact and its body."""
    parts = [
        "# Facts\n",
        "A *fact* is a signed observation of the outside world, such as the state of a license or the health of a",
        "tool. The guards that decide on a proposal never call an outside system. They read only facts from the log,",
        "so every node reaches the same decision. The leader reports most facts itself, from the",
        "[integrations](../deploy.md#outside-systems) that you configure. This page is for people who report facts",
        "from a program of their own.\n",
        "Send a fact to `POST /admin/facts`, or use [the SDK](../clients.md#report-facts). It must be signed by a key",
        "with the role `provider:<kind>` or `provider:*`. The cluster keeps only the newest fact for each kind and",
        "*subject*, the thing that the fact is about. The [settings](settings.md) say how old a fact of each kind",
        "may be when it arrives.\n",
        "Times are in milliseconds since 1970 UTC. A range in brackets limits the length of a text or a list, or the",
        "value of a number. The first section describes the envelope, and the others describe its `body` for each",
        "`kind`.\n",
        "## The envelope\n",
        read_summary(facts.SubmittedFact) + "\n",
        *_render_fields(facts.SubmittedFact),
        "",
    ]
    for kind, body in facts.KINDS.items():
        parts += [f"## `{kind}`\n", read_summary(body) + "\n", *_render_fields(body), ""]
    return render_page(*parts)


def _render_fields(kind: type[Any]) -> Iterator[str]:
    """List each field with its type and description."""
    sentences = read_field_descriptions(kind)
    for path, text in _list_fields(kind):
        yield f"- `{path}` {text}" + (f": {sentences[path]}" if path in sentences else "")


def _list_fields(kind: type[Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the path and the type of every field, including those of nested structs."""
    shape = types.type_info(kind)
    assert isinstance(shape, types.StructType)
    for field in shape.fields:
        path = prefix + field.encode_name
        yield path, _describe_type(field.type) + _describe_default(field)
        yield from _list_nested_fields(field.type, path)


def _list_nested_fields(shape: types.Type, path: str) -> Iterator[tuple[str, str]]:
    match shape:
        case types.StructType(cls=cls):
            yield from _list_fields(cls, f"{path}.")
        case types.VarTupleType(item_type=item):
            yield from _list_nested_fields(item, f"{path}[]")
        case types.DictType(value_type=value):
            yield from _list_nested_fields(value, f"{path}{{}}")
        case _:
            pass


def _describe_default(field: types.Field) -> str:
    if field.required:
        return ""
    default = field.default_factory() if field.default is msgspec.NODEFAULT else field.default
    return f", default `{json.dumps(default)}`"


def _describe_type(shape: types.Type) -> str:
    match shape:
        case types.StrType(min_length=low, max_length=high):
            return "text" + _describe_range(low, high)
        case types.IntType(ge=low, le=high):
            return "integer" + _describe_range(low, high)
        case types.BoolType():
            return "boolean"
        case types.VarTupleType(item_type=item, min_length=low, max_length=high):
            return f"list{_describe_range(low, high)} of {_describe_type(item)}"
        case types.DictType(value_type=value, min_length=low, max_length=high):
            return f"object{_describe_range(low, high)} of {_describe_type(value)}"
        case types.StructType():
            return "object"
        case types.LiteralType(values=values):
            return " or ".join(f"`{json.dumps(value)}`" for value in values)
        case types.UnionType(types=several):
            return " or ".join(_describe_type(one) for one in several)
        case types.NoneType():
            return "null"
        case types.AnyType():
            return "any JSON value"
        case _:
            raise TypeError(f"no words for {shape}")


def _describe_range(low: int | None, high: int | None) -> str:
    """Describe the bounds of a number, or of how many characters or entries there may be."""
    if high is None:
        return "" if low is None else f" (at least {low})"
    return f" ({low or 0}–{high})"
