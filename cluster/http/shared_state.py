"""Selects the part of ``@cluster`` that a key sees if it is limited to some projects.

Agents and colleagues need the settings, the statechart, and the names and certificates of the keys that act in their
projects. Such a key's entry is shown whole, because its certificate covers all its projects. The hashes stay those of
the whole state, on which proposals are based.
"""

import re
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from cluster.security.permissions import ProjectScope, is_limited
from swoosh import state, wal
from swoosh.merkle import MerkleMap
from swoosh.principal import CANONICAL_PREFIX
from swoosh.restore import RESTORED_RECORD_NAME
from swoosh.state import Identity

_SHARED_REGIONS = frozenset({"flags", "settings", "members", "chart", "rollout"})
_CERTIFIED_KEY_PATTERN = re.compile("/([0-9a-f]{64})/")


def select_visible_cluster_state(
    cluster: state.Project, scope: ProjectScope, projection: Sequence[str]
) -> state.Project:
    """Return the state of ``@cluster`` without what concerns only projects outside ``scope``.

    There may be thousands of keys, so they are all left out if the ``projection`` does not show them.
    """
    regions = state.as_cluster_regions(cluster.regions)
    entries = regions.identities.entries.entries() if not projection or "Identities" in projection else ()
    identities = {key: each for key, each in entries if _acts_in(each, scope)}
    horizons = {project: index for project, index in regions.ledgers.horizons.items() if project in scope}
    visible = replace(
        regions,
        identities=replace(regions.identities, entries=MerkleMap(identities)),
        ledgers=replace(regions.ledgers, horizons=horizons),
        hlc_last=replace(regions.hlc_last, signer="", idem_key=""),
    )
    return replace(cluster, regions=visible)


def is_cluster_record_visible(data: bytes, scope: ProjectScope, identities: Mapping[str, Identity]) -> bool:
    """Return whether a WAL record of ``@cluster`` concerns all projects, or certifies a key that acts in ``scope``."""
    record = wal.decode_wal_record(data)
    if record.region in _SHARED_REGIONS or record.transition_name == RESTORED_RECORD_NAME:
        return True
    certified = (CANONICAL_PREFIX + key for each in record.evidence for key in _CERTIFIED_KEY_PATTERN.findall(each))
    return any(key in identities and _acts_in(identities[key], scope) for key in certified)


def _acts_in(identity: Identity, scope: ProjectScope) -> bool:
    return not is_limited(identity) or any(project in scope for project in identity.projects)
