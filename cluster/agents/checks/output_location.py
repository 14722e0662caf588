"""Tells a reader where the output of a recorded check is."""

from __future__ import annotations

from cluster.agents.checks.output import output_file
from cluster.agents.home import Home
from swoosh.state import Check


def where_output_is(home: Home | None, check: Check) -> str | None:
    """The file with the output if this repository has it, or else where to look. None if no command was run."""
    if not check.output:
        return None
    if home and (path := output_file(home, check.output)).is_file():
        return str(path)
    return f".git/swoosh/checks/{check.output}.log in the repository where the check ran, if it is still kept"
