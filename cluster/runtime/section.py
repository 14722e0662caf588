"""Building blocks of the configuration file: tables, bounds of values, and keys that name files."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any, TypeVar

import msgspec
from msgspec import Meta

T = TypeVar("T")
Live = Annotated[T, Meta(extra={"live": True})]
"""A key or table that a running node reloads when the file changes. Any other needs a restart."""
AtLeastOne = Annotated[int, Meta(ge=1)]
NotNegative = Annotated[int, Meta(ge=0)]
SealedFile = Annotated[str, Meta(extra={"sealed": True})]
"""The name of a sealed file. `Section.opened` replaces it with the file's content."""
NamedFile = Annotated[str, Meta(extra={"sealed": False})]
"""The name of a file. `Section.opened` replaces it with the full path."""


class Section(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A table of the file. The docstring of each field describes that key in the manual."""

    def faults(self) -> Iterator[str]:
        """What is wrong beyond the type and bounds of a single value. Each text names the key."""
        yield from ()


S = TypeVar("S", bound=Section)


def opened(section: S, key: str, folder: Path, secret: Callable[[str, str], str]) -> S:
    """A copy of the table ``key`` in which file names are replaced by full paths or decrypted content. Names are
    relative to ``folder``.

    ``secret`` opens a sealed file, and gets the key and the name.
    """

    def value_of(value: Any, key: str, metas: tuple[Meta, ...] = ()) -> Any:
        if isinstance(value, Section):
            return opened(value, key, folder, secret)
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
