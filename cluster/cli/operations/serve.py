"""Implements ``swoosh serve``, which runs one node until SIGTERM.

This command opens the real parts of a node: clock, disk, sockets and certificates. A node that lost its store has lost
its votes. So it waits for an admin (cluster/node/waiting.py), or stays down until an operator starts it with
``--rejoin``. Every kind of wrong configuration or damaged store ends the process with its own exit code
(cluster/runtime/exits.py).

Without a configuration file, the variables of v1.0.0 describe a single node (cluster/cli/operations/single_node.py).
"""

import asyncio
import shutil
import sys
from collections.abc import Iterator
from contextlib import AsyncExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click
import structlog

from cluster import config
from cluster.cli import plugins
from cluster.cli.common.messages import print_message
from cluster.cli.common.questions import confirm_or_abort
from cluster.cli.operations import single_node
from cluster.cli.operations.node_events import load_event_history, record_failed_starts_in
from cluster.common.addresses import format_address
from cluster.config import Misconfigured, NodeConfig
from cluster.config.reader import guess_data_directory
from cluster.events.event import Event, EventKind, Operation
from cluster.events.history import EventHistory
from cluster.events.problems import NodeProblemCode
from cluster.http.app import build_public_app
from cluster.http.indexing import INDEX_BUILDER
from cluster.http.members import MemberReportCollector
from cluster.http.peer_app import build_peer_app
from cluster.http.ports import ClosingProtocol, NodePorts
from cluster.http.request import ListenerLimits
from cluster.http.waiting_app import build_waiting_app, build_waiting_peer_app
from cluster.integrity import empty_disk, store_files
from cluster.integrity.background import check_snapshot_in_background, verify_checkpoint_in_background
from cluster.node import integrations_setup, reload
from cluster.node.address_book import PeerAddressBook
from cluster.node.identity import read_members
from cluster.node.installation import watch_own_installation
from cluster.node.loop_watch import LoopWatch
from cluster.node.node import Node, create_snapshot_installer
from cluster.node.parts import NodeDependencies
from cluster.node.process_watch import RealProcessWatch
from cluster.node.waiting import WaitingNode
from cluster.raft.install import finish_snapshot_install
from cluster.raft.journal import Journal
from cluster.raft.transport import PeerTransport
from cluster.runtime import exits
from cluster.runtime.clock import Clock, read_cpu_seconds
from cluster.runtime.event_loop import NodeEventLoop
from cluster.runtime.exits import RUNBOOK_LINK, ExitCode
from cluster.runtime.file_watch import FileWatch
from cluster.runtime.paths import exists, is_dir
from cluster.runtime.process import catch_stop_signals, disable_core_dumps, raise_open_file_limit, tune_for_low_latency
from cluster.runtime.randomness import Entropy, SystemEntropy
from cluster.runtime.threads import compute_in_thread
from cluster.runtime.version import VERSION
from cluster.security import certificates, tls
from cluster.security.node_key import NodeKey
from cluster.security.renewal import NodeCertificateReloader, load_credentials_with_retry
from cluster.security.tls import NodeTlsCredentials, PeerName
from cluster.shhh.process_scanner import PROCESS_SCANNER
from cluster.shhh.scanner import Scanner
from cluster.storage import disk_usage, layout
from cluster.storage.bootstrap import read_bootstrap
from cluster.storage.history import History
from cluster.storage.kv import DAMAGE_ADVICE, ColumnFamily, RocksKeyValue, StoreMissing, measure_free_bytes
from cluster.storage.purge import DiskErasurePurger
from cluster.storage.snapshot_install import DiskSnapshotInbox
from cluster.storage.snapshots import DiskSnapshotStorage
from cluster.storage.store import Store
from cluster.storage.sync_marker import FileSyncMarker
from cluster.storage.syncer import ThreadSyncer
from cluster.telemetry import logs
from cluster.telemetry.metrics import Metrics
from swoosh.chart import Chart
from swoosh.errors import ChartError, CorruptDataError
from swoosh.genesis import Genesis, cluster_id
from swoosh.snapshot import SnapshotManifest

