"""Runs and judges a soak: rounds of faults under mixed load, while the nodes' use of resources is measured.

The run is valid only if each planned kind of fault had as many effects as there were rounds, all background clients
were served throughout, and there was as much traffic as any plan requires. A calm run must be long enough to show
growth.
"""

import asyncio
import random
import time
from collections.abc import Sequence
from math import ceil
from pathlib import Path

from chaos import output
from chaos.live import usage
from chaos.live.host import Host
from chaos.live.nemesis import Nemesis
from chaos.live.run import run_fault_plan
from chaos.live.tools import LAST_RELEASE, unpack_version
from chaos.soak import background_clients, own_pauses, report, service_levels
from chaos.soak.disruptions import (
    CONCURRENT_FAULTS,
    OPERATOR_TASKS,
    RELEASE_FOLDER,
    choose_concurrent_fault,
    inject_fault,
    list_fault_steps,
)
from chaos.soak.progress import CALM, LOG, Progress, read_log_lines
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, MinimumTraffic, Plan
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.chaos.result import ChaosResult, RunVerdict, find_fault_kinds_with_too_few_effects, list_election_times
from cluster.runtime.children import PACKAGE_ROOT
from cluster.runtime.together import run_until_first_ends

NAME = "soak"
ROUND_MINUTES = 40
"""Every fault happens once in this time."""
KINDS_PER_MINUTE = 2
"""A run that is shorter than a round has one fault of each kind, and about this many kinds for each minute."""
REST_SECONDS_MIN = 5.0
PAIR_SHARE = 0.3
FURTHER_TRIES = 2
"""Some faults have an effect only by chance. At the end, they get up to this many further tries for each round."""
ROWS = 6
COST_MINUTES = 15
DISK_MB_AN_HOUR = 4096
CALM_SECONDS = 10.0
PATIENCE_SECONDS = 600.0
WHY = "Whatever breaks, one after the other or together: no accepted step is lost, and nothing grows."


async def run_soak(
    hours: float, seed: int, directory: Path, *, proxies: bool, calm: bool = False, release: str = LAST_RELEASE
) -> RunVerdict:
    """Run the soak and judge it. A ``calm`` run has no faults. ``release`` is the commit that nodes are downgraded to.

    Raises:
        UnsupportedOnMachine: the repository does not have ``release``. Without the default one, the run only skips the
            downgrade.
    """
    found = () if calm else choose_fault_steps(hours, random.Random(seed))
    disk_mb = DISK_MB_AN_HOUR * ceil(hours)
    minimum = MinimumTraffic(effects=1 if calm else count_rounds(hours))
    plan = Plan(name=NAME, why=WHY, steps=found, callers=8, crowd=1, pause=0.1, disk_mb=disk_mb, minimum=minimum)
    progress = Progress(hours, directory / LOG)
    released = PACKAGE_ROOT
    try:
        released = await asyncio.to_thread(unpack_version, release, directory / RELEASE_FOLDER)
    except UnsupportedOnMachine as reason:
        if release != LAST_RELEASE:
            raise UnsupportedOnMachine(f"{reason}; fetch it, or name another release") from None

    async def drive_with_progress(nemesis: Nemesis, journal: HistoryJournal) -> None:
        nemesis.teller = progress
        nemesis.cluster.patience = PATIENCE_SECONDS
        await run_until_first_ends(progress.keep_updating(nemesis, journal), run_load_and_faults(nemesis, journal))

    async def run_load_and_faults(nemesis: Nemesis, journal: HistoryJournal) -> None:
        await _configure_for_background_clients(nemesis)
        progress.set_activity(CALM)
        host = Host()
        await run_until_first_ends(
            asyncio.sleep(hours * 3600)
            if calm
            else _spread_disruptions(nemesis, plan, random.Random(seed), hours, progress),
            background_clients.run_background_clients(nemesis.cluster, journal, directory),
            usage.record_usage(nemesis.cluster, directory, host),
            host.measure_speed(),
            own_pauses.prevent_and_report_pauses(progress.print_warning),
        )

    command = f"make soak MINUTES={hours * 60:g} RELEASE={release} {'CALM=1' if calm else f'SEED={seed}'}"
    return judge_and_report(
        await run_fault_plan(
            plan, directory, seed=seed, proxies=proxies, drive=drive_with_progress, command=command, version=released
        ),
        directory,
    )


