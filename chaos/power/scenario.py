"""Implements ``make power-cuts``, which checks a node's store after a thousand power cuts on a recorded disk.

One node runs alone, so what it acknowledges is on no other disk. It starts for the first time, is busy, takes
snapshots, erases projects, and is killed and restarted on the way. Then its disk is built as it may be after a power
cut at a random moment, again and again. Each time the store must open, and have every step that was acknowledged by
then. Some of these stores are also verified to the last byte, and some are served by a node that callers query.

As many further states also have one damaged file (damage.py). Such a node must have every acknowledged step, or refuse
to start. After a refusal, the salvage must give a store that verifies, and must not deny a loss. Only the loss of the
steps of the node's last two seconds may go unnoticed. Those states are counted by their kind.
"""

import asyncio
import bisect
import math
import random
import shutil
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from enum import StrEnum
from itertools import count
from pathlib import Path
from typing import NamedTuple

from chaos.live import LiveCluster
from chaos.live.disk import run, unmount
from chaos.output import append
from chaos.power.damage import damage_a_file
from chaos.power.disk import SECTOR_BYTES, RecordedDisk, build_images_after_cuts, mount_image, read_writes
from cluster import config
from cluster.chaos.programs import UnsupportedOnMachine
from cluster.chaos.result import RunVerdict
from cluster.integrity import store_files
from cluster.integrity.salvage import Loss, SalvageRefused, salvage_store
from cluster.raft.journal import Journal
from cluster.runtime.exits import ExitCode
from cluster.runtime.randomness import SystemEntropy
from cluster.storage.kv import RocksKeyValue
from cluster.storage.snapshot_digests import SnapshotDamaged, check_digests
from cluster.storage.snapshots import MANIFEST_FILE_NAME
from cluster.storage.sync_marker import FileSyncMarker
from swoosh.client.answers import Accepted, ClientError

CALLERS = 8
CALL_PAUSE_SECONDS = 0.15
"""The pause keeps the store small, since each damaged state is read to its last byte."""
SNAPSHOT_INTERVAL_SECONDS = 5.0
ERASURE_SECONDS = 3.0
QUIET_SECONDS = 3.0
UNNOTICED_SECONDS_MAX = 2.0
VERIFY_EVERY, SERVE_EVERY = 20, 50
"""One store in VERIFY_EVERY is also verified to the last byte, and one in SERVE_EVERY is served by a node."""
ACKNOWLEDGED_STEPS_MIN = 100
"""A record with fewer acknowledged steps proves nothing."""


class Recovery(StrEnum):
    """Says what became of a store with a damaged file."""

    COMPLETE = "has every acknowledged step"
    SALVAGED = "is refused, and salvaged with every acknowledged step"
    SALVAGED_IN_PART = "is refused, and salvaged without the steps from the damage on"
    NEEDS_OTHER_COPY = "is refused, and needs another node or a backup"
    LIKE_TORN_WRITE = "has lost steps of the node's last two seconds unnoticed"
    FAULT = "FAULT"


class RecoveryFault(Exception):
    """Says how a store with a damaged file has broken a guarantee."""


class Step(NamedTuple):
    """Records a step that was acknowledged when the disk's record was ``position`` long. ``entry`` is its log index."""

    position: int
    at: float
    entry: int
    project: str
    key: str
    state: str


class Recording(NamedTuple):
    """Describes a node's run on a recorded disk, whose record was ``start`` bytes long when the store was created.

    From ``killed_at`` to ``restarted_at`` no node ran, so nobody synced the witness.
    """

    start: int
    steps: list[Step]
    killed_at: float
    restarted_at: float
    sector_bytes: int


class PowerCut(NamedTuple):
    """Holds a disk that has lost power before its write number ``moment``, and the steps acknowledged by then.

    The node has last run at the monotonic time ``ran_until``.
    """

    moment: int
    image: Path
    known: list[Step]
    ran_until: float


