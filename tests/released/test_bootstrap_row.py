"""The row `bootstrap` of format 7 keeps its hash, or an upgraded node would no longer link to its peers."""

from cluster.storage.bootstrap import read_bootstrap
from cluster.storage.kv import MemoryKeyValue
from cluster.storage.store import INITIAL_POSITION, Store


def test_a_stored_bootstrap_keeps_its_hash():
    kv = MemoryKeyValue()
    Store.create(kv, (), INITIAL_POSITION, {"bootstrap": b'{"cluster_id":"swoosh-a","stores":{"node-1":"0f"}}'})
    assert read_bootstrap(kv).hash == "sha256-30f5b9108eb454b53c3a6026886c011a21c8e3338b04413dfe7abf6a82bdbfff"
