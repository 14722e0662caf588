"""Damages one file of a stopped node, as a failing disk or file system does."""

import os
import random
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

BLOCK_BYTES = 4096
LOG_FILES = "store/*.log"
FILE_KINDS = (
    LOG_FILES,
    *(f"store/{name}" for name in ("*.sst", "MANIFEST-*", "CURRENT", "OPTIONS-*", "IDENTITY", "*.json", "LOG")),
    *(f"snapshots/*/{name}" for name in ("*.log", "*.sst", "MANIFEST-*", "CURRENT", "manifest.json", "digests")),
    "witness",
    "history/*/*.gz",
    "events*",
)
LOG_WEIGHT = 4
"""The write-ahead log is chosen this many times as often as another kind of file."""


class DamageKind(StrEnum):
    FLIPPED_BIT = "a flipped bit"
    ZEROED_BLOCK = "a zeroed block"
    SHORTENED = "a shortened file"
    MISSING = "a missing file"


class Damage(NamedTuple):
    """Describes the damage to a file that matches the pattern ``file_kind``."""

    kind: DamageKind
    file_kind: str


def damage_a_file(home: Path, rng: random.Random) -> Damage:
    """Damage a random file in a node's directory."""
    files = {kind: [file for file in sorted(home.glob(kind)) if _has_content(file)] for kind in FILE_KINDS}
    present = [kind for kind in FILE_KINDS if files[kind]]
    [file_kind] = rng.choices(present, [LOG_WEIGHT if kind == LOG_FILES else 1 for kind in present])
    file = rng.choice(files[file_kind])
    kind = rng.choice(list(DamageKind))
    size = file.stat().st_size
    offset = rng.randrange(size)
    with file.open("r+b") as opened:
        descriptor = opened.fileno()
        match kind:
            case DamageKind.FLIPPED_BIT:
                [byte] = os.pread(descriptor, 1, offset)
                os.pwrite(descriptor, bytes([byte ^ 1 << rng.randrange(8)]), offset)
            case DamageKind.ZEROED_BLOCK:
                start = offset - offset % BLOCK_BYTES
                os.pwrite(descriptor, bytes(min(BLOCK_BYTES, size - start)), start)
            case DamageKind.SHORTENED:
                opened.truncate(offset)
            case DamageKind.MISSING:
                file.unlink()
    return Damage(kind, file_kind)


def _has_content(file: Path) -> bool:
    return file.is_file() and file.stat().st_size > 0
