"""When a merger checks again while the target fails by itself. The cause may lie outside the repository."""

from __future__ import annotations

import math

from cluster.agents.merging.recorded_checks import AGAIN_SECONDS
from cluster.agents.policy.merging.check_results import Results
from cluster.runtime.clock import Clock

REPAIRS_AGAIN_SECONDS = 3_600.0
"""How soon the submissions that have not mended a broken target are all tried again."""


class BrokenTarget:
    """One merger's timers, and the submissions that it has tried. A new merger tries everything once more."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._retest_at = self._next_round_at = -math.inf
        self._round_began = 0
        """The number of the last check before the present round of tries."""
        self._tried: set[tuple[str, str]] = set()
        """Rules and tree of each try that has failed. Other mergers' checks may push those out of the log's record."""

    @property
    def is_retest_due(self) -> bool:
        """Whether it is time to check the target itself again."""
        return self._clock.monotonic() >= self._retest_at

    def update(self, results: Results) -> None:
        """Begin a new round of tries if it is due, or if the target has passed."""
        if self._clock.monotonic() >= self._next_round_at or results.has_passed(results.target):
            self._next_round_at, self._tried = math.inf, set()
            self._round_began = max((each.number for each in results.checks), default=0)

    def passes_over(self, tree: str, results: Results) -> bool:
        """Whether the target is broken, and the submission that gives this tree has not mended it in this round."""
        if results.is_no_repair(tree, self._round_began):
            self._tried.add((results.rules, tree))
        return results.is_target_broken and (results.rules, tree) in self._tried

    def target_checked(self) -> None:
        """Note that the target itself was just checked."""
        self._retest_at = self._clock.monotonic() + AGAIN_SECONDS

    def all_tried(self) -> None:
        """Note that no waiting submission mends the target."""
        self._next_round_at = min(self._next_round_at, self._clock.monotonic() + REPAIRS_AGAIN_SECONDS)
