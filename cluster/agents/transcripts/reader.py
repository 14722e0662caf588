"""Reads a part of a transcript, in a time that does not depend on its size. Positions are byte offsets.

Runs of earlier versions have left only their raw output. That is scrubbed here, and read as entries of printed lines.
"""

from __future__ import annotations

import os
import re
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, NamedTuple

import msgspec

from cluster.agents.transcripts.entries import Entry, Kind
from cluster.agents.transcripts.files import entries_beside
from cluster.agents.transcripts.scrubbing import scrubber_for
from swoosh.errors import UNREADABLE

PART_ENTRIES, PART_CHARS = 100, 50_000
"""A part ends after so many entries, or so much text that is not folded."""
WINDOW_BYTES = 1 << 20
"""How much of a file is read for one part. Every entry is smaller."""
RAW_BYTES = 48 << 10
_UNFOLDED = (Kind.MESSAGE, Kind.OUTPUT, Kind.PERSON, Kind.ERROR)
_LAST_WORD, _FIRST_WORD = re.compile(rb'(?<=[\s"])[^\s"]*+\Z'), re.compile(rb'\A[^\s"]*+(?=[\s"].)', re.DOTALL)
_decode = msgspec.json.Decoder(Entry).decode


class Line(NamedTuple):
    """An entry, and where it begins and ends in its file."""

    start: int
    end: int
    entry: Entry


@dataclass(frozen=True, slots=True)
class Transcript:
    """An open transcript.

    Attributes:
        version: changes when the file is replaced. Positions in another version mean nothing.
        raw_in: the folder of transcripts, if the file is raw output.
    """

    file: BinaryIO
    size: int
    version: str
    raw_in: Path | None

    def before(self, position: int) -> list[Line]:
        """The part that ends at a position. It begins with the first piece of a message."""
        if self.raw_in:
            return self._raw_before(position, self.raw_in)
        return _one_part(self._backwards(position), until_first_piece=True)[::-1]

    def after(self, position: int) -> list[Line]:
        """The part that begins at a position. An entry that is still being written is left for the next time."""
        if self.raw_in:
            return self._raw_after(position, self.raw_in)
        return _one_part(self._forwards(position), until_first_piece=False)

    def with_first_pieces(self, lines: list[Line]) -> list[Line]:
        """These lines, after the earlier pieces of the message that they continue."""
        earlier: list[Line] = []
        if lines and lines[0].entry.continues:
            for line in self._backwards(lines[0].start):
                earlier.append(line)
                if not line.entry.continues:
                    break
        return [*reversed(earlier), *lines]

    def _read(self, start: int, end: int) -> bytes:
        return os.pread(self.file.fileno(), max(min(end, self.size) - start, 0), start)

    def _forwards(self, start: int) -> Iterator[Line]:
        for line in self._read(start, start + WINDOW_BYTES).split(b"\n")[:-1]:
            yield Line(start, start := start + len(line) + 1, _entry(line))

    def _backwards(self, end: int) -> Iterator[Line]:
        start = max(end - WINDOW_BYTES, 0)
        data = self._read(start, end)
        *lines, unfinished = data.split(b"\n")
        end = start + len(data) - len(unfinished)
        for line in reversed(lines[1:] if start else lines):
            yield Line(end - len(line) - 1, end, _entry(line))
            end -= len(line) + 1

    def _raw_before(self, end: int, logs: Path) -> list[Line]:
        """Whole lines, or else whole words, since half a secret would not be recognized."""
        data = self._read(max(end - RAW_BYTES, 0), end)
        if end > RAW_BYTES:
            data = data.partition(b"\n")[2] or _FIRST_WORD.sub(b"", data)
        return _printed(end - len(data), data, logs)

    def _raw_after(self, start: int, logs: Path) -> list[Line]:
        data = self._read(start, start + RAW_BYTES)
        if start + RAW_BYTES < self.size:
            data = data[: data.rfind(b"\n") + 1] or _LAST_WORD.sub(b"", data)
        return _printed(start, data, logs)


@contextmanager
def opened(output: Path) -> Iterator[Transcript | None]:
    """The transcript with this raw output, or None if there is none.

    Raises:
        OSError: it cannot be read.
    """
    for path in (entries_beside(output), output):
        try:
            file = path.open("rb")
        except FileNotFoundError:
            continue
        with file:
            about, is_raw = os.fstat(file.fileno()), path == output
            first = b"" if is_raw else file.readline(200)  # has a time, and a new file may get the old one's inode
            yield Transcript(
                file, about.st_size, f"{about.st_ino}-{zlib.crc32(first)}", path.parent if is_raw else None
            )
        return
    yield None


def joined(lines: Iterable[Line]) -> list[Line]:
    """The lines, with the pieces of each message as one entry."""
    whole: list[Line] = []
    for line in lines:
        if whole and line.entry.continues and whole[-1].entry.kind is line.entry.kind:
            start, _, first = whole[-1]
            whole[-1] = Line(start, line.end, msgspec.structs.replace(first, text=first.text + line.entry.text))
        else:
            whole.append(line)
    return whole


def _one_part(lines: Iterable[Line], *, until_first_piece: bool) -> list[Line]:
    part, entries, chars = list[Line](), 0, 0
    for line in lines:
        part.append(line)
        entries += not line.entry.continues
        chars += len(line.entry.text) if line.entry.kind in _UNFOLDED else 0
        if (entries >= PART_ENTRIES or chars >= PART_CHARS) and not (until_first_piece and line.entry.continues):
            break
    return part


def _entry(line: bytes) -> Entry:
    with suppress(*UNREADABLE):
        return _decode(line)
    return Entry(Kind.NOTE, text="An entry cannot be read. The disk may have been full when it was written.")


def _printed(start: int, data: bytes, logs: Path) -> list[Line]:
    text = scrubber_for(logs).scrub(data.decode(errors="replace"))
    return [Line(start, start + len(data), Entry(Kind.OUTPUT, text=text))] if data else []
