"""What happens to the nodes during a soak: every fault of chaos/plans, and what operators do meanwhile.

Each of them happens once in a round, in random order.
"""

from __future__ import annotations

import asyncio
import json
import random
import shutil
from collections.abc import Awaitable, Callable, Mapping

import msgspec

from chaos.live import disk
from chaos.live.nemesis import Nemesis
from chaos.live.plans import load, names
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import CUTS, LEAVES_DAMAGE, MOUNTED, Do, Step, To
from cluster.chaos.programs import Unfit, ordered
from cluster.runtime.children import PACKAGES
from swoosh.client import Key
from swoosh.principal import NODE_ROLES

NODES = 3
DEFAULT_RELEASE = "77dc4105"
RELEASE_FOLDER = "older-release"
"""Where a run unpacks the older release. The cluster is created by that release, since its nodes could not apply steps
of a newer statechart."""
BACKUP_SECONDS = 1_800.0
"""A backup takes only the time that busy nodes leave it, and the longer the history, the more."""
BESIDE = (
    Step(do=Do.SLOW, to=To.ANY, rate_kbit=1024, delay_ms=40),
    Step(do=Do.STOP_BROKER),
    Step(do=Do.KILL, to=To.FOLLOWER),
)
"""What happens together with other faults. A second dead node leaves no majority, so nothing else may be lost then."""


def steps() -> list[Step]:
    """Every fault of all plans once, and other ones that no plan has."""
    found = [
        msgspec.structs.replace(step, after=0.0, times=NODES if step.to is To.IN_TURN else 1)
        for name in names()
        for step in load(name).steps
    ]
    found += [Step(do=Do.STOP_BROKER, hold=10.0), Step(do=Do.DENY_LICENSE, hold=10.0), Step(do=Do.CERTIFICATE, days=-1)]
    return list({msgspec.json.encode(step): step for step in found}.values())


def beside(step: Step, chance: random.Random) -> Step | None:
    """A fault that can be there while ``step`` happens."""
    if step.do in LEAVES_DAMAGE | CUTS | MOUNTED or step.do is Do.FLAP or step.to in (To.ALL, To.MAJORITY, To.IN_TURN):
        return BESIDE[1] if step.do is not Do.STOP_BROKER else None
    return chance.choice([each for each in BESIDE if each.do is not step.do])


async def carry_out(nemesis: Nemesis, step: Step, other: Step | None) -> None:
    """Cause a fault, with another one around it if given.

    Stores that were set aside are deleted afterwards, or they would fill the disk within hours.
    """
    around = await nemesis.cause(other) if other else None
    try:
        for number in range(step.times):
            await nemesis.once(msgspec.structs.replace(step, settle=around is None), number)
    finally:
        if around:
            await nemesis.end(around)
    await nemesis.cluster.ready()
    for node in nemesis.cluster.nodes:
        await disk.in_thread(disk.tidy, nemesis.cluster.home(node))


# --- operators --------------------------------------------------------------------------------------------------------


async def _move_leadership(nemesis: Nemesis) -> None:
    cluster = nemesis.cluster
    leader = await cluster.ready()
    await asyncio.to_thread(ordered, "leader", "transfer", *cluster.addressed("admin", [leader]))


async def _renew_certificates(nemesis: Nemesis) -> None:
    cluster = nemesis.cluster
    homes = map(cluster.home, cluster.nodes)
    await asyncio.to_thread(ordered, "certs", "renew", *homes, "--authority", cluster.directory)


async def _renew_keys(nemesis: Nemesis) -> None:
    """One node after the other gets a new signing key and a new identity for its secrets. The old key is revoked."""
    cluster = nemesis.cluster
    admin, roles = cluster.addressed("admin"), [word for role in NODE_ROLES for word in ("--role", role)]
    listed = json.loads(await asyncio.to_thread(ordered, "identity", "list", "-o", "json", *cluster.addressed()))
    old = {each["Name"]: principal for principal, each in listed.items() if not each["Revoked"]}
    for number, node in enumerate(sorted(cluster.nodes)):
        home, new = cluster.home(node), cluster.directory / "new.pem"
        await asyncio.to_thread(ordered, "keys", "new", new)
        await asyncio.to_thread(ordered, "identity", "add", node, Key.load(new).principal, *roles, *admin)
        await asyncio.to_thread(ordered, "keys", "seal", new, "--into", home)
        new.unlink()
        (home / "new.pem.age").replace(home / "node.pem.age")
        await asyncio.to_thread(ordered, "keys", "rotate", home)
        await nemesis.once(Step(do=Do.STOP, to=To.IN_TURN, hold=0.0), number)
        nemesis.faults[-1].said = "to start with new keys"
        await asyncio.to_thread(ordered, "identity", "revoke", old[node], "--yes", *admin)


async def _restore_a_backup(nemesis: Nemesis) -> None:
    """Write a backup, verify it, make another cluster of it, and start that one beside the first."""
    cluster = nemesis.cluster
    place = cluster.directory.parent / "restored"
    place.mkdir()
    backup = place / "backup.tar.gz"
    node = cluster.addressed("admin", cluster.running[:1])
    await asyncio.to_thread(ordered, "snapshot", "save", backup, *node, timeout=BACKUP_SECONDS)
    await asyncio.to_thread(ordered, "verify", backup, timeout=BACKUP_SECONDS)
    other = await asyncio.to_thread(LiveCluster.create, place / "cluster", "--from-snapshot", str(backup), nodes=1)
    try:
        other.start()
        await other.ready()
    finally:
        other.close()
        await disk.in_thread(shutil.rmtree, place)


async def _change_versions(nemesis: Nemesis) -> None:
    """Every node goes back to an earlier release, one after the other, and then all return."""
    cluster = nemesis.cluster
    folder = cluster.directory.parent / RELEASE_FOLDER
    if not folder.exists():
        raise Unfit(f"the repository has no commit {DEFAULT_RELEASE}")
    for version, packages in (("the older release", folder), ("today's version", PACKAGES)):
        for number, node in enumerate(sorted(cluster.nodes)):
            cluster.versions[node] = packages
            await nemesis.once(Step(do=Do.STOP, to=To.IN_TURN, hold=0.0), number)
            nemesis.faults[-1].said = f"to start {version}"


OPERATORS: Mapping[str, Callable[[Nemesis], Awaitable[None]]] = {
    "move leadership": _move_leadership,
    "renew the certificates": _renew_certificates,
    "renew the keys": _renew_keys,
    "restore a backup beside it": _restore_a_backup,
    "go back to an earlier release, and return": _change_versions,
}
