"""Formats the measurements of long runs, and saves them in ``out/``, which git ignores."""

import datetime
from collections.abc import Sequence
from pathlib import Path

import msgspec

from cluster.chaos.report import format_terminal_summary, render_html_report
from cluster.chaos.result import ChaosResult, RunVerdict

OUT = Path(__file__).resolve().parent.parent / "out"


def markdown_table(head: Sequence[str], alignments: str, body: Sequence[Sequence[str]]) -> list[str]:
    """Return the lines of a Markdown table, and an empty line. ``alignments`` has ``<`` or ``>`` for each column."""
    rows = [head, ["--:" if each == ">" else "---" for each in alignments], *body]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    formats = [f"{alignment}{width}" for alignment, width in zip(alignments, widths, strict=True)]
    return [*(f"| {' | '.join(map(format, row, formats, strict=True))} |" for row in rows), ""]


def append(kind: str, measured: object) -> None:
    """Add a line to ``out/KIND.jsonl``: the time, then the fields of ``measured``."""
    time = datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")
    OUT.mkdir(exist_ok=True)
    with (OUT / f"{kind}.jsonl").open("ab") as file:
        file.write(msgspec.json.encode({"time": time, **msgspec.to_builtins(measured)}) + b"\n")


def report_chaos_result(
    result: ChaosResult, pictures: str = "", more: str = "", *, again: Path | None = None
) -> RunVerdict:
    """Print how a run ended, add it to ``out/chaos.jsonl``, and write its HTML report.

    ``again`` is the directory of a kept run that was reported before. The new report then goes into that directory.
    """
    summary = result.build_summary()
    file = (again or OUT / "chaos") / f"{result.plan.name}-{result.seed}.html"
    if again is None:
        append("chaos", summary)
        file.parent.mkdir(exist_ok=True)
    file.write_text(render_html_report(result, pictures, more), encoding="utf-8")
    for line in format_terminal_summary(result):
        print(f"  {line}")
    print(f"{result.plan.name}: {result.ending.name}; report in {file}")
    return result.ending
