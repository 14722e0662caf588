"""Tells a repository from a copy of its folder, such as one made by `cp -a` or a backup that was restored beside it.

A copy has the original's keys and the address of its cluster. So ``.git/swoosh/identity`` records where the folder is.
A folder that is elsewhere now is a copy if the original is still on this machine. Otherwise it has been moved.
"""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cluster.agents.home import Home, known_folders
from cluster.runtime.durable import new_file
from swoosh.client import ClientError

_FILE = "identity"


class Identity(NamedTuple):
    """Where a ``.git/swoosh`` was first used, which a move does not change, and where it was used last."""

    first_path: str
    last_path: str


class IsACopy(ClientError):
    """The repository is a copy of one whose cluster runs elsewhere, and would act there under the same names."""


def identity_of(home: Home) -> Identity:
    """The recorded identity, or the one that the repository will get."""
    return _recorded(home.folder) or Identity(str(home.folder), str(home.folder))


def original_of(home: Home) -> Path | None:
    """The git folder of which this repository is a copy, as long as both have the same key and cluster address."""
    own = _recorded(home.folder)
    if home.is_workspace or not home.file.exists() or (own and own.last_path == str(home.folder)):
        return None
    here, others, files = (
        home.folder.resolve(),
        [each.resolve() for each in known_folders()],
        [home.file.name, "key.pem"],
    )
    if own:
        others.insert(0, Path(own.last_path))
        others = [each for each in others if (found := _recorded(each)) and found.first_path == own.first_path]
    elif here in others:
        return None
    else:  # version 0.7 recorded no identity, but gave each repository a token of its own
        files.append("page-token")
    for other in others:
        with suppress(OSError):
            if not other.samefile(here) and all(
                (other / name).read_bytes() == (here / name).read_bytes() for name in files
            ):
                return other.parent
    return None


def refuse_copy(home: Home) -> None:
    """Raise ``IsACopy`` for a copy that has no nodes, and so no board, of its own."""
    if not home.nodes_folder.exists() and (original := original_of(home)):
        raise IsACopy(
            f"{home.git_folder} is a copy of {original}, and would take its tasks. Work in the original, or delete "
            "that if the copy replaces it. To use both, join again here with `swoosh join` or `swoosh up --join`"
        )


def record_identity(home: Home, *, is_new: bool = False) -> None:
    """Record where the repository is now. With ``is_new``, a copy becomes a repository of its own."""
    identity = Identity(str(home.folder) if is_new else identity_of(home).first_path, str(home.folder))
    if identity != _recorded(home.folder):
        with new_file(home.folder / _FILE) as draft:
            draft.write_text(json.dumps(identity._asdict()))  # msgspec would refuse paths that are no UTF-8
    home.register()


def _recorded(folder: Path) -> Identity | None:
    with suppress(OSError, ValueError, TypeError):
        return Identity(**json.loads((folder / _FILE).read_bytes()))
    return None
