"""Runs a module as a program that gives way to all others: ``python -m cluster.runtime.idle MODULE ARGUMENTS``.

It gives way from the start, since loading the module takes more time than many a program needs for its work.
"""

from __future__ import annotations

import runpy
import sys

import cluster.runtime.signals  # noqa: F401  (installs the signal handlers)
from cluster.runtime.process import resting
from cluster.runtime.system import run_when_idle


def main() -> None:
    """Run the module that the first argument names."""
    run_when_idle()
    del sys.argv[0]
    with resting():
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
