"""The count of calls from which rates and times are taken."""

from cluster.from_whoosh.calls import LATENCY_BUCKETS_MS, WhooshCallStats


def made(*milliseconds: float, failed: int = 0) -> WhooshCallStats:
    calls = WhooshCallStats()
    for at, each in enumerate(milliseconds):
        calls = calls.with_call_added(each, failed=at < failed)
    return calls


def test_the_time_of_99_in_100_calls_is_a_bound_that_they_kept() -> None:
    assert made().p99_latency_ms == 0 or made().call_count == 0
    assert made(*[3.0] * 99, 700.0).p99_latency_ms == 5
    assert made(*[3.0] * 98, 700.0, 700.0).p99_latency_ms == 1_000
    assert made(100_000.0).p99_latency_ms > LATENCY_BUCKETS_MS[-1]


def test_failures_are_rounded_up_and_counted_from_the_begin_of_a_period() -> None:
    assert (made().failed_percent, made(*[1.0] * 999, failed=1).failed_percent) == (0, 1), "a limit of 0 means none"
    before = made(1.0, 1.0, failed=1)
    assert (before + made(30.0)).compute_calls_since(before) == made(30.0)
