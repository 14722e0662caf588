"""Reads `swoosh.toml`, lets environment variables override it, and checks the result.

Every unknown key and every wrong value is an error: a setting that is silently ignored would show only in production.
"""

import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from cluster.config.file import ConfigFile
from cluster.config.keys import (
    ENV_VARIABLE_PREFIX,
    ConfigKey,
    is_config_section,
    is_marked_live_reloadable,
    list_config_tables,
    split_annotated_type,
)
from cluster.config.values import Misconfigured
from cluster.runtime.paths import read_user_bytes
from swoosh import limits
from swoosh import text as text_file
from swoosh.settings_errors import find_settings_errors, refuse_no_break_spaces

FAILPOINT_VARIABLE = ENV_VARIABLE_PREFIX + "FAILPOINT"
CLOCK_OFFSET_FILE_VARIABLE = ENV_VARIABLE_PREFIX + "CLOCK_OFFSET_FILE"
V1_VARIABLE_KEYS = {"SWOOSH_LISTEN_ADDR": "http.listen", "SWOOSH_WAL_DIR": "data", "SWOOSH_SNAPSHOT_DIR": "snapshots"}
"""Maps each environment variable of v1.0.0 to the configuration key that it sets."""
_V1_DATABASE_VARIABLE_PREFIX = "SWOOSH_DATABASE_DB_"
_CREDENTIALS_DIRECTORY_VARIABLE = "CREDENTIALS_DIRECTORY"
"""Names the environment variable that holds the directory where systemd puts the files of `LoadCredential`."""
_NON_CONFIG_VARIABLES = frozenset({FAILPOINT_VARIABLE, "SWOOSH_ENDPOINTS", "SWOOSH_TOKEN", "SWOOSH_SANDBOX"})


class ParsedConfigFile(NamedTuple):
    """Holds a parsed `swoosh.toml`, and the notices for the operator that arose while it was read.

    ``credentials`` is the directory where a supervisor such as systemd puts secrets, or is empty if there is no such
    directory.
    """

    file: ConfigFile
    notices: tuple[str, ...]
    credentials: str


def read_config_file(path: Path, environment: Mapping[str, str] | None) -> ParsedConfigFile:
    """Read and validate the `swoosh.toml` at ``path``.

    The variables in ``environment``, by default those of the process, override the file.

    Raises:
        Misconfigured: The file cannot be read, is not TOML, or has unknown keys or invalid or contradictory values.
    """
    variables = os.environ if environment is None else environment
    document = read_toml(path)
    notices = tuple(_apply_env_overrides(document, variables))
    _raise_if_any(find_settings_errors(document, ConfigFile, advise=_suggest_table_for_key), path, variables)
    file = msgspec.convert(document, ConfigFile)
    _raise_if_any(file.faults(), path, variables)
    return ParsedConfigFile(file, notices, variables.get(_CREDENTIALS_DIRECTORY_VARIABLE, ""))


def _raise_if_any(errors: Iterable[str], path: Path, variables: Mapping[str, str]) -> None:
    """Raise ``Misconfigured`` with all ``errors``, each after the variable or the file that has set its key."""
    places = {key.name: name for name, key in _map_variables_to_keys().items() if variables.get(name)}
    if lines := [f"{places.get(error.partition(':')[0], path)}: {error}" for error in errors]:
        raise Misconfigured("\n".join(lines))


def read_toml(path: Path) -> dict[str, Any]:
    """Read and parse a TOML file.

    Raises:
        Misconfigured: The file cannot be read, or is not TOML.
    """
    try:
        text = text_file.decode_text_file(read_user_bytes(path))
        try:
            return text_file.parse_toml(text)
        except ValueError:
            refuse_no_break_spaces(text)
            raise
    except (OSError, ValueError) as error:
        raise Misconfigured(f"{path}: {text_file.describe_read_error(error)}") from None


@cache
def _map_variables_to_keys() -> Mapping[str, ConfigKey]:
    """Map each environment variable that overrides the file to its configuration key."""
    keys = {key.name: key for table in list_config_tables() for key in table.keys}
    earlier = {name: keys[key] for name, key in V1_VARIABLE_KEYS.items()}
    return {key.variable: key for key in keys.values() if key.variable} | earlier


