"""Shrinks a failing plan as far as possible, while it still causes the same kind of violation.

This applies delta debugging (Zeller and Hildebrandt, IEEE TSE 2002) to the steps of the plan. It then tries the plan
without HTTP faults, without clock skew, and with fewer seconds. Random draws have keys, so removing a step leaves the
draws of the other steps as they were.
"""

from collections.abc import Callable, Iterator
from itertools import pairwise

import msgspec

from chaos.simulation.plan import HttpFaultRates, Plan
from chaos.simulation.run import Result
from chaos.simulation.run import run_plan as run_nodes

RUNS_MAX = 400


def shrink_plan(
    plan: Plan, kind: str, report: Callable[[str], None] = lambda text: None, run: Callable[[Plan], Result] = run_nodes
) -> tuple[Plan, Result]:
    """Return the smallest failing plan that was found, and its result."""
    best = plan
    result = run(plan)
    left = RUNS_MAX
    pieces = 2
    while left > 0 and best.steps:
        for smaller in _generate_smaller_plans(best, pieces):
            left -= 1
            tried = run(smaller)
            if tried.kind == kind:
                best = smaller
                result = tried
                pieces = max(pieces - 1, 2)
                report(f"{len(best.steps)} steps")
                break
            if left <= 0:
                break
        else:
            if pieces >= len(best.steps):
                break
            pieces = min(2 * pieces, len(best.steps))
    for simplify in (_remove_http_faults, _remove_clock_skew, _shorten_run):
        simpler = simplify(best)
        if simpler != best and (tried := run(simpler)).kind == kind:
            best = simpler
            result = tried
    return best, result


def _generate_smaller_plans(plan: Plan, pieces: int) -> Iterator[Plan]:
    """Split the plan's steps into pieces, and yield the plan without each piece in turn."""
    count = len(plan.steps)
    bounds = [number * count // pieces for number in range(pieces + 1)]
    for start, end in pairwise(bounds):
        if start < end:
            yield plan.without_steps(set(range(start, end)))


def _remove_http_faults(plan: Plan) -> Plan:
    return msgspec.structs.replace(plan, http=HttpFaultRates())


def _remove_clock_skew(plan: Plan) -> Plan:
    return msgspec.structs.replace(plan, wall_offsets_us=())


def _shorten_run(plan: Plan) -> Plan:
    end = max((step.at + step.seconds for step in plan.steps), default=0.0)
    return msgspec.structs.replace(plan, seconds=min(plan.seconds, round(end + 2.0, 1)))
