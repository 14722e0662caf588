"""What a run must undo, stored before it is done. So the next run can repair what a killed one has left."""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from cluster.agents.local.throwaway import state_folder
from cluster.agents.names import is_locked, try_lock
from cluster.chaos.faults import Aborted
from cluster.runtime.durable import new_file, sync_names
from swoosh.errors import UNREADABLE


class Command(msgspec.Struct, frozen=True):
    """An operator's shell command for one node, with its folder, variables and time limit."""

    node: str
    script: str
    folder: str
    variables: dict[str, str]
    seconds: float


class Leftovers(msgspec.Struct):
    """What a run has changed in an operator's cluster: faults to undo, and projects to close."""

    cluster_id: str
    endpoints: list[str]
    undo: list[Command] = []
    projects: list[str] = []


class Record:
    """The locked file with the ``Leftovers`` of one cluster. Only one run at a time has it."""

    def __init__(self, cluster_id: str, endpoints: list[str]) -> None:
        """Raises Aborted: another run has it, or it is damaged."""
        self.path = leftovers_folder() / f"{cluster_id.encode().hex()[:128]}.json"
        lock = try_lock(self.path.with_suffix(".lock"))
        if lock is None:
            raise Aborted("another `swoosh chaos` is running against this cluster; wait for it, or stop it")
        self._lock = lock
        self.left = _read(self.path) if self.path.exists() else Leftovers(cluster_id, endpoints)

    def store(self) -> None:
        """Write it to disk, or remove the file if nothing is left."""
        if self.left.undo or self.left.projects:
            with new_file(self.path) as draft:
                draft.write_bytes(msgspec.json.format(msgspec.json.encode(self.left)))
            sync_names(self.path.parent.parent)  # the folder may be new
        else:
            self.path.unlink(missing_ok=True)

    def close(self) -> None:
        os.close(self._lock)


def leftovers_folder() -> Path:
    """Return the folder in which runs keep what must survive them."""
    return state_folder("chaos")


def recorded_cluster(endpoints: list[str]) -> str | None:
    """The id of a cluster with leftovers at one of these endpoints. Its nodes may all be down, and cannot be asked."""
    found = map(_read, sorted(leftovers_folder().glob("*.json")))
    return next((left.cluster_id for left in found if set(left.endpoints) & set(endpoints)), None)


def unrepaired() -> list[Leftovers]:
    """What runs have left that no longer run."""
    return [
        _read(path) for path in sorted(leftovers_folder().glob("*.json")) if not is_locked(path.with_suffix(".lock"))
    ]


def _read(path: Path) -> Leftovers:
    try:
        return msgspec.json.decode(path.read_bytes(), type=Leftovers)
    except UNREADABLE as error:
        raise Aborted(f"{path} is damaged ({error}); undo the faults that it names by hand, and delete it") from None