def _apply_env_overrides(document: dict[str, Any], variables: Mapping[str, str]) -> Iterator[str]:
    """Override keys of the parsed TOML ``document`` with the values of the SWOOSH_* environment ``variables``.

    Yield a notice for each such variable that sets no key.

    An unknown variable is not an error, because container orchestrators add variables of their own.
    """
    overrides = _map_variables_to_keys()
    for name, text in sorted(variables.items()):
        if not text and (name in overrides or name == CLOCK_OFFSET_FILE_VARIABLE):  # Compose makes it of ${NAME:-}
            yield f"{name} is empty and overrides nothing"
        elif name in overrides:
            key = overrides[name]
            is_number = key.type == "integer" and text.isdecimal() and len(text) <= limits.INTEGER_DIGITS_MAX
            _set_nested_value(document, key.name.split("."), int(text) if is_number else text)
        elif name == CLOCK_OFFSET_FILE_VARIABLE:
            yield f"{name}: the wall clock of this node is shifted by what {text[:80]} says; never in production"
        elif name.startswith(_V1_DATABASE_VARIABLE_PREFIX):
            yield f"{name} is accepted and ignored: SWOOSH needs no database"
        elif name.startswith(ENV_VARIABLE_PREFIX) and name not in _NON_CONFIG_VARIABLES:
            yield f"{name} is not a setting of SWOOSH and is ignored"


def _set_nested_value(table: Any, path: list[str], value: str | int) -> None:
    *sections, name = path
    for section in sections:
        table = table.setdefault(section, {})
        if not isinstance(table, dict):
            return  # the file has a value in place of a table; the check of the document reports it
    table[name] = value


def _suggest_table_for_key(name: str) -> str:
    """Return a sentence that says where a misplaced key belongs, or no text unless exactly one table has such a key."""
    tables = [table.name for table in list_config_tables() for key in table.keys if key.name.split(".")[-1] == name]
    if len(tables) != 1:
        return ""
    return f". The key {name} belongs " + (f"under [{tables[0]}]" if tables[0] else "above the file's first [table]")


def list_keys_needing_restart(running: ConfigFile, written: ConfigFile) -> list[str]:
    """List the keys whose values in the file, ``written``, a running node cannot take without a restart."""
    # A node learns from the log which members were added or removed, so only a changed address counts.
    members = {name: written.members.get(name, address) for name, address in running.members.items()}
    wanted = msgspec.structs.replace(written, members=members)
    return list(_find_differing_keys(merge_reloadable_keys(running, wanted), wanted))


def _find_differing_keys[StructT: msgspec.Struct](first: StructT, second: StructT, prefix: str = "") -> Iterator[str]:
    for name in first.__struct_fields__:
        one, other = getattr(first, name), getattr(second, name)
        if isinstance(one, msgspec.Struct):
            yield from _find_differing_keys(one, other, f"{prefix}{name}.")
        elif one != other:
            yield prefix + name


def merge_reloadable_keys[StructT: msgspec.Struct](held: StructT, found: StructT) -> StructT:
    """Return a copy of the running node's configuration ``held`` with its reloadable keys updated.

    The keys and tables that are marked ``Live`` get their values from the newly read configuration ``found``.
    """
    changes = {}
    for field in msgspec.structs.fields(held):
        kind, metas = split_annotated_type(field.type)
        old, new = getattr(held, field.name), getattr(found, field.name)
        if is_marked_live_reloadable(metas):
            changes[field.name] = new
        elif is_config_section(kind):
            changes[field.name] = merge_reloadable_keys(old, new)
    return msgspec.structs.replace(held, **changes)


def guess_data_directory(config_file: Path) -> Path:
    """Return the data directory that a configuration names, even if the rest of that file is wrong."""
    with suppress(OSError):
        for line in config_file.read_text(errors="replace").splitlines():
            if line.lstrip().startswith("["):
                break
            with suppress(ValueError):
                if isinstance(data := text_file.parse_toml(line).get("data"), str):
                    return config_file.parent / data
    return config_file.parent
