"""Plants bugs in the handling of wrong clocks and low disks. chaos/simulation/mutants.py says how they are used."""

from typing import Any

from chaos.simulation.mutants import Mutant
from chaos.simulation.patching import wrap_attribute
from cluster.node.node import Node
from cluster.proposals import disk_check
from cluster.providers.time_observer import TimeObserver
from swoosh import observed_time
from swoosh.entry import ProposalItem


def _trust_the_clock_at_boot() -> None:
    def make_patch(original: Any) -> Any:
        def start(self: Any, machine: Any, store: Any, clock: Any) -> None:
            original(self, machine, store, clock)
            if store.observed_time is not None:
                self._since -= (clock.wall_us() // 1000 - store.observed_time.until_ms) / 1000

        return start

    wrap_attribute(TimeObserver, "__init__", make_patch)


def _tolerate_each_short_gap() -> None:
    def make_patch(original: Any) -> Any:
        def find_expiry(observed: Any, period_ms: int) -> Any:
            long_gaps = tuple(gap for gap in observed.gaps if gap.length_ms > period_ms // 10)
            return original(observed._replace(gaps=long_gaps), period_ms)

        return find_expiry

    wrap_attribute(observed_time, "compute_retention_cutoff", make_patch)


def _refuse_changes_of_members() -> None:
    def make_patch(original: Any) -> Any:
        def is_repair(item: Any, chart: Any) -> bool:
            return original(item, chart) and not (isinstance(item, ProposalItem) and b"MEMBER_CHANGE" in item.sent)

        return is_repair

    wrap_attribute(disk_check, "may_use_disk_reserve", make_patch)


def _wait_for_members_with_low_disks() -> None:
    def make_patch(original: Any) -> Any:
        return lambda self: self.disk.problem if self.disk.is_low else original(self)

    wrap_attribute(Node, "_find_problem_as_member", make_patch)


MUTANTS: dict[str, Mutant] = {
    "trust-the-clock-at-boot": Mutant(
        "a node takes the time before its start for observed", _trust_the_clock_at_boot, kind="removed early", seed=3
    ),
    "tolerate-each-short-gap": Mutant(
        "short gaps add up to more than a tenth of the period",
        _tolerate_each_short_gap,
        "tests/core/test_observed_time.py::test_short_gaps_count_up_to_a_tenth_of_the_period_in_all",
        kind="removed early",
    ),
    "refuse-changes-of-members": Mutant(
        "low disks refuse the move to larger ones", _refuse_changes_of_members, kind="not repaired", seed=9
    ),
    "wait-for-members-with-low-disks": Mutant(
        "a staying member's low disk holds up the seal", _wait_for_members_with_low_disks, kind="not repaired", seed=22
    ),
}
