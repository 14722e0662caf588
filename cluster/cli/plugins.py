"""The plugins: optional packages, which no other package imports.

A plugin's package has its commands in ``commands/``, named in its `COMMANDS` under the `TITLE` of their group. In
``plugin.py`` it has a class `Plugin` (cluster/node/plugin.py) and `example_metrics`, and in ``simulated.py`` the system
that it deals with, for `swoosh simulate`. To delete a plugin, delete its package, its tests, and its name here.
"""

from __future__ import annotations

from importlib import import_module
from types import ModuleType

NAMES = ("cluster.from_whoosh",)


def packages() -> list[ModuleType]:
    """The packages. Their commands and classes are not loaded yet."""
    return [import_module(name) for name in NAMES]


def modules() -> list[ModuleType]:
    """The module ``plugin`` of each package."""
    return [import_module(f"{name}.plugin") for name in NAMES]
