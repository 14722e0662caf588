"""Reads and extends, for `swoosh member change`, the cluster directory that `swoosh init` made.

A new node gets the configuration and the shared secrets of an existing member, and its own keys, certificate and store.
The new node's directory is created atomically, so an interrupted command leaves either the whole directory or nothing.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from cluster import config
from cluster.cli.init import (
    CERTIFICATE_LIFETIME,
    CLOCK_SKEW_ALLOWANCE,
    PEER_PORT_OFFSET,
    build_cluster_summary,
    write_node_secrets,
)
from cluster.cli.keys import RECIPIENTS_FILE_NAME, replace_file_keeping_owner
from cluster.config import Address, Misconfigured, format_address
from cluster.config.editing import set_toml_keys
from cluster.config.reader import read_config_file, read_toml
from cluster.integrity import store_files
from cluster.network.node_list import NODE_LIST_FILE_NAME
from cluster.runtime.clock import SystemClock
from cluster.runtime.durable import DRAFT_SUFFIX, sync_directory, sync_tree_to_disk
from cluster.runtime.paths import exists, is_file
from cluster.runtime.randomness import SystemEntropy
from cluster.security import certificates, secret_files
from cluster.security.certificates import CertificateAndKey
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import SecretFileDecryptor
from cluster.security.tls import PeerName
from swoosh import canonical
from swoosh import text as text_file
from swoosh.client import Key
from swoosh.state import MembersRegion

CONFIG_FILE_NAME = "swoosh.toml"
NEXT_AUTHORITY_FILE = "ca-next.pem"
"""Names the file that holds the certificate and key of the new certificate authority until `swoosh certs
replace-authority` has finished.
"""
_NODE_PATH_KEYS = ("key", "identity", "data", "snapshots")
"""Lists the configuration keys that say where one node keeps its own files.

