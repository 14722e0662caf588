"""Runs scenarios on real nodes. Each starts a cluster, puts it under load or faults, and measures or checks it.

Results are printed and added to out/. Exit code 0: every guarantee held. 1: one was broken. 3: the run proves nothing.
"""

import argparse
import asyncio
import gc
import math
import os
import random
import shutil
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import msgspec
import uvloop

from chaos import member_changes, replay
from chaos.acceptance import scenario as acceptance
from chaos.bench import (
    agents,
    audit,
    blocking,
    commands,
    core,
    floods,
    large_steady,
    memory,
    pages,
    restore,
    retention,
    steady,
    take,
    throughput,
    workspaces,
)
from chaos.demo import book, dashboards
from chaos.live import beats, failover, faults, fuzz, growth, rehearsal
from chaos.live.disk import RUN_PREFIX
from chaos.live.plans import load, names
from chaos.live.run import RUN, judge_kept_run, run_fault_plan
from chaos.live.tools import LAST_RELEASE
from chaos.network_faults import scenario as network_faults
from chaos.network_faults.faults import FAULTS as NETWORK_FAULTS
from chaos.output import append, report_chaos_result
from chaos.power import scenario as power
from chaos.power.disk import MKFS_COMMANDS
from chaos.scratch_user import become_scratch_user
from chaos.slow_parts import background_jobs
from chaos.slow_parts import scenario as slow_parts
from chaos.slow_parts.conditions import Condition
from chaos.soak import scenario as soak
from chaos.whoosh_traffic import council_scenario as whoosh_councils
from chaos.whoosh_traffic import scenario as whoosh_traffic
from cluster.chaos.plan import InvalidChaosPlan
from cluster.chaos.programs import ExpectationFailed, UnsupportedOnMachine
from cluster.chaos.result import RunVerdict

Options = argparse.Namespace
UVLOOP_SCENARIOS = ("bench", "floods", "pages", "retention", "steady")
"""The load generators of these scenarios must use little processor time.

So they run on uvloop, which the others avoid because it fails on child processes that end early. Loaded modules are
frozen, or garbage collection would count as latency.
"""


