"""Disrupts the nodes during a soak, with every fault of chaos/plans and with the routine tasks of operators.

Each disruption happens once in a round, in random order.
"""

import asyncio
import json
import random
import shutil
from collections.abc import Awaitable, Callable, Mapping

import msgspec

from chaos.live import disk
from chaos.live.nemesis import Nemesis
from chaos.live.plans import load, names
from chaos.live.tools import LAST_RELEASE
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import (
    DESTRUCTIVE_FAULTS,
    FILE_SYSTEM_FAULTS,
    PARTITION_FAULTS,
    FaultKind,
    FaultStep,
    FaultTarget,
)
from cluster.chaos.programs import UnsupportedOnMachine, run_swoosh_checked
from cluster.runtime.children import PACKAGE_ROOT
from swoosh.client import Key
from swoosh.principal import NODE_ROLES

NODES = 3
RELEASE_FOLDER = "older-release"
"""A run unpacks the older release into this folder.

That release creates the cluster, since its nodes could not apply transitions of a newer statechart.
"""
BACKUP_SECONDS = 1_800.0
"""A backup runs only while busy nodes have time to spare, and takes longer as the history grows."""
CONCURRENT_FAULTS = (
    FaultStep(do=FaultKind.SLOW, to=FaultTarget.ANY, rate_kbit=1024, delay_ms=40),
    FaultStep(do=FaultKind.STOP_BROKER),
    FaultStep(do=FaultKind.KILL, to=FaultTarget.FOLLOWER),
)
"""These faults may accompany another one. A second dead node leaves no majority, so no data may be lost then."""


def list_fault_steps() -> list[FaultStep]:
    """Return each fault of all plans once, and some further faults that no plan has."""
    found = [
        msgspec.structs.replace(step, after=0.0, times=NODES if step.to is FaultTarget.IN_TURN else 1)
        for name in names()
        for step in load(name).steps
    ]
    found += [
        FaultStep(do=FaultKind.STOP_BROKER, hold=10.0),
        FaultStep(do=FaultKind.DENY_LICENSE, hold=10.0),
        FaultStep(do=FaultKind.CERTIFICATE, days=-1),
    ]
    return list({msgspec.json.encode(step): step for step in found}.values())


def choose_concurrent_fault(step: FaultStep, rng: random.Random) -> FaultStep | None:
    """Choose a fault that may be active while ``step`` happens, or return None."""
    if (
        step.do in DESTRUCTIVE_FAULTS | PARTITION_FAULTS | FILE_SYSTEM_FAULTS
        or step.do is FaultKind.FLAP
        or step.to in (FaultTarget.ALL, FaultTarget.MAJORITY, FaultTarget.IN_TURN)
    ):
        return CONCURRENT_FAULTS[1] if step.do is not FaultKind.STOP_BROKER else None
    return rng.choice([each for each in CONCURRENT_FAULTS if each.do is not step.do])


async def inject_fault(nemesis: Nemesis, step: FaultStep, other: FaultStep | None) -> None:
    """Inject a fault. If ``other`` is given, that fault is active meanwhile.

    Stores that were set aside are deleted afterwards, or they would fill the disk within hours.
    """
    around = await nemesis.begin_fault(other) if other else None
    try:
        for number in range(step.times):
            await nemesis.run_step_once(msgspec.structs.replace(step, settle=around is None), number)
    finally:
        if around:
            await nemesis.end_fault(around)
    await nemesis.cluster.wait_until_ready()
    for node in nemesis.cluster.nodes:
        await disk.in_thread(disk.delete_damaged_stores, nemesis.cluster.get_node_directory(node))


# --- operators --------------------------------------------------------------------------------------------------------


async def _move_leadership(nemesis: Nemesis) -> None:
    cluster = nemesis.cluster
    leader = await cluster.wait_until_ready()
    await asyncio.to_thread(run_swoosh_checked, "leader", "transfer", *cluster.build_client_options("admin", [leader]))


async def _renew_certificates(nemesis: Nemesis) -> None:
    cluster = nemesis.cluster
    homes = map(cluster.get_node_directory, cluster.nodes)
    await asyncio.to_thread(run_swoosh_checked, "certs", "renew", *homes, "--authority", cluster.directory)


async def _renew_keys(nemesis: Nemesis) -> None:
    """Give each node in turn a new signing key and a new identity for its secrets, and revoke its old key."""
    cluster = nemesis.cluster
    admin = cluster.build_client_options("admin")
    roles = [word for role in NODE_ROLES for word in ("--role", role)]
    listed = json.loads(
        await asyncio.to_thread(run_swoosh_checked, "identity", "list", "-o", "json", *cluster.build_client_options())
    )
    old = {each["Name"]: principal for principal, each in listed.items() if not each["Revoked"]}
    for number, node in enumerate(sorted(cluster.nodes)):
        home = cluster.get_node_directory(node)
        new = cluster.directory / "new.pem"
        await asyncio.to_thread(run_swoosh_checked, "keys", "new", new)
        await asyncio.to_thread(run_swoosh_checked, "identity", "add", node, Key.load(new).principal, *roles, *admin)
        await asyncio.to_thread(run_swoosh_checked, "keys", "seal", new, "--into", home)
        new.unlink()
        (home / "new.pem.age").replace(home / "node.pem.age")
        await asyncio.to_thread(run_swoosh_checked, "keys", "rotate", home)
        await nemesis.run_step_once(FaultStep(do=FaultKind.STOP, to=FaultTarget.IN_TURN, hold=0.0), number)
        nemesis.faults[-1].said = "to start with new keys"
        await asyncio.to_thread(run_swoosh_checked, "identity", "revoke", old[node], "--yes", *admin)


async def _restore_a_backup(nemesis: Nemesis) -> None:
    """Write a backup, verify it, make another cluster of it, and start that one beside the first."""
    cluster = nemesis.cluster
    place = cluster.directory.parent / "restored"
    place.mkdir()
    backup = place / "backup.tar.gz"
    node = cluster.build_client_options("admin", cluster.running[:1])
    await asyncio.to_thread(run_swoosh_checked, "snapshot", "save", backup, *node, timeout=BACKUP_SECONDS)
    await asyncio.to_thread(run_swoosh_checked, "verify", backup, timeout=BACKUP_SECONDS)
    other = await asyncio.to_thread(
        LiveCluster.create_on_free_ports, place / "cluster", "--from-snapshot", str(backup), nodes=1
    )
    try:
        other.start()
        await other.wait_until_ready()
    finally:
        other.close()
        await disk.in_thread(shutil.rmtree, place)


async def _change_versions(nemesis: Nemesis) -> None:
    """Downgrade each node in turn to an earlier release, and then upgrade each one again."""
    cluster = nemesis.cluster
    folder = cluster.directory.parent / RELEASE_FOLDER
    if not folder.exists():
        raise UnsupportedOnMachine(f"the repository has no commit {LAST_RELEASE}")
    for version, packages in (("the older release", folder), ("today's version", PACKAGE_ROOT)):
        for number, node in enumerate(sorted(cluster.nodes)):
            cluster.versions[node] = packages
            await nemesis.run_step_once(FaultStep(do=FaultKind.STOP, to=FaultTarget.IN_TURN, hold=0.0), number)
            nemesis.faults[-1].said = f"to start {version}"


OPERATOR_TASKS: Mapping[str, Callable[[Nemesis], Awaitable[None]]] = {
    "move leadership": _move_leadership,
    "renew the certificates": _renew_certificates,
    "renew the keys": _renew_keys,
    "restore a backup beside it": _restore_a_backup,
    "go back to an earlier release, and return": _change_versions,
}
