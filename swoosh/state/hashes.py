"""Computes the hash of a state, in two levels.

Every region has its own hash. A project's ``state_hash`` is the hash of the region hashes, so a transition only hashes
the regions that it has changed. The hash of a region covers only the root of each of its collections.

The names that are hashed are those that are served over HTTP, so a reader can recompute a hash from a response.
"""

from collections.abc import Mapping
from typing import Any

import msgspec

from swoosh import canonical
from swoosh.hashing import HASH_PREFIX, compute_hex_digest
from swoosh.merkle import MerkleMap
from swoosh.state.project import Project, ProjectRegions, Regions
from swoosh.state.structure import SERVED_REGION_NAMES, get_regions_in_use


def _replace_merkle_map_with_root_hash(value: Any) -> Any:
    if isinstance(value, MerkleMap):
        return value.root
    raise TypeError(f"{type(value).__name__} has no place in a hashed document")


_encode_by_root = canonical.build_encoder(_replace_merkle_map_with_root_hash)


def compute_region_hash(region: Any) -> str:
    """Compute the hash of one region, as 64 hex digits. It covers the Merkle roots of the region's collections."""
    return compute_hex_digest("region", _encode_by_root(region))


def combine_region_hashes(region_hashes: Mapping[str, str]) -> str:
    """Compute the ``state_hash``, as ``sha256-<hex>``, from the hashes of the regions by name."""
    return HASH_PREFIX + compute_hex_digest("state", canonical.encode(region_hashes))


def _hash_regions(regions: Regions) -> dict[str, str]:
    names = SERVED_REGION_NAMES[type(regions)]
    return {names[name]: compute_region_hash(region) for name, region in get_regions_in_use(regions).items()}


def compute_state_hash(regions: Regions) -> str:
    """Compute the state hash from the regions alone."""
    return combine_region_hashes(_hash_regions(regions))


def build_new_project(project_id: str, regions: Regions) -> Project:
    """Build a project that has these regions and no records yet."""
    hashes = _hash_regions(regions)
    return Project(project_id, regions, hashes, combine_region_hashes(hashes))


def build_uncreated_project_state(project_id: str) -> Project:
    """Build the state of a project that does not exist yet. Proposals refer to its hash as ``genesis``."""
    return msgspec.structs.replace(_EMPTY_PROJECT, id=project_id)


_EMPTY_PROJECT = build_new_project("", ProjectRegions())
EMPTY_PROJECT_STATE_HASH = _EMPTY_PROJECT.state_hash


def apply_region_changes(project: Project, changed: Mapping[str, Any]) -> tuple[Regions, dict[str, str], str]:
    """Replace some regions of ``project``. ``changed`` maps the attribute name of each such region to its new value.

    Return the new regions, the new region hashes and the new state hash.
    """
    names = SERVED_REGION_NAMES[type(project.regions)]
    hashes = {**project.region_hashes, **{names[name]: compute_region_hash(value) for name, value in changed.items()}}
    return msgspec.structs.replace(project.regions, **changed), hashes, combine_region_hashes(hashes)
