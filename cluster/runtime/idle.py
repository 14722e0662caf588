"""Runs a module at idle priority: ``python -m cluster.runtime.idle MODULE ARGUMENTS``.

The priority is lowered before the module is imported, because imports often take longer than the work itself.
"""

import runpy
import sys

import cluster.runtime.signals  # noqa: F401  (installs the signal handlers)
from cluster.runtime.process import throttle_cpu_usage
from cluster.runtime.system import set_idle_priority


def main() -> None:
    """Run the module that the first argument names."""
    set_idle_priority()
    del sys.argv[0]
    with throttle_cpu_usage():
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