if TYPE_CHECKING:
    from cluster.telemetry.traces import TransitionTracer

REQUIRED_OPEN_FILES = 2 * ListenerLimits().connections
"""Is the limit on open files that a node needs.

It allows for the maximum number of callers' connections, and for as many files again for peers, outside systems and the
store's tables.
"""

STORE_SECONDS = 10.0
STORE_PAUSE_SECONDS = 0.25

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
    help="If the node's store (its data on disk) is missing, damaged or rolled back, set it aside and start with a new "
    "store. The node does not vote until you accept it with `swoosh member replace`.",
)
@click.option("--yes", is_flag=True, help="With --rejoin: replace even a healthy store without asking.")
def serve(path: Path | None, or_variables: bool, rejoin: bool, yes: bool) -> None:
    """Run one node until SIGTERM.

    Without --config, SWOOSH_LISTEN_ADDR, SWOOSH_WAL_DIR and SWOOSH_SNAPSHOT_DIR describe a cluster of one node. It is
    created in SWOOSH_WAL_DIR at the first start. For development without signatures, set SWOOSH_INSECURE_SIGNERS=1.
    """
    if path is not None and not exists(path):
        if not or_variables:
            raise click.BadParameter(f"File '{path}' does not exist.", param_hint="'--config'")
        path = None
    if rejoin and path is None:
        raise click.UsageError("--rejoin needs --config: a single node has no cluster to rejoin")
    clock = config.create_system_clock()
    if path is not None:
        record_failed_starts_in(guess_data_directory(path), clock)
    try:
        settings = (
            single_node.load_or_create_single_node_config(clock, SystemEntropy())
            if path is None
            else config.load_config(path)
        )
        PROCESS_SCANNER.scanner = Scanner(settings.policy)
        record_failed_starts_in(settings.data_dir, clock)
        genesis = settings.load_genesis()
        chart = config.packaged_chart()
        config.enable_failpoint_from_environment()
    except (Misconfigured, ChartError, single_node.SingleNodeNotCreated) as error:
        exits.exit_fatally(ExitCode.MISCONFIGURED, str(error))
    _configure_redacted_logging(PROCESS_SCANNER.scanner, settings.node_id, clock)
    for notice in iter_startup_warnings(settings, genesis):
        _log.warning("configuration", notice=notice)
    if genesis.insecure:
        _log.warning("INSECURE: this cluster accepts unsigned proposals; never for production")
    disable_core_dumps()
    if not raise_open_file_limit(REQUIRED_OPEN_FILES):
        reason = (
            f"a node may need {REQUIRED_OPEN_FILES} open files, and the hard limit is lower: raise it (ulimit -Hn, "
            "LimitNOFILE)"
        )
        exits.exit_fatally(ExitCode.MISCONFIGURED, reason)
    try:
        if rejoin:
            check_startup_requirements(settings, clock)
            replace_store_for_rejoin(settings, genesis, chart, confirmed=yes)
        tune_for_low_latency()
        with asyncio.Runner(loop_factory=NodeEventLoop) as runner:
            runner.run(run_node(settings, genesis, chart, clock, SystemEntropy(), path))
    except CorruptDataError as error:
        exits.exit_fatally(ExitCode.DAMAGED, str(error))
    except Misconfigured as error:
        exits.exit_fatally(ExitCode.MISCONFIGURED, str(error))


def _configure_redacted_logging(scanner: Scanner, node_id: str, clock: Clock) -> None:
    """Configure the node's logging to write to standard error, with secrets redacted by ``scanner``."""
    logs.configure_logging(sys.stderr, clock, scanner.redact, node=node_id)
    exits.set_exit_log_redactor(scanner.redact)
    exits.set_exit_log_writer(logs.flush_logs_before_exit)


def iter_startup_warnings(settings: NodeConfig, genesis: Genesis) -> Iterator[str]:
    """Yield the warnings for the operator at startup."""
    yield from settings.notices
    anonymous = sorted(settings.whoosh.access.anonymous)
    if anonymous and not genesis.insecure:
        yield f"whoosh.anonymous: the node signs for any caller, without a token, with the roles {', '.join(anonymous)}"


