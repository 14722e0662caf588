"""Keeps the cluster's certificate authority, and issues, renews and replaces the certificates of its nodes."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cluster.config import TLS_KEY_FILE_NAME, Misconfigured
from cluster.directory.files import (
    AUTHORITY_KEY_FILE,
    NEXT_AUTHORITY_FILE,
    NODE_KEY_FILE_NAME,
    replace_file_keeping_owner,
    write_files,
)
from cluster.runtime.clock import Clock
from cluster.runtime.paths import exists
from cluster.security import certificates
from cluster.security.certificates import AUTHORITY, NODE, CertificateAndKey, TrustedAuthorities
from cluster.security.secret_files import encrypt_for_recipients
from cluster.security.tls import NodeTlsCredentials, PeerName
from swoosh.client import Key

CERTIFICATE_LIFETIME = timedelta(days=3650)
AUTHORITY_LIFETIME = 3 * CERTIFICATE_LIFETIME
CLOCK_SKEW_ALLOWANCE = timedelta(days=1)
_PRIVATE_KEY_HEADER = b"-----BEGIN PRIVATE KEY-----"


def create_authority(cluster_id: str, clock: Clock) -> CertificateAndKey:
    """Create a certificate authority for a cluster."""
    now = _read_time(clock)
    return certificates.create_certificate_authority(
        cluster_id, not_before=now - CLOCK_SKEW_ALLOWANCE, not_after=now + AUTHORITY_LIFETIME
    )


def load_authority(directory: Path) -> CertificateAndKey:
    """Load the authority in ``directory``. Raise Misconfigured if its key is elsewhere, or if it is being replaced."""
    if exists(directory / NEXT_AUTHORITY_FILE):
        raise Misconfigured(
            f"the certificate authority is being replaced; finish `swoosh certs replace-authority {directory}`"
        )
    if not exists(directory / AUTHORITY_KEY_FILE):
        raise Misconfigured(f"a node needs a certificate; put the authority's ca.key back into {directory}")
    return CertificateAndKey((directory / AUTHORITY).read_bytes(), (directory / AUTHORITY_KEY_FILE).read_bytes())


def load_or_create_next_authority(directory: Path, cluster_id: str, clock: Clock) -> CertificateAndKey:
    """Return the authority that will replace the current one. An interrupted run may have created it already."""
    path = directory / NEXT_AUTHORITY_FILE
    if not exists(path):
        made = create_authority(cluster_id, clock)
        replace_file_keeping_owner(path, made.certificate + made.key)
    certificate, begins, key = path.read_bytes().partition(_PRIVATE_KEY_HEADER)
    certificates.parse_private_key(begins + key, f"the key in {path}")
    return CertificateAndKey(certificate, begins + key)


def build_authority_files(authority: CertificateAndKey) -> dict[str, bytes | None]:
    """Return the files that make ``authority`` the only one of a directory, for `write_files`."""
    return {AUTHORITY_KEY_FILE: authority.key, AUTHORITY: authority.certificate, NEXT_AUTHORITY_FILE: None}


def build_node_credentials(
    name: PeerName, key: Key, authority: CertificateAndKey, recipients: Sequence[str], clock: Clock
) -> dict[str, bytes]:
    """Return the files with a new node's signing ``key`` and certificate. The keys are sealed for ``recipients``."""
    return {
        NODE_KEY_FILE_NAME: encrypt_for_recipients(key.pem(), recipients),
        AUTHORITY: authority.certificate,
        **_issue_certificate_files(name, authority, recipients, clock),
    }


