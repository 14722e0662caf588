"""Defines the bootstrap: the record of the empty stores with which an admin has begun a cluster.

One genesis can be bootstrapped twice, from an old copy of the cluster's directory. The two clusters then have the same
id, keys and certificates, and different logs. So every store keeps its bootstrap, and nodes exchange nothing unless its
hashes are equal. A cluster whose stores `swoosh init` has made has no bootstrap.
"""

import msgspec

from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, KeyValue
from cluster.storage.store import verify_and_strip_checksum
from swoosh import canonical
from swoosh import genesis as genesis_document
from swoosh.genesis import Genesis
from swoosh.hashing import digest


class Bootstrap(msgspec.Struct, frozen=True):
    """Maps each first member of a cluster to the id of its store, which is also that store's incarnation.

    It holds no time and no signer, so whoever bootstraps the same stores gets the same hash.
    """

    cluster_id: str
    stores: dict[str, str]

    @property
    def hash(self) -> str:
        return digest("bootstrap", self)


def read_bootstrap(kv: KeyValue) -> Bootstrap | None:
    """Read the bootstrap of a store's cluster, if it has one. Raise CorruptDataError if the row is damaged."""
    row = kv.get(ColumnFamily.META, layout.BOOTSTRAP_KEY)
    if row is None:
        return None
    return msgspec.json.decode(verify_and_strip_checksum(ColumnFamily.META, layout.BOOTSTRAP_KEY, row), type=Bootstrap)


def encode_first_documents(genesis: Genesis, bootstrap: Bootstrap | None) -> dict[str, bytes]:
    """Encode the documents that a new store keeps beside its state, for `Store.create`."""
    documents = {layout.GENESIS_KEY.decode(): genesis_document.encode(genesis)}
    return documents if bootstrap is None else documents | {layout.BOOTSTRAP_KEY.decode(): canonical.encode(bootstrap)}
