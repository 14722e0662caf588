"""Provides the building blocks of the configuration file: tables, bounds of values, and keys that name files."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any, TypeVar

import msgspec
from msgspec import Meta

T = TypeVar("T")
Live = Annotated[T, Meta(extra={"live": True})]
"""Marks a key or table that a running node reloads when the file changes. Any other key needs a restart."""
PositiveInt = Annotated[int, Meta(ge=1)]
NonNegativeInt = Annotated[int, Meta(ge=0)]
SealedFile = Annotated[str, Meta(extra={"sealed": True})]
"""Marks a key that names a sealed file. `resolve_file_references` replaces the name with the file's content."""
NamedFile = Annotated[str, Meta(extra={"sealed": False})]
"""Marks a key that names a file. `resolve_file_references` replaces the name with the full path."""


class ConfigSection(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Declares a table of the configuration file. The docstring of each field describes that key in the manual."""

    def faults(self) -> Iterator[str]:
        """Yield the table's errors that go beyond the type and bounds of a single value.

        Each message names the configuration key.
        """
        yield from ()


def resolve_file_references[SectionT: ConfigSection](
    section: SectionT, key: str, folder: Path, secret: Callable[[str, str], str]
) -> SectionT:
    """Return a copy of the configuration table ``section`` with its file names resolved.

    The name of a plain file becomes its full path. The name of a sealed file becomes the file's decrypted content.

    ``key`` is the table's name, and file names are relative to ``folder``. ``secret`` decrypts a sealed file, given the
    configuration key and the file's name.
    """

    def value_of(value: Any, key: str, metas: tuple[Meta, ...] = ()) -> Any:
        if isinstance(value, ConfigSection):
            return resolve_file_references(value, key, folder, secret)
        if isinstance(value, dict):
            return {name: value_of(each, f"{key}.{name}") for name, each in value.items()}
        is_sealed = next((meta.extra["sealed"] for meta in metas if meta.extra and "sealed" in meta.extra), None)
        if is_sealed is None or not value:
            return value
        return secret(key, value) if is_sealed else str(folder / value)

    found = {}
    for field in msgspec.structs.fields(section):
        metas = getattr(field.type, "__metadata__", ())
        found[field.name] = value_of(getattr(section, field.name), f"{key}.{field.name}", metas)
    return msgspec.structs.replace(section, **found)
