"""Sets up mutual TLS between members, and determines which member a certificate identifies.

Every connection to a peer port uses TLS 1.3 with a certificate on both sides, issued by the cluster's own authority
(`certificates`). A member is identified only by the single DNS name in its certificate, `<node>.<cluster_id>`, and
never by its address or by what its messages claim.

This module must never offer a weaker mode: no older protocol, no optional certificate, no public trust store.
"""

import errno
import os
import re
import ssl
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple, Self

RAFT_ALPN_PROTOCOL = "swoosh-raft/1"
"""The consensus stream uses this ALPN name (RFC 7301)."""
HTTP_ALPN_PROTOCOL = "http/1.1"
"""Forwarded requests and snapshots use this ALPN name."""

_DNS_LABEL_PATTERN = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?", re.ASCII)


class PeerNameError(ValueError):
    """A name or certificate does not identify a member: it needs exactly one `<node>.<cluster_id>`."""


class PeerName(NamedTuple):
    """Names a member of a cluster as its certificate does. Each part is one lower-case DNS label (RFC 1035 §2.3.1)."""

    node: str
    cluster_id: str

    def __str__(self) -> str:
        return f"{self.node}.{self.cluster_id}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse `<node>.<cluster_id>`.

        Raise PeerNameError unless `text` is two labels of 1 to 63 characters joined by a dot.
        """
        labels = text.split(".")
        if len(labels) != 2 or not all(_DNS_LABEL_PATTERN.fullmatch(label) for label in labels):
            raise PeerNameError(
                f"{text[:140]!r} is not <node>.<cluster_id>: use 1 to 63 of a-z, 0-9 and inner hyphens in each part"
            )
        return cls(*labels)


def extract_peer_name(certificate: Mapping[str, Any] | None) -> PeerName:
    """Return the member that a verified certificate identifies.

    The certificate is given as `SSLObject.getpeercert()` returns it.

    Raises PeerNameError unless the certificate has exactly one name: with several, its holder could choose an identity.
    """
    names = [value for kind, value in (certificate or {}).get("subjectAltName", ()) if kind == "DNS"]
    if len(names) != 1:
        raise PeerNameError(f"the certificate carries {len(names)} DNS names, a member's carries exactly one")
    return PeerName.parse(names[0])


@dataclass(frozen=True, slots=True)
class Credentials:
    """Holds one node's credentials as PEM: the trusted authority, its own certificate, and the certificate's key.

    They are the contents of the files in `directory` at the time they were read. A renewal may replace the files at any
    moment.
    """

    directory: Path
    authority: bytes
    certificate: bytes
    key: bytes = field(repr=False)
    contexts: list["MemberTlsContext"] = field(default_factory=list, repr=False, compare=False)
    """Lists the TLS contexts that were created with these credentials. `renew_contexts` gives them new credentials."""


class MemberTlsContext(ssl.SSLContext):
    """Provides TLS for connections between members, with credentials that can be replaced.

    OpenSSL cannot remove an authority from a context, and asyncio keeps the context that a port was opened with. So
    after a renewal, this object passes each new connection on to a newer context.
    """

    _protocols: Sequence[str]
    _newest: "MemberTlsContext"
    _since_withdrawal: list["MemberTlsContext"]
    on_withdrawal: list[Callable[[], None]]
    """These callbacks run when an authority is no longer trusted.

    Each closes the connections that its owner has made so far.
    """

    @classmethod
    def from_credentials(cls, side: Any, credentials: Credentials, protocols: Sequence[str]) -> Self:
        """Create a context from a node's credentials.

        ``side`` is `ssl.PROTOCOL_TLS_SERVER` or `ssl.PROTOCOL_TLS_CLIENT`. Raise OSError as `load_certificate_and_key`
        does.
        """
        context = cls(side)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        context.set_alpn_protocols(protocols)
        if side == ssl.PROTOCOL_TLS_SERVER:
            # A resumed session would skip the certificate check, but the certificate may have expired or been replaced.
            context.num_tickets = 0
        context.load_verify_locations(cadata=credentials.authority.decode("ascii", "ignore"))  # all else is comment
        load_certificate_and_key(context, credentials.certificate, credentials.key)
        context._protocols, context._newest, context._since_withdrawal = protocols, context, [context]
        context.on_withdrawal = []
        return context

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Begin a connection, with the newest credentials. Event loops make all their connections this way."""
        return ssl.SSLContext.wrap_bio(self._newest, *arguments, **options)

    def is_connection_outdated(self, connection: ssl.SSLObject) -> bool:
        """Return whether an authority was withdrawn after this connection began, so that its handshake proves
        nothing.
        """
        return connection.context not in self._since_withdrawal

    def create_successor(self, credentials: Credentials) -> Self:
        """Create a context like this one with other credentials. Raise OSError as `load_certificate_and_key` does."""
        return self.from_credentials(self.protocol, credentials, self._protocols)

    def switch_to_successor(self, successor: "MemberTlsContext", *, withdraws: bool) -> None:
        """Make new connections use ``successor``. If that ``withdraws`` an authority, close the earlier connections."""
        self._newest = successor
        self._since_withdrawal = [successor] if withdraws else [*self._since_withdrawal, successor]
        for close in self.on_withdrawal if withdraws else ():
            close()


class PeerPortTlsContext(MemberTlsContext):
    """Marks the TLS context of the peer port. `peer_port.peer_id` recognises requests to the peer port by this type."""


def create_server_context(credentials: Credentials) -> PeerPortTlsContext:
    """Create the context for accepting connections from members, with both protocols of the peer port.

    Raises OSError as `load_certificate_and_key` does.
    """
    context = PeerPortTlsContext.from_credentials(
        ssl.PROTOCOL_TLS_SERVER, credentials, [RAFT_ALPN_PROTOCOL, HTTP_ALPN_PROTOCOL]
    )
    credentials.contexts.append(context)
    return context


def create_client_context(credentials: Credentials, protocol: str) -> MemberTlsContext:
    """Create the context for connecting to a member with `protocol`.

    Pass `server_hostname=str(PeerName(...))` with each connection.

    Raises OSError as `load_certificate_and_key` does.
    """
    context = MemberTlsContext.from_credentials(ssl.PROTOCOL_TLS_CLIENT, credentials, [protocol])
    credentials.contexts.append(context)
    return context


def renew_contexts(in_use: Credentials, renewed: Credentials, *, withdraws: bool) -> None:
    """Make new connections use the renewed credentials.

    Pass ``withdraws`` if they lack an authority that was trusted so far: all connections are then closed, and members
    connect again.

    Raises OSError as `load_certificate_and_key` does, and then changes nothing.
    """
    successors = [context.create_successor(renewed) for context in in_use.contexts]
    for context, successor in zip(in_use.contexts, successors, strict=True):
        context.switch_to_successor(successor, withdraws=withdraws)


def load_certificate_and_key(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Load a certificate and its key from memory.

    Raises OSError if one is not PEM or is far too long, or if they do not belong together.
    """
    with _expose_as_pipe(certificate) as certfile, _expose_as_pipe(key) as keyfile:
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
def _expose_as_pipe(content: bytes) -> Iterator[str]:
    """Yield the path of a pipe with this content.

    The ssl library reads keys only from files, and a pipe never reaches a disk.
    """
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
