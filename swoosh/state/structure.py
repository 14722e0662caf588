"""These tables describe the regions: their types, their names over HTTP, and which of their members are collections.

They are derived from the classes once, at import.
"""

from __future__ import annotations

import typing
from typing import Any

import msgspec

from swoosh.merkle import MerkleMap
from swoosh.state.base import Region
from swoosh.state.project import ADDED_REGIONS, ClusterRegions, Project, ProjectRegions, Regions

_names: dict[type[Any], dict[str, str]] = {}


def served_names(regions: type[msgspec.Struct]) -> dict[str, str]:
    """{attribute: name over HTTP}. Cached for each type, because msgspec evaluates the annotations each time."""
    if regions not in _names:
        _names[regions] = {info.name: info.encode_name for info in msgspec.structs.fields(regions)}
    return _names[regions]


def _collections(regions: type[msgspec.Struct]) -> dict[str, dict[str, type[Any]]]:
    """{region attribute: {collection attribute: value type}}."""
    found: dict[str, dict[str, type[Any]]] = {}
    for region, kind in REGIONS[regions].items():
        if isinstance(kind, type) and issubclass(kind, Region):
            hints = typing.get_type_hints(kind)
            maps = {n: typing.get_args(h)[0] for n, h in hints.items() if typing.get_origin(h) is MerkleMap}
            if maps:
                found[region] = maps
    return found


REGIONS: dict[type[Any], dict[str, Any]] = {
    kind: typing.get_type_hints(kind) for kind in (ProjectRegions, ClusterRegions)
}
"""{region attribute: type}. Cached, because reading the type hints of a class takes longer than hashing a region."""
SERVED: dict[type[Any], dict[str, str]] = {kind: served_names(kind) for kind in REGIONS}
COLLECTIONS: dict[type[Any], dict[str, dict[str, type[Any]]]] = {kind: _collections(kind) for kind in REGIONS}


def in_use(regions: Regions) -> dict[str, Any]:
    """{attribute: region} of all regions but the added ones that the project has never used."""
    names = SERVED[type(regions)]
    return {n: getattr(regions, n) for n in names if n not in ADDED_REGIONS or names[n] in regions.epoch}


def _paths(regions: type[Any]) -> list[str]:
    return [
        f"{SERVED[regions][region]}.{served}"
        for region, fields in COLLECTIONS[regions].items()
        for attribute, served in served_names(REGIONS[regions][region]).items()
        if attribute in fields
    ]


_COLLECTION_PATHS = {kind: _paths(kind) for kind in REGIONS}


def collection_paths(project: Project) -> list[str]:
    """``Region.Field`` of every member that is hashed by entry."""
    paths = _COLLECTION_PATHS[type(project.regions)]
    return [path for path in paths if path.partition(".")[0] in project.region_hashes]
