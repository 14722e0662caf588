"""The configuration of one node, checked, with its paths resolved and its secrets opened.

Relative paths are relative to the file.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec.structs import replace

from cluster.config.file import MIB, File, Outbound
from cluster.config.files import Files
from cluster.config.reader import read, read_toml
from cluster.config.values import Address, Misconfigured, parse_address
from cluster.providers.issue_settings import IssueSettings
from cluster.providers.system import SystemSettings
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.raft.replica import Timing
from cluster.raft.retention import LogLimits
from cluster.runtime.clock import Clock
from cluster.runtime.section import opened
from cluster.security import certificates
from cluster.security.caller_certificate import CallerCertificate
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import Secret, SecretError, Vault
from cluster.security.tls import Credentials
from cluster.shhh import policy as policies
from cluster.shhh.policy import BUILT_IN, Policy
from cluster.storage.history import DAY_US, DIRECTORY, HistoryLimits
from cluster.storage.snapshot_install import current_store_path
from swoosh import genesis as genesis_document
from swoosh.errors import Malformed
from swoosh.genesis import Genesis

TLS_KEY = "node.key.age"
"""The sealed key to a node's certificate, in the directory of certificates."""

NO_READER = (Secret("\n"),)
"""The tokens of a file without any: reads need one that no request can carry. An empty file must not open them."""

Network = IPv4Network | IPv6Network


@dataclass(frozen=True, slots=True)
class Config:
    """What a node is started with. `configured` makes it from the keys of the file, which config/file.py describes.

    Code reads a plain value from ``file``, so a new key needs no field here. The other fields hold what takes work to
    get: resolved paths, parsed addresses, the content of files, and the arguments of consensus and storage.

    Attributes:
        file: the keys as they are written.
        certificates: the directory of the authority's and this node's certificate, and of the sealed key to it.
        caller_tls: the files of the certificate for callers and of its key; None without TLS.
        vault: opens every sealed file.
        used: the files that keys name and whose content is in here.
        keep: how much of the log stays behind the newest snapshot, for peers that are a little behind.
        history: how much of what was proposed is kept after that.
        systems: the tables of outside systems, with their files opened.
        notices: what the operator should read when the node starts.
    """

    file: File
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
    vault: Vault
    used: Set[Path]
    timing: Timing
    trusted_proxies: tuple[Network, ...]
    keep: LogLimits
    history: HistoryLimits
    read_tokens: tuple[Secret, ...]
    hosts: frozenset[str]
    policy: Policy
    outbound: Outbound
    systems: tuple[SystemSettings, ...]
    issues: IssueSettings
    whoosh: WhooshSettings
    notices: tuple[str, ...]

    @property
    def store_path(self) -> Path:
        """The RocksDB directory in use; an installed snapshot has a directory of its own."""
        return current_store_path(self.data_dir)

    @property
    def history_path(self) -> Path:
        """The directory of what was proposed (cluster/storage/history.py)."""
        return self.data_dir / DIRECTORY

    @property
    def witness_path(self) -> Path:
        """The file that records how far the store had synced."""
        return self.data_dir / "witness"

    def credentials(self) -> Credentials:
        """The certificate this node shows to the other members, with its key.

        Raises:
            Misconfigured: a file is missing or damaged, or certificate and key do not belong together.
        """
        try:
            return certificates.read_node(self.certificates, self.vault.open(self.certificates / TLS_KEY))
        except (SecretError, OSError, ValueError) as error:
            raise Misconfigured(f"peer.certificates: {error}") from None

    def caller_certificate(self, clock: Clock) -> CallerCertificate | None:
        """The certificate this node shows to its callers, if it has one.

        Raises:
            Misconfigured: a file is missing or damaged, or certificate and key do not belong together.
        """
        try:
            return None if self.caller_tls is None else CallerCertificate(*self.caller_tls, self.vault, clock)
        except (SecretError, OSError, ValueError) as error:
            raise Misconfigured(f"http.tls_certificate, http.tls_key: {error}") from None

    def node_key(self) -> NodeKey:
        """The key this node signs with.

        Raises:
            Misconfigured: it cannot be opened, or is not an Ed25519 key.
        """
        try:
            private = certificates.private_key(self.vault.open(self.key_path), str(self.key_path))
        except (SecretError, ValueError) as error:
            raise Misconfigured(f"key: {error}") from None
        if not isinstance(private, Ed25519PrivateKey):
            raise Misconfigured(f"key: expected an Ed25519 key, {self.key_path} holds another kind")
        return NodeKey.of(private)

    def genesis(self) -> Genesis:
        """The genesis document.

        Raises:
            Misconfigured: it cannot be read, or does not match ``cluster_id``.
        """
        try:
            found = genesis_document.decode(self.genesis_path.read_bytes())
        except (OSError, Malformed) as error:
            raise Misconfigured(f"genesis: {error}") from None
        if genesis_document.cluster_id(found) != self.cluster_id:
            raise Misconfigured(
                f"cluster_id: {self.cluster_id}, but {self.genesis_path} is the genesis of "
                f"{genesis_document.cluster_id(found)}"
            )
        return found


