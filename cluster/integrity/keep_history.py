"""Copies the log entries between two checked snapshots into the history, before the node deletes them from its log."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from cluster.integrity.stored import read_first_log_index, read_log
from cluster.storage import kv
from cluster.storage.history import History, HistoryEntry, HistoryLimits
from cluster.storage.kv import KeyValue
from cluster.storage.store import Store
from swoosh import observed_time
from swoosh.entry import read_entry_stamp_us
from swoosh.errors import CorruptDataError
from swoosh.machine import Position

FILE_ENTRY_BYTES = 8 << 20
"""A file of the history ends once its entries have this size before compression, since it is read from its start."""


def update_history(directory: Path, limits: HistoryLimits | None, target: KeyValue, base: KeyValue | None) -> None:
    """Add the log entries up to the state in the snapshot ``target`` to the history in ``directory``.

    Then prune the history to ``limits``, if they are given.

    A new part of the history begins if earlier entries are missing, because the node has installed a snapshot or had no
    history yet. The new part starts with the state in ``base`` if the log reaches back to that state, and otherwise
    with the state in ``target``.

    Raise ``OSError`` if something cannot be written. The existing history is then kept.
    """
    history = History(directory)
    store = Store(target)
    first = read_first_log_index(target)
    parts = history.list_parts()
    upto = store.position()
    if not parts or first > parts[-1].end_position.index + 1:
        earlier = None if base is None else Store(base)
        initial = store if earlier is None or first > earlier.position().index + 1 else earlier
        history.start_part(initial, limits.min_free_bytes if limits else 0)
    after = history.list_parts()[-1].end_position.index
    try:
        if after < upto.index:
            _append_in_small_files(history, read_log(target, after + 1, upto.index), upto)
        if history.needs_new_part():
            history.start_part(store)
    finally:  # on a full disk, too
        if limits is not None:
            room = sum(part.size for part in history.list_parts()) + kv.measure_free_bytes(directory)
            history.prune_old_parts(min(limits.size, room // 2), _compute_history_cutoff_us(store, limits.age_us))


def _append_in_small_files(history: History, entries: Iterable[HistoryEntry], upto: Position) -> None:
    """Add ``entries``, which end at the position ``upto``, to the newest part of the history."""
    waiting = list[HistoryEntry]()
    size = 0
    for index, term, data in entries:
        waiting.append((index, term, data))
        size += len(data or b"")
        if data is not None and size >= FILE_ENTRY_BYTES and index < upto.index:
            with suppress(CorruptDataError):  # an entry without a stamp cannot name a file, so the next one does
                history.append_entries(waiting, Position(index, term, read_entry_stamp_us(data)))
                waiting.clear()
                size = 0
    history.append_entries(waiting, upto)


def _compute_history_cutoff_us(store: Store, age_us: int) -> int:
    """Return the timestamp before which history entries are older than ``age_us``.

    Gaps in the log's time are treated as they are for the retention period of records.
    """
    if store.observed_time is None:
        return store.position().stamp_us - age_us
    return observed_time.compute_retention_cutoff(store.observed_time, age_us // 1000).before_ms * 1000
