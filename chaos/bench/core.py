"""``make bench NAME=core``: microseconds per transition in the pure core, with real hashes, records and rows.

No disk, no network, no signatures: those are measured elsewhere. Entries of one proposal go through `Machine.apply`, as
on a follower, in clusters of 1, 1,000 and 20,000 projects, and in plans of 10 and 10,000 tasks. Processor time is
counted, and each number is the best of several rounds, since other programs on the machine can only make one slower.
"""

import gc
from collections.abc import Iterable
from time import monotonic, process_time
from typing import Any, NamedTuple

from chaos.workload.solo import TERM, Solo, the_chart
from chaos.workload.steer import collect_current_hashes, drive
from swoosh.hashing import digest
from swoosh.outcome import Accepted

ROUNDS = 5
BUDGET_S = 20  # for the rounds of one case; forking a machine of many projects takes its time


class Case(NamedTuple):
    """Something to measure: a machine, and entries it will accept one after the other."""

    name: str
    solo: Solo
    entries: list[bytes]


def record_case(name: str, solo: Solo, proposals: Iterable[tuple[str, dict[str, Any], dict[str, str]]]) -> Case:
    """A case of these proposals: transition, inputs, and how it is proposed (see `Solo.document`)."""
    fork = solo.fork()
    before = len(fork.log)
    for transition, inputs, how in proposals:
        fork.propose(transition, inputs, **how)
    return Case(name, solo, [data for _, _, data in fork.log[before:]])


def build_claims_case(count: int) -> Case:
    """An agent claims a role and releases it, in turn."""
    solo = Solo(the_chart())
    drive(solo, lambda r: r.council.phase == "ELECT")
    turn = (("COUNCIL_ROLE_CLAIMED", {"role": "lead", "agent": "alice"}), ("COUNCIL_ROLE_RELEASED", {"role": "lead"}))
    return record_case(turn[0][0], solo, ((*turn[number % 2], {"signer": "alice"}) for number in range(count)))


def build_completions_case(count: int, tasks: int) -> Case:
    """An agent completes tasks of a plan of so many, each claimed before."""
    solo = Solo(the_chart(), settings={"window_source": "always_open"})
    drive(solo, lambda r: r.execution.phase == "PLAN", seats=1)
    plan = {"plan_hash": solo.named("plan"), "tasks": {f"task-{number}": "a task" for number in range(tasks)}}
    solo.propose("EXECUTION_PLAN_LOCKED", collect_current_hashes(solo.regions()) | plan)
    done = [{"task": f"task-{number}", "evidence": "ucxl://evidence"} for number in range(min(count, tasks))]
    for each in done:
        solo.propose("EXECUTION_TASK_CLAIMED", {"task": each["task"]}, signer="alice")
    name = "EXECUTION_TASK_COMPLETED"
    return record_case(f"{name}, {tasks:,} tasks", solo, ((name, each, {"signer": "alice"}) for each in done))


def many_projects(count: int, projects: int) -> Case:
    """One project after the other is configured, with so many of them in the cluster."""
    solo = Solo(the_chart())
    for number in range(projects):
        solo.propose("PROJECT_CREATED", {"brief": "one of many"}, project=f"p{number}")
    name = "BOOT_CONFIGURED"
    inputs = {"chart_hash": solo.chart.hash}
    chosen = (f"p{number * 7919 % projects}" for number in range(min(count, projects)))
    return record_case(f"{name}, {projects:,} projects", solo, ((name, inputs, {"project": each}) for each in chosen))


def measure_case(case: Case) -> float:
    """µs per entry, in the best round."""
    rounds: list[float] = []
    begun_at = monotonic()
    while len(rounds) < ROUNDS and (not rounds or monotonic() - begun_at < BUDGET_S):
        fork = case.solo.fork()
        first = fork.machine.position.index + 1
        used = 0.0
        gc.collect()
        gc.disable()
        for index, data in enumerate(case.entries, start=first):
            begun = process_time()
            applied = fork.machine.apply(index, TERM, data)
            used += process_time() - begun
            fork.source.commit(applied)
            assert isinstance(applied.outcomes[0], Accepted), f"{case.name}: {applied.outcomes}"
        gc.enable()
        rounds.append(used / len(case.entries) * 1e6)
    return min(rounds)


async def run_benchmark() -> None:
    """Measure, and print a table."""
    begun = process_time()
    for _ in range(1_000):
        digest("region", {"phase": "READY"})
    print(f"yardstick, one typed hash of a small object: {(process_time() - begun) * 1e3:.2f} µs\n")
    cases = (build_claims_case(500), build_completions_case(10, 10), build_completions_case(500, 10_000))
    for case in (*cases, *(many_projects(500, projects) for projects in (1, 1_000, 20_000))):
        print(f"{case.name:<44}{measure_case(case):>8.1f} µs")
