"""Makes the certificate that the nodes of a new cluster show to callers.

It is self-signed, because SWOOSH's own clients pin its key, and check neither its names nor its dates.
"""

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from cluster.config.editing import set_toml_keys
from cluster.config.template import TLS_CERTIFICATE_FILE_NAME, TLS_SEALED_KEY_FILE_NAME
from cluster.directory.files import write_files
from cluster.runtime.clock import Clock
from cluster.security import certificates, secret_files
from cluster.security.certificates import CertificateAndKey


def create_caller_certificate(hosts: Sequence[str], clock: Clock) -> CertificateAndKey:
    """Create a new key, and a certificate for ``hosts``, for the service's name and for forwarded ports."""
    key = certificates.generate_private_key_pem()
    now = datetime.fromtimestamp(clock.wall_us() // 1_000_000, UTC)
    names = ["swoosh", *hosts, "localhost", "127.0.0.1"]
    return CertificateAndKey(certificates.create_self_signed_certificate(key, "the new key", names, now), key)


def build_caller_tls_files(tls: CertificateAndKey, recipients: Sequence[str]) -> dict[str, bytes]:
    """Return the certificate and its sealed key, by their names beside `swoosh.toml`."""
    sealed = secret_files.encrypt_for_recipients(tls.key, recipients)
    return {TLS_CERTIFICATE_FILE_NAME: tls.certificate, TLS_SEALED_KEY_FILE_NAME: sealed}


def install_caller_certificate(config: Path, tls: CertificateAndKey, recipients: Sequence[str]) -> None:
    """Put ``tls`` beside the configuration file ``config``, and name it there."""
    keys = {"tls_key": TLS_SEALED_KEY_FILE_NAME, "tls_certificate": TLS_CERTIFICATE_FILE_NAME}
    text = set_toml_keys(config.read_text(), "http", keys)
    write_files(config.parent, {**build_caller_tls_files(tls, recipients), config.name: text.encode()})
