"""Reads and extends a directory in which each node has its own configuration, as per_node_creation.py makes it.

A new node gets the configuration and the shared secrets of an existing member, and its own keys, certificate and store.
The new node's directory is created atomically, so an interrupted command leaves either the whole directory or nothing.
"""

import shutil
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from msgspec.structs import replace

from cluster import config
from cluster.common.addresses import format_address
from cluster.config import Address, Misconfigured
from cluster.config.editing import set_toml_keys
from cluster.config.file import ConfigFile
from cluster.config.reader import read_config_file, read_toml
from cluster.directory.addresses import MAX_PORT, build_node_row, derive_http_address, derive_peer_address
from cluster.directory.authority import NodeCertificateFiles, load_authority
from cluster.directory.cluster_directory import ClusterDirectory
from cluster.directory.config_text import iter_toml_strings, replace_listen_addresses, replace_members_section
from cluster.directory.files import (
    CONFIG_FILE_NAME,
    IDENTITY_FILE_NAME,
    LICENSE_FILE_NAME,
    OFFLINE_KEY_FILE,
    RECIPIENTS_FILE_NAME,
    replace_file_keeping_owner,
)
from cluster.directory.node_folder import write_node_keys
from cluster.directory.platforms.platform import NodeLocation
from cluster.integrity import store_files
from cluster.network.node_list import NODE_LIST_FILE_NAME
from cluster.runtime.clock import SystemClock
from cluster.runtime.durable import DRAFT_SUFFIX, sync_directory, sync_tree_to_disk
from cluster.runtime.paths import exists, is_file
from cluster.runtime.randomness import SystemEntropy
from cluster.security import certificates, secret_files
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import SecretFileDecryptor
from cluster.security.tls import PeerName
from swoosh import text as text_file
from swoosh.client import Key
from swoosh.state import MembersRegion

_NODE_PATH_KEYS = ("key", "identity", "data", "snapshots")
"""Lists the configuration keys that say where one node keeps its own files.

These keys are not copied to a new node, which uses their default values.
"""


