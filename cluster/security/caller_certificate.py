"""Loads the operator's certificate that a node presents to its callers, and reloads it when its files change.

Each certificate gets a TLS context of its own, so a renewal may change the kind of key, and a failed renewal leaves
nothing behind. New connections use the new certificate, and open connections stay.

A node starts even with an expired certificate, and only warns, because the other members need its vote even if callers
refuse its certificate. But the node never replaces the certificate in use with a certificate that is not valid now.
"""

import ssl
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

import structlog
from cryptography import x509

from cluster.runtime.clock import Clock
from cluster.runtime.file_watch import FileWatch
from cluster.security import certificates, secret_files, tls
from cluster.security.renewal import EXPIRY_WARNING_DAYS
from cluster.security.secret_files import SecretFileDecryptor

EXPIRY_WARNING_LIFETIME_FRACTION = 0.25
"""A node warns about a short-lived certificate once only this share of the certificate's lifetime is left.

ACME clients renew earlier, when a third is left.
"""

_log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class LoadedCertificate:
    """Holds a certificate with its chain, and a TLS context that presents it."""

    chain: tuple[x509.Certificate, ...]
    context: ssl.SSLContext = field(compare=False)

    @property
    def valid_from(self) -> datetime:
        return max(each.not_valid_before_utc for each in self.chain)

    @property
    def valid_until(self) -> datetime:
        return min(each.not_valid_after_utc for each in self.chain)

    def explain_invalidity(self, now: datetime) -> str | None:
        """Return why callers would refuse the certificate at the time ``now``, or None if it is valid then."""
        if now < self.valid_from:
            return f"is not valid before {self.valid_from:%Y-%m-%d %H:%M} UTC"
        return f"expired on {self.valid_until:%Y-%m-%d %H:%M} UTC" if now > self.valid_until else None


def load_certificate(certificate: Path, key: Path, vault: SecretFileDecryptor) -> LoadedCertificate:
    """Read a certificate with its chain, and its private key.

    The key may be sealed or not, depending on the tool that renews it.

    Raise OSError, ValueError or SecretError if a file cannot be read, or if the key does not belong to the certificate.
    """
    pem = certificate.read_bytes()
    key_pem = vault.decrypt_file(key) if secret_files.is_encrypted_file(key) else key.read_bytes()
    try:
        chain = tuple(x509.load_pem_x509_certificates(pem))
    except ValueError:
        raise ValueError(f"{certificate} holds no PEM certificate") from None
    if certificates.parse_private_key(key_pem, str(key)).public_key() != chain[0].public_key():
        raise ValueError(f"{key} is not the key of the first certificate in {certificate}")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.set_alpn_protocols([tls.HTTP_ALPN_PROTOCOL])
    tls.load_certificate_and_key(context, pem, key_pem)
    return LoadedCertificate(chain, context)


class CallerCertificateReloader:
    """Holds the certificate that a node's HTTP port presents to callers, and reloads it when its files change.

    The constructor raises the same errors as `load_certificate`.
    """

    def __init__(self, certificate: Path, key: Path, vault: SecretFileDecryptor, clock: Clock) -> None:
        self._certificate = certificate
        self._key = key
        self._vault = vault
        self._clock = clock
        self._in_use = load_certificate(certificate, key, vault)
        self.watch = FileWatch(
            lambda: (certificate, key), self._reload_certificate, clock, what="new certificate for callers"
        )

    def get_tls_context(self) -> ssl.SSLContext:
        """Return the TLS context for a new connection."""
        return self._in_use.context

    @property
    def expires_at(self) -> int:
        """Return when the earliest-expiring certificate of the chain in use expires, in seconds since 1970."""
        return int(self._in_use.valid_until.timestamp())

    @property
    def is_expiring(self) -> bool:
        """Return whether the certificate in use has expired, or should have been renewed by now."""
        in_use = self._in_use
        lifetime = in_use.valid_until - in_use.valid_from
        warning_period = min(timedelta(days=EXPIRY_WARNING_DAYS), lifetime * EXPIRY_WARNING_LIFETIME_FRACTION)
        return in_use.valid_until - self._get_current_time() <= warning_period

    def describe_certificate_problem(self) -> str | None:
        """Return a warning if the certificate in use is not valid or expires soon, and otherwise None."""
        in_use = self._in_use
        if fault := in_use.explain_invalidity(self._get_current_time()):
            return f"its certificate for callers {fault}, so they refuse it: replace {self._certificate}"
        if not self.is_expiring:
            return None
        return (
            f"its certificate for callers expires on {in_use.valid_until:%Y-%m-%d %H:%M} UTC: "
            f"replace {self._certificate}"
        )

    def _reload_certificate(self) -> None:
        loaded = load_certificate(self._certificate, self._key, self._vault)
        if loaded == self._in_use:
            return
        if invalid_reason := loaded.explain_invalidity(self._get_current_time()):
            raise ValueError(f"{self._certificate} {invalid_reason}, so callers still get the previous one")
        self._in_use = loaded
        _log.info("new certificate for callers taken", until=f"{loaded.valid_until:%Y-%m-%d %H:%M} UTC")

    def _get_current_time(self) -> datetime:
        return datetime.fromtimestamp(self._clock.wall_us() / 1e6, UTC)
