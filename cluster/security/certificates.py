"""Implements the cluster's own certificate authority, which `swoosh init` creates.

There is one authority per cluster and one certificate per node, all with EC P-256 keys. A node's certificate has
exactly one DNS name, `<node>.<cluster_id>`, and is valid for client and server, since members connect to each other.
The authority can sign only names under its own cluster id, and no further authorities.

This module must never overwrite a file, because replacing a key by accident locks a node out. It does not read the
clock, so the caller sets each certificate's validity. Only the cryptography library generates keys and serial numbers.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from cluster.security.secret_files import write_private_file
from cluster.security.tls import NodeTlsCredentials, PeerName
from swoosh.hashing import compute_hex_digest

AUTHORITY, NODE = "ca.crt", "node.crt"
"""The file names of the authority's certificate and of a node's."""
SELF_SIGNED_LIFETIME = timedelta(days=36_500)
"""Clients that pin a key ignore dates, but HAProxy and Prometheus check them."""
_SELF_SIGNED_NAME = "SWOOSH"


@dataclass(frozen=True, slots=True)
class CertificateAndKey:
    """Holds a certificate and its private key (PKCS #8, unencrypted), both as PEM."""

    certificate: bytes
    key: bytes


@dataclass(frozen=True, slots=True)
class TrustedAuthorities:
    """Lists the certificate authorities that a node trusts.

    ``issuer`` names the authority that issued the node's certificate, if it is among them.

    Each authority is identified by a hash of its key, which stays the same when the authority's validity is extended.
    """

    authorities: tuple[str, ...]
    issuer: str | None


def create_certificate_authority(cluster_id: str, *, not_before: datetime, not_after: datetime) -> CertificateAndKey:
    """Create a self-signed certificate authority for one cluster.

    ``not_before`` and ``not_after`` must be timezone-aware.

    Raise PeerNameError if `cluster_id` is not a single DNS label.
    """
    return _build_authority_certificate(cluster_id, ec.generate_private_key(ec.SECP256R1()), not_before, not_after)


def extend_authority_validity(
    authority: CertificateAndKey, cluster_id: str, *, not_before: datetime, not_after: datetime
) -> CertificateAndKey:
    """Reissue the authority's certificate with a new period of validity.

    The authority's name and key stay the same, so its old and new certificates verify the same node certificates. An
    authority that `create_authority` did not create is returned unchanged.
    """
    made = _build_authority_certificate(cluster_id, _load_authority_key(authority), not_before, not_after)
    old, new = (x509.load_pem_x509_certificate(each.certificate) for each in (authority, made))
    return made if _is_issued_by(new, old) else authority


def _build_authority_certificate(
    cluster_id: str, key: ec.EllipticCurvePrivateKey, not_before: datetime, not_after: datetime
) -> CertificateAndKey:
    PeerName.parse(f"ca.{cluster_id}")
    name = _build_common_name(f"{cluster_id} authority")
    builder = (
        _create_certificate_builder(name, name, key.public_key(), not_before, not_after)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_build_key_usage(signs_certificates=True), critical=True)
        .add_extension(
            x509.NameConstraints(permitted_subtrees=[x509.DNSName(cluster_id)], excluded_subtrees=None), critical=True
        )
    )
    return _sign_certificate(builder, key, key)


def issue_node_certificate(
    authority: CertificateAndKey, name: PeerName, *, not_before: datetime, not_after: datetime
) -> CertificateAndKey:
    """Create a certificate for the member `name`, signed by `authority`.

    ``not_before`` and ``not_after`` must be timezone-aware, and lie within the authority's period of validity.

    Raise PeerNameError if `name` is not a valid member name.
    """
    PeerName.parse(str(name))
    issuer = x509.load_pem_x509_certificate(authority.certificate)
    issuer_key = _load_authority_key(authority)
    key = ec.generate_private_key(ec.SECP256R1())
    builder = (
        _create_certificate_builder(
            _build_common_name(name.node), issuer.subject, key.public_key(), not_before, not_after
        )
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_build_key_usage(signs_certificates=False), critical=True)
        .add_extension(
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False
        )
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(str(name))]), critical=False)
    )
    return _sign_certificate(builder, key, issuer_key)