def check_startup_requirements(settings: NodeConfig, clock: Clock) -> None:
    """Check that the node's certificates, signing key and optional packages can be loaded.

    This runs before `--rejoin` replaces a store, so that no store is replaced for a node that cannot start anyway.

    Raises:
        Misconfigured: Something is missing or damaged.
    """
    asyncio.run(load_credentials_with_retry(settings.load_peer_credentials, clock))
    settings.load_caller_certificate(clock)
    settings.load_node_key()
    if settings.file.traces.url:
        _require_tracing_packages()


def replace_store_for_rejoin(settings: NodeConfig, genesis: Genesis, chart: Chart, *, confirmed: bool) -> None:
    """Set the node's store aside and create an empty store, for `swoosh serve --rejoin`.

    Leave a store alone that is already rejoining the cluster.

    Ask before replacing a healthy store, unless ``confirmed`` is set.
    """
    if len(settings.members) == 1:
        reason = "a single node has no cluster to rejoin; run `swoosh salvage`, or restore a backup"
        exits.exit_fatally(ExitCode.MISCONFIGURED, reason, next="docs/recovery.md#a-majority-is-lost")
    found = store_files.diagnose_store(settings)
    if found.rejoining or (found.exit_code is None and store_files.is_snapshot_install_pending(settings)):
        return  # the process restarts itself with --rejoin to install a snapshot
    if found.exit_code is not None and not found.is_replaceable:
        exits.exit_fatally(found.exit_code, found.reason, next=RUNBOOK_LINK)
    if not is_dir(settings.data_dir):
        reason = (
            f"no store was made, because there is no directory {settings.data_dir}: is its disk mounted, and does "
            "`data` in swoosh.toml name the right directory? Only for a new disk, make the directory and try again"
        )
        exits.exit_fatally(ExitCode.MISCONFIGURED, reason, next=RUNBOOK_LINK)
    if found.exit_code is None and not confirmed:
        print_message(f"The store of {settings.node_id} can be opened. Reading all of it to check for damage.")
        found = store_files.diagnose_store(settings, chart)
        if not found.is_replaceable:
            state = "is healthy" if found.exit_code is None else f"was not read to its end: {found.reason}"
            print_message(
                f"The store of {settings.node_id} {state}. A new one cannot vote until an admin has accepted it."
            )
            confirm_or_abort("Replace it?")
    aside = store_files.move_store_aside(settings)
    if settings.file.empty_disk == "stop":  # a waiting node first asks the members for their bootstrap
        store_files.create_store(settings, genesis, chart, SystemEntropy(), rejoining=True)
    _log.warning("store replaced", was=found.reason, aside=[str(path) for path in aside])


