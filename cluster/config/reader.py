"""Reads `swoosh.toml`, lets environment variables override it, and checks the result.

Every unknown key and every wrong value is an error: a setting that is silently ignored would show only in production.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import msgspec

from cluster.config.file import File
from cluster.config.keys import PREFIX, Key, declared, is_section, live, tables
from cluster.config.values import Misconfigured
from swoosh import limits
from swoosh import text as text_file

FAILPOINT = PREFIX + "FAILPOINT"
CLOCK_OFFSET_FILE = PREFIX + "CLOCK_OFFSET_FILE"
V1_VARIABLES = {"SWOOSH_LISTEN_ADDR": "http.listen", "SWOOSH_WAL_DIR": "data", "SWOOSH_SNAPSHOT_DIR": "snapshots"}
"""Variables of v1.0.0, and the keys they set."""
_V1_DATABASE = "SWOOSH_DATABASE_DB_"
_CREDENTIALS = "CREDENTIALS_DIRECTORY"
"""Where systemd puts what `LoadCredential` names."""
_OTHER_PROGRAMS = frozenset({FAILPOINT, "SWOOSH_ENDPOINTS", "SWOOSH_TOKEN"})

S = TypeVar("S", bound=msgspec.Struct)


class Found(NamedTuple):
    """What was read, notices for the operator, and the directory where a supervisor puts secrets, if it does."""

    file: File
    notices: tuple[str, ...]
    credentials: str


def read(path: Path, environment: Mapping[str, str] | None, held: File | None = None) -> Found:
    """The file, overridden by ``environment`` (by default that of the process). With ``held``, what a node runs with,
    only live keys are taken from the file.

    Raises:
        Misconfigured: the file cannot be read, is not TOML, or has unknown keys or wrong or contradicting values.
    """
    variables = os.environ if environment is None else environment
    document = read_toml(path)
    notices = tuple(_override(document, variables))
    faults = list(_faults(document, File))
    if faults:
        places = {key.name: name for name, key in _overriding().items() if variables.get(name)}
        raise Misconfigured("\n".join(f"{places.get(fault.partition(':')[0], path)}: {fault}" for fault in faults))
    file = msgspec.convert(document, File)
    if faults := list(file.faults()):
        raise Misconfigured("\n".join(faults))
    return Found(file if held is None else _with_live_keys(held, file), notices, variables.get(_CREDENTIALS, ""))


def read_toml(path: Path) -> dict[str, Any]:
    """The tables of a TOML file.

    Raises:
        Misconfigured: it cannot be read, or is not TOML.
    """
    try:
        return text_file.parse_toml(text_file.decode(path.read_bytes()))
    except (OSError, ValueError) as error:
        raise Misconfigured(f"{path}: {text_file.why(error)}") from None


@cache
def _overriding() -> Mapping[str, Key]:
    """The variables that override the file, each with its key."""
    keys = {key.name: key for table in tables() for key in table.keys}
    earlier = {name: keys[key] for name, key in V1_VARIABLES.items()}
    return {key.variable: key for key in keys.values() if key.variable} | earlier


def _override(document: dict[str, Any], variables: Mapping[str, str]) -> Iterator[str]:
    """Put the values of variables into the document, and yield a notice for each variable that sets nothing.

    An unknown variable is not an error, because orchestrators add variables of their own.
    """
    overrides = _overriding()
    for name, text in sorted(variables.items()):
        if not text and (name in overrides or name == CLOCK_OFFSET_FILE):  # Compose makes it of ${NAME:-}
            yield f"{name} is empty and overrides nothing"
        elif name in overrides:
            key = overrides[name]
            is_number = key.type == "integer" and text.isdecimal() and len(text) <= limits.INTEGER_DIGITS_MAX
            _set(document, key.name.split("."), int(text) if is_number else text)
        elif name == CLOCK_OFFSET_FILE:
            yield f"{name}: the wall clock of this node is shifted by what {text[:80]} says; never in production"
        elif name.startswith(_V1_DATABASE):
            yield f"{name} is accepted and ignored: SWOOSH needs no database"
        elif name.startswith(PREFIX) and name not in _OTHER_PROGRAMS:
            yield f"{name} is not a setting of SWOOSH and is ignored"


def _set(table: Any, path: list[str], value: str | int) -> None:
    *sections, name = path
    for section in sections:
        table = table.setdefault(section, {})
        if not isinstance(table, dict):
            return  # the file has a value in place of a table; the check of the document reports it
    table[name] = value


def _faults(table: Mapping[str, Any], section: type[msgspec.Struct], prefix: str = "") -> Iterator[str]:
    """Every key that is missing, unknown, or has a value of the wrong type or out of bounds."""
    fields = {field.name: field for field in msgspec.structs.fields(section)}
    yield from (f"{prefix}{name}: missing" for name, field in fields.items() if field.required and name not in table)
    for name, value in table.items():
        key = prefix + name
        if name not in fields:
            yield f"unknown key {key}; known here: {', '.join(fields)}"
        elif is_section(kind := declared(fields[name].type)[0]) and isinstance(value, dict):
            yield from _faults(value, kind, f"{key}.")
        else:
            try:
                msgspec.convert(value, fields[name].type)
            except msgspec.ValidationError as error:
                yield f"{key}: {error}"


def _with_live_keys(held: S, found: S) -> S:
    """``held`` with the live keys and tables of ``found``."""
    changes = {}
    for field in msgspec.structs.fields(held):
        kind, metas = declared(field.type)
        old, new = getattr(held, field.name), getattr(found, field.name)
        if live(metas):
            changes[field.name] = new
        elif is_section(kind):
            changes[field.name] = _with_live_keys(old, new)
    return msgspec.structs.replace(held, **changes)
