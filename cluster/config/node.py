"""Builds the validated configuration of one node, with its paths resolved and its secrets decrypted.

Relative paths are relative to the configuration file.
"""

import dataclasses
from collections.abc import Mapping, Set
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec.structs import replace

from cluster.config.file import BYTES_PER_MIB, ConfigFile, OutboundSection
from cluster.config.files import ReferencedFiles
from cluster.config.reader import ParsedConfigFile, merge_reloadable_keys, read_config_file, read_toml
from cluster.config.values import Address, Misconfigured, parse_address
from cluster.providers.issue_settings import IssueSettings
from cluster.providers.system import OutsideSystemSettings
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.raft.retention import LogRetentionLimits
from cluster.raft.timeouts import RaftTiming
from cluster.runtime.clock import Clock
from cluster.runtime.section import resolve_file_references
from cluster.security import certificates
from cluster.security.caller_certificate import CallerCertificateReloader
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import SecretError, SecretFileDecryptor, SecretString
from cluster.security.tls import NodeTlsCredentials
from cluster.shhh import policy as policies
from cluster.shhh.policy import BUILT_IN, SecretPolicy
from cluster.storage.history import DAY_US, HISTORY_DIRECTORY_NAME, HistoryLimits
from cluster.storage.snapshot_install import find_current_store_path
from swoosh import genesis as genesis_document
from swoosh.chart import Chart
from swoosh.errors import Malformed
from swoosh.genesis import Genesis

TLS_KEY_FILE_NAME = "node.key.age"
"""Names the file in a node's certificate directory that holds the sealed private key of the node's certificate."""

UNMATCHABLE_READ_TOKENS = (SecretString("\n"),)
"""Holds the read tokens that a node uses if its token file is empty.

No request can carry the one token in this list. So an empty file keeps reads closed, whereas an empty list would make
them public.
"""

