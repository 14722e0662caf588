"""Copies the log entries between two checked snapshots into the history, before the node deletes them from its log."""

from __future__ import annotations

from pathlib import Path

from cluster.integrity.stored import first_logged, log
from cluster.storage import kv
from cluster.storage.history import History, Limits
from cluster.storage.kv import KeyValue
from cluster.storage.store import Store


def keep(directory: Path, limits: Limits | None, target: KeyValue, base: KeyValue | None) -> None:
    """Add the entries up to the state in ``target`` that are not kept yet, and remove what exceeds the limits, if
    there are any.

    If entries before them are missing, because the node fetched a snapshot or is new to this, a new part begins: with
    the state in ``base``, if the log reaches back to it, else with that in ``target``.

    Raises:
        OSError: something cannot be written. What was kept before stays.
    """
    history, store, first = History(directory), Store(target), first_logged(target)
    parts, upto = history.parts(), store.position()
    if not parts or first > parts[-1].end.index + 1:
        earlier = None if base is None else Store(base)
        history.begin(store if earlier is None or first > earlier.position().index + 1 else earlier)
    after = history.parts()[-1].end.index
    try:
        if after < upto.index:
            history.add(log(target, after + 1, upto.index), upto)
        if history.is_full():
            history.begin(store)
    finally:  # on a full disk, too
        if limits is not None:
            room = sum(part.size for part in history.parts()) + kv.free_bytes(directory)
            history.prune(min(limits.size, room // 2), upto.stamp_us - limits.age_us)
