"""Merges the copies of one project's records from several nodes into a single chain."""

from collections.abc import Mapping
from typing import NamedTuple

from swoosh import wal
from swoosh.errors import CorruptDataError
from swoosh.state import EMPTY_PROJECT_STATE_HASH
from swoosh.wal import WalRecord

RecordsByNode = Mapping[str, list[bytes]]
"""Maps each node to the encoded write-ahead log records that it stores for a project.

The oldest records are missing if the node has truncated its history.
"""


class RecordChain(NamedTuple):
    """Holds a project's records in order. ``base`` is the number of earlier records that no node stores any more."""

    base: int
    records: list[WalRecord]

    @property
    def initial_state_hash(self) -> str:
        """Return the hash of the state before the first record."""
        return self.records[0].state_pre_hash if self.records else EMPTY_PROJECT_STATE_HASH


def split_intact_and_broken_chains(copies: RecordsByNode) -> tuple[dict[str, list[bytes]], dict[str, str]]:
    """Check each node's copy of a project's records.

    Return two dictionaries by node: the copies that form an unbroken hash chain, and an error message for each other
    copy.
    """
    whole: dict[str, list[bytes]] = {}
    broken: dict[str, str] = {}
    for node, lines in copies.items():
        if not any(lines == known for known in whole.values()):
            try:
                _check_hash_chain(lines)
            except CorruptDataError as error:
                broken[node] = str(error)
                continue
        whole[node] = lines
    return whole, broken


def _check_hash_chain(lines: list[bytes]) -> None:
    records = [wal.decode_wal_record(line) for line in lines]
    if not records:
        return
    start = records[0].seq
    wal.check_record_chain(lines, prev_record_hash=records[0].prev_record_hash if start > 1 else "")
    for number, record in enumerate(records, start=start):
        if record.seq != number:
            raise CorruptDataError(f"record {number} has seq {record.seq}")


def merge_record_copies(copies: list[list[bytes]]) -> RecordChain:
    """Merge the nodes' ``copies`` of a project's records into one chain.

    Start with the copy that has the newest record, and prepend the older records that only other copies still have.
    """
    runs = [[wal.decode_wal_record(line) for line in lines] for lines in _deduplicate_copies(copies) if lines]
    if not runs:
        return RecordChain(0, [])
    chain = max(runs, key=lambda run: run[-1].seq)
    while chain[0].seq > 1:
        earlier = [
            run for run in runs if run[0].seq < chain[0].seq <= run[-1].seq + 1 and _connects_to_chain(run, chain)
        ]
        if not earlier:
            break
        longest = min(earlier, key=lambda run: run[0].seq)
        chain = longest[: chain[0].seq - longest[0].seq] + chain
    return RecordChain(chain[0].seq - 1, chain)


def _deduplicate_copies(copies: list[list[bytes]]) -> list[list[bytes]]:
    """Return the nodes' ``copies`` of a project's records without duplicates, so that equal copies are decoded only
    once.
    """
    found: list[list[bytes]] = []
    for lines in copies:
        if lines not in found:
            found.append(lines)
    return found


def _connects_to_chain(run: list[WalRecord], chain: list[WalRecord]) -> bool:
    return run[chain[0].seq - 1 - run[0].seq].state_post_hash == chain[0].state_pre_hash
