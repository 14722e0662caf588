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


def markdown_table(head: Sequence[str], rows: Sequence[Sequence[str]], *, text_columns: int = 1) -> list[str]:
    """The lines of a table. The first columns hold text; the others hold numbers, which are aligned to the right."""
    widths = [max(3, *map(len, column)) for column in zip(head, *rows, strict=True)]
    aligned = [str.ljust if number < text_columns else str.rjust for number in range(len(head))]
    rule = ["---" if align is str.ljust else "--:" for align in aligned]
    return [
        f"| {' | '.join(align(cell, width) for align, cell, width in zip(aligned, row, widths, strict=True))} |"
        for row in (head, rule, *rows)
    ]


def append(kind: str, measured: object) -> None:
    """Add a line to ``out/KIND.jsonl``: the time, then the fields of ``measured``."""
    time = datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")
    OUT.mkdir(exist_ok=True)
    with (OUT / f"{kind}.jsonl").open("ab") as file:
        file.write(msgspec.json.encode({"time": time, **msgspec.to_builtins(measured)}) + b"\n")