IpNetwork = IPv4Network | IPv6Network


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """Holds the configuration that a node starts with.

    `build_config` builds it from the keys that config/file.py declares.

    Code reads plain values from ``file``, so a new key needs no field here. The other fields hold derived values:
    resolved paths, parsed addresses, file contents, and the arguments for consensus and storage.

    Attributes:
        file: Holds the keys as they are written.
        certificates: This directory holds the CA certificate, this node's certificate, and its sealed key.
        caller_tls: Names the certificate file and key file for clients. It is None without TLS.
        vault: Decrypts every sealed file.
        used: Lists the referenced files whose content this configuration includes.
        secret_keys: Lists the keys that name a secret which other nodes may have too.
        keep: Limits how much log is kept before the newest snapshot, for peers that are a little behind.
        history: Limits how many proposals are kept after that.
        systems: Holds the tables of outside systems, with their files loaded.
        notices: Holds messages that the operator should read when the node starts.
    """

    file: ConfigFile
    node_id: str
    cluster_id: str
    http: Address
    peer: Address
    members: Mapping[str, Address]
    genesis_path: Path
    license_path: Path
    key_path: Path
    data_dir: Path
    snapshots_path: Path
    certificates: Path
    caller_tls: tuple[Path, Path] | None
    vault: SecretFileDecryptor
    used: Set[Path]
    secret_keys: Set[str]
    timing: RaftTiming
    trusted_proxies: tuple[IpNetwork, ...]
    keep: LogRetentionLimits
    history: HistoryLimits
    read_tokens: tuple[SecretString, ...]
    hosts: frozenset[str]
    policy: SecretPolicy
    outbound: OutboundSection
    systems: tuple[OutsideSystemSettings, ...]
    issues: IssueSettings
    whoosh: WhooshSettings
    notices: tuple[str, ...]

    @property
    def store_path(self) -> Path:
        """Return the RocksDB directory that holds the node's current store.

        The directory changes when the node installs a snapshot.
        """
        return find_current_store_path(self.data_dir)

    @property
    def history_path(self) -> Path:
        """Return the directory that holds the history of proposals (cluster/storage/history.py)."""
        return self.data_dir / HISTORY_DIRECTORY_NAME

    @property
    def witness_path(self) -> Path:
        """Return the path of the witness file, which records how far the node's store has been synced to disk."""
        return self.data_dir / "witness"

    @property
    def has_default_readers(self) -> bool:
        """Return whether the configuration does not say who may read."""
        return not self.file.http.readers and not self.file.http.read_tokens

    @property
    def readers(self) -> str:
        """Return the value of `http.readers` that is in force."""
        is_closed_by_default = self.has_default_readers and self.read_tokens
        return self.file.http.readers or ("keys" if is_closed_by_default else "anybody")

    def fit_to_statechart(self, chart: Chart) -> NodeConfig:
        """Return this configuration with the default for reads that applies while ``chart`` is active.

        This serves upgrades from 0.14.0, whose nodes let anybody read by default.
        """
        if not self.has_default_readers:
            return self
        return dataclasses.replace(self, read_tokens=UNMATCHABLE_READ_TOKENS if chart.closes_reads else ())

    def load_peer_credentials(self) -> NodeTlsCredentials:
        """Load the certificate that this node presents to other members, and its key.

        Raises:
            Misconfigured: A file is missing or damaged, or the certificate and the key do not match.
        """
        try:
            return certificates.read_node_credentials(
                self.certificates, self.vault.decrypt_file(self.certificates / TLS_KEY_FILE_NAME)
            )
        except (SecretError, OSError, ValueError) as error:
            raise Misconfigured(f"peer.certificates: {error}") from None

    def load_caller_certificate(self, clock: Clock) -> CallerCertificateReloader | None:
        """Load the certificate that this node presents to clients. Return None if it has none.

        Raises:
            Misconfigured: A file is missing or damaged, or the certificate and the key do not match.
        """
        try:
            return None if self.caller_tls is None else CallerCertificateReloader(*self.caller_tls, self.vault, clock)
        except (SecretError, OSError, ValueError) as error:
            raise Misconfigured(f"http.tls_certificate, http.tls_key: {error}") from None

    def load_node_key(self) -> NodeKey:
        """Load the key that this node signs with.

        Raises:
            Misconfigured: The key cannot be decrypted, or is not an Ed25519 key.
        """
        try:
            private = certificates.parse_private_key(self.vault.decrypt_file(self.key_path), str(self.key_path))
        except (SecretError, ValueError) as error:
            raise Misconfigured(f"key: {error}") from None
        if not isinstance(private, Ed25519PrivateKey):
            raise Misconfigured(f"key: expected an Ed25519 key, {self.key_path} holds another kind")
        return NodeKey.from_private_key(private)

    def load_genesis(self) -> Genesis:
        """Load the genesis document.

        Raises:
            Misconfigured: The document cannot be read, or does not match ``cluster_id``.
        """
        try:
            found = genesis_document.decode_genesis(self.genesis_path.read_bytes())
        except (OSError, Malformed) as error:
            raise Misconfigured(f"genesis: {error}") from None
        if genesis_document.cluster_id(found) != self.cluster_id:
            raise Misconfigured(
                f"cluster_id: {self.cluster_id}, but {self.genesis_path} is the genesis of "
                f"{genesis_document.cluster_id(found)}"
            )
        return found


def load_config(path: Path, environment: Mapping[str, str] | None = None) -> NodeConfig:
    """Load a node's configuration from the file ``path``.

    The variables in ``environment``, by default those of the process, override the file.

    Raises:
        Misconfigured: The file cannot be read, is not TOML, or has unknown keys or invalid or contradictory values.
    """
    file, notices, credentials = read_config_file(path, environment)
    return build_config(file, path.absolute().parent, notices, credentials=credentials)


def build_reloaded_config(held: NodeConfig, written: ParsedConfigFile, folder: Path) -> NodeConfig:
    """Update a running node's configuration with the keys marked ``Live`` of a file in ``folder``.

    Raises:
        Misconfigured: A referenced file is unreadable or invalid.
    """
    file = merge_reloadable_keys(held.file, written.file)
    return build_config(file, folder, written.notices, credentials=written.credentials)


