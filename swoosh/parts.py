"""Finds the part of a project that a transition affects, which is a region or an entry in a region's collection.

A proposal may name the hash of that part instead of HEAD, so that other transitions in a busy project do not invalidate
it. The part follows from the chart and the inputs, so callers need not specify it. A reader of ``GET /state`` can
compute every hash: that of a region is in the response, and ``hash_collection_entries`` needs only the entries as they
are served.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from swoosh.chart import Chart, Transition
from swoosh.hashing import GENESIS_STATE_HASH, HASH_PREFIX, hash_collection_entries
from swoosh.state import SERVED_REGION_NAMES, Project, compute_region_hash, get_http_field_names


class ProjectPart(NamedTuple):
    """Identifies a part of a project's state and its hash.

    ``name`` is its path in ``GET /state``, such as ``Council`` or ``Execution.Tasks.t-1``.
    """

    name: str
    hash: str


WHOLE_PROJECT = ProjectPart("", "")
"""Stands for the whole project, as opposed to one part of it."""


def find_affected_part(
    chart: Chart, transition: Transition, project: Project, inputs: Mapping[str, Any]
) -> ProjectPart | None:
    """Return the part of ``project`` that ``transition`` affects with these ``inputs``: a region, or entries in a
    region's collection. Return None if the statechart is too old to support hashes of parts.
    """
    if not chart.supports_part_hashes:
        return None
    region = SERVED_REGION_NAMES[type(project.regions)][transition.region]
    if transition.entry is None:
        known = project.region_hashes.get(region)  # a region that was never used has none
        return ProjectPart(
            region, HASH_PREFIX + (known or compute_region_hash(getattr(project.regions, transition.region)))
        )
    held, (collection, member) = getattr(project.regions, transition.region), transition.entry
    named, entries = inputs[member], getattr(held, collection)
    names = [named] if isinstance(named, str) else named
    path = [region, get_http_field_names(type(held))[collection], *names[: len(names) == 1]]
    return ProjectPart(".".join(path), hash_collection_entries({name: entries.get(name) for name in names}))


def find_affected_part_if_hash_matches(
    chart: Chart, transition: Transition, project: Project, inputs: Mapping[str, Any], head: str
) -> ProjectPart | None:
    """Return the part of ``project`` that ``transition`` affects, if the proposal is based on that part's current
    state.

    ``head`` is the hash that the proposal names. Return None if it is not the part's current hash.

    A ``head`` of ``genesis`` means that the caller has read nothing. That is accepted for a transition marked
    ``unseen``, whose guards check everything that the caller would look at.
    """
    part = find_affected_part(chart, transition, project, inputs)
    if part is not None and head == GENESIS_STATE_HASH and transition.unseen:
        return part._replace(hash=GENESIS_STATE_HASH)
    return part if part is not None and head == part.hash else None
