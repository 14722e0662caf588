"""Describes where a person can find the output of a recorded check."""

from cluster.agents.checks.output import get_check_output_path
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.paths import is_file
from swoosh.state import Check


def describe_output_location(home: RepositoryHome | None, check: Check) -> str | None:
    """Return the path of a check's output if this repository has it, or else a hint where to look.

    Return None if the check ran no command.
    """
    if not check.output:
        return None
    if home and is_file(path := get_check_output_path(home, check.output)):
        return str(path)
    return f".git/swoosh/checks/{check.output}.log in the repository where the check ran, if it is still kept"
