"""Writes a region as JSON for a response, in pieces, so that a large one does not block the server."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

import msgspec

from swoosh import canonical
from swoosh.merkle import MerkleMap
from swoosh.state.project import Regions
from swoosh.state.structure import COLLECTIONS, SERVED, served_names

PIECE_ENTRIES = 64


def served(regions: Regions, name: str) -> Iterator[bytes]:
    """The JSON of the region served as ``name``, in pieces of at most ``PIECE_ENTRIES`` entries of a collection.

    Writing ten thousand tasks takes tens of milliseconds; between two pieces, the server can handle other requests.
    """
    kind = type(regions)
    attribute = next(attribute for attribute, known in SERVED[kind].items() if known == name)
    region, collections = getattr(regions, attribute), COLLECTIONS[kind].get(attribute, {})
    if not collections:
        yield canonical.encode(region)
        return
    opening = b"{"
    for member, served_as in served_names(type(region)).items():
        value = getattr(region, member)
        if value is msgspec.UNSET:
            continue
        yield opening + canonical.encode(served_as) + b":"
        yield from _entries(value) if member in collections else (canonical.encode(value),)
        opening = b","
    yield b"}"


def _entries(collection: MerkleMap[Any]) -> Iterator[bytes]:
    opening, entries = b"{", collection.entries()
    while piece := dict(islice(entries, PIECE_ENTRIES)):
        yield opening + canonical.encode(piece)[1:-1]
        opening = b","
    yield b"}" if len(collection) else b"{}"
