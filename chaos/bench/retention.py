"""``make bench NAME=retention``: three nodes that archive and remove old data, at a third of their peak.

Callers send the SDK's requests to all nodes, as behind a load balancer. A quarter of them take tasks to their merge.

First, turns without and with removal alternate, so that the host's changing speed cancels out: do callers notice it?
A turn with removal also clears what the turn before has left, so it removes at about twice the usual rate.

Then removal stays on while a node takes snapshots: does the live data level off? Their rows are counted after the load
has ended. The size of files would say more about the time of the last compaction than about the data.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, closing
from functools import partial
from pathlib import Path
from statistics import median

import msgspec

from chaos.bench.connection import connected
from chaos.bench.load import Request, measure
from chaos.bench.nodes import Nodes
from chaos.bench.pace import PacedResult, paced
from chaos.bench.peer import Project
from chaos.live.host import Host
from chaos.live.sizes import resident_bytes, size_of
from chaos.output import append, markdown_table
from cluster.chaos.result import RunVerdict
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, KeyValue
from cluster.storage.snapshots import open_snapshot_store
from cluster.storage.store import Store
from swoosh.state import ProjectRegions

PROJECTS = 24
BOARDS = 8
CALLERS_EACH = 4
SHARE = 1 / 3
PERIOD_MS = 10_000
SMALL_LIMITS = "[log]\nkeep_entries = 1000\nkeep_mib = 1\n\n[history]\nkeep_mib = 8"
SLOWER_MAX, GROWTH_MAX = 2.0, 0.1
"""The aims: for the 99th percentile with removal against that without, and for the share of new data that stays."""
SAMPLE_INTERVAL_SECONDS = 60.0
FOREVER_SECONDS = 86_400.0
MIB = 1 << 20


class Pair(msgspec.Struct, frozen=True):
    """A turn without removal, the turn with removal after it, and how many records that one removed."""

    usual: PacedResult
    removing: PacedResult
    removed: int

    @property
    def slower(self) -> float:
        """Return the 99th percentile with removal, as a multiple of that without."""
        return self.removing.answers_ms[1] / self.usual.answers_ms[1]


class Contents(msgspec.Struct, frozen=True):
    """What a store holds. Bytes are those of keys and values, before compression.

    Attributes:
        records, kept: how many records were ever written, and how many of them it still has.
        live_bytes: records, idempotency keys and state, without ``removed_task_bytes``.
    """

    records: int
    kept: int
    live_bytes: int
    removed_tasks: int
    removed_task_bytes: int
    log_bytes: int


class Sample(msgspec.Struct, frozen=True):
    """One node at a snapshot: its store, its memory, and all of its files."""

    contents: Contents
    memory_bytes: int
    disk_bytes: int


async def run_benchmark(pairs: int, seconds: float, snapshots: int, directory: Path) -> RunVerdict:
    """Measure, print and judge. ``seconds`` is the length of a turn."""
    archive = directory / "archive"
    archive.mkdir()
    sections = f'{SMALL_LIMITS}\n\n[archive]\npath = "{archive}"'
    with closing(Nodes(directory / "swoosh", apart=False, sections=sections)) as nodes:
        await nodes.leader()
        async with _open_callers(nodes, await nodes.projects(PROJECTS + BOARDS)) as callers:
            rate = SHARE * (await measure(callers, nodes.pids, seconds)).rate
            print(f"peak: {rate / SHARE:,.0f} steps per second; the load is {rate:,.0f}", flush=True)
            await nodes.set_retention(PERIOD_MS)
            await paced(callers, rate, 2 * seconds, Host())  # until what the peak has left is removed
            turns = [await _measure_pair(nodes, callers, rate, seconds) for _ in range(pairs)]
            samples = await _collect_samples(nodes, callers, rate, snapshots, directory)
        archived = await nodes.removed_records()

    print("", *_format_table(samples), sep="\n")
    slower = median(each.slower for each in turns)
    growth = share_that_stays(samples)
    refused = sum(turn.refused for each in turns for turn in (each.usual, each.removing))
    print(f"with removal, the 99th percentile is {slower:.2f} times the usual one, in the median of {pairs} pairs")
    print(f"{refused} requests were refused; {growth:.1%} of the new data stayed")
    print(f"the archive has {size_of(archive) / max(1, archived):,.0f} bytes for each of {archived:,} records")
    last = samples[-1].contents
    print(f"the row of a removed task has {last.removed_task_bytes / max(1, last.removed_tasks):,.0f} bytes")
    append("retention", {"rate": rate, "pairs": turns, "samples": samples})
    misses = list(list_missed_goals(turns, samples))
    ending = RunVerdict.VIOLATED if misses else RunVerdict.HELD
    print(*misses, f"retention: {ending.name}", sep="\n")
    return ending


def share_that_stays(samples: Sequence[Sample]) -> float:
    """By how much the live data grew, as a share of what the steps in that time would have added without removal."""
    first = samples[0].contents
    last = samples[-1].contents
    return (last.live_bytes - first.live_bytes) / ((last.records - first.records) * first.live_bytes / first.kept)


def list_missed_goals(pairs: Sequence[Pair], samples: Sequence[Sample]) -> Iterator[str]:
    """Describe each goal that was missed, and each sign that the run has not measured removal."""
    if not all(each.removed for each in pairs):
        yield "a turn with removal removed no record"
    if not samples[-1].contents.removed_tasks:
        yield "no task was removed"
    if (slower := median(each.slower for each in pairs)) > SLOWER_MAX:
        yield f"removal makes the 99th percentile {slower:.2f} times as long; the aim is at most {SLOWER_MAX:g}"
    if refused := sum(each.usual.refused + each.removing.refused for each in pairs):
        yield f"{refused} requests were refused; the aim is none"
    if (growth := share_that_stays(samples)) > GROWTH_MAX:
        yield f"{growth:.1%} of the new data stayed; the aim is at most {GROWTH_MAX:.0%}"


def contents_of(kv: KeyValue) -> Contents:
    """Count the rows of a store."""
    store = Store(kv)
    of_removed_tasks = list[int]()
    records = kept = 0
    for name, _ in store.projects():
        project = store.project(name)
        assert project is not None
        records = records + project.seq
        kept = kept + project.seq + 1 - store.read_first_stored_seq(name)
        if isinstance(project.regions, ProjectRegions):
            removed = (task for task, found in project.regions.tasks.entries.items() if found.removed)
            keys = (layout.join_key_parts(name, "tasks", "entries", task) for task in removed)
            of_removed_tasks += [len(key) + len(kv.get(ColumnFamily.PROJECT, key) or b"") for key in keys]

    def size(*families: ColumnFamily) -> int:
        return sum(len(key) + len(value) for family in families for key, value in kv.iterate(family))

    remains = sum(of_removed_tasks)
    return Contents(
        records,
        kept,
        size(*layout.REPLICATED_FAMILIES) - remains,
        len(of_removed_tasks),
        remains,
        size(ColumnFamily.LOG),
    )


@asynccontextmanager
async def _open_callers(nodes: Nodes, projects: Sequence[Project]) -> AsyncIterator[list[Request]]:
    """Several callers for each project. Those of the boards are agents."""
    agents = [(board, agent) for board in projects[:BOARDS] for agent in range(CALLERS_EACH)]
    others = list(projects[BOARDS:]) * CALLERS_EACH
    async with connected(nodes.addresses, len(others) + len(agents)) as connections:
        each = iter(connections)
        yield [
            *(partial(nodes.compete, next(each), project) for project in others),
            *(partial(nodes.work, next(each), *agent, merges=True) for agent in agents),
        ]


async def _measure_pair(nodes: Nodes, callers: Sequence[Request], rate: float, seconds: float) -> Pair:
    await nodes.set_retention(0)
    before = await nodes.removed_records()
    usual = await paced(callers, rate, seconds, Host())
    await nodes.set_retention(PERIOD_MS)
    removing = await paced(callers, rate, seconds, Host())
    pair = Pair(usual, removing, await nodes.removed_records() - before)
    print(
        f"99th percentile: {usual.answers_ms[1]:.0f} ms as usual, "
        f"{removing.answers_ms[1]:.0f} ms while {pair.removed:,} records were removed",
        flush=True,
    )
    return pair


async def _collect_samples(
    nodes: Nodes, callers: Sequence[Request], rate: float, count: int, directory: Path
) -> list[Sample]:
    """So many samples of one node under load, a minute apart."""
    taken: list[tuple[Path, int, int]] = []
    async with asyncio.TaskGroup() as group:
        load = group.create_task(paced(callers, rate, FOREVER_SECONDS, Host()))
        for number in range(count):
            if number:
                await asyncio.sleep(SAMPLE_INTERVAL_SECONDS)
            copy = directory / f"snapshot-{number}"
            home, pid = await nodes.copy_snapshot(copy)
            taken.append((copy, resident_bytes(pid), await asyncio.to_thread(size_of, home)))
        load.cancel()
    samples = []
    for copy, memory, disk in taken:
        with open_snapshot_store(copy) as kv:
            samples.append(Sample(contents_of(kv), memory, disk))
    return samples


def _format_table(samples: Sequence[Sample]) -> list[str]:
    def row(sample: Sample) -> list[str]:
        held = sample.contents
        sizes = (held.live_bytes, held.removed_task_bytes, held.log_bytes, sample.disk_bytes, sample.memory_bytes)
        counts = (held.records, held.kept, held.removed_tasks)
        return [*(f"{count:,}" for count in counts), *(f"{size / MIB:,.1f} MiB" for size in sizes)]

    head = ("records written", "kept", "removed tasks", "live data", "rows of removed tasks", "log", "disk", "memory")
    return markdown_table(head, ">" * len(head), [row(sample) for sample in samples])
