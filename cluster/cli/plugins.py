"""Loads the plugins, which are optional packages that no other package imports.

A plugin's package has its commands in ``commands/``. The package's `COMMANDS` lists their names, and its `TITLE` is
their heading in the help. The plugin's ``plugin.py`` has a class `Plugin` (cluster/node/plugin.py) and
`example_metrics`. Its ``simulated.py`` simulates its outside system for `swoosh simulate`. To delete a plugin, delete
its package, its tests, and its name in ``PLUGIN_PACKAGE_NAMES``.
"""

from __future__ import annotations

from importlib import import_module
from types import ModuleType

PLUGIN_PACKAGE_NAMES = ("cluster.from_whoosh",)


def import_plugin_packages() -> list[ModuleType]:
    """Import the plugins' packages, without loading their commands and classes."""
    return [import_module(name) for name in PLUGIN_PACKAGE_NAMES]


def import_plugin_modules() -> list[ModuleType]:
    """Import the module ``plugin`` of each plugin's package."""
    return [import_module(f"{name}.plugin") for name in PLUGIN_PACKAGE_NAMES]
