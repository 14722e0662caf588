"""Reads and changes a directory whose nodes share one configuration, which a platform brings to them.

    cluster.json revisions.json          the nodes and the one address; what was prepared here
    release.json                         the release that `apply` has last installed
    applied-to                           where `apply` has deployed it, except under systemd
    ca.crt ca.key offline.key keys/      never leave the workstation
    recipients.txt                       who may decrypt the secrets, besides the nodes
    config/                              what every node gets: swoosh.toml, and the files that it names
    NODE/ helper/ backup/                the keys of one node, of the helper, and of the nightly backups
    apply generated/                     written by `swoosh prepare`

No store is here, so all of it may be given to the nodes again at any time.
"""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from shlex import quote

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec.structs import replace

from cluster import config
from cluster.common.addresses import format_address
from cluster.config import TLS_KEY_FILE_NAME, Misconfigured, NodeConfig
from cluster.config.file import ConfigFile
from cluster.config.reader import read_config_file
from cluster.directory.addresses import build_node_row, parse_node_row
from cluster.directory.authority import NodeCertificateFiles, build_node_credentials, load_authority
from cluster.directory.cluster_directory import ClusterDirectory
from cluster.directory.config_text import replace_listen_addresses, replace_members_section
from cluster.directory.files import (
    CONFIG_FOLDER,
    IDENTITY_FILE_NAME,
    NODE_KEY_FILE_NAME,
    RECIPIENTS_FILE_NAME,
    SHARED_CONFIG_FILE,
    place_in_folder,
    write_files,
    write_files_together,
)
from cluster.directory.platforms.platform import (
    NodeLocation,
    Platform,
    PlatformName,
    build_node_variables,
    load_platform,
)
from cluster.directory.summary import ClusterSummary, Conversion
from cluster.network.node_list import NODE_LIST_FILE_NAME
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists, is_file
from cluster.security import certificates, secret_files
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import SecretFileDecryptor, encrypt_for_recipients
from cluster.security.tls import PeerName
from swoosh import text as text_file
from swoosh.client import Key, pins
from swoosh.genesis import Genesis

APPLY_FILE = "apply"
PLACE_FILE = "applied-to"
PREVIOUS_FOLDER = "previous"
NODE_FILE_NAMES = (IDENTITY_FILE_NAME, NODE_KEY_FILE_NAME, TLS_KEY_FILE_NAME, certificates.NODE, certificates.AUTHORITY)
"""Lists what a node gets from its folder."""
OUTDATED_ADVICE = "Use the copy of the directory with which the cluster was last changed"


def render_offline_recipients(recipients: Sequence[str]) -> bytes:
    """Return the content of the directory's ``recipients.txt``."""
    comment = "# Who may decrypt the secrets, besides the nodes. After an edit, run `swoosh keys rotate`."
    return "\n".join([comment, *recipients, ""]).encode()


