"""Formats the results of the comparison with WHOOSH as tables for a terminal, or as an HTML page that can be shared.

The page needs no other file. Its texts come from callers of WHOOSH, so every text is escaped.
"""

from collections.abc import Iterator
from html import escape

from cluster.from_whoosh.fields import COMPARED_FIELDS
from cluster.from_whoosh.record import ApiPartComparisonSummary, WhooshComparisonResults
from swoosh.hlc import duration_text, format_timestamp

EXAMPLES_SHOWN_MAX = 20
DIFFERENCE_LABELS = {
    "missing_here": "missing in SWOOSH",
    "missing_there": "missing in WHOOSH",
    "other_value": "another value",
}
PART_COLUMNS = ("PART", "COMPARED", "DIFFERENCES", "NO DIFFERENCE SINCE", "LAST EVENT", "COMPLETE")
FIELD_COLUMNS = ("WHAT", "DIFFERENCE", "COUNT")
EXAMPLE_COLUMNS = ("TIME", "PROJECT", "WHAT", "DIFFERENCE", "SWOOSH", "WHOOSH", "CAUSE")
UNMAPPED_COLUMNS = ("NOT COMPARED BECAUSE", "COUNT", "NEWEST REQUEST")

TableRows = list[tuple[str, ...]]


def format_comparison_verdict(record: WhooshComparisonResults, now_ms: int) -> str:
    """Return one line that says whether SWOOSH and WHOOSH agree, and for how long they have agreed."""
    parts = record.summary.values()
    if not any(part.clean_since_ms for part in parts):
        return f"No result yet: {record.gap or 'nothing was compared'}."
    since = max(part.clean_since_ms for part in parts)
    if any(part.incomplete for part in parts):
        return f"The comparison is incomplete: {record.gap}."
    if not record.compared_event_count:
        return "No result yet: no request was compared."
    return (
        f"SWOOSH and WHOOSH have agreed for {duration_text(now_ms - since)}. "
        f"{record.compared_event_count} events were compared."
        + (f" Skipped, because a fault has lost a copy: {record.skipped}." if record.skipped else "")
    )


def build_report_tables(record: WhooshComparisonResults) -> Iterator[tuple[tuple[str, ...], TableRows]]:
    """Yield the columns and rows of each table in the report on the comparison with WHOOSH. Leave out empty tables."""
    yield PART_COLUMNS, [_format_part_row(name, part) for name, part in record.summary.items()]
    counted: TableRows = [
        (_get_field_label(field), DIFFERENCE_LABELS[kind], str(count))
        for field, kinds in sorted(record.counts.items())
        for kind, count in kinds.items()
    ]
    examples: TableRows = [
        (
            *(
                _format_utc_time(each.at_ms),
                each.project,
                f"{_get_field_label(each.field)} {each.item}".strip(),
                DIFFERENCE_LABELS[each.kind],
            ),
            *(each.here or "-", each.there or "-", each.cause or "-"),
        )
        for each in reversed(record.examples[-EXAMPLES_SHOWN_MAX:])
    ]
    unmapped: TableRows = [(cause, str(each.count), each.request) for cause, each in sorted(record.unmapped.items())]
    for columns, rows in ((FIELD_COLUMNS, counted), (EXAMPLE_COLUMNS, examples), (UNMAPPED_COLUMNS, unmapped)):
        if rows:
            yield columns, rows


def _format_utc_time(ms: int) -> str:
    """Format a time in UTC, to the second."""
    return format_timestamp(ms)[:19].replace("T", " ") + " UTC"


def _get_field_label(field: str) -> str:
    """Return the display name of a field, or "project" for a project as a whole."""
    return COMPARED_FIELDS[field].words if field in COMPARED_FIELDS else {"Meta": "project"}.get(field, field)


def _format_part_row(name: str, part: ApiPartComparisonSummary) -> tuple[str, ...]:
    since, last = (_format_utc_time(ms) if ms else "never" for ms in (part.clean_since_ms, part.last_event_ms))
    return name, str(part.compared), str(part.differences), since, last, "no" if part.incomplete else "yes"


def render_html_report(record: WhooshComparisonResults, now_ms: int) -> str:
    """Render the report as one HTML page."""
    shown = "".join(_render_html_table(columns, rows) for columns, rows in build_report_tables(record))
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
<p><strong>{escape(format_comparison_verdict(record, now_ms))}</strong></p>
<p>As of {escape(_format_utc_time(now_ms))}. SWOOSH gets a copy of each request to WHOOSH and compares the results.</p>
{shown}</html>
"""


def _render_html_table(columns: tuple[str, ...], rows: TableRows) -> str:
    named = (column if column in ("SWOOSH", "WHOOSH") else column.capitalize() for column in columns)
    head = "".join(f"<th>{escape(column)}" for column in named)
    body = "".join("<tr>" + "".join(f"<td>{escape(cell)}" for cell in row) for row in rows)
    return f"<table><tr>{head}{body}</table>\n"
