"""Chooses the root folder below which workspaces are created.

The root is outside the user's checkout, where the user's test runner would find an agent's files. A root below a hidden
folder is avoided, because some programs skip or refuse every path that contains a hidden folder, so that a check would
fail although it passes for the user.
"""

import os
from contextlib import suppress
from pathlib import Path

from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome, get_user_cache_folder
from cluster.runtime.user import get_user_home_folder

IN_CHECKOUT_WORKSPACES_FOLDER = ".swoosh"
"""Names a folder for workspaces inside the user's checkout.

It is for agents that can edit files only below the folder in which they were started.
"""
TEMPORARY_FOLDERS = (Path("/var/tmp"), Path("/tmp"))
"""Lists the machine's folders for temporary files. The first folder keeps its contents when the machine restarts."""


def list_workspace_roots() -> list[Path]:
    """Return the folders that may contain workspaces of any repository, with the preferred one first."""
    named = [get_user_cache_folder()] if os.environ.get("XDG_CACHE_HOME") else []
    temporary = [each / f"swoosh-workspaces-{os.getuid()}" for each in TEMPORARY_FOLDERS]
    return [
        each.resolve()
        for each in (*named, get_user_home_folder() / "swoosh-workspaces", *temporary, get_user_cache_folder())
    ]


def choose_workspace_root(home: RepositoryHome) -> Path:
    """Create and return the folder for this repository's workspaces, in the first suitable root.

    Raises:
        RepositoryError: no root can be written.
    """
    outside = [root for root in list_workspace_roots() if not root.is_relative_to(home.top.resolve())]
    for root in sorted(outside, key=_has_hidden_component):
        with suppress(OSError):
            root.mkdir(mode=0o700, parents=True, exist_ok=True)
            if root.stat().st_uid == os.geteuid():  # in a shared folder, somebody else may have made it
                folder = root / home.cache_folder.name.lstrip(".")
                folder.mkdir(mode=0o700, exist_ok=True)
                return folder
    tried = ", ".join(map(str, dict.fromkeys(outside)))
    raise RepositoryError(f"no workspace can be made in {tried}; set XDG_CACHE_HOME to a folder with free space")


def _has_hidden_component(folder: Path) -> bool:
    return any(part.startswith(".") for part in folder.parts)
