"""Checks the settings that a person has written in a file, and says in words which values are allowed.

msgspec alone decides what is valid. This module finds every key that it refuses, and describes that key's type. A type
with a ``pattern`` needs a ``description``, which completes "expected …". A value may be secret, so only a wrong choice
is repeated.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from difflib import get_close_matches
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

import msgspec
from msgspec import inspect

from swoosh.text import replace_unprintable

KeyAdvice = Callable[[str], str]
"""Returns the text to append to the error about a key that may be in the wrong table."""

_ERRORS_SHOWN_MAX = 10


def refuse_no_break_spaces(text: str) -> None:
    """Raise ValueError if a line has a no-break space before any quote or comment, as pasted lines often do."""
    for number, line in enumerate(text.split("\n"), start=1):
        if found := re.match("[^\"'#]*?[\u00a0\u2007\u202f]", line):
            raise ValueError(
                f"line {number} has a no-break space in column {found.end()}; type an ordinary space there"
            )


def convert_settings[SettingsT](document: object, kind: type[SettingsT]) -> SettingsT:
    """Convert a parsed file to ``kind``.

    Raises:
        ValueError: It has another form. The message names the wrong keys, and what they allow.
    """
    try:
        return msgspec.convert(document, kind)
    except msgspec.ValidationError:
        errors = list(find_settings_errors(document, kind))
    if len(errors) > _ERRORS_SHOWN_MAX:
        errors[_ERRORS_SHOWN_MAX:] = [f"and {len(errors) - _ERRORS_SHOWN_MAX} more"]
    raise ValueError("; ".join(errors))


def find_settings_errors(value: object, kind: Any, key: str = "", advise: KeyAdvice = lambda _: "") -> Iterator[str]:
    """Yield an error for every missing key, unknown key and wrong value in ``value``, which the file has at ``key``."""
    if (refusal := _find_refusal(value, kind)) is None:
        return
    if errors := list(_find_inner_errors(value, _strip_annotation(kind), key, advise)):
        yield from errors
        return
    # A struct's own check, in __post_init__, is the cause of the refusal and has its own words.
    reason = str(
        refusal.__cause__ or f"expected {_describe_type(inspect.type_info(kind))}{_describe_mistake(value, kind)}"
    )
    yield f"{key}: {reason}" if key else reason


def _find_refusal(value: object, kind: Any, *, strict: bool = True) -> msgspec.ValidationError | None:
    try:
        msgspec.convert(value, kind, strict=strict)
    except msgspec.ValidationError as error:
        return error
    return None


def _strip_annotation(kind: Any) -> Any:
    """Return the type without its constraints, and without the choice to leave the value out."""
    if get_origin(kind) is Annotated:
        return _strip_annotation(get_args(kind)[0])
    choices = [each for each in get_args(kind) if each not in (NoneType, msgspec.UnsetType)]
    return _strip_annotation(choices[0]) if get_origin(kind) in (Union, UnionType) and len(choices) == 1 else kind


def _find_inner_errors(value: object, kind: Any, key: str, advise: KeyAdvice) -> Iterator[str]:
    match value, inspect.type_info(kind), get_args(kind):
        case dict() as table, inspect.StructType(), _:
            yield from _find_field_errors(table, kind, key, advise)
        case dict() as table, inspect.DictType(key_type=names), (name_kind, entry_kind):
            for name, entry in table.items():
                inner = _join_keys(key, name)
                if _find_refusal(name, name_kind):
                    yield f"{inner}: the key must be {_describe_type(names)}{_describe_mistake(name, name_kind)}"
                for error in find_settings_errors(entry, entry_kind, inner, advise):
                    yield error if isinstance(entry, dict) else error + advise(str(name))
        case list() as items, inspect.CollectionType(), (item_kind, *_):
            for index, item in enumerate(items):
                yield from find_settings_errors(item, item_kind, f"{key}[{index}]", advise)
        case _:
            pass


def _find_field_errors(
    table: Mapping[Any, object], kind: type[msgspec.Struct], key: str, advise: KeyAdvice
) -> Iterator[str]:
    fields = {field.encode_name: field for field in msgspec.structs.fields(kind)}
    for name, field in fields.items():
        if field.required and name not in table:
            similar = get_close_matches(name, [str(each) for each in table if each not in fields], n=1)
            is_ignored = similar and not kind.__struct_config__.forbid_unknown_fields
            hint = f"; is {_join_keys(key, similar[0])} a misspelling of it?" if is_ignored else ""
            yield f"{_join_keys(key, name)}: missing{hint}"
    for name, value in table.items():
        if name in fields:
            yield from find_settings_errors(value, fields[name].type, _join_keys(key, name), advise)
        elif kind.__struct_config__.forbid_unknown_fields or not isinstance(name, str):
            yield f"unknown key {_join_keys(key, name)}; known here: {', '.join(fields)}{advise(str(name))}"


def _join_keys(table: str, name: object) -> str:
    return replace_unprintable(f"{table}.{name}" if table else str(name))


def _describe_mistake(value: object, kind: Any) -> str:
    """Return the end of an error, if the value is a wrong choice, or only its quotes are wrong."""
    if isinstance(value, str) and isinstance(
        inspect.type_info(_strip_annotation(kind)), inspect.EnumType | inspect.LiteralType
    ):
        return f", not {value!r}"
    if isinstance(value, str):
        return "" if _find_refusal(value, kind, strict=False) else ", without quotes"
    if isinstance(value, list) and isinstance(inspect.type_info(kind), inspect.StrType):
        return " in one pair of quotes, not a list"
    return "" if isinstance(value, dict | list | None) or _find_refusal(str(value), kind) else ", in quotes"


def _describe_type(kind: inspect.Type) -> str:
    match kind:
        case inspect.Metadata(type=inspect.StrType(pattern=str()), extra_json_schema={"description": str(words)}):
            return words
        case inspect.Metadata():
            return _describe_type(kind.type)
        case inspect.UnionType():
            return " or ".join(_describe_type(each) for each in kind.types if not isinstance(each, inspect.NoneType))
        case inspect.EnumType():
            return _list_choices([each.value for each in kind.cls])
        case inspect.LiteralType():
            return _list_choices(list(kind.values))
        case inspect.BoolType():
            return "true or false"
        case inspect.IntType():
            return f"a whole number{_describe_range(kind)}"
        case inspect.FloatType():
            return f"a number{_describe_range(kind)}"
        case inspect.StrType(pattern=str(pattern)):
            return f"text of the form {pattern}"
        case inspect.StrType():
            return f"text{_describe_length(kind.min_length, kind.max_length, 'character')}"
        case inspect.CollectionType():
            return f"a list{_describe_length(kind.min_length, kind.max_length, 'item')}"
        case inspect.TupleType():
            return f"a list of {' and '.join(map(_describe_type, kind.item_types))}"
        case inspect.DictType():
            return f"a table{_describe_length(kind.min_length, kind.max_length, 'key') or ' of keys and values'}"
        case inspect.StructType():
            return f"a table with the keys {', '.join(field.encode_name for field in kind.fields)}"
        case _:
            return f"a value of the type {type(kind).__name__.removesuffix('Type').lower()}"


def _list_choices(values: list[Any]) -> str:
    *others, last = map(repr, values)
    return f"{', '.join(others)} or {last}" if others else last


def _describe_range(kind: inspect.IntType | inspect.FloatType) -> str:
    if kind.ge is not None and kind.le is not None:
        return f" from {kind.ge} to {kind.le}"
    bounds = {"of at least": kind.ge, "above": kind.gt, "up to": kind.le, "below": kind.lt}
    return " and".join(f" {words} {bound}" for words, bound in bounds.items() if bound is not None)


def _describe_length(least: int | None, most: int | None, unit: str) -> str:
    if not least and most is None:
        return ""
    if most is None:
        count = f"at least {least}"
    elif least:
        count = f"{least} to {most}"
    else:
        count = f"at most {most}"
    return f" of {count} {unit}{'' if (most or least) == 1 else 's'}"
