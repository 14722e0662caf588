"""``make bench``: the rates that the SDK's requests get, beside Restate and etcd, and on each path into a cluster.

The tables are printed as docs/benchmarks.md has them. All figures are added as a line to ``out/bench.jsonl``.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from statistics import median

from chaos.bench import request_paths, systems
from chaos.bench.ratios import CONFIDENCE, Ratio
from chaos.bench.systems import ETCD, RESTATE, SWOOSH, Results, medians
from chaos.output import Ending, append, markdown_table

BUSY_CORES = 0.2
SDK_RATIO_MIN = 0.95
"""The share of the bare requests' rate that the SDK's requests must reach."""
PATH_PAIRS_SHARE = 0.2
"""The other paths get fewer pairs: they have more rows, and need less precision."""
INTERVAL = f"{CONFIDENCE * 100:.0f} % interval"


class Part(StrEnum):
    """The parts of a run. Each starts clusters of its own, so it can run alone."""

    SYSTEMS = "systems"
    HEADERS = "headers"
    PATHS = "paths"


async def conduct(parts: Collection[str], rounds: int, seconds: float, pairs: int, directory: Path) -> Ending:
    """Measure these parts, and print their tables. The run fails if the SDK's headers certainly cost too much."""
    results: Results | None = None
    headers: dict[str, Ratio] = {}
    paths: dict[str, Ratio] = {}
    if Part.SYSTEMS in parts:
        results = await systems.run(systems.installed(), rounds, seconds, directory)
    if Part.HEADERS in parts:
        headers = await request_paths.sdk_against_bare(pairs, directory / Part.HEADERS)
    if Part.PATHS in parts:
        paths = await request_paths.paths_against_leader(math.ceil(pairs * PATH_PAIRS_SHARE), directory / Part.PATHS)
    append("bench", {"seconds": seconds, "systems": results and results._asdict(), "headers": headers, "paths": paths})
    lines = summary_table(headers, results) if headers else []
    if results:
        lines += [*systems_table(results), *systems_notes(results), ""]
    if paths:
        lines += paths_table(paths)
    misses = list(missed(headers))
    ending = Ending.VIOLATED if misses else Ending.HELD
    print("", *lines, *misses, f"bench: {ending.name}", sep="\n")
    return ending


def missed(headers: Mapping[str, Ratio]) -> Iterator[str]:
    """The workloads whose whole confidence interval is below the limit."""
    for title, ratio in headers.items():
        if ratio.high < SDK_RATIO_MIN:
            yield f"{title}: the SDK's requests get {ratio.median:.2f} of the bare rate; the aim is {SDK_RATIO_MIN}"


def summary_table(headers: Mapping[str, Ratio], results: Results | None) -> list[str]:
    """The rate of the SDK's requests against bare ones, and against the other systems if they were measured."""
    rows = [
        [title, f"{ratio.median:.2f}", ratio.interval]
        + [_with_range(results.ratios(title, other) if results else []) for other in (ETCD, RESTATE)]
        for title, ratio in headers.items()
    ]
    return markdown_table(
        ["rate of the SDK's requests", "÷ bare requests", INTERVAL, "÷ etcd", "÷ Restate"], "<>>>>", rows
    )


def systems_table(results: Results) -> list[str]:
    """The median figures of each workload and system."""
    rows = []
    for title, rounds in results.rounds.items():
        for name, figures in ((name, medians(each)) for name, each in rounds.items()):
            values = map(_number, (figures.rate, figures.p50_ms, figures.p99_ms, figures.cpu_us))
            is_ours = name == SWOOSH
            rows.append([title * is_ours, name, *values, "" if is_ours else _with_range(results.ratios(title, name))])
    head = ["", "", "a second", "median ms", "99 % ms", "CPU µs each", "SWOOSH ÷ this"]
    return markdown_table(head, "<<>>>>>", rows)


def systems_notes(results: Results) -> Iterator[str]:
    """Idle processor time, failover, and a warning if other programs disturbed the run."""
    yield f"Idle, the servers use {_by_system(results.idle)} ms of processor time a second."
    yield f"After a leader is killed, every project goes on within {_by_system(results.failovers)} s."
    others = max(medians(each).others for rounds in results.rounds.values() for each in rounds.values())
    if others > BUSY_CORES:
        yield f"Other programs used up to {others:.1f} cores: measure again on an idle machine."


def paths_table(paths: Mapping[str, Ratio]) -> list[str]:
    """The rate on each path, and its ratio to that of the SDK's requests to the leader."""
    rows = [[title, _number(ratio.rate), f"{ratio.median:.2f}", ratio.interval] for title, ratio in paths.items()]
    return markdown_table(["path and workload", "a second", "÷ SDK to the leader", INTERVAL], "<>>>", rows)


def _with_range(ratios: Sequence[float]) -> str:
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})" if ratios else "-"


def _by_system(values: Mapping[str, float]) -> str:
    return ", ".join(f"{_number(value)} ({name})" for name, value in values.items())


def _number(value: float) -> str:
    if math.isnan(value):
        return "-"
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}"
