"""Defines the interface between a provider and a message broker.

A connection is opened on request and never reopens by itself. The provider decides when to connect, whether traffic is
permitted, and what to do when the connection is lost. The implementation for NATS is in `cluster.providers.nats`.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

BrokerMessageCallback = Callable[[bytes], None]
"""Receives each message that arrives from a broker. The callback must neither block nor raise."""


class BrokerCredentials(NamedTuple):
    """Holds the credentials and TLS settings for connecting to a message broker.

    ``login`` is the content of the credentials file. ``authorities`` and ``certificate`` name the files with the
    trusted authorities and the client certificate. With ``handshake_first``, TLS starts before the broker's greeting.
    """

    login: str = ""
    authorities: str = ""
    certificate: str = ""
    certificate_key: str = ""
    handshake_first: bool = False


class BrokerConnection(Protocol):
    """Represents one connection to a message broker, until the connection is closed or lost."""

    @property
    def disconnect_reason(self) -> str | None:
        """Return why the connection was lost, or None while it is open."""
        ...

    async def publish(self, subject: str, data: bytes, headers: Mapping[str, str]) -> None:
        """Send a message on ``subject``. The broker does not confirm that the message has arrived.

        Raise ``UnreachableError`` if the connection is lost.
        """
        ...

    async def close(self) -> None:
        """Close the connection. This method never raises."""
        ...


class BrokerConnector(Protocol):
    """Opens connections to a message broker for a provider."""

    async def connect(self, url: str, subjects: Sequence[str], on_message: BrokerMessageCallback) -> BrokerConnection:
        """Open a connection to ``url`` that passes every message on ``subjects`` to ``on_message``.

        Raise ``UnreachableError`` if the connection could not be opened.
        """
        ...
