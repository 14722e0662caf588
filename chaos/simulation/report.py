"""Adds up the results of many runs, and formats them as one line."""

from collections import Counter
from dataclasses import dataclass, field

from chaos.simulation.run import Result

ACKNOWLEDGED_MIN = 10
"""Runs with fewer acknowledged proposals per seed, on average, have not tested enough."""


@dataclass
class Totals:
    """Holds the sums over many runs."""

    nodes: int
    first: int
    seeds: int
    done: int = 0
    simulated_s: float = 0.0
    acknowledged: int = 0
    transitions: int = 0
    leaderships: int = 0
    faults: Counter[str] = field(default_factory=Counter)
    counts: Counter[str] = field(default_factory=Counter)
    violations: Counter[str] = field(default_factory=Counter)

    def add_result(self, result: Result) -> None:
        """Add the result of one run."""
        self.done += 1
        self.simulated_s += result.simulated_s
        self.acknowledged += result.acknowledged
        self.transitions += result.transitions
        self.leaderships += result.leaderships
        self.faults.update(result.faults)
        self.counts.update(result.counts)
        if result.kind is not None:
            self.violations[result.kind] += 1

    def has_enough_activity(self) -> bool:
        """Return whether enough has happened for the absence of violations to mean something."""
        return bool(self.done and self.faults) and self.acknowledged >= ACKNOWLEDGED_MIN * self.done

    def format_summary(self, took: float) -> str:
        """Return one line with the totals so far."""
        found = ", ".join(f"{count} {kind}" for kind, count in self.violations.items()) or "no violation"
        hours = self.simulated_s / 3600
        return (
            f"{self.done} of {self.seeds} seeds on {self.nodes} nodes, {hours:.2f} simulated hours in {took:.0f} s, "
            f"{self.acknowledged} acknowledged, {sum(self.faults.values())} faults: {found}"
        )
