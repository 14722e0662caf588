"""Declares the keys of `swoosh.toml`.

Each key is declared once, with its type, bounds, default, and a sentence for the manual. Its type is marked `Live` if a
running node reloads the key. The file's reader, the key's environment variable and the manual are derived from that
declaration, and code reads the value from ``config.file``. The tables of outside systems are declared in the same way,
each in its own file in cluster/providers/.

This module only describes and checks values. It never opens a file that a key names.
"""

from collections.abc import Iterator
from ipaddress import ip_network
from typing import Literal

from cluster.config.values import is_host_and_port, is_host_name, is_listen_address
from cluster.providers.archive import ArchiveSettings
from cluster.providers.backbeat import BackbeatSettings as Backbeat
from cluster.providers.bubble import BubbleSettings
from cluster.providers.environment import EffectReceiverSettings
from cluster.providers.issue_settings import IssueSettings
from cluster.providers.kaching import KachingSettings
from cluster.providers.mcp import McpSettings
from cluster.providers.slurp import SlurpSettings
from cluster.providers.system import is_http_url
from cluster.providers.whoosh_settings import WhooshConfigTable
from cluster.raft.retention import DEFAULT_LOG_LIMITS
from cluster.raft.timeouts import RaftTiming
from cluster.runtime.section import ConfigSection, Live, NonNegativeInt, PositiveInt
from cluster.storage.history import DAY_US, DEFAULT_HISTORY_LIMITS

BYTES_PER_MIB = 1 << 20
_DEFAULT_TIMING = RaftTiming()


class HttpSection(ConfigSection, frozen=True):
    """The HTTP port, on which the node serves clients."""

    listen: str
    """Address to listen on for clients: `host:port`, or `:port` for every interface."""
    forward_wait_ms: NonNegativeInt = 2_000
    """How long a request waits for a leader to be elected before it is refused."""
    rate_per_signer: NonNegativeInt = 5_000
    """Proposals per second that one signing key may send to this node; 0 means unlimited."""
    rate_per_project: NonNegativeInt = 0
    """Proposals per second that this node accepts for one project; 0 means unlimited."""
    rate_per_ip: NonNegativeInt = 10_000
    """Proposals per second that one IP address may send to this node; 0 means unlimited."""
    read_tokens: Live[str] = ""
    """Sealed file with bearer tokens, one per line. If this is set, every read needs a token, except for the health
    checks, the manual and the metrics that name no project."""
    readers: Literal["keys", "owner", "anybody", ""] = ""
    """Who may read if `read_tokens` is not set: `keys` lets each key read its own projects, `owner` also admits the
    local user who runs the node, and `anybody` needs no key. Empty means `keys` once statechart 13 is active."""
    hosts: str = ""
    """The host names by which clients reach this node, separated by commas. If this is set, a request for any other
    name needs a token, unless it is a proposal or a webhook. Requests for an IP address are always allowed."""
    trusted_proxies: tuple[str, ...] = ()
    """IP addresses or networks of your load balancers. The node trusts their `X-Forwarded-For` header."""
    tls_certificate: str = ""
    """PEM file with the certificate that clients see, followed by its chain. If this is set, the port speaks TLS too.
    The node reloads the file when it changes."""
    tls_key: str = ""
    """PEM file with the private key of `tls_certificate`. The file may be sealed (encrypted) or plain."""
    plain_http: Live[Literal["anybody", "loopback", "nobody"]] = "anybody"
    """Who may still connect without TLS: `anybody`, `loopback` for programs on the node's machine, or `nobody`."""

    def parse_host_names(self) -> list[str]:
        """Return the names in ``hosts`` in lower case and without a trailing dot."""
        return [name.lower().removesuffix(".") for name in self.hosts.replace(",", " ").split()]

    def faults(self) -> Iterator[str]:
        if not is_listen_address(self.listen):
            yield f"http.listen: expected host:port, or :port for every interface, got {self.listen[:80]!r}"
        if bool(self.tls_certificate) != bool(self.tls_key):
            yield "http.tls_certificate and http.tls_key: set both or neither"
        if self.plain_http != "anybody" and not self.tls_certificate:
            yield f"http.plain_http: {self.plain_http} needs http.tls_certificate and http.tls_key"
        for name in self.parse_host_names():
            if not is_host_name(name):
                yield f"http.hosts: expected names without a port, such as swoosh.example.org, got {name[:80]!r}"
        for text in self.trusted_proxies:
            if not _is_ip_network(text):
                yield f"http.trusted_proxies: expected an address or a network such as 10.0.0.0/8, got {text[:80]!r}"


