"""Replays the logs of stopped nodes in this process, and keeps the state before and after each transition."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

from cluster.chaos.programs import ExpectationFailed
from cluster.cli.projects.verify import open_store_at
from cluster.config import packaged_chart
from cluster.integrity.stored import open_store_for_check, read_first_log_index, read_log
from cluster.integrity.verify import verify_by_replay
from cluster.storage.snapshots import MANIFEST_FILE_NAME
from swoosh import invariants
from swoosh.chart import Transition
from swoosh.state import Regions
from swoosh.wal import WalRecord


class Step(NamedTuple):
    """Holds one accepted transition."""

    record: WalRecord
    transition: Transition
    before: Regions
    after: Regions

    @property
    def key(self) -> tuple[str, int]:
        return self.record.project, self.record.seq

    def __str__(self) -> str:
        return f"{self.transition.name}, record {self.record.seq} of {self.record.project}"


class Replay(NamedTuple):
    """Holds the steps from the genesis to the log entry ``last_index``, and the hash of the whole state there."""

    steps: Sequence[Step]
    last_index: int
    cluster_hash: str


def replay_from_genesis(nodes: Sequence[Path], last_index: int) -> Replay:
    """Replay the log of the first of these nodes that has all of it."""
    changes: list[tuple[Transition, Regions, Regions]] = []
    # An entry may hold several steps of a project. Only the reducer's check of invariants sees the states between them.
    with ExitStack() as stack, patch.object(invariants, "check", lambda *change: changes.append(change)):
        for store in (open_store_at(stack, each) for each in nodes):
            if read_first_log_index(store) <= 1:
                replay = open_store_for_check(store, packaged_chart()).create_replay(None)
                entries = read_log(store, replay.machine.position.index + 1, last_index)
                records = [record for entry in entries for record, _ in replay.apply(*entry).records]
                steps = [Step(record, *change) for record, change in zip(records, changes, strict=True)]
                return Replay(steps, last_index, replay.machine.cluster_hash)
    raise ExpectationFailed("no node has kept the whole log, so it cannot be replayed")


def replay_from_newest_snapshot(node: Path) -> Iterator[str]:
    """Replay a node's log from its newest snapshot, and yield each difference from its store."""
    snapshots = (each.parent for each in node.glob(f"snapshots/*/{MANIFEST_FILE_NAME}") if each.parent.name.isdecimal())
    if (newest := max(snapshots, key=lambda each: int(each.name), default=None)) is None:
        yield f"{node.name} has no snapshot"
        return
    with ExitStack() as stack:
        report = verify_by_replay(open_store_at(stack, node), packaged_chart(), open_store_at(stack, newest))
    yield from (f"{node.name}: {each}" for each in (*(each.reason for each in report.findings), *report.unchecked))
