"""The output of checks, in files that are named by their hashes. The board has only the hashes.

    .git/swoosh/checks/sha256-….log
"""

from __future__ import annotations

from pathlib import Path

from cluster.agents.home import Home


def output_file(home: Home, output: str) -> Path:
    """Where the output with this hash is, if its check ran on this machine and it has not been deleted since."""
    return home.folder / "checks" / f"{output}.log"
