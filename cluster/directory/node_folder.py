"""Manages the secrets in the folder of a node that has its own ``swoosh.toml``.

They are encrypted for the recipients in the folder's ``recipients.txt``: first the node's own identity, then the
offline identity. Such a folder may be on the node's machine, without the rest of the cluster's directory.
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise
from pathlib import Path

from cluster import config
from cluster.directory.authority import NodeCertificateFiles, build_node_credentials
from cluster.directory.files import (
    CONFIG_FILE_NAME,
    IDENTITY_FILE_NAME,
    RECIPIENTS_FILE_NAME,
    replace_file_keeping_owner,
    write_files,
)
from cluster.runtime.clock import Clock
from cluster.security import secret_files
from cluster.security.certificates import CertificateAndKey
from cluster.security.secret_files import AGE_FILE_SUFFIX, SecretFileDecryptor
from cluster.security.tls import PeerName
from swoosh import text as text_file
from swoosh.client import Key

OWN_RECIPIENT_COMMENT = "# this node"


def write_node_keys(
    home: Path, name: PeerName, key: Key, authority: CertificateAndKey, offline: Sequence[str], clock: Clock
) -> None:
    """Give the new node in ``home`` an age identity, its signing ``key`` and a certificate."""
    identity, recipient = secret_files.generate_age_identity()
    files = {IDENTITY_FILE_NAME: identity, RECIPIENTS_FILE_NAME: _render_recipients(recipient, offline)}
    write_files(home, files | build_node_credentials(name, key, authority, [recipient, *offline], clock))


def open_certificate_files(home: Path) -> NodeCertificateFiles:
    """Return the certificate files of the node in ``home``."""
    settings = config.load_config(home / CONFIG_FILE_NAME)
    recipients = secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
    return NodeCertificateFiles(PeerName(settings.node_id, settings.cluster_id), settings.certificates, recipients)


def load_secret_decryptor(home: Path) -> SecretFileDecryptor:
    """Return what decrypts the secrets of the node in ``home``."""
    return config.load_config(home / CONFIG_FILE_NAME).vault


def rotate_identity(home: Path) -> list[Path]:
    """Give the node in ``home`` a new age identity, and return the files that are now sealed for it.

    Every secret is encrypted twice: first for both the old and the new identity, and then without the old one. So the
    node's current identity can decrypt every secret even if this is interrupted.
    """
    vault = load_secret_decryptor(home)
    own = vault.read_age_public_key()
    others = list_other_recipients(home / RECIPIENTS_FILE_NAME, own)
    identity, recipient = secret_files.generate_age_identity()
    plain = {path: vault.decrypt_file(path) for path in list_encrypted_node_files(home)}
    _write_encrypted_files(plain, [own, recipient, *others])
    replace_file_keeping_owner(vault.path, identity)
    _write_encrypted_files(plain, [recipient, *others])
    replace_file_keeping_owner(home / RECIPIENTS_FILE_NAME, _render_recipients(recipient, others))
    return list(plain)


def list_other_recipients(path: Path, own: str) -> list[str]:
    """List the recipients in the file ``path`` other than the node's own recipient ``own``.

    Also leave out the node's previous identity, which the file still names after an interrupted key rotation.
    """
    listed = secret_files.read_recipients_file(path)
    lines = text_file.decode_text_file(path.read_bytes()).splitlines()
    last = [below.strip() for line, below in pairwise(lines) if line.strip() == OWN_RECIPIENT_COMMENT]
    return [each for each in listed if each not in (own, *last)]


def list_encrypted_node_files(home: Path) -> list[Path]:
    """List the encrypted files of the node in the directory ``home``: the files in that directory, and files
    elsewhere that the node's configuration names.
    """
    settings = config.load_config(home / CONFIG_FILE_NAME)
    used = filter(secret_files.is_encrypted_file, (*settings.used, *(settings.caller_tls or ())))
    found = (
        *home.glob(f"*{AGE_FILE_SUFFIX}"),
        settings.key_path,
        settings.certificates / config.TLS_KEY_FILE_NAME,
        *used,
    )
    return sorted({path.resolve() for path in found})


def _write_encrypted_files(plain: dict[Path, bytes], recipients: Iterable[str]) -> None:
    for path, content in plain.items():
        replace_file_keeping_owner(path, secret_files.encrypt_for_recipients(content, list(recipients)))


def _render_recipients(own: str, offline: Sequence[str]) -> bytes:
    return "\n".join([OWN_RECIPIENT_COMMENT, own, "# offline", *offline, ""]).encode()
