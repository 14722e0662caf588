"""Encodes the regions of a project for `GET /state`."""

from collections.abc import Iterable, Iterator, Sequence

import msgspec

from swoosh import state
from swoosh.errors import Malformed
from swoosh.outcome import Code

CONTROL_REGION_NAME = "Control"


def build_state_fields(project: state.Project) -> dict[str, object]:
    """Return the fields that identify a state."""
    return {
        "project": project.id,
        "state_hash": project.state_hash,
        "hash": project.state_hash,
        "hlc_last": project.regions.hlc_last.hlc,
    }


def _list_default_regions(regions: state.Regions) -> list[str]:
    """Return the names of the regions that `GET /state` shows if the query names none.

    These are the regions that the state hash covers, plus a project's `Control` region, which is derived from them.
    """
    names = state.SERVED_REGION_NAMES[type(regions)]
    shown = [names[name] for name in state.get_regions_in_use(regions)]
    return [*shown, CONTROL_REGION_NAME] if isinstance(regions, state.ProjectRegions) else shown


def _list_known_regions(kind: type[object]) -> list[str]:
    return [*state.SERVED_REGION_NAMES[kind].values(), *([CONTROL_REGION_NAME] if kind is state.ProjectRegions else [])]


def parse_projection(text: str, project: str) -> list[str]:
    """Parse a comma-separated list of region names, ignoring case."""
    if not text:
        return []
    known = _list_known_regions(state.get_regions_type(project))
    folded = {name.lower(): name for name in known}
    asked = [name.strip() for name in text.split(",") if name.strip()]
    unknown = [name for name in asked if name.lower() not in folded]
    if unknown:
        reason = f"no region {unknown[0][:64]!r}; there are {', '.join(known)}"
        raise Malformed(reason, Code.UNKNOWN_PROJECTION)
    return list(dict.fromkeys(folded[name.lower()] for name in asked))


def encode_state_chunks(project: state.Project, names: Sequence[str]) -> Iterator[bytes]:
    """Yield a project's state as chunks of JSON: the hashes of its regions, and the regions listed in ``names``.

    The chunks continue an object that begins with the fields of `build_state_fields`.
    """
    hashes = {"region_hashes": project.region_hashes, "collections": state.list_collection_paths(project)}
    yield msgspec.json.encode(hashes)[1:-1]
    opening = b',"projection":{'
    for name in names or _list_default_regions(project.regions):
        yield opening + msgspec.json.encode(name) + b":"
        yield from _encode_region(project, name)
        opening = b","
    yield b"}}"


def _encode_region(project: state.Project, name: str) -> Iterable[bytes]:
    if name == CONTROL_REGION_NAME:
        return (msgspec.json.encode(state.derive_control_flags(state.as_project(project.regions))),)
    return state.iter_region_json_chunks(project.regions, name)
