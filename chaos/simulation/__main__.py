"""Implements ``python -m chaos.simulation``, which runs many seeds, repeats one run, or shrinks a failing plan.

    seeds --from 0 --seeds 300 [--nodes 3]              `make sim`; a violation is one line, with how to repeat it
    again SEED|PLAN.yaml [--nodes 3]                    one run; a violation comes with the nodes' last events
    shrink SEED [--nodes 3]                             the smallest plan that shows the same violation
    plan SEED [--nodes 3]                               the plan of a seed, as YAML
    mutants [NAME ...] [--seeds 1000]                   plant bugs, and check that the simulation finds them
    hours [--hours 10]                                  check that the memory of a node does not grow with time

With `--agents` before the command, workers, reviewers and mergers run on the nodes. With `--councils`, they work as
a council. With `--members`, an operator changes the members. With `--operations`, all clocks also jump and all disks
run low. With `--bootstraps`, disks begin empty, and volumes go missing and come back. With `--whoosh`, WHOOSH's
agents and a forge call through a load balancer that retries. None of these flags applies to `hours`.

`seeds` adds its totals to out/simulation.jsonl, `mutants` each planted bug to out/mutants.jsonl. The files of
`--agents` begin with agent-, and likewise those of the other flags with their names, such as member- and whoosh-.

Exit status 0: nothing was found; 1: a guarantee was violated; 3: too little happened in the runs to test anything.
"""

import argparse
import asyncio
import os
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from enum import StrEnum
from functools import partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from chaos import output
from chaos.scratch_user import become_scratch_user
from chaos.simulation import memory_growth, report
from chaos.simulation import plan as plans
from chaos.simulation.checks import CRASH
from chaos.simulation.mutants import Mutant
from chaos.simulation.parallel import run_in_parallel
from chaos.simulation.plan import Plan
from chaos.simulation.plant_mutant import FOUND_STATUS, VARIABLE
from chaos.simulation.shrink import shrink_plan
from chaos.simulation.variants import FLAGGED_VARIANTS, NODES, SimulationVariant, plant_by_name, run_with_planted_bug
from cluster.runtime.children import PACKAGE_ROOT

DETERMINISM_CHECK_EVERY = 100
"""One seed in this many runs again in a process with another hash seed. Both runs must have the same trace."""


def main(arguments: list[str]) -> int:
    """Run the command that the arguments name, and return its exit status."""
    parser = argparse.ArgumentParser(prog="python -m chaos.simulation", allow_abbrev=False)
    variants = parser.add_mutually_exclusive_group()
    for each in FLAGGED_VARIANTS:
        variants.add_argument(each.flag, action="store_true")
    variant = next((each for each in FLAGGED_VARIANTS if each.flag in arguments), NODES)
    parser.add_argument("--cache-one-project", action="store_true", help="in every seed, not only in the odd ones")
    commands = parser.add_subparsers(dest="command", required=True)
    many = commands.add_parser("seeds")
    many.add_argument("--from", dest="first", type=int, default=0)
    many.add_argument("--seeds", type=int, default=300)
    many.add_argument("--nodes", type=int, default=3)
    many.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    for name in ("again", "shrink", "plan"):
        one = commands.add_parser(name)
        one.add_argument("what")
        one.add_argument("--nodes", type=int, default=3)
    planted = commands.add_parser("mutants")
    planted.add_argument("names", nargs="*", choices=[[], *variant.mutants])
    planted.add_argument("--seeds", type=int, default=1000)
    planted.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    commands.add_parser("hours").add_argument("--hours", type=float, default=10.0)
    options = parser.parse_args(arguments)
    if options.cache_one_project:
        generate_plan = variant.generate_plan
        variant = variant._replace(
            generate_plan=lambda seed, nodes: replace(generate_plan(seed, nodes), caches_one_project=True),
            flag=f"{variant.flag} --cache-one-project".strip(),
        )
    match options.command:
        case "seeds":
            return _run_seeds(variant, range(options.first, options.first + options.seeds), options.nodes, options.jobs)
        case "again":
            return _run_and_print_events(variant, _load_or_generate_plan(variant, options.what, options.nodes))
        case "shrink":
            return _shrink_and_print_plan(variant, _load_or_generate_plan(variant, options.what, options.nodes))
        case "mutants":
            return _search_for_mutants(variant, options.names or list(variant.mutants), options.seeds, options.jobs)
        case "hours":
            return memory_growth.check_memory_growth(options.hours)
        case _:
            print(plans.dump_plan(_load_or_generate_plan(variant, options.what, options.nodes)), end="")
            return 0


