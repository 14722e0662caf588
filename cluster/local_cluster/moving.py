"""Moves a repository from the local cluster that `swoosh up` runs to a new cluster on servers, which starts with
the local cluster's state.
"""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from cluster.local_cluster.background import hold_swoosh_up_lock, raise_if_called_by_agent
from cluster.local_cluster.copies import find_original_repository, record_folder_identity
from cluster.local_cluster.files import get_former_nodes_folder, get_listen_address_path
from cluster.local_cluster.home import ClusterMembershipFile, RepositoryHome
from cluster.runtime.durable import sync_directory
from cluster.runtime.paths import exists


class NewCluster(NamedTuple):
    """Identifies a cluster whose files have been created. It need not be running yet."""

    cluster_id: str
    endpoints: tuple[str, ...]


def move_to_new_cluster(
    home: RepositoryHome, directory: Path, make_cluster: Callable[[Sequence[Path]], NewCluster]
) -> NewCluster:
    """Create a cluster in ``directory`` from the repository's nodes, and make the repository a member of it.

    The old nodes are kept, but `swoosh up` no longer starts them: two clusters would each continue the history.

    Raises:
        OSError: `swoosh up` is running, or a file cannot be read or written.
        ValueError: the repository has no cluster of its own.
    """
    raise_if_called_by_agent(home, "move")
    project = home.read_membership().project
    nodes = home.nodes_folder
    former = get_former_nodes_folder(home)
    if not exists(nodes):
        raise ValueError(f"the nodes of {home.top} run elsewhere already; see docs/operations.md#add-and-remove-nodes")
    if exists(former):
        raise OSError(f"{former} is left from an earlier move; put it elsewhere first")
    with hold_swoosh_up_lock(home):
        key = home.load_signing_key()
        made = make_cluster(sorted(each.parent for each in nodes.glob("*/swoosh.toml")))
        home.hide_from_agents(directory)
        record_folder_identity(home, is_new=find_original_repository(home) is not None)
        nodes.rename(former)
        sync_directory(home.folder)
        home.store_cluster_membership(ClusterMembershipFile(made.endpoints, project), key)
        get_listen_address_path(home).unlink(missing_ok=True)
    return made
