"""Finds the name and the home folder of the user who runs SWOOSH.

A user in a container or under systemd may have neither, and then the standard library raises an error.
"""

import getpass
import os
from pathlib import Path

MISSING_HOME_FOLDER = Path("/nonexistent")
"""Stands for the home of a user who has none, as in Debian's system accounts."""


def get_user_home_folder() -> Path:
    """Return the user's home folder, which need not exist."""
    try:
        return Path.home()
    except RuntimeError:
        return MISSING_HOME_FOLDER


def get_user_name() -> str:
    """Return the user's login name, or the numeric user id if there is no name."""
    try:
        return getpass.getuser()
    except KeyError, OSError:
        return str(os.getuid())