def load(path: Path, environment: Mapping[str, str] | None = None, held: Config | None = None) -> Config:
    """The configuration in ``path``, overridden by ``environment`` (by default that of the process).

    With ``held``, what a node runs with, only live keys are taken from the file.

    Raises:
        Misconfigured: the file cannot be read, is not TOML, or has unknown keys or wrong or contradicting values; or
            a running node would lose its last read token.
    """
    file, notices, credentials = read(path, environment, None if held is None else held.file)
    found = configured(file, path.absolute().parent, notices, credentials=credentials)
    if held is not None and file.http.read_tokens and found.read_tokens == NO_READER != held.read_tokens:
        raise Misconfigured(_no_token(file))
    return found


def configured(file: File, folder: Path, notices: tuple[str, ...] = (), *, credentials: str = "") -> Config:
    """What the keys of a file in ``folder`` mean.

    Args:
        credentials: the directory where a supervisor puts secrets for this process, if it does.

    Raises:
        Misconfigured: a file that a key names cannot be read, or does not hold what it should.
    """
    data, identity = folder / file.data, folder / file.identity
    tables = ((name, getattr(file, name)) for name in file.__struct_fields__)
    systems = {name: table for name, table in tables if isinstance(table, SystemSettings)}
    is_handed_over = bool(credentials) and identity.parent == Path(credentials)
    files = Files(folder, Vault(identity, is_handed_over), used=set())
    read_tokens = _read_tokens(files, file.http.read_tokens)
    if read_tokens == NO_READER:
        notices += (f"{_no_token(file)}, so this node refuses the reads that need one",)
    try:
        return Config(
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
            timing=Timing(
                heartbeat=file.raft.heartbeat_ms / 1000,
                election_min=file.raft.election_min_ms / 1000,
                election_max=file.raft.election_max_ms / 1000,
                skew_max_us=file.raft.skew_max_ms * 1000,
                ahead_max_us=file.raft.ahead_max_ms * 1000,
            ),
            trusted_proxies=tuple(map(ip_network, file.http.trusted_proxies)),
            keep=LogLimits(entries=file.log.keep_entries, size=file.log.keep_mib * MIB),
            history=HistoryLimits(size=file.history.keep_mib * MIB, age_us=file.history.keep_days * DAY_US),
            read_tokens=read_tokens or (NO_READER if file.http.readers == "keys" else ()),
            hosts=frozenset(file.http.host_names()),
            policy=policy(files.used_path(file.policy.file)) if file.policy.file else BUILT_IN,
            outbound=replace(file.outbound, authorities=str(files.path(file.outbound.authorities) or "")),
            systems=tuple(opened(system, name, folder, files.secret) for name, system in systems.items()),
            issues=file.issues.load(files),
            whoosh=file.whoosh.load(files),
            notices=(*notices, *(notice for system in systems.values() for notice in system.startup_warnings())),
        )
    except Malformed as error:
        raise Misconfigured(error.reason) from None


def _read_tokens(files: Files, name: str) -> tuple[Secret, ...]:
    """The words of a sealed file, without lines that begin with ``#``. If no file is named, reads are open."""
    lines = files.secret("http.read_tokens", name).splitlines()
    found = (word for line in lines if not line.lstrip().startswith("#") for word in line.split())
    return tuple(map(Secret, found)) or (NO_READER if name else ())


def _no_token(file: File) -> str:
    return f"http.read_tokens: {file.http.read_tokens} holds no token"


def policy(path: Path) -> Policy:
    """The policy in a file (docs/reference/policy.md).

    Raises:
        Misconfigured: the file cannot be read, or does not hold a policy.
    """
    try:
        return policies.decode(read_toml(path))
    except Malformed as error:
        raise Misconfigured(f"{path}: {error}") from None
