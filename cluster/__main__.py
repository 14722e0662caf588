"""Runs the ``swoosh`` command when the package is started as ``python -m cluster``."""

from cluster.cli import main

if __name__ == "__main__":
    main(prog_name="swoosh")
