"""The record of the comparison for people: lines for a terminal, and one page to send to somebody.

The page needs no other file. Its texts come from callers of WHOOSH, so each is escaped.
"""

from __future__ import annotations

from collections.abc import Iterator
from html import escape

from cluster.from_whoosh.fields import COMPARED
from cluster.from_whoosh.record import Part, Record
from swoosh.hlc import duration_text, time_text

EXAMPLES = 20
KINDS = {
    "missing_here": "missing in SWOOSH",
    "missing_there": "missing in WHOOSH",
    "other_value": "another value",
}
PART_COLUMNS = ("PART", "COMPARED", "DIFFERENCES", "NO DIFFERENCE SINCE", "LAST EVENT", "COMPLETE")
FIELD_COLUMNS = ("WHAT", "DIFFERENCE", "COUNT")
EXAMPLE_COLUMNS = ("TIME", "PROJECT", "WHAT", "DIFFERENCE", "SWOOSH", "WHOOSH", "CAUSE")
UNMAPPED_COLUMNS = ("NOT COMPARED BECAUSE", "COUNT", "NEWEST REQUEST")

Rows = list[tuple[str, ...]]


def verdict(record: Record, now_ms: int) -> str:
    """One sentence: whether both systems agree."""
    parts = record.summary.values()
    if not any(part.clean_since_ms for part in parts):
        return f"Nothing can be said yet: {record.gap or 'nothing was compared'}."
    since = max(part.clean_since_ms for part in parts)
    if any(part.incomplete for part in parts):
        return f"The comparison is incomplete: {record.gap}."
    if not record.total:
        return "Nothing can be said yet: no request was compared."
    return f"SWOOSH and WHOOSH have agreed for {duration_text(now_ms - since)}. {record.total} events were compared."


def tables(record: Record) -> Iterator[tuple[tuple[str, ...], Rows]]:
    """Each table with its columns. Empty ones are left out."""
    yield PART_COLUMNS, [_part(name, part) for name, part in record.summary.items()]
    counted: Rows = [
        (_words(field), KINDS[kind], str(count))
        for field, kinds in sorted(record.counts.items())
        for kind, count in kinds.items()
    ]
    examples: Rows = [
        (
            *(_time(each.at_ms), each.project, f"{_words(each.field)} {each.item}".strip(), KINDS[each.kind]),
            *(each.here or "-", each.there or "-", each.cause or "-"),
        )
        for each in reversed(record.examples[-EXAMPLES:])
    ]
    unmapped: Rows = [(cause, str(each.count), each.request) for cause, each in sorted(record.unmapped.items())]
    for columns, rows in ((FIELD_COLUMNS, counted), (EXAMPLE_COLUMNS, examples), (UNMAPPED_COLUMNS, unmapped)):
        if rows:
            yield columns, rows


def _time(ms: int) -> str:
    """A time for people, to the second."""
    return time_text(ms)[:19].replace("T", " ") + " UTC"


def _words(field: str) -> str:
    """What people call a field, or a project as a whole."""
    return COMPARED[field].words if field in COMPARED else {"Meta": "project"}.get(field, field)


def _part(name: str, part: Part) -> tuple[str, ...]:
    since, last = (_time(ms) if ms else "never" for ms in (part.clean_since_ms, part.last_event_ms))
    return name, str(part.compared), str(part.differences), since, last, "no" if part.incomplete else "yes"


def page(record: Record, now_ms: int) -> str:
    """The report as one HTML page."""
    shown = "".join(_table(columns, rows) for columns, rows in tables(record))
    return f"""<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>SWOOSH compared with WHOOSH</title>
<style>
body {{ font: 16px/1.5 system-ui, sans-serif; max-width: 72rem; margin: 2rem auto; padding: 0 1rem; color: #1a1a1a }}
table {{ border-collapse: collapse; margin: 1.5rem 0; font-size: 14px }}
th, td {{ text-align: left; vertical-align: top; padding: .3rem .8rem; border-bottom: 1px solid #ccc;
  overflow-wrap: break-word; max-width: 24rem }}
th, td:first-child {{ white-space: nowrap }}
</style>
<h1>SWOOSH compared with WHOOSH</h1>
<p><strong>{escape(verdict(record, now_ms))}</strong></p>
<p>As of {escape(_time(now_ms))}. SWOOSH gets a copy of each request to WHOOSH and compares the results.</p>
{shown}</html>
"""


def _table(columns: tuple[str, ...], rows: Rows) -> str:
    named = (column if column in ("SWOOSH", "WHOOSH") else column.capitalize() for column in columns)
    head = "".join(f"<th>{escape(column)}" for column in named)
    body = "".join("<tr>" + "".join(f"<td>{escape(cell)}" for cell in row) for row in rows)
    return f"<table><tr>{head}{body}</table>\n"
