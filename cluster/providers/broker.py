"""The interface between a provider and a message broker.

A connection is opened on request and never reopens by itself: the provider decides when to connect,
whether anything may leave, and what to do when it is lost. The real broker is in `cluster.providers.nats`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

OnMessage = Callable[[bytes], None]
"""Called with each message that arrives. It must neither block nor raise."""


class Access(NamedTuple):
    """How to connect to a broker: the content of the credentials file, the trusted authorities, our own certificate,
    and whether encryption begins before the broker's greeting."""

    login: str = ""
    authorities: str = ""
    certificate: str = ""
    certificate_key: str = ""
    handshake_first: bool = False


class BrokerConnection(Protocol):
    """A connection to a broker, until it is closed or lost."""

    @property
    def lost(self) -> str | None:
        """Why the connection was lost; None while it is open."""
        ...

    async def publish(self, subject: str, data: bytes, headers: Mapping[str, str]) -> None:
        """Send a message. It is unknown whether it arrives.

        Raises:
            Unreachable: the connection is lost.
        """
        ...

    async def close(self) -> None:
        """Close the connection. Never raises."""
        ...


class Broker(Protocol):
    """A broker to connect to."""

    async def connect(self, url: str, subjects: Sequence[str], hear: OnMessage) -> BrokerConnection:
        """Open a connection that receives all messages on these subjects.

        Raises:
            Unreachable: no connection was possible.
        """
        ...
