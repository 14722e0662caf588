"""The circuit breaker opens after several failures in a row. After a pause, one trial decides whether it closes."""

import pytest

from cluster.network.circuit_breaker import BREAKER_PAUSE_SECONDS, FAILURE_THRESHOLD, CircuitBreaker
from cluster.runtime.clock import ManualClock


class Fuse:
    """A breaker and the clock it stands by."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.breaker = CircuitBreaker(self.clock)

    def call(self, *, answered: bool) -> None:
        assert self.breaker.explain_why_open() is None
        self.breaker.record_call_start()
        self.breaker.record_success() if answered else self.breaker.record_failure()

    def open(self) -> None:
        for _ in range(FAILURE_THRESHOLD):
            self.call(answered=False)


@pytest.fixture
def fuse() -> Fuse:
    return Fuse()


def test_a_successful_answer_resets_the_count_of_failures(fuse: Fuse) -> None:
    for _ in range(3):
        for _ in range(FAILURE_THRESHOLD - 1):
            fuse.call(answered=False)
        fuse.call(answered=True)
    assert fuse.breaker.explain_why_open() is None


def test_one_trial_is_allowed_after_the_pause(fuse: Fuse) -> None:
    fuse.open()
    fuse.clock.advance(BREAKER_PAUSE_SECONDS)
    assert fuse.breaker.explain_why_open() is None and fuse.breaker.explain_why_open() is None
    fuse.breaker.record_call_start()
    assert fuse.breaker.explain_why_open() is not None, "a second one, while the trial is on its way"


def test_the_trial_closes_the_breaker_or_starts_another_pause(fuse: Fuse) -> None:
    fuse.open()
    fuse.clock.advance(BREAKER_PAUSE_SECONDS)
    fuse.call(answered=False)
    fuse.clock.advance(BREAKER_PAUSE_SECONDS - 1)
    assert fuse.breaker.explain_why_open() is not None
    fuse.clock.advance(1)
    fuse.call(answered=True)
    assert fuse.breaker.explain_why_open() is None
    fuse.call(answered=False)
    assert fuse.breaker.explain_why_open() is None, "one failure after it was closed is one"


def test_a_trial_without_an_end_is_followed_by_another(fuse: Fuse) -> None:
    fuse.open()
    fuse.clock.advance(BREAKER_PAUSE_SECONDS)
    fuse.breaker.record_call_start()
    fuse.clock.advance(BREAKER_PAUSE_SECONDS)
    assert fuse.breaker.explain_why_open() is None
