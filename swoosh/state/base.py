"""Defines the base classes of all regions, and of the values inside them."""

import msgspec


class StateRegion(msgspec.Struct, frozen=True, rename="pascal"):
    """Serves as the base class of all regions that have phases."""

    phase: str
    """The region's current phase, in upper case. docs/reference/statechart.md#regions lists the phases."""


class StateValue(msgspec.Struct, frozen=True, rename="pascal"):
    """Serves as the base class of the values inside regions."""
