"""The base classes of all regions, and of the values inside them."""

from __future__ import annotations

import msgspec


class Region(msgspec.Struct, frozen=True, rename="pascal"):
    """Base of all regions with phases."""

    phase: str


class Item(msgspec.Struct, frozen=True, rename="pascal"):
    """Base of the values inside regions."""
