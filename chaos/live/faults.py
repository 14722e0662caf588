"""Prints a table of what `swoosh status` shows after each common fault, measured on three real nodes.

Each fault is caused as it happens to an operator. Then another node is asked what `swoosh status` shows, until it names
the fault; then its cause ends, and the time until all is well again is taken. Nothing in the table is written by hand
but the names of faults, endings and pages.
"""

import asyncio
import re
import sys
import time
from pathlib import Path
from typing import NamedTuple

from chaos.live.nemesis import HOUR_MS, Nemesis
from chaos.live.run import prepare_cluster
from cluster.chaos.faults import InjectedFault
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget, Plan, StoreFileKind
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.cli.operations.health_survey import ClusterHealth, fetch_health_of_endpoints, fetch_member_reports
from cluster.cli.operations.inspect import STATUS_TIMEOUT_SECONDS
from cluster.runtime.exits import ExitCode

HEAD = """# Faults

This table helps operators recognise a fault. Each row is a fault that `make faults` caused in a cluster of three real
nodes on this machine. It shows what `swoosh status` reported when another node was asked, in the
column PROBLEM or as its overall verdict. If the faulty node exited, the row also has its exit code. The last column
links to the steps for recovery.

| fault | `swoosh status` shows | shown after | healthy again | what to do |
|---|---|---|---|---|
"""
DISK_MB = 400


class Row(NamedTuple):
    """Describes a row of the table. The other node's report must contain ``names``, which by default is empty."""

    name: str
    step: FaultStep
    ending: str
    help: str
    names: str = ""


def _build_row(
    name: str,
    do: FaultKind,
    ending: str,
    help: str,
    names: str = "",
    to: FaultTarget = FaultTarget.FOLLOWER,
    **how: object,
) -> Row:
    return Row(name, FaultStep(do=do, to=to, **how), ending, help, names)  # type: ignore[arg-type]


STARTS = "a-node-does-not-start"
CLOCKS = "a-clock-is-wrong"
CERTIFICATES = "a-certificate-expires"
STORES = "a-store-is-damaged-or-too-old"
LOST = "a-machine-is-lost"
DISKS = "a-disk-is-slow-or-full"
ROWS = (
    _build_row("a follower is killed", FaultKind.KILL, "it is started again", STARTS),
    _build_row("the leader is killed", FaultKind.KILL, "it is started again", STARTS, to=FaultTarget.LEADER),
    _build_row("a follower freezes", FaultKind.PAUSE, "it resumes", "no-leader"),
    _build_row("the leader freezes", FaultKind.PAUSE, "it resumes", "no-leader", to=FaultTarget.LEADER),
    _build_row("two nodes are killed", FaultKind.KILL, "both are started again", "no-leader", to=FaultTarget.MAJORITY),
    _build_row("a node is cut off", FaultKind.ISOLATE, "it is reconnected", "no-leader"),
    _build_row("a clock is an hour ahead", FaultKind.CLOCK, "it is corrected", CLOCKS, "clock of", offset_ms=HOUR_MS),
    _build_row(
        "all clocks jump an hour ahead",
        FaultKind.CLOCK,
        "they are corrected",
        CLOCKS,
        to=FaultTarget.ALL,
        offset_ms=HOUR_MS,
    ),
    _build_row("a disk is nearly full", FaultKind.LOW_DISK, "it has space", DISKS, "low disk"),
    _build_row("a disk becomes read-only", FaultKind.READ_ONLY, "it is mounted again", DISKS),
    _build_row("a certificate expires in 20 days", FaultKind.CERTIFICATE, "it is renewed", CERTIFICATES, "expires"),
    _build_row("a certificate has expired", FaultKind.CERTIFICATE, "it is renewed", CERTIFICATES, "expired", days=-2),
    _build_row(
        "a file of a store is damaged",
        FaultKind.FLIP,
        "`--rejoin`",
        STORES,
        file=StoreFileKind.CURRENT,
        ends_with=("DAMAGED",),
    ),
    _build_row("a store is gone", FaultKind.WIPE, "`--rejoin`", STORES, ends_with=("MISCONFIGURED",)),
    _build_row(
        "an old copy of a store is restored", FaultKind.ROLL_BACK, "`--rejoin`", STORES, ends_with=("ROLLED_BACK",)
    ),
    _build_row("a machine is lost and replaced", FaultKind.REPLACE, "`member replace`", LOST, "not accepted"),
    _build_row(
        *("a certificate is another node's", FaultKind.WRONG_CERTIFICATE, "it is renewed", STARTS),
        ends_with=("MISCONFIGURED",),
    ),
    _build_row(
        "another program has the port", FaultKind.TAKE_PORT, "it has exited", STARTS, ends_with=("UNAVAILABLE",)
    ),
    _build_row(
        "the broker of beats dies",
        FaultKind.STOP_BROKER,
        "it is started again",
        "windows-stay-closed",
        to=FaultTarget.LEADER,
    ),
    _build_row("the license is denied", FaultKind.DENY_LICENSE, "it is active again", "the-license"),
)


