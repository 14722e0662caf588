"""Runs one fault plan on real nodes: it starts the cluster and the callers, injects the faults, and checks the result.

Everything that it creates outside its directory (namespaces, mounts, processes) is removed when it returns, even after
an error.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path

import msgspec

from chaos.live import disk
from chaos.live.disk import Disk
from chaos.live.nemesis import Nemesis, Tools
from chaos.live.network import Namespaces, Network
from chaos.live.outside import NatsServer
from chaos.live.random_proposers import RandomProposers
from chaos.live.servers import SERVERS, Sink
from chaos.live.tools import explain_missing_program
from cluster.chaos import result
from cluster.chaos.checker import recording
from cluster.chaos.checker.agreement import NodeDump
from cluster.chaos.checker.recording import HistoryJournal, fetch_node_records
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import FILE_SYSTEM_FAULTS, NETWORK_FAULTS, FaultKind, Plan
from cluster.chaos.programs import ExpectationFailed, UnsupportedOnMachine
from cluster.chaos.proxies import LinkProxies
from cluster.chaos.result import ChaosResult, ChaosRun
from cluster.chaos.run import inject_faults_and_observe, run_callers_in_background
from cluster.chaos.traffic import TrafficGenerator
from cluster.providers.broker import BrokerCredentials
from cluster.providers.nats import NatsBroker
from cluster.runtime.children import PACKAGE_ROOT
from cluster.runtime.clock import SystemClock
from cluster.runtime.together import cancel_and_wait
from cluster.standins.backbeat import BackbeatSimulationSettings, BeatPhase, publish_beats

RUN, HISTORY, RECORDS = "run.json", "history.jsonl", "records"
"""A run leaves these files in its directory, and its verdict depends only on them."""
SCORE = BackbeatSimulationSettings(tempo_bpm=60.0, bar=4)
"""A run's broker, if there is one, publishes beats with these settings."""

Drive = Callable[[Nemesis, HistoryJournal], Awaitable[None]]


async def run_fault_plan(
    plan: Plan,
    directory: Path,
    *,
    seed: int,
    proxies: bool,
    drive: Drive | None = None,
    command: str = "",
    version: Path = PACKAGE_ROOT,
    running_version: Path = PACKAGE_ROOT,
) -> ChaosResult:
    """Carry out a plan in a new directory. ``drive`` decides what happens when; by default, the steps one by one.
    ``command`` repeats the run. ``version`` is the folder of the version that makes the cluster, if not today's.
    ``running_version`` is the one with which the nodes start.

    Raises:
        ExpectationFailed: the cluster did not even start.
    """
    async with prepare_cluster(plan, directory, proxies=proxies, seed=seed, version=version) as nemesis:
        cluster = nemesis.cluster
        cluster.versions |= dict.fromkeys(cluster.nodes, running_version)
        cluster.start()
        await cluster.wait_until_ready()
        observed = await inject_faults_and_observe(
            plan,
            nemesis,
            callers=run_plan_callers(cluster, directory / HISTORY, plan, seed),
            faults=lambda journal: drive(nemesis, journal) if drive else nemesis.run_steps(plan.steps),
            records=partial(_collect_records, nemesis),
            network=type(nemesis.tools.network).__name__.lower(),
            command=command or f"make chaos PLAN={plan.name} SEED={seed}",
        )
        recording.write_node_dumps(observed.dumps, directory / RECORDS)
        (directory / RUN).write_bytes(msgspec.json.encode(observed.run))
        return result.judge_chaos_run(*observed)


async def _collect_records(nemesis: Nemesis, troubles: list[str]) -> dict[str, NodeDump]:
    cluster = nemesis.cluster
    if troubles:  # the remaining nodes can still show that nothing was lost
        cluster.kill(*(node for node in cluster.running if cluster.get_node_exit_code(node) is not None))
    dumps = await fetch_node_dumps(cluster)
    if isinstance(sink := nemesis.tools.servers.get(FaultKind.STOP_SINK), Sink):
        try:
            await sink.wait_for_all_records(next(iter(dumps.values())))
        except ExpectationFailed as trouble:
            troubles.append(str(trouble))
    return dumps


def judge_kept_run(directory: Path) -> ChaosResult:
    """Return the verdict on a run that was kept, from its files alone."""
    run = msgspec.json.decode((directory / RUN).read_bytes(), type=ChaosRun)
    return result.judge_chaos_run(
        run, recording.read_history(directory / HISTORY), recording.read_node_dumps(directory / RECORDS)
    )


@asynccontextmanager
async def run_plan_callers(
    cluster: LiveCluster, history: Path, plan: Plan, seed: int = 0
) -> AsyncIterator[HistoryJournal]:
    """Keep the callers of a plan working during the block. Each request and its response is in the history."""
    journal = HistoryJournal(history)
    traffic = TrafficGenerator(cluster, cluster.load_key("operator"), journal, plan, seed)
    async with run_callers_in_background(
        journal, traffic.run, RandomProposers(cluster, journal, plan.crowd, seed, plan.proposals).run
    ):
        yield journal