def generate_private_key_pem() -> bytes:
    """Generate a private key for `create_self_signed_certificate`, as PEM."""
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def derive_public_key_der(pem: bytes, what: str) -> bytes:
    """Return the public key, as DER, that belongs to the private key in ``pem``.

    If the private key cannot be read, raise a ValueError that refers to it as ``what``.
    """
    return parse_private_key(pem, what).public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def create_self_signed_certificate(pem: bytes, what: str, hosts: Iterable[str], now: datetime) -> bytes:
    """Create a self-signed server certificate for ``hosts`` from the private key in ``pem``.

    Callers trust such a certificate by pinning its key.

    Raise ValueError unless the key is an EC key, as from `generate_private_key_pem`.
    """
    key = parse_private_key(pem, what)
    name = _build_common_name(_SELF_SIGNED_NAME)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError(f"{what} is not an EC key")
    names = x509.SubjectAlternativeName(
        [_build_subject_alt_name(host) for host in dict.fromkeys(hosts) if host.isascii()]
    )
    builder = _create_certificate_builder(
        name, name, key.public_key(), now - timedelta(days=1), now + SELF_SIGNED_LIFETIME
    )
    return _sign_certificate(builder.add_extension(names, critical=False), key, key).certificate


def is_only_for_pinning(certificate: x509.Certificate) -> bool:
    """Return whether `create_self_signed_certificate` has made ``certificate``, so that no authority vouches for it."""
    return certificate.subject == certificate.issuer == _build_common_name(_SELF_SIGNED_NAME)


def _build_subject_alt_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _load_authority_key(authority: CertificateAndKey) -> ec.EllipticCurvePrivateKey:
    key = parse_private_key(authority.key, "the authority's key")
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError("the authority's key is not an EC key; renew the certificate with your own tools")
    return key


def parse_private_key(pem: bytes, what: str) -> PrivateKeyTypes:
    """Parse the private key in a PEM text. If it cannot be read, raise a ValueError that refers to it as ``what``."""
    try:
        return load_pem_private_key(pem, password=None)
    except TypeError:
        raise ValueError(f"{what} has a passphrase; remove it with openssl pkey") from None
    except ValueError, UnsupportedAlgorithm:
        raise ValueError(f"{what} is not a private key in PEM") from None


def write_authority_files(directory: Path, authority: CertificateAndKey) -> None:
    """Write the authority's `ca.crt` (0644) and `ca.key` (0600) into ``directory``.

    Keep that key off the nodes, because anyone who has it can add members.

    Raise FileExistsError if either file exists.
    """
    write_private_file(directory / "ca.key", authority.key)
    write_private_file(directory / AUTHORITY, authority.certificate, mode=0o644)


def read_node_credentials(directory: Path, key: bytes) -> NodeTlsCredentials:
    """Read a node's certificate and its authority's from ``directory``.

    Raises ValueError or OSError if a file holds no certificate, or the key does not belong to the node's certificate.
    """
    found = NodeTlsCredentials(
        directory, _read_certificate_file(directory / AUTHORITY), _read_certificate_file(directory / NODE), key
    )
    certified = x509.load_pem_x509_certificate(found.certificate).public_key()
    if parse_private_key(key, f"the key to {directory / NODE}").public_key() != certified:
        raise ValueError(f"{directory / NODE} does not belong to the key beside it")
    return found


def _read_certificate_file(file: Path) -> bytes:
    content = file.read_bytes()
    try:
        get_latest_expiry(content)
    except ValueError:
        raise ValueError(f"{file} holds no PEM certificate") from None
    return content