@dataclass(frozen=True, slots=True)
class NodeCertificateFiles:
    """Manages the certificate files of one node, which are in ``folder``. Its key is sealed for ``recipients``."""

    name: PeerName
    folder: Path
    recipients: Sequence[str]

    def renew(self, directory: Path, lifetime: timedelta, clock: Clock) -> datetime:
        """Give the node a new key and a certificate from the authority in ``directory``, and return when it expires.

        If the authority's own certificate would expire sooner, extend that too. Raise ValueError, and replace nothing,
        if the node does not trust the authority.
        """
        issuer = load_authority(directory)
        trusted = self.folder / AUTHORITY
        now = _read_time(clock)
        if now + lifetime > certificates.get_latest_expiry(issuer.certificate):
            begin = now - CLOCK_SKEW_ALLOWANCE
            end = now + max(lifetime, AUTHORITY_LIFETIME)
            issuer = certificates.extend_authority_validity(
                issuer, self.name.cluster_id, not_before=begin, not_after=end
            )
        files = _issue_certificate_files(self.name, issuer, self.recipients, clock, lifetime)
        try:
            certificates.check_certificate_issuer(files[NODE], trusted)
        except ValueError as error:
            raise ValueError(
                f"{self.name.node} keeps its certificate: {error}. Give --authority the directory with the ca.key and "
                f"ca.crt of cluster {self.name.cluster_id}"
            ) from None
        end_s = certificates.get_latest_expiry(issuer.certificate).timestamp()
        if certificates.read_expiry_time(directory / AUTHORITY) < end_s:
            with suppress(OSError):  # it may be write-protected, and its key can prolong it again
                replace_file_keeping_owner(directory / AUTHORITY, issuer.certificate)
        if certificates.read_expiry_time(trusted) < end_s:
            replace_file_keeping_owner(trusted, issuer.certificate + trusted.read_bytes())
        write_files(self.folder, files)
        return certificates.get_latest_expiry(files[NODE])

    def add_trusted_authority(self, authority: CertificateAndKey) -> None:
        """Add the certificate of ``authority`` to the node's file of trusted certificate authorities, unless it is
        there already.
        """
        if certificates.compute_authority_id(authority.certificate) not in self.read_trusted_authorities().authorities:
            replace_file_keeping_owner(
                self.folder / AUTHORITY, authority.certificate + (self.folder / AUTHORITY).read_bytes()
            )

    def issue_certificate(self, authority: CertificateAndKey, clock: Clock) -> None:
        """Give the node a new key and a certificate from ``authority``, unless its certificate is from that already."""
        if self.read_trusted_authorities().issuer != certificates.compute_authority_id(authority.certificate):
            write_files(self.folder, _issue_certificate_files(self.name, authority, self.recipients, clock))

    def remove_other_authorities(self, authority: CertificateAndKey) -> None:
        """Make the node trust only the certificate authority ``authority``."""
        replace_file_keeping_owner(self.folder / AUTHORITY, authority.certificate)

    def read_trusted_authorities(self) -> TrustedAuthorities:
        """Return the authorities that the node trusts. Raise Misconfigured if a file is damaged."""
        trusted, own = ((self.folder / name).read_bytes() for name in (AUTHORITY, NODE))
        try:
            return certificates.list_trusted_authorities(NodeTlsCredentials(self.folder, trusted, own, key=b""))
        except ValueError:
            raise Misconfigured(f"{AUTHORITY} or {NODE} in {self.folder} is damaged; copy both from the node") from None


def _issue_certificate_files(
    name: PeerName,
    authority: CertificateAndKey,
    recipients: Sequence[str],
    clock: Clock,
    lifetime: timedelta = CERTIFICATE_LIFETIME,
) -> dict[str, bytes]:
    """Return a sealed key and its certificate. In this order, a new certificate shows that both files are written."""
    now = _read_time(clock)
    until = min(now + lifetime, certificates.get_latest_expiry(authority.certificate))
    if until <= now:
        raise Misconfigured(f"the authority's {AUTHORITY} has expired; `swoosh certs renew` extends it")
    made = certificates.issue_node_certificate(authority, name, not_before=now - CLOCK_SKEW_ALLOWANCE, not_after=until)
    return {TLS_KEY_FILE_NAME: encrypt_for_recipients(made.key, recipients), NODE: made.certificate}


def _read_time(clock: Clock) -> datetime:
    return datetime.fromtimestamp(clock.wall_us() // 1_000_000, UTC)
