"""``swoosh serve``: run one node until SIGTERM.

This command opens the real parts of a node: clock, disk, sockets and certificates. A missing store is never created
here: a node that lost its store has lost its votes, so it stays down until an operator starts it with ``--rejoin``.
Every kind of wrong configuration or damaged store ends the process with its own exit code (cluster/runtime/exits.py).
Without a configuration file, the variables of v1.0.0 describe a single node (cluster/cli/single_node.py).
"""

from __future__ import annotations

import asyncio
import shutil
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING

import click
import structlog
from aiohttp import web

from cluster import config
from cluster.cli import plugins, single_node
from cluster.cli.messages import say
from cluster.config import Config, Misconfigured
from cluster.http.app import public_app
from cluster.http.connections import handlers
from cluster.http.listener import Listener
from cluster.http.members import MemberReports
from cluster.http.peer_app import peer_app
from cluster.http.request import Limits
from cluster.integrity import store_files
from cluster.integrity.background import check_in_background, verify_checkpoint_in_background
from cluster.network.outbound import PeerHttp
from cluster.network.peer_port import PeerPort
from cluster.node import integrations_setup, reload
from cluster.node.address_book import AddressBook
from cluster.node.identity import read_members
from cluster.node.node import Node, create_installer
from cluster.node.parts import NodeDependencies
from cluster.raft.install import finish_install
from cluster.raft.journal import Journal
from cluster.raft.transport import PeerTransport
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import RUNBOOK, ExitCode
from cluster.runtime.file_watch import FileWatch
from cluster.runtime.process import allow_files, no_core_dumps, prefer_short_waits, stop_signal
from cluster.runtime.randomness import Entropy, SystemEntropy
from cluster.security import certificates, tls
from cluster.security.caller_certificate import CallerCertificate
from cluster.security.node_key import NodeKey
from cluster.security.renewal import Renewal, starting_credentials
from cluster.security.tls import Credentials, PeerName
from cluster.shhh.scanner import Scanner
from cluster.storage import disk_usage, layout
from cluster.storage.history import History
from cluster.storage.kv import Family, RocksKeyValue, StoreMissing, free_bytes
from cluster.storage.purge import DirectoryPurger
from cluster.storage.snapshot_install import DirectoryInbox
from cluster.storage.snapshots import DiskSnapshotStorage
from cluster.storage.store import Store
from cluster.storage.sync_marker import FileWitness
from cluster.storage.syncer import ThreadSyncer
from cluster.telemetry import logs
from cluster.telemetry.metrics import Metrics
from swoosh.chart import Chart
from swoosh.errors import ChartError, Corrupt
from swoosh.genesis import Genesis

if TYPE_CHECKING:
    from cluster.telemetry.traces import Traces

FILES = 2 * Limits().connections
"""Enough for all connections of callers, and as many again for peers, outside systems and the store's tables."""

STORE_SECONDS, STORE_PAUSE_SECONDS = 10.0, 0.25

_log = structlog.get_logger(__name__)


@click.command(epilog="Example: swoosh serve --config my-cluster/node-1/swoosh.toml")
@click.option(
    "--config",
    "path",
    type=click.Path(dir_okay=False, path_type=Path),
    help="The node's swoosh.toml.",
)
@click.option(
    "--or-variables",
    is_flag=True,
    help="If the --config file is missing, run a single node from the SWOOSH_* variables instead of failing.",
)
@click.option(
    "--rejoin",
    is_flag=True,
    help="If the store is missing, damaged or rolled back: set it aside, and start with a new one that does not vote "
    "until `swoosh member replace` accepts it.",
)
@click.option("--yes", is_flag=True, help="With --rejoin: replace even a healthy store without asking.")
def serve(path: Path | None, or_variables: bool, rejoin: bool, yes: bool) -> None:
    """Run one node until SIGTERM.

    Without --config, SWOOSH_LISTEN_ADDR, SWOOSH_WAL_DIR and SWOOSH_SNAPSHOT_DIR describe a cluster of one node. It is
    created in SWOOSH_WAL_DIR at the first start. For development without signatures, set SWOOSH_INSECURE_SIGNERS=1.
    """
    if path is not None and not path.exists():
        if not or_variables:
            raise click.BadParameter(f"File '{path}' does not exist.", param_hint="'--config'")
        path = None
    if rejoin and path is None:
        raise click.UsageError("--rejoin needs --config: a single node has no cluster to rejoin")
    clock = config.system_clock()
    try:
        settings = single_node.settings(clock, SystemEntropy()) if path is None else config.load(path)
        genesis, chart = settings.genesis(), config.packaged_chart()
        config.arm_failpoints()
    except (Misconfigured, ChartError, single_node.NotMade) as error:
        exits.fatal(ExitCode.MISCONFIGURED, str(error))
    _log_without_secrets(Scanner(settings.policy), settings.node_id, clock)
    for notice in notices(settings, genesis):
        _log.warning("configuration", notice=notice)
    if genesis.insecure:
        _log.warning("INSECURE: this cluster accepts unsigned proposals; never for production")
    no_core_dumps()
    if not allow_files(FILES):
        reason = f"a node may need {FILES} open files, and the hard limit is lower: raise it (ulimit -Hn, LimitNOFILE)"
        exits.fatal(ExitCode.MISCONFIGURED, reason)
    try:
        if rejoin:
            check_start(settings, clock)
            replace_store(settings, genesis, chart, confirmed=yes)
        prefer_short_waits()
        with asyncio.Runner(loop_factory=_fastest_loop()) as runner:
            runner.run(run(settings, genesis, chart, clock, SystemEntropy(), path))
    except Corrupt as error:
        exits.fatal(ExitCode.DAMAGED, str(error))
    except Misconfigured as error:
        exits.fatal(ExitCode.MISCONFIGURED, str(error))