async def run_power_cuts(
    times: int, seconds: float, seed: int, kinds: Sequence[str], directory: Path, *, lying: bool
) -> RunVerdict:
    """Record a busy node for ``seconds`` on each kind of file system, and check ``times`` power cuts in all.

    With ``lying``, the disks ignore flushes, so the run has to fail.
    """
    endings = set[RunVerdict]()
    times_each = math.ceil(times / len(kinds))
    for kind in kinds:
        place = directory / kind
        place.mkdir()
        cluster = LiveCluster.create_on_free_ports(place / "cluster", nodes=1)
        try:
            recording = await record_busy_node(cluster, place, kind, seconds)
        except UnsupportedOnMachine as error:
            print(f"{kind} was left out: {error}", flush=True)
            continue
        endings.add(await check_power_cuts(cluster, place, recording, times_each, f"{seed}/{kind}", lying=lying))
        if not lying and len(recording.steps) >= ACKNOWLEDGED_STEPS_MIN:
            endings.add(await check_damaged_files(cluster, place, recording, times_each, f"{seed}/{kind}/damage"))
    return next(
        (each for each in (RunVerdict.VIOLATED, RunVerdict.INVALID, RunVerdict.HELD) if each in endings),
        RunVerdict.INVALID,
    )


async def check_power_cuts(
    cluster: LiveCluster, directory: Path, recording: Recording, times: int, seed: str, *, lying: bool
) -> RunVerdict:
    """Check the recorded disk after each of ``times`` power cuts."""
    steps = recording.steps
    if len(steps) < ACKNOWLEDGED_STEPS_MIN:
        print(f"{seed}: only {len(steps)} steps were acknowledged, which proves nothing")
        return RunVerdict.INVALID
    found = list[str]()
    for number, (moment, image, known, _) in enumerate(_cut_power(directory, recording, times, seed, lying=lying)):
        fault = await find_store_problem(cluster, image, known, number)
        if fault is not None:
            found.append(f"{seed}: power was lost before write {moment}: {fault}")
            print(found[-1], flush=True)
    print(f"{seed}: power was lost {times:,} times in {len(steps):,} steps: {len(found)} faults", flush=True)
    append("power-cuts", {"seed": seed, "times": times, "steps": len(steps), "faults": found})
    return RunVerdict.VIOLATED if found else RunVerdict.HELD


def _cut_power(
    directory: Path, recording: Recording, times: int, seed: str, *, lying: bool = False
) -> Iterator[PowerCut]:
    """Yield the disk after power cuts at random moments."""
    journal = directory / "record"
    recorded = [(write.end, write.at) for write in read_writes(journal)]
    first = bisect.bisect(recorded, (recording.start, math.inf))
    rng = random.Random(seed)
    moments = sorted(rng.randrange(first, len(recorded)) for _ in range(times))
    lies_from = first if lying else len(recorded)
    images = build_images_after_cuts(
        directory / "blank", journal, moments, rng, lies_from=lies_from, sector_bytes=recording.sector_bytes
    )
    for moment, image in zip(moments, images, strict=True):
        end, at = recorded[moment]
        known = [step for step in recording.steps if step.position < end]
        is_down = recording.killed_at < at < recording.restarted_at
        yield PowerCut(moment, image, known, recording.killed_at if is_down else at)


async def check_damaged_files(
    cluster: LiveCluster, directory: Path, recording: Recording, times: int, seed: str
) -> RunVerdict:
    """Check the recorded disk after each of ``times`` power cuts, each with one damaged file."""
    [home] = map(cluster.get_node_directory, cluster.nodes)
    rng = random.Random(seed)
    outcomes = {recovery: Counter[str]() for recovery in Recovery}
    for number, (moment, image, known, ran_until) in enumerate(_cut_power(directory, recording, times, seed)):
        if (refusal := mount_image(image, home)) is not None:
            print(f"{seed}: the file system does not mount: {refusal}")
            return RunVerdict.INVALID
        with ExitStack() as stack:
            stack.callback(unmount, home)
            stack.callback(cluster.close)
            done = damage_a_file(home, rng)
            settings = config.load_config(home / "swoosh.toml")
            try:
                recovery = _open_or_salvage(settings, known, ran_until=ran_until)
                is_served = recovery in (Recovery.COMPLETE, Recovery.SALVAGED) and number % VERIFY_EVERY == 0
                if is_served and (fault := await find_forgotten_step(cluster, known)):
                    raise RecoveryFault(fault)
            except RecoveryFault as error:
                print(f"{seed}: before write {moment}, with {done.kind} in {done.file_kind}: {error}", flush=True)
                recovery = Recovery.FAULT
        outcomes[recovery][f"{done.file_kind}: {done.kind}"] += 1
    for recovery, kinds in outcomes.items():
        print(f"{seed}: {kinds.total():4} of {times:,}: {recovery}", flush=True)
        for kind, states in sorted(kinds.items()) if recovery not in (Recovery.COMPLETE, Recovery.SALVAGED) else ():
            print(f"    {states:4} {kind}")
    append(
        "power-cuts",
        {"seed": seed, "times": times, "outcomes": {str(key): dict(each) for key, each in outcomes.items()}},
    )
    return RunVerdict.VIOLATED if outcomes[Recovery.FAULT] else RunVerdict.HELD


