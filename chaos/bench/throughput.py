"""``make bench``: the CPU time and rate of the SDK's requests, beside other systems and on each path into a cluster.

The tables are printed in Markdown, for the manual. All figures are added as a line to ``out/bench.jsonl``.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import StrEnum
from operator import itemgetter
from pathlib import Path
from statistics import median

from chaos.bench import cpu_time, etcd, forwarding, request_paths, scaling, secured, systems
from chaos.bench.ratios import CONFIDENCE, Ratio
from chaos.bench.systems import ETCD, RESTATE, SWOOSH, Results, medians
from chaos.bench.workloads import AGENTS, BALANCED_AGENTS, SPREAD_AGENTS
from chaos.live.tools import LAST_RELEASE
from chaos.output import append, markdown_table
from cluster.chaos.result import RunVerdict

BUSY_CORES = 0.2
ETCD_SPREAD_MAX = 0.25
"""If etcd's processor time for one workload differs more between two parts of a run, the run proves nothing."""
RATIOS_MIN = {
    **{workload.title: 0.95 for workload in request_paths.MAIN_WORKLOADS},
    f"{request_paths.WHOOSH}: {AGENTS.title}": 0.7,
    scaling.CALLERS_TITLE: 1.0,
    scaling.POLLS_TITLE: 0.5,
}
"""The share of its baseline's rate that a row must reach, by its title."""
FEWER_PAIRS_SHARE = 0.2
"""Only the headers get all pairs. The other parts need less precision."""
CPU_ROUNDS_FACTOR, CPU_TURN_SHARE = 2, 2 / 3
"""Processor time is measured in more and shorter turns than rates, so that its ratios get a confidence interval."""
RETRIED = "refusals retried"
INTERVAL = f"{CONFIDENCE * 100:.0f} % interval"


class Part(StrEnum):
    """The parts of a run. Each starts clusters of its own, so it can run alone."""

    CPU = "cpu"
    FORWARDING = "forwarding"
    SECURED = "secured"
    SYSTEMS = "systems"
    HEADERS = "headers"
    PATHS = "paths"
    CALLERS = "callers"
    POLLS = "polls"


async def run_benchmark(
    parts: Collection[str], rounds: int, seconds: float, pairs: int, directory: Path, release: str = LAST_RELEASE
) -> RunVerdict:
    """Measure these parts, and print their tables. The run fails if a ratio certainly misses its limit.

    The part on CPU time compares with the commit ``release``.
    """
    results: Results | None = None
    headers: dict[str, Ratio] = {}
    paths: dict[str, Ratio] = {}
    sizes: dict[str, Ratio] = {}
    fewer_pairs = math.ceil(pairs * FEWER_PAIRS_SHARE)
    cpu = (
        await cpu_time.run(rounds * CPU_ROUNDS_FACTOR, seconds * CPU_TURN_SHARE, directory / Part.CPU, release)
        if Part.CPU in parts
        else {}
    )
    hops: forwarding.Rounds = {}
    if Part.FORWARDING in parts:
        hops = await forwarding.run(rounds * CPU_ROUNDS_FACTOR, seconds * CPU_TURN_SHARE, directory / Part.FORWARDING)
    tls: cpu_time.Rounds = {}
    if Part.SECURED in parts:
        tls = await secured.run(rounds * CPU_ROUNDS_FACTOR, seconds * CPU_TURN_SHARE, directory / Part.SECURED)
    if Part.SYSTEMS in parts:
        results = await systems.run(systems.installed(), rounds, seconds, directory)
    if Part.HEADERS in parts:
        headers = await request_paths.sdk_against_bare(pairs, directory / Part.HEADERS)
    if Part.PATHS in parts:
        paths = await request_paths.paths_against_leader(fewer_pairs, directory / Part.PATHS)
    if Part.CALLERS in parts:
        sizes |= await scaling.more_callers(fewer_pairs, directory / Part.CALLERS)
    if Part.POLLS in parts:
        sizes |= await scaling.more_projects(fewer_pairs, directory / Part.POLLS)
    ratios = {"headers": headers, "paths": paths, "sizes": sizes, "forwarding": hops, "secured": tls}
    append("bench", {"seconds": seconds, "cpu": cpu, "systems": results and results._asdict(), **ratios})
    lines = [*cpu_time.format_table(cpu, release), *describe_conditions(cpu), ""] if cpu else []
    if hops:
        lines += [*forwarding.format_table(hops), *describe_conditions(hops), ""]
    if tls:
        lines += [*secured.format_table(tls), *describe_conditions(tls), ""]
    if headers:
        lines += summary_table(headers, results)
    if results:
        lines += [*systems_table(results), *systems_notes(results), *describe_conditions(results.rounds), ""]
    if paths:
        lines += ratios_table("path and workload", "SDK to the leader", paths)
    if sizes:
        lines += ratios_table("larger against smaller", "the smaller", sizes)
    misses = [*cpu_time.list_missed_limits(cpu, release), *list_missed_goals(headers | paths | sizes)]
    misses += forwarding.list_missed_limits(hops) if hops else ()
    misses += secured.list_missed_limits(tls) if tls else ()
    ending = RunVerdict.VIOLATED if misses else RunVerdict.HELD
    if spreads := compute_etcd_spreads(cpu, results.rounds if results else {}):
        title, spread = max(spreads.items(), key=itemgetter(1))
        lines.append(f"etcd's CPU time differs by up to {spread * 100:.0f} % between the parts of this run ({title}).")
        if spread >= ETCD_SPREAD_MAX and not misses:
            lines.append("That is too much for a comparison: measure again on an idle machine.")
            ending = RunVerdict.INVALID
    print("", *lines, *misses, f"bench: {ending.name}", sep="\n")
    return ending


