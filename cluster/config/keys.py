"""Lists all configuration keys as their sections declare them.

The names of the environment variables that override keys, and the manual's page on configuration, are derived from this
list.
"""

import json
from collections.abc import Iterator
from typing import Annotated, Any, Literal, NamedTuple, get_args, get_origin

import msgspec
from msgspec import Meta

from cluster.config.file import ConfigFile

ENV_VARIABLE_PREFIX = "SWOOSH_"
_TOML_TYPE_NAMES = {
    str: "string",
    int: "integer",
    bool: "boolean",
    tuple[str, ...]: "array of strings",
    dict[str, str]: "table of strings",
}


class ConfigKey(NamedTuple):
    """Describes one key of the configuration file.

    Attributes:
        name: The name includes the tables, as in ``http.listen``. A ``*`` stands for a name that the operator chooses.
        type: This is TOML's name for the type.
        default: The default is written as in TOML. It is empty if the key is required.
        bounds: The bounds look like ``>= 1``, and are empty if there are none.
        variable: This environment variable overrides the key. It is empty if there is none.
        is_live: It is true if a running node reloads the key.
    """

    name: str
    type: str
    default: str
    bounds: str
    variable: str
    is_live: bool


class ConfigTable(NamedTuple):
    """Describes one table of `swoosh.toml` by its name, the struct that declares it, and its keys.

    The name is empty for the keys at the top level of the file.
    """

    name: str
    section: type[msgspec.Struct]
    keys: tuple[ConfigKey, ...]


def list_config_tables(
    section: type[msgspec.Struct] = ConfigFile, name: str = "", *, is_live: bool = False
) -> Iterator[ConfigTable]:
    """Yield every table of `swoosh.toml` with its keys, starting from the struct ``section``.

    A table comes before the tables nested in it.
    """
    prefix = f"{name}." if name else ""
    keys: list[ConfigKey] = []
    inner: list[Iterator[ConfigTable]] = []
    for field in msgspec.structs.fields(section):
        kind, metas = split_annotated_type(field.type)
        lives = is_live or is_marked_live_reloadable(metas)
        if is_config_section(kind):
            inner.append(list_config_tables(kind, prefix + field.name, is_live=lives))
        elif get_origin(kind) is dict and is_config_section(get_args(kind)[1]):
            inner.append(list_config_tables(get_args(kind)[1], f"{prefix}{field.name}.*", is_live=lives))
        else:
            keys.append(_build_config_key(prefix + field.name, field, kind, metas, lives))
    yield ConfigTable(name, section, tuple(keys))
    for each in inner:
        yield from each


def _build_config_key(
    name: str, field: msgspec.structs.FieldInfo, kind: Any, metas: tuple[Meta, ...], is_live: bool
) -> ConfigKey:
    default = field.default_factory() if field.default is msgspec.NODEFAULT and not field.required else field.default
    if get_origin(kind) is Literal:  # a choice of words, which the key's sentence names
        kind = str
    return ConfigKey(
        name=name,
        type=_TOML_TYPE_NAMES[kind],
        default="" if field.required else json.dumps(default),
        bounds=", ".join(f">= {meta.ge}" for meta in metas if meta.ge is not None),
        variable=ENV_VARIABLE_PREFIX + name.replace(".", "_").upper() if kind in (str, int) and "*" not in name else "",
        is_live=is_live,
    )


def split_annotated_type(kind: Any) -> tuple[Any, tuple[Meta, ...]]:
    """Split a field's annotation into its plain type and its metadata."""
    if get_origin(kind) is not Annotated:
        return kind, ()
    plain, *metas = get_args(kind)
    return plain, tuple(metas)


def is_marked_live_reloadable(metas: tuple[Meta, ...]) -> bool:
    return any((meta.extra or {}).get("live") for meta in metas)


def is_config_section(kind: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, msgspec.Struct)
