"""Finding wrong clocks: the median of a few samples, and the tolerance for slow answers."""

from typing import Any

import pytest

from cluster.raft.skew import CLOCK_SAMPLE_VALID_SECONDS, ClockSkewMonitor
from cluster.raft.timeouts import AdaptiveTimeouts, RaftTiming
from cluster.runtime.clock import ManualClock

LIMIT_US = 500_000


class Asker:
    """One node that asks its peers for the time. The test says how far their clocks are ahead."""

    def __init__(self, *ahead_us: int) -> None:
        self.clock = ManualClock()
        self.asked: list[dict[str, Any]] = []
        self.peers = [f"n{number}" for number in range(len(ahead_us))]
        self.skew = ClockSkewMonitor(
            peers=self.peers,
            send_raw=self.send,
            clock=self.clock,
            timeouts=AdaptiveTimeouts(RaftTiming(skew_max_us=LIMIT_US), self.clock),
        )
        for peer, ahead in zip(self.peers, ahead_us, strict=True):
            self.ask(peer, ahead)

    def send(self, peer: str, message: dict[str, Any]) -> bool:
        self.asked.append(message)
        return True

    def ask(self, peer: str, ahead_us: int, *, there: float = 0.0, back: float = 0.0) -> None:
        self.skew.send_clock_probe(peer)
        question = self.asked.pop()
        self.clock.advance(there)
        wall_us = self.clock.wall_us() + ahead_us
        self.clock.advance(back)
        self.skew.on_probe_response(peer, {"type": "clock_ok", "at": question["at"], "wall_us": wall_us})


@pytest.mark.parametrize(
    ("others", "from_median"),
    [
        ((0, 0), 0),
        ((700_000, -700_000), 0),
        ((700_000, 800_000), -700_000),
        ((-700_000, -800_000), 700_000),
        ((3_600_000_000,), 0),  # with two clocks, it is unknown which one is wrong
        ((10, 20, 30, 40), -20),
        ((-10, 20, 30), 0),
        ((20, 30, 40), -20),
        ((), 0),
    ],
)
def test_the_skew_is_measured_from_the_nearest_median_clock(others: tuple[int, ...], from_median: int) -> None:
    skew = Asker(*others).skew
    assert skew.compute_own_offset_us() == from_median
    assert skew.is_own_clock_off() is (abs(from_median) > LIMIT_US)


@pytest.mark.parametrize(("there", "back"), [(1.2, 0.0), (0.0, 1.2), (0.6, 0.6)])
def test_a_slow_answer_does_not_make_a_good_clock_look_wrong(there: float, back: float) -> None:
    """This node was paused for a second before it read the answers, or the question was slow, or both."""
    asker = Asker(0, 0)
    for peer in asker.peers:
        asker.ask(peer, 0, there=there, back=back)
        assert not asker.skew.is_own_clock_off()
        assert not asker.skew.is_peer_clock_off(peer)
    assert asker.skew.compute_own_offset_us() == 0


def test_a_slow_answer_does_not_hide_a_clock_that_is_an_hour_off() -> None:
    asker = Asker(0, 0)
    for peer in asker.peers:
        asker.ask(peer, 3_600_000_000, there=0.3, back=0.1)
    assert asker.skew.is_own_clock_off()


def test_samples_expire_and_are_removed_with_their_link() -> None:
    asker = Asker(0, 0)
    assert asker.skew.has_majority_samples()
    asker.clock.advance(CLOCK_SAMPLE_VALID_SECONDS + 0.1)
    assert not asker.skew.has_majority_samples()
    asker.ask("n0", 0)
    assert asker.skew.has_majority_samples(), "one of two peers and the node itself are a majority"
    asker.skew.forget("n0")
    assert not asker.skew.has_majority_samples()


def test_a_group_of_one_always_trusts_its_clock() -> None:
    assert Asker().skew.has_majority_samples()


def test_the_clock_of_a_peer_is_compared_with_the_same_median() -> None:
    skew = Asker(0, 900_000).skew
    assert not skew.is_peer_clock_off("n0")
    assert skew.is_peer_clock_off("n1")
    assert not skew.is_peer_clock_off("stranger")


def test_of_two_clocks_that_differ_neither_counts_as_wrong() -> None:
    skew = Asker(-3_600_000_000).skew
    assert not skew.is_own_clock_off() and not skew.is_peer_clock_off("n0")
