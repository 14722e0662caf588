"""Supports endpoints that pin their server's key: ``https://sha256-PIN@host:port``.

Such a server needs no certificate authority. Its certificate may have any name and any dates, so it can be renewed, and
the server can move, as long as it keeps its key. The pin is part of the address so that it is passed on with the
address. A program that does not support pins refuses the certificate. PIN is the SHA-256 hash of the key's
SubjectPublicKeyInfo, as in RFC 7469, in base64url without padding.

The key is compared during the handshake, so a server with another key receives no byte of a request.
"""

import base64
import re
import ssl

_PINNED_URL_PATTERN = re.compile(r"https://(sha256-[\w-]{43})@", re.ASCII)


class PinMismatchError(ssl.SSLCertVerificationError):
    """Reports that a server's public key differs from the key that its address pins."""

    def __init__(self) -> None:
        self.verify_message = "the server has another key than the one that its address pins"
        super().__init__(ssl.SSL_ERROR_SSL, self.verify_message)


def compute_key_pin(public_key: bytes) -> str:
    """Compute the pin of a DER-encoded public key, which is ``sha256-`` followed by the key's hash in base64url."""
    from cryptography.hazmat.primitives import hashes

    digest = hashes.Hash(hashes.SHA256())
    digest.update(public_key)
    return "sha256-" + base64.urlsafe_b64encode(digest.finalize()).decode().rstrip("=")


def extract_pin(url: str) -> str | None:
    """Return the key pin in a URL of the form ``https://sha256-PIN@host``, or None if the URL has no pin."""
    found = _PINNED_URL_PATTERN.match(url)
    return found[1] if found else None


def strip_pin(url: str) -> str:
    """Remove the pin from a URL, which leaves an ordinary URL."""
    found = _PINNED_URL_PATTERN.match(url)
    return f"https://{url[found.end() :]}" if found else url


def add_pin(url: str, pin: str) -> str:
    """Return ``url`` in the form ``https://PIN@host:port``, so that a client uses TLS and accepts only the server
    key with the hash ``pin``.
    """
    return f"https://{pin}@{strip_pin(url).partition('://')[2]}"


def compute_certificate_pin(certificate: bytes) -> str | None:
    """Compute the pin of the key in a DER-encoded certificate. Return None if the certificate cannot be read."""
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    try:
        key = x509.load_der_x509_certificate(certificate).public_key()
    except ValueError, UnsupportedAlgorithm, x509.InvalidVersion:
        return None
    return compute_key_pin(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
