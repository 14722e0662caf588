"""The rules of SWOOSH: a deterministic statechart, written as pure functions and values.

Bytes and values go in, outcomes and bytes come out. Nothing here reads a clock, randomness, a disk or a network; the
one exception is the SDK in ``swoosh.client``, which nothing else here imports.

The names below are loaded when they are first used, so that a client does not load the statechart and its machine.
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

_MODULES = {
    "HLC": "hlc",
    "Machine": "machine",
    "MemorySource": "machine",
    "compute_state_hash": "state",
    "effect": "catalog",
    "guard": "catalog",
    "load_chart": "chart",
}


def __getattr__(name: str) -> object:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    import_module("swoosh.machine")  # the built-in guards are registered before a caller's own
    return getattr(import_module(f"swoosh.{_MODULES[name]}"), name)