def judge_and_report(result: ChaosResult, directory: Path, *, again: bool = False) -> RunVerdict:
    """Add the checks that only a soak has, and print the result. ``again`` is for a run that was kept."""
    uses = usage.read_usage(directory)
    served = background_clients.read_served_times(directory)
    elections = list_election_times(result.samples)
    accepted_at = result.acknowledgement_times
    result.wrong += service_levels.find_missed_levels(result.steps, result.faults, result.started, result.ended)
    result.wrong += usage.find_growth(uses, accepted_at, elections)
    missing = result.plan.fault_kinds - {fault.do for fault in result.faults}
    result.thin += [f"{each} never happened" for each in sorted(missing)]
    result.thin += background_clients.find_unserved_clients(served, result.started, result.ended)
    if not result.plan.steps:  # faults end processes early, and the table would mix them up
        result.thin += usage.explain_if_too_short(uses, elections)
        print(*usage.format_table(uses, ROWS), sep="\n")
    if costs := [f"{ms:.1f}" for ms in usage.step_ms_over_time(uses, accepted_at, COST_MINUTES * 60)]:
        print(f"  a node's processor time for a step, every {COST_MINUTES} minutes: {', '.join(costs)} ms")
    more = report.render_served_counts(served) + report.render_log(result, read_log_lines(directory / LOG))
    return output.report_chaos_result(
        result, report.render_charts(result, uses), more, again=directory if again else None
    )


def count_rounds(hours: float) -> int:
    """Return how often every fault happens in a run of this length."""
    return max(1, int(hours * 60 // ROUND_MINUTES))


def choose_fault_steps(hours: float, rng: random.Random) -> tuple[FaultStep, ...]:
    """Return the faults that a run may use: all, or those of as many random kinds as fit into a very short run."""
    every = list_fault_steps()
    kinds = sorted({step.do for step in every})
    chosen = rng.sample(kinds, min(len(kinds), ceil(hours * 60 * KINDS_PER_MINUTE)))
    chosen += [
        step.do for step in CONCURRENT_FAULTS
    ]  # these accompany other faults, so the cluster must be prepared for them
    return tuple(step for step in every if step.do in chosen)


def _steps_of_round(planned: Sequence[FaultStep], hours: float, rng: random.Random) -> Sequence[FaultStep]:
    """Return all planned faults, or a random one of each kind if the run is shorter than a round."""
    if hours * 60 >= ROUND_MINUTES:
        return planned
    return list({step.do: step for step in rng.sample(planned, len(planned))}.values())


async def _configure_for_background_clients(nemesis: Nemesis) -> None:
    """Restart the nodes in turn, with the settings that the background clients need."""
    cluster = nemesis.cluster
    cluster.append_config_section(background_clients.CONFIGURATION)
    for variables in cluster.environment.values():
        variables.update(background_clients.ENVIRONMENT)
    await asyncio.sleep(CALM_SECONDS)
    await inject_fault(
        nemesis, FaultStep(do=FaultKind.STOP, to=FaultTarget.IN_TURN, times=len(cluster.nodes), hold=0.0), None
    )


async def _spread_disruptions(
    nemesis: Nemesis, plan: Plan, rng: random.Random, hours: float, progress: Progress
) -> None:
    """Spread faults and operators' work evenly over the time, in whole rounds."""
    began = time.monotonic()
    total = count_rounds(hours)
    for number in range(total):
        disruptions: list[FaultStep | str] = [*_steps_of_round(plan.steps, hours, rng), *OPERATOR_TASKS]
        rng.shuffle(disruptions)
        for place, disruption in enumerate(disruptions):
            if isinstance(disruption, str):
                progress.set_activity(f"operators {disruption}")
                try:
                    await OPERATOR_TASKS[disruption](nemesis)
                except UnsupportedOnMachine as reason:
                    nemesis.record_skipped_step(disruption, reason)
            else:
                other = choose_concurrent_fault(disruption, rng) if rng.random() < PAIR_SHARE else None
                progress.set_activity(" during ".join(f"{step.do} ({step.to})" for step in (disruption, other) if step))
                await inject_fault(nemesis, disruption, other)
            progress.set_activity(CALM)
            due = began + hours * 3600 * (number + (place + 1) / len(disruptions)) / total
            await asyncio.sleep(max(REST_SECONDS_MIN, due - time.monotonic()))
    await _repeat_ineffective_faults(nemesis, plan, progress)


async def _repeat_ineffective_faults(nemesis: Nemesis, plan: Plan, progress: Progress) -> None:
    """Repeat the faults that had too few effects."""
    for step in plan.steps * FURTHER_TRIES * plan.minimum.effects:
        if step.do in find_fault_kinds_with_too_few_effects(nemesis.faults, plan.minimum):
            progress.set_activity(f"{step.do} ({step.to}) once more")
            await inject_fault(nemesis, step, None)
            await asyncio.sleep(REST_SECONDS_MIN)
