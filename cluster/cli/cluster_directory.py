"""The directory that `swoosh init` made, as `swoosh member change` reads and extends it.

A new node gets the configuration and the shared secrets of a present member, and keys, a certificate and a store of its
own. Its directory appears in one step, so an interrupted command leaves all of it or nothing.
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
from cluster.cli.init import CERTIFICATE_LIFE, CLOCK_SLACK, PEER_PORT_OFFSET, summary, write_secrets
from cluster.cli.keys import RECIPIENTS, replace
from cluster.config import Address, Misconfigured, format_address
from cluster.config.editing import with_keys
from cluster.config.reader import read, read_toml
from cluster.integrity import store_files
from cluster.network.node_list import SUMMARY
from cluster.runtime.clock import SystemClock
from cluster.runtime.durable import DRAFT, sync_names, sync_tree
from cluster.runtime.randomness import SystemEntropy
from cluster.security import certificates, secret_files
from cluster.security.certificates import KeyPair
from cluster.security.node_key import NodeKey
from cluster.security.secret_files import Vault
from cluster.security.tls import PeerName
from swoosh import canonical
from swoosh import text as text_file
from swoosh.client import Key
from swoosh.state import Members

CONFIG = "swoosh.toml"
NEXT_AUTHORITY = "ca-next.pem"
"""The certificate and key of the next authority, while `swoosh certs replace-authority` is not finished."""
_OWN_PATHS = ("key", "identity", "data", "snapshots")
"""Keys that say where one node keeps its own files. A new node gets their defaults."""
_LOOPBACK = ("127.0.0.1", "::1", "localhost")


def refuse_while_replacing(directory: Path) -> None:
    """Raise Misconfigured if the authority in this directory must issue no more certificates."""
    if (directory / NEXT_AUTHORITY).exists():
        raise Misconfigured(
            f"the certificate authority is being replaced; finish `swoosh certs replace-authority {directory}`"
        )


def peer_address(http: Address) -> Address:
    """Where the other nodes reach a node that serves callers at this address."""
    return http[0], http[1] + PEER_PORT_OFFSET


class ClusterDirectory:
    """The files of all nodes, on the operator's machine. Methods raise Misconfigured, SecretError and OSError."""

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            self._summary = json.loads((path / SUMMARY).read_bytes())
            self.cluster_id: str = self._summary["cluster_id"]
            self.urls: dict[str, str] = {each["id"]: self._url(each) for each in self._summary["nodes"]}
        except (OSError, ValueError, LookupError, TypeError):
            raise Misconfigured(f"{path} has no valid {SUMMARY}; name the directory that `swoosh init` made") from None

    def _url(self, row: Mapping[str, str]) -> str:
        """The URL in a row of cluster.json, with https:// if the node no longer serves plain HTTP to everybody."""
        with suppress(Misconfigured):
            if read(self.config_of(row["id"]), {}).file.http.plain_http != "anybody":
                return row["http"].replace("http://", "https://", 1)
        return row["http"]

    def config_of(self, node: str) -> Path:
        """A node's configuration file."""
        return self.path / node / CONFIG

    def has(self, node: str) -> bool:
        """Whether a node's directory is here."""
        return self.config_of(node).exists()

    def first_of(self, nodes: Iterable[str]) -> str:
        """The first of these members whose directory is here."""
        for node in filter(self.has, nodes):
            return node
        raise Misconfigured(f"{self.path} has the directory of no member; copy one here, without its store")

    def url_of(self, http: Address) -> str:
        """The URL of a new node. It speaks TLS if the present ones do."""
        return f"{next(iter(self.urls.values())).partition(':')[0]}://{format_address(http)}"

    def made_urls(self, nodes: Iterable[str]) -> Iterator[str]:
        """The URLs of those nodes that an earlier run has made. After the seal, they may be the only ones to answer."""
        for node in nodes:
            if node not in self.urls and self.has(node) and (peer := self._listed(node).get(node)):
                yield self.url_of((peer[0], peer[1] - PEER_PORT_OFFSET))

    def addresses(self, node: str, members: Members) -> dict[str, Address]:
        """The peer ports of the members, as one node knows them."""
        known = {name: (each.host, each.port) for name, each in members.nodes.items() if each.host and each.port}
        known |= self._listed(node)
        return {name: known[name] for name in members.nodes if name in known}

    def shared_secrets(self, node: str) -> list[str]:
        """The keys of a node's configuration that name a sealed file, other than its own keys."""
        return [key for key, path in self._named_paths(node) if _is_sealed(path)]

    def secrets_elsewhere(self, node: str) -> list[str]:
        """Those of them whose file is not in the node's directory here, so that a new node does not get it."""
        return [key for key, path in self._named_paths(node) if _is_sealed(path) and not self._is_in(node, path)]

    def principal_of(self, node: str, http: Address) -> str:
        """The key of a new node that an earlier run has made for this address."""
        file, home = read(self.config_of(node), {}).file, self.path / node
        if (file.cluster_id, file.node, self._listed(node).get(node)) != (self.cluster_id, node, peer_address(http)):
            raise Misconfigured(f"{home} was made for another address or cluster; remove it, or choose another name")
        return NodeKey.of(certificates.private_key(self._vault(node).open(home / file.key), file.key)).principal

    def make_node(self, node: str, http: Address, key: Key, *, like: str, members: Mapping[str, Address]) -> None:
        """Make the directory of a new node, configured like a present member."""
        draft = self.path / f".{node}{DRAFT}"
        shutil.rmtree(draft, ignore_errors=True)
        draft.mkdir(mode=0o700)
        try:
            self._write_keys(draft, node, key, like)
            self._copy_named_files(draft, like)
            self._write_store(draft, node, http, members)
            text = with_keys(self._text(like), "", {"node": node, **dict.fromkeys(_OWN_PATHS)})
            text = with_keys(text, "http", {"listen": _listen(http)})
            text = with_keys(text, "peer", {"listen": _listen(peer_address(http)), "certificates": None})
            replace(draft / CONFIG, _with_members(text, members).encode())
            sync_tree(draft)
            draft.rename(self.path / node)
            sync_names(self.path)
        finally:
            shutil.rmtree(draft, ignore_errors=True)

    def list_members(self, node: str, members: Mapping[str, Address]) -> None:
        """Write `[members]` in a node's configuration."""
        if self._listed(node) != members:
            replace(self.config_of(node), _with_members(self._text(node), members).encode())

    def record(self, members: Members) -> None:
        """Let the members' configurations and cluster.json name exactly these members."""
        for node in filter(self.has, members.nodes):
            self.list_members(node, self.addresses(node, members))
        rows = {each["id"]: each for each in self._summary["nodes"] if each["id"] in members.nodes}
        for name, each in members.nodes.items():
            if name not in rows and each.host and each.port:
                http = (each.host, each.port - PEER_PORT_OFFSET)
                [row] = summary(self.cluster_id, {name: (http, peer_address(http))})["nodes"]
                rows[name] = row | {"http": self.url_of(http)}
        self._summary["nodes"] = [rows[name] for name in sorted(rows)]
        self.urls = {name: self._url(rows[name]) for name in sorted(rows)}
        replace(self.path / SUMMARY, canonical.encode(self._summary))

    def _text(self, node: str) -> str:
        return text_file.decode(self.config_of(node).read_bytes())

    def _listed(self, node: str) -> dict[str, Address]:
        return {name: config.parse_address(text) for name, text in read(self.config_of(node), {}).file.members.items()}

    def _vault(self, node: str) -> Vault:
        own = self.path / node / "age.key"
        return Vault(own if own.exists() else self.path / "offline.key")

    def _write_keys(self, home: Path, node: str, key: Key, like: str) -> None:
        trusted = self.path / certificates.AUTHORITY
        refuse_while_replacing(self.path)
        if not (self.path / "ca.key").exists():
            raise Misconfigured(f"a new node needs a certificate; put the authority's ca.key back into {self.path}")
        issuer = KeyPair(trusted.read_bytes(), (self.path / "ca.key").read_bytes())
        now = datetime.fromtimestamp(SystemClock().wall_us() // 1_000_000, UTC)
        until = min(now + CERTIFICATE_LIFE, certificates.not_after(issuer.certificate))
        if until <= now:
            raise Misconfigured(f"{trusted} has expired; `swoosh certs renew` prolongs it")
        name = PeerName(node, self.cluster_id)
        made = certificates.make_node(issuer, name, not_before=now - CLOCK_SLACK, not_after=until)
        certificates.write_node(home, issuer.certificate, made)
        write_secrets(home, self._spare_recipients(like), {config.TLS_KEY: made.key, "node.pem.age": key.pem()})

    def _spare_recipients(self, like: str) -> list[str]:
        """Who can decrypt a member's secrets besides that member, which must not be able to read a new node's keys."""
        vault = self._vault(like)
        if vault.path.parent == self.path:
            return [vault.recipient()]
        return [each for each in secret_files.recipients_in(self.path / like / RECIPIENTS) if each != vault.recipient()]

    def _copy_named_files(self, home: Path, like: str) -> None:
        recipients = secret_files.recipients_in(home / RECIPIENTS)
        for path in {path for _, path in self._named_paths(like) if self._is_in(like, path)}:
            copy = home / path.relative_to(self.path / like)
            copy.parent.mkdir(parents=True, exist_ok=True)
            if copy.exists():
                continue
            if secret_files.is_sealed(path):
                secret_files.write_private(copy, secret_files.seal(self._vault(like).open(path), recipients))
            else:
                shutil.copy(path, copy)

    def _write_store(self, home: Path, node: str, http: Address, members: Mapping[str, Address]) -> None:
        """A store that has no vote until the seal names it. The default configuration is enough for that, and unlike
        the node's own it names no file that only the node's machine has."""
        text = config.render(node=node, cluster_id=self.cluster_id, http=http, peer=members[node], members=members)
        replace(home / CONFIG, text.encode(), mode=0o644)
        settings = config.load(home / CONFIG, {})
        store_files.create_store(settings, settings.genesis(), config.packaged_chart(), SystemEntropy(), rejoining=True)

    def _named_paths(self, node: str) -> Iterator[tuple[str, Path]]:
        """Every text in a node's configuration that could name a shared file, with its key."""
        for key, text in _texts(read_toml(self.config_of(node))):
            if key not in _OWN_PATHS:
                yield key, self.path / node / text

    def _is_in(self, node: str, path: Path) -> bool:
        home = self.path / node
        return path.is_relative_to(home) and ".." not in path.relative_to(home).parts and _is_file(path)


def _texts(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    for name, value in table.items():
        for each in value if isinstance(value, list) else [value]:
            if isinstance(each, dict):
                yield from _texts(each, f"{prefix}{name}.")
            elif isinstance(each, str):
                yield prefix + name, each


def _is_file(path: Path) -> bool:
    try:
        return path.is_file()
    except OSError:  # too long for a name, or in a directory of another user
        return False


def _is_sealed(path: Path) -> bool:
    return path.suffix == ".age" or (_is_file(path) and secret_files.is_sealed(path))


def _listen(address: Address) -> str:
    return format_address(address if address[0] in _LOOPBACK else ("", address[1]))


def _with_members(text: str, members: Mapping[str, Address]) -> str:
    without = with_keys(text, "members", dict.fromkeys(text_file.parse_toml(text)["members"]))
    return with_keys(
        without, "members", {name: format_address(members[name]) for name in sorted(members, reverse=True)}
    )