These keys are not copied to a new node, which uses their default values.
"""
_LOOPBACK_HOSTS = ("127.0.0.1", "::1", "localhost")


def raise_if_authority_is_being_replaced(directory: Path) -> None:
    """Raise Misconfigured if the certificate authority in ``directory`` is being replaced, and so must issue no
    more certificates.
    """
    if exists(directory / NEXT_AUTHORITY_FILE):
        raise Misconfigured(
            f"the certificate authority is being replaced; finish `swoosh certs replace-authority {directory}`"
        )


def derive_peer_address(http: Address) -> Address:
    """Return the address at which other nodes reach a node that serves callers at ``http``."""
    return http[0], http[1] + PEER_PORT_OFFSET


def derive_http_address(peer: Address) -> Address:
    """Return the address at which a node serves callers, given the address ``peer`` at which the other nodes reach
    that node.
    """
    return peer[0], peer[1] - PEER_PORT_OFFSET


class ClusterDirectory:
    """Manages the directory on the operator's machine that holds the files of all nodes of a cluster.

    The methods may raise Misconfigured, SecretError and OSError.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            self._summary = json.loads((path / NODE_LIST_FILE_NAME).read_bytes())
            self.cluster_id: str = self._summary["cluster_id"]
            self.urls: dict[str, str] = {each["id"]: self._resolve_node_url(each) for each in self._summary["nodes"]}
        except (OSError, ValueError, LookupError, TypeError):
            raise Misconfigured(
                f"{path} has no valid {NODE_LIST_FILE_NAME}; name the directory that `swoosh init` made"
            ) from None

    def _resolve_node_url(self, row: Mapping[str, str]) -> str:
        """Return the URL of the node that ``row`` of cluster.json describes.

        Use https:// if the node's configuration restricts plain HTTP.
        """
        with suppress(Misconfigured):
            if read_config_file(self.get_config_path(row["id"]), {}).file.http.plain_http != "anybody":
                return row["http"].replace("http://", "https://", 1)
        return row["http"]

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
        file, home = read_config_file(self.get_config_path(node), {}).file, self.path / node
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
            self._write_node_keys(draft, node, key, like)
            self._copy_files_named_in_config(draft, like)
            self._create_new_node_store(draft, node, http, members)
            text = set_toml_keys(self._read_config_text(like), "", {"node": node, **dict.fromkeys(_NODE_PATH_KEYS)})
            text = set_toml_keys(text, "http", {"listen": _format_listen_address(http)})
            text = set_toml_keys(
                text, "peer", {"listen": _format_listen_address(derive_peer_address(http)), "certificates": None}
            )
            replace_file_keeping_owner(draft / CONFIG_FILE_NAME, _replace_members_section(text, members).encode())
            sync_tree_to_disk(draft)
            draft.rename(self.path / node)
            sync_directory(self.path)
        finally:
            shutil.rmtree(draft, ignore_errors=True)

    def write_members_section(self, node: str, members: Mapping[str, Address]) -> None:
        """Write the `[members]` section of a node's configuration."""
        if self._read_members_from_config(node) != members:
            replace_file_keeping_owner(
                self.get_config_path(node), _replace_members_section(self._read_config_text(node), members).encode()
            )

    def write_members_to_all_files(self, members: MembersRegion) -> None:
        """Update the members' configuration files and cluster.json, so that they list exactly the nodes in
        ``members``.
        """
        for node in filter(self.has_node_directory, members.nodes):
            self.write_members_section(node, self.get_peer_addresses(node, members))
        rows = {each["id"]: each for each in self._summary["nodes"] if each["id"] in members.nodes}
        for name, each in members.nodes.items():
            if name not in rows and each.host and each.port:
                http = derive_http_address((each.host, each.port))
                [row] = build_cluster_summary(self.cluster_id, {name: (http, derive_peer_address(http))})["nodes"]
                rows[name] = row | {"http": self.build_node_url(http)}
        self._summary["nodes"] = [rows[name] for name in sorted(rows)]
        self.urls = {name: self._resolve_node_url(rows[name]) for name in sorted(rows)}
        replace_file_keeping_owner(self.path / NODE_LIST_FILE_NAME, canonical.encode(self._summary))

    def _read_config_text(self, node: str) -> str:
        return text_file.decode_text_file(self.get_config_path(node).read_bytes())

    def _read_members_from_config(self, node: str) -> dict[str, Address]:
        return {
            name: config.parse_address(text)
            for name, text in read_config_file(self.get_config_path(node), {}).file.members.items()
        }

    def _create_secret_decryptor(self, node: str) -> SecretFileDecryptor:
        own = self.path / node / "age.key"
        return SecretFileDecryptor(own if exists(own) else self.path / "offline.key")

    def _write_node_keys(self, home: Path, node: str, key: Key, like: str) -> None:
        trusted = self.path / certificates.AUTHORITY
        raise_if_authority_is_being_replaced(self.path)
        if not exists(self.path / "ca.key"):
            raise Misconfigured(f"a new node needs a certificate; put the authority's ca.key back into {self.path}")
        issuer = CertificateAndKey(trusted.read_bytes(), (self.path / "ca.key").read_bytes())
        now = datetime.fromtimestamp(SystemClock().wall_us() // 1_000_000, UTC)
        until = min(now + CERTIFICATE_LIFETIME, certificates.get_latest_expiry(issuer.certificate))
        if until <= now:
            raise Misconfigured(f"{trusted} has expired; `swoosh certs renew` extends it")
        name = PeerName(node, self.cluster_id)
        made = certificates.issue_node_certificate(issuer, name, not_before=now - CLOCK_SKEW_ALLOWANCE, not_after=until)
        certificates.write_node_certificates(home, issuer.certificate, made)
        write_node_secrets(
            home,
            self._list_offline_age_recipients(like),
            {config.TLS_KEY_FILE_NAME: made.key, "node.pem.age": key.pem()},
        )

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
        for key, text in _iter_toml_strings(read_toml(self.get_config_path(node))):
            if key not in _NODE_PATH_KEYS:
                yield key, self.path / node / text

    def _is_in_node_directory(self, node: str, path: Path) -> bool:
        home = self.path / node
        return path.is_relative_to(home) and ".." not in path.relative_to(home).parts and _is_file(path)


def _iter_toml_strings(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    for name, value in table.items():
        for each in value if isinstance(value, list) else [value]:
            if isinstance(each, dict):
                yield from _iter_toml_strings(each, f"{prefix}{name}.")
            elif isinstance(each, str):
                yield prefix + name, each


def _is_file(path: Path) -> bool:
    try:
        return is_file(path)
    except OSError:  # too long for a name, or in a directory of another user
        return False


def _is_encrypted_secret_file(path: Path) -> bool:
    return path.suffix == ".age" or (_is_file(path) and secret_files.is_encrypted_file(path))


def _format_listen_address(address: Address) -> str:
    return format_address(address if address[0] in _LOOPBACK_HOSTS else ("", address[1]))


def _replace_members_section(text: str, members: Mapping[str, Address]) -> str:
    without = set_toml_keys(text, "members", dict.fromkeys(text_file.parse_toml(text)["members"]))
    return set_toml_keys(
        without, "members", {name: format_address(members[name]) for name in sorted(members, reverse=True)}
    )
