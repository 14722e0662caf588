"""Writes a region as JSON for a response, in pieces, so that a large one does not block the server."""

from collections.abc import Iterator
from itertools import islice
from typing import Any

import msgspec

from swoosh import canonical
from swoosh.merkle import MerkleMap
from swoosh.state.project import Regions
from swoosh.state.structure import COLLECTION_VALUE_TYPES, SERVED_REGION_NAMES, get_http_field_names

ENTRIES_PER_CHUNK = 64


def iter_region_json_chunks(regions: Regions, name: str) -> Iterator[bytes]:
    """Yield the JSON of the region that is served as ``name``, in chunks of at most ``ENTRIES_PER_CHUNK`` entries of a
    collection.

    Encoding ten thousand tasks takes tens of milliseconds. Between two chunks, the server can handle other requests.
    """
    kind = type(regions)
    attribute = next(attribute for attribute, known in SERVED_REGION_NAMES[kind].items() if known == name)
    region, collections = getattr(regions, attribute), COLLECTION_VALUE_TYPES[kind].get(attribute, {})
    if not collections:
        yield canonical.encode(region)
        return
    opening = b"{"
    for member, served_as in get_http_field_names(type(region)).items():
        value = getattr(region, member)
        if value is msgspec.UNSET:
            continue
        yield opening + canonical.encode(served_as) + b":"
        yield from _iter_collection_json_chunks(value) if member in collections else (canonical.encode(value),)
        opening = b","
    yield b"}"


def _iter_collection_json_chunks(collection: MerkleMap[Any]) -> Iterator[bytes]:
    opening, entries = b"{", collection.entries()
    while piece := dict(islice(entries, ENTRIES_PER_CHUNK)):
        yield opening + canonical.encode(piece)[1:-1]
        opening = b","
    yield b"}" if len(collection) else b"{}"