def compute_etcd_spreads(*parts: cpu_time.Rounds) -> dict[str, float]:
    """Return by what share etcd's highest CPU time exceeds its lowest, for each workload that it ran several times."""
    times: dict[str, list[float]] = {}
    for part in parts:
        for title, row in part.items():
            workload = AGENTS.title if title in (BALANCED_AGENTS.title, SPREAD_AGENTS.title) else title
            # The kernel counts CPU time in ticks, so a very short turn may have none.
            if completed := [each for each in row.get(ETCD, ()) if each.cpu_us > 0]:
                times.setdefault(workload, []).append(medians(completed).cpu_us)
    return {workload: max(each) / min(each) - 1 for workload, each in times.items() if len(each) > 1}


def list_missed_goals(ratios: Mapping[str, Ratio]) -> Iterator[str]:
    """Return the rows whose whole confidence interval is below their limit."""
    for title, ratio in ratios.items():
        if ratio.high < (least := RATIOS_MIN.get(title, 0.0)):
            yield f"{title}: {ratio.median:.2f} of the baseline's rate; the aim is at least {least:g}"


def summary_table(headers: Mapping[str, Ratio], results: Results | None) -> list[str]:
    """Return the rate of the SDK's requests against bare ones, and against the other systems if they were measured."""
    rows = [
        [title, *_format_cells(ratio)]
        + [_with_range(results.ratios(title, other) if results else []) for other in (ETCD, RESTATE)]
        for title, ratio in headers.items()
    ]
    return markdown_table(
        ["rate of the SDK's requests", "÷ bare requests", INTERVAL, RETRIED, "÷ etcd over gRPC", "÷ Restate"],
        "<>>>>>",
        rows,
    )


def systems_table(results: Results) -> list[str]:
    """Return the median figures of each workload and system."""
    rows = []
    for title, rounds in results.rounds.items():
        for name, figures in ((name, medians(each)) for name, each in rounds.items()):
            values = [*map(_format_number, (figures.rate, figures.p50_ms, figures.p99_ms, figures.cpu_us))]
            values.append(f"{figures.retried:,}")
            is_ours = name == SWOOSH
            rows.append(
                [title if is_ours else "", name, *values, "" if is_ours else _with_range(results.ratios(title, name))]
            )
    head = ["", "", "a second", "median ms", "99 % ms", "CPU µs each", RETRIED, "SWOOSH ÷ this"]
    return markdown_table(head, "<<>>>>>>", rows)


def systems_notes(results: Results) -> Iterator[str]:
    """Describe how long each system's failover has taken."""
    yield f"After a leader is killed, every project goes on within {_by_system(results.failovers)} s."


def describe_conditions(rounds: cpu_time.Rounds) -> Iterator[str]:
    """Say how etcd was called, and warn if other programs disturbed the run."""
    if any(ETCD in each for each in rounds.values()):
        yield etcd.describe_method()
    others = median(each.others for row in rounds.values() for figures in row.values() for each in figures)
    if others > BUSY_CORES:
        yield f"Other programs used {others:.1f} cores: measure again on an idle machine."


def ratios_table(subject: str, baseline: str, ratios: Mapping[str, Ratio]) -> list[str]:
    """Return the rate of each load, and its ratio to that of the baseline."""
    rows = [[title, _format_number(ratio.rate), *_format_cells(ratio)] for title, ratio in ratios.items()]
    return markdown_table([subject, "a second", f"÷ {baseline}", INTERVAL, RETRIED], "<>>>>", rows)


def _format_cells(ratio: Ratio) -> list[str]:
    of_baseline = f" (baseline: {ratio.baseline_retried:,})" if ratio.baseline_retried else ""
    return [f"{ratio.median:.2f}", ratio.interval, f"{ratio.retried:,}{of_baseline}"]


def _with_range(ratios: Sequence[float]) -> str:
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})" if ratios else "-"


def _by_system(values: Mapping[str, float]) -> str:
    return ", ".join(f"{_format_number(value)} ({name})" for name, value in values.items())


def _format_number(value: float) -> str:
    if math.isnan(value):
        return "-"
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}"
