"""Reads a transcript one part at a time, in a time that does not depend on the transcript's size.

Positions are byte offsets.

Agent runs under earlier versions of SWOOSH have left only raw output. This module removes secrets from such output, and
returns it as entries of printed lines.
"""

import os
import re
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, NamedTuple

import msgspec

from cluster.agents.transcripts.entries import TranscriptEntry, TranscriptEntryKind
from cluster.agents.transcripts.files import get_entries_file_path
from cluster.agents.transcripts.scrubbing import build_transcript_scrubber
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

PART_ENTRIES, PART_CHARS = 100, 50_000
"""A part ends after so many entries, or so much text that is not folded."""
READ_WINDOW_BYTES = 1 << 20
"""Is the number of bytes that are read from the file to produce one part of a transcript.

Every single entry is smaller.
"""
RAW_OUTPUT_PART_BYTES = 48 << 10
_UNFOLDED_ENTRY_KINDS = (
    TranscriptEntryKind.MESSAGE,
    TranscriptEntryKind.OUTPUT,
    TranscriptEntryKind.PERSON,
    TranscriptEntryKind.ERROR,
)
_LAST_WORD = re.compile(rb'(?<=[\s"])[^\s"]*+\Z')
_FIRST_WORD = re.compile(rb'\A[^\s"]*+(?=[\s"].)', re.DOTALL)
_decode_entry = msgspec.json.Decoder(TranscriptEntry).decode


class PositionedTranscriptEntry(NamedTuple):
    """Holds a transcript entry, and the byte offsets at which it begins and ends in its file."""

    start: int
    end: int
    entry: TranscriptEntry


@dataclass(frozen=True, slots=True)
class TranscriptReader:
    """Reads parts of an open transcript file.

    Attributes:
        version: It changes when the file is replaced. Positions from another version are meaningless.
        raw_in: It is the folder of transcripts if the file is raw output, and otherwise None.
    """

    file: BinaryIO
    size: int
    version: str
    raw_in: Path | None

    def read_part_before(self, position: int) -> list[PositionedTranscriptEntry]:
        """Read the part of the transcript that ends at the byte offset ``position``.

        The part never begins in the middle of a message that was written in pieces.
        """
        if self.raw_in:
            return self._read_raw_output_before(position, self.raw_in)
        return _take_entries_for_one_part(self._read_entries_backwards(position), until_first_piece=True)[::-1]

    def read_part_after(self, position: int) -> list[PositionedTranscriptEntry]:
        """Read the part of the transcript that begins at the byte offset ``position``.

        Leave an entry that is still being written for the next read.
        """
        if self.raw_in:
            return self._read_raw_output_after(position, self.raw_in)
        return _take_entries_for_one_part(self._read_entries_forwards(position), until_first_piece=False)

    def prepend_start_of_split_message(self, lines: list[PositionedTranscriptEntry]) -> list[PositionedTranscriptEntry]:
        """Complete the first message in ``lines``.

        If the first entry continues a message, put the earlier pieces of that message in front. Return the entries.
        """
        earlier: list[PositionedTranscriptEntry] = []
        if lines and lines[0].entry.continues:
            for line in self._read_entries_backwards(lines[0].start):
                earlier.append(line)
                if not line.entry.continues:
                    break
        return [*reversed(earlier), *lines]

    def _read_bytes(self, start: int, end: int) -> bytes:
        return os.pread(self.file.fileno(), max(min(end, self.size) - start, 0), start)

    def _read_entries_forwards(self, start: int) -> Iterator[PositionedTranscriptEntry]:
        for line in self._read_bytes(start, start + READ_WINDOW_BYTES).split(b"\n")[:-1]:
            yield PositionedTranscriptEntry(start, start := start + len(line) + 1, _parse_entry(line))

    def _read_entries_backwards(self, end: int) -> Iterator[PositionedTranscriptEntry]:
        start = max(end - READ_WINDOW_BYTES, 0)
        data = self._read_bytes(start, end)
        *lines, unfinished = data.split(b"\n")
        end = start + len(data) - len(unfinished)
        for line in reversed(lines[1:] if start else lines):
            yield PositionedTranscriptEntry(end - len(line) - 1, end, _parse_entry(line))
            end -= len(line) + 1

    def _read_raw_output_before(self, end: int, logs: Path) -> list[PositionedTranscriptEntry]:
        """Read the raw output that ends at the byte offset ``end``.

        Begin at a line boundary, or else at a word boundary, since the scrubber would not recognize a secret that is
        cut in two.
        """
        data = self._read_bytes(max(end - RAW_OUTPUT_PART_BYTES, 0), end)
        if end > RAW_OUTPUT_PART_BYTES:
            data = data.partition(b"\n")[2] or _FIRST_WORD.sub(b"", data)
        return _convert_raw_output_to_entries(end - len(data), data, logs)

    def _read_raw_output_after(self, start: int, logs: Path) -> list[PositionedTranscriptEntry]:
        data = self._read_bytes(start, start + RAW_OUTPUT_PART_BYTES)
        if start + RAW_OUTPUT_PART_BYTES < self.size:
            data = data[: data.rfind(b"\n") + 1] or _LAST_WORD.sub(b"", data)
        return _convert_raw_output_to_entries(start, data, logs)


