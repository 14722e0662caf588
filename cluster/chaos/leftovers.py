"""Stores how to undo each change before a chaos run makes that change, so that the next run can clean up after a
killed run.
"""

import os
from pathlib import Path

import msgspec

from cluster.chaos.faults import RunAborted
from cluster.local_cluster.throwaway import get_command_state_folder
from cluster.runtime.durable import replace_file_atomically, sync_directory
from cluster.runtime.file_locks import is_file_locked_exclusively, try_lock_file
from cluster.runtime.paths import exists
from swoosh.errors import DECODE_OR_DEPTH_ERRORS


class NodeShellCommand(msgspec.Struct, frozen=True):
    """Holds an operator's shell command for one node, with its folder, variables and time limit."""

    node: str
    script: str
    folder: str
    variables: dict[str, str]
    seconds: float


class ChaosRunLeftovers(msgspec.Struct):
    """Lists the changes that a chaos run has made to an operator's cluster: the faults to undo, and the projects to
    close.
    """

    cluster_id: str
    endpoints: list[str]
    undo: list[NodeShellCommand] = []
    projects: list[str] = []


class ChaosLeftoversFile:
    """Manages the locked file that lists the faults to undo and the projects to close in one cluster.

    Only one chaos run at a time can open the file.
    """

    def __init__(self, cluster_id: str, endpoints: list[str]) -> None:
        """Lock and read the cluster's leftovers file.

        Raise ``RunAborted`` if another chaos run has locked the file, or if the file is damaged.
        """
        self.path = get_leftovers_folder() / f"{cluster_id.encode().hex()[:128]}.json"
        lock = try_lock_file(self.path.with_suffix(".lock"))
        if lock is None:
            raise RunAborted("another `swoosh chaos` is running against this cluster; wait for it, or stop it")
        self._lock = lock
        self.left = _read_leftovers(self.path) if exists(self.path) else ChaosRunLeftovers(cluster_id, endpoints)

    def write_to_disk(self) -> None:
        """Write the faults to undo and the projects to close to disk. Delete the file if both lists are empty."""
        if self.left.undo or self.left.projects:
            with replace_file_atomically(self.path) as draft:
                draft.write_bytes(msgspec.json.format(msgspec.json.encode(self.left)))
            sync_directory(self.path.parent.parent)  # the folder may be new
        else:
            self.path.unlink(missing_ok=True)

    def close(self) -> None:
        os.close(self._lock)


def get_leftovers_folder() -> Path:
    """Return the folder in which chaos runs record what they leave behind, so that a later run can clean up."""
    return get_command_state_folder("chaos")


def find_cluster_id_in_leftovers(endpoints: list[str]) -> str | None:
    """Return the id of the cluster at ``endpoints`` in which an earlier chaos run has left faults or open projects.

    Return None if no such cluster is recorded.

    Only the leftovers files are read, since all the cluster's nodes may be down.
    """
    found = map(_read_leftovers, sorted(get_leftovers_folder().glob("*.json")))
    return next((left.cluster_id for left in found if set(left.endpoints) & set(endpoints)), None)


def list_unrepaired_leftovers() -> list[ChaosRunLeftovers]:
    """List the faults and open projects that finished or killed chaos runs have left behind, with one item for each
    cluster.
    """
    return [
        _read_leftovers(path)
        for path in sorted(get_leftovers_folder().glob("*.json"))
        if not is_file_locked_exclusively(path.with_suffix(".lock"))
    ]


def _read_leftovers(path: Path) -> ChaosRunLeftovers:
    try:
        return msgspec.json.decode(path.read_bytes(), type=ChaosRunLeftovers)
    except DECODE_OR_DEPTH_ERRORS as error:
        raise RunAborted(f"{path} is damaged ({error}); undo the faults that it names by hand, and delete it") from None
