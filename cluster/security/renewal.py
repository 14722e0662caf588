"""Reloads a node's certificate after a renewal, and warns before the one in use expires.

New connections use the new files. Open connections stay, unless an authority has left `ca.crt`: then all are closed,
since any of them may rest on it. A renewal writes two files, the certificate and its key, so files that do not match
are read again later.

A certificate that the other members would refuse is not loaded, and the node warns until it is replaced.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

import structlog

from cluster.runtime.clock import Clock
from cluster.runtime.file_watch import FileWatch
from cluster.security import certificates, tls
from cluster.security.tls import Credentials

DAY_SECONDS = 86_400
WARNING_DAYS = 30
BETWEEN_FILES_SECONDS = 1.0
"""How long a start waits for the second file of a renewal."""

T = TypeVar("T")
_log = structlog.get_logger(__name__)


async def starting_credentials(load: Callable[[], T], clock: Clock) -> T:
    """Load the credentials at a start. If that fails, try once more: a renewal may have written only one of its two
    files so far. The error of the second try is raised."""
    try:
        return load()
    except Exception:
        await clock.sleep(BETWEEN_FILES_SECONDS)
    return load()


class Renewal:
    """The certificate of one node.

    Args:
        load: reads the files anew. Raises an exception whose text says what is wrong with them.
        files: what `load` reads.
        in_use: the credentials with which the node's TLS contexts were made, all before the files are watched.
    """

    def __init__(self, load: Callable[[], Credentials], files: tuple[Path, ...], in_use: Credentials, clock: Clock):
        self._load, self._in_use, self._clock = load, in_use, clock
        self.watch = FileWatch(lambda: files, self._renew, clock, what="renewed certificate")
        self._newest = in_use
        self.expires_at = certificates.usable_until(in_use)
        """When the certificate or its authority's expires, whichever is first, in seconds since 1970."""
        self.trust = certificates.trust_of(in_use)

    def _renew(self) -> None:
        found = self._load()
        if found == self._newest:
            return
        certificates.check_issuer(found.certificate, found.directory / certificates.AUTHORITY)
        trust = certificates.trust_of(found)
        withdrawn = sorted({*self.trust.authorities} - {*trust.authorities})
        tls.renew(self._in_use, found, withdraws=bool(withdrawn))
        self._newest, self.expires_at, self.trust = found, certificates.usable_until(found), trust
        if withdrawn:
            _log.info("certificate authority no longer trusted; members connect again", authorities=withdrawn)
        _log.info("renewed certificate taken", expires_in_days=self.days_left)

    @property
    def days_left(self) -> int:
        """Whole days until the certificate expires; negative afterwards."""
        return int((self.expires_at - self._clock.wall_us() / 1e6) // DAY_SECONDS)

    def trouble(self) -> str | None:
        """A warning while the files on the disk cannot be used, and from 30 days before the certificate expires."""
        days = self.days_left
        if self.watch.trouble or days > WARNING_DAYS:
            return self.watch.trouble
        when = f"expires in {days} days" if days >= 0 else "has expired, so the other members refuse this node"
        return f"its certificate {when}: swoosh certs renew"