def _load_or_generate_plan(variant: SimulationVariant, what: str, nodes: int) -> Plan:
    return variant.generate_plan(int(what), nodes) if what.isdecimal() else plans.load_plan(Path(what))


# --- many seeds -------------------------------------------------------------------------------------------------------


def _run_seeds(variant: SimulationVariant, seeds: range, nodes: int, jobs: int) -> int:
    began = time.monotonic()
    totals = report.Totals(nodes=nodes, first=seeds.start, seeds=len(seeds))
    traces: dict[int, str] = {}
    for result in run_in_parallel(variant.run_plan, (variant.generate_plan(seed, nodes) for seed in seeds), jobs):
        totals.add_result(result)
        traces[result.seed] = result.trace
        if result.violation is not None:
            print(
                f"\rseed {result.seed}: {result.violation:.600}\n"
                f"    {_format_repeat_command(variant, result.seed, nodes)}"
            )
        _print_progress(totals, began)
    repeated = (variant.generate_plan(seed, nodes) for seed in seeds if seed % DETERMINISM_CHECK_EVERY == 0)
    for result in run_in_parallel(variant.run_plan, repeated, jobs, hash_seed="1"):
        if result.trace != traces[result.seed]:
            totals.violations["not deterministic"] += 1
            print(f"\rseed {result.seed}: not deterministic: two runs went different ways")
            print(f"    {_format_repeat_command(variant, result.seed, nodes)}")
    print(f"\r{totals.format_summary(time.monotonic() - began)}")
    for what in variant.expected:
        print(f"{what}: {totals.counts[what]} times")
    output.append(f"{variant.prefix}simulation", totals)
    if totals.violations:
        return 1
    if not totals.has_enough_activity():
        print("these runs put nothing to the test: too little was acknowledged, or no fault took effect")
        return 3
    if missing := [what for what in variant.expected if not totals.counts[what]]:
        print(f"these runs had no {' and no '.join(missing)}; run more seeds")
        return 3
    return 0


def _format_repeat_command(variant: SimulationVariant, seed: int, nodes: int) -> str:
    words = (variant.flag, f"again {seed}", f"--nodes {nodes}" if nodes != 3 else "")
    return f"again: python -m chaos.simulation {' '.join(filter(None, words))}"


def _print_progress(totals: report.Totals, began: float) -> None:
    if sys.stderr.isatty():
        print(f"\r{totals.format_summary(time.monotonic() - began)}", end="", file=sys.stderr, flush=True)
    elif totals.done % 50 == 0:
        print(totals.format_summary(time.monotonic() - began), flush=True)


# --- one plan ---------------------------------------------------------------------------------------------------------


def _run_and_print_events(variant: SimulationVariant, plan: Plan) -> int:
    result = variant.run_plan(plan)
    print("\n".join(result.events))
    print(result.violation or f"nothing found: {Counter(result.counts)}, faults {result.faults}")
    print(f"trace {result.trace}, {result.simulated_s} simulated seconds in {result.took_s} s")
    return 1 if result.violation else 0


def _shrink_and_print_plan(variant: SimulationVariant, plan: Plan) -> int:
    result = variant.run_plan(plan)
    if result.kind is None:
        print("this plan breaks nothing")
        return 0
    print(result.violation, file=sys.stderr)
    smallest, found = shrink_plan(
        plan, result.kind, lambda text: print(text, file=sys.stderr, flush=True), variant.run_plan
    )
    print(f"# {found.violation}"[:600])
    print(plans.dump_plan(smallest), end="")
    return 1


