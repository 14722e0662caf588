"""Checks a directory with a shared configuration before any node sees it.

It loads the configuration with the code and the keys of each node. It also refuses what would work on the workstation
alone, such as a file outside the shared folder, and what must not travel in the open.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from shlex import quote
from typing import NamedTuple

from cryptography import x509

from cluster.common.addresses import format_address
from cluster.config import Misconfigured, NodeConfig
from cluster.config.reader import read_toml
from cluster.directory.config_text import iter_toml_strings
from cluster.directory.files import BACKUP_FOLDER, CONFIG_FILE_NAME, CONFIG_FOLDER, HELPER_FOLDER, SHARED_CONFIG_FILE
from cluster.directory.licenses import read_license
from cluster.directory.platform_directory import (
    APPLY_FILE,
    NODE_FILE_NAMES,
    PLACE_FILE,
    PREVIOUS_FOLDER,
    PlatformDirectory,
)
from cluster.directory.platforms.platform import GENERATED_FOLDER, NodeLocation, Platform
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists, is_file
from cluster.security import certificates
from cluster.security.secret_files import AGE_FILE_SUFFIX, SecretError
from cluster.security.tls import PeerName
from swoosh.errors import Malformed

NODE_KEYS = ("node", "key", "identity", "data", "peer.certificates")
"""Lists the configuration keys that the platform sets for each node."""
WRITTEN_PATH_KEYS = ("snapshots", "archive.path", "bubble.path", "slurp.path")
"""Lists the keys that name a place where a node writes."""
_UNOPENED_FILE_KEYS = (
    *("genesis", "license", "http.tls_certificate", "http.tls_key"),
    *("outbound.authorities", "backbeat.authorities", "backbeat.certificate"),
)
"""Lists the keys that name a file which a node reads, but not while it loads its configuration."""
_RESERVED_NAMES = (
    *(CONFIG_FOLDER, HELPER_FOLDER, BACKUP_FOLDER, GENERATED_FOLDER, PREVIOUS_FOLDER, APPLY_FILE),
    *("keys", "restore", "swoosh", PLACE_FILE),
)
"""No node may have the name of another folder or service."""
_PORTABLE_NAME_PATTERN = re.compile(r"[\w.-]+", re.ASCII)
_PRIVATE_KEY_PATTERN = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY|AGE-SECRET-KEY-1")


class CheckedConfig(NamedTuple):
    """Holds the first node's configuration, the names of the shared files, and warnings for the operator."""

    config: NodeConfig
    files: list[str]
    warnings: list[str]


def check_directory(directory: PlatformDirectory, clock: Clock) -> CheckedConfig:
    """Raise Misconfigured unless every node could start with the files that it will get."""
    _check_is_complete(directory)
    _raise_problems(*_find_plain_secrets(directory))
    strings = dict(iter_toml_strings(read_toml(directory.config_path)))
    _raise_problems(*_find_layout_problems(directory, strings))
    configs = [directory.load_node_config(node) for node in directory.names]
    first = configs[0]
    named = map_keys_to_files(directory.config_path, configs[0])
    _raise_problems(
        *(
            f"{key}: the nodes get only files that are directly in {directory.config_folder}, and {name!r} is not "
            "there. Put it there, or seal it with `swoosh keys seal` if it is a secret. Its name may have letters, "
            "digits, dots, hyphens and underscores"
            for key, name in named.items()
            if not (_PORTABLE_NAME_PATTERN.fullmatch(name) and is_file(directory.config_folder / name))
        )
    )
    for config in configs:
        _check_node_keys(directory, config, configs, clock)
    files = sorted({CONFIG_FILE_NAME, *named.values()})
    warnings = [*first.notices, *_check_license(directory, first, clock), *_iter_warnings(directory, first, files)]
    return CheckedConfig(first, files, warnings)


def check_nodes(platform: Platform, nodes: Sequence[NodeLocation]) -> None:
    """Raise Misconfigured unless ``platform`` can run these nodes together."""
    users: dict[str, str] = {}
    for node in nodes:
        if node.name in _RESERVED_NAMES:
            raise Misconfigured(f"no node can be named {node.name}; choose a name such as node-{len(nodes)}")
        for address in map(format_address, (node.http, node.peer)):
            if (user := users.setdefault(address, node.name)) != node.name:
                raise Misconfigured(f"{user} and {node.name} both need {address}; give each node its own machine")
    platform.check_members(nodes)


def map_keys_to_files(path: Path, config: NodeConfig) -> dict[str, str]:
    """Return the keys of the configuration file ``path`` that name a file for all nodes, with their values."""
    named = {
        key: text
        for key, text in iter_toml_strings(read_toml(path))
        if text and (key in _UNOPENED_FILE_KEYS or path.absolute().parent / text in config.used)
    }
    if config.file.kaching.url and not exists(config.license_path):
        named.pop("license", None)
    return named


def _raise_problems(*problems: str) -> None:
    if problems:
        raise Misconfigured("\n".join(problems))


def _check_is_complete(directory: PlatformDirectory) -> None:
    own = (f"{node}/{name}" for node in directory.names for name in NODE_FILE_NAMES)
    needed = (SHARED_CONFIG_FILE, directory.platform.settings_file, *own)
    if missing := [name for name in needed if not exists(directory.path / name)]:
        raise Misconfigured(f"{directory.path} lacks {', '.join(missing)}; put that back from your copy of it")


