"""Repeats a fault while the callers work, measures what they notice, and checks their history.

The verdict depends on the history and on failed calls. Times are shown beside their limits, and do not change it.
"""

import asyncio
import statistics
import time
from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from pathlib import Path

import msgspec

from chaos.live.run import fetch_node_dumps
from chaos.network_faults.callers import PROJECTS, BusyCallers
from chaos.network_faults.deployment import NODE_URLS, deploy
from chaos.network_faults.faults import FAULTS, LOST_NODE_FAULTS, ROLLING_RESTART, SERVICE_FAULTS, Experiment
from chaos.network_faults.isolation import run_isolated
from chaos.output import append, markdown_table
from cluster.chaos.checker.agreement import check_consistency
from cluster.chaos.programs import ExpectationFailed
from cluster.chaos.result import RunVerdict, list_accepted_attempts
from swoosh.client import Policy

SHOWN_FAILURES = 5
CALM_SECONDS = 2.0
"""Callers work this long before and after each fault. HAProxy takes a repaired node back within that time."""


class Settings(msgspec.Struct, frozen=True):
    """Describes a run. With ``is_direct``, the callers are given the three nodes instead of HAProxy."""

    times: int = 1
    seconds: float = 4.0
    is_direct: bool = False
    policy: Policy = Policy()
    pause_seconds: float = 0.0


class Result(msgspec.Struct, frozen=True):
    """Holds the measures of one fault, with a value for each repetition. These include the time after the repair."""

    fault: str
    settings: Settings
    calls: int
    seconds_without_write: list[float]
    longest_call_seconds: list[float]
    catch_up_ratios: list[float]
    sdk_return_seconds: list[float]
    plain_return_seconds: list[float]
    failed_calls: list[str]
    violations: list[str]

    @property
    def ending(self) -> RunVerdict:
        """Return the verdict."""
        return RunVerdict.VIOLATED if self.violations or self.failed_calls else RunVerdict.HELD


async def measure_fault(fault: str, settings: Settings, directory: Path) -> Result:
    """Run a fault on a new cluster in an empty directory. Call this through `run_isolated`."""
    async with deploy(directory, uses_haproxy=fault not in SERVICE_FAULTS) as deployment:
        cluster = deployment.cluster
        done = asyncio.Event()
        endpoints = list(NODE_URLS.values()) if settings.is_direct else [deployment.balancer_url]
        callers = BusyCallers(endpoints, cluster.load_key("operator"), settings.policy, settings.pause_seconds)
        run = Experiment(deployment, callers, settings.seconds)
        starts = []
        violations = []
        working = asyncio.create_task(callers.run(done))
        try:
            await run.expect_writes(CALM_SECONDS)
            for _ in range(settings.times):
                starts.append(time.monotonic())
                await FAULTS[fault](run)
                await cluster.wait_until_ready()
                await run.expect_writes(CALM_SECONDS)
        except ExpectationFailed as error:
            violations.append(str(error))
        finally:
            done.set()
            await working
        periods = list(pairwise([*starts, time.monotonic()]))
        history = callers.journal.events
        dumps = {
            node: {name: dump[name] for name in PROJECTS} for node, dump in (await fetch_node_dumps(cluster)).items()
        }
        violations += map(str, check_consistency(history, dumps, converged=True).violations)
    pauses = list(pairwise(sorted(write.end for write in list_accepted_attempts(history))))
    return Result(
        fault=fault,
        settings=settings,
        calls=len(callers.calls),
        seconds_without_write=[_find_longest(pauses, *period) for period in periods],
        longest_call_seconds=[_find_longest(callers.calls, *period) for period in periods],
        catch_up_ratios=run.catch_up_ratios,
        sdk_return_seconds=run.sdk_return_seconds,
        plain_return_seconds=run.plain_return_seconds,
        failed_calls=callers.failures,
        violations=violations,
    )


def _find_longest(spans: Sequence[tuple[float, float]], since: float, until: float) -> float:
    return max((end - start for start, end in spans if since <= end < until), default=until - since)


def format_result(result: Result) -> str:
    """Format the measures beside their limits and goals, and the verdict."""
    has_limits = result.fault in LOST_NODE_FAULTS
    if has_limits:
        pause_limits = ("3.5", "1.5")
    elif result.fault == ROLLING_RESTART:
        pause_limits = ("1.5", "0.5")
    else:
        pause_limits = ("", "")
    measures: list[tuple[str, Sequence[float], tuple[str, str]]] = [
        ("seconds without an accepted write", result.seconds_without_write, pause_limits),
        ("seconds of the longest call", result.longest_call_seconds, ("5", "2") if has_limits else ("", "")),
        ("seconds from the balancer's drop until the SDKs are served", result.sdk_return_seconds, ("2", "1")),
        ("the same for a plain caller with keep-alive", result.plain_return_seconds, ("2", "1")),
        ("bytes sent to catch up, against the entries", result.catch_up_ratios, ("1.5", "1.1")),
    ]
    rows = [
        [name, f"{statistics.median(values):.2f}", f"{max(values):.2f}", *limits]
        for name, values, limits in measures
        if values
    ]
    rows.append([f"failed calls of {result.calls:,}", "", str(len(result.failed_calls)), "0", "0"])
    table = markdown_table([result.fault, "median", "worst", "limit", "goal"], "<>>>>", rows)
    return "\n".join(
        [*table, *result.failed_calls[:SHOWN_FAILURES], *result.violations, f"{result.fault}: {result.ending.name}\n"]
    )


async def run_network_faults(faults: Sequence[str], settings: Settings, directory: Path) -> RunVerdict:
    """Run each of the faults, or else all, and print the results."""
    endings = []
    for fault in dict.fromkeys(faults or FAULTS):
        (directory / fault).mkdir()
        result = await run_isolated(partial(measure_fault, fault, settings, directory / fault))
        append("network-faults", result)
        print(format_result(result), flush=True)
        endings.append(result.ending)
    return max(endings)
