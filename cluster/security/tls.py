"""Mutual TLS between members: the contexts, and the member that a certificate identifies.

Every connection to a peer port uses TLS 1.3 with a certificate on both sides, issued by the cluster's own authority
(`certificates`). A member is identified only by the single DNS name in its certificate, `<node>.<cluster_id>`, never by
its address or by what its messages claim.

This module must never offer a weaker mode: no older protocol, no optional certificate, no public trust store.
"""

import errno
import os
import re
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple, Self

RAFT_PROTOCOL = "swoosh-raft/1"
"""ALPN (RFC 7301) name of the consensus stream."""
HTTP_PROTOCOL = "http/1.1"
"""ALPN name of forwarded requests and snapshots."""

_LABEL = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?", re.ASCII)


class PeerNameError(ValueError):
    """A name or certificate does not identify a member: it needs exactly one `<node>.<cluster_id>`."""


class PeerName(NamedTuple):
    """A member of a cluster, as named in its certificate. Each part is one lower-case DNS label (RFC 1035 §2.3.1)."""

    node: str
    cluster_id: str

    def __str__(self) -> str:
        return f"{self.node}.{self.cluster_id}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Raises PeerNameError unless `text` is two labels of 1..63 characters joined by a dot."""
        labels = text.split(".")
        if len(labels) != 2 or not all(_LABEL.fullmatch(label) for label in labels):
            raise PeerNameError(
                f"{text[:140]!r} is not <node>.<cluster_id>: use 1 to 63 of a-z, 0-9 and inner hyphens in each part"
            )
        return cls(*labels)


def peer_name(certificate: Mapping[str, Any] | None) -> PeerName:
    """The member that a verified certificate identifies, given as `SSLObject.getpeercert()` returns it.

    Raises PeerNameError unless the certificate has exactly one name: with several, its holder could choose an identity.
    """
    names = [value for kind, value in (certificate or {}).get("subjectAltName", ()) if kind == "DNS"]
    if len(names) != 1:
        raise PeerNameError(f"the certificate carries {len(names)} DNS names, a member's carries exactly one")
    return PeerName.parse(names[0])


@dataclass(frozen=True, slots=True)
class Credentials:
    """The credentials of one node, all PEM: the trusted authority, its own certificate, and the certificate's key.

    They are what the files in `directory` held when they were read. A renewal may replace the files at any moment.
    """

    directory: Path
    authority: bytes
    certificate: bytes
    key: bytes = field(repr=False)
    contexts: list[ssl.SSLContext] = field(default_factory=list, repr=False, compare=False)
    """The contexts that were made with these credentials; `renew` gives them new ones."""


class PeerContext(ssl.SSLContext):
    """The context of the peer port. `peer_port.peer_id` recognises requests to the peer port by this type."""


def server_context(credentials: Credentials) -> PeerContext:
    """The context for accepting connections from members, with both protocols of the peer port.

    Raises OSError as `load_key`.
    """
    context = PeerContext(ssl.PROTOCOL_TLS_SERVER)
    _harden(context, credentials)
    context.set_alpn_protocols([RAFT_PROTOCOL, HTTP_PROTOCOL])
    # A resumed session would skip the certificate check, but the certificate may have expired or been replaced.
    context.num_tickets = 0
    return context


def client_context(credentials: Credentials, protocol: str) -> ssl.SSLContext:
    """The context for connecting to a member with `protocol`. Pass `server_hostname=str(PeerName(...))` with each
    connection.

    Raises OSError as `load_key`.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    _harden(context, credentials)
    context.check_hostname = True
    context.set_alpn_protocols([protocol])
    return context


def _harden(context: ssl.SSLContext, credentials: Credentials) -> None:
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    _load(context, credentials)
    credentials.contexts.append(context)


def renew(in_use: Credentials, renewed: Credentials) -> None:
    """Have new connections use the renewed credentials.

    Raises OSError as `load_key`.
    """
    for context in in_use.contexts:
        _load(context, renewed)


def _load(context: ssl.SSLContext, credentials: Credentials) -> None:
    context.load_verify_locations(cadata=credentials.authority.decode("ascii", "ignore"))  # all else is comment
    load_key(context, credentials.certificate, credentials.key)


def load_key(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Load a certificate and its key from memory.

    Raises OSError if one is not PEM or is far too long, or if they do not belong together.
    """
    with _as_file(certificate) as certfile, _as_file(key) as keyfile:
        try:
            context.load_cert_chain(certfile, keyfile)
        except OSError as error:
            if error.errno != errno.ESPIPE:  # the ssl library reports this in place of the reason
                raise
            raise OSError(
                "the certificate does not belong to its key, or one of them is not PEM; "
                "use the two PEM files that were issued together"
            ) from None


@contextmanager
def _as_file(content: bytes) -> Iterator[str]:
    """The ssl library reads keys only from files, so it gets a pipe, which never reaches a disk."""
    reader, writer = os.pipe()
    try:
        with open(writer, "wb", buffering=0) as file:
            os.set_blocking(writer, False)
            if file.write(content) != len(content):
                raise OSError(
                    f"{len(content)} bytes are too many for a certificate or a key; "
                    "use a PEM file with only the key, or only the certificate and its chain"
                )
        yield f"/dev/fd/{reader}"
    finally:
        os.close(reader)
