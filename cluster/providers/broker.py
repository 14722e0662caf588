"""The interface between a provider and a message broker.

A connection is opened on request and never reopens by itself. The provider decides when to connect, whether traffic is
permitted, and what to do when the connection is lost. The implementation for NATS is in `cluster.providers.nats`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

OnMessage = Callable[[bytes], None]
"""Called with each message that arrives. It must neither block nor raise."""


class BrokerAccess(NamedTuple):
    """The credentials and TLS settings for connecting to a broker.

    ``login`` is the content of the credentials file. ``authorities`` and ``certificate`` name the files with the
    trusted authorities and the client certificate. With ``handshake_first``, TLS starts before the broker's greeting.
    """

    login: str = ""
    authorities: str = ""
    certificate: str = ""
    certificate_key: str = ""
    handshake_first: bool = False


class BrokerConnection(Protocol):
    """A connection to a broker, until it is closed or lost."""

    @property
    def disconnect_reason(self) -> str | None:
        """Why the connection was lost; None while it is open."""
        ...

    async def publish(self, subject: str, data: bytes, headers: Mapping[str, str]) -> None:
        """Send a message. The broker does not confirm that it has arrived.

        Raises:
            Unreachable: the connection is lost.
        """
        ...

    async def close(self) -> None:
        """Close the connection. Never raises."""
        ...


class Broker(Protocol):
    """A message broker to which a provider can open connections."""

    async def connect(self, url: str, subjects: Sequence[str], on_message: OnMessage) -> BrokerConnection:
        """Open a connection that receives all messages on these subjects.

        Raises:
            Unreachable: the connection could not be opened.
        """
        ...
