"""Begins a new cluster with the state of an earlier one.

The state comes from a backup, from a snapshot, or from the store that a lost cluster's node left. It is copied first,
so the source is never written to. Votes, members, log and everything else that described one node are removed from the
copy, and ``swoosh.restore`` adds the first entry of the new cluster. Each new node then gets a copy, with its own Raft
term and vote, and a first snapshot. The history of log entries is copied too, so that earlier states can still be
shown.

So a restore never makes a voter of an old cluster, and its result is like that of `swoosh init`.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from cluster.config import Config
from cluster.integrity import stored, verify
from cluster.integrity.keep_history import keep
from cluster.integrity.store_files import promise
from cluster.raft.journal import decode_meta
from cluster.runtime.randomness import Entropy
from cluster.storage import backup, kv, layout
from cluster.storage.history import DIRECTORY, History
from cluster.storage.kv import Batch, Family, KeyValue, RocksKeyValue
from cluster.storage.snapshot_install import current_store
from cluster.storage.snapshots import MANIFEST_NAME, DirectoryShelf, read_manifest
from cluster.storage.store import Store
from swoosh import genesis as genesis_document
from swoosh import restore, snapshot
from swoosh.chart import Chart
from swoosh.errors import ChartError, Corrupt
from swoosh.genesis import Genesis, Origin
from swoosh.machine import Machine, Position
from swoosh.snapshot import Manifest

_END = b"\xff" * 9  # greater than every key


@dataclass(frozen=True, slots=True)
class Earlier:
    """The state of an earlier cluster. ``store`` and ``history`` are copies that may be changed, ``chart_hash`` names
    the chart in force, and ``known`` says for people up to where the state is complete."""

    store: Path
    history: History
    origin: Origin
    chart_hash: str
    known: str


Source = Callable[[Path, Chart], Earlier]
"""Puts the state of an earlier cluster into a new directory.

Raises:
    Corrupt: it cannot be used; the text says why.
    OSError: it cannot be read or written.
"""


def from_snapshot(path: Path, store: Path, chart: Chart) -> Earlier:
    """The state in a backup, or in a snapshot's directory. See ``Source``."""
    store.mkdir()
    history = _history_beside(store)
    if path.is_file():
        history.directory.mkdir()
        manifest = backup.examine(path, store, history.directory).offer.manifest
    elif (path / MANIFEST_NAME).exists():
        manifest = read_manifest(path)
        _copy(path, store)
    else:
        raise Corrupt(f"{path} is no snapshot: it has no {MANIFEST_NAME}; for a node's directory use --from-store")
    known = f"complete up to index {manifest.last_applied_index}; later entries of that cluster are not in it"
    with _copied(path, store) as held:
        return Earlier(store, history, origin_of(held, chart, manifest), manifest.chart_hash, known)


def from_store(path: Path, store: Path, chart: Chart) -> Earlier:
    """The state that a stopped node left, with every entry of its log. See ``Source``."""
    source = _stopped_store(path)
    store.mkdir()
    _copy(source, store)
    history, left_out = _history_beside(store), ""
    try:
        History(path / DIRECTORY).copy_to(history.directory)
    except OSError as error:  # a dying disk, perhaps: the state matters more
        shutil.rmtree(history.directory, ignore_errors=True)
        left_out = f"; earlier states are left out: {error}"
    with _copied(path, store) as held:
        committed, last = apply_the_rest(held, chart)
        manifest = snapshot.describe(stored.subject(held, chart).machine(), Store(held).last_hlc)
        known = _known(committed, last) + left_out
        return Earlier(store, history, origin_of(held, chart, manifest), manifest.chart_hash, known)


def from_stores(paths: Sequence[Path], store: Path, chart: Chart) -> Earlier:
    """The state that all the stopped nodes of a cluster left. See ``Source``.

    It is that of the node whose log ends with the newest entry, which has every entry that a majority has stored.
    """
    return from_store(max(paths, key=_last_entry), store, chart)


def _last_entry(path: Path) -> tuple[int, int]:
    """Term and index of the last entry in a stopped node's log."""
    with closing(RocksKeyValue.open(_stopped_store(path))) as held:
        last = stored.last_logged(held)
        [(index, term, _)] = stored.log(held, last, last)
    return term, index


def _stopped_store(path: Path) -> Path:
    source = current_store(path)
    if not (source / "CURRENT").exists():
        raise Corrupt(f"{path} is no node's directory: there is no store at {source}")
    if kv.is_open(source):
        raise Corrupt(f"a node is running on {source}; stop it first, or take a backup with swoosh snapshot save")
    return source


def _history_beside(store: Path) -> History:
    return History(store.with_name(f"{store.name}-{DIRECTORY}"))


@contextmanager
def _copied(path: Path, store: Path) -> Iterator[KeyValue]:
    """Open the copy of the store at ``path``. Errors name the original path."""
    try:
        with closing(RocksKeyValue.open(store)) as held:
            yield held
    except (Corrupt, ChartError) as error:
        raise Corrupt(f"{path} cannot be restored: {error}") from None


