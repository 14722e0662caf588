"""Turns a project into rows for the store, and rows back into a project.

There is one row for the head, one for each region, and one for each entry of a collection. Their keys are tuples of
text without NUL: (project,), (project, region) and (project, region, collection, entry).
"""

from __future__ import annotations

import typing
from collections.abc import Generator, Iterable, Iterator, Mapping
from typing import Any

import msgspec

from swoosh import canonical
from swoosh.merkle import MerkleMap
from swoosh.state.board.region import Tasks
from swoosh.state.hashes import new_project
from swoosh.state.project import Project, ProjectRegions, regions_type
from swoosh.state.structure import COLLECTIONS, REGIONS, in_use

Row = tuple[tuple[str, ...], bytes | None]
STEP_ENTRIES = 32
_REGION_PATH = 2


class Head(msgspec.Struct, frozen=True):
    """The current hash of a project's state, and the ends of its chains."""

    state_hash: str
    seq: int
    wal_head: str
    dr_head: str
    ledger_digest: str


def rows_changed(before: Project | None, after: Project) -> Iterator[Row]:
    """The rows that differ between two versions of a project; None as value means the row is gone."""
    head = Head(after.state_hash, after.seq, after.wal_head, after.dr_head, after.ledger_digest)
    yield (after.id,), canonical.encode(head)
    olds = in_use(before.regions) if before else {}
    for name, new in in_use(after.regions).items():
        old = olds.get(name)
        if new is old:
            continue
        maps = COLLECTIONS[type(after.regions)].get(name, {})
        plain = msgspec.structs.replace(new, **{attribute: MerkleMap() for attribute in maps}) if maps else new
        yield (after.id, name), _encode_rows(plain)
        for attribute in maps:
            empty: MerkleMap[Any] = MerkleMap()
            earlier = getattr(old, attribute) if old is not None else empty
            for key, value in getattr(new, attribute).changes_since(earlier):
                yield (after.id, name, attribute, key), None if value is None else canonical.encode(value)


def project_from_rows(project_id: str, rows: Iterable[tuple[tuple[str, ...], bytes]]) -> Project:
    """The project that the rows describe.

    The hash is recomputed from the regions. The caller must compare it with the one in the head row.
    """
    rest = []
    entries: dict[tuple[str, str], dict[str, Any]] = {}
    for path, data in rows:
        if len(path) > _REGION_PATH:
            entries.setdefault((path[1], path[2]), {})[path[3]] = _entry_of(project_id, path, data)
        else:
            rest.append((path, data))
    return _put_together(project_id, rest, {place: MerkleMap(values) for place, values in entries.items()})


def project_in_steps(project_id: str, rows: Iterable[tuple[tuple[str, ...], bytes]]) -> Generator[None, None, Project]:
    """Like ``project_from_rows``, but in small steps with a ``yield`` after each, however large the project is."""
    rest = []
    entries: dict[tuple[str, str], MerkleMap[Any]] = {}
    for number, (path, data) in enumerate(rows):
        if len(path) > _REGION_PATH:
            place = (path[1], path[2])
            held = entries.get(place, MerkleMap())
            entries[place] = held.set(path[3], _entry_of(project_id, path, data))
            if number % STEP_ENTRIES == 0:
                _ = entries[place].root  # else all its hashes are computed in one step at the end
        else:
            rest.append((path, data))
        yield
    return _put_together(project_id, rest, entries)


def _entry_of(project_id: str, path: tuple[str, ...], data: bytes) -> Any:
    return msgspec.json.decode(data, type=COLLECTIONS[regions_type(project_id)][path[1]][path[2]])


def _put_together(
    project_id: str, rows: Iterable[tuple[tuple[str, ...], bytes]], maps: Mapping[tuple[str, str], MerkleMap[Any]]
) -> Project:
    kind = regions_type(project_id)
    head, regions = Head("", 0, "", "", ""), dict[str, Any]()
    for path, data in rows:
        if len(path) == 1:
            head = msgspec.json.decode(data, type=Head)
        else:
            regions[path[1]] = msgspec.json.decode(data, type=REGIONS[kind][path[1]], dec_hook=_empty_map)
    for (region, attribute), entries in maps.items():
        regions[region] = msgspec.structs.replace(regions[region], **{attribute: entries})
    fresh = new_project(project_id, kind(**regions))
    if fresh.state_hash != head.state_hash and kind is ProjectRegions:
        # Version 0.4 left the earlier row in the store when a board without tasks got the default rules again.
        again = new_project(project_id, msgspec.structs.replace(fresh.regions, tasks=Tasks()))
        fresh = again if again.state_hash == head.state_hash else fresh
    return msgspec.structs.replace(
        fresh, seq=head.seq, wal_head=head.wal_head, dr_head=head.dr_head, ledger_digest=head.ledger_digest
    )


def stored_head(head_row: bytes) -> Head:
    """The content of a head row."""
    return msgspec.json.decode(head_row, type=Head)


def _no_entries(value: Any) -> Any:
    if isinstance(value, MerkleMap):
        return {}
    raise TypeError(f"{type(value).__name__} cannot be stored")


def _empty_map(kind: type[Any], value: Any) -> Any:
    if typing.get_origin(kind) is MerkleMap or kind is MerkleMap:
        return MerkleMap(value)
    raise TypeError(f"{kind} cannot be read back")


_encode_rows = canonical.encoder(_no_entries)