async def fetch_node_dumps(cluster: LiveCluster) -> dict[str, NodeDump]:
    """Wait until the running nodes agree, and read what each of them held at that log index.

    The leader adds steps of its own even without callers, so a node that is read later may have more records by then.

    Raises:
        ExpectationFailed: they do not agree in time.
    """
    agreement = (await cluster.wait_for_equal_states(nodes=len(cluster.running))).find_largest_agreeing_group()
    assert agreement is not None
    index = agreement.at_index
    return {
        node: recording.drop_records_after(await fetch_node_records(cluster.nodes[node], index), index)
        for node in cluster.running
    }


# --- the environment of a run -----------------------------------------------------------------------------------------


@asynccontextmanager
async def prepare_cluster(
    plan: Plan,
    directory: Path,
    *,
    proxies: bool = True,
    seed: int = 0,
    windows: str = "always_open",
    version: Path = PACKAGE_ROOT,
    score: BackbeatSimulationSettings = SCORE,
    span: Callable[[BeatPhase], None] | None = None,
) -> AsyncIterator[Nemesis]:
    """Yield the nemesis of a cluster whose network and disks are prepared for a plan's faults. No node runs yet.

    Args:
        version: the folder of the version that creates the cluster, if not today's.
        score: the beats that a broker publishes, if the plan has one. ``span`` is called with each of their phases.
    """
    flags = directory / "flags"
    flags.mkdir()
    async with AsyncExitStack() as stack:
        cluster = LiveCluster.create_on_free_ports(
            directory / "cluster", "--windows", windows, nodes=plan.nodes, version=version
        )
        network = _create_network(proxies)
        stack.push_async_callback(network.close)
        cluster = network.attach(cluster)
        if plan.fault_kinds & NETWORK_FAULTS:
            await network.open()
        disks = _mount_disks(cluster, plan.disk_mb, stack) if plan.fault_kinds & FILE_SYSTEM_FAULTS else {}
        broker = None
        if FaultKind.STOP_BROKER in plan.fault_kinds and not explain_missing_program("nats-server"):
            broker = NatsServer(cluster.directory, host=network.host)
            stack.callback(broker.close)
            broker.start()
            url = f"nats://{broker.address}"
            unheard: Callable[[str], object] = str  # ignores that beats are lost while the broker is stopped
            playing = asyncio.ensure_future(
                publish_beats(NatsBroker(BrokerCredentials()), url, score, SystemClock(), span=span, complain=unheard)
            )
            stack.push_async_callback(cancel_and_wait, [playing])
            for variables in cluster.environment.values():
                variables |= {"SWOOSH_BACKBEAT_URL": url, "SWOOSH_BACKBEAT_CLUSTER": score.cluster}
        servers = {do: kind(network.host) for do, kind in SERVERS.items() if do in plan.fault_kinds}
        for server in servers.values():
            cluster.append_config_section(server.format_config_section())
            stack.push_async_callback(server.stop)
            await server.start()
        tools = Tools(network, disks, flags, broker, servers)
        _configure_nodes(plan, cluster, tools)
        stack.callback(cluster.close)
        yield Nemesis(cluster, tools, seed)


def _create_network(proxies: bool) -> Network:
    if proxies:
        return LinkProxies()
    try:
        return Namespaces()
    except UnsupportedOnMachine as reason:
        print(f"  proxies instead of namespaces: {reason}", flush=True)
        return LinkProxies()


def _mount_disks(cluster: LiveCluster, size_mb: int, stack: AsyncExitStack) -> dict[str, Disk]:
    disk.unmount_leftovers()
    disks = {}
    for node in cluster.nodes:
        try:
            disks[node] = Disk(cluster.get_node_directory(node), size_mb)
        except UnsupportedOnMachine as reason:
            print(f"  no disks of their own: {reason}", flush=True)
            return disks
        stack.callback(disks[node].close)
    return disks


def _configure_nodes(plan: Plan, cluster: LiveCluster, tools: Tools) -> None:
    """Prepare the nodes for the steps of the plan."""
    library: Path | None = None
    if plan.fault_kinds & {FaultKind.FAIL_SYNC, FaultKind.SLOW_DISK}:
        try:
            library = disk.failing_sync_library(tools.flags)
        except UnsupportedOnMachine as reason:
            print(f"  syncs cannot fail here: {reason}", flush=True)
    for node, environment in cluster.environment.items():
        if plan.fault_kinds & FILE_SYSTEM_FAULTS:
            # A run's disk is smaller than a node's usual reserve, and the run is meant to fill it.
            environment["SWOOSH_DISK_FREE_MIN_MIB"] = "0"
        if FaultKind.CLOCK in plan.fault_kinds:
            environment["SWOOSH_CLOCK_OFFSET_FILE"] = str(tools.clock_file(node))
        if FaultKind.LITTLE_MEMORY in plan.fault_kinds:  # else what was freed before would do for a while, or for long
            environment["MALLOC_MMAP_THRESHOLD_"] = "65536"
        if library:
            environment["LD_PRELOAD"] = str(library)
            environment["CHAOS_SYNC_FAILS"] = str(tools.sync_flag(node))
            environment["CHAOS_SYNC_DELAY"] = str(tools.sync_delay(node))
        if FaultKind.SWAP in plan.fault_kinds:
            disk.copy_store(cluster.get_node_directory(node), tools.flags / f"as-initialised-{node}")