def _copy(source: Path, target: Path) -> None:
    for file in source.iterdir():
        if file.is_file() and file.name != MANIFEST_NAME:
            shutil.copyfile(file, target / file.name)


def apply_the_rest(held: KeyValue, chart: Chart) -> tuple[int, int]:
    """Apply what the log holds beyond the state, as far as it goes. Returns up to where the state is complete for
    certain, and the last entry in it.

    A node learns only with the next message that a majority has an entry. So the last ones may have been acknowledged
    to callers, and none of them is left out.
    """
    found = stored.subject(held, chart)
    _check_chart(found.machine())
    applied, last = found.store.position().index, stored.last_logged(held)
    committed = min(max(applied, decode_meta(held.get(Family.META, layout.RAFT)).commit), max(applied, last))
    replay = found.replay(found.store)
    for entry in stored.log(held, applied + 1, last):
        found.store.commit(replay.apply(*entry))
    return committed, max(committed, last)


def _known(committed: int, last: int) -> str:
    if last == committed:
        return f"complete up to index {committed}; what the other nodes stored after it is missing"
    return (
        f"complete up to index {committed}; entries {committed + 1} to {last} were in this node's log and are applied, "
        "though it had not heard that a majority stored them; what the other nodes stored after it is missing"
    )


def origin_of(held: KeyValue, chart: Chart, manifest: Manifest) -> Origin:
    """Verify a state, and return the record that identifies it as the origin of the new cluster."""
    found = stored.subject(held, chart)
    _check_chart(found.machine())
    if found.store.divergence is not None:
        raise Corrupt("the majority had computed another state than this node: use another node's store, or a backup")
    report = verify.examine_state(held, chart, manifest)
    for finding in report.findings:
        raise Corrupt(finding.reason)
    return Origin(found.genesis, manifest.last_applied_index, manifest.term, manifest.cluster_hash)


def _check_chart(machine: Machine) -> None:
    if machine.lacking is not None:
        raise Corrupt(f"chart {machine.lacking} was in force, and this release lacks it: use a newer one")


# --- the new cluster --------------------------------------------------------------------------------------------------


def create(
    nodes: Sequence[Config], earlier: Earlier, genesis: Genesis, chart: Chart, entropy: Entropy, now_us: int
) -> None:
    """Create the stores of all nodes of the new cluster, synced, and remove the copy.

    Raises:
        FileExistsError: there is already a store or a witness.
        OSError: something cannot be written.
    """
    with closing(RocksKeyValue.open(earlier.store)) as held:
        if earlier.history.parts():
            keep(earlier.history.directory, None, held, None)  # each node's first check removes what is too much for it
        at = become_new(held, genesis, chart, now_us)
    for settings in nodes:
        shutil.copytree(earlier.store, settings.store_path)
        for file in settings.store_path.iterdir():
            kv.sync_file(file)
        kv.sync_directory(settings.store_path)
        earlier.history.copy_to(settings.history_path)
        with closing(RocksKeyValue.open(settings.store_path)) as held:
            promise(settings, held, entropy, index=at.index, term=at.term)
            _take_snapshot(settings, held, genesis, chart)
        kv.sync_directory(settings.data_dir)
    shutil.rmtree(earlier.store)
    shutil.rmtree(earlier.history.directory, ignore_errors=True)


def become_new(held: KeyValue, genesis: Genesis, chart: Chart, now_us: int) -> Position:
    """Turn a copy of the earlier state into the one with which every node begins. Returns its position."""
    found = stored.subject(held, chart)
    applied = restore.first_entry(found.machine(), found.store.last_hlc, genesis, now_us)
    _forget_the_node(held)
    at, documents = applied.position, {"genesis": genesis_document.encode(genesis)}
    before = Position(at.index - 1, at.term, at.stamp_us - 1)
    Store.create(held, (), before, documents).commit(applied)
    held.flush()
    return at


def _forget_the_node(held: KeyValue) -> None:
    """Remove what is not state: log, votes, members, refusals, snapshots, and what the old members had agreed on.

    The index of the last erasure stays, so that the new nodes clean up after it: the old one may not have been done.
    """
    batch = Batch()
    for family in (Family.META, Family.LOG, *layout.NODE_LOCAL):
        batch.delete_range(family, b"", _END)
    if (erased := held.get(Family.META, layout.ERASED)) is not None:
        batch.put(Family.META, layout.ERASED, erased)
    held.write(batch, sync=True)


def _take_snapshot(settings: Config, held: KeyValue, genesis: Genesis, chart: Chart) -> None:
    """The first snapshot: the node's next one is replayed from it, and a peer without a store installs it. The history
    begins with the same state."""
    store, shelf = Store(held), DirectoryShelf(settings.snapshots_path)
    machine = Machine(chart, genesis_document.cluster_id(genesis), store)
    manifest, index = snapshot.describe(machine, store.last_hlc), machine.position.index
    store.keep_snapshot(index, snapshot.encode(manifest), oldest=index)
    shelf.checkpoint(held, index)
    shelf.complete(manifest)
    History(settings.history_path).begin(store)