def _log_without_secrets(scanner: Scanner, node_id: str, clock: Clock) -> None:
    """Write the log to stderr, without what the scanner's policy redacts."""
    logs.configure(sys.stderr, clock, scanner.redact, node=node_id)
    exits.set_redaction(scanner.redact)
    exits.set_output(logs.finish)


def notices(settings: Config, genesis: Genesis) -> Iterator[str]:
    """Warnings for the operator at the start."""
    yield from settings.notices
    anonymous = sorted(settings.whoosh.access.anonymous)
    if anonymous and not genesis.insecure:
        yield f"whoosh.anonymous: the node signs for any caller, without a token, with the roles {', '.join(anonymous)}"


def check_start(settings: Config, clock: Clock) -> None:
    """Check what a node needs besides its store, so that no store is replaced for a node that cannot start.

    Raises:
        Misconfigured: something is missing or damaged.
    """
    asyncio.run(starting_credentials(settings.credentials, clock))
    settings.caller_certificate(clock)
    settings.node_key()
    if settings.file.traces.url:
        _tracing()


def replace_store(settings: Config, genesis: Genesis, chart: Chart, *, confirmed: bool) -> None:
    """Replace a store that cannot be used with a new one. A store that is already rejoining is left alone."""
    if len(settings.members) == 1:
        reason = "a single node has no cluster to rejoin; make a new one from its store or a backup"
        exits.fatal(ExitCode.MISCONFIGURED, reason, next="docs/backup.md#a-majority-is-lost")
    found = store_files.diagnose_store(settings)
    if found.rejoining or (found.exit_code is None and store_files.is_installing(settings)):
        return  # the process restarts itself with --rejoin to install a snapshot
    if found.exit_code is not None and not found.replaceable:
        exits.fatal(found.exit_code, found.reason, next=RUNBOOK)
    if not settings.data_dir.is_dir():
        reason = (
            f"no store was made, because there is no directory {settings.data_dir}: is its disk mounted, and does "
            "`data` in swoosh.toml name the right directory? Only for a new disk, make the directory and try again"
        )
        exits.fatal(ExitCode.MISCONFIGURED, reason, next=RUNBOOK)
    if found.exit_code is None and not confirmed:
        say(f"The store of {settings.node_id} can be opened. Reading all of it to check for damage.")
        found = store_files.diagnose_store(settings, chart)
        if not found.replaceable:
            state = "is healthy" if found.exit_code is None else f"was not read to its end: {found.reason}"
            say(f"The store of {settings.node_id} {state}. A new one cannot vote until an admin has accepted it.")
            click.confirm("Replace it?", abort=True, err=True)
    aside = store_files.set_aside(settings)
    store_files.create_store(settings, genesis, chart, SystemEntropy(), rejoining=True)
    _log.warning("store replaced", was=found.reason, aside=[str(path) for path in aside])


def _fastest_loop() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """The event loop of uvloop if the extra ``fast`` is installed, else the standard one."""
    try:
        import uvloop
    except ImportError:
        return None
    return uvloop.new_event_loop


