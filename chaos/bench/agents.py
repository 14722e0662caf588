"""``make bench NAME=agents``: the check runs, agent runs and CPU time of the merge queue, and what it merges.

This file has the sizes, the limits and the tables; agents_measurements.py measures. The run fails if a figure is above
its limit. Tasks an hour depend on the machine, so they have none.
"""

import os
import random
import statistics
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

import msgspec

from chaos.bench import agents_measurements as measure
from chaos.bench.agents_measurements import Costs, Pace, Throughput
from chaos.bench.agents_project import BATCHED, SERIAL
from chaos.output import append, markdown_table
from cluster.chaos.faults import ProgressPrinter
from cluster.chaos.result import RunVerdict

ROUNDS = 3
POOLS = (5, 20, 100)
PACE = Pace(work_seconds=10, check_seconds=5, seconds=20)
"""A short check favours the serial queue. This one is still many times as long as SWOOSH's own work for a merge."""
THROUGHPUT = "throughput"


class Row(msgspec.Struct, frozen=True):
    """A figure of which less is better. ``limit`` is the most that is acceptable."""

    title: str
    measured: float
    limit: float
    goal: float
    detail: str = ""

    @property
    def holds(self) -> bool:
        """Return whether it is within its limit."""
        return self.measured <= self.limit


class Comparison(msgspec.Struct, frozen=True):
    """The throughput of both queues with so many agents."""

    agents: int
    batched: Throughput
    serial: Throughput


async def _measure_good_rows(folder: Path) -> list[Row]:
    return [Row("check runs for 24 good tasks that wait together", await measure.check_runs(folder, 24, ()), 4, 1)]


async def _measure_bad_rows(folder: Path) -> list[Row]:
    return [Row("check runs for 24 tasks, 2 of them bad", await measure.check_runs(folder, 24, (7, 16)), 18, 14)]


async def _measure_mixed_rows(folder: Path) -> list[Row]:
    runs = await measure.check_runs(folder, 200, random.Random(0).sample(range(200), 10))
    return [Row("check runs for each task, 200 tasks, 5 % bad", runs / 200, 0.45, 0.33, f"{runs} runs")]


async def _measure_evidence_rows(folder: Path) -> list[Row]:
    tasks = 50
    bad = (5, 18, 29, 41)
    on, off = [await measure.night(folder / mode, tasks, bad, 20, PACE, mode) for mode in ("on", "off")]
    reviews = f"{off.wasted_reviews} with --evidence off"
    checks = (
        f"{off.queue_checks / tasks:.2f} with --evidence off; all check runs: {on.all_checks / tasks:.1f} for each "
        f"task; its worker tests for {on.testing_seconds / tasks:.0f} s; all merged after {on.seconds:.0f} s against "
        f"{off.seconds:.0f} s"
    )
    return [
        Row("50 tasks, 4 of which fail by themselves: reviews of failing work", on.wasted_reviews, 0, 0, reviews),
        Row("the same: check runs of the queue for each task", on.queue_checks / tasks, 0.3, 0.3, checks),
    ]


async def _measure_changelog_rows(folder: Path) -> list[Row]:
    found = await measure.changelog_conflicts(folder, tasks=20, agents=5, work_seconds=2)
    return [
        Row("20 tasks that each add a line to one changelog: stuck tasks", found.stuck, 0, 0),
        Row("the same: runs of the agent", found.agent_runs, 30, 20),
    ]


async def _measure_board_rows(folder: Path) -> list[Row]:
    costs = await measure.cost_by_board(folder, 100, 10_000, ROUNDS, merges=20)
    return [_cost_row("board of 10,000 against board of 100", costs, 2)]


async def _measure_plan_rows(folder: Path) -> list[Row]:
    seconds = await measure.cost_of_plan(folder, 10_000)
    return [Row("CPU seconds to read and add a plan of 10,000 tasks in one chain", seconds, 5, 5)]


async def _measure_busy_rows(folder: Path) -> list[Row]:
    costs = await measure.cost_by_agents(folder, 5, 100, ROUNDS, tasks=100, chained=False)
    return [_cost_row("100 agents against 5, all busy", costs, 1.5)]


async def _measure_idle_rows(folder: Path) -> list[Row]:
    costs = await measure.cost_by_agents(folder, 5, 100, ROUNDS, tasks=10, chained=True)
    return [_cost_row("100 agents against 5, all but one idle", costs, 1.5)]


