"""Runs a module as a program: ``python -P launcher.py PACKAGES MODULE ARGUMENTS``.

``build_python_command`` builds that command line.

The launcher does what ``python -m MODULE`` does, but looks for modules in the folder PACKAGES first, and never in the
working directory. The working directory is often a user's repository, whose own ``cluster.py`` or ``yaml.py`` must not
run in place of SWOOSH's modules.

This file imports nothing of SWOOSH, because PACKAGES decides which version is loaded.
"""

import runpy
import sys

if __name__ == "__main__":
    sys.path.insert(0, sys.argv[1])
    del sys.argv[:2]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
