"""Defines the service levels that callers may count on, and checks a soak against them.

After a fault, the next step must be accepted soon. At other times, availability and latency count. deploy/prometheus
has the same service levels for a running cluster.
"""

from collections.abc import Iterator, Sequence

from cluster.chaos.checker.history import Attempt
from cluster.chaos.faults import InjectedFault
from cluster.chaos.result import measure_time_to_next_acknowledgement

AVAILABLE = 0.999
"""In this share of the seconds without a fault, at least one step must be accepted."""
WAIT_SECONDS = {0.99: 0.25, 0.999: 1.0}
"""Without a fault, each of these shares of the accepted steps must take at most these seconds."""
RECOVERY_SECONDS_MAX = 10.0
"""After each fault is over, a step is accepted within this time."""
SETTLING_SECONDS = 5.0
"""For this long after a fault, nodes may still be recovering from it."""


def find_missed_levels(
    steps: Sequence[Attempt], faults: Sequence[InjectedFault], start: float, end: float
) -> Iterator[str]:
    """Describe each service level that the accepted ``steps`` have missed."""
    yield from find_slow_recoveries(steps, faults)
    calm = {second for second in range(int(start) + 1, int(end)) if not _is_disturbed(second, faults)}
    served = {int(step.end) for step in steps} & calm
    if calm and len(served) / len(calm) < AVAILABLE:
        yield f"steps were accepted in {len(served)} of {len(calm)} seconds without a fault"
    waits = sorted(step.end - step.start for step in steps if int(step.start) in calm and int(step.end) in calm)
    for share, seconds in WAIT_SECONDS.items():
        if waits and (took := waits[int(len(waits) * share)]) > seconds:
            yield f"{share:.1%} of the steps without a fault took up to {took * 1000:.0f} ms, not {seconds * 1000:.0f}"


def find_slow_recoveries(steps: Sequence[Attempt], faults: Sequence[InjectedFault]) -> Iterator[str]:
    """Describe each fault after which callers waited for too long. A fault that never ended has ended the run."""
    for fault in (fault for fault in faults if fault.end):
        gap = measure_time_to_next_acknowledgement(steps, fault.end)
        if gap is None or gap > RECOVERY_SECONDS_MAX:
            waited = "never" if gap is None else f"after {gap:.1f} s"
            yield f"after {fault.do} of {', '.join(fault.nodes)}, the next step was accepted {waited}"


def _is_disturbed(second: int, faults: Sequence[InjectedFault]) -> bool:
    return any(fault.start - 1 <= second <= (fault.end or second) + SETTLING_SECONDS for fault in faults)