class PerNodeDirectory(ClusterDirectory):
    """Manages a directory whose folders are copied to the nodes once, each with its configuration and its store."""

    @property
    def endpoints(self) -> tuple[str, ...]:
        return tuple(self.urls.values())

    @property
    def license_path(self) -> Path:
        return self.path / LICENSE_FILE_NAME

    def read_settings(self, node: str) -> ConfigFile:
        return read_config_file(self.get_config_path(node), {}).file

    def open_certificate_files(self, node: str) -> NodeCertificateFiles:
        """This works without the node's age identity, which may exist only on the node's machine."""
        if not self.has_node_directory(node):
            raise Misconfigured(f"{node} is a member, but {self.path} lacks its directory; copy it here")
        folder = self.path / node / self.read_settings(node).peer.certificates
        recipients = secret_files.read_recipients_file(self.path / node / RECIPIENTS_FILE_NAME)
        return NodeCertificateFiles(PeerName(node, self.cluster_id), folder, recipients)

    def locate_requested_node(self, name: str, place: str | None) -> NodeLocation | None:
        if place is None:
            return None
        http = config.parse_address(place) if config.is_host_and_port(place) else None
        if not (http and http[1] > 0 and derive_peer_address(http)[1] <= MAX_PORT):
            raise Misconfigured(f"'{name}={place}': expected NAME=HOST:PORT, where PORT and PORT + 100 are valid ports")
        return NodeLocation(name, http, derive_peer_address(http))

    def get_config_path(self, node: str) -> Path:
        """Return the path of a node's configuration file."""
        return self.path / node / CONFIG_FILE_NAME

    def has_node_directory(self, node: str) -> bool:
        """Return whether the cluster directory contains the directory of ``node``, with its configuration file."""
        return exists(self.get_config_path(node))

    def find_first_member_with_directory(self, nodes: Iterable[str]) -> str:
        """Return the first of ``nodes`` that has its own directory in the cluster directory.

        Raise Misconfigured if none has.
        """
        for node in filter(self.has_node_directory, nodes):
            return node
        raise Misconfigured(f"{self.path} has the directory of no member; copy one here, without its store")

    def build_node_url(self, http: Address) -> str:
        """Build the URL of a new node that serves callers at the address ``http``.

        The URL uses https:// if the existing nodes' URLs do.
        """
        return f"{next(iter(self.urls.values())).partition(':')[0]}://{format_address(http)}"

    def iter_unlisted_new_node_urls(self, nodes: Iterable[str]) -> Iterator[str]:
        """Yield the URLs of the new nodes among ``nodes``.

        A node is new if an earlier run of `swoosh member change` has created it, but cluster.json does not list it yet.
        Once the change of members is sealed, these new nodes may be the only nodes that respond.
        """
        for node in nodes:
            if (
                node not in self.urls
                and self.has_node_directory(node)
                and (peer := self._read_members_from_config(node).get(node))
            ):
                yield self.build_node_url(derive_http_address(peer))

    def get_peer_addresses(self, node: str, members: MembersRegion) -> dict[str, Address]:
        """Return the peer address of each of the cluster's ``members``.

        An address in the configuration of ``node`` takes precedence over the address in the cluster's state.
        """
        known = {name: (each.host, each.port) for name, each in members.nodes.items() if each.host and each.port}
        known |= self._read_members_from_config(node)
        return {name: known[name] for name in members.nodes if name in known}

    def list_shared_secret_config_keys(self, node: str) -> list[str]:
        """List the configuration keys of ``node`` that name a file with a secret.

        Leave out the node's own signing key and identity.
        """
        return [
            key
            for key, path in self._iter_configured_paths(node)
            if _is_encrypted_secret_file(path) or key == "http.tls_key"
        ]

    def list_config_keys_of_missing_secrets(self, node: str) -> list[str]:
        """List the configuration keys of ``node`` whose encrypted file is missing from the local copy of the node's
        directory.

        Such a file cannot be copied to a new node.
        """
        return [
            key
            for key, path in self._iter_configured_paths(node)
            if _is_encrypted_secret_file(path) and not self._is_in_node_directory(node, path)
        ]

    def read_new_node_public_key(self, node: str, http: Address) -> str:
        """Return the public key of the new ``node``, whose directory an earlier run of `swoosh member change` has
        created. Raise Misconfigured if the directory was made for another cluster, or for an address other than
        ``http``.
        """
        file = self.read_settings(node)
        home = self.path / node
        if (file.cluster_id, file.node, self._read_members_from_config(node).get(node)) != (
            self.cluster_id,
            node,
            derive_peer_address(http),
        ):
            raise Misconfigured(f"{home} was made for another address or cluster; remove it, or choose another name")
        return NodeKey.from_private_key(
            certificates.parse_private_key(self._create_secret_decryptor(node).decrypt_file(home / file.key), file.key)
        ).principal

    def create_node_directory(
        self, node: str, http: Address, key: Key, *, like: str, members: Mapping[str, Address]
    ) -> None:
        """Create the directory of a new node, configured like the existing member ``like``."""
        draft = self.path / f".{node}{DRAFT_SUFFIX}"
        shutil.rmtree(draft, ignore_errors=True)
        draft.mkdir(mode=0o700)
        try:
            authority = load_authority(self.path)
            offline = self._list_offline_age_recipients(like)
            write_node_keys(draft, PeerName(node, self.cluster_id), key, authority, offline, SystemClock())
            self._copy_files_named_in_config(draft, like)
            self._create_new_node_store(draft, node, http, members)
            text = set_toml_keys(self._read_config_text(like), "", {"node": node, **dict.fromkeys(_NODE_PATH_KEYS)})
            text = set_toml_keys(text, "peer", {"certificates": None})
            text = replace_listen_addresses(text, NodeLocation(node, http, derive_peer_address(http)))
            replace_file_keeping_owner(draft / CONFIG_FILE_NAME, replace_members_section(text, members).encode())
            sync_tree_to_disk(draft)
            draft.rename(self.path / node)
            sync_directory(self.path)
        finally:
            shutil.rmtree(draft, ignore_errors=True)

    def write_members_section(self, node: str, members: Mapping[str, Address]) -> None:
        """Write the `[members]` section of a node's configuration."""
        if self._read_members_from_config(node) != members:
            replace_file_keeping_owner(
                self.get_config_path(node), replace_members_section(self._read_config_text(node), members).encode()
            )

    def write_members_to_all_files(self, members: MembersRegion) -> None:
        """Update the members' configuration files and cluster.json, so that they list exactly the nodes in
        ``members``.
        """
        for node in filter(self.has_node_directory, members.nodes):
            self.write_members_section(node, self.get_peer_addresses(node, members))
        rows = {row.id: row for row in self.summary.nodes if row.id in members.nodes}
        for name, each in members.nodes.items():
            if name not in rows and each.host and each.port:
                http = derive_http_address((each.host, each.port))
                row = build_node_row(NodeLocation(name, http, (each.host, each.port)), f"{name}/{CONFIG_FILE_NAME}")
                rows[name] = replace(row, http=self.build_node_url(http))
        self.summary = replace(self.summary, nodes=tuple(rows[name] for name in sorted(rows)))
        replace_file_keeping_owner(self.path / NODE_LIST_FILE_NAME, self.summary.encode())

    def _read_config_text(self, node: str) -> str:
        return text_file.decode_text_file(self.get_config_path(node).read_bytes())

    def _read_members_from_config(self, node: str) -> dict[str, Address]:
        return {name: config.parse_address(text) for name, text in self.read_settings(node).members.items()}

    def _create_secret_decryptor(self, node: str) -> SecretFileDecryptor:
        own = self.path / node / IDENTITY_FILE_NAME
        return SecretFileDecryptor(own if exists(own) else self.path / OFFLINE_KEY_FILE)

    def _list_offline_age_recipients(self, like: str) -> list[str]:
        """List the age recipients that may decrypt a new node's secrets, besides the new node itself.

        They are taken from the existing member ``like``. That member is left out, since it must not be able to read the
        new node's keys.
        """
        vault = self._create_secret_decryptor(like)
        if vault.path.parent == self.path:
            return [vault.read_age_public_key()]
        return [
            each
            for each in secret_files.read_recipients_file(self.path / like / RECIPIENTS_FILE_NAME)
            if each != vault.read_age_public_key()
        ]

    def _copy_files_named_in_config(self, home: Path, like: str) -> None:
        recipients = secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
        for path in {path for _, path in self._iter_configured_paths(like) if self._is_in_node_directory(like, path)}:
            copy = home / path.relative_to(self.path / like)
            copy.parent.mkdir(parents=True, exist_ok=True)
            if exists(copy):
                continue
            if secret_files.is_encrypted_file(path):
                secret_files.write_private_file(
                    copy,
                    secret_files.encrypt_for_recipients(
                        self._create_secret_decryptor(like).decrypt_file(path), recipients
                    ),
                )
            else:
                shutil.copy(path, copy)

    def _create_new_node_store(self, home: Path, node: str, http: Address, members: Mapping[str, Address]) -> None:
        """Create the store of a new node, which cannot vote until the change of members is sealed.

        Use a default configuration to create the store, because the node's real configuration may name files that exist
        only on the node's machine.
        """
        text = config.render_config_file(
            node=node, cluster_id=self.cluster_id, http=http, peer=members[node], members=members
        )
        replace_file_keeping_owner(home / CONFIG_FILE_NAME, text.encode(), mode=0o644)
        settings = config.load_config(home / CONFIG_FILE_NAME, {})
        store_files.create_store(
            settings, settings.load_genesis(), config.packaged_chart(), SystemEntropy(), rejoining=True
        )

    def _iter_configured_paths(self, node: str) -> Iterator[tuple[str, Path]]:
        """Yield the key and the resolved path of every string value in the configuration of ``node``, since any
        string could name a file that nodes share. Skip the keys for the node's own files.
        """
        for key, text in iter_toml_strings(read_toml(self.get_config_path(node))):
            if key not in _NODE_PATH_KEYS:
                yield key, self.path / node / text

    def _is_in_node_directory(self, node: str, path: Path) -> bool:
        home = self.path / node
        return path.is_relative_to(home) and ".." not in path.relative_to(home).parts and _is_file(path)


def _is_file(path: Path) -> bool:
    try:
        return is_file(path)
    except OSError:  # too long for a name, or in a directory of another user
        return False


def _is_encrypted_secret_file(path: Path) -> bool:
    return path.suffix == ".age" or (_is_file(path) and secret_files.is_encrypted_file(path))
