"""Builds the first log entry of a cluster that is restored from the state of another one.

A restored cluster has its own id, members and keys, so ``@cluster`` must change before anybody can vote. That change is
an ordinary record, built from the genesis instead of a proposal. So the chains of records continue without a gap, and
the record names the state that it came from. Every node of the new cluster starts with the same record.

This module evaluates no guards and uses no clock: the caller passes the time.
"""

from collections.abc import Iterator

import msgspec

from swoosh import state
from swoosh.genesis import Genesis, RestoreOrigin, cluster_id
from swoosh.hlc import HLC, compute_next_hlc
from swoosh.machine import Applied, Machine, Position
from swoosh.proposal import CLUSTER, inputs_hash
from swoosh.reducer import build_applied_transition
from swoosh.state import SERVED_REGION_NAMES, ClusterRegions, HlcLast, Identity, MembersRegion
from swoosh.wal import WalRecord

RESTORED_RECORD_NAME = "CLUSTER_RESTORED"
"""Holds the transition name in the WAL record that marks a cluster's restore from a backup.

It is not a transition of the statechart, so nobody can propose it.
"""
RESTORE_INDEX_GAP = 1_000_000_000
"""Sets how many log indexes and terms a restored cluster skips.

The earlier cluster may have continued after the backup, and callers, watchers and provisioners remember the indexes
and terms that it used. The gap keeps the restored cluster from using these numbers again.
"""


def compute_first_index(genesis: Genesis) -> int:
    """Return the log index of a cluster's first entry."""
    return genesis.origin.index + RESTORE_INDEX_GAP if isinstance(genesis.origin, RestoreOrigin) else 1


def compute_first_term(genesis: Genesis) -> int:
    """Return the Raft term with which the stores of a cluster begin."""
    return genesis.origin.term + RESTORE_INDEX_GAP if isinstance(genesis.origin, RestoreOrigin) else 0


def build_restore_entry(machine: Machine, last_hlc: HLC, genesis: Genesis, now_us: int) -> Applied:
    """Compute the changes that the restored cluster's first entry makes to the state of ``machine``.

    The members become those of the genesis, its identities are added, and the keys of the earlier nodes are revoked.
    ``last_hlc`` is the greatest HLC that any project has applied.
    """
    held = machine.project(CLUSTER)
    origin = genesis.origin
    before = machine.position
    assert held is not None and isinstance(origin, RestoreOrigin)
    position = Position(compute_first_index(genesis), compute_first_term(genesis), max(now_us, before.stamp_us + 1))
    regions = state.as_cluster_regions(held.regions)
    source = f"{cluster_id(origin.genesis)}@{origin.index}"
    signer = next(each.principal for each in genesis.identities if "admin" in each.roles)
    time = str(compute_next_hlc(now_us // 1000, last_hlc))
    key = f"restored:{source}"
    epoch = dict(regions.epoch)
    for changed in ("identities", "members"):
        name = SERVED_REGION_NAMES[ClusterRegions][changed]
        epoch[name] = epoch.get(name, 0) + 1
    after, hashes, post_hash = state.apply_region_changes(
        held,
        {
            "identities": msgspec.structs.replace(
                regions.identities,
                entries=regions.identities.entries.update(_iter_changed_identities(regions, genesis)),
            ),
            "members": MembersRegion(nodes={node: state.ClusterMember() for node in genesis.nodes}),
            "epoch": epoch,
            "hlc_last": HlcLast(time, signer, key),
        },
    )
    record = WalRecord(
        index=position.index,
        seq=held.seq + 1,
        term=position.term,
        project=CLUSTER,
        region="members",
        state_pre_hash=held.state_hash,
        transition_name=RESTORED_RECORD_NAME,
        inputs_hash=inputs_hash({}),
        signer=signer,
        on_behalf_of="",
        idem_key=key,
        hlc=time,
        window_id="",
        guard_outcomes=(),
        evidence=(source, origin.cluster_hash),
        timestamp=position.stamp_us,
        epochs=epoch,
        state_post_hash=post_hash,
        prev_record_hash=held.wal_head,
    )
    done = build_applied_transition(held, record, after, hashes, machine.registry.setting("redactions"))
    return Applied(
        position=position,
        rows=tuple(state.iter_changed_rows(held, done.project)),
        ledger=((CLUSTER, key, done.ledger_entry),),
        records=((record, done.record_bytes),),
        decisions=((done.decision, done.decision_bytes),),
    )


def _iter_changed_identities(regions: ClusterRegions, genesis: Genesis) -> Iterator[tuple[str, Identity]]:
    """Yield the principal and the new identity of each revoked node key and of each key in the genesis."""
    for principal, identity in regions.identities.entries.entries():
        if "node" in identity.roles:
            yield principal, msgspec.structs.replace(identity, revoked=True)
    for each in genesis.identities:
        yield each.principal, Identity(each.name, each.roles, each.projects)