async def run_node(
    settings: NodeConfig, genesis: Genesis, chart: Chart, clock: Clock, entropy: Entropy, path: Path | None
) -> None:
    """Build the node, serve until a stop signal, and shut down in reverse order. ``path`` is its configuration file."""
    credentials = await load_credentials_with_retry(settings.load_peer_credentials, clock)
    caller_certificate = await load_credentials_with_retry(partial(settings.load_caller_certificate, clock), clock)
    async with AsyncExitStack() as stack:
        place = DiskSnapshotInbox(settings.data_dir, verify_checkpoint_in_background)
        key = settings.load_node_key()
        traces = stack.enter_context(_open_trace_exporter(settings, key, clock))
        stack.callback(store_files.chown_store_to_directory_owner, settings)
        addresses = PeerAddressBook(settings)
        ports = NodePorts(settings, credentials, caller_certificate, addresses, clock)
        waiting_ports = await stack.enter_async_context(AsyncExitStack())
        if settings.file.empty_disk == "wait":
            await _wait_while_disk_is_empty(genesis, chart, entropy, ports, waiting_ports)
        kv, witness, installed = await _open_store_with_retries(settings, place, clock)
        stack.callback(kv.close)
        stack.callback(witness.close)
        events = stack.enter_context(_open_event_history(settings, genesis, clock, installed))
        syncer = ThreadSyncer()
        stack.callback(syncer.close)
        peers = await stack.enter_async_context(ports.connect_to_peers(read_bootstrap(kv)))
        if kv.get(ColumnFamily.META, layout.DIVERGENCE_KEY) is not None:
            journal = Journal.open_read_only(kv, witness, cluster_id=settings.cluster_id, node=settings.node_id)
            aside = [str(path) for path in store_files.move_snapshots_aside(settings)]
            _log.warning("this node's state contradicts the majority's; a peer's snapshot takes its place", aside=aside)
            with suppress(CorruptDataError):
                addresses.update_from_members(read_members(Store(kv)))
            await create_snapshot_installer(settings, addresses.others, place, peers, clock).replace_diverged_state(
                journal.first_index
            )
        sockets = integrations_setup.open_outbound_http_client(settings)
        stack.push_async_callback(sockets.close)
        transport = _build_peer_transport(settings, addresses, credentials, clock, entropy)
        loop_watch = LoopWatch(clock)
        parts = NodeDependencies(
            clock=clock,
            entropy=entropy,
            key=key,
            kv=kv,
            witness=witness,
            syncer=syncer,
            shelf=DiskSnapshotStorage(settings.snapshots_path),
            place=place,
            purger=DiskErasurePurger(kv, settings.data_dir, settings.snapshots_path, History(settings.history_path)),
            transport=transport,
            peers=peers,
            send=sockets.send,
            events=events,
            free_bytes=partial(measure_free_bytes, settings.data_dir),
            read_cpu_seconds=read_cpu_seconds,
            process=RealProcessWatch(clock, kv.write_timer, loop_watch),
            compute=compute_in_thread,
            measure_disk=partial(
                disk_usage.measure_disk_usage,
                kv,
                store=settings.store_path,
                snapshots=settings.snapshots_path,
                history=settings.history_path,
            ),
            check_snapshot=partial(
                check_snapshot_in_background, history=settings.history_path, limits=settings.history
            ),
            history=_open_history_or_delete_if_disabled(settings),
            addresses=addresses,
            certificate=_build_certificate_reloader(settings, credentials, clock),
            caller_certificate=caller_certificate,
        )
        node = Node(settings, genesis, chart, parts)
        stack.enter_context(loop_watch.watch())
        PROCESS_SCANNER.scanner = node.secret_check.scanner
        _configure_redacted_logging(node.secret_check.scanner, settings.node_id, clock)  # it takes up a changed policy
        _exit_if_configured_members_mismatch(settings, node)
        if path is not None:
            node.reload_files_on_change(
                reload.create_config_file_watch(
                    path, lambda: node.config, node.apply_reloaded_config, clock, node.health.set_keys_needing_restart
                )
            )
        node.reload_files_on_change(_build_signing_key_watch(settings, node, clock))
        if caller_certificate is not None:
            node.reload_files_on_change(caller_certificate.watch)
            node.health.add_warning(NodeProblemCode.CALLER_CERTIFICATE, caller_certificate.describe_certificate_problem)
        installation = watch_own_installation(clock)
        node.health.add_warning(NodeProblemCode.INSTALLATION, lambda: installation.problem)
        _ = node.spawn(installation.run())
        member_reports = MemberReportCollector(node, peers)
        _ = node.spawn(member_reports.run())
        node.plugins = [each.Plugin(node, member_reports, sockets, peers) for each in plugins.import_plugin_modules()]
        metrics = Metrics(node.machine.build)
        metrics.register_process_metrics()
        syncer.on_synced = metrics.record_sync_duration
        app = build_public_app(node, metrics, member_reports=member_reports, traces=traces, peers=peers)
        _ = node.spawn(app[INDEX_BUILDER].run())
        await waiting_ports.aclose()  # only now, since a forwarded port ends at its first refused connection
        listener = await stack.enter_async_context(ports.serve_callers(app))
        await node.start()
        stack.push_async_callback(node.stop)
        stopped = catch_stop_signals()
        await stack.enter_async_context(
            ports.serve_members(build_peer_app(node, member_reports), listener, transport.create_incoming_protocol)
        )
        _log.info("policy", version=settings.policy.version, hash=settings.policy.hash)
        _log.info("serving", http=format_address(settings.http), peer=format_address(settings.peer))
        await stopped
        _log.info("stopping")
        await node.begin_shutdown()
        await listener.end_streams()
        await listener.drain_requests(2 * settings.file.http.forward_wait_ms / 1000)