class PeerSection(ConfigSection, frozen=True):
    """The port on which the nodes talk to each other, with mutual TLS."""

    listen: str
    """Address to listen on for the other nodes: `host:port`, or `:port` for every interface."""
    certificates: str = "."
    """Directory with the cluster's CA certificate, this node's certificate, and its sealed private key."""

    def faults(self) -> Iterator[str]:
        if not is_listen_address(self.listen):
            yield f"peer.listen: expected host:port, or :port for every interface, got {self.listen[:80]!r}"


class RaftSection(ConfigSection, frozen=True):
    """The timing of leader elections, and how far the nodes' clocks may differ."""

    heartbeat_ms: PositiveInt = round(_DEFAULT_TIMING.heartbeat * 1000)
    """Time between two heartbeats of a busy leader, which must be less than a third of `election_min_ms`. An idle
    leader waits longer, by default up to 167 ms."""
    election_min_ms: PositiveInt = round(_DEFAULT_TIMING.election_min * 1000)
    """Shortest time without a heartbeat after which a follower calls an election."""
    election_max_ms: PositiveInt = round(_DEFAULT_TIMING.election_max * 1000)
    """Longest time without a heartbeat after which a follower calls an election. Leave this key and
    `election_min_ms` unset on slow machines: their defaults grow up to sixfold while the nodes are slow. If you change
    either key, neither grows."""
    skew_max_ms: NonNegativeInt = _DEFAULT_TIMING.skew_max_us // 1000
    """A leader hands its leadership over when its clock differs from the median of all nodes' clocks by more than
    this many milliseconds.
    """
    ahead_max_ms: NonNegativeInt = _DEFAULT_TIMING.ahead_max_us // 1000
    """A follower refuses log entries whose time stamp is more than this many milliseconds ahead of the follower's
    own clock.
    """

    def faults(self) -> Iterator[str]:
        if not 3 * self.heartbeat_ms < self.election_min_ms < self.election_max_ms:
            yield "raft: needs 3 x heartbeat_ms < election_min_ms < election_max_ms"


class RaftLogSection(ConfigSection, frozen=True):
    """How many log entries a node keeps although a snapshot covers them. A node that is a little behind can catch up
    from these entries, and need not download a snapshot. A node takes a snapshot after every 10,000 entries, and when a
    project enters the phase REVERB, but at most once a minute. It keeps the newest two. No key changes this schedule.
    """

    keep_entries: PositiveInt = DEFAULT_LOG_LIMITS.entries
    """Number of log entries to keep from before the newest snapshot."""
    keep_mib: PositiveInt = DEFAULT_LOG_LIMITS.size // BYTES_PER_MIB
    """Size limit in MiB for the log entries that are kept from before the newest snapshot.

    If `keep_entries` entries would exceed it, the node keeps fewer.
    """


class History(ConfigSection, frozen=True):
    """How many old proposals a node keeps after it has deleted them from the log. It needs them to show earlier
    states."""

    keep_mib: NonNegativeInt = DEFAULT_HISTORY_LIMITS.size // BYTES_PER_MIB
    """Size in MiB of the history of old proposals, above which the oldest proposals are deleted; 0 keeps no history."""
    keep_days: PositiveInt = DEFAULT_HISTORY_LIMITS.age_us // DAY_US
    """Age in days after which old proposals are deleted from the node's history."""


class SnapshotInstallSection(ConfigSection, frozen=True):
    """How a node that is far behind downloads a snapshot from another node."""

    mib_per_second: PositiveInt = 32
    """Highest rate at which the node downloads a snapshot, in MiB per second."""


class DiskSection(ConfigSection, frozen=True):
    """When the disk counts as full."""

    free_min_mib: NonNegativeInt = 256
    """Free disk space in MiB below which the node refuses all proposals except repairs; 0 switches this limit off."""


class PolicySection(ConfigSection, frozen=True):
    """The policy, which says what may not appear in requests, such as secrets."""

    file: str = ""
    """File with the policy that says which secrets requests may not contain; without this file, the built-in policy
    applies.
    """