def _find_plain_secrets(directory: PlatformDirectory) -> Iterator[str]:
    for path in filter(is_file, sorted(directory.config_folder.iterdir())):
        sealed = path.with_name(path.name + AGE_FILE_SUFFIX)
        if exists(sealed) and _is_sealed_copy(directory, sealed, path):
            yield f"{path} is a secret that is not encrypted. Delete it, and name {sealed.name} in swoosh.toml"
        elif exists(sealed) or _PRIVATE_KEY_PATTERN.search(path.read_bytes()):
            yield (
                f"{path} has a secret that is not encrypted. Run `swoosh keys seal {quote(str(path))}`, delete "
                f"it, and name {sealed.name} in swoosh.toml"
            )


def _is_sealed_copy(directory: PlatformDirectory, sealed: Path, plain: Path) -> bool:
    try:
        return directory.get_decryptor(directory.names[0]).decrypt_file(sealed) == plain.read_bytes()
    except SecretError:
        return False


def _find_layout_problems(directory: PlatformDirectory, strings: Mapping[str, str]) -> Iterator[str]:
    nodes = directory.nodes
    path = directory.config_path
    file = directory.read_settings(nodes[0].name)
    for key in NODE_KEYS:
        if key in strings:
            yield f"{key}: the platform sets this for each node; remove it from {path}"
    for key in WRITTEN_PATH_KEYS:
        if strings.get(key) and not Path(strings[key]).is_absolute():
            yield f"{key}: a node cannot write beside its configuration; give an absolute path on the node's disk"
    if file.empty_disk != "wait":
        yield f'empty_disk: must be "wait" in {path}, because the nodes begin with empty disks'
    if file.cluster_id != directory.cluster_id:
        yield f"cluster_id: {path} is of {file.cluster_id}, but its directory is of {directory.cluster_id}; correct it"
    if file.members != (members := {node.name: format_address(node.peer) for node in nodes}):
        expected = ", ".join(f'{name} = "{address}"' for name, address in members.items())
        yield (
            f"members: expected {expected}, as in cluster.json. Only `swoosh member change` adds and removes nodes. "
            "If the cluster is lost, name its new machines with `swoosh restore --at`"
        )
    for key, port in (("http.listen", nodes[0].http[1]), ("peer.listen", nodes[0].peer[1])):
        if not strings[key].endswith(f":{port}"):
            yield f"{key}: the nodes are reached at port {port}. The port for callers is in {directory.settings_path}"


def _check_node_keys(
    directory: PlatformDirectory, config: NodeConfig, members: Sequence[NodeConfig], clock: Clock
) -> None:
    genesis = config.load_genesis()
    key = config.load_node_key()
    credentials = config.load_peer_credentials()
    config.load_caller_certificate(clock)
    node = config.node_id
    renew = f"run `swoosh certs renew {quote(str(directory.path))}`"
    if node in genesis.nodes and (node, key.principal) not in {
        (each.name, each.principal) for each in genesis.identities
    }:
        raise Misconfigured(f"{config.key_path} is not the key of {node} in this cluster; put its own folder back")
    if str(PeerName(node, config.cluster_id)) not in list_host_names(
        x509.load_pem_x509_certificate(credentials.certificate)
    ):
        raise Misconfigured(f"{node} has the certificate of another node or cluster; {renew}")
    if certificates.get_credentials_expiry(credentials) * 1_000_000 <= clock.wall_us():
        raise Misconfigured(f"the certificate of {node} has expired; {renew}")
    for member in members:
        try:
            certificates.check_certificate_issuer(credentials.certificate, member.certificates / certificates.AUTHORITY)
        except ValueError as error:
            raise Misconfigured(f"the certificate of {node}: {error}; {renew}") from None


def list_host_names(certificate: x509.Certificate) -> tuple[str, ...]:
    """List the DNS names and IP addresses for which a certificate is valid."""
    lists = (each.value for each in certificate.extensions if isinstance(each.value, x509.SubjectAlternativeName))
    return tuple(
        str(name.value) for names in lists for name in names if isinstance(name, x509.DNSName | x509.IPAddress)
    )


def _check_license(directory: PlatformDirectory, config: NodeConfig, clock: Clock) -> list[str]:
    """Raise Misconfigured unless the license is this cluster's. Its end is only a warning, which stops no repair."""
    if config.file.kaching.url:
        return []
    advice = f"run `swoosh license new {quote(str(directory.path))}`"
    try:
        license = read_license(config.license_path)
    except (ValueError, Malformed) as error:
        raise Misconfigured(f"license: {config.license_path} is damaged ({error}); {advice}") from None
    if license.subject != config.cluster_id:
        raise Misconfigured(f"license: {config.license_path} is for {license.subject}; {advice}")
    return [f"the license has expired; {advice}"] if license.expires_at * 1000 <= clock.wall_us() else []


def _iter_warnings(directory: PlatformDirectory, config: NodeConfig, files: Sequence[str]) -> Iterator[str]:
    if not config.read_tokens:
        yield 'anybody who reaches the cluster can read all projects; to restrict that, set http.readers = "keys"'
    if unused := sorted({path.name for path in directory.config_folder.iterdir()}.difference(files)):
        yield f"no node gets these files, because {directory.config_path} does not name them: {', '.join(unused)}"