def choose_observer(cluster: LiveCluster, fault: InjectedFault) -> str:
    """Return the node to ask about the others. If possible, that is a node without the fault."""
    return min(cluster.nodes, key=lambda node: node in fault.nodes)


async def fetch_reported_problem(cluster: LiveCluster, fault: InjectedFault, names: str = "") -> str | None:
    """Return what another node reports about the fault, or None until that report contains ``names``."""
    asked = [cluster.nodes[choose_observer(cluster, fault)]]
    found, (members, _) = await asyncio.gather(
        fetch_health_of_endpoints(asked, STATUS_TIMEOUT_SECONDS), fetch_member_reports(asked, STATUS_TIMEOUT_SECONDS)
    )
    if (
        found.overall_health is ClusterHealth.NO_LEADER
        and len(fault.nodes) > 1
        and not set(fault.nodes) & set(cluster.running)
    ):
        return "NO MAJORITY"
    said: str | None = members.get(fault.nodes[0], {}).get("trouble")
    if said is None or names not in said:
        return None
    if not said.startswith("cannot be reached"):
        return re.sub(r"127\.0\.0\.1:\d+", "HOST:PORT", said)
    return "cannot be reached: certificate has expired" if "expired" in said else "cannot be reached"


async def has_recovered(cluster: LiveCluster, fault: InjectedFault) -> bool:
    """Return whether every node is healthy, and the observing node reports no problem."""
    is_healthy = (await cluster.fetch_all_status_reports()).overall_health is ClusterHealth.HEALTHY
    return is_healthy and await fetch_reported_problem(cluster, fault) is None


async def measure_fault(nemesis: Nemesis, row: Row) -> str:
    """Cause one fault and return its line of the table.

    Raises:
        UnsupportedOnMachine: this machine cannot do that.
    """
    cluster = nemesis.cluster
    fault = await nemesis.begin_fault(row.step)
    said = await cluster.wait_for(row.name, lambda: fetch_reported_problem(cluster, fault, row.names))
    after = time.monotonic() - fault.start
    if fault.wrong:
        said = f"{said}; {fault.wrong}"
    ending = "".join(f"; it exits with {int(ExitCode[code])}" for code in fault.exits.values())
    began = time.monotonic()
    await nemesis.end_fault(fault)
    await cluster.wait_for("all to be well", lambda: has_recovered(cluster, fault))
    healed = time.monotonic() - began
    place = f"[steps](docs/troubleshooting.md#{row.help})"
    return f"| {row.name} | {said}{ending} | {after:.0f} s | {healed:.0f} s after {row.ending} | {place} |"


async def print_fault_table(names: list[str], directory: Path) -> None:
    """Measure every fault, or only those with these names, and print the table."""
    print(HEAD, end="", flush=True)
    plan = Plan(why="What an operator sees.", steps=tuple(row.step for row in ROWS), disk_mb=DISK_MB)
    async with prepare_cluster(plan, directory) as nemesis:
        nemesis.cluster.start()
        for row in [row for row in ROWS if not names or row.name in names]:
            try:
                print(await measure_fault(nemesis, row), flush=True)
            except UnsupportedOnMachine as reason:
                print(f"{row.name} was not measured: {reason}", file=sys.stderr)
