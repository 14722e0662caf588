"""Endpoints that pin their server's key: ``https://sha256-PIN@host:port``.

Such a server needs no certificate authority. Its certificate may have any name and any dates, so it can be renewed, and
the server can move, for as long as it keeps its key. The pin is part of the address so that it goes wherever the
address goes; a program that does not know pins refuses the certificate. PIN is the SHA-256 hash of the key's
SubjectPublicKeyInfo, as in RFC 7469, in base64url without padding.

The key is compared during the handshake, so a server with another key gets no byte of a request.
"""

from __future__ import annotations

import base64
import re
import ssl
from functools import cache

_PINNED = re.compile(r"https://(sha256-[\w-]{43})@", re.ASCII)


class AnotherKey(ssl.SSLCertVerificationError):
    """The server does not have the pinned key."""

    def __init__(self) -> None:
        self.verify_message = "the server has another key than the one that its address pins"
        super().__init__(ssl.SSL_ERROR_SSL, self.verify_message)


def pin_of_key(public_key: bytes) -> str:
    """The pin of a public key, given as DER."""
    from cryptography.hazmat.primitives import hashes

    digest = hashes.Hash(hashes.SHA256())
    digest.update(public_key)
    return "sha256-" + base64.urlsafe_b64encode(digest.finalize()).decode().rstrip("=")


def pin_in(url: str) -> str | None:
    """The pin in an endpoint, or in a URL below one."""
    found = _PINNED.match(url)
    return found[1] if found else None


def without_pin(url: str) -> str:
    """The URL as HTTP knows it."""
    found = _PINNED.match(url)
    return f"https://{url[found.end() :]}" if found else url


def with_pin(url: str, pin: str) -> str:
    """The same host and port, reached with TLS and this pin."""
    return f"https://{pin}@{without_pin(url).partition('://')[2]}"


@cache
def context_for(pin: str) -> ssl.SSLContext:
    """A context whose handshakes raise AnotherKey unless the server has this key."""

    class Pinned(ssl.SSLObject):
        def do_handshake(self) -> None:
            super().do_handshake()  # it proves that the server has the key of its certificate
            if _pin_of_certificate(self.getpeercert(binary_form=True) or b"") != pin:
                raise AnotherKey

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.sslobject_class = Pinned
    return context


def _pin_of_certificate(certificate: bytes) -> str | None:
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    try:
        key = x509.load_der_x509_certificate(certificate).public_key()
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion):
        return None
    return pin_of_key(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