def _open_or_salvage(settings: config.NodeConfig, known: list[Step], *, ran_until: float) -> Recovery:
    """Read a damaged node's whole store, as a running node does, and salvage the store if it is refused.

    Raises:
        RecoveryFault: A loss goes unnoticed or is denied, or the node has no way to recover.
    """
    condition = store_files.diagnose_store(settings, config.packaged_chart())
    if condition.exit_code is None:
        last = read_last_log_index(settings)
        lost = [step for step in known if step.entry > last]
        if not lost:
            return Recovery.COMPLETE
        oldest = min(lost, key=lambda step: step.at)
        age = ran_until - oldest.at
        if age >= UNNOTICED_SECONDS_MAX:
            raise RecoveryFault(f"entry {oldest.entry} was lost unnoticed, although it was {age:.1f} s old")
        return Recovery.LIKE_TORN_WRITE
    if condition.exit_code is not ExitCode.DAMAGED:
        raise RecoveryFault(f"neither `--rejoin` nor `salvage` would replace the store: {condition.reason}")
    try:
        report = salvage_store(settings, config.packaged_chart())
    except SalvageRefused:
        return Recovery.NEEDS_OTHER_COPY
    condition = store_files.diagnose_store(settings)
    if condition.exit_code is not None:
        raise RecoveryFault(f"the salvaged store does not open: {condition.reason}")
    if (last := read_last_log_index(settings)) != report.continues_after:
        raise RecoveryFault(f"the salvaged log ends at {last}, and the report says {report.continues_after}")
    if all(step.entry <= report.saved.index for step in known):
        return Recovery.SALVAGED
    if report.loss is Loss.NONE:
        raise RecoveryFault(f"the salvage denies a loss, but lacks acknowledged entries after {report.saved.index}")
    return Recovery.SALVAGED_IN_PART


async def record_busy_node(cluster: LiveCluster, directory: Path, kind: str, seconds: float) -> Recording:
    """Create the node's store on a recorded disk, and let the node work there."""
    [node] = cluster.nodes
    home = cluster.get_node_directory(node)
    aside = home.rename(home.with_name("before"))
    home.mkdir()
    disk = RecordedDisk(directory, home, kind)
    try:
        shutil.copytree(aside, home, dirs_exist_ok=True, ignore=shutil.ignore_patterns("store", "witness", "history"))
        run("sync", "-f", str(home))
        settings = config.load_config(home / "swoosh.toml")
        store_files.create_store(settings, settings.load_genesis(), config.packaged_chart(), SystemEntropy())
        start = disk.position
        cluster.start()
        await cluster.wait_until_ready()
        steps = list[Step]()
        end = time.monotonic() + seconds
        may_call = asyncio.Event()
        may_call.set()
        async with asyncio.TaskGroup() as callers:
            for number in range(CALLERS):
                callers.create_task(propose_until(cluster, disk, f"power-{number}", end, may_call, steps))
            callers.create_task(_order_snapshots(cluster, end))
            callers.create_task(_erase_projects(cluster, end, may_call))
            await asyncio.sleep(seconds / 2)
            killed_at = time.monotonic()
            cluster.kill(node)
            cluster.start()
        restarted_at = min((step.at for step in steps if step.at > killed_at + 1), default=math.inf)
        await asyncio.sleep(UNNOTICED_SECONDS_MAX)
        cluster.kill(node)
        return Recording(start, steps, killed_at, restarted_at, SECTOR_BYTES[kind])
    finally:
        cluster.close()
        disk.close()


