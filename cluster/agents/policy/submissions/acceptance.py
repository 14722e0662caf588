"""Tells an acceptance command that has failed from one that the shell cannot start."""

import re

from cluster.agents.policy.runs import CommandExit

_SHELL_ERROR_PATTERN = re.compile(r"^sh: (?!0: )(?:-c: )?(?:(?:line )?\d+: )?([^:\n]*).*", re.MULTILINE)
"""Matches a message of the shell, and its subject. Line 0 is that of an inner shell, which the command has started."""
_SHELL_ERROR_EXIT_CODES = (2, 126, 127)
"""The shell exits with these for wrong syntax, a file that cannot be executed, and a missing program."""


def find_shell_start_error(command: str, ended: CommandExit, output: str) -> str | None:
    """Return the message with which the shell has refused to start the failed ``command``, or None if it ran."""
    for error in () if ended.succeeded else _SHELL_ERROR_PATTERN.finditer(output):
        is_fatal = ended.code in _SHELL_ERROR_EXIT_CODES and not output[error.end() :].strip()
        if is_fatal or error[1] in re.findall(r"[^\s;&|()]+", command):  # a pipeline hides the exit code
            return error[0]
    return None