async def _measure_council_rows(folder: Path) -> list[Row]:
    """Six attempts and two reviews run at a time, with and without a council."""
    options = {"board": ("--count", "6"), "council": ("--count", "6", "--council")}
    board, council = [await measure.duration(folder / name, 30, 20, 5, *words) for name, words in options.items()]
    seconds = f"{council.seconds:.0f} s against {board.seconds:.0f} s; load average {os.getloadavg()[0]:.1f}"
    runs = f"{council.agent_runs} against {board.agent_runs}"
    return [
        Row("time for 30 tasks, with a council against without", council.seconds / board.seconds, 1.3, 1.1, seconds),
        Row("the same: runs of agents", council.agent_runs / board.agent_runs, 1, 1, runs),
    ]


def _cost_row(what: str, costs: Costs, limit: float) -> Row:
    seconds = f"{statistics.median(costs.large):.2f} s against {statistics.median(costs.small):.2f} s"
    detail = f"{seconds}; rounds {min(costs.ratios):.2f} to {max(costs.ratios):.2f}"
    return Row(f"CPU for one merged task, {what}", costs.ratio, limit, 1.2, detail)


_ROWS: dict[str, Callable[[Path], Awaitable[list[Row]]]] = {
    "good": _measure_good_rows,
    "bad": _measure_bad_rows,
    "mixed": _measure_mixed_rows,
    "evidence": _measure_evidence_rows,
    "changelog": _measure_changelog_rows,
    "board": _measure_board_rows,
    "plan": _measure_plan_rows,
    "busy": _measure_busy_rows,
    "idle": _measure_idle_rows,
    "council": _measure_council_rows,
}
NAMES = (*_ROWS, THROUGHPUT)


async def run_benchmark(names: Sequence[str], pools: Sequence[int], directory: Path) -> RunVerdict:
    """Measure the rows with these names, and print the tables. ``pools`` are the numbers of agents for throughput.

    Raises:
        ExpectationFailed: SWOOSH did not start, stopped merging, or merged the wrong work.
    """
    rows = list[Row]()
    comparisons = list[Comparison]()
    teller = ProgressPrinter()
    began = time.monotonic()
    for name in dict.fromkeys(names):
        teller.print_progress(f"{time.monotonic() - began:3.0f} s  {name}")
        if name == THROUGHPUT:
            comparisons = [await _compare_throughput(directory / name, agents) for agents in dict.fromkeys(pools)]
        else:
            rows += await _ROWS[name](directory / name)
    seconds = round(time.monotonic() - began)
    append("agents", {"rows": rows, "pace": PACE, "throughput": comparisons, "seconds": seconds})
    print("", *report(rows, comparisons), f"This took {seconds} s on {os.cpu_count()} cores.", sep="\n")
    return RunVerdict.HELD if all(row.holds for row in rows) else RunVerdict.VIOLATED


async def _compare_throughput(folder: Path, agents: int) -> Comparison:
    return Comparison(
        agents,
        batched=await measure.throughput(folder / f"{agents}-batched", agents, PACE, BATCHED),
        serial=await measure.throughput(folder / f"{agents}-serial", agents, PACE, SERIAL),
    )


def report(rows: Sequence[Row], comparisons: Sequence[Comparison]) -> list[str]:
    """Return the lines of two Markdown tables. One without figures is left out."""
    lines = []
    if rows:
        figures = [
            (row.title, *map(_format_number, (row.measured, row.limit, row.goal)), _format_verdict(row), row.detail)
            for row in rows
        ]
        lines += markdown_table(("", "measured", "upper limit", "goal", "reached", ""), "<>>><<", figures)
    if comparisons:
        head = ("agents", "tasks an hour", "serial queue", "times", "checks / tasks", "serial", "cores", "serial")
        lines += markdown_table(head, ">" * len(head), [_format_comparison(each) for each in comparisons])
        lines.append(f"An agent takes {PACE.work_seconds:g} s for a task, and the check {PACE.check_seconds:g} s.")
    return lines


def _format_verdict(row: Row) -> str:
    if row.measured <= row.goal:
        return "goal"
    return "limit" if row.holds else "NEITHER"


def _format_comparison(found: Comparison) -> tuple[str, ...]:
    both = found.batched, found.serial
    return (
        str(found.agents),
        *(f"{each.an_hour:,.0f}" for each in both),
        f"{found.batched.an_hour / found.serial.an_hour:.1f}",
        *(f"{each.check_runs} / {each.merged}" for each in both),
        *(f"{each.cores:.1f}" for each in both),
    )


def _format_number(value: float) -> str:
    return f"{value:.3g}"
