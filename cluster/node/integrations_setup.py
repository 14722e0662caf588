"""Connects a node to the outside systems that its configuration names.

A system that the configuration leaves out gets no providers and no traffic. Each configured system creates its own
providers (cluster/providers/system.py).
"""

from collections.abc import Callable, Collection, Iterator

from cluster.config import NodeConfig
from cluster.network.license_gate import LicenseGate
from cluster.network.outbound import OutboundClient, OutboundHttpTransport, OutboundRules, extract_host_and_port
from cluster.providers.agents import AgentInviter
from cluster.providers.archive import Archiver
from cluster.providers.bubble import DecisionRecordSource
from cluster.providers.outbox import Outbox
from cluster.providers.policy import PolicyFactProvider
from cluster.providers.provider import Provider
from cluster.providers.remover import ExpiredDataRemover
from cluster.providers.slurp import SubmissionRecordSource
from cluster.providers.system import ProviderContext
from cluster.providers.whoosh_settings import DISABLED_WHOOSH_SETTINGS
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy
from cluster.shhh.scanner import Scanner
from cluster.storage.archive import ArchiveFolderOpener, DiskArchiveFolder
from cluster.storage.store import Store
from cluster.telemetry.trace_parents import TraceParents


def build_outbound_rules(config: NodeConfig, clock: Clock, gate: LicenseGate | None = None) -> OutboundRules:
    """Build the rules that say which addresses this node may contact while its license is valid.

    The allowed addresses are those in the node's configuration, and those of agents that match a configured pattern.
    """
    if gate is None:
        return OutboundRules(clock, list_configured_addresses(config), config.whoosh.agents)
    return OutboundRules(
        clock,
        list_configured_addresses(config),
        config.whoosh.agents,
        gate.get_block_reason,
        gate.get_grace_seconds_left,
    )


def list_configured_addresses(config: NodeConfig) -> list[str]:
    """Return the addresses of outside systems in the configuration."""
    urls = [url for system in config.systems for url in system.urls]
    if config.whoosh.legacy_url:
        urls.append(config.whoosh.legacy_url)
    return [*config.outbound.allow, *map(extract_host_and_port, urls)]


def open_outbound_http_client(config: NodeConfig) -> OutboundHttpTransport:
    """Open the HTTP client that carries all requests to outside systems. This needs a running event loop."""
    outbound = config.outbound
    return OutboundHttpTransport(proxy=outbound.proxy, no_proxy=outbound.no_proxy, authorities=outbound.authorities)


def create_providers(
    config: NodeConfig,
    outside: OutboundClient,
    entropy: Entropy,
    store: Store,
    *,
    archive: ArchiveFolderOpener = DiskArchiveFolder,
    differences: Callable[[], Collection[str]] = tuple,
    traces: TraceParents | None = None,
) -> Iterator[Provider]:
    """Create the providers of all configured outside systems, and the providers that every node has.

    ``differences`` returns the names of the settings in which another member differs from this node.
    """
    scanner = Scanner(config.policy)
    host = ProviderContext(
        node_id=config.node_id,
        cluster_id=config.cluster_id,
        outside=outside,
        entropy=entropy,
        store=store,
        redact=scanner.redact,
        license=config.license_path,
        authorities=config.outbound.authorities,
        folder=archive,
        traces=traces,
    )
    configured = [provider for system in config.systems for provider in system.create_providers(host)]
    yield from configured
    if config.whoosh != DISABLED_WHOOSH_SETTINGS:
        yield AgentInviter(config.whoosh, outside, entropy, scanner.redact)
    yield PolicyFactProvider(scanner)
    yield _create_expired_data_remover(store, configured, differences)


def _create_expired_data_remover(
    store: Store, configured: list[Provider], differences: Callable[[], Collection[str]]
) -> ExpiredDataRemover:
    archiver = next((each for each in configured if isinstance(each, Archiver)), None)
    outboxes = [each for each in configured if isinstance(each, Outbox)]
    lacking = [
        name
        for name in (DecisionRecordSource.name, SubmissionRecordSource.name)
        if all(each.name != name for each in outboxes)
    ]
    return ExpiredDataRemover(store, archiver, outboxes, lambda: [name for name in lacking if name in differences()])
