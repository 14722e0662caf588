"""Loads the command ``swoosh``, whose code is in the package ``cluster``.

That name is common, so somebody else's module may come first on Python's path. Only code outside it can say so.
"""

from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import find_spec

_INTERRUPTED_EXIT_CODE = 130


def __getattr__(name: str) -> object:
    """Load the command as ``main``, unless another module hides its code."""
    if name != "main":
        raise AttributeError(name)
    found = find_spec("cluster")
    if found and not PathFinder.find_spec("from_whoosh", found.submodule_search_locations or []):  # only ours has that
        raise SystemExit(
            f"Error: SWOOSH cannot load its package `cluster`, because {found.origin} has the same name and comes "
            "first on Python's path. Unset PYTHONPATH for this command, or give SWOOSH an environment of its own, as "
            "`uv tool install` and pipx do."
        )
    try:
        return import_module("cluster.cli").main
    except KeyboardInterrupt:  # while modules are loaded; a command handles it itself
        raise SystemExit(_INTERRUPTED_EXIT_CODE) from None
