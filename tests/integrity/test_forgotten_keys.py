"""A key that is used again after LEDGER_PRUNED is no damage to the store."""

from chaos.workload.solo import Solo, the_chart
from cluster.integrity.chains import verify_project_hash_chains
from cluster.storage.store import INITIAL_POSITION, Store
from swoosh import genesis
from swoosh.machine import Machine


def test_the_chains_verify_with_two_records_under_one_key(kv):
    solo = Solo(the_chart())
    solo.propose("PROJECT_CREATED", {"brief": "b"}, project="atlas", key="twice")
    solo.propose("LEDGER_PRUNED", {"project": "atlas", "before_index": 3})
    solo.propose("CONTROL_PAUSED", {"reason": "audit"}, project="atlas", key="twice")
    store = Store.create(kv, genesis.build_initial_rows(solo.genesis, solo.chart), INITIAL_POSITION, {})
    machine = Machine(solo.chart, solo.machine.cluster_id, store)
    for entry in [(1, 0, None), *solo.log]:
        store.commit_applied_entry(machine.apply(*entry))
    assert len(list(verify_project_hash_chains(store, "atlas", {}))) == store.ledger("atlas", "twice").seq == 2