class PlatformDirectory(ClusterDirectory):
    """Manages a directory that `swoosh init --for` or `swoosh convert` has made."""

    @property
    def platform(self) -> Platform:
        return load_platform(PlatformName(str(self.summary.platform)))

    @property
    def nodes(self) -> tuple[NodeLocation, ...]:
        """Return the members, and the nodes that are joining."""
        return tuple(map(parse_node_row, self.summary.nodes))

    @property
    def is_converted(self) -> bool:
        """Return whether the cluster began with stores from `swoosh init`, and not with a bootstrap."""
        return self.summary.conversion is not None

    @property
    def config_folder(self) -> Path:
        return self.path / CONFIG_FOLDER

    @property
    def config_path(self) -> Path:
        return self.path / SHARED_CONFIG_FILE

    @property
    def settings_path(self) -> Path:
        return self.path / self.platform.settings_file

    @property
    def license_path(self) -> Path:
        return self.config_folder / self.read_settings(self.names[0]).license

    @property
    def apply_command(self) -> str:
        return quote(f"{self.path}/{APPLY_FILE}")

    @property
    def endpoint(self) -> str:
        """Return the cluster's one address as of the last `swoosh prepare`, since later edits have reached no node."""
        return self.summary.endpoint or self.compute_endpoint()

    @property
    def endpoints(self) -> tuple[str, ...]:
        return tuple(self.urls.values()) if self.summary.conversion is Conversion.BEGUN else (self.endpoint,)

    def compute_endpoint(self, host: str | None = None) -> str:
        """Return the address that follows from the present settings, or that of the load balancer on ``host``.

        With TLS, it pins the certificate's key. So it needs no trusted authority, and works through a forwarded port.
        """
        usual, port = self.platform.find_endpoint(self.path, self.nodes)
        url = f"http://{format_address((host or usual, port))}"
        if (certificate := self.read_caller_certificate()) is None:
            return url
        key = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        return pins.add_pin(url, pins.compute_key_pin(key))

    def list_caller_hosts(self) -> list[str]:
        """List the hosts at which callers reach the cluster and its nodes."""
        addresses = [self.platform.find_endpoint(self.path, self.nodes), *(node.http for node in self.nodes)]
        return [host for host, _ in addresses]

    def read_caller_certificate(self) -> x509.Certificate | None:
        """Read the certificate that the nodes show to callers, if they have one."""
        name = self.read_settings(self.names[0]).http.tls_certificate
        return x509.load_pem_x509_certificate((self.config_folder / name).read_bytes()) if name else None

    def read_config_text(self) -> str:
        """Read the shared `swoosh.toml`, with its comments."""
        return text_file.decode_text_file(self.config_path.read_bytes())

    def read_settings(self, node: str) -> ConfigFile:
        return read_config_file(self.config_path, self._build_variables(node)).file

    def load_node_config(self, node: str) -> NodeConfig:
        """Load the configuration as ``node`` will, with its own identity."""
        return config.load_config(self.config_path, self._build_variables(node))

    def load_genesis(self) -> Genesis:
        """Load the genesis, and check it against the configuration."""
        return self.load_node_config(self.names[0]).load_genesis()

    def open_certificate_files(self, node: str) -> NodeCertificateFiles:
        self.check_has_members([node])
        return NodeCertificateFiles(PeerName(node, self.cluster_id), self.path / node, self.list_recipients([node]))

    def commit(self, summary: ClusterSummary, files: Mapping[str, bytes | None]) -> None:
        """Write ``files`` and the new ``summary`` as one change."""
        write_files_together(self.path, {**files, NODE_LIST_FILE_NAME: summary.encode()})
        self.summary = summary

    def _build_variables(self, node: str) -> dict[str, str]:
        folder = str(self.path.absolute() / node)
        return build_node_variables(node, secrets=folder, data=folder)

    # --- secrets ------------------------------------------------------------------------------------------------------

    def get_decryptor(self, node: str) -> SecretFileDecryptor:
        """Return what decrypts files with the identity of ``node``."""
        return SecretFileDecryptor(self.path / node / IDENTITY_FILE_NAME)

    def read_offline_recipients(self) -> list[str]:
        """Read the age recipients that may decrypt every secret."""
        return secret_files.read_recipients_file(self.path / RECIPIENTS_FILE_NAME)

    def list_recipients(self, nodes: Sequence[str]) -> list[str]:
        """List the age recipients of a secret for ``nodes``."""
        return [*(self.get_decryptor(node).read_age_public_key() for node in nodes), *self.read_offline_recipients()]

    def list_shared_secrets(self) -> list[Path]:
        """List the sealed files of all nodes."""
        return list(filter(secret_files.is_encrypted_file, filter(is_file, sorted(self.config_folder.iterdir()))))

    def list_own_secrets(self, node: str) -> list[Path]:
        """List the sealed files of ``node`` alone."""
        return [self.path / node / name for name in (NODE_KEY_FILE_NAME, TLS_KEY_FILE_NAME)]

    def seal_secret(self, name: str, plain: bytes) -> None:
        """Encrypt ``plain`` for all nodes, as the file ``name`` beside their configuration."""
        sealed = encrypt_for_recipients(plain, self.list_recipients(self.names))
        write_files(self.path, place_in_folder(CONFIG_FOLDER, {name: sealed}))

    def rotate_identities(self) -> None:
        """Give each node a new age identity, and seal all secrets again."""
        offline = self.read_offline_recipients()
        recipients = []
        files = {}
        for node in self.names:
            files[f"{node}/{IDENTITY_FILE_NAME}"], recipient = secret_files.generate_age_identity()
            files |= self._seal_again(self.list_own_secrets(node), node, [recipient, *offline])
            recipients.append(recipient)
        files |= self._seal_again(self.list_shared_secrets(), self.names[0], [*recipients, *offline])
        write_files_together(self.path, files)

    def seal_shared_secrets_for(self, nodes: Sequence[str]) -> dict[str, bytes]:
        """Return the shared secrets by their paths, encrypted for ``nodes`` in place of the present nodes."""
        return self._seal_again(self.list_shared_secrets(), self.names[0], self.list_recipients(nodes))

    def _seal_again(self, paths: Sequence[Path], reader: str, recipients: Sequence[str]) -> dict[str, bytes]:
        plain = {str(path.relative_to(self.path)): self.get_decryptor(reader).decrypt_file(path) for path in paths}
        return {name: encrypt_for_recipients(content, recipients) for name, content in plain.items()}

    # --- members ------------------------------------------------------------------------------------------------------

    def check_has_members(self, members: Collection[str]) -> None:
        """Raise Misconfigured if the running cluster has ``members`` that this directory does not know."""
        if unknown := sorted(set(members) - set(self.names)):
            raise Misconfigured(f"{self.path} is outdated: it lacks {', '.join(unknown)}. {OUTDATED_ADVICE}")

    def locate_requested_node(self, name: str, place: str | None) -> NodeLocation | None:
        return None if place is None and name in self.names else self.platform.locate_node(name, place)

    def read_node_principal(self, node: str) -> str | None:
        """Return the public signing key of ``node``, or None if it has no keys, or only those of an earlier cluster."""
        if not exists(path := self.path / node / NODE_KEY_FILE_NAME):
            return None
        try:
            certificate = (self.path / node / certificates.NODE).read_bytes()
            certificates.check_certificate_issuer(certificate, self.path / certificates.AUTHORITY)
        except ValueError:
            return None
        pem = self.get_decryptor(node).decrypt_file(path)
        return NodeKey.from_private_key(certificates.parse_private_key(pem, str(path))).principal

    def create_node_keys(self, node: str, key: Key, clock: Clock) -> None:
        """Create the folder of a new node. No platform runs it until `write_nodes` lists it."""
        if exists(self.path / node) and not exists(self.path / node / NODE_KEY_FILE_NAME):
            raise Misconfigured(f"{self.path / node} exists, and is not a node's folder; choose another name")
        identity, recipient = secret_files.generate_age_identity()
        name = PeerName(node, self.cluster_id)
        recipients = [recipient, *self.read_offline_recipients()]
        files = build_node_credentials(name, key, load_authority(self.path), recipients, clock)
        write_files_together(self.path, place_in_folder(node, {IDENTITY_FILE_NAME: identity, **files}))

    def write_nodes(
        self, nodes: Sequence[NodeLocation], joining: Collection[str] = (), leaving: Collection[str] = ()
    ) -> None:
        """Make ``nodes`` the ones that the platform runs, and the only ones that can read the shared secrets."""
        rows = tuple(
            build_node_row(node, SHARED_CONFIG_FILE, joining=node.name in joining, leaving=node.name in leaving)
            for node in nodes
        )
        names = [node.name for node in nodes]
        files = {}
        if names != self.names:
            text = replace_members_section(self.read_config_text(), {node.name: node.peer for node in nodes})
            files = self.seal_shared_secrets_for(names)
            files[SHARED_CONFIG_FILE] = replace_listen_addresses(text, nodes[0]).encode()
        self.commit(replace(self.summary, nodes=rows), files)