async def run(
    settings: Config, genesis: Genesis, chart: Chart, clock: Clock, entropy: Entropy, path: Path | None
) -> None:
    """Build the node, serve until a stop signal, and shut down in reverse order. ``path``: its configuration file."""
    credentials = await starting_credentials(settings.credentials, clock)
    caller_certificate = await starting_credentials(partial(settings.caller_certificate, clock), clock)
    accepting = tls.server_context(credentials)
    async with AsyncExitStack() as stack:
        place = DirectoryInbox(settings.data_dir, verify_checkpoint_in_background)
        key = settings.node_key()
        traces = stack.enter_context(_traces(settings, key, clock))
        stack.callback(store_files.give_to_owner, settings)
        kv, witness = await _store(settings, place, clock)
        stack.callback(kv.close)
        stack.callback(witness.close)
        syncer = ThreadSyncer()
        stack.callback(syncer.close)
        addresses = AddressBook(settings)
        peers = PeerHttp(credentials, settings.cluster_id, addresses)
        stack.push_async_callback(peers.close)
        if kv.get(Family.META, layout.DIVERGED) is not None:
            journal = Journal.open_read_only(kv, witness, cluster_id=settings.cluster_id, node=settings.node_id)
            aside = [str(path) for path in store_files.set_snapshots_aside(settings)]
            _log.warning("this node's state contradicts the majority's; a peer's snapshot takes its place", aside=aside)
            with suppress(Corrupt):
                addresses.update(read_members(Store(kv)))
            await create_installer(settings, addresses.others, place, peers, clock).recover(journal.first_index)
        sockets = integrations_setup.open_http_client(settings)
        stack.push_async_callback(sockets.close)
        transport = _transport(settings, addresses, credentials, clock, entropy)
        parts = NodeDependencies(
            clock=clock,
            entropy=entropy,
            key=key,
            kv=kv,
            witness=witness,
            syncer=syncer,
            shelf=DiskSnapshotStorage(settings.snapshots_path),
            place=place,
            purger=DirectoryPurger(kv, settings.data_dir, settings.snapshots_path, History(settings.history_path)),
            transport=transport,
            peers=peers,
            send=sockets.send,
            free_bytes=partial(free_bytes, settings.data_dir),
            measure_disk=partial(
                disk_usage.measure_disk_usage,
                kv,
                store=settings.store_path,
                snapshots=settings.snapshots_path,
                history=settings.history_path,
            ),
            check_snapshot=partial(check_in_background, history=settings.history_path, limits=settings.history),
            history=_history(settings),
            addresses=addresses,
            certificate=_renewal(settings, credentials, clock),
            caller_certificate=caller_certificate,
        )
        node = Node(settings, genesis, chart, parts)
        _log_without_secrets(node.secret_check.scanner, settings.node_id, clock)  # it takes up a changed policy
        _check_members(settings, node)
        if path is not None:
            node.watch_files(reload.watch_config(path, lambda: node.config, node.reconfigure, clock))
        node.watch_files(_signing_key(settings, node, clock))
        if caller_certificate is not None:
            node.watch_files(caller_certificate.watch)
            node.health.warnings.append(caller_certificate.trouble)
        member_reports = MemberReports(node, peers)
        _ = node.spawn(member_reports.run())
        node.plugins = [each.Plugin(node, member_reports, sockets, peers) for each in plugins.modules()]
        metrics = Metrics(node.machine.build)
        syncer.on_synced = metrics.on_synced
        make_app = partial(public_app, node, metrics, member_reports=member_reports, traces=traces)
        listener = await stack.enter_async_context(_public_port(settings, clock, make_app, caller_certificate))
        await node.start()
        stack.push_async_callback(node.stop)
        stopped = stop_signal()
        await stack.enter_async_context(_peer_port(settings, accepting, node, transport, member_reports))
        _log.info("policy", version=settings.policy.version, hash=settings.policy.hash)
        _log.info("serving", http=config.format_address(settings.http), peer=config.format_address(settings.peer))
        await stopped
        _log.info("stopping")
        await node.begin_shutdown()
        await listener.end_streams()
        await listener.drain(2 * settings.file.http.forward_wait_ms / 1000)


# --- the parts, in the order they are built ---------------------------------------------------------------------------


@contextmanager
def _traces(settings: Config, key: NodeKey, clock: Clock) -> Iterator[Traces | None]:
    """What reports accepted transitions as spans; None if the configuration names no collector."""
    if not settings.file.traces.url:
        yield None
        return
    tracing = _tracing()
    collector = tracing.to_collector(settings.file.traces.url)
    with closing(tracing.Traces(settings.node_id, key.principal, clock, collector)) as traces:
        yield traces


def _tracing() -> ModuleType:
    """The module that sends spans, which needs an extra."""
    try:
        from cluster.telemetry import traces
    except ImportError:
        raise Misconfigured(
            "traces.url needs the extra `otel`; install SWOOSH again as `swoosh[otel]`, with pip, pipx or uv tool"
        ) from None
    return traces


def _history(settings: Config) -> History | None:
    """What was proposed. If the node is to keep none of it, what it has is removed."""
    if settings.history.size:
        return History(settings.history_path)
    shutil.rmtree(settings.history_path, ignore_errors=True)
    return None


