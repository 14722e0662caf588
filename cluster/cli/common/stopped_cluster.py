"""Opens the store of a repository's stopped nodes for reading, if it has exactly the state that they would serve.

That is not so if a log has entries that no node has applied, as after a crash, or if a store is damaged. Only running
nodes can decide about such entries, and they also explain any damage.
"""

from contextlib import ExitStack, closing
from pathlib import Path

from cluster.network.node_list import NODE_LIST_FILE_NAME, NodeList
from cluster.raft.journal import Journal
from cluster.runtime import exits
from cluster.storage.kv import RocksKeyValue
from cluster.storage.store import Store
from cluster.storage.sync_marker import FileSyncMarker
from swoosh.errors import CorruptDataError

STORE_ERRORS = (OSError, ValueError, CorruptDataError, exits.FatalExit)


class NodesNeeded(Exception):
    """Signals that only running nodes can answer a request."""


class StoppedCluster:
    """Holds the newest store among the nodes in ``folder``. No node may start while it is being opened.

    Raises:
        NodesNeeded: the stores do not show what the nodes would serve.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        try:
            with exits.raise_instead_of_exiting(), ExitStack() as opened:
                self._witnesses, listed = self._read_witnesses(), NodeList.read(folder / NODE_LIST_FILE_NAME)
                self.cluster_id = listed.cluster_id
                nodes = {node.id: self._open_node(node.id, opened) for node in listed.nodes}
                self.node = max(nodes, key=lambda name: nodes[name][0].position().index)
                self.store = nodes[self.node][0]
                if self.store.halt or self.store.divergence:
                    raise NodesNeeded
                if any(journal.has_commands_after(self.store.position().index) for _, journal in nodes.values()):
                    raise NodesNeeded
                self.close = opened.pop_all().close
        except STORE_ERRORS as error:
            raise NodesNeeded from error

    @property
    def is_outdated(self) -> bool:
        """Return whether a node has run since the store was opened."""
        return self._read_witnesses() != self._witnesses

    def _read_witnesses(self) -> list[bytes]:
        return [path.read_bytes() for path in sorted(self._folder.glob("*/witness"))]

    def _open_node(self, name: str, opened: ExitStack) -> tuple[Store, Journal]:
        stores = [each.parent for each in (self._folder / name).glob("store*/CURRENT")]
        if len(stores) != 1:  # it keeps its data elsewhere, or was installing a snapshot
            raise NodesNeeded
        kv = opened.enter_context(closing(RocksKeyValue.open_read_only(stores[0])))
        with closing(FileSyncMarker.open(self._folder / name / "witness")) as witness:
            return Store(kv), Journal.open_read_only(kv, witness, cluster_id=self.cluster_id, node=name)