@contextmanager
def open_transcript(output: Path) -> Iterator[TranscriptReader | None]:
    """Open the transcript whose raw output is the file ``output``, and yield its reader.

    Yield None if the transcript does not exist.

    Raises:
        OSError: The transcript cannot be read.
    """
    for path in (get_entries_file_path(output), output):
        try:
            file = path.open("rb")
        except FileNotFoundError:
            continue
        with file:
            about = os.fstat(file.fileno())
            is_raw = path == output
            first = b"" if is_raw else file.readline(200)  # has a time, and a new file may get the old one's inode
            yield TranscriptReader(
                file, about.st_size, f"{about.st_ino}-{zlib.crc32(first)}", path.parent if is_raw else None
            )
        return
    yield None


def join_message_pieces(lines: Iterable[PositionedTranscriptEntry]) -> list[PositionedTranscriptEntry]:
    """Return the entries with the pieces of each message joined into one entry."""
    whole: list[PositionedTranscriptEntry] = []
    for line in lines:
        if whole and line.entry.continues and whole[-1].entry.kind is line.entry.kind:
            start, _, first = whole[-1]
            whole[-1] = PositionedTranscriptEntry(
                start, line.end, msgspec.structs.replace(first, text=first.text + line.entry.text)
            )
        else:
            whole.append(line)
    return whole


def _take_entries_for_one_part(
    lines: Iterable[PositionedTranscriptEntry], *, until_first_piece: bool
) -> list[PositionedTranscriptEntry]:
    part = list[PositionedTranscriptEntry]()
    entries = 0
    chars = 0
    for line in lines:
        part.append(line)
        entries += not line.entry.continues
        chars += len(line.entry.text) if line.entry.kind in _UNFOLDED_ENTRY_KINDS else 0
        if (entries >= PART_ENTRIES or chars >= PART_CHARS) and not (until_first_piece and line.entry.continues):
            break
    return part


def _parse_entry(line: bytes) -> TranscriptEntry:
    with suppress(*DECODE_OR_DEPTH_ERRORS):
        return _decode_entry(line)
    return TranscriptEntry(
        TranscriptEntryKind.NOTE, text="An entry cannot be read. The disk may have been full when it was written."
    )


def _convert_raw_output_to_entries(start: int, data: bytes, logs: Path) -> list[PositionedTranscriptEntry]:
    text = build_transcript_scrubber(logs).redact_secrets(data.decode(errors="replace"))
    return (
        [PositionedTranscriptEntry(start, start + len(data), TranscriptEntry(TranscriptEntryKind.OUTPUT, text=text))]
        if data
        else []
    )
