"""Checks the version of git first, so that an old git causes one clear message instead of many failed commands."""

import re
import shutil
from pathlib import Path

from cluster.common.text import sanitize_text, to_short_line
from cluster.git.command import GitError, run_git_in_folder

GIT_VERSION_MIN = (2, 34)
_ADVICE = "install git {}.{} or newer, for example with `sudo apt install git` or `brew install git`".format(
    *GIT_VERSION_MIN
)


async def require_supported_git() -> str:
    """Return the version of git. Raise GitError if git is missing, does not start, or is too old."""
    if shutil.which("git") is None:
        raise GitError(f"git is not installed; {_ADVICE}")
    try:
        output = await run_git_in_folder(Path("/"), "version")
    except GitError as error:
        output = str(error)
    if not (version := re.search(r"(?m)^git version ((\d+)\.(\d+)(?:\.\d+)?)", output)):
        raise GitError(f"git does not start ({to_short_line(sanitize_text(output))}); {_ADVICE}")
    if (int(version[2]), int(version[3])) < GIT_VERSION_MIN:
        raise GitError(f"git version {version[1]} is too old; {_ADVICE}")
    return version[1]
