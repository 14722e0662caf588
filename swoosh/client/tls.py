"""Builds the TLS contexts of all outgoing connections, except those between nodes.

A context accepts what curl and git accept: it checks the name, the dates and the chain. Python's default context also
demands that each certificate follows RFC 5280 to the letter, and so refuses an authority that a plain
``openssl req -x509`` has made. Between nodes that strictness stays, since SWOOSH issues those certificates itself.
"""

import os
import ssl
from functools import cache

from swoosh.client import pins

AUTHORITIES_VARIABLE = "SSL_CERT_FILE"
VALIDITY_ADVICE = "renew it, or correct this machine's clock"
NAME_ADVICE = "use an address that the certificate names"
_VALIDITY_CODES = (9, 10)
"""OpenSSL's codes for a certificate that is not yet valid, or has expired."""
_NAME_CODES = (62, 64)
"""OpenSSL's codes for the certificate of another host or address."""

type AuthoritiesFile = str | os.PathLike[str]


def build_client_context(authorities: AuthoritiesFile | None = None) -> ssl.SSLContext:
    """Build a context that trusts the authorities in this file, or else those of the machine and of SSL_CERT_FILE.

    Raise OSError if the file cannot be read.
    """
    context = ssl.create_default_context(cafile=authorities)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def get_default_context() -> ssl.SSLContext:
    """Return a shared context that trusts the authorities of the machine and of SSL_CERT_FILE. Do not change it."""
    return _build_default_context(os.environ.get(AUTHORITIES_VARIABLE))


@cache
def _build_default_context(_variable: str | None) -> ssl.SSLContext:
    """Build one context for each value of the variable, which OpenSSL reads by itself."""
    return build_client_context()


def split_pinned_url(url: str) -> tuple[str, ssl.SSLContext | bool]:
    """Return ``url`` without its pin, and aiohttp's argument ``ssl`` for it. True leaves the choice to the session."""
    pin = pins.extract_pin(url)
    return pins.strip_pin(url), True if pin is None else build_pinned_context(pin)


@cache
def build_pinned_context(pin: str) -> ssl.SSLContext:
    """Build a context whose handshakes raise ``PinMismatchError`` unless the server has the pinned key."""

    class Pinned(ssl.SSLObject):
        def do_handshake(self) -> None:
            super().do_handshake()  # it proves that the server has the key of its certificate
            if pins.compute_certificate_pin(self.getpeercert(binary_form=True) or b"") != pin:
                raise pins.PinMismatchError

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.sslobject_class = Pinned
    return context


def relax_contexts_of(library: object) -> None:
    """Make a module that builds its own contexts, and takes none of ours, check certificates as ours do."""
    vars(library)["VERIFY_X509_STRICT"] = ssl.VERIFY_DEFAULT


def suggest_certificate_fix(error: BaseException, authorities: AuthoritiesFile | None = None, setting: str = "") -> str:
    """Say what to do about the ``error`` with which a context for ``authorities`` has refused a certificate.

    ``setting`` is where the caller's user names such a file, if not in SSL_CERT_FILE.
    """
    if isinstance(error, pins.PinMismatchError):
        return "check the address, or ask whoever runs the cluster for its present one"
    code = getattr(error, "verify_code", None)
    if code in _VALIDITY_CODES:
        return VALIDITY_ADVICE
    if code in _NAME_CODES:
        return NAME_ADVICE
    if authorities:
        return f"check that {authorities} has its authority, and that the server sends the whole chain"
    if setting:
        return _suggest_setting(setting)
    return suggest_naming_authority()


def suggest_naming_authority() -> str:
    """Say what to do about a certificate for which no authority of the machine or of SSL_CERT_FILE vouches."""
    file = os.environ.get(AUTHORITIES_VARIABLE)
    if not file:
        return _suggest_setting(AUTHORITIES_VARIABLE)
    try:
        build_client_context(file)
    except OSError:
        return f"correct {AUTHORITIES_VARIABLE}, because {file} is unreadable or has no certificates"
    return f"check that the file in {AUTHORITIES_VARIABLE} has its authority, and that the server sends the whole chain"


def _suggest_setting(name: str) -> str:
    return f"if your own authority has issued it, set {name} to that authority's certificate"