async def _erase_projects(cluster: LiveCluster, end: float, may_call: asyncio.Event) -> None:
    """Erase projects. After each erasure the node compacts its store, and replaces its snapshots and its MANIFEST.

    The callers pause during every other erasure. The node's new write-ahead log then stays without a sync.
    """
    async with cluster.open_client("operator") as operator, cluster.open_client("admin") as admin:
        for number in count():
            await asyncio.sleep(ERASURE_SECONDS)
            if time.monotonic() >= end:
                return
            project = f"erased-{number}"
            if number % 2 == 0:
                may_call.clear()
            with suppress(ClientError):
                await operator.propose("PROJECT_CREATED", inputs={"brief": "power"}, project=project)
                await operator.propose(
                    "PROJECT_CLOSED", inputs={"reason": "power"}, project=project, on_stale="resubmit"
                )
                await admin.propose("PROJECT_ERASED", project=project, on_stale="resubmit")
                await asyncio.sleep(QUIET_SECONDS)
            may_call.set()


async def _order_snapshots(cluster: LiveCluster, end: float) -> None:
    [(node, url)] = cluster.nodes.items()
    async with cluster.open_client("admin") as client:
        while time.monotonic() < end:
            with suppress(ClientError):
                await client.order("snapshot", node, url)
            await asyncio.sleep(SNAPSHOT_INTERVAL_SECONDS)


async def propose_until(
    cluster: LiveCluster, disk: RecordedDisk, project: str, end: float, may_call: asyncio.Event, steps: list[Step]
) -> None:
    """Propose one step after the other in a project of this caller, and record those that are acknowledged."""
    async with cluster.open_client("operator") as client:
        names = ["PROJECT_CREATED"]
        while time.monotonic() < end:
            await may_call.wait()
            name = names.pop()
            with suppress(ClientError):  # the node was killed; the next step will tell
                inputs = {"brief": "power"} if name == "PROJECT_CREATED" else {"reason": "power"}
                outcome = await client.propose(name, inputs=inputs, project=project)
                if isinstance(outcome, Accepted):
                    where = disk.position
                    now = time.monotonic()
                    steps.append(Step(where, now, outcome.index, project, outcome.idem_key, outcome.state_post_hash))
            names.append("CONTROL_PAUSED" if name != "CONTROL_PAUSED" else "CONTROL_RESUMED")
            await asyncio.sleep(random.uniform(0, 2 * CALL_PAUSE_SECONDS))


async def find_store_problem(cluster: LiveCluster, image: Path, known: list[Step], number: int) -> str | None:
    """Describe what is wrong with the store after a power cut, or return None. It must have the ``known`` steps."""
    [node] = cluster.nodes
    home = cluster.get_node_directory(node)
    refusal = mount_image(image, home)
    if refusal is not None:
        return f"the file system does not mount: {refusal}"
    try:
        settings = config.load_config(home / "swoosh.toml")
        condition = store_files.diagnose_store(settings, None if number % VERIFY_EVERY else config.packaged_chart())
        if condition.exit_code is not None:
            return f"the store does not open: {condition.reason}"
        for manifest in settings.snapshots_path.glob(f"*/{MANIFEST_FILE_NAME}"):  # only complete snapshots have one
            check_digests(manifest.parent)
        newest = max((step.entry for step in known), default=0)
        held = read_last_log_index(settings)
        if held < newest:
            return f"entry {newest} was acknowledged, and the log ends at {held}"
        return None if number % SERVE_EVERY else await find_forgotten_step(cluster, known)
    except SnapshotDamaged as damaged:
        return str(damaged)
    except (OSError, config.Misconfigured) as error:  # the disk lied, and its file system is damaged
        return f"a file cannot be read: {error}"
    finally:
        cluster.close()
        unmount(home)


def read_last_log_index(settings: config.NodeConfig) -> int:
    """Return the last index in the log of a stopped node."""
    with ExitStack() as stack:
        kv = RocksKeyValue.open(settings.store_path)
        stack.callback(kv.close)
        witness = FileSyncMarker.open(settings.witness_path)
        stack.callback(witness.close)
        return Journal.open_read_only(kv, witness, cluster_id=settings.cluster_id, node=settings.node_id).last_index


async def find_forgotten_step(cluster: LiveCluster, known: list[Step]) -> str | None:
    """Start a node on the store. Describe an acknowledged step that it does not report as before, or return None."""
    cluster.start()
    await cluster.wait_until_ready()
    newest = {step.project: step for step in known}
    async with cluster.open_client("operator") as client:
        for step in newest.values():
            try:
                held = await client.recorded(step.key, step.project)
            except ClientError as error:
                return f"{error}\n{cluster.format_log_tails()}"
            if held is None or held.state_post_hash != step.state:
                return f"{step} was acknowledged, and the node says {held}"
    return None
