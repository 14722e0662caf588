"""These tables describe the regions: their types, their names over HTTP, and which of their members are collections.

They are derived from the classes once, at import.
"""

import typing
from collections.abc import Iterator
from typing import Any

import msgspec

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion
from swoosh.state.project import ADDED_REGIONS, ClusterRegions, Project, ProjectRegions, Regions

_served_names_cache: dict[type[Any], dict[str, str]] = {}


def get_http_field_names(regions: type[msgspec.Struct]) -> dict[str, str]:
    """Map each attribute of a Struct to its name over HTTP.

    The result is cached for each type, because msgspec evaluates the annotations each time.
    """
    if regions not in _served_names_cache:
        _served_names_cache[regions] = {info.name: info.encode_name for info in msgspec.structs.fields(regions)}
    return _served_names_cache[regions]


def _find_collection_types(regions: type[msgspec.Struct]) -> dict[str, dict[str, type[Any]]]:
    """Map each region's attribute to its collections, and each collection's attribute to the type of its values."""
    found: dict[str, dict[str, type[Any]]] = {}
    for region, kind in REGION_TYPES[regions].items():
        if isinstance(kind, type) and issubclass(kind, StateRegion):
            hints = typing.get_type_hints(kind)
            maps = {n: typing.get_args(h)[0] for n, h in hints.items() if typing.get_origin(h) is MerkleMap}
            if maps:
                found[region] = maps
    return found


REGION_TYPES: dict[type[Any], dict[str, Any]] = {
    kind: typing.get_type_hints(kind) for kind in (ProjectRegions, ClusterRegions)
}
"""Maps ``ProjectRegions`` and ``ClusterRegions`` to the types of their regions, by attribute name.

The table is computed once, because reading the type hints of a class takes longer than hashing a region.
"""
SERVED_REGION_NAMES: dict[type[Any], dict[str, str]] = {kind: get_http_field_names(kind) for kind in REGION_TYPES}
COLLECTION_VALUE_TYPES: dict[type[Any], dict[str, dict[str, type[Any]]]] = {
    kind: _find_collection_types(kind) for kind in REGION_TYPES
}


def get_regions_in_use(regions: Regions) -> dict[str, Any]:
    """Return all regions by attribute, except those of ``ADDED_REGIONS`` that the project has never used."""
    names = SERVED_REGION_NAMES[type(regions)]
    return {n: getattr(regions, n) for n in names if n not in ADDED_REGIONS or names[n] in regions.epoch}


def iter_changed_regions(before: Regions | None, after: Regions) -> Iterator[tuple[str, Any, Any]]:
    """Yield the attribute, the old value and the new value of each region in use that was replaced.

    The old value is None if the region was not in use.
    """
    for name, served in SERVED_REGION_NAMES[type(after)].items():
        is_optional = name in ADDED_REGIONS
        if is_optional and served not in after.epoch:
            continue
        is_new = before is None or (is_optional and served not in before.epoch)
        old = None if is_new else getattr(before, name)
        new = getattr(after, name)
        if new is not old:
            yield name, old, new


def _build_collection_paths(regions: type[Any]) -> list[str]:
    return [
        f"{SERVED_REGION_NAMES[regions][region]}.{served}"
        for region, fields in COLLECTION_VALUE_TYPES[regions].items()
        for attribute, served in get_http_field_names(REGION_TYPES[regions][region]).items()
        if attribute in fields
    ]


_COLLECTION_PATHS = {kind: _build_collection_paths(kind) for kind in REGION_TYPES}


def list_collection_paths(project: Project) -> list[str]:
    """List the ``Region.Field`` path of every collection of the project that is hashed entry by entry."""
    paths = _COLLECTION_PATHS[type(project.regions)]
    return [path for path in paths if path.partition(".")[0] in project.region_hashes]