def read_expiry_time(certificate: Path) -> int:
    """Return when the certificates in the file ``certificate`` expire, in seconds since 1970.

    A node's file expires with the earliest certificate of its chain, and an authority's file expires with its latest
    certificate. Raise ValueError if the file holds no certificate.
    """
    end = _get_earliest_expiry if certificate.name == NODE else get_latest_expiry
    return int(end(certificate.read_bytes()).timestamp())


def get_credentials_expiry(credentials: NodeTlsCredentials) -> int:
    """Return when the node's credentials expire, in seconds since 1970.

    They expire with the node's certificate or with its authority's certificate, whichever is first.
    """
    return int(min(_get_earliest_expiry(credentials.certificate), get_latest_expiry(credentials.authority)).timestamp())


def get_latest_expiry(certificate: bytes) -> datetime:
    """Return when the PEM ``certificate`` expires, or the latest expiry if the text holds several certificates.

    Raise ValueError if it holds no certificate.
    """
    return max(found.not_valid_after_utc for found in x509.load_pem_x509_certificates(certificate))


def _get_earliest_expiry(chain: bytes) -> datetime:
    return min(found.not_valid_after_utc for found in x509.load_pem_x509_certificates(chain))


def check_certificate_issuer(certificate: bytes, authority: Path) -> None:
    """Raise ValueError unless the PEM ``certificate`` was issued by an authority in the file `authority`.

    Members demand the same of each other's certificates.

    The certificates of intermediate authorities may follow the first certificate in ``certificate``.
    """
    issued, *between = x509.load_pem_x509_certificates(certificate)
    trusted = x509.load_pem_x509_certificates(authority.read_bytes())
    while not any(_is_issued_by(issued, by) for by in trusted):
        issuer = next((each for each in between if _is_issued_by(issued, each)), None)
        if issuer is None:
            known = ", ".join(_format_x509_name(each.subject) for each in trusted)
            raise ValueError(
                f"{authority} trusts {known}, "
                f"but the certificate is signed by {_format_x509_name(issued.issuer)} with another "
                "key, so the other members would refuse it"
            )
        between.remove(issuer)
        issued = issuer


def list_trusted_authorities(credentials: NodeTlsCredentials) -> TrustedAuthorities:
    """List the certificate authorities that ``credentials`` trust.

    Also name the one that issued the node's certificate.
    """
    trusted = x509.load_pem_x509_certificates(credentials.authority)
    chain = x509.load_pem_x509_certificates(credentials.certificate)
    issuer = next((by for each in chain for by in trusted if _is_issued_by(each, by)), None)
    return TrustedAuthorities(
        tuple(sorted({*map(_compute_key_id, trusted)})), None if issuer is None else _compute_key_id(issuer)
    )


def compute_authority_id(certificate: bytes) -> str:
    """Compute the id by which `TrustedAuthorities` names the authority with this PEM certificate."""
    return _compute_key_id(x509.load_pem_x509_certificate(certificate))


def _compute_key_id(certificate: x509.Certificate) -> str:
    key = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return compute_hex_digest("authority", key)[:32]


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature:  # another name, a kind of key that cannot sign, another key
        return False
    return True


def _format_x509_name(name: x509.Name) -> str:
    return name.rfc4514_string()


def _create_certificate_builder(
    subject: x509.Name,
    issuer: x509.Name,
    public_key: ec.EllipticCurvePublicKey,
    not_before: datetime,
    not_after: datetime,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public_key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(not_before)
        .not_valid_after(not_after)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False)
    )


def _sign_certificate(
    builder: x509.CertificateBuilder, key: ec.EllipticCurvePrivateKey, issuer_key: ec.EllipticCurvePrivateKey
) -> CertificateAndKey:
    issued = builder.add_extension(
        x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key()), critical=False
    ).sign(issuer_key, hashes.SHA256())
    return CertificateAndKey(
        certificate=issued.public_bytes(Encoding.PEM),
        key=key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()),
    )


def _build_key_usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _build_common_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])
