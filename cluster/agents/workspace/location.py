"""Chooses the folder below which workspaces are made.

It is outside the user's checkout, where their test runner would find an agent's files. It is below no hidden folder,
because some programs skip or refuse every path with one, and then a check fails that passes for the user.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from cluster.agents.home import Home, user_cache_folder
from cluster.agents.interfaces import RepositoryError

IN_CHECKOUT = ".swoosh"
"""The folder in the checkout for agents that can edit files only below the folder in which they were started."""
TEMPORARY = (Path("/var/tmp"), Path("/tmp"))
"""The machine's folders for temporary files. The first survives a restart."""


def roots() -> list[Path]:
    """The folders that may have workspaces of any repository, the preferred one first."""
    named = [user_cache_folder()] if os.environ.get("XDG_CACHE_HOME") else []
    temporary = [each / f"swoosh-workspaces-{os.getuid()}" for each in TEMPORARY]
    return [each.resolve() for each in (*named, Path.home() / "swoosh-workspaces", *temporary, user_cache_folder())]


def choose_root(home: Home) -> Path:
    """The folder for this repository's workspaces, in the first root that is suitable. It exists when this returns.

    Raises:
        RepositoryError: no root can be written.
    """
    outside = [root for root in roots() if not root.is_relative_to(home.top.resolve())]
    for root in sorted(outside, key=_is_hidden):
        with suppress(OSError):
            root.mkdir(mode=0o700, parents=True, exist_ok=True)
            if root.stat().st_uid == os.geteuid():  # in a shared folder, somebody else may have made it
                folder = root / home.cache_folder.name.lstrip(".")
                folder.mkdir(mode=0o700, exist_ok=True)
                return folder
    tried = ", ".join(map(str, dict.fromkeys(outside)))
    raise RepositoryError(f"no workspace can be made in {tried}; set XDG_CACHE_HOME to a folder with free space")


def _is_hidden(folder: Path) -> bool:
    return any(part.startswith(".") for part in folder.parts)