# --- the parts, in the order they are built ---------------------------------------------------------------------------


async def _wait_while_disk_is_empty(
    genesis: Genesis, chart: Chart, entropy: Entropy, ports: NodePorts, open_ports: AsyncExitStack
) -> None:
    """If the disk is empty, serve both ports until there is a store. They stay open until ``open_ports`` is closed."""
    settings = ports.settings
    try:
        empty_disk.move_committed_store(settings)
        if store_files.list_store_parts(settings):
            return
        disk = empty_disk.EmptyDataDirectory(settings, genesis, chart, entropy)
        peers = await open_ports.enter_async_context(ports.connect_to_peers(None))
        node = WaitingNode(settings, genesis, disk, peers, ports.clock)
        listener = await open_ports.enter_async_context(ports.serve_callers(build_waiting_app(node, chart, peers)))
        await open_ports.enter_async_context(ports.serve_members(build_waiting_peer_app(), listener, ClosingProtocol))
        await node.run()
        empty_disk.move_committed_store(settings)
    except OSError as error:
        reason = f"no store can be made in {settings.data_dir}: {error}. Is its disk mounted, writable, and not full?"
        exits.exit_fatally(ExitCode.DISK, reason)


@contextmanager
def _open_event_history(
    settings: NodeConfig, genesis: Genesis, clock: Clock, installed: SnapshotManifest | None
) -> Iterator[EventHistory]:
    """Yield the history of events, and record this run in it. The lock of the open store keeps other processes out."""
    events = load_event_history(settings, clock)
    if genesis.origin and not events.list_events(EventKind.START):
        text = f"was restored from index {genesis.origin.index} of {cluster_id(genesis.origin.genesis)}"
        events.add(
            Event(kind=EventKind.OPERATION, code=Operation.RESTORE, node=None, text=text, at_ms=genesis.created_ms)
        )
    events.record_start(VERSION)
    if installed is not None:
        text = f"installed a peer's snapshot of index {installed.last_applied_index}"
        events.record_operation(Operation.SNAPSHOT_INSTALL, text)
    exits.set_exit_recorder(events.record_exit)
    yield events
    events.record_shutdown()


@contextmanager
def _open_trace_exporter(settings: NodeConfig, key: NodeKey, clock: Clock) -> Iterator[TransitionTracer | None]:
    """Yield the exporter that reports accepted transitions as OpenTelemetry spans, or None if the configuration
    names no collector.
    """
    if not settings.file.traces.url:
        yield None
        return
    _require_tracing_packages()
    from cluster.telemetry import traces

    exporter = traces.create_otlp_exporter(settings.file.traces.url)
    with closing(traces.TransitionTracer(settings.node_id, key.principal, clock, exporter)) as tracer:
        yield tracer


def _require_tracing_packages() -> None:
    """Raise Misconfigured if the package extra ``otel`` is not installed."""
    try:
        from cluster.telemetry import traces  # noqa: F401
    except ImportError:
        raise Misconfigured(
            "traces.url needs the extra swoosh[otel]; in a clone, run: uv tool install --python 3.14 '.[otel]'"
        ) from None


def _open_history_or_delete_if_disabled(settings: NodeConfig) -> History | None:
    """Open the node's on-disk history of old proposals.

    If the node is configured to keep no history, delete the history and return None.
    """
    if settings.history.size:
        return History(settings.history_path)
    shutil.rmtree(settings.history_path, ignore_errors=True)
    return None


async def _open_store_with_retries(
    settings: NodeConfig, place: DiskSnapshotInbox, clock: Clock
) -> tuple[RocksKeyValue, FileSyncMarker, SnapshotManifest | None]:
    """Open the node's store and its witness file.

    Retry briefly while another process has the store open, since the node's previous process may still be closing it.
    """
    until = clock.monotonic() + STORE_SECONDS
    while True:
        try:
            with exits.raise_instead_of_exiting():
                return _open_store(settings, place)
        except exits.FatalExit as stop:
            if stop.code is not ExitCode.UNAVAILABLE or clock.monotonic() >= until:
                exits.exit_fatally(stop.code, stop.reason, **stop.facts)
        await clock.sleep(STORE_PAUSE_SECONDS)


