"""Usage and budgets as people read and write them."""

import pytest

from cluster.agents.policy.status.usage import (
    compute_budget_use,
    format_budget_setting,
    format_token_count,
    parse_budget,
    summarize_usage,
)
from swoosh.state import BoardTask, Budget, Usage, UsageTotal


@pytest.mark.parametrize(
    ("text", "budget"),
    [
        ("$5", Budget(cost_micros=5_000_000)),
        ("5usd", Budget(cost_micros=5_000_000)),
        (" 0.07 USD ", Budget(cost_micros=70_000)),
        ("$1,200.50", Budget(cost_micros=1_200_500_000)),
        ("2M", Budget(2_000_000)),
        ("1.5m", Budget(1_500_000)),
        ("500k", Budget(500_000)),
        ("1,234,567", Budget(1_234_567)),
        ("20 tokens", Budget(20)),
        ("$5,500k", Budget(500_000, 5_000_000)),
        ("2M, 100usd", Budget(2_000_000, 100_000_000)),
        ("None", Budget()),
    ],
)
def test_a_budget_is_read_and_can_be_written_again(text, budget):
    assert parse_budget(text) == budget
    assert parse_budget(format_budget_setting(budget)) == budget


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("", "write 5usd"),
        (".50", "write 5usd"),
        ("50", "write 50usd for money"),
        ("0", "write none"),
        ("0usd", "write none"),
        ("-5usd", "is not a valid budget"),
        ("5eur", "is not a valid budget"),
        ("1,5M", "needs a unit"),
        ("1M,2M", "two limits"),
        ("9" * 20, "too large"),
    ],
)
def test_a_wrong_budget_is_refused_with_advice(text, advice):
    with pytest.raises(ValueError, match=advice):
        parse_budget(text)


def test_tokens_are_rounded_down():
    counts = (0, 999, 1_000, 1_059, 12_399, 999_999, 2_000_000, 5 * 10**12)
    assert [format_token_count(each) for each in counts] == ["0", "999", "1k", "1.05k", "12.3k", "999k", "2M", "5,000B"]


@pytest.mark.parametrize(
    ("total", "running", "text"),
    [
        (UsageTotal(), [], "nothing used"),
        (UsageTotal(), [BoardTask("", state="CLAIMED")], "usage unknown"),
        (UsageTotal(Usage(), 1, 0, 1, 1), [], "usage unknown"),
        (UsageTotal(Usage(0, 0, None, 0), 1), [], "0 tokens, $0.00"),
        (UsageTotal(Usage(5, 5), 2, 0, 1, 2), [], "at least 10 tokens, cost unknown"),
        (
            UsageTotal(Usage(5, 5, 0, 10**6)),
            [BoardTask("", state="CLAIMED", so_far=Usage(1))],
            "10 tokens, at least $1.00",
        ),
    ],
)
def test_what_is_unknown_is_never_shown_as_zero(total, running, text):
    assert summarize_usage(total, running).text == text


def test_a_budget_shows_its_closest_limit_and_what_it_cannot_count():
    both = compute_budget_use(Budget(1_000, 2_000_000), UsageTotal(Usage(100, 0, None, 2_000_000), 1))
    assert (both.percent, both.spent, both.text) == (100, True, "$2.00 of $2.00, 100 of 1k tokens")
    blind = compute_budget_use(
        Budget(cost_micros=1), UsageTotal(Usage(100), 2, without_cost=2), [BoardTask("", state="CLAIMED")]
    )
    assert (blind.percent, blind.spent) == (None, False) and "2 attempts have reported no cost" in blind.warning
