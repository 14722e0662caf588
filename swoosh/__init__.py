"""Implements the rules of SWOOSH: a deterministic statechart, written as pure functions and values.

Bytes and values go in, and outcomes and bytes come out. Nothing here reads a clock, randomness, a disk or a network.
The one exception is the SDK in ``swoosh.client``, which nothing else here imports.

The state machine and its rules are loaded with the first use of a name of this package, since clients need neither.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from swoosh.catalog import effect, guard
    from swoosh.chart import load_chart
    from swoosh.hlc import HLC
    from swoosh.machine import Machine, MemorySource
    from swoosh.state import compute_state_hash

__all__ = ["HLC", "Machine", "MemorySource", "compute_state_hash", "effect", "guard", "load_chart"]

_MODULE_BY_NAME = {
    "HLC": "hlc",
    "Machine": "machine",
    "MemorySource": "machine",
    "compute_state_hash": "state",
    "effect": "catalog",
    "guard": "catalog",
    "load_chart": "chart",
}

if not TYPE_CHECKING:  # or a type checker would accept any name

    def __getattr__(name):
        """Load a public name, or a module of this package that was not imported yet."""
        if name in _MODULE_BY_NAME:
            import_module("swoosh.machine")  # it registers the rules
            return getattr(import_module(f"swoosh.{_MODULE_BY_NAME[name]}"), name)
        try:
            return import_module(f"swoosh.{name}")
        except ModuleNotFoundError as error:
            if error.name != f"swoosh.{name}":
                raise
            raise AttributeError(f"module 'swoosh' has no attribute {name!r}") from None

    def __dir__():
        return sorted({*globals(), *__all__})