def main() -> int:
    """Parse the arguments and run the scenario in a temporary directory."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    options = _build_parser().parse_args()
    directory = Path(tempfile.mkdtemp(prefix=f"{RUN_PREFIX}{os.getpid()}-"))
    try:
        if options.scenario not in UVLOOP_SCENARIOS:
            return asyncio.run(_run_and_report(options, directory))
        gc.freeze()
        return uvloop.run(_run_and_report(options, directory))
    except InvalidChaosPlan as error:
        print(error, file=sys.stderr)
        return 2
    except UnsupportedOnMachine as reason:
        print(reason, file=sys.stderr)
        return RunVerdict.INVALID
    except ExpectationFailed as error:
        print(error, file=sys.stderr)
        return RunVerdict.VIOLATED
    except KeyboardInterrupt:
        return 0 if options.scenario == "dashboards" else 130  # the only way to end it
    finally:
        if options.keep:
            print(f"logs, stores and all else of this run are in {directory}")
            if (directory / RUN).exists():
                print(f"judge the run once more: python -m chaos judge {directory}")
        else:
            shutil.rmtree(directory, ignore_errors=True)


async def _run_and_report(options: Options, directory: Path) -> RunVerdict:
    """Run a scenario, and return its verdict. If the scenario returns a result, also print and save that result."""
    result = await options.run(options, directory)
    if result is None or isinstance(result, RunVerdict):
        return result or RunVerdict.HELD
    append(options.scenario, result)
    print(msgspec.json.format(msgspec.json.encode(result)).decode())
    ending: RunVerdict = getattr(result, "ending", RunVerdict.HELD)
    print(f"{options.scenario}: {ending.name}")
    return ending


async def _run_or_list_plans(options: Options, directory: Path) -> RunVerdict:
    if not options.name:
        for name in names():
            print(f"  {name:<18} {load(name).why}")
        return RunVerdict.HELD
    plan = load(options.name)
    seed = random.randrange(10**6) if options.seed is None else options.seed
    print(f"{plan.name}, seed {seed}: {plan.why}", flush=True)
    result = await run_fault_plan(plan, directory, seed=seed, proxies=options.proxies)
    return report_chaos_result(result)


async def _take_screenshots(options: Options, directory: Path) -> RunVerdict:
    from chaos.demo import screenshots  # it needs Playwright

    return await screenshots.take_screenshots(options.into, directory)


async def _measure_page_speed(options: Options, directory: Path) -> RunVerdict:
    from chaos.bench import page_speed  # it needs Playwright

    return await page_speed.run_benchmark(options.only, options.rounds, directory, options.clusters or directory)


async def _judge_kept_run(options: Options, directory: Path) -> RunVerdict:
    result = judge_kept_run(options.kept)
    if result.plan.name == soak.NAME:
        return soak.judge_and_report(result, options.kept, again=True)
    return report_chaos_result(result, again=options.kept)


async def _run_soak(options: Options, directory: Path) -> RunVerdict:
    try:
        hours = options.hours if options.minutes is None else options.minutes / 60
        ending = await soak.run_soak(
            hours, options.seed, directory, proxies=options.proxies, calm=options.calm, release=options.release
        )
    except UnsupportedOnMachine:
        raise
    except Exception:
        options.keep = True
        raise
    options.keep |= ending is not RunVerdict.HELD
    return ending


def parse_kept_run(text: str) -> Path:
    """Return the directory of a finished run that was kept."""
    if not (Path(text) / RUN).is_file():
        raise argparse.ArgumentTypeError(
            f"{text} has no {RUN}, which a run writes at its end; choose one that was kept"
        )
    return Path(text)


def parse_count(text: str) -> int:
    """Parse a count of at least one. A run of nothing would find nothing."""
    if (count := int(text)) < 1:
        raise ValueError
    return count


def parse_duration(text: str) -> float:
    """Parse a duration above zero."""
    if not 0 < (duration := float(text)) < math.inf:
        raise ValueError
    return duration


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m chaos", description=__doc__)
    parser.set_defaults(keep=False)
    scenarios = parser.add_subparsers(dest="scenario", required=True)

    def add_scenario(
        name: str, run: Callable[[Options, Path], Awaitable[Any]], help: str
    ) -> Callable[..., argparse.Action]:
        """Add a scenario, a function of its options and an empty directory. Return the function that adds an option."""
        one = scenarios.add_parser(name, help=help)
        one.set_defaults(run=run)
        return one.add_argument

    option = add_scenario(
        "plans", _run_or_list_plans, "faults from chaos/plans while callers propose; without a name, a list"
    )
    option("name", nargs="?", default="")
    option("--seed", type=int, help="repeats the choices of a run, not its timing")
    option("--proxies", action="store_true", help="loopback proxies even where namespaces would do")
    option("--keep", action="store_true", help="keep the directory with logs, stores and history.jsonl")
    option = add_scenario(
        "acceptance",
        lambda o, d: acceptance.check_acceptance(o.transitions, o.seed, d),
        "are the brief's criteria met?",
    )
    option("--transitions", type=parse_count, default=10_000)
    option("--seed", type=int, default=random.randrange(10**6), help="repeats the choices of a run, not its timing")
    option("--keep", action="store_true", help="keep the directory with logs, stores and history.jsonl")
    option = add_scenario("soak", _run_soak, "hours of mixed load while everything breaks")
    option("--hours", type=parse_duration, default=2.0)
    option("--minutes", type=parse_duration, help="instead of --hours")
    option("--release", default=LAST_RELEASE, help="the commit that nodes are downgraded to; default: %(default)s")
    option("--calm", action="store_true", help="nothing breaks, so that processes live long: does anything grow?")
    option("--seed", type=int, default=0)
    option("--proxies", action="store_true", help="loopback proxies even where namespaces would do")
    option("--keep", action="store_true", help="keep logs, stores and history.jsonl also if it holds")
    option = add_scenario("judge", _judge_kept_run, "a run that was kept, once more: from its files, without a cluster")
    option("kept", type=parse_kept_run, metavar="DIRECTORY")
    option = add_scenario(
        "power-cuts",
        lambda o, d: power.run_power_cuts(o.times, o.seconds, o.seed, o.on or [*MKFS_COMMANDS], d, lying=o.lying),
        "what is left of a store when its disk loses power?",
    )  # fmt: skip
    option("--times", type=parse_count, default=1000, help="how often power is lost")
    option("--seconds", type=float, default=30.0, help="how long each node is busy")
    option("--seed", type=int, default=0)
    option("--on", choices=MKFS_COMMANDS, action="append", help="the file system; default: each")
    option("--lying", action="store_true", help="the disk ignores flushes, so the run has to fail")
    option = add_scenario(
        "background-jobs",
        lambda o, d: background_jobs.measure_background_jobs(o.syncs or background_jobs.SYNCS_MS, d),
        "how long do a backup and an erasure take under full load?",
    )
    option("syncs", nargs="*", help="the milliseconds of each node's syncs, the leader's first, such as 60,5,5")
    option = add_scenario(
        "faults", lambda o, d: faults.print_fault_table(o.name, d), "what `swoosh status` shows after each fault"
    )
    option("name", nargs="*", help="measure only these faults")
    option = add_scenario(
        "beats", lambda o, d: beats.check_windows(o.beats, beats.SCORE, d), "do nodes keep the windows of a broker?"
    )
    option("--beats", type=parse_count, default=500)
    add_scenario(
        "members",
        lambda o, d: member_changes.measure_member_changes(d),
        "how long do writes pause when the members change?",
    )
    option = add_scenario(
        "failover", lambda o, d: failover.measure_failover(o.fault, o.times, d), "what do callers notice?"
    )
    option("--fault", choices=failover.FAULTS, default="kill")
    option("--times", type=parse_count, default=10)
    option = add_scenario(
        "slow-parts",
        lambda o, d: slow_parts.measure_slow_parts(o.condition, [*map(slow_parts.System, o.system)], o.seconds, d),
        "what do callers notice of slow disks, links and processors?",
    )
    option("--condition", nargs="+", default=slow_parts.CONDITIONS, help=Condition.__doc__)
    option(
        "--system",
        choices=[*map(str, slow_parts.System)],
        nargs="+",
        default=["swoosh", "etcd"],
        help="haproxy is SWOOSH behind HAProxy",
    )
    option("--seconds", type=parse_duration, default=30.0, help="how long each condition lasts")
    option("--keep", action="store_true", help="keep the directory with logs and stores")
    option = add_scenario(
        "network-faults",
        lambda o, d: network_faults.run_network_faults(
            o.fault, network_faults.Settings(o.times, o.seconds, o.direct), d
        ),
        "what do callers notice of silent nodes, links and name servers?",
    )
    option("--fault", choices=NETWORK_FAULTS, nargs="+", default=[], help="default: all")
    option("--times", type=parse_count, default=3)
    option("--seconds", type=parse_duration, default=4.0, help="how long a fault lasts at least")
    option("--direct", action="store_true", help="give the callers the three nodes instead of HAProxy")
    option("--keep", action="store_true", help="keep the directory with logs and stores")
    option = add_scenario(
        "growth",
        lambda o, d: growth.measure_growth(o.nodes, o.transitions, o.generated, d),
        "what does a long history cost?",
    )
    option("--nodes", type=int, default=3)
    option("--transitions", type=parse_count, default=100_000)
    option("--generated", type=int, metavar="PROJECTS", help="write them into one stopped node's store")
    option = add_scenario(
        "fuzz", lambda o, d: fuzz.fuzz_api(o.each, o.seed, d), "requests generated from the API description"
    )
    option("--each", type=parse_count, default=10, help="generated requests for each operation and node")
    option("--seed", type=int, default=1)
    add_scenario(
        "rehearsal",
        lambda o, d: rehearsal.rehearse_replacement(d, say=print),
        "replace a simulated WHOOSH part by part",
    )
    option = add_scenario(
        "whoosh-traffic", lambda o, d: whoosh_traffic.run_issue_traffic(whoosh_traffic.SIZES[o.size], o.seed, d),
        "a forge and many agents use WHOOSH's routes, while leaders are killed",
    )  # fmt: skip
    option("--size", choices=whoosh_traffic.SIZES, default="full")
    option("--seed", type=int, default=0, help="chooses the issues and the bursts")
    option("--keep", action="store_true", help="keep logs and stores")
    option = add_scenario(
        "whoosh-councils", lambda o, d: whoosh_councils.run_council_traffic(whoosh_councils.SIZES[o.size], o.seed, d),
        "councils of WHOOSH's agents work through two cycles in tidal windows, while leaders are killed",
    )  # fmt: skip
    option("--size", choices=whoosh_councils.SIZES, default="full")
    option("--seed", type=int, default=0, help="chooses the agents' roles, tasks and times")
    option("--keep", action="store_true", help="keep logs, stores and repositories")
    option = add_scenario(
        "bench", lambda o, d: throughput.run_benchmark(o.only, o.rounds, o.seconds, o.pairs, d, o.release),
        "rates of the SDK's requests, beside Restate and etcd and on each path into a cluster",
    )  # fmt: skip
    parts = [part.value for part in throughput.Part]
    option("--only", choices=parts, nargs="+", default=parts, help="measure only these parts; default: all")
    option("--rounds", type=parse_count, default=5, help="rounds in which the systems take turns")
    option("--seconds", type=parse_duration, default=1.5, help="length of one system's turn")
    option("--pairs", type=parse_count, default=90, help="pairs of turns of the SDK's and bare requests")
    option("--release", default=LAST_RELEASE, help="the commit with which the CPU time is compared")
    option = add_scenario("browser", _measure_page_speed, "how soon does the page show a change, or something large?")
    option("--only", choices=("board", "operators"), help="measure only the board's or the operators' views")
    option("--clusters", type=Path, help="keep the filled clusters in this directory, and use those that are there")
    option("--rounds", type=parse_count, default=5, help="the medians of so many rounds are reported")
    option = add_scenario(
        "pages", lambda o, d: pages.run_benchmark(o.pages, o.rounds, o.seconds, d), "what do open pages cost?"
    )
    option("--pages", type=int, default=50)
    option("--rounds", type=int, default=7, help="pairs of measurements; the median loss is reported")
    option("--seconds", type=float, default=5.0, help="length of one measurement")
    option = add_scenario(
        "blocking", lambda o, d: blocking.run_benchmark(o.share, o.seconds, o.clusters or d),
        "which route or job holds a full node's event loop longest?",
    )  # fmt: skip
    option("--share", type=float, default=1.0, help="of the full sizes, such as 10,000 projects")
    option("--seconds", type=parse_duration, default=10.0, help="how long the node is left to its background jobs")
    option("--clusters", type=Path, help="keep the filled clusters in this directory, and use those that are there")
    option = add_scenario(
        "large", lambda o, d: large_steady.run_benchmark(o.share, o.minutes * 60, d),
        "do three full nodes keep their leader, and answer as quickly as empty ones?",
    )  # fmt: skip
    option("--share", type=float, default=1.0, help="of the full sizes, such as 10,000 projects")
    option("--minutes", type=float, default=10.0)
    option("--keep", action="store_true", help="keep logs and stores")
    option = add_scenario(
        "steady", lambda o, d: steady.run_benchmark(o.minutes * 60, d), "a load that comes at its own pace"
    )
    option("--minutes", type=float, default=10.0)
    option("--keep", action="store_true", help="keep logs and stores")
    option = add_scenario(
        "retention",
        lambda o, d: retention.run_benchmark(o.pairs, o.seconds, o.minutes + 1, d),
        "what does removal cost?",
    )
    option("--pairs", type=parse_count, default=6, help="pairs of turns without and with removal")
    option("--seconds", type=parse_duration, default=15.0, help="length of one turn")
    option("--minutes", type=parse_count, default=3, help="for how long the live data is watched after that")
    option("--keep", action="store_true", help="keep logs, stores and the archive")
    option = add_scenario(
        "floods", lambda o, d: floods.run_benchmark(o.flood, o.rounds, d), "what one flood costs all other callers"
    )  # fmt: skip
    option("--flood", choices=floods.FLOODS, nargs="+", default=list(floods.FLOODS), help="only these; default: all")
    option("--rounds", type=parse_count, default=5, help="the median round is reported")
    option = add_scenario(
        "workspaces", lambda o, d: workspaces.run_benchmark(o.repository, o.rounds, d), "how soon do agents start?"
    )
    option("--repository", type=Path, help="it is only read; default: a generated one with 5,000 files")
    option("--rounds", type=parse_count, default=9, help="the medians of so many rounds are reported")
    option = add_scenario(
        "agents", lambda o, d: agents.run_benchmark(o.row or agents.NAMES, o.agents, d), "what does a merged task cost?"
    )
    option("--row", choices=agents.NAMES, nargs="+", help="measure only these; default: all")
    option("--agents", type=parse_count, nargs="+", default=agents.POOLS, help="the pools of the row throughput")
    option("--keep", action="store_true", help="keep the repositories and the logs")
    option = add_scenario(
        "commands", lambda o, d: commands.run_benchmark(o.rounds, d), "how much CPU do everyday commands take?"
    )
    option("--rounds", type=parse_count, default=9)
    option = add_scenario(
        "memory", lambda o, d: memory.run_benchmark(o.projects, d), "do old projects take a leader's memory?"
    )
    option("--projects", type=parse_count, default=3_000)
    option = add_scenario(
        "restore", lambda o, d: restore.run_benchmark(o.megabytes, d), "how much memory does a restore take?"
    )
    option("--megabytes", type=parse_count, default=500, help="the least size of the backup")
    option = add_scenario(
        "audit", lambda o, d: audit.run_benchmark(o.merges, d), "how long does it take to verify a long history?"
    )
    option("--merges", type=parse_count, default=10_000)
    option = add_scenario(
        "take", lambda o, d: take.run_benchmark(o.tasks, d), "does taking ten times the tasks cost ten times as much?"
    )
    option("--tasks", type=parse_count, default=100, help="the smaller number")
    add_scenario("core", lambda o, d: core.run_benchmark(), "microseconds per transition without disk and network")
    add_scenario("screenshots", _take_screenshots, "the manual's pictures of the page, taken from the sample")(
        "--into", type=Path, default=Path("docs")
    )
    add_scenario(
        "book", lambda o, d: book.run_book_demo(d), "agents write a small book together, while much goes wrong"
    )
    option = add_scenario(
        "replay", lambda o, d: replay.replay_commits(o.repository, o.range, o.seed, d),
        "agents rebuild a range of commits from tasks in a random order",
    )  # fmt: skip
    option("--repository", type=Path, default=Path(), help="it is only read; default: the one you are in")
    option("--range", default="HEAD~40..HEAD", metavar="START..END", help="default: the last 40 commits")
    option("--seed", type=int, default=0, help="shuffles the tasks")
    option("--keep", action="store_true", help="keep the scratch clone and the logs")
    add_scenario(
        "dashboards", lambda o, d: dashboards.run_dashboards_demo(d), "three busy nodes with Prometheus and Grafana"
    )
    return parser


if __name__ == "__main__":
    become_scratch_user()
    sys.exit(main())