def build_config(file: ConfigFile, folder: Path, notices: tuple[str, ...] = (), *, credentials: str = "") -> NodeConfig:
    """Build the node's configuration from the keys of a file in ``folder``.

    Args:
        credentials: Names the directory where a supervisor puts secrets for this process, if there is one.

    Raises:
        Misconfigured: A referenced file cannot be read, or has invalid content.
    """
    data = folder / file.data
    identity = folder / file.identity
    tables = ((name, getattr(file, name)) for name in file.__struct_fields__)
    systems = {name: table for name, table in tables if isinstance(table, OutsideSystemSettings)}
    is_handed_over = bool(credentials) and identity.parent == Path(credentials)
    files = ReferencedFiles(
        folder,
        SecretFileDecryptor(identity, is_handed_over),
        used=set(),
        secret_keys={"http.tls_key"} if file.http.tls_key else set(),
    )
    read_tokens = _load_read_tokens(files, file.http.read_tokens)
    if read_tokens == UNMATCHABLE_READ_TOKENS:
        notices += (f"http.read_tokens: {file.http.read_tokens} holds no token, so reads need a key's token",)
    try:
        return NodeConfig(
            file=file,
            node_id=file.node,
            cluster_id=file.cluster_id,
            http=parse_address(file.http.listen),
            peer=parse_address(file.peer.listen),
            members={name: parse_address(text) for name, text in file.members.items()},
            genesis_path=folder / file.genesis,
            license_path=folder / file.license,
            key_path=folder / file.key,
            data_dir=data,
            snapshots_path=folder / file.snapshots if file.snapshots else data / "snapshots",
            certificates=folder / file.peer.certificates,
            caller_tls=(folder / file.http.tls_certificate, folder / file.http.tls_key) if file.http.tls_key else None,
            vault=files.vault,
            used=files.used,
            secret_keys=files.secret_keys,
            timing=RaftTiming(
                heartbeat=file.raft.heartbeat_ms / 1000,
                election_min=file.raft.election_min_ms / 1000,
                election_max=file.raft.election_max_ms / 1000,
                skew_max_us=file.raft.skew_max_ms * 1000,
                ahead_max_us=file.raft.ahead_max_ms * 1000,
            ),
            trusted_proxies=tuple(map(ip_network, file.http.trusted_proxies)),
            keep=LogRetentionLimits(entries=file.log.keep_entries, size=file.log.keep_mib * BYTES_PER_MIB),
            history=HistoryLimits(
                size=file.history.keep_mib * BYTES_PER_MIB,
                age_us=file.history.keep_days * DAY_US,
                min_free_bytes=file.disk.free_min_mib * BYTES_PER_MIB,
            ),
            read_tokens=read_tokens or (() if file.http.readers == "anybody" else UNMATCHABLE_READ_TOKENS),
            hosts=frozenset(file.http.parse_host_names()),
            policy=_load_policy(files, file.policy.file) if file.policy.file else BUILT_IN,
            outbound=replace(file.outbound, authorities=str(files.resolve_path(file.outbound.authorities) or "")),
            systems=tuple(
                resolve_file_references(system, name, folder, files.decrypt_secret_file)
                for name, system in systems.items()
            ),
            issues=file.issues.load(files),
            whoosh=file.whoosh.load(files),
            notices=(*notices, *(notice for system in systems.values() for notice in system.list_startup_warnings())),
        )
    except Malformed as error:
        raise Misconfigured(error.reason) from None


def _load_read_tokens(files: ReferencedFiles, name: str) -> tuple[SecretString, ...]:
    """Load the tokens for read requests from the encrypted file ``name``. Skip lines that begin with ``#``.

    If ``name`` is empty, return no tokens.
    """
    lines = files.decrypt_secret_file("http.read_tokens", name).splitlines()
    found = (word for line in lines if not line.lstrip().startswith("#") for word in line.split())
    return tuple(map(SecretString, found)) or (UNMATCHABLE_READ_TOKENS if name else ())


def _load_policy(files: ReferencedFiles, name: str) -> SecretPolicy:
    try:
        return policy(files.resolve_and_mark_used(name))
    except Misconfigured as error:
        raise Misconfigured(f"policy.file: {error}") from None


def policy(path: Path) -> SecretPolicy:
    """Load the secret policy, which says what requests may not contain, from the file ``path``
    (docs/security.md).

    Raises:
        Misconfigured: The file cannot be read, or does not hold a policy.
    """
    try:
        return policies.decode_policy(read_toml(path))
    except Malformed as error:
        raise Misconfigured(f"{path}: {error}") from None
