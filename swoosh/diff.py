"""Lists the differences between two states of a project, field by field, under the names that are served and hashed.

They show people what a transition would do, and no decision depends on them. They are listed in the order of the
regions and their fields, so the same two states always give the same list.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any

import msgspec

from swoosh.merkle import MerkleMap
from swoosh.outcome import FieldChange
from swoosh.state import Regions

COLLECTION_CHANGES_MAX = 64
"""Limits the number of changed entries that a diff lists for one collection.

If more entries have changed, the diff gives only the collection's old and new size.
"""


def diff_regions(before: Regions, after: Regions) -> Iterator[FieldChange]:
    """Yield a change for each field that differs, with a path such as ``Council.Phase``,
    ``Council.Claims[lead].Agent`` or ``Epoch[Council]``.
    """
    for info in msgspec.structs.fields(after):
        yield from _diff_values(info.encode_name, getattr(before, info.name), getattr(after, info.name))


def _diff_values(path: str, before: Any, after: Any) -> Iterator[FieldChange]:
    if before is after:
        return
    if isinstance(before, MerkleMap) and isinstance(after, MerkleMap):
        yield from _diff_collections(path, before, after)
    elif isinstance(before, msgspec.Struct) and type(before) is type(after):
        for info in msgspec.structs.fields(after):
            yield from _diff_values(f"{path}.{info.encode_name}", getattr(before, info.name), getattr(after, info.name))
    elif isinstance(before, dict) and isinstance(after, dict):
        for key in sorted({*before, *after}):
            yield from _diff_values(f"{path}[{key}]", before.get(key), after.get(key))
    elif before != after:
        yield FieldChange(
            path, *(None if value is msgspec.UNSET else msgspec.to_builtins(value) for value in (before, after))
        )


def _diff_collections(path: str, before: MerkleMap[Any], after: MerkleMap[Any]) -> Iterator[FieldChange]:
    moved = sorted(key for key, _ in islice(after.iter_changes_since(before), COLLECTION_CHANGES_MAX + 1))
    if len(moved) > COLLECTION_CHANGES_MAX:
        yield FieldChange(path, f"{len(before)} entries", f"{len(after)} entries")
        return
    for key in moved:
        yield from _diff_values(f"{path}[{key}]", before.get(key), after.get(key))
