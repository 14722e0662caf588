"""What the tests of `swoosh dev` and of the pages that begin with it share."""

import re

READY = "Commands need `--cluster @dev`"
"""The last line that it prints when it serves."""


def lines_to_paste(said):
    """The commands in what it has printed, as one script."""
    lines = re.findall(r"^  ((?:swoosh|curl) .*)$", said, re.MULTILINE)
    assert len(lines) == 3, said
    return "\n".join(lines)


def assert_pasted_lines_worked(said):
    assert re.search(r"^PROJECT_CREATED +yes ", said, re.MULTILINE), said
    assert '"brief":"Say hello"' in said and "Killed the leader, node-" in said, said
