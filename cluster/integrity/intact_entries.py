"""Finds the Raft entries that are still intact in the files of a damaged single node.

Each stored entry has its own checksum over its index, term and content. So an entry can be used wherever it is found,
even in a damaged batch of the write-ahead log, or in a table that the MANIFEST has forgotten. If two entries have the
same index, the one that was added later counts, so add the older files first. This module changes no file.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cluster.raft.journal import JournalMeta, RaftEntry, decode_entry_if_intact, decode_meta_if_intact
from cluster.raft.replica import extract_entry_payload
from cluster.storage import layout
from cluster.storage.history import History, HistoryEntry, read_intact_entries
from cluster.storage.kv import ColumnFamily, KeyValue
from cluster.storage.log_records import decode_varint, read_intact_records, read_without_block_headers

_JOURNAL_PUT_REGEX = re.compile(
    rb"\x05.(?:\x08(?P<index>\x00.{7})|\x04%b)(?P<length>[\x80-\xff]{0,4}[\x00-\x7f])" % layout.RAFT_STATE_KEY,
    re.DOTALL,
)
"""Matches a put of an entry or of the term and vote: its type, its column family, its key, and its value's length."""


class LogEnd(NamedTuple):
    """Says that the log ended at ``last_index`` when the store had synced its batch number ``sequence``."""

    sequence: int
    last_index: int


class IntactEntries:
    """Collects a node's intact log entries, and the evidence of how far its log had reached."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._entries: dict[int, RaftEntry] = {}
        self.newest_meta: JournalMeta | None = None
        """The intact term and vote with the highest batch number."""
        self.log_end: LogEnd | None = None
        """The newest end of the log that a write-ahead log shows, unless damage follows it."""
        self.has_entries_from_write_ahead_log = False

    def add_from_tables(self, kv: KeyValue) -> None:
        """Add the entries of a store. Those that are read before a damaged block stay added."""
        for key, row in kv.iterate(ColumnFamily.LOG):
            if (entry := decode_entry_if_intact(key, row)) is not None:
                self._entries[entry[1]] = entry

    def add_from_write_ahead_log(self, file: Path) -> None:
        """Add the entries in a write-ahead log, whatever has happened to the bytes around them."""
        self._follow_log_end(file)
        self._add_from_bytes(read_without_block_headers(file))

    def _follow_log_end(self, file: Path) -> None:
        """Add the intact records, and set `log_end` from them. Damage after that end may hide further entries."""
        end_offset = 0
        with suppress(OSError):  # a page that the disk cannot read is damage too
            for record in read_intact_records(file):
                earlier_end = None if record.follows_damage else self.log_end
                self.log_end = self._add_from_bytes(record.content) or earlier_end
                end_offset = record.end_offset
        if end_offset < file.stat().st_size:
            self.log_end = None

    def _add_from_bytes(self, content: bytes) -> LogEnd | None:
        """Add the entries, terms and votes in ``content``. Return where the last batch with entries left the log."""
        log_end = None
        position = 0
        entry_ends: dict[int, int] = {}  # {offset: the index of the entry that ends there}
        while put := _JOURNAL_PUT_REGEX.search(content, position):
            end = put.end() + decode_varint(put["length"])
            row = content[put.end() : end]
            if put["index"] and (entry := decode_entry_if_intact(put["index"], row)) is not None:
                self._entries[entry[1]] = entry
                self.has_entries_from_write_ahead_log = True
                entry_ends[end] = entry[1]
                position = end
            elif not put["index"] and (meta := decode_meta_if_intact(row)) is not None:
                self.add_meta(meta)
                if put.start() in entry_ends:  # a batch has its entries first, and then the term and vote
                    log_end = LogEnd(meta.sequence, entry_ends[put.start()])
                position = end
            else:
                position = put.start() + 1
        return log_end

    def forget_log_end(self) -> None:
        """Forget where the log ended in the files so far. A snapshot does not show where the store's log has ended."""
        self.log_end = None
        self.has_entries_from_write_ahead_log = False

    def add_meta(self, meta: JournalMeta) -> None:
        if self.newest_meta is None or meta.sequence >= self.newest_meta.sequence:
            self.newest_meta = meta

    @property
    def highest_index(self) -> int:
        """Return the highest log index of which the entries or the history have a trace."""
        history_ends = (part.end_position.index for part in self._history.list_parts())
        committed = 0 if self.newest_meta is None else self.newest_meta.commit
        return max([committed, *self._entries, *history_ends])

    def iterate_after(self, index: int, term: int) -> Iterator[HistoryEntry]:
        """Yield the entries that follow the entry (``index``, ``term``) without a gap."""
        while following := self._find_next_entries(index):
            for entry in following:
                if entry[1] < term:  # it is left over from a part of the log that was replaced
                    return
                index, term, _ = entry
                yield entry

    def _find_next_entries(self, index: int) -> list[HistoryEntry]:
        if (entry := self._entries.get(index + 1)) is not None:
            command, at, term = entry
            return [(at, term, extract_entry_payload(command))]
        with suppress(OSError):
            return read_intact_entries(self._history, after=index)
        return []

    def list_ending_at(self, index: int, term: int) -> list[RaftEntry]:
        """Return the longest run of entries without a gap that ends with the entry at ``index``."""
        run = []
        while (entry := self._entries.get(index)) is not None and entry[2] <= term:
            run.append(entry)
            index -= 1
            term = entry[2]
        return run[::-1]
