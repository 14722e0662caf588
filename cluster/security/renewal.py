"""Reloads a node's certificate after a renewal, and warns before the certificate in use expires.

New connections use the new files. Open connections stay, unless an authority has been removed from `ca.crt`. In that
case all connections are closed, since any of them may rely on that authority. A renewal writes two files, the
certificate and its key, so files that do not match are read again later.

A certificate that the other members would refuse is not loaded, and the node warns until it is replaced.
"""

from collections.abc import Callable
from pathlib import Path

import structlog

from cluster.runtime.clock import Clock
from cluster.runtime.file_watch import FileWatch
from cluster.security import certificates, tls
from cluster.security.tls import NodeTlsCredentials

DAY_SECONDS = 86_400
EXPIRY_WARNING_DAYS = 30
RENEWAL_RETRY_DELAY_SECONDS = 1.0
"""A starting node waits this many seconds before it retries loading its credentials, in case a renewal has written
only one of the certificate and its key so far.
"""

_log = structlog.get_logger(__name__)


async def load_credentials_with_retry[T](load: Callable[[], T], clock: Clock) -> T:
    """Load a node's credentials with ``load`` when the node starts.

    If loading fails, wait briefly and try once more, because a renewal may have written only one of its two files so
    far. Raise the error of the second try.
    """
    try:
        return load()
    except Exception:
        await clock.sleep(RENEWAL_RETRY_DELAY_SECONDS)
    return load()


class NodeCertificateReloader:
    """Reloads one node's certificate when its files change, and warns before it expires.

    ``load`` reads the files again, and raises an exception that says what is wrong with them. ``files`` lists the files
    that ``load`` reads. ``in_use`` holds the credentials with which the node's TLS contexts were created. All of those
    contexts must be created before the files are watched.
    """

    def __init__(
        self, load: Callable[[], NodeTlsCredentials], files: tuple[Path, ...], in_use: NodeTlsCredentials, clock: Clock
    ):
        self._load = load
        self._in_use = in_use
        self._clock = clock
        self.watch = FileWatch(lambda: files, self._reload_certificate, clock, what="renewed certificate")
        self._newest = in_use
        self.expires_at = certificates.get_credentials_expiry(in_use)
        """When the certificate or its authority's expires, whichever is first, in seconds since 1970."""
        self.trust = certificates.list_trusted_authorities(in_use)

    def _reload_certificate(self) -> None:
        loaded = self._load()
        if loaded == self._newest:
            return
        certificates.check_certificate_issuer(loaded.certificate, loaded.directory / certificates.AUTHORITY)
        trust = certificates.list_trusted_authorities(loaded)
        withdrawn = sorted({*self.trust.authorities} - {*trust.authorities})
        tls.renew_tls_contexts(self._in_use, loaded, withdraws=bool(withdrawn))
        self._newest = loaded
        self.expires_at = certificates.get_credentials_expiry(loaded)
        self.trust = trust
        if withdrawn:
            _log.info("certificate authority no longer trusted; members connect again", authorities=withdrawn)
        _log.info("renewed certificate taken", expires_in_days=self.days_until_expiry)

    @property
    def days_until_expiry(self) -> int:
        """Return the whole days until the certificate expires. The number is negative once it has expired."""
        return int((self.expires_at - self._clock.wall_us() / 1e6) // DAY_SECONDS)

    @property
    def is_expiring(self) -> bool:
        """Return whether the certificate has expired, or expires within 30 days."""
        return self.days_until_expiry <= EXPIRY_WARNING_DAYS

    def describe_certificate_problem(self) -> str | None:
        """Return a warning if the files on disk cannot be used, or the certificate expires within 30 days.

        Otherwise return None.
        """
        days = self.days_until_expiry
        if self.watch.reload_problem or not self.is_expiring:
            return self.watch.reload_problem
        when = f"expires in {days} days" if days >= 0 else "has expired, so the other members refuse this node"
        return f"its certificate {when}: swoosh certs renew"
