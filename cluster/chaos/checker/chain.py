"""The records of one project as several nodes hold them, and the one chain they make together."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from swoosh import wal
from swoosh.errors import Corrupt
from swoosh.state import GENESIS_HASH
from swoosh.wal import WalRecord

Copies = Mapping[str, list[bytes]]
"""What each node holds of a project: its WAL records, encoded. They may begin late, where a node cut its history."""


class Chain(NamedTuple):
    """One order. ``base`` is how many records before the first are no longer held by any node."""

    base: int
    records: list[WalRecord]

    @property
    def root(self) -> str:
        """The state before the first record."""
        return self.records[0].state_pre_hash if self.records else GENESIS_HASH


def whole_copies(copies: Copies) -> tuple[dict[str, list[bytes]], dict[str, str]]:
    """By node: the copies that are each one chain without a gap, and what is wrong with the others."""
    whole: dict[str, list[bytes]] = {}
    broken: dict[str, str] = {}
    for node, lines in copies.items():
        if not any(lines == known for known in whole.values()):
            try:
                _check_links(lines)
            except Corrupt as error:
                broken[node] = str(error)
                continue
        whole[node] = lines
    return whole, broken


def _check_links(lines: list[bytes]) -> None:
    records = [wal.decode(line) for line in lines]
    if not records:
        return
    start = records[0].seq
    wal.check_chain(lines, prev_record_hash=records[0].prev_record_hash if start > 1 else "")
    for number, record in enumerate(records, start=start):
        if record.seq != number:
            raise Corrupt(f"record {number} has seq {record.seq}")


def merge(copies: list[list[bytes]]) -> Chain:
    """The longest chain, preceded by the older records that only other nodes still hold."""
    runs = [[wal.decode(line) for line in lines] for lines in _distinct(copies) if lines]
    if not runs:
        return Chain(0, [])
    chain = max(runs, key=lambda run: run[-1].seq)
    while chain[0].seq > 1:
        earlier = [run for run in runs if run[0].seq < chain[0].seq <= run[-1].seq + 1 and _meets(run, chain)]
        if not earlier:
            break
        longest = min(earlier, key=lambda run: run[0].seq)
        chain = longest[: chain[0].seq - longest[0].seq] + chain
    return Chain(chain[0].seq - 1, chain)


def _distinct(copies: list[list[bytes]]) -> list[list[bytes]]:
    """The copies without duplicates, so that equal copies are decoded only once."""
    found: list[list[bytes]] = []
    for lines in copies:
        if lines not in found:
            found.append(lines)
    return found


def _meets(run: list[WalRecord], chain: list[WalRecord]) -> bool:
    return run[chain[0].seq - 1 - run[0].seq].state_post_hash == chain[0].state_pre_hash