def _open_store(
    settings: NodeConfig, place: DiskSnapshotInbox
) -> tuple[RocksKeyValue, FileSyncMarker, SnapshotManifest | None]:
    """Open the node's store, and the witness file that records how far the store has synced.

    If a downloaded snapshot is ready, first install that snapshot as the store, and also return its manifest.
    """
    store_files.exit_if_store_is_inaccessible(settings)
    installed = None
    try:
        if place.read_ready_manifest() is not None:
            with closing(FileSyncMarker.open(settings.witness_path)) as witness:
                installed = finish_snapshot_install(
                    place, witness, cluster_id=settings.cluster_id, node=settings.node_id
                )
        kv = store_files.open_witnessed_store(settings.store_path, settings.witness_path)
        return kv, FileSyncMarker.open(settings.witness_path), installed
    except StoreMissing as error:
        lost = exists(settings.witness_path)
        if settings.file.empty_disk == "wait":
            left = ", ".join(map(str, store_files.list_store_parts(settings)))
            reason = f"the store is missing, but the disk is not empty. If the store is lost for good, move away {left}"
            exits.exit_fatally(ExitCode.DAMAGED, reason, witness=lost)
        exits.exit_fatally(ExitCode.DAMAGED if lost else ExitCode.MISCONFIGURED, str(error), witness=lost)
    except FileNotFoundError:
        exits.exit_fatally(
            ExitCode.DAMAGED,
            "the witness file next to the store is missing",
            next=DAMAGE_ADVICE,
            path=str(settings.witness_path),
        )


def _build_peer_transport(
    settings: NodeConfig, addresses: PeerAddressBook, credentials: NodeTlsCredentials, clock: Clock, entropy: Entropy
) -> PeerTransport:
    return PeerTransport(
        me=PeerName(settings.node_id, settings.cluster_id),
        peers=addresses,
        seen=addresses.seen,
        context=tls.create_client_context(credentials, tls.RAFT_ALPN_PROTOCOL),
        clock=clock,
        entropy=entropy,
    )


def _build_certificate_reloader(
    settings: NodeConfig, credentials: NodeTlsCredentials, clock: Clock
) -> NodeCertificateReloader:
    files = tuple(
        settings.certificates / name for name in (certificates.AUTHORITY, certificates.NODE, config.TLS_KEY_FILE_NAME)
    )
    return NodeCertificateReloader(settings.load_peer_credentials, files, credentials, clock)


def _build_signing_key_watch(settings: NodeConfig, node: Node, clock: Clock) -> FileWatch:
    """Build a file watch that reloads the node's signing key whenever the key's file changes."""
    return FileWatch(
        lambda: (settings.key_path,),
        lambda: node.set_signing_key(settings.load_node_key()),
        clock,
        what="renewed signing key",
    )


def _exit_if_configured_members_mismatch(settings: NodeConfig, node: Node) -> None:
    """Exit if the members in the node's configuration do not match those in its store.

    The configuration must have every member's address. It must not list an unknown node, as it would after an attempt
    to resize the cluster. During and after a change of members, it may list joining or former members.

    Skip the check for a rejoining node, whose new store knows only the members of the genesis.
    """
    members = node.machine.registry.cluster.members
    if node.raft.is_rejoining or node.greetings.is_removed:
        return
    known = {*members.nodes, *(members.retired or ()), *(members.change.adding if members.change else ())}
    if settings.members.keys() - known or set(node.raft.peer_ids) - node.addresses.keys():
        reason = "the members in the configuration differ from those in the store; use `swoosh member change` to resize"
        facts = {"store": sorted(members.nodes), "configured": sorted(settings.members)}
        exits.exit_fatally(ExitCode.MISCONFIGURED, reason, **facts, next=RUNBOOK_LINK)