# --- planted bugs -----------------------------------------------------------------------------------------------------


class SearchOutcome(StrEnum):
    """Says how the search for a planted bug has ended."""

    FOUND = "found"
    MISSED = "NOT FOUND"
    CRASHED = "CRASHED"


class SearchResult(NamedTuple):
    """Holds the outcome of a search, and describes the seed or test that has led to it."""

    outcome: SearchOutcome
    details: str


def _search_for_mutants(variant: SimulationVariant, names: list[str], seeds: int, jobs: int) -> int:
    """Plant each bug in turn, and search for it: with its directed test if it has one, or else with random seeds."""

    def search_for_mutant(name: str) -> tuple[SearchResult, int]:
        began = time.monotonic()
        mutant = variant.mutants[name]
        result = (
            _search_with_directed_test(name, mutant)
            if mutant.directed_test
            else _search_with_seeds(variant, name, seeds, jobs)
        )
        return result, round(time.monotonic() - began)

    outcomes = set()
    has_seeds = all(variant.mutants[name].seed is not None for name in names)  # then each uses only one core
    with ThreadPoolExecutor(jobs if has_seeds else 1) as threads:
        for name, (result, took_s) in zip(names, threads.map(search_for_mutant, names), strict=True):
            outcomes.add(result.outcome)
            print(f"{name}: {result.outcome} in {result.details} ({took_s} s)", flush=True)
            noted = {"name": name, "breaks": variant.mutants[name].description, **result._asdict(), "took_s": took_s}
            output.append(f"{variant.prefix}mutants", noted)
    if SearchOutcome.CRASHED in outcomes:
        print("A crash does not show that a checker finds the bug. Adapt its patch to today's code.")
    if SearchOutcome.MISSED in outcomes:
        print("For a bug that was not found, check that its patch still has an effect. Then try more --seeds.")
    return 0 if outcomes == {SearchOutcome.FOUND} else 1


def _search_with_seeds(variant: SimulationVariant, name: str, seeds: int, jobs: int) -> SearchResult:
    """Run seeds until a checker finds the bug, or something crashes."""
    mutant = variant.mutants[name]
    run = partial(run_with_planted_bug, variant.run_plan)
    known = [] if mutant.seed is None else [mutant.seed]
    for tried in (known, range(seeds)):
        for result in run_in_parallel(
            run, (variant.generate_plan(seed, 3) for seed in tried), jobs, prepare=(plant_by_name, name)
        ):
            if result.kind == CRASH:
                return SearchResult(SearchOutcome.CRASHED, f"seed {result.seed}: {result.violation:.600}")
            if result.kind is not None and mutant.kind in (None, result.kind):
                return SearchResult(SearchOutcome.FOUND, f"seed {result.seed}: {result.kind}")
    return SearchResult(SearchOutcome.MISSED, f"{len(known) + seeds} runs")


def _search_with_directed_test(name: str, mutant: Mutant) -> SearchResult:
    """Run the directed test with the bug planted. The test suites show that the test passes without the bug."""
    plugins = ["-p", "chaos.simulation.plant_mutant", "-p", "no:unraisableexception"]  # a failed test may leak sockets
    command = [sys.executable, "-m", "pytest", "-qx", "-m", "", *plugins, mutant.directed_test]
    variables = os.environ | {VARIABLE: name}
    done = subprocess.run(command, cwd=PACKAGE_ROOT, env=variables, capture_output=True, text=True, check=False)
    if done.returncode in (0, FOUND_STATUS):
        return SearchResult(SearchOutcome.FOUND if done.returncode else SearchOutcome.MISSED, mutant.directed_test)
    return SearchResult(SearchOutcome.CRASHED, f"{mutant.directed_test}: {(done.stderr or done.stdout).strip()[-600:]}")


if __name__ == "__main__":
    become_scratch_user()
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt, asyncio.CancelledError:
        sys.exit(130)
