"""The certificate that a node shows to its callers: the operator's own, reloaded when its files change.

Each certificate gets a TLS context of its own, so a renewal may change the kind of key, and one that fails leaves
nothing behind. New connections use the new certificate; open connections stay.

A node starts with a certificate that has expired, and warns: the other members need its vote, whatever callers think
of it. But it never exchanges the certificate in use for one that is not valid now.
"""

from __future__ import annotations

import ssl
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

import structlog
from cryptography import x509

from cluster.runtime.clock import Clock
from cluster.runtime.file_watch import FileWatch
from cluster.security import certificates, secret_files, tls
from cluster.security.renewal import WARNING_DAYS
from cluster.security.secret_files import Vault

WARNING_SHARE = 0.25
"""A short-lived certificate gets its warning when this much of its life is left. ACME clients renew at a third."""

_log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Loaded:
    """What the files held: the certificate with its chain, when all of that is valid, and a context that shows it."""

    chain: tuple[x509.Certificate, ...]
    context: ssl.SSLContext = field(compare=False)

    @property
    def begins(self) -> datetime:
        return max(each.not_valid_before_utc for each in self.chain)

    @property
    def ends(self) -> datetime:
        return min(each.not_valid_after_utc for each in self.chain)

    def fault(self, now: datetime) -> str | None:
        """Why callers would refuse it at this time."""
        if now < self.begins:
            return f"is not valid before {self.begins:%Y-%m-%d %H:%M} UTC"
        return f"expired on {self.ends:%Y-%m-%d %H:%M} UTC" if now > self.ends else None


def load(certificate: Path, key: Path, vault: Vault) -> Loaded:
    """Read a certificate with its chain, and its key. The key may be sealed or not, as tools that renew it write it.

    Raises:
        OSError, ValueError, SecretError: a file cannot be read, or the two do not belong together.
    """
    pem = certificate.read_bytes()
    key_pem = vault.open(key) if secret_files.is_sealed(key) else key.read_bytes()
    try:
        chain = tuple(x509.load_pem_x509_certificates(pem))
    except ValueError:
        raise ValueError(f"{certificate} holds no PEM certificate") from None
    if certificates.private_key(key_pem, str(key)).public_key() != chain[0].public_key():
        raise ValueError(f"{key} is not the key of the first certificate in {certificate}")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.set_alpn_protocols([tls.HTTP_PROTOCOL])
    tls.load_key(context, pem, key_pem)
    return Loaded(chain, context)


class CallerCertificate:
    """The certificate of one node's HTTP port. Raises as `load` does."""

    def __init__(self, certificate: Path, key: Path, vault: Vault, clock: Clock) -> None:
        self._certificate, self._key, self._vault, self._clock = certificate, key, vault, clock
        self._in_use = load(certificate, key, vault)
        self.watch = FileWatch(lambda: (certificate, key), self._renew, clock, what="new certificate for callers")

    def context(self) -> ssl.SSLContext:
        """The context for a new connection."""
        return self._in_use.context

    @property
    def expires_at(self) -> int:
        """When the first certificate of the chain in use expires, in seconds since 1970."""
        return int(self._in_use.ends.timestamp())

    def trouble(self) -> str | None:
        """A warning while the certificate in use is not valid, or ends soon."""
        in_use, now = self._in_use, self._now()
        if fault := in_use.fault(now):
            return f"its certificate for callers {fault}, so they refuse it: replace {self._certificate}"
        if in_use.ends - now > min(timedelta(days=WARNING_DAYS), (in_use.ends - in_use.begins) * WARNING_SHARE):
            return None
        return f"its certificate for callers expires on {in_use.ends:%Y-%m-%d %H:%M} UTC: replace {self._certificate}"

    def _renew(self) -> None:
        found = load(self._certificate, self._key, self._vault)
        if found == self._in_use:
            return
        if fault := found.fault(self._now()):
            raise ValueError(f"{self._certificate} {fault}, so callers still get the previous one")
        self._in_use = found
        _log.info("new certificate for callers taken", until=f"{found.ends:%Y-%m-%d %H:%M} UTC")

    def _now(self) -> datetime:
        return datetime.fromtimestamp(self._clock.wall_us() / 1e6, UTC)
