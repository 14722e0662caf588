"""The report says whether both systems agree, and repeats nothing that a caller wrote as markup."""

from cluster.from_whoosh.fields import FieldDifference
from cluster.from_whoosh.record import WhooshComparisonResults
from cluster.from_whoosh.report import format_comparison_verdict, render_html_report

HOUR = 3_600_000
BAD = "<script>alert(1)</script>"


def test_the_verdict_follows_the_record() -> None:
    record = WhooshComparisonResults()
    assert format_comparison_verdict(record, HOUR) == "No result yet: nothing was compared."
    assert (
        format_comparison_verdict(record.with_completed_round_recorded(HOUR), HOUR)
        == "No result yet: no request was compared."
    )
    record = record.with_compared_events_counted(["council", "execution"]).with_completed_round_recorded(HOUR)
    assert (
        format_comparison_verdict(record, 3 * HOUR) == "SWOOSH and WHOOSH have agreed for 2 h. 2 events were compared."
    )
    gap = record.with_comparison_gap_recorded(3 * HOUR, "no answer").with_completed_round_recorded(3 * HOUR + 1)
    assert format_comparison_verdict(gap, 3 * HOUR) == "The comparison is incomplete: no answer."


def test_the_page_shows_each_difference_and_escapes_every_text() -> None:
    found = FieldDifference("atlas", "council", "Council.Claims.Agent", BAD, "other_value", BAD, "bob", BAD, at_ms=HOUR)
    record = (
        WhooshComparisonResults()
        .with_differences_added([found])
        .with_untranslatable_request_added(f"POST /{BAD}", HOUR, BAD)
        .with_comparison_gap_recorded(HOUR, BAD)
    )
    shown = render_html_report(record, HOUR)
    assert "another value" in shown and "bob" in shown and "&lt;script&gt;" in shown
    assert "<script" not in shown