async def _store(settings: Config, place: DirectoryInbox, clock: Clock) -> tuple[RocksKeyValue, FileWitness]:
    """Open the store. The last process may still be closing it, so wait a little while another one has it open."""
    until = clock.monotonic() + STORE_SECONDS
    while True:
        try:
            with exits.raised():
                return _open_store(settings, place)
        except exits.Stopped as stop:
            if stop.code is not ExitCode.UNAVAILABLE or clock.monotonic() >= until:
                exits.fatal(stop.code, stop.reason, **stop.facts)
        await clock.sleep(STORE_PAUSE_SECONDS)


def _open_store(settings: Config, place: DirectoryInbox) -> tuple[RocksKeyValue, FileWitness]:
    """Open the store and its witness. If a downloaded snapshot is ready, it becomes the store first."""
    store_files.check_access(settings)
    try:
        if place.ready_manifest() is not None:
            with closing(FileWitness.open(settings.witness_path)) as witness:
                finish_install(place, witness, cluster_id=settings.cluster_id, node=settings.node_id)
        return RocksKeyValue.open(settings.store_path), FileWitness.open(settings.witness_path)
    except StoreMissing as error:
        lost = settings.witness_path.exists()
        exits.fatal(ExitCode.DAMAGED if lost else ExitCode.MISCONFIGURED, str(error), witness=lost)
    except FileNotFoundError:
        exits.fatal(
            ExitCode.DAMAGED,
            "the witness file next to the store is missing; start the node with `swoosh serve --rejoin`",
            path=str(settings.witness_path),
        )


def _transport(
    settings: Config, addresses: AddressBook, credentials: Credentials, clock: Clock, entropy: Entropy
) -> PeerTransport:
    return PeerTransport(
        me=PeerName(settings.node_id, settings.cluster_id),
        peers=addresses,
        context=tls.client_context(credentials, tls.RAFT_PROTOCOL),
        clock=clock,
        entropy=entropy,
    )


def _renewal(settings: Config, credentials: Credentials, clock: Clock) -> Renewal:
    files = tuple(settings.certificates / name for name in (certificates.AUTHORITY, certificates.NODE, config.TLS_KEY))
    return Renewal(settings.credentials, files, credentials, clock)


def _signing_key(settings: Config, node: Node, clock: Clock) -> FileWatch:
    """Lets the node sign with a renewed key."""
    return FileWatch(
        lambda: (settings.key_path,),
        lambda: node.set_signing_key(settings.node_key()),
        clock,
        what="renewed signing key",
    )


def _check_members(settings: Config, node: Node) -> None:
    """Refuse a configuration that lacks a member's address, or that tries to resize the cluster.

    A new store knows only the members of the genesis, and around a change the file may list more or fewer nodes.
    """
    members = node.machine.registry.cluster.members
    if node.raft.rejoining or node.greetings.is_removed:
        return
    known = {*members.nodes, *(members.retired or ()), *(members.change.adding if members.change else ())}
    if settings.members.keys() - known or set(node.raft.peer_ids) - node.addresses.keys():
        reason = "the members in the configuration differ from those in the store; use `swoosh member change` to resize"
        facts = {"store": sorted(members.nodes), "configured": sorted(settings.members)}
        exits.fatal(ExitCode.MISCONFIGURED, reason, **facts, next=RUNBOOK)


@asynccontextmanager
async def _public_port(
    settings: Config, clock: Clock, make_app: Callable[[Limits], web.Application], certificate: CallerCertificate | None
) -> AsyncIterator[Listener]:
    """The port for callers. It opens before the node is ready, so that callers learn that it is cold."""
    limits = Limits()
    listener = Listener(make_app(limits), clock, limits)
    await _bind(listener.start(*settings.http, certificate), settings.http)
    try:
        yield listener
    finally:
        await listener.stop()


@asynccontextmanager
async def _peer_port(
    settings: Config,
    context: tls.PeerContext,
    node: Node,
    transport: PeerTransport,
    member_reports: MemberReports,
) -> AsyncIterator[None]:
    """The port for members, for the consensus stream and forwarded requests."""
    runner = web.AppRunner(peer_app(node, member_reports), handle_signals=False)
    await runner.setup()
    port = PeerPort(
        context=context,
        cluster_id=settings.cluster_id,
        members=node.addresses.names,
        protocols={tls.RAFT_PROTOCOL: transport.accept, tls.HTTP_PROTOCOL: handlers(runner, access_log=None)},
    )
    await _bind(port.start(*settings.peer), settings.peer)
    try:
        yield
    finally:
        port.stop()
        await runner.cleanup()


async def _bind(listening: Awaitable[None], address: config.Address) -> None:
    try:
        await listening
    except OSError as error:
        exits.fatal(
            ExitCode.UNAVAILABLE, f"cannot listen on {config.format_address(address)}: {error.strerror or error}"
        )