class OutboundSection(ConfigSection, frozen=True):
    """How the node connects to outside systems, such as a license authority or a record sink."""

    proxy: str = ""
    """URL of an HTTP proxy for requests to outside systems."""
    no_proxy: tuple[str, ...] = ()
    """Systems that are reached without the proxy: names, which cover their subdomains, `host:port`, IP addresses, or
    networks such as `10.0.0.0/8`.
    """
    authorities: str = ""
    """File with CA certificates to trust instead of the system's."""
    allow: Live[tuple[str, ...]] = ()
    """Further addresses (`host:port`) that the node may connect to, besides the addresses that other tables of
    `swoosh.toml` name.
    """

    def faults(self) -> Iterator[str]:
        for text in self.no_proxy:
            if not text or any(part in text for part in ("://", ",", " ")):
                yield f"outbound.no_proxy: expected one name, address or network in each item, got {text[:80]!r}"
        for text in self.allow:
            if not is_host_and_port(text.rpartition("/")[2]):  # releases took URLs with a port, too
                yield f"outbound.allow: expected host:port, got {text[:80]!r}"


class TracesSection(ConfigSection, frozen=True):
    """Where accepted transitions are reported as OpenTelemetry spans. Needs the package extra `otel`, which the
    container image and the installation under systemd include."""

    url: str = ""
    """URL of the OpenTelemetry collector, such as `http://collector:4318/v1/traces`; without this URL, no spans are
    sent.
    """

    def faults(self) -> Iterator[str]:
        if self.url and not is_http_url(self.url):
            yield "traces.url: expected http(s)://host, without a password"


class ConfigFile(ConfigSection, frozen=True, kw_only=True):
    """Describes the whole file `swoosh.toml`: its tables, and the keys outside of any table."""

    node: str
    """Name of this node, exactly as in `members`."""
    cluster_id: str
    """Id of the cluster; it must match the genesis."""
    genesis: str
    """The file `genesis.json`, which `swoosh init` wrote. It defines the cluster's first nodes and identities."""
    license: str
    """The license file. If `[kaching]` names a license authority, the file is not read and need not exist."""
    key: str = "node.pem.age"
    """Sealed file with the Ed25519 key this node signs with."""
    identity: str = "age.key"
    """File with the age key that decrypts this node's sealed files; may be a descriptor such as `/dev/fd/3`."""
    data: str = "."
    """Directory for the store and, by default, the snapshots."""
    empty_disk: Literal["stop", "wait"] = "stop"
    """What a node does if `data` has no store: `stop`, or `wait` without a vote for `swoosh bootstrap` or `swoosh
    member replace`.
    """
    snapshots: str = ""
    """Directory for snapshots; by default `snapshots` below `data`."""
    scrub_seconds: PositiveInt = 86_400
    """Time in seconds for one full pass of the scrub, in which the node keeps rereading its stored data to detect
    corruption.
    """
    projects_per_signer: Live[NonNegativeInt] = 1_000
    """Number of projects that one signing key may ever create; 0 means unlimited."""
    project_cache_mib: Live[NonNegativeInt] = 128
    """Memory in MiB for the projects that are in use; others are read from the store when needed. A task takes about
    3 KiB plus its text. No project counts as more than a third of this limit, and 0 keeps a single project.
    """
    http: HttpSection
    peer: PeerSection
    members: dict[str, str]
    """For each node's name, the address (`host:port`) at which the other nodes reach its `peer.listen`."""
    raft: RaftSection = RaftSection()
    log: RaftLogSection = RaftLogSection()
    history: History = History()
    install: SnapshotInstallSection = SnapshotInstallSection()
    disk: DiskSection = DiskSection()
    policy: Live[PolicySection] = PolicySection()
    outbound: OutboundSection = OutboundSection()
    traces: TracesSection = TracesSection()
    environment: Live[EffectReceiverSettings] = EffectReceiverSettings()
    kaching: Live[KachingSettings] = KachingSettings()
    backbeat: Live[Backbeat] = Backbeat()
    mcp: Live[McpSettings] = McpSettings()
    bubble: Live[BubbleSettings] = BubbleSettings()
    slurp: Live[SlurpSettings] = SlurpSettings()
    archive: Live[ArchiveSettings] = ArchiveSettings()
    issues: Live[IssueSettings] = IssueSettings()
    whoosh: WhooshConfigTable = WhooshConfigTable()

    def faults(self) -> Iterator[str]:
        if self.node not in self.members:
            yield f"members: {self.node}, this node, is missing"
        for name, text in self.members.items():
            if not is_host_and_port(text):
                yield f"members.{name}: expected host:port, got {text[:80]!r}"
        for name in self.__struct_fields__:
            section = getattr(self, name)
            if isinstance(section, ConfigSection):
                yield from section.faults()


def _is_ip_network(text: str) -> bool:
    try:
        ip_network(text)
    except ValueError:
        return False
    return True
