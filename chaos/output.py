"""How a long run ends, and where it leaves what it measured: ``out/``, which git ignores."""

from __future__ import annotations

import datetime
import sys
from collections.abc import Sequence
from enum import IntEnum
from pathlib import Path

import msgspec

OUT = Path(__file__).resolve().parent.parent / "out"


class Ending(IntEnum):
    """Also the exit code of the run. INVALID: too little happened, so the run proves nothing."""

    HELD = 0
    VIOLATED = 1
    INVALID = 3


class Teller:
    """Tells what happens during a run, line by line."""

    def tell(self, text: str) -> None:
        """What was done."""
        print(f"  {text}", flush=True)

    def warn(self, text: str) -> None:
        """What went wrong."""
        print(f"  {text}", file=sys.stderr, flush=True)


def markdown_table(head: Sequence[str], alignments: str, body: Sequence[Sequence[str]]) -> list[str]:
    """The lines of a Markdown table, and an empty one. ``alignments`` has ``<`` or ``>`` for each column."""
    rows = [head, ["--:" if each == ">" else "---" for each in alignments], *body]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    formats = [f"{alignment}{width}" for alignment, width in zip(alignments, widths, strict=True)]
    return [*(f"| {' | '.join(map(format, row, formats))} |" for row in rows), ""]


def append(kind: str, measured: object) -> None:
    """Add a line to ``out/KIND.jsonl``: the time, then the fields of ``measured``."""
    time = datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")
    OUT.mkdir(exist_ok=True)
    with (OUT / f"{kind}.jsonl").open("ab") as file:
        file.write(msgspec.json.encode({"time": time, **msgspec.to_builtins(measured)}) + b"\n")
