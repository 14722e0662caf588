"""Checks that the stored data is what the log says. The checks trust only the genesis, the chart and the bytes.

`swoosh verify` runs all of them, with the audit, on a stopped node's store or on a snapshot: chains.py, signatures.py
and replay_check.py. A running node runs them through background.py. No check may repair anything, nor write to what it
examines.
"""

from __future__ import annotations

from itertools import islice

import msgspec

from cluster.integrity.chains import verify_chains, verify_state
from cluster.integrity.replay_check import differences
from cluster.integrity.signatures import verify_signatures
from cluster.integrity.stored import Finding, Subject, first_logged, log, subject
from cluster.storage import layout
from cluster.storage.kv import KeyValue
from cluster.storage.store import ORIGIN, Checkpoint, Store, opened
from swoosh import snapshot
from swoosh.chart import Chart
from swoosh.errors import ChartError, Corrupt, Malformed
from swoosh.snapshot import Manifest

FINDINGS_MAX = 100


class Report(msgspec.Struct, frozen=True):
    """The result of checks on a store as of ``index``.

    ``unchecked`` lists what could not be checked and why; that is not a finding. At most ``FINDINGS_MAX`` findings are
    listed. ``checkpoint`` is the last state that a majority of the nodes agreed on.
    ``replay_start`` is the index of the state with which a replay began, if that is not the genesis.
    """

    index: int
    findings: tuple[Finding, ...]
    unchecked: tuple[str, ...] = ()
    checkpoint: Checkpoint | None = None
    replay_start: int = 0


def examine(kv: KeyValue, chart: Chart) -> Report:
    """Check state, chains and signatures of a store."""
    try:
        found = subject(kv, chart)
        upto, first = found.store.position().index, max(first_logged(kv), 1)
        findings = [*verify_state(found), *islice(verify_chains(found), FINDINGS_MAX)]
        findings += islice(verify_signatures(log(kv, first, upto), found), FINDINGS_MAX)
    except (Corrupt, Malformed) as error:
        return Report(0, (Finding("state", "store", str(error)),))
    unchecked = (f"signatures before index {first}, where the log begins",) if first > 1 else ()
    return Report(upto, tuple(findings[:FINDINGS_MAX]), unchecked, found.store.checkpoint)


def examine_replay(kv: KeyValue, chart: Chart, base: KeyValue | None = None, *, audited: bool = False) -> Report:
    """Replay the log of a store from the state in ``base``, or from the genesis, and compare the result with the store.

    ``audited``: also check every signer against the identities in force at that point. A running node leaves this out:
    items that the reducer refuses change no state, and one bad leader must not be able to stop every node with an
    entry.
    """
    try:
        found, earlier = subject(kv, chart), Store(base) if base is not None else None
        upto, after = found.store.position().index, ORIGIN.index if earlier is None else earlier.position().index
        obstacle = _obstacle(found, earlier, after)
        if obstacle is not None:
            return Report(upto, (), (f"replay: {obstacle}",))
        try:
            findings = [*verify_state(found), *differences(found, earlier, audited=audited)]
        except ChartError as error:
            return Report(upto, (), (f"replay: {error}",))
    except (Corrupt, Malformed) as error:
        return Report(0, (Finding("state", "store", str(error)),))
    return Report(upto, tuple(findings[:FINDINGS_MAX]), replay_start=after)


def examine_projects(kv: KeyValue, chart: Chart) -> Report:
    """Check that every project in a snapshot has its hash, and all together that of the manifest."""
    try:
        found = subject(kv, chart)
        return Report(found.store.position().index, tuple(verify_state(found)[:FINDINGS_MAX]))
    except (Corrupt, Malformed) as error:
        return Report(0, (Finding("state", "store", str(error)),))


def examine_state(kv: KeyValue, chart: Chart, manifest: Manifest) -> Report:
    """Check that a checkpoint is the state that its manifest describes.

    Every project is loaded and hashed, the log must reach that state, and every other row must pass its checksum.
    Otherwise a damaged row could spread from disk to disk.
    """
    try:
        found = subject(kv, chart)
        for family in layout.REPLICATED:
            for key, row in kv.iterate(family):
                opened(family, key, row)
        snapshot.check(manifest, found.machine())
        index = manifest.last_applied_index
        for _ in log(kv, max(1, index - 1), index):
            pass
    except (Corrupt, Malformed) as error:
        return Report(0, (Finding("state", "checkpoint", str(error)),))
    return Report(index, ())


def _obstacle(found: Subject, earlier: Store | None, after: int) -> str | None:
    """Why a replay cannot begin: entries are missing, or this build lacks the first chart."""
    first = first_logged(found.store.kv)
    if first > after + 1:
        cause = f"; an erasure at index {first - 1} has deleted the rest" * (first - 1 == found.store.erased_at)
        return f"the log begins at index {first}, the base is at {after}{cause}"
    if earlier is None and found.chart.find(found.genesis.chart_hash) is None:
        return f"the genesis names chart {found.genesis.chart_hash}, which this build lacks"
    return None
