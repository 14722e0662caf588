"""Computes the hash of a state, in two levels.

Every region has its own hash. A project's ``state_hash`` is the hash of the region hashes, so a transition only hashes
the regions that it has changed. The hash of a region covers only the root of each of its collections.

The names that are hashed are those that are served over HTTP, so a reader can recompute a hash from a response.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from swoosh import canonical
from swoosh.hashing import PREFIX, digest_hex
from swoosh.merkle import MerkleMap
from swoosh.state.project import Project, ProjectRegions, Regions
from swoosh.state.structure import SERVED, in_use


def _by_root(value: Any) -> Any:
    if isinstance(value, MerkleMap):
        return value.root
    raise TypeError(f"{type(value).__name__} has no place in a hashed document")


_encode_by_root = canonical.encoder(_by_root)


def region_hash(region: Any) -> str:
    """The hash of one region, 64 hex digits. It covers the roots of the region's collections."""
    return digest_hex("region", _encode_by_root(region))


def root_hash(region_hashes: Mapping[str, str]) -> str:
    """The ``state_hash`` made of {region name: hash}: ``sha256-<hex>``."""
    return PREFIX + digest_hex("state", canonical.encode(region_hashes))


def _hashes(regions: Regions) -> dict[str, str]:
    names = SERVED[type(regions)]
    return {names[name]: region_hash(region) for name, region in in_use(regions).items()}


def compute_state_hash(regions: Regions) -> str:
    """The state hash, computed from the regions alone."""
    return root_hash(_hashes(regions))


def new_project(project_id: str, regions: Regions) -> Project:
    """A project at the start of its chains."""
    hashes = _hashes(regions)
    return Project(project_id, regions, hashes, root_hash(hashes))


def absent(project_id: str) -> Project:
    """The state of a project that does not exist yet. ``genesis`` stands for its hash."""
    return msgspec.structs.replace(_NOBODYS, id=project_id)


_NOBODYS = new_project("", ProjectRegions())
GENESIS_HASH = _NOBODYS.state_hash


def rehash(project: Project, changed: Mapping[str, Any]) -> tuple[Regions, dict[str, str], str]:
    """Regions, region hashes and state hash after ``changed`` ({region attribute: new value}) replaced its regions."""
    names = SERVED[type(project.regions)]
    hashes = {**project.region_hashes, **{names[name]: region_hash(value) for name, value in changed.items()}}
    return msgspec.structs.replace(project.regions, **changed), hashes, root_hash(hashes)
